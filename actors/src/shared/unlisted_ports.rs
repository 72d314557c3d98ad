//! Decides which services the packet filter keeps from Olric, IPFS and ipfs-cluster, which ask for no password. Landlock
//! holds a service to its `tcp_connect`, and `reach` holds one with a network of its own, so this concerns those with neither.
//!
//! The previous release let them connect. A node that has run it leaves those ports open until this release is finalized,
//! as a rollback would open them anyway. It then records the profiles that it has, and only those keep the ports.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_policy::Policy;
use orama_protocol::alarms::AlarmName;
use orama_protocol::profiles::ReleaseProfile;
use orama_volume::vault::VaultError;
use serde::{Deserialize, Serialize};

use crate::describe;
use crate::shared::facts::{
    AlarmBook, Facts, GATEWAY, Listed, LocalNode, OwnerDecisions, ServicePlacement, ServiceProfiles,
};
use crate::shared::state_file::StateFile;

/// The TCP ports at which the shipped services take requests without a password. They listen only in the mesh.
const WITHOUT_PASSWORD: [(&str, &[u16]); 3] =
    [("olric", &[3320]), ("ipfs", &[5001, 8080]), ("ipfs-cluster", &[9094])];

/// The limit leaves room for two profiles of each service that a node can have.
const FILE: StateFile<Record> =
    StateFile { name: "unlisted-ports.json", limit_bytes: 128 * 1024, if_damaged: None };

#[derive(Clone, Default, Serialize, Deserialize)]
struct Record {
    /// The profiles that keep the ports, each as [`profile_id`] names it.
    profiles: BTreeSet<String>,
}

/// Which profiles without `tcp_connect` keep the ports.
enum Kept {
    /// None does, since the volume is not open yet.
    Unread,
    /// All do, since the node has run the previous release and has no record yet.
    All,
    Recorded(Record),
}

/// The subjects that the decision uses. It publishes nothing but alarms.
struct Inputs {
    node: LocalNode,
    alarms: AlarmBook,
    decisions: OwnerDecisions,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        let Facts { node, alarms, decisions, profiles, placement, .. } = facts.clone();
        Self { node, alarms, decisions, profiles, placement }
    }
}

pub struct UnlistedPorts {
    inputs: Inputs,
    volume_root: PathBuf,
    kept: Kept,
}

impl UnlistedPorts {
    pub fn new(facts: &Facts, volume_root: &Path) -> Self {
        Self { inputs: facts.into(), volume_root: volume_root.into(), kept: Kept::Unread }
    }

    /// Returns each uid with a TCP port of the mesh that it may not connect to, and raises the alarm for services that keep
    /// those ports. Call it when the node or a profile changes, and when the release is finalized.
    pub async fn refresh(&mut self) -> Vec<(u32, u16)> {
        if matches!(self.kept, Kept::Unread) && self.inputs.node.get().volume_ready {
            self.kept = self.read().await;
        }
        if matches!(self.kept, Kept::All)
            && let Some(record) = self.due_record()
        {
            self.store(record).await;
        }
        let services = self.inputs.profiles.listed();
        let ports = ports_without_password(&services);
        let (mut refused, mut alarming) = (Vec::new(), Vec::new());
        for service in services.iter().filter(|it| !ports.is_empty() && lists_no_ports(&it.active.policy)) {
            let policy = &service.active.policy;
            if !self.keeps_ports(service) {
                refused.extend(ports.iter().map(|port| (policy.uid, *port)));
            } else if policy.may_open_ip_sockets() && self.inputs.placement.runs_here(&policy.name) {
                alarming.push(policy.name.as_str());
            }
        }
        let problem = (!alarming.is_empty()).then(|| alarm_text(&alarming));
        self.inputs.alarms.raise_or_clear(AlarmName::UNLISTED_PORTS, problem);
        refused
    }

    fn keeps_ports(&self, service: &Listed) -> bool {
        match &self.kept {
            Kept::Unread => false,
            Kept::All => true,
            Kept::Recorded(record) => {
                record.profiles.contains(&profile_id(&service.release, service.active.revision.as_deref()))
            }
        }
    }

    async fn read(&self) -> Kept {
        match self.on_volume(|root| FILE.read(root)).await {
            Ok(Some(record)) => Kept::Recorded(record),
            Ok(None) => Kept::All,
            Err(why) => {
                self.inputs.alarms.raise_until_reboot(&format!(
                    "cannot tell which services without tcp_connect may still reach Olric and IPFS, so none may: {why}; \
                     add tcp_connect to their profiles"
                ));
                Kept::Recorded(Record::default())
            }
        }
    }

    /// Returns the record, once it is time to write one.
    fn due_record(&self) -> Option<Record> {
        let Inputs { node, decisions, profiles, .. } = &self.inputs;
        if node.enrolled_now() {
            return Some(Record::default());
        }
        let services = profiles.listed();
        // A trial hides the profile to which the service may return.
        if !decisions.finalized() || services.iter().any(|it| profiles.is_on_trial(&it.release.service)) {
            return None;
        }
        let settings = decisions.settings();
        let node_id = node.get().identity.map(|identity| identity.node_id).unwrap_or_default();
        let mut record = Record::default();
        for Listed { release, active, .. } in services {
            // A node adopts a revision only when it runs the service, which may move here later.
            let wanted = settings.service_on(&node_id, &release.service).resolve(&release, "");
            let wanted = wanted.ok().map(|it| (Arc::new(it.policy), it.revision));
            for (policy, revision) in wanted.into_iter().chain([(active.policy, active.revision)]) {
                if lists_no_ports(&policy) {
                    record.profiles.insert(profile_id(&release, revision.as_deref()));
                }
            }
        }
        Some(record)
    }

    /// If the write fails, the record holds for this boot, and the next one records the profiles that it finds.
    async fn store(&mut self, record: Record) {
        self.kept = Kept::Recorded(record.clone());
        if let Err(why) = self.on_volume(move |root| FILE.write(root, &record)).await {
            tracing::warn!("cannot record which services without tcp_connect keep their reach: {why}");
        }
    }

    async fn on_volume<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> Result<T, VaultError> + Send + 'static,
    ) -> Result<T, String> {
        let root = self.volume_root.clone();
        let done = orama_runtime::blocking(move || work(&root)).await.map_err(|error| describe(&error))?;
        done.map_err(|error| describe(&error))
    }
}

/// Returns only the ports of services that this node's release has, since another program may use the others.
fn ports_without_password(services: &[Listed]) -> Vec<u16> {
    let is_listed = |name: &str| services.iter().any(|it| it.release.service == name);
    let listed = WITHOUT_PASSWORD.iter().filter(|(name, _)| is_listed(name));
    listed.flat_map(|(_, ports)| ports.iter().copied()).collect()
}

/// Returns whether nothing but this module limits the service's ports in the mesh. The gateway passes connections to every
/// service, and those that have the ports must reach their peers.
fn lists_no_ports(policy: &Policy) -> bool {
    let is_exempt = policy.name == GATEWAY || WITHOUT_PASSWORD.iter().any(|(name, _)| *name == policy.name);
    !is_exempt
        && policy.landlock.tcp_connect.is_none()
        && policy.network().is_none()
        && !policy.namespaces.net
}

/// Identifies the text of a profile, so that any revision ends what it keeps, and a reverted trial restores it.
fn profile_id(release: &ReleaseProfile, revision: Option<&str>) -> String {
    format!("{}@{}", release.service, revision.map_or_else(|| release.sha256(), str::to_owned))
}

/// The names come last, since a long text is cut off.
fn alarm_text(services: &[&str]) -> String {
    format!(
        "services without tcp_connect can still write to Olric and unpin IPFS content, which a revised profile or a new \
         node will refuse; list the ports that each needs as tcp_connect in [landlock], and run `orama service apply FILE`: {}",
        services.join(", ")
    )
}

#[cfg(test)]
#[path = "unlisted_ports_tests.rs"]
mod tests;

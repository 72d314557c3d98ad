//! Gives each service its share of this machine, and keeps the kernel's limits current while settings and
//! free space change. The arithmetic is in `division.rs`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_config::settings::quotas::{Copies, Quota, Quotas};
use orama_policy::{Allowance, Policy};
use orama_protocol::alarms::AlarmName;
use orama_sandbox::{CGROUP_BASE, Cgroup};

use super::Inputs;
use super::division::{self, Claim, Share};
use crate::service::quota::{Account, Amounts, QuotaError};

/// The number of files that the agent and the reserved services can still create when the other services have
/// used up their inodes.
const RESERVED_INODES: u64 = 2048;

pub struct Limits {
    shipped: Vec<Arc<Policy>>,
    /// The node's services when the volume was last divided.
    policies: Vec<Arc<Policy>>,
    inputs: Inputs,
    volume_root: PathBuf,
    memory_bytes: u64,
    /// False where the kernel has no memory controller.
    limits_memory: bool,
    /// The current division, and the quota settings that it is based on. It is recomputed only when the
    /// settings, the services or their sizes change, because a restarting service briefly uses less than it needs.
    divided: Option<(Quotas, BTreeMap<String, Share>)>,
    /// Applied to every profile before its limits are read.
    pub adjust: fn(Arc<Policy>) -> Arc<Policy>,
}

impl Limits {
    pub(super) fn new(policies: Vec<Arc<Policy>>, inputs: Inputs, volume_root: PathBuf) -> Self {
        let controllers =
            std::fs::read_to_string(Path::new(CGROUP_BASE).with_file_name("cgroup.controllers"));
        Self {
            shipped: policies.clone(),
            policies,
            inputs,
            volume_root,
            memory_bytes: nix::sys::sysinfo::sysinfo().map_or(0, |machine| machine.ram_total()),
            limits_memory: controllers.is_ok_and(|list| list.split_whitespace().any(|name| name == "memory")),
            divided: None,
            adjust: std::convert::identity,
        }
    }

    /// Disables the profiles' limits, and also the settings' memory limits, since an agent below the root
    /// cgroup cannot delegate a controller.
    #[cfg(feature = "loopback")]
    pub(crate) fn ignore_profiles(&mut self) {
        self.limits_memory = false;
        self.adjust = |policy| Arc::new(policy.without_limits());
        self.policies = self.policies.iter().cloned().map(self.adjust).collect();
    }

    /// Returns the profile with the limits that it gets on this node. If no memory limit applies, its
    /// variables still give the memory of the profile as `written`, since a JVM reserves the heap size that
    /// it is given.
    pub fn fitted(&mut self, policy: &Policy, written: &Policy) -> Policy {
        self.divide();
        let setting = self.setting(policy);
        policy.with_allowance(Allowance {
            memory_bytes: division::memory(self.memory_bytes, policy, setting)
                .or(written.cgroup.memory_bytes),
            disk_bytes: self.share(policy).map(|share| share.limit_bytes).or(policy.filesystem.disk_bytes),
            copies: match setting.copies {
                None => 0,
                Some(Copies::All) => -1,
                Some(Copies::Nodes(nodes)) => nodes.into(),
            },
        })
    }

    /// Sets the service's disk quota. Call it before the service starts, once its data directory exists.
    /// `policy` is the profile before [`Self::fitted`].
    pub(crate) fn limit_disk(&self, policy: &Policy) -> Result<(), QuotaError> {
        let Some(path) = policy.data_dir() else { return Ok(()) };
        let account = Account::find(path, policy.uid)?;
        let limit = match self.share(policy) {
            Some(share) => self.current(policy, &account, share, self.still_reserved_bytes()),
            // The service's data is not on the data volume, so it has no share.
            None => {
                let most = division::unweighted_bytes(account.size_bytes());
                Amounts::for_bytes(policy.filesystem.disk_bytes.unwrap_or(u64::MAX).min(most))
            }
        };
        match account.limit(limit) {
            Err(QuotaError::NoQuotas { .. }) if policy.filesystem.disk_bytes.is_none() => Ok(()),
            done => done,
        }
    }

    /// Updates the kernel's limits and the quota alarm. Call it only while the volume is open.
    pub(crate) fn tend(&mut self) {
        self.divide();
        let still_reserved = self.still_reserved_bytes();
        self.inputs.images.publish_reserved_bytes(crate::service::PUBLISHER, still_reserved);
        let mut problems = Vec::new();
        for policy in &self.policies {
            let name = &policy.name;
            if let Some(bytes) = division::memory(self.memory_bytes, policy, self.setting(policy))
                && let Err(error) = Cgroup::existing(
                    Path::new(CGROUP_BASE).join(self.inputs.states.instances(name).newest.name(name)),
                )
                .raise_memory_limit(bytes)
            {
                problems.push(format!("cannot raise the memory limit of {name}: {error}"));
            }
            let (Some(share), Some(account)) = (self.share(policy), self.account(policy)) else { continue };
            let Some((used, limit)) = account.read() else { continue };
            let wanted = self.current(policy, &account, share, still_reserved);
            if wanted != limit
                && let Err(error) = account.limit(wanted)
            {
                problems.push(crate::describe(&error));
            }
            if division::is_short_of_inodes(used.inodes, wanted.inodes) {
                problems.push(format!("{name} has nearly as many files as its quota and the volume allow"));
            }
            if used.bytes > share.quota_bytes {
                let (used, quota) = (used.bytes >> 20, share.quota_bytes >> 20);
                problems.push(format!("{name} keeps {used} MiB, above its quota of {quota} MiB"));
            }
        }
        let settings = self.inputs.decisions.settings();
        let unknown =
            settings.quotas.0.keys().filter(|name| self.policies.iter().all(|it| it.name != **name));
        problems.extend(
            unknown.map(|name| format!("the settings name {name}, which is no service of this node")),
        );
        let text = format!("{}; change [quotas] with `orama config apply`", problems.join("; "));
        self.inputs.alarms.raise_or_clear(AlarmName::QUOTAS, (!problems.is_empty()).then_some(text));
    }

    fn setting(&self, policy: &Policy) -> Quota {
        let setting =
            self.inputs.decisions.settings().quotas.0.get(&policy.name).copied().unwrap_or_default();
        Quota { memory: setting.memory.filter(|_| self.limits_memory), ..setting }
    }

    fn share(&self, policy: &Policy) -> Option<Share> {
        self.divided.as_ref()?.1.get(&policy.name).copied()
    }

    fn account(&self, policy: &Policy) -> Option<Account> {
        policy.data_dir().filter(|path| path.starts_with(&self.volume_root))?;
        Account::find(&self.volume_root, policy.uid).ok()
    }

    fn divide(&mut self) {
        if !self.inputs.node.get().volume_ready {
            self.divided = None;
            return;
        }
        let now =
            Vec::from_iter(self.inputs.profiles.policies_or(&self.shipped).into_iter().map(self.adjust));
        let sizes = |it: &Arc<Policy>| (it.name.clone(), it.uid, it.filesystem.disk_bytes, it.scaling);
        if !now.iter().map(sizes).eq(self.policies.iter().map(sizes)) {
            self.divided = None;
        }
        self.policies = now;
        let quotas = self.inputs.decisions.settings().quotas.clone();
        if self.divided.as_ref().is_some_and(|(known, _)| *known == quotas) {
            return;
        }
        let (mut volume_bytes, mut claims) = (0, Vec::new());
        for policy in &self.policies {
            let Some(account) = self.account(policy) else { continue };
            let (used, previous) = account.read().unwrap_or_default();
            let setting = quotas.0.get(&policy.name).copied().unwrap_or_default();
            claims.push(Claim { policy, setting, used_bytes: used.bytes, previous_bytes: previous.bytes });
            volume_bytes = account.size_bytes();
        }
        let names = claims.iter().map(|claim| claim.policy.name.clone());
        self.divided = Some((quotas, names.zip(division::disk(volume_bytes, &claims)).collect()));
    }

    fn still_reserved_bytes(&self) -> u64 {
        let Ok(root) = Account::find(&self.volume_root, 0) else { return 0 };
        let unused =
            |bytes: u64, account: &Account| bytes.saturating_sub(account.used().map_or(0, |(used, _)| used));
        let reserved = self.policies.iter().filter(|policy| policy.scaling.disk_reserved);
        let services = reserved
            .filter_map(|policy| Some(unused(self.share(policy)?.limit_bytes, &self.account(policy)?)));
        // Images belong to root too, but take nothing of the agent's share.
        let own = division::agent_bytes(root.size_bytes());
        unused(own + self.inputs.images.bytes(), &root).min(own) + services.sum::<u64>()
    }

    fn current(
        &self,
        policy: &Policy,
        account: &Account,
        share: Share,
        still_reserved_bytes: u64,
    ) -> Amounts {
        let limit = Amounts::for_bytes(share.limit_bytes);
        let Some((used, _)) = account.read().filter(|_| !policy.scaling.disk_reserved) else { return limit };
        let available = account.available();
        let bytes = division::ceiling(limit.bytes, used.bytes, available.bytes, still_reserved_bytes);
        Amounts {
            bytes: Amounts::for_bytes(bytes).bytes,
            inodes: division::ceiling(limit.inodes, used.inodes, available.inodes, RESERVED_INODES).max(1),
        }
    }
}

//! Decides what this node's packet filter allows: the ports that profiles declare, those that the agent
//! needs, WireGuard once it is up, and port 9999 until the node is enrolled. `orama_firewall` applies the
//! rules.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use orama_actors::shared::facts::{Facts, GATEWAY};
use orama_actors::shared::lifecycle::machine::Phase;
use orama_actors::shared::unlisted_ports::UnlistedPorts;
use orama_actors::wg::INTERFACE;
use orama_firewall::networks::Networks;
use orama_firewall::{Limit, Opening, ROOT, Refusal};
use orama_policy::Policy;
use orama_protocol::agent::FirewallRule;
use orama_protocol::alarms::AlarmName;
use orama_protocol::peers::Reach;
use orama_protocol::{ENROLL_PORT, GUARDIAN_PORT};
use orama_uplink::own_network;

const ENROLLMENT: &str = "agent: enrollment";
const OWN: [(&str, Opening); 5] = [
    (ENROLLMENT, Opening::PublicTcp(ENROLL_PORT)),
    ("agent: DHCP", Opening::PublicUdp(68)),
    ("agent: DNS", Opening::OutboundUdp(53)),
    ("agent: NTP", Opening::OutboundUdp(123)),
    ("agent: gateway, updates", Opening::OutboundTcp),
];

#[derive(Debug, thiserror::Error)]
#[error("cannot set up the packet filter")]
pub struct FirewallError(#[source] std::io::Error);

/// The rules that are currently loaded in the kernel.
#[derive(Clone, Default)]
pub struct Firewall(Arc<Mutex<Filter>>);

#[derive(Clone, Default, PartialEq)]
struct Filter {
    entries: Vec<Entry>,
    limits: Vec<(Ipv4Addr, Limit)>,
    /// Pairs of a worker's address and a service port that this worker may not reach.
    closed: Vec<(Ipv4Addr, u16)>,
    /// The ports without a password that services without `tcp_connect` may not reach.
    refusals: Vec<Refusal>,
    /// Once set it stays so, since the node goes on forwarding.
    networks: Option<Networks>,
}

#[derive(Clone, PartialEq)]
struct Entry {
    of: String,
    uid: u32,
    opening: Opening,
}

impl Filter {
    fn follow(&mut self, facts: &Facts) {
        // No service runs as root, so those entries are the agent's.
        self.entries.retain(|entry| entry.uid == ROOT);
        let policies = facts.profiles.policies();
        let running = policies
            .iter()
            .filter(|it| facts.placement.runs_here(&it.name) || facts.states.is_lingering(&it.name));
        self.entries.extend(running.flat_map(|policy| entries_of(policy)));
        let gateway = policies.iter().find(|policy| policy.name == GATEWAY);
        let redirect = gateway.zip(crate::directory::redirect_port(facts));
        self.entries.extend(redirect.map(|(it, port)| Entry {
            of: it.name.clone(),
            uid: it.uid,
            opening: Opening::PublicTcp(port),
        }));
        let empty = self.networks.as_ref().map(|it| Networks::new(it.own));
        self.networks = crate::own_networks::plan(facts, &policies).or(empty);
        self.closed.clear();
        for worker in facts.placement.workers() {
            let Some(address) = worker.strip_prefix("node-").and_then(|it| it.parse().ok()) else { continue };
            let ports = closed_ports(&policies, |service| facts.placement.runs_on(&worker, service));
            self.closed.extend(ports.into_iter().map(|port| (address, port)));
        }
    }

    /// Takes pairs of a uid and a port. A node that is not enrolled has no mesh.
    fn refuse(&mut self, facts: &Facts, ports: &[(u32, u16)]) {
        let Some(mesh) = facts.node.get().identity.map(|identity| identity.wg_ip) else { return };
        self.refusals = ports.iter().map(|&(uid, port)| Refusal { uid, mesh, port }).collect();
    }
}

/// Returns the ports that a worker may not reach, since some services require no password inside the mesh.
/// `runs` says which services run on that worker. The ports that those listen on or connect to stay open, and
/// so do public ports. Ports of Raft groups stay open too, since they check a secret and the worker may have
/// to leave the group.
fn closed_ports(policies: &[Arc<Policy>], runs: impl Fn(&str) -> bool) -> BTreeSet<u16> {
    let (mut closed, mut open) = (BTreeSet::new(), BTreeSet::new());
    for policy in policies {
        let listens = listens_on(policy).into_iter();
        // The TLS port stays open, because the worker's gateway forwards public connections to it.
        open.extend(policy.tls().map(|tls| policy.node_port(tls.port)));
        if runs(&policy.name) {
            let connects = policy.landlock.tcp_connect.as_deref().unwrap_or_default();
            open.extend(listens.chain(connects.iter().copied().filter(|_| policy.network().is_none())));
            for other in policies {
                let is_reached = |port: &u16| {
                    policy.network().map_or(connects.contains(port), |it| it.reach.contains(&other.name))
                };
                open.extend(
                    other.client_ports().into_iter().filter(is_reached).map(|port| other.node_port(port)),
                );
            }
        } else if policy.cluster.membership.is_none() {
            closed.extend(listens.filter(|port| !policy.firewall.public_tcp.contains(port)));
        }
    }
    &closed - &open
}

/// Returns the service's TCP ports on the node's mesh address.
fn listens_on(policy: &Policy) -> Vec<u16> {
    match policy.network() {
        Some(_) => {
            let ports = policy.client_ports().into_iter().map(|port| policy.node_port(port));
            ports.chain(policy.https_node_port()).collect()
        }
        None => policy.landlock.tcp_bind.iter().flatten().copied().chain(policy.https_node_port()).collect(),
    }
}

fn alarm_text(error: FirewallError) -> String {
    format!("{}; reboot this node", orama_failure::chain(&error))
}

fn entries_of(policy: &Policy) -> Vec<Entry> {
    let orama_policy::Firewall { public_tcp, public_udp, outbound_tcp, outbound_udp } =
        policy.firewall.clone();
    let openings = (public_tcp.into_iter().map(Opening::PublicTcp))
        .chain(public_udp.into_iter().map(Opening::PublicUdp))
        .chain(outbound_tcp.then_some(Opening::OutboundTcp))
        .chain(outbound_udp.into_iter().map(Opening::OutboundUdp));
    openings.map(|opening| Entry { of: policy.name.clone(), uid: policy.uid, opening }).collect()
}

impl Firewall {
    /// Installs the initial rules. It must be called before any interface is up.
    pub fn raise(policies: &[Arc<Policy>]) -> Result<Self, FirewallError> {
        let firewall = Self::default();
        firewall.change(|Filter { entries, .. }| {
            entries.extend(OWN.map(|(of, opening)| Entry { of: of.into(), uid: ROOT, opening }));
            entries.extend(policies.iter().flat_map(|policy| entries_of(policy)));
        })?;
        Ok(firewall)
    }

    /// Keeps the services' open ports in line with their current profiles, and closes the ports of a service that
    /// is turned off.
    pub(crate) async fn follow(self, facts: Facts, volume_root: PathBuf) {
        // No filter was installed if the node uses another system's network, so there is nothing to update.
        if self.rules().is_empty() {
            return;
        }
        let (mut profiles, mut members) = (facts.profiles.watch(), facts.node.watch());
        let mut finalized = facts.decisions.watch_finalized();
        let mut unlisted = UnlistedPorts::new(&facts, &volume_root);
        loop {
            let refused = unlisted.refresh().await;
            // Nothing announces the end of such a service.
            let is_lingering =
                facts.profiles.policies().iter().any(|policy| facts.states.is_lingering(&policy.name));
            let changed = self.change(|filter| {
                filter.follow(&facts);
                filter.refuse(&facts, &refused);
            });
            facts.alarms.raise_or_clear(AlarmName::FIREWALL, changed.err().map(alarm_text));
            tokio::select! {
                Ok(()) = profiles.changed() => {}
                Ok(()) = members.changed() => {}
                Ok(()) = finalized.changed() => {}
                () = tokio::time::sleep(std::time::Duration::from_millis(200)), if is_lingering => {}
                else => return,
            }
        }
    }

    /// Opens WireGuard's port in place of any earlier one, as the gateway may choose another port than the
    /// image.
    pub(crate) fn open_wireguard(&self, port: u16) -> Result<(), FirewallError> {
        self.change(|Filter { entries, .. }| {
            entries.retain(|entry| !matches!(entry.opening, Opening::Wireguard(_)));
            // This rule goes first, because most packets are WireGuard's.
            entries.insert(0, Entry { of: "WireGuard".into(), uid: ROOT, opening: Opening::Wireguard(port) });
        })
    }

    /// Replaces the limits on which ports individual peers may reach.
    pub fn restrict(&self, peers: &[(Ipv4Addr, Reach)]) -> Result<(), FirewallError> {
        let limit = |reach| match reach {
            Reach::GuardianOnly => Limit::OnlyTcp(GUARDIAN_PORT),
            Reach::AllButGuardian => Limit::NotTcp(GUARDIAN_PORT),
        };
        self.change(|filter| {
            filter.limits = peers.iter().map(|(peer, reach)| (*peer, limit(*reach))).collect()
        })
    }

    /// Closes the enrollment port once the node is past enrollment. It never has to be reopened, since a node
    /// enrolls again only after a reboot.
    pub async fn close_after_enrollment(self, facts: Facts) {
        let may_enroll = |phase| matches!(phase, Phase::Starting | Phase::Enrolling | Phase::Provisioning);
        let _ = facts.node.watch().wait_for(|node| !may_enroll(node.phase)).await;
        if let Err(error) = self.change(|filter| filter.entries.retain(|entry| entry.of != ENROLLMENT)) {
            facts.alarms.raise(AlarmName::ENROLLMENT_PORT, &alarm_text(error));
        }
    }

    pub fn rules(&self) -> Vec<FirewallRule> {
        let rule = |entry: &Entry| {
            let (direction, protocol, port) = match entry.opening {
                Opening::PublicTcp(port) => ("in", "tcp", Some(port)),
                Opening::PublicUdp(port) | Opening::Wireguard(port) => ("in", "udp", Some(port)),
                Opening::OutboundTcp => ("out", "tcp", None),
                Opening::OutboundUdp(port) => ("out", "udp", Some(port)),
            };
            FirewallRule {
                of: entry.of.clone(),
                direction: direction.into(),
                protocol: protocol.into(),
                port,
            }
        };
        self.0.lock().unwrap_or_else(PoisonError::into_inner).entries.iter().map(rule).collect()
    }

    fn change(&self, edit: impl FnOnce(&mut Filter)) -> Result<(), FirewallError> {
        let mut current = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut next = current.clone();
        edit(&mut next);
        if next == *current {
            return Ok(());
        }
        let openings: Vec<_> = next.entries.iter().map(|entry| (entry.uid, entry.opening)).collect();
        let Filter { limits, closed, refusals, networks, .. } = &next;
        orama_firewall::apply_with_networks(
            INTERFACE,
            &openings,
            limits,
            closed,
            refusals,
            networks.as_ref(),
        )
        .map_err(FirewallError)?;
        // A node must not forward without those rules.
        if current.networks.is_none() && networks.is_some() {
            own_network::prepare_node().map_err(FirewallError)?;
        }
        *current = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use orama_actors::registry::ActorRegistry;
    use orama_actors::shared::facts::Identity;
    use orama_actors::stand_in;
    use orama_config::settings::Document;
    use orama_config::statement::Authority;
    use orama_volume::vault::Vault;

    use super::*;

    #[test]
    fn a_worker_reaches_only_the_ports_of_its_own_services_and_those_with_a_password() {
        let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("policies");
        let policies: Vec<_> =
            orama_policy::load_dir(&folder).unwrap().policies.into_iter().map(Arc::new).collect();
        let closed = |assigned: &str| {
            closed_ports(&policies, |name| [assigned, "vault-guardian", "gateway"].contains(&name))
        };
        let (olric, ipfs_rpc, pins) = (3320, 5001, 9094);
        assert!(closed("").is_superset(&[olric, ipfs_rpc, pins].into()));
        assert!(closed("").is_disjoint(&[443, GUARDIAN_PORT, 4001, 4012].into()));
        assert!(!closed("olric").contains(&olric) && closed("olric").contains(&ipfs_rpc));
        assert!(closed("ipfs-cluster").is_disjoint(&[ipfs_rpc, pins].into()));

        let text = "version = 1\nname = 'app'\nbinary = '/app'\nuser.uid = 2001\nseccomp.mode = 'audit'\n\
                    landlock.tcp_bind = [8000, 8443]\ntls = { names = ['app.example'], port = 8443 }\n";
        let app = Policy::parse("app.toml", text, &orama_policy::Sets::none()).unwrap();
        assert_eq!(closed_ports(&[Arc::new(app)], |_| false), BTreeSet::from([8000]));
    }

    #[actix_web::test]
    async fn public_ports_follow_the_stored_revision_and_the_placement() {
        let (folder, registry) = (tempfile::tempdir().unwrap(), ActorRegistry::default());
        let (root, facts) = (folder.path(), &registry.facts);
        let text = "version = 1\nname = 'app'\nbinary = '/app'\nuser.uid = 2001\nseccomp.mode = 'audit'\n\
                    firewall.public_tcp = [80, 443]\n";
        std::fs::write(root.join("app.toml"), text).unwrap();
        let shipped = crate::roster::shipped(orama_policy::load_dir(root).unwrap(), None);
        let revision = serde_json::json!({
            "confirmed": { "base": shipped[0].release.sha256(), "profile": text.replace("80, ", "") },
        });
        Vault::at(root).create().unwrap();
        std::fs::write(root.join("agent/profile-app.json"), revision.to_string()).unwrap();
        facts.set_identity(Identity {
            node_id: "node-10.0.0.2".into(),
            wg_ip: [10, 0, 0, 2].into(),
            first: None,
        });
        facts.statements.attach(root, Authority::Gateway);
        stand_in::start_settings(facts, &registry.services, &shipped, root);

        let own = Entry { of: ENROLLMENT.into(), uid: ROOT, opening: Opening::PublicTcp(1) };
        let mut filter = Filter { entries: vec![own], ..Filter::default() };
        let mut has = |ports: &[u16]| {
            filter.follow(facts);
            filter.entries.iter().map(|entry| entry.opening).eq(ports.iter().copied().map(Opening::PublicTcp))
        };
        assert!(has(&[1, 80, 443]));
        facts.set_volume_ready(true);
        assert!(has(&[1, 443]));
        let off = Document::parse("services.app.run = false", &Document::default()).unwrap();
        facts.statements.accept(off.draft("ours", 1, &[0; 32]).unwrap()).await.unwrap();
        // Load the volume's state again, as the next boot would.
        facts.set_volume_ready(true);
        assert!(has(&[1]));
    }
}

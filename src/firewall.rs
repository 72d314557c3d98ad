//! What this node's packet filter lets through: what profiles declare, what the agent needs, WireGuard once it is up, and port 9999
//! until the node is enrolled. How that is done is `orama_firewall`'s matter.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};

use orama_actors::boot::machine::Phase;
use orama_actors::facts::Facts;
use orama_actors::wg::INTERFACE;
use orama_firewall::{Limit, Opening, ROOT};
use orama_policy::Policy;
use orama_protocol::agent::FirewallRule;
use orama_protocol::peers::Reach;
use orama_protocol::{ENROLL_PORT, GUARDIAN_PORT};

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

/// What the kernel has.
#[derive(Clone, Default)]
pub struct Firewall(Arc<Mutex<Filter>>);

#[derive(Clone, Default, PartialEq)]
struct Filter {
    entries: Vec<Entry>,
    limits: Vec<(Ipv4Addr, Limit)>,
}

#[derive(Clone, PartialEq)]
struct Entry {
    of: String,
    uid: u32,
    opening: Opening,
}

impl Firewall {
    /// Before any interface is up.
    pub fn raise(policies: &[Arc<Policy>]) -> Result<Self, FirewallError> {
        let firewall = Self::default();
        firewall.change(|Filter { entries, .. }| {
            entries.extend(OWN.map(|(of, opening)| Entry { of: of.into(), uid: ROOT, opening }));
            for policy in policies {
                let orama_policy::Firewall { public_tcp, public_udp, outbound_tcp, outbound_udp } =
                    policy.firewall.clone();
                let openings = (public_tcp.into_iter().map(Opening::PublicTcp))
                    .chain(public_udp.into_iter().map(Opening::PublicUdp))
                    .chain(outbound_tcp.then_some(Opening::OutboundTcp))
                    .chain(outbound_udp.into_iter().map(Opening::OutboundUdp));
                entries.extend(openings.map(|opening| Entry {
                    of: policy.name.clone(),
                    uid: policy.uid,
                    opening,
                }));
            }
        })?;
        Ok(firewall)
    }

    /// The gateway may have chosen another port than the image.
    pub fn open_wireguard(&self, port: u16) -> Result<(), FirewallError> {
        self.change(|Filter { entries, .. }| {
            entries.retain(|entry| !matches!(entry.opening, Opening::Wireguard(_)));
            // First, as most packets are its.
            entries.insert(0, Entry { of: "WireGuard".into(), uid: ROOT, opening: Opening::Wireguard(port) });
        })
    }

    /// Replaces the limits on single peers.
    pub fn restrict(&self, peers: &[(Ipv4Addr, Reach)]) -> Result<(), FirewallError> {
        let limit = |reach| match reach {
            Reach::GuardianOnly => Limit::OnlyTcp(GUARDIAN_PORT),
            Reach::AllButGuardian => Limit::NotTcp(GUARDIAN_PORT),
        };
        self.change(|filter| {
            filter.limits = peers.iter().map(|(peer, reach)| (*peer, limit(*reach))).collect()
        })
    }

    /// A node enrolls again only after a reboot.
    pub async fn close_after_enrollment(self, facts: Facts) {
        let may_enroll = |phase| matches!(phase, Phase::Starting | Phase::Enrolling | Phase::Provisioning);
        let _ = facts.watch().wait_for(|node| !may_enroll(node.phase)).await;
        if let Err(error) = self.change(|filter| filter.entries.retain(|entry| entry.of != ENROLLMENT)) {
            facts.set_alarm(
                "enrollment-port",
                &format!("{}; reboot this node", orama_actors::describe(&error)),
            );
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
        orama_firewall::apply_limited(INTERFACE, &openings, &next.limits).map_err(FirewallError)?;
        *current = next;
        Ok(())
    }
}

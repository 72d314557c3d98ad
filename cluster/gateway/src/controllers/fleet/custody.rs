//! Summarizes a node's guardians for the fleet report: how many are reachable, and the warnings. Pure.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use orama_protocol::gateway::CustodyReport;
use orama_protocol::peers::CustodyStatus;
use orama_protocol::states::{CustodyState, Keeper};

use crate::clients::status;
use crate::clock::rfc3339;

/// Hosts by mesh address.
pub struct Hosts {
    pub known: BTreeSet<Ipv4Addr>,
    pub reachable: BTreeSet<Ipv4Addr>,
    pub leaving: BTreeSet<Ipv4Addr>,
}

/// `seen`: when the node said so, in seconds; none: just now.
pub fn report(custody: &CustodyStatus, seen: Option<i64>, hosts: &Hosts) -> CustodyReport {
    let count =
        |of: &BTreeSet<Ipv4Addr>| status::holders(custody).filter(|holder| of.contains(holder)).count();
    let (reachable, needed) = (count(&hosts.reachable), usize::from(custody.k));
    let lost = custody.holders.iter().filter(|holder| holder.lost).count();
    let gone = custody.holders.len() - lost - count(&hosts.known);
    let leaving = count(&hosts.leaving);
    let mut warnings = vec![];
    if custody.keeper == Keeper::Wallet {
        warnings.push("only the owner's wallet unlocks this node".to_owned());
    } else if reachable < needed {
        let answer = if reachable == 1 { "guardian answers" } else { "guardians answer" };
        warnings.push(format!("LOCKED OUT at the next reboot: {reachable} {answer}, {needed} are needed"));
    } else if reachable == needed {
        warnings.push("no guardian to spare".to_owned());
    }
    if lost > 0 {
        warnings.push(format!("guardians that lost their share: {lost}"));
    }
    if gone > 0 {
        warnings.push(format!("guardians no longer in the cluster: {gone}"));
    }
    if leaving > 0 {
        warnings.push(format!("guardians leaving: {leaving}"));
    }
    if custody.state == CustodyState::Waiting {
        let why =
            if reachable < usize::from(custody.n) { "is waiting for guardians" } else { "has not begun yet" };
        warnings.push(format!(
            "a copy of its disk from before the last boot can still be unlocked: the reshare {why}"
        ));
    }
    if let Some(why) = &custody.why {
        warnings.push(format!("the last reshare failed: {why}"));
    }
    CustodyReport {
        keeper: custody.keeper.clone(),
        generation: custody.generation,
        k: custody.k,
        n: custody.n,
        reachable: u8::try_from(reachable).unwrap_or(u8::MAX),
        state: custody.state.clone(),
        seen: seen.map(rfc3339),
        warnings,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_protocol::peers::CustodyHolder;

    fn ips(lasts: &[u8]) -> BTreeSet<Ipv4Addr> {
        lasts.iter().map(|last| Ipv4Addr::new(10, 0, 0, *last)).collect()
    }

    fn custody() -> CustodyStatus {
        let holder =
            |last: u8| CustodyHolder { node_id: String::new(), wg_ip: format!("10.0.0.{last}"), lost: false };
        CustodyStatus {
            keeper: "guardians".into(),
            generation: 4,
            begun: 4,
            k: 3,
            n: 5,
            holders: [2, 3, 4, 5, 6].map(holder).into(),
            state: "settled".into(),
            why: None,
            next_try_seconds: None,
            stale: 0,
        }
    }

    #[test]
    fn holders_are_counted_and_trouble_is_named() {
        for (reachable, leaving, expected) in [
            (&[2, 3, 4, 5, 9][..], &[][..], &[][..]),
            (&[2, 3, 4], &[], &["no guardian to spare"]),
            (&[2, 3, 9], &[9], &["LOCKED OUT at the next reboot: 2 guardians answer, 3 are needed"]),
            (&[2, 3, 4, 5], &[5], &["guardians leaving: 1"]),
        ] {
            let known = ips(&[2, 3, 4, 5, 6, 9]);
            let hosts = Hosts { known, reachable: ips(reachable), leaving: ips(leaving) };
            assert_eq!(report(&custody(), None, &hosts).warnings, expected, "{reachable:?}");
        }
        let hosts = Hosts { known: ips(&[2, 3, 4, 5]), reachable: ips(&[2, 3, 4, 5]), leaving: ips(&[]) };
        let failed = CustodyStatus { why: Some("no answer".into()), ..custody() };
        let shown = report(&failed, Some(0), &hosts);
        assert_eq!(shown.seen.as_deref(), Some("1970-01-01T00:00:00Z"));
        assert_eq!((shown.reachable, shown.generation), (4, 4));
        assert_eq!(
            shown.warnings,
            ["guardians no longer in the cluster: 1", "the last reshare failed: no answer"]
        );
        let mut robbed = custody();
        robbed.holders[..3].iter_mut().for_each(|holder| holder.lost = true);
        let hosts =
            Hosts { known: ips(&[2, 3, 4, 5, 6]), reachable: ips(&[2, 3, 4, 5, 6]), leaving: ips(&[]) };
        assert_eq!(
            report(&robbed, None, &hosts).warnings,
            [
                "LOCKED OUT at the next reboot: 2 guardians answer, 3 are needed",
                "guardians that lost their share: 3"
            ]
        );
        let wallet = CustodyStatus { keeper: "wallet".into(), k: 0, n: 0, holders: vec![], ..custody() };
        assert_eq!(report(&wallet, None, &hosts).warnings, ["only the owner's wallet unlocks this node"]);
    }
}

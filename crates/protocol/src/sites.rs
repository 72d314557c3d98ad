//! Sites and operators: what a key's committee of guardians is spread over, and what the loss of a site would cost.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::alarms::one_line;

/// Most guardians of one key, unless the settings say otherwise.
pub const COMMITTEE_SIZE: usize = 15;
/// What the settings may say. A first split waits for five guardians, and a mesh has 250.
pub const COMMITTEE_SIZES: RangeInclusive<usize> = 5..=250;

const SITE_LABEL: &str = "site-";
const OPERATOR_LABEL: &str = "operator-";

/// Where a guardian is, and who runs it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Placement {
    /// Absent: its public network is its site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Absent: the cluster's owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<String>,
}

impl Placement {
    /// From the labels `site-NAME` and `operator-NAME`, in any case. Of several, the alphabetically first counts.
    pub fn of(labels: &[String]) -> Self {
        let named = |prefix: &str| {
            let name = |label: &String| Some(label.to_ascii_lowercase().strip_prefix(prefix)?.to_owned());
            labels.iter().filter_map(name).filter(|name| !name.is_empty()).min()
        };
        Self { site: named(SITE_LABEL), operator: named(OPERATOR_LABEL) }
    }

    /// Its label, else the network of its public address. One data center has many /24, so that is a /16 or an IPv6 /32.
    pub fn site_at(&self, public: Option<IpAddr>) -> String {
        self.site.clone().unwrap_or_else(|| match public.map(|address| address.to_canonical()) {
            Some(IpAddr::V4(address)) => format!("{}/16", Ipv4Addr::from_bits(address.to_bits() >> 16 << 16)),
            Some(IpAddr::V6(address)) => format!("{}/32", Ipv6Addr::from_bits(address.to_bits() >> 96 << 96)),
            None => "unknown".to_owned(),
        })
    }
}

/// One site, and what would fail without it, given the nodes that are reachable now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteReport {
    /// From the label `site-NAME`, or a public network.
    pub name: String,
    /// Its nodes and hosts, by id.
    pub members: Vec<String>,
    /// Whether the rest of the cluster keeps every quorum, and enough guardians for its keys.
    pub survives_loss: bool,
    /// Why not.
    pub why: Vec<String>,
}

/// Whether the cluster survives the loss of a whole site, in one line. None if the gateway does not say.
pub fn verdict(sites: &[SiteReport]) -> Option<String> {
    let mut fatal = sites.iter().filter(|site| !site.survives_loss);
    Some(one_line(&match (sites, fatal.next(), fatal.count()) {
        ([], ..) => return None,
        ([only], ..) => format!("1 site ({}): the cluster does not survive its loss", only.name),
        (_, None, _) => format!("{} sites: the cluster survives the loss of any one", sites.len()),
        (_, Some(SiteReport { name, why, .. }), others) => {
            let others = if others > 0 { format!(" or of {others} more") } else { String::new() };
            let (all, why) = (sites.len(), why.join("; "));
            format!("{all} sites: the cluster does not survive the loss of {name} ({why}){others}")
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_names_the_site_and_else_the_public_network_does() {
        for (labels, public, site) in [
            ("eu Site-FRA site-zrh", "203.0.113.7", "fra"),
            ("eu site- operator-bob", "203.0.113.7", "203.0.0.0/16"),
            ("", "::ffff:203.0.113.7", "203.0.0.0/16"),
            ("", "2001:db8:1::7", "2001:db8::/32"),
            ("", "", "unknown"),
        ] {
            let labels: Vec<String> = labels.split_whitespace().map(String::from).collect();
            assert_eq!(Placement::of(&labels).site_at(public.parse().ok()), site);
        }
        assert_eq!(Placement::of(&["operator-Bob".into()]).operator.as_deref(), Some("bob"));
    }
}

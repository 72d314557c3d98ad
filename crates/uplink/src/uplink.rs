//! The uplink as the agent sees it: a status to watch, and a configuration that can be replaced while it runs.

use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use orama_config::network::UplinkConfig;
use tokio::sync::watch;

use crate::lease::Lease;
use crate::task::Task;

/// How the uplink is doing. Its text is meant for the console and the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UplinkStatus {
    /// There is no address, and no attempt to get one has failed yet.
    Starting,
    /// An attempt failed; the next one comes after `next`.
    Retrying { reason: String, tries: u32, next: Duration },
    /// The interface is configured.
    Up(Lease),
    /// The lease ran out. The address stays in use while a new lease is asked for: on a network whose DHCP server is
    /// down, a node that drops its address is lost, and one that keeps it is not.
    Expired(Lease),
}

impl UplinkStatus {
    /// The configuration in use, if there is any.
    pub fn lease(&self) -> Option<&Lease> {
        match self {
            Self::Up(lease) | Self::Expired(lease) => Some(lease),
            Self::Starting | Self::Retrying { .. } => None,
        }
    }
}

impl fmt::Display for UplinkStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting => f.write_str("bringing up the network"),
            Self::Retrying { reason, tries, next } => {
                let plural = if *tries == 1 { "try" } else { "tries" };
                write!(f, "{reason} after {tries} {plural}, next in {} s", next.as_secs())
            }
            Self::Up(lease) => {
                write!(f, "{} has {}", lease.interface, lease.address)?;
                lease.gateway.map_or(Ok(()), |gateway| write!(f, ", gateway {gateway}"))?;
                f.write_str(if lease.dns.is_empty() { ", no DNS server" } else { "" })
            }
            Self::Expired(lease) => {
                write!(f, "the lease of {} on {} ran out, asking again", lease.address, lease.interface)
            }
        }
    }
}

/// [`Uplink::start`] for a configuration that never changes.
pub fn bring_up(
    config: UplinkConfig,
    resolv_conf: PathBuf,
) -> (impl Future<Output = Infallible> + Send + 'static, watch::Receiver<UplinkStatus>) {
    let (task, uplink) = Uplink::start(config, resolv_conf, &[]);
    (task, uplink.status())
}

#[derive(Clone)]
pub struct Uplink {
    /// Changes only while `status` is locked, so that a status is never that of an earlier configuration.
    config: watch::Sender<UplinkConfig>,
    status: watch::Sender<UplinkStatus>,
    beside_dhcp: watch::Sender<Option<UplinkConfig>>,
    seeded: watch::Sender<Vec<UplinkConfig>>,
    fallback: watch::Sender<Option<String>>,
}

impl Uplink {
    /// The caller spawns the future, which keeps the network up for as long as it lives. `resolv_conf` follows the
    /// lease. `virtual_cards` names software interfaces that count as network cards, for nodes in a namespace.
    pub fn start(
        config: UplinkConfig,
        resolv_conf: PathBuf,
        virtual_cards: &'static [&'static str],
    ) -> (impl Future<Output = Infallible> + Send + 'static, Self) {
        let (config, status) = (watch::Sender::new(config), watch::Sender::new(UplinkStatus::Starting));
        let (beside_dhcp, seeded, fallback) = Default::default();
        let uplink = Self { config, status, beside_dhcp, seeded, fallback };
        (uplink.run(resolv_conf, virtual_cards), uplink)
    }

    /// A new future like that of [`Self::start`], to replace one that panicked. It asks for the leases again.
    pub fn run(
        &self,
        resolv_conf: PathBuf,
        virtual_cards: &'static [&'static str],
    ) -> impl Future<Output = Infallible> + Send + 'static + use<> {
        Task::new(self.clone(), resolv_conf, virtual_cards).run(self.config.subscribe())
    }

    /// Switches to another configuration. The status is `Starting` when this returns, and `Up` only when the new
    /// network is in place and nothing of the old one is left. A change of `mtu` or `dns` alone keeps the address;
    /// any other removes it at once, so that a node cannot seem connected by a network that it will not boot with.
    pub fn apply(&self, config: UplinkConfig) {
        self.status.send_if_modified(|status| {
            let differs = *self.config.borrow() != config;
            if differs {
                self.config.send_replace(config);
                *status = UplinkStatus::Starting;
            }
            differs
        });
    }

    /// Whenever this static address is configured, the other cards ask by DHCP, and a lease with a public address and a
    /// default route becomes the uplink. It is no key of the configuration, which earlier releases must still read.
    pub fn set_dhcp_beside(&self, fixed: Option<UplinkConfig>) {
        self.beside_dhcp.send_replace(fixed);
        // Wakes the task.
        self.config.send_modify(|_| ());
    }

    pub(crate) fn has_dhcp_beside(&self, config: &UplinkConfig) -> bool {
        self.beside_dhcp.borrow().as_ref().is_some_and(|it| it.has_address_of(config))
    }

    /// Names the networks that come from a seed or a config drive. While one of them is configured and cannot
    /// be applied, all cards ask by DHCP. A network of the settings must fail its trial instead.
    pub fn set_seeded(&self, networks: Vec<UplinkConfig>) {
        self.seeded.send_replace(networks);
        // Wakes the task.
        self.config.send_modify(|_| ());
    }

    /// Says why DHCP is tried in place of a seed's network, for as long as it is.
    pub fn fallback(&self) -> watch::Receiver<Option<String>> {
        self.fallback.subscribe()
    }

    pub(crate) fn may_fall_back(&self, config: &UplinkConfig) -> bool {
        !config.has_address_of(&UplinkConfig::default())
            && self.seeded.borrow().iter().any(|it| it.has_address_of(config))
    }

    pub(crate) fn report_fallback(&self, why: Option<String>) {
        self.fallback.send_if_modified(|known| std::mem::replace(known, why) != *known);
    }

    pub fn config(&self) -> UplinkConfig {
        self.config.borrow().clone()
    }

    pub fn status(&self) -> watch::Receiver<UplinkStatus> {
        self.status.subscribe()
    }

    /// [`Lease::overlap`] of the lease in use.
    pub fn overlap(&self) -> Option<String> {
        self.status.borrow().lease()?.overlap()
    }

    pub(crate) fn report(&self, of: &UplinkConfig, new: UplinkStatus) {
        self.status.send_if_modified(|status| {
            let is_news = *self.config.borrow() == *of && *status != new;
            if is_news {
                *status = new;
            }
            is_news
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_for_people() {
        let reason = "no DHCP answer on eth0".to_owned();
        let status = UplinkStatus::Retrying { reason, tries: 3, next: Duration::from_secs(4) };
        assert_eq!(status.to_string(), "no DHCP answer on eth0 after 3 tries, next in 4 s");
    }

    #[test]
    fn a_status_of_the_replaced_configuration_is_dropped() {
        let old = UplinkConfig::default();
        let (_never_run, uplink) = Uplink::start(old.clone(), PathBuf::new(), &[]);
        let up = UplinkStatus::Up(crate::lease::tests::lease("192.0.2.7/24", &[]));
        uplink.report(&old, up.clone());
        uplink.apply(old.clone());
        assert_eq!(*uplink.status().borrow(), up);
        uplink.apply(UplinkConfig { mtu: Some(1400), ..old.clone() });
        uplink.report(&old, up);
        assert_eq!(*uplink.status().borrow(), UplinkStatus::Starting);
    }
}

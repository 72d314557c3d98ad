//! An interface in use, with its DHCP client or its static address. Changes nothing in the kernel.

use futures_util::FutureExt;
use futures_util::future::select_all;
use orama_config::network::StaticConfig;

use crate::dhcp::{Client, Event};
use crate::interfaces::{Held, Interface};
use crate::lease::Lease;
use crate::router::RouterProbe;
use crate::uplink::UplinkStatus;

/// An interface becomes a card when it first has a link.
pub(crate) struct Card {
    /// As it was when it last had a link.
    pub interface: Interface,
    /// `None` with a static address.
    pub client: Option<Client>,
    /// Ends at the router's first answer, so that a later outage of the router does not move the node.
    pub probe: Option<RouterProbe>,
    pub held: Option<Held>,
    /// Why there is no lease.
    pub failure: Option<UplinkStatus>,
}

/// Runs all clients and probes until one has something to report, and notes that on its card.
pub(crate) async fn next_event(cards: &mut [Card]) {
    if cards.is_empty() {
        return std::future::pending().await;
    }
    select_all(cards.iter_mut().map(|card| card.next().boxed())).await;
}

impl Card {
    pub fn with_dhcp(interface: &Interface) -> Self {
        let client = Some(Client::new(interface.index, interface.mac));
        Self { interface: interface.clone(), client, probe: None, held: None, failure: None }
    }

    pub fn with_address(interface: &Interface, fixed: &StaticConfig) -> Self {
        let lease = Lease::from_config(&interface.name, fixed);
        let held = Some(Held { index: interface.index, lease, expired: false });
        let probe = fixed.gateway.map(|router| RouterProbe::new(interface, fixed.address.addr(), router));
        Self { interface: interface.clone(), client: None, probe, held, failure: None }
    }

    pub fn is(&self, interface: &Interface) -> bool {
        (self.interface.index, self.interface.mac) == (interface.index, interface.mac)
    }

    /// What the card has from DHCP.
    pub fn leased(&self) -> Option<&Held> {
        self.client.as_ref().and(self.held.as_ref())
    }

    /// Has the lease confirmed if the link was lost meanwhile.
    pub fn update(&mut self, interface: &Interface) {
        let before = std::mem::replace(&mut self.interface, interface.clone());
        if let Some(client) = self.client.as_mut().filter(|_| before.link_changes != interface.link_changes) {
            client.link_returned();
        }
    }

    async fn next(&mut self) {
        if let Some(probe) = &mut self.probe {
            if probe.next().await {
                self.probe = None;
            }
            return;
        }
        let Some(client) = &mut self.client else { return std::future::pending().await };
        let Interface { index, name, .. } = &self.interface;
        match client.next().await {
            Event::Leased(reply) => {
                let lease = Lease::from_dhcp(name, &reply);
                if self.held.as_ref().is_none_or(|held| held.lease != lease) {
                    tracing::info!(interface = name, address = %lease.address, "got a DHCP lease");
                }
                (self.held, self.failure) = (Some(Held { index: *index, lease, expired: false }), None);
            }
            Event::Expired => {
                tracing::warn!(interface = name, "the DHCP lease expired");
                self.held.iter_mut().for_each(|held| held.expired = true);
            }
            Event::Revoked => {
                tracing::warn!(interface = name, "the DHCP server revoked the lease");
                self.held = None;
            }
            Event::Failed { refused, tries, next } => {
                let reason = match refused {
                    true => format!("the DHCP server refused its own offer on {name}"),
                    false => format!("no DHCP answer on {name}"),
                };
                self.failure = Some(UplinkStatus::Retrying { reason, tries, next });
            }
        }
    }
}

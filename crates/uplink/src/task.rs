//! Keeps the kernel's network equal to the configuration and the leases. Whatever happens (a new configuration, a
//! link, a DHCP event, a timer), it looks at the interfaces, plans, applies the plan and reports.
//! One task on the caller's runtime (a current_thread runtime will do); never ends by itself.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_all;
use orama_config::network::{Mode, UplinkConfig, is_public};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::dhcp::{Client, Event};
use crate::interfaces::{self, Held, Interface};
use crate::lease::Lease;
use crate::netlink::{LinkChanges, Netlink};
use crate::resolver;
use crate::uplink::{Uplink, UplinkStatus};

/// How long a link may take to come up, and a lease without a default route waits for a better one.
const SETTLING: Duration = Duration::from_secs(5);
/// Pause after the first failed attempt, doubled for each further one.
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_LONGEST: Duration = Duration::from_secs(16);

pub(crate) fn pause(failures_before: u32) -> Duration {
    orama_failure::pause(RETRY_FIRST, RETRY_LONGEST, failures_before)
}

type Failure = Box<dyn Error + Send + Sync>;

/// An interface in use. It became one when it first had a link.
struct Card {
    /// As it was when it last had a link.
    interface: Interface,
    /// `None` with a static address.
    client: Option<Client>,
    held: Option<Held>,
    /// Why there is no lease.
    failure: Option<UplinkStatus>,
}

pub(crate) struct Task {
    uplink: Uplink,
    resolv_conf: PathBuf,
    virtual_cards: &'static [&'static str],
    config: UplinkConfig,
    /// When the cards have had their time under this configuration.
    settled: Instant,
    links: Option<LinkChanges>,
    cards: Vec<Card>,
    /// What the kernel and the resolver file have.
    applied: Vec<Held>,
    resolvers: Option<Vec<Ipv4Addr>>,
    /// Each interface's MTU before anything was applied, by index.
    own_mtu: BTreeMap<u32, u16>,
}

impl Task {
    pub fn new(uplink: Uplink, resolv_conf: PathBuf, virtual_cards: &'static [&'static str]) -> Self {
        Self {
            config: uplink.config(),
            uplink,
            resolv_conf,
            virtual_cards,
            settled: Instant::now() + SETTLING,
            links: None,
            cards: Vec::new(),
            applied: Vec::new(),
            resolvers: None,
            own_mtu: BTreeMap::new(),
        }
    }

    pub async fn run(mut self, mut wanted: watch::Receiver<UplinkConfig>) -> Infallible {
        let (mut tries, mut retry) = (0u32, None);
        loop {
            let now = Instant::now();
            match self.reconcile(now < self.settled).await {
                Ok(status) => {
                    (tries, retry) = (0, None);
                    self.uplink.report(&self.config, status);
                }
                // A look in between is no try.
                Err(_) if retry.is_some_and(|retry| now < retry) => {}
                Err(failure) => {
                    let (reason, next) = (orama_failure::chain(failure.as_ref()), pause(tries));
                    (tries, retry) = (tries.saturating_add(1), Some(Instant::now() + next));
                    tracing::warn!(reason, tries, "uplink is not up");
                    self.uplink.report(&self.config, UplinkStatus::Retrying { reason, tries, next });
                }
            }
            let timer = retry.or((now < self.settled).then_some(self.settled));
            tokio::select! {
                Ok(()) = wanted.changed() => {
                    self.reconfigure(wanted.borrow_and_update().clone());
                    (tries, retry) = (0, None);
                }
                () = link_change(&mut self.links) => {}
                () = dhcp_event(&mut self.cards) => {}
                () = sleep_until(timer.unwrap_or(now)), if timer.is_some() => {}
            }
        }
    }

    fn reconfigure(&mut self, config: UplinkConfig) {
        if !config.has_address_of(&self.config) {
            self.cards.clear();
            self.settled = Instant::now() + SETTLING;
        }
        self.config = config;
    }

    async fn reconcile(&mut self, settling: bool) -> Result<UplinkStatus, Failure> {
        // Before the list, so that no change is missed.
        if self.links.is_none() {
            self.links = Some(LinkChanges::open()?);
        }
        let netlink = Netlink::open()?;
        let all = netlink.interfaces().await?;
        let named = interfaces::candidates(all.clone(), self.config.interface.as_deref(), self.virtual_cards);
        let is_mixed = self.uplink.has_dhcp_beside(&self.config);
        let candidates = if is_mixed {
            interfaces::candidates(all.clone(), None, self.virtual_cards)
        } else {
            named.clone()
        };
        let usable = candidates.as_deref().unwrap_or_default();
        // One broken card must not keep the node off the others. Each that comes up causes another look.
        for down in all.iter().filter(|it| !it.is_up && (it.name == "lo" || usable.contains(it))) {
            if let Err(error) = netlink.set_up(down).await {
                tracing::warn!("{}", orama_failure::chain(&error));
            }
        }
        self.adopt(usable, named.as_deref().unwrap_or_default(), is_mixed);
        self.apply(&netlink, usable).await?;

        let candidates = candidates?;
        let may_improve = settling
            && (self.config.mode == Mode::Dhcp || is_mixed)
            && self.cards.iter().filter(|card| card.held.is_some()).count() < candidates.len();
        let is_best =
            |lease: &Lease| lease.has_default_route() && (!is_mixed || is_public(lease.address.addr()));
        match self.applied.first().cloned() {
            // The clock is set and WireGuard starts at the first `Up`, and both need the way out.
            Some(first) if may_improve && !is_best(&first.lease) => Ok(UplinkStatus::Starting),
            Some(Held { lease, expired: false, .. }) => Ok(UplinkStatus::Up(lease)),
            Some(Held { lease, expired: true, .. }) => Ok(UplinkStatus::Expired(lease)),
            None if settling || candidates.iter().any(|it| it.has_link) => {
                Ok(self.cards.iter().find_map(|card| card.failure.clone()).unwrap_or(UplinkStatus::Starting))
            }
            None => {
                let names: Vec<_> = candidates.iter().map(|it| it.name.as_str()).collect();
                Err(format!("no link on {}", names.join(", ")).into())
            }
        }
    }

    /// Forgets the cards that are gone or unused, and starts on those that have got a link. A static address goes on one of `named`.
    fn adopt(&mut self, candidates: &[Interface], named: &[Interface], is_mixed: bool) {
        let is_same =
            |card: &Card, it: &Interface| (card.interface.index, card.interface.mac) == (it.index, it.mac);
        let has_dhcp = is_mixed || self.config.mode == Mode::Dhcp;
        self.cards.retain(|card| {
            (has_dhcp || card.client.is_none()) && candidates.iter().any(|it| is_same(card, it))
        });
        for interface in candidates.iter().filter(|it| it.has_link) {
            let index = interface.index;
            if let Some(card) = self.cards.iter_mut().find(|card| is_same(card, interface)) {
                let before = std::mem::replace(&mut card.interface, interface.clone());
                if let Some(client) =
                    card.client.as_mut().filter(|_| before.link_changes != interface.link_changes)
                {
                    client.link_returned();
                }
                continue;
            }
            let has_static = self.cards.iter().any(|card| card.client.is_none());
            let (client, held) = match &self.config.mode {
                Mode::Static(fixed) if !has_static && named.contains(interface) => (
                    None,
                    Some(Held { index, lease: Lease::from_config(&interface.name, fixed), expired: false }),
                ),
                Mode::Static(_) if !is_mixed => continue,
                Mode::Static(_) | Mode::Dhcp => (Some(Client::new(index, interface.mac)), None),
            };
            self.cards.push(Card { interface: interface.clone(), client, held, failure: None });
        }
    }

    /// Changes nothing that is as planned already.
    async fn apply(&mut self, netlink: &Netlink, candidates: &[Interface]) -> Result<(), Failure> {
        let held = self.cards.iter().filter_map(|card| card.held.clone()).collect();
        let mut planned = interfaces::plan(held, &self.config);
        for old in &self.applied {
            let new = planned.iter().find(|new| new.index == old.index);
            netlink.take_away(old.index, &old.lease, new.map(|new| &new.lease)).await;
        }
        // A card that was the uplink until a better one answered.
        for interface in candidates.iter().filter(|it| planned.iter().all(|new| new.index != it.index)) {
            if let Some(own) = self.own_mtu.remove(&interface.index).filter(|own| *own != interface.mtu)
                && let Err(error) = netlink.set_mtu(interface, own).await
            {
                tracing::warn!("{}", orama_failure::chain(&error));
            }
        }
        for Held { index, lease, .. } in &mut planned {
            let Some(interface) = candidates.iter().find(|it| it.index == *index) else { continue };
            let own = *self.own_mtu.entry(*index).or_insert(interface.mtu);
            let mtu = *lease.mtu.get_or_insert(own);
            // A card that cannot have this MTU works with the one that it has.
            if mtu != interface.mtu
                && let Err(error) = netlink.set_mtu(interface, mtu).await
            {
                tracing::warn!("{}", orama_failure::chain(&error));
                lease.mtu = Some(interface.mtu);
            }
        }
        self.applied = planned;
        let Some((first, others)) = self.applied.split_first() else { return Ok(()) };
        netlink.put(first.index, &first.lease).await?;
        for other in others {
            if let Err(error) = netlink.put(other.index, &other.lease).await {
                tracing::warn!("{}", orama_failure::chain(&error));
            }
        }
        if self.resolvers.as_ref() != Some(&first.lease.dns) {
            resolver::write(&self.resolv_conf, &first.lease.dns)
                .map_err(|error| format!("cannot write {}: {error}", self.resolv_conf.display()))?;
            self.resolvers = Some(first.lease.dns.clone());
        }
        Ok(())
    }
}

async fn link_change(links: &mut Option<LinkChanges>) {
    let Some(changes) = links else { return std::future::pending().await };
    if !changes.next().await {
        *links = None;
    }
}

/// Runs all clients until one has something to report, and notes that on its card.
async fn dhcp_event(cards: &mut [Card]) {
    if cards.is_empty() {
        return std::future::pending().await;
    }
    select_all(cards.iter_mut().map(|card| card.next().boxed())).await;
}

impl Card {
    async fn next(&mut self) {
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

//! Keeps the kernel's network equal to the configuration and the leases. Whatever happens (a new configuration, a
//! link, a DHCP event, a timer), it looks at the interfaces, plans, applies the plan and reports.
//! One task on the caller's runtime (a current_thread runtime will do); never ends by itself.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use orama_config::network::{Mode, UplinkConfig, is_public};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::card::{self, Card};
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

pub(crate) struct Task {
    uplink: Uplink,
    resolv_conf: PathBuf,
    virtual_cards: &'static [&'static str],
    config: UplinkConfig,
    /// When the cards have had their time under this configuration.
    settled: Instant,
    links: Option<LinkChanges>,
    cards: Vec<Card>,
    /// The cards that ask by DHCP while a seed's network cannot be applied.
    fallback: Vec<Card>,
    /// Why the kernel refused the static address or its default route.
    refusal: Option<String>,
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
            fallback: Vec::new(),
            refusal: None,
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
            let timer = retry.into_iter().chain((now < self.settled).then_some(self.settled)).min();
            tokio::select! {
                Ok(()) = wanted.changed() => {
                    self.reconfigure(wanted.borrow_and_update().clone());
                    (tries, retry) = (0, None);
                }
                () = link_change(&mut self.links) => {}
                () = card::next_event(&mut self.cards) => {}
                () = card::next_event(&mut self.fallback) => {}
                () = sleep_until(timer.unwrap_or(now)), if timer.is_some() => {}
            }
        }
    }

    fn reconfigure(&mut self, config: UplinkConfig) {
        if !config.has_address_of(&self.config) {
            self.cards.clear();
            self.refusal = None;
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
        let all = Netlink::interfaces().await?;
        let named = interfaces::candidates(all.clone(), self.config.interface.as_deref(), self.virtual_cards);
        let is_mixed = self.uplink.has_dhcp_beside(&self.config);
        let every = interfaces::candidates(all.clone(), None, self.virtual_cards);
        let configured = if is_mixed { &every } else { &named };
        self.adopt(configured.as_deref().unwrap_or_default(), named.as_deref().unwrap_or_default(), is_mixed);
        let obstacle = self.obstacle(&named).filter(|_| !settling && self.uplink.may_fall_back(&self.config));
        let falls_back = obstacle.is_some();
        self.uplink.report_fallback(obstacle);
        let candidates = if falls_back { every.clone() } else { configured.clone() };
        let usable = candidates.as_deref().unwrap_or_default();
        self.adopt_fallback(if falls_back { usable } else { &[] });
        // One broken card must not keep the node off the others. Each that comes up causes another look.
        for down in all.iter().filter(|it| !it.is_up && (it.name == "lo" || usable.contains(it))) {
            if let Err(error) = netlink.set_up(down).await {
                tracing::warn!("{}", orama_failure::chain(&error));
            }
        }
        self.apply(&netlink, &all, self.fallback_plan().filter(|_| falls_back)).await?;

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
            None if settling || candidates.iter().any(|it| it.has_link) => Ok(self
                .cards
                .iter()
                .chain(&self.fallback)
                .find_map(|card| card.failure.clone())
                .unwrap_or(UplinkStatus::Starting)),
            None => Err(no_link(&candidates).into()),
        }
    }

    /// Forgets the cards that are gone or unused, and starts on those that have got a link. A static address goes on one of `named`.
    fn adopt(&mut self, candidates: &[Interface], named: &[Interface], is_mixed: bool) {
        let has_dhcp = is_mixed || self.config.mode == Mode::Dhcp;
        self.cards
            .retain(|card| (has_dhcp || card.client.is_none()) && candidates.iter().any(|it| card.is(it)));
        for interface in candidates.iter().filter(|it| it.has_link) {
            if let Some(card) = self.cards.iter_mut().find(|card| card.is(interface)) {
                card.update(interface);
                continue;
            }
            let has_static = self.cards.iter().any(|card| card.client.is_none());
            let card = match &self.config.mode {
                Mode::Static(fixed) if !has_static && named.contains(interface) => {
                    // The refusal may have come from the removal of the previous card.
                    self.refusal = None;
                    Card::with_address(interface, fixed)
                }
                Mode::Static(_) if !is_mixed => continue,
                Mode::Static(_) | Mode::Dhcp => Card::with_dhcp(interface),
            };
            self.cards.push(card);
        }
    }

    /// Why the configuration gives the node no network. `named` has the interfaces that it may use.
    fn obstacle(&self, named: &Result<Vec<Interface>, String>) -> Option<String> {
        let named = match named {
            Ok(named) => named,
            Err(missing) => return Some(missing.clone()),
        };
        let Some(card) = self.cards.iter().find(|card| named.iter().any(|it| card.is(it))) else {
            return Some(no_link(named));
        };
        // Beside a public lease, a private network is of use even without its router.
        let has_public =
            self.cards.iter().filter_map(Card::leased).any(|it| is_public(it.lease.address.addr()));
        match (&card.failure, &card.probe) {
            _ if self.refusal.is_some() => self.refusal.clone(),
            (Some(UplinkStatus::Retrying { reason, .. }), _) if card.held.is_none() => Some(reason.clone()),
            (_, Some(probe)) if probe.is_silent() && !has_public => {
                Some(format!("the router {} does not answer on {}", probe.router, card.interface.name))
            }
            _ => None,
        }
    }

    /// Asks by DHCP on each of these interfaces on which the configuration does not.
    fn adopt_fallback(&mut self, interfaces: &[Interface]) {
        let asks = |it: &Interface| self.cards.iter().any(|card| card.is(it) && card.client.is_some());
        self.fallback.retain(|card| interfaces.iter().any(|it| card.is(it) && !asks(it)));
        for interface in interfaces.iter().filter(|it| it.has_link && !asks(it)) {
            match self.fallback.iter_mut().find(|card| card.is(interface)) {
                Some(card) => card.update(interface),
                None => self.fallback.push(Card::with_dhcp(interface)),
            }
        }
    }

    /// The leases that replace the configuration. A static address gives way only to a default route.
    fn fallback_plan(&self) -> Option<Vec<Held>> {
        let leases = self.cards.iter().chain(&self.fallback).filter_map(Card::leased).cloned().collect();
        let planned = interfaces::plan(leases, &interfaces::as_dhcp(&self.config));
        let has_static = self.refusal.is_none() && self.cards.iter().any(|card| card.client.is_none());
        (planned.first()?.lease.has_default_route() || !has_static).then_some(planned)
    }

    /// Changes nothing that is as planned already.
    async fn apply(
        &mut self,
        netlink: &Netlink,
        candidates: &[Interface],
        fallback: Option<Vec<Held>>,
    ) -> Result<(), Failure> {
        let (held, is_own) = (self.cards.iter().filter_map(|card| card.held.clone()), fallback.is_none());
        let mut planned = fallback.unwrap_or_else(|| interfaces::plan(held.collect(), &self.config));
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
        let put = netlink.put(first.index, &first.lease).await;
        if is_own {
            // A refused lease is only retried: the fallback would use that lease too, and never end.
            let is_static =
                self.cards.iter().any(|it| it.interface.index == first.index && it.client.is_none());
            self.refusal = put.as_ref().err().filter(|_| is_static).map(|error| orama_failure::chain(error));
        }
        put?;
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

fn no_link(interfaces: &[Interface]) -> String {
    format!("no link on {}", Vec::from_iter(interfaces.iter().map(|it| it.name.as_str())).join(", "))
}

async fn link_change(links: &mut Option<LinkChanges>) {
    let Some(changes) = links else { return std::future::pending().await };
    if !changes.next().await {
        *links = None;
    }
}

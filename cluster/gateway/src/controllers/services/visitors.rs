//! The open connections to services' public names. The kernel's socket buffers count as the gateway's memory,
//! so this table measures them, and closes connections before that memory runs out.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit};
use orama_protocol::services::{HealthReply, SiteTraffic};
use orama_runtime::lock;
use tokio::time::{sleep, timeout};

use super::capacity::{Capacity, HTTP_BYTES, Usage};
use super::failures::Failures;
use super::link::{Link, all_held_bytes, all_own_bytes};

/// The gateway's profile sets this to its memory limit on the node.
const MEMORY_VARIABLE: &str = "ORAMA_MEMORY_BYTES";
const DEFAULT_MEMORY_BYTES: usize = 320 << 20;
/// Between two measurements the queues can exceed their room: by 25 MB on a link of 10 Gbit/s.
const MEASURE_EVERY: Duration = Duration::from_millis(20);
const PAGE_BYTES: usize = 4096;
/// Closed connections are reported until there has been none for this long.
const REPORT_FOR: Duration = Duration::from_secs(600);
/// At shutdown, requests in flight get the longest grace of their services, within these bounds. The gateway's
/// `grace_seconds` includes that.
const DRAIN_LIMITS: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(60)];
/// The data is encrypted, so a connection counts as having a request in flight until it has been idle for this
/// long. One that still has data waiting then has stalled.
const IDLE_AFTER: Duration = Duration::from_secs(60);
const DRAIN_PAUSE: Duration = Duration::from_millis(100);

pub struct Visitors {
    capacity: Capacity,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    admitted: u64,
    open: BTreeMap<u64, Arc<Link>>,
    is_watched: bool,
    is_short_of_memory: bool,
    /// How many connections were closed to make room, and when the last one was.
    cut: Option<(usize, Instant)>,
    /// The longest grace of a service that has had a visitor.
    grace: Duration,
    is_closing: bool,
    traffic: BTreeMap<String, SiteTraffic>,
    failures: Failures,
}

/// A connection's place in the table. Dropping it frees the place.
pub struct Place<'a>(&'a Visitors, u64);

impl Drop for Place<'_> {
    fn drop(&mut self) {
        lock(&self.0.table).open.remove(&self.1);
    }
}

impl Visitors {
    pub fn of_this_process() -> Arc<Self> {
        let memory = std::env::var(MEMORY_VARIABLE).ok().and_then(|bytes| bytes.parse().ok());
        let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(1024, |(soft, _)| soft as usize);
        let capacity = Capacity::new(memory.unwrap_or(DEFAULT_MEMORY_BYTES), files);
        Arc::new(Self { capacity, table: Mutex::default() })
    }

    /// Nobody is turned away: if the table is full, other connections make room.
    pub(super) fn admit(self: &Arc<Self>, link: Arc<Link>) -> Place<'_> {
        let table = &mut *lock(&self.table);
        table.admitted += 1;
        table.open.insert(table.admitted, link);
        if table.open.len() > self.capacity.connections {
            table.make_room(&self.capacity);
        }
        if !std::mem::replace(&mut table.is_watched, true) {
            orama_runtime::spawn("visitors", Arc::clone(self).watch_memory());
        }
        Place(self, table.admitted)
    }

    /// Whether more than half of the memory for waiting data is in use.
    pub(super) fn is_short_of_memory(&self) -> bool {
        lock(&self.table).is_short_of_memory
    }

    pub(crate) fn health_reply(&self) -> HealthReply {
        let table = lock(&self.table);
        let failing = table.failures.failing(orama_runtime::now());
        HealthReply { failing, ..HealthReply::new(table.recently_cut()) }
    }

    /// Returns the proxied requests so far, by service.
    pub fn traffic(&self) -> BTreeMap<String, SiteTraffic> {
        lock(&self.table).traffic.clone()
    }

    pub(super) fn count(&self, service: &str, status: u16, is_failure: bool, taken: Duration) {
        lock(&self.table).traffic.entry(service.into()).or_default().count(
            status,
            is_failure,
            taken.as_secs_f64(),
        );
    }

    /// Counts a response towards the alarm about failing requests.
    pub(super) fn count_for_alarm(&self, service: &str, status: u16) {
        lock(&self.table).failures.count(service, status, orama_runtime::now());
    }

    pub(super) fn allow_grace(&self, grace: Duration) {
        let table = &mut *lock(&self.table);
        table.grace = table.grace.max(grace);
    }

    /// From now on the proxy asks each visitor to make its next request elsewhere.
    pub(crate) fn begin_closing(&self) {
        lock(&self.table).is_closing = true;
    }

    pub(super) fn is_closing(&self) -> bool {
        lock(&self.table).is_closing
    }

    pub(crate) fn close_all(&self) {
        lock(&self.table).open.values().for_each(|link| link.cut());
    }

    /// Closes the idle connections, and waits for the others to end.
    pub async fn drain(&self) {
        let close_idle = || {
            let links = Vec::from_iter(lock(&self.table).open.values().cloned());
            // The proxy knows which of its connections have a request, and closes the others itself.
            let is_idle = |usage: Usage| usage.idle >= IDLE_AFTER && usage.own_bytes < HTTP_BYTES;
            links.iter().filter(|link| is_idle(link.usage())).for_each(|link| link.cut());
            links.len()
        };
        let limit = lock(&self.table).grace.clamp(DRAIN_LIMITS[0], DRAIN_LIMITS[1]);
        let _late = timeout(limit, async {
            while close_idle() > 0 {
                sleep(DRAIN_PAUSE).await;
            }
        })
        .await;
    }

    /// Runs for as long as there are connections.
    async fn watch_memory(self: Arc<Self>) {
        let mut pause = MEASURE_EVERY;
        loop {
            sleep(pause).await;
            let (began, mut table) = (orama_runtime::now(), lock(&self.table));
            (table.is_watched, table.is_short_of_memory) = (!table.open.is_empty(), false);
            if !table.is_watched {
                return;
            }
            // Asking every socket takes long, and is needless while the whole machine has little data queued.
            let room = self.capacity.queue_bytes(table.open.len()).saturating_sub(all_own_bytes());
            if machine_queued_bytes().is_none_or(|bytes| bytes + all_held_bytes() >= room / 2) {
                table.make_room(&self.capacity);
            }
            pause = MEASURE_EVERY.max(4 * orama_runtime::elapsed(began));
        }
    }
}

impl Table {
    fn make_room(&mut self, capacity: &Capacity) {
        let (ids, usage): (Vec<u64>, Vec<_>) = self.open.iter().map(|(id, link)| (*id, link.usage())).unzip();
        let queued_bytes: usize = usage.iter().map(|link| link.queued_bytes).sum();
        let room =
            capacity.queue_bytes(ids.len()).saturating_sub(usage.iter().map(|link| link.own_bytes).sum());
        self.is_short_of_memory = queued_bytes > room / 2;
        let mut excess = capacity.excess(&usage);
        if excess.is_empty() && self.is_short_of_memory {
            // Stalled clients would otherwise keep all new connections slow.
            excess.extend(
                (0..ids.len()).filter(|at| usage[*at].queued_bytes > 0 && usage[*at].idle >= IDLE_AFTER),
            );
        }
        if excess.is_empty() {
            return;
        }
        excess.iter().filter_map(|index| self.open.remove(&ids[*index])).for_each(|link| link.cut());
        if self.recently_cut() == 0 {
            tracing::warn!(open = ids.len(), queued_bytes, "too many visitors: closing the longest idle");
        }
        self.cut = Some((self.recently_cut() + excess.len(), orama_runtime::now()));
    }

    fn recently_cut(&self) -> usize {
        self.cut.filter(|(_, at)| orama_runtime::elapsed(*at) < REPORT_FOR).map_or(0, |(count, _)| count)
    }
}

/// Returns the memory of all TCP buffers of this machine.
fn machine_queued_bytes() -> Option<usize> {
    let text = std::fs::read_to_string("/proc/self/net/sockstat").ok()?;
    let (_, pages) = text.lines().find(|line| line.starts_with("TCP:"))?.split_once(" mem ")?;
    pages.parse::<usize>().ok()?.checked_mul(PAGE_BYTES)
}

#[cfg(test)]
mod tests;

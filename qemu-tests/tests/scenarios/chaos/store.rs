//! The client of the service `store`, whose data has one copy. It writes from one member after another, to the node that
//! the member's directory names. The service may refuse, but each reply must list every row that it has acknowledged.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use qemu_tests::http::{Request, send};
use qemu_tests::vm::Inside;
use serde_json::json;

pub const STORE: &str = "store";
pub const PACE: Duration = Duration::from_millis(400);
const PATIENCE: Duration = Duration::from_secs(2);

/// When a write was sent and the node that acknowledged it, or why it failed.
type Visit = Result<(Instant, Ipv4Addr), String>;

#[derive(Default)]
pub struct Record {
    /// The members, each with the result of its last write.
    pub visits: Vec<(Inside, Visit)>,
    /// Without the rows that the owner has given up.
    pub acknowledged: BTreeSet<u64>,
    /// The first reply that lacked one of them.
    pub loss: Option<String>,
    /// The row that is written next.
    pub next: u64,
}

/// Dropping it ends the client after its current request.
pub struct StoreClient {
    record: Arc<Mutex<Record>>,
    _stop: mpsc::Sender<()>,
}

impl StoreClient {
    pub fn start() -> Self {
        let ((_stop, stopped), record) = (mpsc::channel(), Arc::<Mutex<Record>>::default());
        let shared = Arc::clone(&record);
        std::thread::spawn(move || {
            while stopped.recv_timeout(PACE) == Err(RecvTimeoutError::Timeout) {
                shared.lock().unwrap_or_else(PoisonError::into_inner).take_turn();
            }
        });
        Self { record, _stop }
    }

    /// No request is under way while this is held.
    pub fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Record {
    fn take_turn(&mut self) {
        let (row, sent) = (self.next, Instant::now());
        let Some(place) = (row as usize).checked_rem(self.visits.len()) else { return };
        self.next += 1;
        self.visits[place].1 = write(&self.visits[place].0, row).map(|(node, rows)| {
            self.acknowledge(row, node, &rows);
            (sent, node)
        });
    }

    fn acknowledge(&mut self, row: u64, node: Ipv4Addr, rows: &BTreeSet<u64>) {
        self.acknowledged.insert(row);
        let lost = Vec::from_iter(self.acknowledged.difference(rows));
        if let Some(first) = lost.first() {
            self.loss
                .get_or_insert(format!("{node} lacks {} acknowledged rows, from {first} on", lost.len()));
        }
    }

    /// The owner signs that the rows from `first` on may be lost.
    pub fn give_up_from(&mut self, first: u64) {
        self.acknowledged.retain(|row| *row < first);
    }
}

/// Returns the node that has taken the row, and all rows that it has.
fn write(from: &Inside, row: u64) -> Result<(Ipv4Addr, BTreeSet<u64>), String> {
    let listing = from.directory().map_err(|error| error.to_string())?.remove(STORE).unwrap_or_default();
    let (node, port) =
        listing.nodes.first().zip(listing.ports.first()).ok_or("the directory names no node")?;
    // An empty copy must take the write, or its loss would look like a refusal.
    let body = json!([
        "CREATE TABLE IF NOT EXISTS rows (id INTEGER PRIMARY KEY)",
        format!("INSERT INTO rows VALUES ({row})"),
        "SELECT group_concat(id) FROM rows",
    ])
    .to_string();
    let headers = [("Content-Type", "application/json")];
    let request =
        Request { method: "POST", path: "/db/request?transaction", headers: &headers, body: body.as_bytes() };
    let network = from.network().map_err(|error| error.to_string())?;
    let answer = send(&network, SocketAddr::from((*node, *port)), &request, PATIENCE);
    let answer = answer.map_err(|error| error.to_string())?;
    let json = answer.json();
    let rows = json["results"][2]["values"][0][0].as_str().filter(|_| json.get("error").is_none());
    let rows = rows.ok_or_else(|| format!("{node} answers {}: {}", answer.status, answer.text()))?;
    Ok((*node, rows.split(',').filter_map(|row| row.parse().ok()).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_may_lack_only_the_rows_that_were_refused_or_given_up() {
        let (mut record, node) = (Record::default(), Ipv4Addr::new(10, 0, 0, 1));
        record.acknowledge(0, node, &[0].into());
        record.acknowledge(2, node, &[0, 2].into());
        record.give_up_from(1);
        record.acknowledge(3, node, &[0, 3].into());
        assert_eq!(record.loss, None);
        record.acknowledge(4, node, &[4].into());
        assert_eq!(record.loss.as_deref(), Some("10.0.0.1 lacks 2 acknowledged rows, from 0 on"));
    }
}

//! A client on every node, which writes rows to that node's rqlite for as long as the node is a member, and the record of
//! the rows that were acknowledged. Each row is written in one transaction with a transfer between two accounts.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use qemu_tests::http::{Answer, HttpError};
use qemu_tests::node::Database;
use qemu_tests::vm::Inside;
use serde_json::Value;

/// With the ballast, six clients fill the 4 MiB that cause a snapshot in about 15 s. It is a ring, or it would fill the volumes
/// in ten minutes.
pub const CREATE: [&str; 5] = [
    // The clients run already, and must fail until the accounts exist.
    "CREATE TABLE IF NOT EXISTS accounts (id INTEGER PRIMARY KEY, balance INTEGER CHECK (balance >= 0))",
    "INSERT OR IGNORE INTO accounts VALUES (0, 0), (1, 500000000), (2, 500000000)",
    "CREATE TABLE IF NOT EXISTS rows (id INTEGER PRIMARY KEY, body TEXT)",
    "CREATE TABLE IF NOT EXISTS ballast (id INTEGER PRIMARY KEY, body TEXT)",
    "CREATE TRIGGER IF NOT EXISTS weigh AFTER INSERT ON rows
     BEGIN INSERT OR REPLACE INTO ballast VALUES (new.id % 4096, printf('%03000d', new.id)); END",
];
/// A row's content follows from its id.
const BODY: &str = "printf('%016d', id)";
/// The sum of all balances.
const TOTAL: u64 = 1_000_000_000;
/// One write in this many is followed by a transfer that must fail as a whole.
const OVERDRAFT_EVERY: u64 = 16;
const PACE: Duration = Duration::from_millis(150);

#[derive(Default)]
pub struct Ledger {
    next: AtomicU64,
    paused: AtomicBool,
    acknowledged: Mutex<BTreeSet<u64>>,
    /// When any client's write was last acknowledged, and the longest time between two.
    pace: Mutex<(Option<Instant>, Duration)>,
}

impl Ledger {
    /// Writes that are under way still arrive.
    pub fn set_paused(&self, paused: bool) {
        self.paused.store(paused, Ordering::Relaxed);
    }

    fn acknowledge(&self, id: u64) {
        self.acknowledged.lock().expect("no client panics").insert(id);
        let (last, longest) = &mut *self.pace.lock().expect("no client panics");
        *longest = last.replace(Instant::now()).map_or(*longest, |last| last.elapsed().max(*longest));
    }

    /// Since the last call.
    pub fn take_longest_pause(&self) -> Duration {
        std::mem::take(&mut self.pace.lock().expect("no client panics").1)
    }

    pub fn acknowledged(&self) -> BTreeSet<u64> {
        self.acknowledged.lock().expect("no client panics").clone()
    }
}

/// Of `rqlite` or `registry`, from the node's volume, so that a client follows a rotation at once.
pub fn password(node: &Inside, service: &str) -> Result<String, String> {
    let users = std::fs::read(node.data(service).join("auth.json")).map_err(|error| error.to_string())?;
    let users: Value = serde_json::from_slice(&users).unwrap_or_default();
    users[0]["password"].as_str().map(str::to_owned).ok_or_else(|| format!("{service} has no user"))
}

/// One node's rqlite, reached from inside that node.
#[derive(Clone)]
pub struct Replica {
    pub inside: Inside,
    pub address: Ipv4Addr,
}

impl Replica {
    pub fn ask(
        &self,
        request: impl Fn(&Database, Ipv4Addr) -> Result<Answer, HttpError>,
    ) -> Result<Value, String> {
        let network = self.inside.network().map_err(|error| error.to_string())?;
        let database = Database::new(Arc::new(network), &password(&self.inside, "rqlite")?);
        let answer = request(&database, self.address);
        let answer = answer.map_err(|error| error.to_string())?;
        let json = answer.json();
        let results = json["results"].as_array().into_iter().flatten();
        let failed = answer.status != 200 || results.chain([&json]).any(|part| part.get("error").is_some());
        if failed { Err(format!("{}: {}", answer.status, answer.text())) } else { Ok(json) }
    }

    /// Inserts a row and moves the amount to account 0. True if that was acknowledged.
    fn transfer(&self, id: u64, amount: u64) -> bool {
        let payer = 1 + id % 2;
        let insert = format!("INSERT INTO rows SELECT id, {BODY} FROM (SELECT {id} AS id)");
        let debit =
            format!("UPDATE accounts SET balance = balance - {amount} WHERE id = {payer} RETURNING id");
        let credit = format!("UPDATE accounts SET balance = balance + {amount} WHERE id = 0");
        let answer =
            self.ask(|database, address| database.transact_soon(address, &[&insert, &debit, &credit]));
        answer.is_ok_and(|answer| answer["results"][2]["rows_affected"] == 1)
    }

    /// The rows of this copy; an error if one has the wrong content, or if a transfer was applied in part or twice.
    pub fn rows(&self) -> Result<BTreeSet<u64>, String> {
        let query = format!(
            "SELECT group_concat(id), min(id) FILTER (WHERE body IS NOT {BODY}), count(*), \
             (SELECT balance FROM accounts WHERE id = 0), (SELECT sum(balance) FROM accounts) FROM rows"
        );
        let answer = self.ask(|database, address| database.query_replica(address, &query))?;
        let row = &answer["results"][0]["values"][0];
        if !row[1].is_null() {
            return Err(format!("row {} is damaged on {}", row[1], self.address));
        }
        let (rows, credited, sum) = (&row[2], &row[3], &row[4]);
        if credited != rows || *sum != TOTAL {
            return Err(format!("{} has {rows} rows, {credited} credited and a sum of {sum}", self.address));
        }
        Ok(row[0].as_str().unwrap_or_default().split(',').filter_map(|id| id.parse().ok()).collect())
    }

    /// This node's copy of the registry as SQL.
    pub fn registry_dump(&self) -> Result<String, String> {
        Ok(self.ask_registry("/db/backup?fmt=sql&noleader")?.text())
    }

    pub fn ask_registry(&self, path: &str) -> Result<Answer, String> {
        let password = password(&self.inside, "registry")?;
        let network = self.inside.network().map_err(|error| error.to_string())?;
        let answer = Database::registry(Arc::new(network), &password).get(self.address, path);
        match answer.map_err(|error| error.to_string())? {
            answer if answer.status == 200 => Ok(answer),
            refused => Err(format!("{}: {}", refused.status, refused.text())),
        }
    }

    /// The index of the Raft entry up to which its last snapshot goes; 0 without one.
    pub fn snapshot(&self) -> Result<u64, String> {
        let status = self.ask(|database, address| database.get(address, "/status"))?;
        status["store"]["raft"]["last_snapshot_index"].as_u64().ok_or_else(|| status.to_string())
    }
}

pub struct Client {
    stop: Arc<AtomicBool>,
    /// When the last acknowledged write was sent.
    served: Arc<Mutex<Option<Instant>>>,
    thread: Option<JoinHandle<()>>,
}

impl Client {
    pub fn start(replica: Replica, ledger: Arc<Ledger>) -> Self {
        let (stop, served) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::new(None)));
        let (stopped, last) = (Arc::clone(&stop), Arc::clone(&served));
        let thread = std::thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                if ledger.paused.load(Ordering::Relaxed) {
                    std::thread::sleep(PACE);
                    continue;
                }
                let (sent, id) = (Instant::now(), ledger.next.fetch_add(1, Ordering::SeqCst));
                if replica.transfer(id, 1) {
                    ledger.acknowledge(id);
                    *last.lock().expect("no client panics") = Some(sent);
                    if id.is_multiple_of(OVERDRAFT_EVERY) {
                        let overdraft = ledger.next.fetch_add(1, Ordering::SeqCst);
                        if replica.transfer(overdraft, TOTAL) {
                            // The next check then fails.
                            ledger.acknowledge(overdraft);
                        }
                    }
                }
                std::thread::sleep(PACE.saturating_sub(sent.elapsed()));
            }
        });
        Self { stop, served, thread: Some(thread) }
    }

    /// Whether a write that was sent after this moment has been acknowledged.
    pub fn served_since(&self, moment: Instant) -> bool {
        self.last_served() > Some(moment)
    }

    /// When the last acknowledged write was sent.
    pub fn last_served(&self) -> Option<Instant> {
        *self.served.lock().expect("no client panics")
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

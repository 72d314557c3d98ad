//! A client of rqlite through `orama connect`, which writes rows throughout a scenario.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use qemu_tests::http::{Answer, HttpError};
use qemu_tests::node::Database;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::Process;
use qemu_tests::writer::{Store, Writer};
use serde_json::Value;

use crate::examples::kit;

/// Every write creates the table, so that an emptied database shows as a loss and not as a refusal.
const CREATE: &str = "CREATE TABLE IF NOT EXISTS written (item INTEGER PRIMARY KEY)";

struct Rows {
    database: Database,
    _connect: Process,
}

/// Starts the client. It keeps the gateways and key in `owned.access`; a later `lead_through` does not affect it.
pub fn writer(owned: &OwnedCluster) -> Writer {
    let (database, (connect, _)) = (owned.database().or_fail(), kit::connect(owned, &["rqlite"]));
    Writer::start(owned, "rqlite", Rows { database, _connect: connect })
}

/// Returns the items in the replica at this mesh address, without asking the leader.
pub fn in_replica(database: &Database, address: Ipv4Addr) -> Result<BTreeSet<u64>, String> {
    let found = result(database.query_replica(address, "SELECT item FROM written"))?;
    let rows = found["values"].as_array().ok_or("the table is empty")?;
    Ok(rows.iter().map(|row| row[0].as_u64().expect("an item is a number")).collect())
}

/// Returns the last statement's result, unless any statement has failed.
fn result(answer: Result<Answer, HttpError>) -> Result<Value, String> {
    let answer = answer.map_err(|error| error.to_string())?;
    let last = answer.json()["results"].as_array().and_then(|results| results.last().cloned());
    last.filter(|_| answer.status == 200 && !answer.text().contains("error")).ok_or_else(|| answer.text())
}

impl Store for Rows {
    fn write(&self, item: u64) -> Result<(), String> {
        let insert = format!("INSERT INTO written VALUES ({item})");
        result(self.database.transact_soon(Ipv4Addr::LOCALHOST, &[CREATE, &insert])).map(drop)
    }

    fn has(&self, item: u64) -> Result<bool, String> {
        let query = format!("SELECT count(*) FROM written WHERE item = {item}");
        Ok(result(self.database.query(Ipv4Addr::LOCALHOST, &query))?["values"][0][0] == 1)
    }
}

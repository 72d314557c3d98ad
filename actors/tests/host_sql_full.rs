//! The long run of the differential test against plain SQLite, and a test with real clients from PyPI.

#[path = "host_sql/differential.rs"]
mod differential;
#[allow(dead_code, reason = "shared with the wallet's tests")]
#[path = "../../crates/wallet/tests/interop/environment.rs"]
mod environment;

use std::process::Command;

use differential::nodes::{Nodes, password};

const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/host_sql/clients");

#[test]
fn a_hundred_thousand_statements_over_twenty_seeds_show_no_difference() {
    // Each cluster needs a new thread for its mount namespace. Two run at a time, since each is idle about
    // half of the time.
    for pair in 0..10 {
        std::thread::scope(|scope| {
            for (network, seed) in [(201, 2 * pair + 1), (203, 2 * pair + 2)] {
                scope.spawn(move || actix_rt::System::new().block_on(differential::run(network, seed, 5000)));
            }
        });
    }
}

#[actix_rt::test]
async fn python_clients_get_the_results_of_plain_sqlite() {
    let programs =
        environment::with_requirements("python3", "sql-clients", &format!("{CLIENTS}/requirements.txt"));
    let nodes = Nodes::start(202).await;
    let mut python = Command::new(programs.join("python"));
    python.args(["-B", "-m", "unittest", "test_clients"]).current_dir(CLIENTS);
    python.env("RQLITE_HOST", nodes.address(1).ip().to_string()).env("RQLITE_PASSWORD", password());
    let output = python.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

//! Runs each shipped service in its sandbox with the limits of a 2 GiB machine, a large data set and 500
//! clients. `ORAMA_TEST_MEGABYTES` sets the amount of data, 1000 by default. Many hosts have no cgroup
//! controllers, so memory and threads are compared with the profile's limits instead of being enforced.

#[path = "host_heavy_use/coredns.rs"]
mod coredns;
#[path = "host_heavy_use/http.rs"]
mod http;
#[path = "host_heavy_use/ipfs.rs"]
mod ipfs;
#[path = "host_heavy_use/olric.rs"]
mod olric;
#[path = "../../services/program.rs"]
mod program;
#[path = "host_heavy_use/rqlite.rs"]
mod rqlite;
#[path = "host_heavy_use/service.rs"]
mod service;

use std::sync::{Barrier, Mutex, MutexGuard, PoisonError};

const CLIENTS: usize = 500;

fn megabytes() -> u64 {
    std::env::var("ORAMA_TEST_MEGABYTES").map_or(1000, |text| text.parse().expect("ORAMA_TEST_MEGABYTES"))
}

/// Returns a lock that makes the tests run one at a time, as each loads the whole machine.
fn alone() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs all clients at the same moment, and returns how many were served. `client` returns whether it was
/// served, and must panic if it was refused without a proper error.
fn all_at_once(what: &str, client: impl Fn(usize) -> bool + Sync) -> usize {
    let (start, client) = (&Barrier::new(CLIENTS), &client);
    let served = std::thread::scope(|scope| {
        let run = |number| {
            scope.spawn(move || {
                start.wait();
                client(number)
            })
        };
        let threads: Vec<_> = (0..CLIENTS).map(run).collect();
        threads.into_iter().map(|thread| usize::from(thread.join().unwrap())).sum()
    });
    println!("{what}: {served} of {CLIENTS} served");
    assert!(served > 0, "{what}: nobody was served");
    served
}

//! The doctor's MTU probe and the mesh's MTU against the kernel, in network namespaces of their own.

#[path = "host_echo/tunnel.rs"]
mod tunnel;

use std::net::Ipv4Addr;
use std::process::Command;

use nix::sched::{CloneFlags, unshare};
use orama_agent::diagnosis::echo;

/// 10.0.0.3 is healthy, the path to 10.0.0.4 loses large packets, and 10.0.0.5 is down.
const NETWORK: &str = "ip link set lo up && for n in 2 3 4; do ip address add 10.0.0.$n/32 dev lo; done && \
    nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; \
    add rule ip t c ip daddr 10.0.0.4 ip length > 1350 drop'";

#[tokio::test]
async fn a_path_that_loses_large_packets_is_measured() {
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    let output = Command::new("sh").args(["-c", NETWORK]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let [own, peers @ ..] = [2, 3, 4, 5].map(|last| Ipv4Addr::new(10, 0, 0, last));
    let sizes = echo::largest(own, &peers).await.unwrap();
    assert_eq!(sizes.into_values().collect::<Vec<_>>(), [1420, 1340, 0]);
}

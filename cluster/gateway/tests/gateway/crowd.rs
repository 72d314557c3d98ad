//! As many members as a cluster can have: each of them hears of a new one within seconds, and the gateway stays small.

use std::process::{Command, Stdio};
use std::time::Instant;

use orama_testing::wait::until;

use crate::harness::member::Member;
use crate::harness::node::AGENT_TOKEN;
use crate::harness::{FakeNode, Gateway};

/// With the gateway's three guardians and the one that joins: 250.
const NODES: std::ops::RangeInclusive<u8> = 2..=250;
const GUARDIANS: std::ops::Range<u8> = 11..14;
const MEMORY_LIMIT_KIB: u64 = 60 * 1024;

#[actix_web::test]
async fn each_of_250_members_hears_of_a_new_one_within_seconds() {
    let mut gateway = Gateway::start().await;
    gateway.stop().await;
    let mut members = Vec::new();
    for last in NODES.filter(|last| !GUARDIANS.contains(last)) {
        gateway.add_node(last, AGENT_TOKEN);
        members.push(Member::start(gateway.overlay(last), gateway.config.agent.port).await);
    }
    gateway.run().await;
    // Each member has its own time limit, since all lists together take many seconds of a processor.
    let all_know = async |what: &str, count: usize| {
        for member in &members {
            until(what, || member.last_list().is_some_and(|list| list.peers.len() >= count)).await;
        }
    };
    // The others, the guardians and the gateway's host.
    let others = members.len() - 1 + GUARDIANS.len() + 1;
    all_know("a member's first list", others).await;

    let mut node = FakeNode::waiting(&gateway, "ABCD2345", 1).await;
    gateway.enroll_node(&mut node, "ABCD2345", "203.0.113.7").await;
    let since = Instant::now();
    all_know("a list with the new member", others + 1).await;
    let reached = since.elapsed();
    println!("{} members know a new one after {:.1} s", members.len(), reached.as_secs_f64());

    gateway.stop().await;
    let config = gateway.folder.path().join("gateway.toml");
    let mut program = Command::new(env!("CARGO_BIN_EXE_orama-gateway"))
        .args(["serve", "--config"])
        .arg(config)
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let before: Vec<usize> = members.iter().map(Member::statuses).collect();
    for (member, before) in members.iter().zip(before) {
        until("the program's visit to a member", || member.statuses() > before).await;
    }
    let status = std::fs::read_to_string(format!("/proc/{}/status", program.id())).unwrap();
    program.kill().unwrap();
    program.wait().unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let peak: u64 = peak.trim().trim_end_matches(" kB").parse().unwrap();
    println!("a gateway of 250 took at most {peak} KiB");
    assert!(peak < MEMORY_LIMIT_KIB, "{peak} KiB");
}

//! Sends generated requests to three real nodes and to plain SQLite, with snapshots and restarts in between,
//! and stops at the first difference. The seed determines the requests, their nodes and the restarts.

#[allow(dead_code, reason = "shared with host_one_service")]
#[path = "../host_one_service/cluster.rs"]
mod cluster;
mod contents;
mod grammar;
#[allow(dead_code, reason = "shared with host_one_service")]
#[path = "../host_one_service/links.rs"]
mod links;
pub mod nodes;
mod oracle;
#[path = "../../../services/program.rs"]
mod program;
mod request;

use std::fs::File;
use std::io::Write as _;

use grammar::Grammar;
use nodes::{ALL, Nodes};
use oracle::Oracle;
use request::Request;
use serde_json::json;

/// The number of statements between two comparisons of the databases' contents.
const ROUND_STATEMENTS: u64 = 200;

struct Run {
    nodes: Nodes,
    grammar: Grammar,
    oracle: Oracle,
    trace: File,
    requests: u64,
    errors: u64,
}

pub async fn run(network: u8, seed: u64, statements: u64) {
    let trace = format!("{}/sql-seed-{seed}.log", cluster::TEMPORARY);
    println!("ORAMA_SQL_SEED={seed}: requests and results are in {trace}");
    let mut run = Run {
        nodes: Nodes::start(network).await,
        grammar: Grammar::new(seed),
        oracle: Oracle::empty(),
        trace: File::create(trace).unwrap(),
        requests: 0,
        errors: 0,
    };
    run.step("schema").await;
    assert_eq!(run.errors, 0, "the schema is invalid");
    run.check_parameter_names().await;
    for round in 1..=statements.div_ceil(ROUND_STATEMENTS) {
        while run.oracle.statements < round * ROUND_STATEMENTS {
            run.step("request").await;
        }
        run.step("event").await;
        contents::compare_replicas(&run.nodes, run.oracle.connect()).await;
    }
    contents::compare_dump(&run.nodes, run.oracle.connect()).await;

    let (statements, Run { requests, errors, .. }) = (run.oracle.statements, &run);
    println!("seed {seed}: no difference in {statements} statements, {requests} requests, {errors} errors");
    assert!((statements / 20..statements / 3).contains(errors), "too few or too many statements fail");
    let uncovered = run.grammar.uncovered();
    assert!(uncovered.is_empty(), "the run is too short for every alternative of {uncovered:?}");
}

impl Run {
    fn any_node(&mut self) -> u8 {
        ALL[self.grammar.below(ALL.len())]
    }

    /// Every release must agree on what a letter is. The last two came after Unicode 15, which Go 1.26 has.
    async fn check_parameter_names(&self) {
        for (name, is_letter) in [('é', true), ('\u{1c88}', true), ('\u{1c89}', false), ('\u{323b0}', false)]
        {
            let request =
                Request::parse(&format!("execute @@ DELETE FROM t2 WHERE 0 AND :{name} <- <\"{name}\": 1>"));
            let results = self.nodes.send(ALL[0], &request).await;
            assert_eq!(results[0].get("error").is_none(), is_letter, "{name}: {results:?}");
        }
    }

    async fn step(&mut self, rule: &str) {
        for text in self.grammar.expand(rule).split(" >> ") {
            let node = self.any_node();
            writeln!(self.trace, "{text:?}").unwrap();
            match text.split_once(' ').expect(text) {
                ("snapshot", node) => self.nodes.snapshot(node.parse().unwrap()).await,
                ("restart", node) => self.nodes.restart(node.parse().unwrap()).await,
                ("truncate", request) => self.nodes.send_truncated(node, &Request::parse(request)),
                _ => self.compare_results(node, text).await,
            }
        }
    }

    async fn compare_results(&mut self, node: u8, text: &str) {
        let request = Request::parse(text);
        let actual = self.nodes.send(node, &request).await;
        writeln!(self.trace, "  node {node}: {}", json!(actual)).unwrap();
        let expected = self.oracle.answer(&request, &actual);
        self.requests += 1;
        self.errors += expected.iter().filter(|result| result.is_error()).count() as u64;
        // A queued request has no results.
        if request.has("queue") {
            return;
        }
        for ((expected, actual), script) in expected.iter().zip(&actual).zip(&request.scripts) {
            let sql = &script.sql;
            assert!(expected.matches(actual), "{sql:?}\nSQLite: {expected:?}\nrqlite: {actual}\nin {text:?}");
        }
        assert_eq!(expected.len(), actual.len(), "{text:?}\nSQLite: {expected:?}\nrqlite: {actual:?}");
    }
}

//! `orama node logs`: shows, searches and follows the logs of one node or several. `reader` fetches; this file prints.

mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use orama_protocol::agent::{LOG_LINES_DEFAULT, LOG_LINES_MAX};
use orama_protocol::logs::GREP_LIMIT_BYTES;
use serde_json::json;

use self::reader::{Batch, Reader};
use super::manage::cannot_read;
use super::service_name;
use super::several::{self, Nodes};
use crate::clients::gateway::Gateway;
use crate::failure::Failure;
use crate::output::Output;
use crate::shared::selection::Node;
use crate::text;
use crate::wait::Wait;

const POLL_EVERY: Duration = Duration::from_secs(2);
/// How long lines of several nodes are collected, to be printed in the order of their times.
const COLLECT_FOR: Duration = Duration::from_millis(200);
/// Longest warning, characters: part of it is the node's text.
const WARNING_CHARS: usize = 500;

#[derive(Args)]
pub struct LogsArgs {
    #[command(flatten)]
    nodes: Nodes,
    /// One service, or `agent` [default: all].
    #[arg(long, value_name = "NAME", value_parser = service_name)]
    service: Option<String>,
    #[command(flatten)]
    options: LogOptions,
}

#[derive(Args)]
pub struct LogOptions {
    /// Show the last N matching lines of each log, at most 1000 [default: 100; 1000 with --since].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=LOG_LINES_MAX as i64))]
    lines: Option<u16>,
    /// Only lines from the last 10m, 2h, …, or since a time such as 2026-01-31T08:00Z.
    #[arg(long, value_name = "TIME", value_parser = since)]
    since: Option<Timestamp>,
    /// Only lines that contain this text (case-sensitive). The node searches everything it retains.
    #[arg(long, value_name = "TEXT", value_parser = grep)]
    grep: Option<String>,
    /// Keep printing new lines until Ctrl-C. Gaps are reported on stderr.
    #[arg(short, long)]
    pub follow: bool,
}

pub type Logs = BTreeMap<String, String>;

fn since(text: &str) -> Result<Timestamp, String> {
    let ago = || Timestamp::now().checked_sub(Duration::from_secs(text::parse_span(text).ok()?)).ok();
    let expected = || "expected a duration such as 10m or a time such as 2026-01-31T08:00Z".into();
    text.parse().ok().or_else(ago).ok_or_else(expected)
}

fn grep(text: &str) -> Result<String, String> {
    match text.len() {
        0..=GREP_LIMIT_BYTES => Ok(text.into()),
        _ => Err(format!("the text is longer than {GREP_LIMIT_BYTES} bytes")),
    }
}

/// When a line was written, if it starts with a timestamp.
fn time(line: &str) -> Option<Timestamp> {
    line.split(' ').next()?.parse().ok()
}

impl LogOptions {
    fn lines(&self) -> usize {
        let default = if self.since.is_some() { LOG_LINES_MAX } else { LOG_LINES_DEFAULT };
        self.lines.map_or(default, usize::from)
    }

    fn filters(&self) -> bool {
        self.grep.is_some() || self.since.is_some()
    }
}

pub fn run(args: &LogsArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    show(&args.nodes.chosen(gateway)?, args.service.as_deref(), &args.options, gateway, output)
}

/// Prints these nodes' logs of one service, or of all.
pub fn show(
    chosen: &[Node],
    service: Option<&str>,
    options: &LogOptions,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let timestamps = chosen.len() > 1 || output.lines();
    if options.follow {
        let readers = chosen.iter().map(|node| Reader::new(node, service, options, gateway, timestamps));
        return follow(readers.collect(), output);
    }
    let read = |node: &Node| Reader::new(node, service, options, gateway, timestamps).read();
    let mut batches = several::concurrently(chosen, read).into_iter();
    let mut all = Vec::new();
    let ended = several::each_of(chosen, output, |node, several| {
        let logs = warned(batches.next().expect("each node has a batch")?, output);
        match several {
            true => all.push((label(node, output), logs)),
            false => output.answer(&json!(logs), &render(&logs)),
        }
        Ok(())
    });
    output.write(&interleaved(&all, output));
    ended
}

fn follow(readers: Vec<Reader<'_>>, output: &Output) -> Result<(), Failure> {
    let nodes = readers.len();
    let several = nodes > 1;
    let (send, batches) = sync_channel(nodes);
    std::thread::scope(|scope| {
        // One thread each: an unreachable node delays no other, and resumes at its cursor when it is back.
        for mut reader in readers {
            let node = reader.node;
            let send = send.clone();
            scope.spawn(move || {
                let poll = Wait::up_to(Duration::MAX).every(POLL_EVERY);
                loop {
                    let batch = reader.read();
                    let has_more = batch.as_ref().is_ok_and(Batch::has_more);
                    if send.send((node, batch)).is_err() || !(has_more || poll.again_quietly()) {
                        break;
                    }
                }
            });
        }
        // Moved here, so that returning ends the threads.
        let (batches, mut failing, mut started) = (batches, BTreeSet::new(), several);
        let collect = Wait::up_to(Duration::MAX).every(COLLECT_FOR);
        while collect.again_quietly() {
            let mut all = Vec::new();
            for (node, batch) in batches.try_iter().take(2 * nodes) {
                match batch {
                    Ok(batch) => {
                        started = true;
                        failing.remove(&node.to_string());
                        all.push((label(node, output), warned(batch, output)));
                    }
                    Err(failure) if !started => return Err(failure),
                    Err(failure) if failing.insert(node.to_string()) => output.failure(&failure),
                    Err(_) => {}
                }
            }
            if !output.write(&interleaved(&all, output)) {
                break;
            }
        }
        Ok(())
    })
}

fn label(node: &Node, output: &Output) -> String {
    if output.lines() { node.name() } else { node.to_string() }
}

/// Prints the batch's warnings and returns its lines.
fn warned(batch: Batch, output: &Output) -> Logs {
    batch.warnings.iter().for_each(|warning| output.warning(&text::printable(warning, WARNING_CHARS)));
    batch.logs
}

fn render(logs: &Logs) -> String {
    let mut shown = String::new();
    for (service, lines) in logs {
        if logs.len() > 1 {
            shown.push_str(&format!("==> {} <==\n", text::printable(service, 64)));
        }
        shown.push_str(text::printable_lines(lines).trim_end_matches('\n'));
        shown.push('\n');
    }
    shown
}

/// All lines in the order of their times, each with its node and service. `--json` has one object per node instead.
fn interleaved(all: &[(String, Logs)], output: &Output) -> String {
    let (mut shown, mut latest) = (Vec::new(), BTreeMap::new());
    for (node, logs) in all.iter().filter(|(_, logs)| !logs.values().all(String::is_empty)) {
        if output.json() && !output.lines() {
            shown.push((None, json!({ node: logs }).to_string()));
            continue;
        }
        for (service, lines) in logs {
            let source = text::printable(&format!("{node} {service}"), 128);
            let at = latest.entry((node, service)).or_insert(None);
            for line in text::printable_lines(lines).lines() {
                // The lines of one service keep their order, even if the clock was set back.
                *at = time(line).max(*at);
                shown.push((
                    *at,
                    if output.lines() { record(node, service, line) } else { format!("{source}: {line}") },
                ));
            }
        }
    }
    shown.sort_by_key(|(at, _)| *at);
    shown.into_iter().map(|(_, line)| line + "\n").collect()
}

/// One line as JSON Lines show it.
fn record(node: &str, service: &str, line: &str) -> String {
    let dated = line.split_once(' ').filter(|_| time(line).is_some());
    let (time, line) = dated.map_or((None, line), |(time, rest)| (Some(time), rest));
    json!({ "node": node, "service": service, "time": time, "line": line }).to_string()
}

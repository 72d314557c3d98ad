//! `orama node logs`: the last lines of services, of one node or of many, and what they write from then on.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use orama_protocol::agent::{LOG_LINES_DEFAULT, LOG_LINES_MAX};

use super::manage::no_such_service;
use super::several::Nodes;
use super::{Node, service_name};
use crate::failure::Failure;
use crate::gateway::{self, CallError, Gateway};
use crate::output::Output;
use crate::text;

const LOOK_EVERY: Duration = Duration::from_secs(2);

#[derive(Args)]
pub struct LogsArgs {
    #[command(flatten)]
    nodes: Nodes,
    /// One service, or `agent`; all of them when absent.
    #[arg(long, value_name = "NAME", value_parser = service_name)]
    service: Option<String>,
    /// How many lines of each, at most 1000 [default: 100; 1000 with --since].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=LOG_LINES_MAX as i64))]
    lines: Option<u16>,
    /// Only those of the last 10m, 2h, …, or since a time such as 2026-01-31T08:00Z.
    #[arg(long, value_name = "TIME", value_parser = since)]
    since: Option<Timestamp>,
    /// Only lines with this text in them.
    #[arg(long, value_name = "TEXT")]
    grep: Option<String>,
    /// Go on with what they write, until Ctrl-C.
    #[arg(long)]
    follow: bool,
}

pub type Logs = BTreeMap<String, String>;

fn since(text: &str) -> Result<Timestamp, String> {
    let ago = || Timestamp::now().checked_sub(Duration::from_secs(text::parse_span(text).ok()?)).ok();
    text.parse().ok().or_else(ago).ok_or_else(|| "it is neither like 10m nor like 2026-01-31T08:00Z".into())
}

/// When a line was written, if it says so.
fn time(line: &str) -> Option<Timestamp> {
    line.split(' ').next()?.parse().ok()
}

impl LogsArgs {
    fn fetch(&self, node: &Node, lines: u16, several: bool, gateway: &Gateway) -> Result<Logs, Failure> {
        let failed = |error: CallError| no_such_service(error, &format!("cannot get the logs of {node}"));
        let service = self.service.as_ref().map(|name| format!("&service={name}")).unwrap_or_default();
        let timestamps = if several || self.since.is_some() { "&timestamps=true" } else { "" };
        let path = format!("/v1/node/logs?{}{service}&lines={lines}{timestamps}", node.query());
        let mut logs: Logs = gateway::decode(&path, &gateway.get(&path).map_err(failed)?).map_err(failed)?;
        for lines in logs.values_mut() {
            // An older agent dates nothing: better all lines than none.
            let since = self.since.filter(|_| lines.lines().any(|line| time(line).is_some()));
            let wanted =
                |line: &&str| time(line) >= since && self.grep.iter().all(|text| line.contains(text));
            *lines = lines.lines().filter(wanted).fold(String::new(), |all, line| all + line + "\n");
        }
        Ok(logs)
    }
}

pub fn run(args: &LogsArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let lines =
        args.lines.unwrap_or(if args.since.is_some() { LOG_LINES_MAX } else { LOG_LINES_DEFAULT } as u16);
    if args.follow {
        return follow(args, lines, gateway, output);
    }
    let mut all = Vec::new();
    let ended = args.nodes.each(gateway, output, |node, several| {
        let logs = args.fetch(node, lines, several, gateway)?;
        match several {
            true => all.push((node.to_string(), logs)),
            false => output.answer(&serde_json::json!(logs), &render(&logs)),
        }
        Ok(())
    });
    let _reader_gone = write(&interleaved(&all, output));
    ended
}

fn follow(args: &LogsArgs, lines: u16, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let chosen = args.nodes.chosen(gateway)?;
    let (several, mut known) = (chosen.len() > 1, BTreeMap::<String, Logs>::new());
    let (tell, told) = sync_channel(chosen.len());
    std::thread::scope(|scope| {
        // Each at its own pace: one that is down keeps nobody from the others' logs, and is back later.
        for node in &chosen {
            let tell = tell.clone();
            scope.spawn(move || {
                while tell
                    .send((node.to_string(), args.fetch(node, LOG_LINES_MAX as u16, several, gateway)))
                    .is_ok()
                {
                    std::thread::sleep(LOOK_EVERY);
                }
            });
        }
        let (told, mut failing) = (told, BTreeSet::new());
        loop {
            std::thread::sleep(LOOK_EVERY / 4);
            let mut all = Vec::new();
            for (node, fetched) in told.try_iter() {
                match fetched {
                    Ok(now) => {
                        let first = || {
                            now.iter()
                                .map(|(name, text)| (name.clone(), last(text, lines).to_owned()))
                                .collect()
                        };
                        all.push((
                            node.clone(),
                            known.get(&node).map_or_else(first, |known| news(known, &now)),
                        ));
                        failing.remove(&node);
                        known.insert(node, now);
                    }
                    Err(failure) if !several && known.is_empty() => return Err(failure),
                    Err(failure) if failing.insert(node) => output.failure(&failure),
                    Err(_) => {}
                }
            }
            // Whoever read it has gone.
            if write(&interleaved(&all, output)).is_err() {
                return Ok(());
            }
        }
    })
}

fn write(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes())?;
    stdout.flush()
}

/// What was written since: both are the ends of the same texts.
fn news(known: &Logs, now: &Logs) -> Logs {
    let new = now.iter().map(|(service, now)| {
        let known = known.get(service).map(String::as_str).unwrap_or_default();
        (service.clone(), added(known, now).to_owned())
    });
    new.collect()
}

/// So many lines from its end.
fn last(text: &str, lines: u16) -> &str {
    let ends = text.trim_end_matches('\n').rmatch_indices('\n');
    ends.map(|(at, _)| &text[at + 1..]).nth(usize::from(lines.saturating_sub(1))).unwrap_or(text)
}

/// The rest of `now` behind as much of the end of `known` as it begins with; all of it when nothing is known any more.
fn added<'a>(known: &str, now: &'a str) -> &'a str {
    let starts = std::iter::once(0).chain(known.match_indices('\n').map(|(at, _)| at + 1));
    starts.filter_map(|start| now.strip_prefix(&known[start..])).next().unwrap_or(now)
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

/// In the order of their times, each line with whose it is; as JSON, a line for each node.
fn interleaved(all: &[(String, Logs)], output: &Output) -> String {
    let mut shown = Vec::new();
    for (node, logs) in all.iter().filter(|(_, logs)| !logs.values().all(String::is_empty)) {
        if output.json() {
            shown.push((None, format!("{}\n", serde_json::json!({ node: logs }))));
            continue;
        }
        for (service, lines) in logs {
            let (whose, mut at) = (text::printable(&format!("{node} {service}"), 128), None);
            for line in text::printable_lines(lines).lines() {
                // The lines of one service stay in their order, whatever its clock did.
                at = at.max(time(line));
                shown.push((at, format!("{whose}: {line}\n")));
            }
        }
    }
    shown.sort_by_key(|(at, _)| *at);
    shown.into_iter().map(|(_, line)| line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_new_is_told_again() {
        for (known, now, new) in [
            ("a\nb\n", "a\nb\nc\n", "c\n"),
            ("a\nb\n", "b\nc\nd\n", "c\nd\n"),
            ("a\nb\n", "a\nb\n", ""),
            ("", "a\n", "a\n"),
            ("a\na\n", "a\na\na\n", "a\n"),
            // More than was asked for was written meanwhile, or the file was replaced.
            ("a\nb\n", "x\ny\n", "x\ny\n"),
        ] {
            assert_eq!(added(known, now), new, "{known:?} {now:?}");
        }
        for (lines, end) in [(1, "c\n"), (2, "b\nc\n"), (3, "a\nb\nc\n"), (9, "a\nb\nc\n")] {
            assert_eq!(last("a\nb\nc\n", lines), end);
        }
    }
}

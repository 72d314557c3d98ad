//! Fetches one node's logs: by searching on the node, or from the last lines where the agent or gateway is too old for that.
//! Whatever is left out becomes a warning.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use orama_protocol::agent::{LOG_LINES_MAX, LogLines};
use orama_protocol::logs::{LogExcerpt, LogPage, LogQuery, NODE_SEARCH_PATH, plain};

use super::{Logs, LogsArgs, Node, cannot_read, time};
use crate::failure::Failure;
use crate::gateway::{self, CallError, Gateway};

/// Pages fetched in a row: several times what a node retains.
const PAGES_MAX: usize = 200;
/// The key with which a newer agent announces that the last lines did not all fit.
const TRUNCATED: &str = "_truncated";

#[derive(Default)]
pub struct Batch {
    pub logs: Logs,
    pub warnings: Vec<String>,
    /// For each log, how many more lines the node has ready.
    remaining: BTreeMap<String, u64>,
}

impl Batch {
    pub fn has_more(&self) -> bool {
        self.remaining.values().any(|lines| *lines > 0)
    }
}

pub struct Reader<'a> {
    args: &'a LogsArgs,
    node: &'a Node,
    gateway: &'a Gateway,
    timestamps: bool,
    cursor: Option<String>,
    /// The last response of a node that cannot search.
    tails: Option<Logs>,
    /// Logs that were reported as unreadable.
    unreadable: BTreeSet<String>,
}

impl<'a> Reader<'a> {
    pub fn new(args: &'a LogsArgs, node: &'a Node, gateway: &'a Gateway, timestamps: bool) -> Self {
        let timestamps = timestamps || args.since.is_some();
        Self { args, node, gateway, timestamps, cursor: None, tails: None, unreadable: BTreeSet::new() }
    }

    /// The requested lines the first time, and then whatever was written since the last call.
    pub fn read(&mut self) -> Result<Batch, Failure> {
        let searched =
            self.tails.is_none().then(|| if self.args.follow { self.page() } else { self.all_pages() });
        let batch = match searched {
            // An unknown node or service is a 404 too; the older route then reports it.
            None | Some(Err(CallError::Status { status: 404, .. })) => self.tail(),
            Some(searched) => searched,
        };
        batch.map_err(|error| cannot_read(error, &format!("cannot get the logs of {}", self.node)))
    }

    /// Stops at the lines that existed at the first request, however fast a service writes.
    fn all_pages(&mut self) -> Result<Batch, CallError> {
        let mut all = self.page()?;
        for _ in 1..PAGES_MAX {
            if !all.has_more() {
                return Ok(all);
            }
            let page = self.page()?;
            all.warnings.extend(page.warnings);
            for (service, missing) in &mut all.remaining {
                let lines = page.logs.get(service).into_iter().flat_map(|text| text.split_inclusive('\n'));
                for line in lines.take(*missing as usize) {
                    all.logs.entry(service.clone()).or_default().push_str(line);
                    *missing -= 1;
                }
                *missing = page.remaining.get(service).copied().unwrap_or(0).min(*missing);
            }
        }
        all.warnings.push(format!("{}: stopped after {PAGES_MAX} pages; newer lines are missing", self.node));
        Ok(all)
    }

    fn page(&mut self) -> Result<Batch, CallError> {
        let query = LogQuery {
            service: self.args.service.clone(),
            lines: self.args.lines().to_string().parse::<LogLines>().ok(),
            grep: self.args.grep.clone(),
            since: self.args.since.map(|since| since.to_string()),
            cursor: self.cursor.clone(),
            timestamps: self.timestamps,
        };
        let path = format!("{NODE_SEARCH_PATH}?{}&{}", self.node.query(), query.encode());
        let page: LogPage = gateway::decode(&path, &self.gateway.get(&path)?)?;
        let is_first = self.cursor.replace(page.cursor).is_none();
        let mut batch = Batch::default();
        for (service, excerpt) in page.logs {
            let mut warnings = if is_first { self.left_out(&excerpt) } else { Vec::new() };
            if excerpt.gap {
                warnings.push(
                    "lines may be missing here: the log was rotated or replaced before they were read".into(),
                );
            }
            match excerpt.error {
                Some(error) => warnings.extend(self.unreadable.insert(service.clone()).then_some(error)),
                None => drop(self.unreadable.remove(&service)),
            }
            batch
                .warnings
                .extend(warnings.iter().map(|warning| format!("{} {service}: {warning}", self.node)));
            batch.remaining.insert(service.clone(), excerpt.remaining);
            batch.logs.insert(service, excerpt.text);
        }
        Ok(batch)
    }

    /// What lies before the first page and might have been wanted.
    fn left_out(&self, excerpt: &LogExcerpt) -> Vec<String> {
        let found = excerpt.text.lines().count() as u64 + excerpt.remaining;
        let oldest = excerpt.oldest.as_ref().and_then(|oldest| oldest.parse::<Timestamp>().ok());
        let reaches_back = self.args.since.zip(oldest).is_some_and(|(since, oldest)| oldest < since);
        if excerpt.earlier > 0 && self.args.filters() {
            let limit = format!("--lines is {}, and can be up to {LOG_LINES_MAX}", self.args.lines());
            vec![format!("{} earlier matching lines are not shown ({limit})", excerpt.earlier)]
        } else if excerpt.rotated && found < self.args.lines() as u64 && !reaches_back {
            let start = oldest.map(|oldest| format!(" before {oldest}")).unwrap_or_default();
            vec![format!("the log has been rotated; the node keeps no older lines{start}")]
        } else {
            Vec::new()
        }
    }

    /// Fetches the last lines, and filters them here.
    fn tail(&mut self) -> Result<Batch, CallError> {
        let args = self.args;
        let lines = if args.follow || args.filters() { LOG_LINES_MAX } else { args.lines() };
        let service = args.service.as_ref().map(|name| format!("&service={name}")).unwrap_or_default();
        let timestamps = if self.timestamps { "&timestamps=true" } else { "" };
        let path = format!("/v1/node/logs?{}{service}&lines={lines}{timestamps}", self.node.query());
        let mut tails: Logs = gateway::decode(&path, &self.gateway.get(&path)?)?;
        tails.remove(TRUNCATED);
        let (mut batch, mut warnings) = (Batch::default(), Vec::new());
        let is_short = tails.values().any(|text| text.lines().count() < lines);
        if self.tails.is_none() && (is_short || args.follow || args.filters()) {
            warnings.push(format!(
                "its agent or the gateway is too old to search logs, so only the last {lines} lines of each log were \
                 read, or fewer if they exceed 96 KiB; update both to read everything"
            ));
        }
        for (service, text) in &tails {
            let known = self.tails.as_ref().and_then(|tails| tails.get(service));
            let new = known.map_or(Some(text.as_str()), |known| added(known, text)).unwrap_or_else(|| {
                warnings.push(format!(
                    "lines of {service} may be missing here: it wrote more than one response holds"
                ));
                text
            });
            let is_dated = text.lines().any(|line| time(line).is_some());
            if known.is_none() && args.since.is_some() && !is_dated && !text.is_empty() {
                warnings.push(format!("--since is ignored for {service}: its lines have no timestamps"));
            }
            let wanted = |line: &String| {
                time(line) >= args.since.filter(|_| is_dated)
                    && args.grep.iter().all(|text| line.contains(text))
            };
            let matches: Vec<String> = new.lines().map(without_colour).filter(wanted).collect();
            let earlier = if known.is_none() { matches.len().saturating_sub(args.lines()) } else { 0 };
            if earlier > 0 && args.filters() {
                warnings.push(format!(
                    "{earlier} earlier matching lines of {service} are not shown; raise --lines"
                ));
            }
            batch
                .logs
                .insert(service.clone(), matches[earlier..].iter().flat_map(|line| [line, "\n"]).collect());
        }
        batch.warnings = warnings.iter().map(|warning| format!("{}: {warning}", self.node)).collect();
        self.tails = Some(tails);
        Ok(batch)
    }
}

/// What `now` has after its overlap with the end of `known`; none if they do not overlap.
fn added<'a>(known: &str, now: &'a str) -> Option<&'a str> {
    let starts = known.match_indices('\n').map(|(at, _)| at + 1).filter(|start| *start < known.len());
    std::iter::once(0).chain(starts).find_map(|start| now.strip_prefix(&known[start..]))
}

/// Older agents replace the ESC of a colour code with `?`, and leave the rest.
fn without_colour(line: &str) -> String {
    let line = plain(line);
    let mut pieces = line.split("?[");
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';').strip_prefix('m') {
            Some(rest) => text.push_str(rest),
            None => text.extend(["?[", piece]),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_lines_are_added_and_no_overlap_is_a_gap() {
        for (known, now, new) in [
            ("a\nb\n", "a\nb\nc\n", Some("c\n")),
            ("a\nb\n", "b\nc\nd\n", Some("c\nd\n")),
            ("a\nb\n", "a\nb\n", Some("")),
            ("", "a\n", Some("a\n")),
            ("a\na\n", "a\na\na\n", Some("a\n")),
            ("a\nb\n", "x\ny\n", None),
        ] {
            assert_eq!(added(known, now), new, "{known:?} {now:?}");
        }
    }
}

//! Fetches one node's logs page by page; the node does the searching. Whatever is left out becomes a warning.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use orama_protocol::agent::{LOG_LINES_MAX, LogLines};
use orama_protocol::logs::{LogExcerpt, LogPage, LogQuery, NODE_SEARCH_PATH};

use super::{LogOptions, Logs, Node, cannot_read};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::Failure;

/// Pages fetched in a row: several times what a node retains.
const PAGES_MAX: usize = 200;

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
    pub node: &'a Node,
    /// `None` reads all logs.
    service: Option<&'a str>,
    options: &'a LogOptions,
    gateway: &'a Gateway,
    timestamps: bool,
    cursor: Option<String>,
    /// Logs that were reported as unreadable.
    unreadable: BTreeSet<String>,
}

impl<'a> Reader<'a> {
    pub fn new(
        node: &'a Node,
        service: Option<&'a str>,
        options: &'a LogOptions,
        gateway: &'a Gateway,
        timestamps: bool,
    ) -> Self {
        let timestamps = timestamps || options.since.is_some();
        Self { node, service, options, gateway, timestamps, cursor: None, unreadable: BTreeSet::new() }
    }

    /// The requested lines the first time, and then whatever was written since the last call.
    pub fn read(&mut self) -> Result<Batch, Failure> {
        let batch = if self.options.follow { self.page() } else { self.all_pages() };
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
            service: self.service.map(String::from),
            lines: self.options.lines().to_string().parse::<LogLines>().ok(),
            grep: self.options.grep.clone(),
            since: self.options.since.map(|since| since.to_string()),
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
        let reaches_back = self.options.since.zip(oldest).is_some_and(|(since, oldest)| oldest < since);
        if excerpt.earlier > 0 && self.options.filters() {
            let limit = format!("--lines is {}, and can be up to {LOG_LINES_MAX}", self.options.lines());
            vec![format!("{} earlier matching lines are not shown ({limit})", excerpt.earlier)]
        } else if excerpt.rotated && found < self.options.lines() as u64 && !reaches_back {
            let start = oldest.map(|oldest| format!(" before {oldest}")).unwrap_or_default();
            vec![format!("the log has been rotated; the node keeps no older lines{start}")]
        } else {
            Vec::new()
        }
    }
}

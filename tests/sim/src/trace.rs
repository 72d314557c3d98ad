//! The story of a run, a line for each step, and the programs' logs behind it.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use orama_sim_kernel::Sim;

use crate::coverage::Coverage;

/// Log lines kept of each host.
const KEPT_LINES: usize = 200;
/// Log lines that a failure shows, of all hosts together.
const SHOWN_LINES: usize = 60;
const SHOWN_CHARACTERS: usize = 300;

#[derive(Clone)]
pub struct Trace {
    sim: Sim,
    coverage: Coverage,
    inner: Rc<RefCell<Inner>>,
}

type Listener = Box<dyn Fn(&str, &str, &str)>;

#[derive(Default)]
struct Inner {
    is_verbose: bool,
    story: Vec<String>,
    logs: BTreeMap<String, VecDeque<(Duration, String)>>,
    listeners: Vec<Listener>,
}

impl Trace {
    /// Takes over `Sim::on_log`.
    pub fn new(sim: &Sim) -> Self {
        let trace = Self { sim: sim.clone(), coverage: Coverage::default(), inner: Rc::default() };
        let (inner, coverage) = (trace.inner.clone(), trace.coverage.clone());
        sim.on_log(move |time, host, program, line| {
            coverage.read_log(line);
            inner.borrow_mut().log(time, host, program, line);
            inner.borrow().listeners.iter().for_each(|listener| listener(host, program, line));
        });
        trace
    }

    /// From now on, prints each step and each log line when it happens.
    pub fn set_verbose(&self, is_verbose: bool) {
        self.inner.borrow_mut().is_verbose = is_verbose;
    }

    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// The listener gets host, program and line, and must not use the trace.
    pub fn on_log(&self, listener: impl Fn(&str, &str, &str) + 'static) {
        self.inner.borrow_mut().listeners.push(Box::new(listener));
    }

    /// Adds a line to the story: a fault, a command, an outcome.
    pub fn step(&self, text: impl Display) {
        let line = format!("{} {text}", stamp(self.sim.now()));
        let mut inner = self.inner.borrow_mut();
        if inner.is_verbose {
            println!("{line}");
        }
        inner.story.push(line);
    }

    /// Adds a line to a host's log: a detail of the driver, or the output of a command.
    pub fn log(&self, host: &str, program: &str, line: &str) {
        self.coverage.read_log(line);
        self.inner.borrow_mut().log(self.sim.now(), host, program, line);
    }

    pub fn story(&self) -> String {
        self.inner.borrow().story.join("\n")
    }

    /// The last log lines of these hosts, or of all if none is named, in order of time. Repeats are shown once.
    pub fn last_lines(&self, hosts: &[String]) -> String {
        let inner = self.inner.borrow();
        let logs: Vec<_> =
            inner.logs.iter().filter(|(host, _)| hosts.is_empty() || hosts.contains(host)).collect();
        let mut shown = Vec::new();
        for (_, log) in &logs {
            let mut seen = std::collections::BTreeSet::new();
            let is_new = |(_, line): &&(Duration, String)| seen.insert(line.replace(char::is_numeric, ""));
            shown.extend(log.iter().rev().filter(is_new).take(SHOWN_LINES.div_ceil(logs.len())));
        }
        shown.reverse();
        shown.sort_by_key(|(time, _)| *time);
        let lines = shown.iter().map(|(time, line)| format!("{} {line:.SHOWN_CHARACTERS$}", stamp(*time)));
        lines.collect::<Vec<_>>().join("\n")
    }
}

impl Inner {
    fn log(&mut self, time: Duration, host: &str, program: &str, line: &str) {
        let line = format!("  {host} {program}: {line}");
        if self.is_verbose {
            println!("{} {line}", stamp(time));
        }
        let log = self.logs.entry(host.to_owned()).or_default();
        if log.len() == KEPT_LINES {
            log.pop_front();
        }
        log.push_back((time, line));
    }
}

fn stamp(time: Duration) -> String {
    format!("{:9.3}", time.as_secs_f64())
}

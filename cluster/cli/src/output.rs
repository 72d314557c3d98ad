//! Prints results to stdout, as text or JSON, and progress, warnings and errors to stderr.
//!
//! A failed write does not interrupt the command, which may be halfway through changing the cluster:
//! [`Output::finish`] reports it. A closed pipe (`orama … | head`) is not a failure, unless it loses a secret.

mod commands;
mod complete;
mod stdout;

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use schemars::JsonSchema;
use serde_json::{Value, json};
use zeroize::Zeroizing;

pub use self::commands::on_this_cluster;
use crate::failure::{Exit, Failure};

pub struct Output {
    format: Format,
}

enum Format {
    Text,
    /// `--json`: the gateway's response as received, wherever there is one.
    Json,
    /// `--json-lines`: one compact object per line.
    Lines,
    /// Inside [`Output::for_node`]: keeps the result for the node's record.
    Record(OnceLock<Value>),
    /// From [`Output::for_step`]: results are shown as progress.
    Step {
        is_json: bool,
    },
}

impl Output {
    pub fn new(json: bool) -> Self {
        Self { format: if json { Format::Json } else { Format::Text } }
    }

    pub fn json_lines() -> Self {
        Self { format: Format::Lines }
    }

    /// Returns the output for a command that runs as a step of another. Only the outer one prints a result.
    pub fn for_step(&self) -> Self {
        Self { format: Format::Step { is_json: self.json() } }
    }

    /// Whether the output is JSON of either kind.
    pub fn json(&self) -> bool {
        !matches!(self.format, Format::Text | Format::Step { is_json: false })
    }

    /// Whether the output is JSON Lines.
    pub fn lines(&self) -> bool {
        matches!(self.format, Format::Lines | Format::Record(_))
    }

    /// Prints the result of the command.
    pub fn answer(&self, json: &Value, human: &str) {
        match self.format {
            Format::Json => print_line(&format!("{json:#}")),
            Format::Text | Format::Lines | Format::Record(_) | Format::Step { .. } => {
                self.answer_line(json, human)
            }
        }
    }

    /// Prints one of several results; as JSON it takes a single line.
    pub fn answer_line(&self, json: &Value, human: &str) {
        match &self.format {
            Format::Text => print_line(human),
            Format::Json | Format::Lines => print_line(&json.to_string()),
            Format::Step { .. } => self.progress(human),
            Format::Record(result) => {
                let first = result.set(json.clone());
                debug_assert!(first.is_ok(), "a node has one result");
            }
        }
    }

    /// Prints the gateway's JSON as received, or the text that `human` renders.
    pub fn pass(&self, body: &[u8], human: impl FnOnce() -> String) {
        match self.format {
            Format::Text => print_line(&Zeroizing::new(human())),
            Format::Json => print_line(&String::from_utf8_lossy(body)),
            Format::Step { .. } => self.progress(&human()),
            Format::Lines | Format::Record(_) => match serde_json::from_slice(body) {
                Ok(json) => self.answer_line(&json, ""),
                Err(_) => self.answer_line(&json!({ "text": String::from_utf8_lossy(body) }), ""),
            },
        }
    }

    /// Like [`Self::pass`]; JSON Lines also get the fields of `T` that the gateway omits when they are empty.
    pub fn pass_as<T: JsonSchema>(&self, body: &[u8], human: impl FnOnce() -> String) {
        match serde_json::from_slice(body) {
            Ok(json) if self.lines() => self.answer_line(&self.complete::<T>(json), ""),
            _ => self.pass(body, human),
        }
    }

    /// For JSON Lines, adds the fields of `T` that `json` omits. Other formats get it unchanged.
    pub fn complete<T: JsonSchema>(&self, mut json: Value) -> Value {
        if self.lines() {
            complete::add_omitted_fields::<T>(&mut json);
        }
        json
    }

    /// Like [`Self::pass`], for a secret that cannot be shown again: any failed write is an error.
    /// `what` names the secret, and `next` says how to replace it.
    pub fn secret(
        &self,
        body: &[u8],
        human: impl FnOnce() -> String,
        what: &str,
        next: &str,
    ) -> Result<(), Failure> {
        self.pass(body, human);
        match stdout::close() {
            None => Ok(()),
            Some(error) => {
                Err(Failure::new(Exit::Failed, format!("cannot write {what} to stdout: {error}")).next(next))
            }
        }
    }

    /// Writes text as it is, in any format. Returns false once stdout takes no more, so that a stream can end.
    pub fn write(&self, text: &str) -> bool {
        self.write_bytes(text.as_bytes())
    }

    /// Like [`Self::write`], for a data stream.
    pub fn write_bytes(&self, bytes: &[u8]) -> bool {
        clear_bar();
        stdout::write(bytes)
    }

    /// Runs one node's part of a command. For JSON Lines, its result and its failure become one
    /// `{node, result, error}` record, so that a script gets a line for every node.
    pub fn for_node(
        &self,
        node: &str,
        work: impl FnOnce(&Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if !matches!(self.format, Format::Lines) {
            return work(self);
        }
        let record = Self { format: Format::Record(OnceLock::new()) };
        let ended = work(&record);
        let result = if let Format::Record(result) = &record.format { result.get() } else { None };
        self.record(node, result, ended.as_ref().err());
        ended
    }

    /// Prints one node's record for JSON Lines, and nothing for other formats.
    pub fn record(&self, node: &str, result: Option<&Value>, failure: Option<&Failure>) {
        if matches!(self.format, Format::Lines) {
            let record = json!({ "node": node, "result": result, "error": failure.map(failure_json) });
            print_line(&record.to_string());
        }
    }

    /// Reports a step that is under way.
    pub fn progress(&self, step: &str) {
        let step = on_this_cluster(step);
        stderr_line(&if self.json() { json!({ "progress": step }).to_string() } else { step });
    }

    pub fn warning(&self, text: &str) {
        let text = on_this_cluster(text);
        stderr_line(&match self.json() {
            true => json!({ "warning": text }).to_string(),
            false => format!("warning: {text}"),
        });
    }

    /// Shows a progress bar in a terminal, until the next output replaces it.
    pub fn bar(&self, done: usize, of: usize, what: &str) {
        const WIDTH: usize = 30;
        if !self.json() && io::stderr().is_terminal() {
            let filled = "#".repeat(WIDTH * done.min(of) / of.max(1));
            write_stderr(&format!("\r[{filled:-<WIDTH$}] {done} of {of} {what}\x1b[K"));
            BAR.store(true, Ordering::Relaxed);
        }
    }

    pub fn failure(&self, failure: &Failure) {
        stderr_line(&match self.json() {
            true => failure_json(failure).to_string(),
            false => on_this_cluster(&failure.to_string()),
        });
    }

    /// Ends the command. If stdout failed, so does the command; a failure of its own keeps its exit code.
    pub fn finish<T>(&self, result: Result<T, Failure>) -> Result<T, Failure> {
        let Some(error) = stdout::close().filter(|error| error.kind() != io::ErrorKind::BrokenPipe) else {
            return result;
        };
        let failure = Failure::new(Exit::Failed, format!("cannot write to stdout: {error}"))
            .next("check the file that the output goes to; any change that the command made remains");
        if result.is_ok() {
            return Err(failure);
        }
        self.failure(&failure);
        result
    }
}

fn failure_json(failure: &Failure) -> Value {
    let mut json = failure.to_json();
    for field in ["error", "next"] {
        if let Value::String(text) = &mut json[field] {
            *text = on_this_cluster(text);
        }
    }
    json
}

/// Whether the terminal's last line holds a progress bar.
static BAR: AtomicBool = AtomicBool::new(false);

fn clear_bar() {
    if BAR.swap(false, Ordering::Relaxed) {
        write_stderr("\r\x1b[K");
    }
}

/// Like `eprintln!`, which would panic if stderr is full or closed.
pub fn stderr_line(text: &str) {
    clear_bar();
    write_stderr(&format!("{text}\n"));
}

fn write_stderr(text: &str) {
    let _nowhere_to_report = io::stderr().write_all(text.as_bytes());
}

/// Ends the text with exactly one newline. An empty result prints nothing.
fn print_line(text: &str) {
    clear_bar();
    let text = text.trim_end_matches('\n');
    if !text.is_empty() {
        stdout::write(Zeroizing::new([text, "\n"].concat()).as_bytes());
    }
}

/// Whether this run prints JSON. Also works when the command line does not parse.
pub fn wants_json() -> bool {
    let mut flags = std::env::args_os().take_while(|argument| argument != "--");
    flags.any(|argument| argument == "--json" || argument == "--json-lines")
}

/// A warning from code that has no `Output` at hand.
pub fn warn(text: &str) {
    Output::new(wants_json()).warning(text);
}

//! A profile being drafted, and the settings that are still to be translated. Does not repeat what a profile may say:
//! each value is tried on the parser of profiles, and what that refuses becomes a comment with the reason.

use std::collections::BTreeMap;

use orama_policy::{Policy, Sets};
use toml::{Table, Value};

use super::source::Source;
use super::syntax::{Escapes, words};
use crate::text::printable;

/// The sections in the order in which they are written; the first is the top level.
const SECTIONS: &str = " user environment [prepare] readiness stop reload filesystem namespaces capabilities rlimits \
    cgroup seccomp";
/// A list: each of its lines is a table of its own.
pub const PREPARE: &str = "[prepare]";
/// Most entries that are taken from a list: a profile may have no more.
pub const MAX_ENTRIES: usize = 256;

#[derive(Default)]
pub struct Draft {
    /// Its settings are removed as they are dealt with.
    pub source: Source,
    /// As systemd would pass it to the program.
    pub environment: BTreeMap<String, String>,
    /// Folders of the unit, and how the profile names each.
    pub moved: Vec<(String, String)>,
    /// Files that the arguments and the environment name, and the sandbox can show.
    pub readable: Vec<String>,
    /// What the author must settle before the program starts as it does under systemd.
    pub todo: Vec<String>,
    /// Section, field and text of each line. Comments have no field.
    lines: Vec<(&'static str, String, String)>,
    /// Comments on what was not translated.
    left: String,
    sets: Sets,
}

impl Draft {
    pub fn new(source: Source) -> Draft {
        Draft { source, sets: Sets::builtin(), ..Draft::default() }
    }

    /// All values of a setting, which is dealt with then.
    pub fn take(&mut self, key: &str) -> Vec<String> {
        self.source.settings.extract_if(.., |(known, _)| known == key).map(|(_, value)| value).collect()
    }

    /// The words of a setting that is a list. Like systemd, it gives up on a line at its first malformed word.
    pub fn list(&mut self, key: &str, escapes: Escapes) -> Vec<String> {
        let mut list = Vec::new();
        for line in self.take(key) {
            for word in words(&line, escapes) {
                if word.open || word.bad_escape || list.len() == MAX_ENTRIES {
                    let why = if list.len() == MAX_ENTRIES { "too many entries" } else { "bad quoting" };
                    self.ask(&format!("{key} is not translated from `{}` on: {why}", word.written));
                    break;
                }
                list.push(self.specified(key, &word.text));
            }
        }
        list
    }

    pub fn specified(&mut self, key: &str, text: &str) -> String {
        self.source.name.specified(text).unwrap_or_else(|text| {
            let template = self.source.name.instance.as_deref() == Some("");
            let next = if template { "pass --instance, or replace it" } else { "replace it" };
            self.ask(&format!("{key} has a specifier that is not translated in `{text}`: {next}"));
            text
        })
    }

    pub fn text(&self) -> String {
        let todo: String = self.todo.iter().map(|todo| format!("# TODO: {todo}\n")).collect();
        format!("{todo}{}\n{}", self.fields(), self.left)
    }

    fn fields(&self) -> String {
        let mut text = String::new();
        for section in SECTIONS.split(' ') {
            let mut head = !section.is_empty();
            for (_, _, line) in self.lines.iter().filter(|line| line.0 == section) {
                if head {
                    text.push_str(&format!("\n[{section}]\n"));
                }
                text.push_str(line);
                head = section == PREPARE;
            }
        }
        text
    }

    pub fn check(&self) -> Result<Policy, String> {
        Policy::parse("profile", &self.fields(), &self.sets).map_err(|error| error.what)
    }

    pub fn put(&mut self, section: &'static str, field: &str, value: impl Into<Value>) {
        let line = Table::from_iter([(field.to_owned(), value.into())]).to_string();
        match self.lines.iter_mut().find(|line| section != PREPARE && line.0 == section && line.1 == field) {
            Some(known) => known.2 = line,
            None => self.lines.push((section, field.to_owned(), line)),
        }
    }

    /// Sets a field if a profile may have this value; else says why not.
    pub fn set(&mut self, section: &'static str, field: &str, value: impl Into<Value>) -> Result<(), String> {
        let before = self.lines.clone();
        self.put(section, field, value);
        self.check().map(drop).inspect_err(|_| self.lines = before)
    }

    /// The same for a setting of the unit, which becomes a comment if the profile may not have it.
    pub fn carry(&mut self, from: (&str, &str), section: &'static str, field: &str, value: Option<Value>) {
        let set = value.ok_or_else(String::new).and_then(|value| self.set(section, field, value));
        if let Err(reason) = set {
            self.leave(from, &reason);
        }
    }

    /// The same for a list, entry by entry.
    pub fn carry_each(&mut self, key: &str, section: &'static str, field: &str, entries: Vec<String>) {
        let mut list = Vec::new();
        for entry in entries {
            list.push(entry.clone());
            if let Err(reason) = self.set(section, field, list.clone()) {
                list.pop();
                self.leave((key, &entry), &reason);
            }
        }
    }

    pub fn note(&mut self, section: &'static str, text: &str) {
        self.lines.push((section, String::new(), format!("# {}\n", printable(text, 400))));
    }

    pub fn ask(&mut self, text: &str) {
        let text = printable(text, 400);
        if !self.todo.contains(&text) {
            self.todo.push(text);
        }
    }

    pub fn leave(&mut self, (key, value): (&str, &str), reason: &str) {
        let reason = if reason.is_empty() { String::new() } else { format!(" ({})", printable(reason, 200)) };
        let setting = printable(&format!("{key}={value}"), 200);
        self.left.push_str(&format!("# not translated: {setting}{reason}\n"));
    }
}

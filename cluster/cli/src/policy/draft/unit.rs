//! From the text of a systemd unit to the text of a profile. Reads no file, and does not repeat what a profile may say:
//! each value is tried on the parser of profiles, and what that refuses becomes a comment with the reason.

use std::collections::BTreeMap;
use std::path::Path;

use orama_policy::{Policy, Sets};
use toml::{Table, Value};

use crate::failure::{Exit, Failure};
use crate::text::{parse_span, printable};

/// The sections in the order in which they are written; the first is the top level.
const SECTIONS: &str = " user environment [prepare] readiness stop reload filesystem namespaces capabilities rlimits \
    cgroup seccomp";
/// A list: each of its lines is a table of its own.
const PREPARE: &str = "[prepare]";
/// Most entries that are taken from a list: a profile may have no more.
const MAX_ENTRIES: usize = 256;

/// Makes the value of a field from that of a setting, if it can be one.
type Read = fn(&str) -> Option<Value>;

/// A profile in mode audit, or why this unit cannot have one.
pub fn profile(unit: &str, name: &str, uid: u32) -> Result<String, Failure> {
    let refused = |what: &str| Failure::new(Exit::Usage, format!("cannot draft a profile: {what}"));
    let mut draft = Draft { settings: settings(unit), sets: Sets::builtin(), ..Draft::default() };
    let kind = draft.take("Type").pop().unwrap_or_default();
    let (program, arguments) = match draft.take("ExecStart").as_slice() {
        _ if kind == "oneshot" => {
            return Err(refused("a unit with Type=oneshot does its work and ends")
                .next("profiles are for programs that keep running"));
        }
        [line] => command(line).ok_or_else(|| refused("a quote in ExecStart is left open"))?,
        lines => return Err(refused(&format!("the unit must have one ExecStart, not {}", lines.len()))),
    };
    let description = draft.take("Description").pop().unwrap_or_default();
    draft.put("", "version", 1);
    draft.put("", "name", name);
    draft.put("", "description", printable(&description, 200));
    draft.put("", "binary", program.as_str());
    draft.put("user", "uid", uid);
    draft.put("seccomp", "mode", "audit");
    draft.check().map_err(|reason| {
        refused(&reason).next("set the service name with --name; ExecStart needs an absolute path")
    })?;
    draft.data(name);
    draft.environment();
    match kind.as_str() {
        "forking" => draft.note("", "Type=forking: here it must stay in the foreground; see its manual."),
        "dbus" => draft.leave(("Type", &kind), ""),
        "notify" | "notify-reload" => draft.put("readiness", "notify", true),
        _ => {}
    }
    if kind == "notify-reload" {
        draft.put("reload", "signal", "SIGHUP");
    }
    let arguments = draft.arguments("ExecStart", arguments);
    draft.set("", "arguments", arguments.clone()).map_err(|reason| refused(&reason))?;
    draft.prepare(&program);
    draft.fields();
    draft.rights(&arguments);
    for (key, value) in std::mem::take(&mut draft.settings) {
        draft.leave((&key, &value), "");
    }
    let left = format!("\n{}", draft.left);
    draft.lines.push(("seccomp", String::new(), left));
    draft.check().map_err(|reason| {
        Failure::new(Exit::Failed, format!("cannot draft a profile: {reason}"))
            .next("this is a bug in the CLI; please report it and attach the unit")
    })?;
    Ok(draft.text())
}

#[derive(Default)]
struct Draft {
    /// What the unit says and nobody has looked at yet, in its order.
    settings: Vec<(String, String)>,
    environment: BTreeMap<String, String>,
    /// Folders of the unit for which `${data}` stands.
    moved: Vec<String>,
    /// Section, field and text of each line. Comments have no field.
    lines: Vec<(&'static str, String, String)>,
    /// Comments on what was not taken over.
    left: String,
    sets: Sets,
}

impl Draft {
    /// All values of a setting, which is dealt with then.
    fn take(&mut self, key: &str) -> Vec<String> {
        self.settings.extract_if(.., |(known, _)| known == key).map(|(_, value)| value).collect()
    }

    /// The words of a setting that is a list.
    fn list(&mut self, key: &str) -> Vec<String> {
        let mut list = Vec::new();
        for word in self.take(key).into_iter().flat_map(|value| words(&value).unwrap_or(vec![value])) {
            match specified(&word).filter(|_| list.len() < MAX_ENTRIES) {
                Some(word) => list.push(word),
                None => self.leave((key, &word), ""),
            }
        }
        list
    }

    fn text(&self) -> String {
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

    fn check(&self) -> Result<(), String> {
        Policy::parse("profile", &self.text(), &self.sets).map(drop).map_err(|error| error.what)
    }

    fn put(&mut self, section: &'static str, field: &str, value: impl Into<Value>) {
        let line = Table::from_iter([(field.to_owned(), value.into())]).to_string();
        match self.lines.iter_mut().find(|line| section != PREPARE && line.0 == section && line.1 == field) {
            Some(known) => known.2 = line,
            None => self.lines.push((section, field.to_owned(), line)),
        }
    }

    /// Sets a field if a profile may have this value; else says why not.
    fn set(&mut self, section: &'static str, field: &str, value: impl Into<Value>) -> Result<(), String> {
        let before = self.lines.clone();
        self.put(section, field, value);
        self.check().inspect_err(|_| self.lines = before)
    }

    /// The same for a setting of the unit, which becomes a comment if the profile may not have it.
    fn carry(&mut self, from: (&str, &str), section: &'static str, field: &str, value: Option<Value>) {
        let set = value.ok_or_else(String::new).and_then(|value| self.set(section, field, value));
        if let Err(reason) = set {
            self.leave(from, &reason);
        }
    }

    /// The same for a list, entry by entry.
    fn carry_each(&mut self, key: &str, section: &'static str, field: &str, entries: Vec<String>) {
        let mut list = Vec::new();
        for entry in entries {
            list.push(entry.clone());
            if let Err(reason) = self.set(section, field, list.clone()) {
                list.pop();
                self.leave((key, &entry), &reason);
            }
        }
    }

    fn note(&mut self, section: &'static str, text: &str) {
        self.lines.push((section, String::new(), format!("# {}\n", printable(text, 400))));
    }

    fn leave(&mut self, (key, value): (&str, &str), reason: &str) {
        let reason = if reason.is_empty() { String::new() } else { format!(" ({})", printable(reason, 200)) };
        let setting = printable(&format!("{key}={value}"), 200);
        self.left.push_str(&format!("# not taken over: {setting}{reason}\n"));
    }

    /// All that the unit lets it write goes into the one folder that a service has on a node.
    fn data(&mut self, name: &str) {
        for folder in self.list("StateDirectory") {
            self.moved.push(format!("/var/lib/{}", folder.split(':').next().unwrap_or_default()));
        }
        for written in self.list("ReadWritePaths") {
            let folder = written.trim_start_matches(['-', '+']);
            // Configuration stays where it is.
            if Path::new(folder).starts_with("/etc") || Path::new("/etc").starts_with(folder) {
                self.leave(("ReadWritePaths", &written), "");
            } else {
                self.moved.push(folder.to_owned());
            }
        }
        if !self.moved.is_empty() {
            let moved = self.moved.join(", ");
            self.note("filesystem", &format!("Its configuration must name this folder in place of {moved}."));
            self.put("filesystem", "writable", vec![format!("/opt/orama/.orama/data/{name}")]);
        }
    }

    fn environment(&mut self) {
        for entry in self.list("Environment") {
            let (name, value) = entry.split_once('=').unwrap_or((&entry, ""));
            self.environment.insert(name.to_owned(), value.to_owned());
            self.carry(("Environment", &entry), "environment", name, Some(self.template(value).into()));
        }
    }

    /// The arguments that systemd would start the program with, as a profile writes them.
    fn arguments(&mut self, key: &str, written: Vec<String>) -> Vec<String> {
        let mut arguments = Vec::new();
        for word in written.into_iter().take(MAX_ENTRIES + 1) {
            let word = specified(&word).unwrap_or_else(|| {
                self.leave((key, &word), "the specifier is still in the arguments");
                word
            });
            // A variable that is a word of its own becomes as many words as it has.
            match word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
                None => arguments.push(self.filled(key, &word)),
                Some(name) => match self.environment.get(name) {
                    Some(value) => arguments.extend(words(value).into_iter().flatten().take(MAX_ENTRIES)),
                    None => self.leave((key, &word), "no Environment sets it"),
                },
            }
        }
        arguments.iter().map(|argument| self.template(argument)).collect()
    }

    /// A word with its `${NAME}` filled in.
    fn filled(&mut self, key: &str, word: &str) -> String {
        let mut pieces = word.split("${");
        let mut filled = pieces.next().unwrap_or_default().replace("$$", "$");
        for (name, rest) in pieces.map(|piece| piece.split_once('}').unwrap_or((piece, ""))) {
            match self.environment.get(name) {
                Some(value) => filled.push_str(value),
                None => self.leave((key, &format!("${{{name}}}")), "no Environment sets it"),
            }
            filled.push_str(&rest.replace("$$", "$"));
        }
        filled
    }

    /// A text as a profile writes it: dollars doubled, and `${data}` for a folder that the service may write.
    fn template(&self, text: &str) -> String {
        let text = text.replace('$', "$$");
        let (before, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        match self.moved.iter().find_map(|folder| Path::new(path).strip_prefix(folder).ok()) {
            Some(rest) => format!("{before}${{data}}/{}", rest.display()).trim_end_matches('/').to_owned(),
            None => text,
        }
    }

    fn prepare(&mut self, program: &str) {
        for line in self.take("ExecStartPre") {
            // With a dash it may fail, and a step may not.
            let step = command(&line).filter(|(step, _)| step == program && !line.starts_with('-'));
            let arguments = step.map(|(_, arguments)| self.arguments("ExecStartPre", arguments).into());
            self.carry(("ExecStartPre", &line), PREPARE, "arguments", arguments);
        }
    }

    /// Settings that are one field here. The last one counts.
    fn fields(&mut self) {
        let fields: [(&str, &str, &str, Read); 8] = [
            ("KillSignal", "stop", "signal", signal),
            ("TimeoutStopSec", "stop", "grace_seconds", seconds),
            ("ExecReload", "reload", "signal", reload),
            ("PrivateNetwork", "namespaces", "net", |text| {
                ["yes", "true", "on", "1"].contains(&text).then_some(true.into())
            }),
            // Soft and hard limit, which are one here.
            ("LimitNOFILE", "rlimits", "nofile", |text| size(text.rsplit(':').next()?)),
            ("MemoryMax", "cgroup", "memory_bytes", size),
            ("TasksMax", "cgroup", "pids", size),
            ("CPUQuota", "cgroup", "cpu_quota_percent", |text| size(text.strip_suffix('%')?)),
        ];
        for (key, section, field, read) in fields {
            let mut values = self.take(key);
            let Some(last) = values.pop() else { continue };
            self.carry((key, &last), section, field, read(&last));
            values.iter().for_each(|value| self.leave((key, value), "another one follows"));
        }
    }

    /// What it may read, keeps of root, and calls.
    fn rights(&mut self, arguments: &[String]) {
        let folders = self.list("ConfigurationDirectory").into_iter().map(|folder| format!("/etc/{folder}"));
        let mut readable: Vec<String> = folders.collect();
        // Configuration that its arguments name, or it would not start.
        for path in arguments.iter().filter_map(|text| text.trim_end_matches('/').rsplit('=').next()) {
            if path.starts_with("/etc/") && !readable.iter().any(|outer| Path::new(path).starts_with(outer)) {
                readable.push(path.to_owned());
            }
        }
        self.carry_each("ConfigurationDirectory", "filesystem", "readable", readable);
        let capabilities = self.list("AmbientCapabilities");
        self.carry_each("AmbientCapabilities", "capabilities", "ambient", capabilities);

        let mut sets = vec!["base"];
        sets.extend((!self.moved.is_empty()).then_some("files"));
        let families = self.list("RestrictAddressFamilies");
        // With ~ the list is of those that it may not use.
        let forbidden = families.first().is_some_and(|name| name.starts_with('~'));
        let named = |name: &String| name.trim_start_matches('~').starts_with("AF_INET");
        let internet = families.iter().any(named) != forbidden;
        let alone = self.lines.iter().any(|line| line.0 == "namespaces");
        sets.extend((!alone && (internet || families.is_empty())).then_some("network"));
        self.put("seccomp", "sets", sets);
        if !self.take("SystemCallFilter").is_empty() {
            self.note("seccomp", "SystemCallFilter is left out: it is far wider than what `learn` finds.");
        }
    }
}

/// What [Service] says, without what an empty assignment took back; and the unit's description.
fn settings(unit: &str) -> Vec<(String, String)> {
    let mut settings: Vec<(String, String)> = Vec::new();
    let (mut section, mut whole) = (String::new(), String::new());
    // The last line may end in a backslash, too.
    for line in unit.lines().chain([""]).map(str::trim_start).filter(|line| !line.starts_with(['#', ';'])) {
        whole.push_str(line);
        if line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            whole.pop();
            whole.push(' ');
            continue;
        }
        let line = std::mem::take(&mut whole);
        if line.starts_with('[') {
            section = line.trim().to_owned();
        }
        let Some((key, value)) = line.split_once('=').map(|(key, value)| (key.trim(), value.trim())) else {
            continue;
        };
        if section == "[Service]" && value.is_empty() {
            settings.retain(|(known, _)| known != key);
        } else if section == "[Service]" || (section == "[Unit]" && key == "Description") {
            settings.push((key.to_owned(), value.to_owned()));
        }
    }
    settings
}

/// Program and arguments of a command line, without the prefixes that say how systemd starts it.
fn command(line: &str) -> Option<(String, Vec<String>)> {
    let mut words = words(line)?.into_iter();
    let first = words.next()?;
    let program = first.trim_start_matches(['@', '-', ':', '+', '!']);
    // With @ the next word is argv[0], which no profile chooses.
    let named = first[..first.len() - program.len()].contains('@');
    Some((program.to_owned(), words.skip(usize::from(named)).collect()))
}

/// A value in words, as systemd splits it; `None` when a quote is left open.
fn words(value: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut characters = value.chars();
    while let Some(c) = characters.next() {
        match c {
            '\\' => match characters.next() {
                Some('t') => word.get_or_insert_default().push('\t'),
                Some('s') => word.get_or_insert_default().push(' '),
                Some(c @ ('\\' | '"' | '\'')) => word.get_or_insert_default().push(c),
                // Rare ones stay as they are written.
                other => word.get_or_insert_default().extend(['\\'].into_iter().chain(other)),
            },
            c if quote == Some(c) => quote = None,
            '"' | '\'' if quote.is_none() => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            c if quote.is_none() && c.is_ascii_whitespace() => words.extend(word.take()),
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

/// The text with its `%` specifiers filled in; `None` when one of them is not the same everywhere.
fn specified(text: &str) -> Option<String> {
    let text = text.replace("%S", "/var/lib").replace("%E", "/etc").replace("%t", "/run");
    (!text.replace("%%", "").contains('%')).then(|| text.replace("%%", "%"))
}

/// `SIGHUP` for `-HUP`, `HUP` and `SIGHUP`.
fn signal(text: &str) -> Option<Value> {
    Some(format!("SIG{}", text.trim_start_matches('-').trim_start_matches("SIG")).into())
}

/// The signal of `/bin/kill -HUP $MAINPID`.
fn reload(line: &str) -> Option<Value> {
    match line.split_whitespace().collect::<Vec<_>>().as_slice() {
        [kill, name, "$MAINPID" | "${MAINPID}"] if kill.ends_with("/kill") => signal(name),
        _ => None,
    }
}

/// `90`, `90s`, `1min 30s`.
fn seconds(text: &str) -> Option<Value> {
    let span = text.replace(' ', "").replace("min", "m").replace("sec", "s");
    let span = if span.ends_with(|c: char| c.is_ascii_digit()) { span + "s" } else { span };
    i64::try_from(parse_span(&span).ok()?).ok().map(Value::from)
}

/// A number, also with K, M, G or T.
fn size(text: &str) -> Option<Value> {
    let digits = text.trim_end_matches(['K', 'M', 'G', 'T']);
    let power = ["", "K", "M", "G", "T"].iter().position(|unit| text[digits.len()..] == **unit)?;
    digits.parse::<i64>().ok()?.checked_mul(1 << (10 * power)).map(Value::from)
}

#[cfg(test)]
#[path = "unit_tests.rs"]
mod tests;

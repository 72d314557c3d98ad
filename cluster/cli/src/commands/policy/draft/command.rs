//! The program, its arguments and its environment, as systemd would start it.

use std::io::ErrorKind;
use std::path::Path;

use orama_policy::{Sets, lint};

use super::profile::{Draft, MAX_ENTRIES, PREPARE};
use super::source::is_elf;
use super::syntax::{Escapes, Word, environment_file, expand, is_variable_name, words};

/// Most bytes that the variables of one command line may expand to.
const MAX_EXPANDED_BYTES: usize = 16 << 10;
/// Where systemd looks for a program that is named without a path.
const SEARCH_PATH: [&str; 6] =
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
/// Variables that systemd sets by itself, and a node does not.
const FROM_SYSTEMD: &str = "CREDENTIALS_DIRECTORY HOME INVOCATION_ID JOURNAL_STREAM LANG LISTEN_FDNAMES LISTEN_FDS \
    LISTEN_PID LOGNAME MAINPID NOTIFY_SOCKET PATH PIDFILE SHELL SYSTEMD_EXEC_PID TERM TMPDIR USER WATCHDOG_PID \
    WATCHDOG_USEC XDG_RUNTIME_DIR";

pub struct Command<'a> {
    /// The characters before the program, which say how systemd starts it.
    prefix: String,
    program: String,
    arguments: Vec<Word<'a>>,
}

/// The commands of a line, which `;` separates; `None` when a quote is left open.
pub fn commands(line: &str) -> Option<Vec<Command<'_>>> {
    let mut words = words(line, Escapes::C).into_iter().peekable();
    let mut commands = Vec::new();
    while let Some(first) = words.find(|word| word.written != ";") {
        let arguments: Vec<Word<'_>> =
            std::iter::from_fn(|| words.next_if(|word| word.written != ";")).collect();
        if arguments.last().unwrap_or(&first).open {
            return None;
        }
        let program = first.text.trim_start_matches(['@', '-', ':', '+', '!']);
        let prefix = first.text[..first.text.len() - program.len()].to_owned();
        commands.push(Command { prefix, program: program.to_owned(), arguments });
    }
    Some(commands)
}

/// The signal of `kill -HUP $MAINPID` or `kill -s HUP $MAINPID`.
pub fn signal_sent(line: &str) -> Option<String> {
    let commands = commands(line)?;
    let [Command { prefix, program, arguments }] = commands.as_slice() else { return None };
    let is_kill = ["kill", "/bin/kill", "/usr/bin/kill"].contains(&program.as_str());
    let arguments: Vec<&str> = arguments.iter().map(|word| word.text.as_str()).collect();
    match arguments.as_slice() {
        _ if !is_kill || prefix.contains(['@', ':']) => None,
        ["-s" | "--signal", name, "$MAINPID" | "${MAINPID}"] => Some((*name).to_owned()),
        [name, "$MAINPID" | "${MAINPID}"] => name.strip_prefix('-').map(str::to_owned),
        _ => None,
    }
}

impl Draft {
    /// The absolute path of a command's program, if it can be told.
    pub fn program(&self, command: &Command<'_>) -> String {
        let program = self.source.name.specified(&command.program).unwrap_or_else(|partly| partly);
        let Some(root) = self.source.root.as_ref().filter(|_| !program.contains('/')) else { return program };
        let mut places = SEARCH_PATH.iter().map(|folder| format!("{folder}/{program}"));
        places.find(|place| is_elf(root, Path::new(place)).is_ok()).unwrap_or(program)
    }

    /// Says what keeps a node from starting the program as systemd does.
    pub fn inspect(&mut self, command: &Command<'_>) {
        self.specified("ExecStart", &command.program);
        let program = self.program(command);
        let bytes = self.text().into_bytes();
        let profile = orama_policy::Source { file: "draft".into(), bytes, sets: Sets::none(), set: None };
        let next = "set `binary` and `arguments` to what it starts, or give the service a [root]";
        match self.source.root.as_ref().map(|root| is_elf(root, Path::new(&program))) {
            _ if lint(&[profile]).iter().any(|finding| finding.code == "interpreter") => {
                self.ask(&format!("{program} is an interpreter, which nodes do not have: {next}"));
            }
            Some(Ok(true)) => {}
            Some(Ok(false)) => self.ask(&format!("{program} is a script, which nodes cannot run: {next}")),
            Some(Err(error)) => self.ask(&format!(
                "cannot read {program} below the root: {error}; unpack the package that has it there"
            )),
            None => self.note("", "The program must not be a script; with --root, `draft` checks that."),
        }
    }

    /// Environment files override `Environment` wherever they stand, and `UnsetEnvironment` comes last.
    pub fn environment(&mut self) {
        for entry in self.list("Environment", Escapes::C) {
            match entry.split_once('=') {
                Some((name, value)) => self.assign("Environment", name, value),
                None => self.leave(("Environment", &entry), "it is no assignment"),
            }
        }
        for line in self.take("EnvironmentFile") {
            self.environment_file(&line);
        }
        for entry in self.list("UnsetEnvironment", Escapes::C) {
            self.environment.retain(|name, value| entry != *name && entry != format!("{name}={value}"));
        }
        for (name, value) in self.environment.clone() {
            // It names no file that the program needs.
            let written = if name == "PATH" { value.replace('$', "$$") } else { self.template(&value) };
            self.carry(
                ("Environment", &format!("{name}={value}")),
                "environment",
                &name,
                Some(written.into()),
            );
        }
    }

    fn assign(&mut self, key: &str, name: &str, value: &str) {
        if !is_variable_name(name) {
            self.leave((key, name), "systemd ignores this variable name");
        } else if self.environment.len() < MAX_ENTRIES || self.environment.contains_key(name) {
            self.environment.insert(name.to_owned(), value.to_owned());
        } else {
            self.ask(&format!("only the first {MAX_ENTRIES} variables are translated"));
        }
    }

    fn environment_file(&mut self, line: &str) {
        let path = self.specified("EnvironmentFile", line.strip_prefix('-').unwrap_or(line));
        let read = match self.source.root.clone() {
            _ if !path.starts_with('/') => {
                return self.leave(("EnvironmentFile", line), "systemd ignores it");
            }
            _ if path.contains(['*', '?', '[']) => Err("list its files without wildcards".to_owned()),
            None => Err("pass --root with the unpacked package, or `--root /`".to_owned()),
            Some(root) => match self.source.further(&root, Path::new(&path)) {
                Err(error) if error.kind() == ErrorKind::NotFound && line.starts_with('-') => {
                    return self.leave(("EnvironmentFile", line), "it is optional, and not below the root");
                }
                read => read.map_err(|error| error.to_string()),
            },
        };
        match read {
            Ok(text) => {
                self.note(
                    "environment",
                    &format!("Includes {path}. Profiles are not secret: remove any password."),
                );
                for (name, value) in environment_file(&text) {
                    self.assign("EnvironmentFile", &name, &value);
                }
            }
            Err(why) => self.ask(&format!(
                "EnvironmentFile {path} was not read, so arguments and environment may be incomplete: {why}"
            )),
        }
    }

    /// The arguments of a command as a profile writes them, or why there are none.
    pub fn arguments(&mut self, key: &str, command: &Command<'_>) -> Result<Vec<String>, String> {
        if command.prefix.contains(['+', '!']) {
            self.leave((key, &command.prefix), "it gets no privileges beyond the profile's");
        }
        let mut written = command.arguments.iter();
        if command.prefix.contains('@')
            && let Some(name) = written.next()
        {
            self.ask(&format!(
                "{key} sets argv[0] to `{}`, and a profile cannot: check that it runs without",
                name.text
            ));
        }
        let (mut arguments, mut expanded_bytes) = (Vec::new(), 0);
        for word in written {
            let text = if word.written == "\\;" { ";".to_owned() } else { self.specified(key, &word.text) };
            if word.bad_escape && text != ";" {
                self.ask(&format!(
                    "{key} has an escape that is not translated in `{}`: check it",
                    word.written
                ));
            }
            if command.prefix.contains(':') {
                arguments.push(text);
                continue;
            }
            arguments.extend(expand(&text, |name| {
                let value = self.variable(key, name);
                expanded_bytes += value.len();
                if expanded_bytes > MAX_EXPANDED_BYTES { String::new() } else { value }
            }));
        }
        if expanded_bytes > MAX_EXPANDED_BYTES || arguments.len() > MAX_ENTRIES {
            return Err(format!(
                "{key} expands to more than {MAX_ENTRIES} arguments or {MAX_EXPANDED_BYTES} bytes"
            ));
        }
        Ok(arguments.iter().map(|argument| self.template(argument)).collect())
    }

    fn variable(&mut self, key: &str, name: &str) -> String {
        if let Some(value) = self.environment.get(name) {
            return value.clone();
        }
        let passed = self.source.settings.iter().filter(|(key, _)| key == "PassEnvironment");
        let mut outside = passed.map(|(_, names)| names.as_str()).chain(std::iter::once(FROM_SYSTEMD));
        if outside.any(|names| names.split_whitespace().any(|known| known == name)) {
            self.ask(&format!(
                "{key} uses ${name}, which only systemd knows: add its value to the arguments"
            ));
        } else {
            self.leave((key, &format!("${name}")), "nothing sets it, so it is empty");
        }
        String::new()
    }

    pub fn prepare(&mut self, program: &str) {
        for line in self.take("ExecStartPre") {
            let step = match commands(&line).as_deref() {
                Some([step]) if self.program(step) != program => {
                    Err("a step runs the service's own program".into())
                }
                Some([step]) if step.prefix.contains('-') => Err("a step must not fail".into()),
                Some([step]) => self.arguments("ExecStartPre", step),
                _ => Err("it is not one command".into()),
            };
            if let Err(reason) = step.and_then(|arguments| self.set(PREPARE, "arguments", arguments)) {
                self.leave(("ExecStartPre", &line), &reason);
            }
        }
    }
}

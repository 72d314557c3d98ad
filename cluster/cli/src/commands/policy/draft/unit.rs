//! From the settings of a systemd unit to a profile: the order of the steps, and the settings that are one field each.

use toml::Value;

use super::command::{commands, signal_sent};
use super::profile::Draft;
use super::source::Source;
use super::syntax::{Names, boolean, bytes, count, seconds};
use crate::failure::{Exit, Failure};
use crate::text::printable;

/// Most settings of a unit and its drop-ins. Each costs a check of the profile; real units have fewer than 100.
const MAX_SETTINGS: usize = 512;
const TYPES: [&str; 8] = ["simple", "exec", "idle", "forking", "oneshot", "dbus", "notify", "notify-reload"];

/// Makes the value of a field from that of a setting, if it can be one.
type Read = fn(&str) -> Option<Value>;

/// A profile in mode audit, or why this unit cannot have one.
pub fn translate(source: Source, name: &str, uid: u32) -> Result<Draft, Failure> {
    let refused = |what: &str| Failure::new(Exit::Usage, format!("cannot draft a profile: {what}"));
    if source.settings.len() > MAX_SETTINGS {
        return Err(refused(&format!("the unit has more than {MAX_SETTINGS} settings")));
    }
    let mut draft = Draft::new(source);
    let kinds =
        draft.source.settings.extract_if(.., |(key, value)| key == "Type" && TYPES.contains(&&**value));
    let kind = kinds.last().map(|(_, kind)| kind).unwrap_or_default();
    if kind == "oneshot" {
        return Err(refused("a unit with Type=oneshot does its work and ends")
            .next("write a profile with [job]; drafts are for programs that keep running"));
    }
    let lines = draft.take("ExecStart");
    let starts: Option<Vec<_>> = lines.iter().map(|line| commands(line)).collect();
    let starts = starts.ok_or_else(|| refused("a quote in ExecStart is left open"))?;
    let starts: Vec<_> = starts.into_iter().flatten().collect();
    let [start] = starts.as_slice() else {
        return Err(refused(&format!("the unit must have one ExecStart, not {}", starts.len())));
    };
    let program = draft.program(start);
    let description = draft.take("Description").pop().unwrap_or_default();
    let description = draft.source.name.specified(&description).unwrap_or_else(|partly| partly);
    draft.put("", "version", 1);
    draft.put("", "name", name);
    draft.put("", "description", printable(&description, 200));
    draft.put("", "binary", program.as_str());
    draft.put("user", "uid", uid);
    draft.put("seccomp", "mode", "audit");
    draft.check().map_err(|reason| {
        refused(&reason).next("set the service name with --name; ExecStart needs an absolute path, or --root")
    })?;
    draft.inspect(start);
    draft.folders(name);
    draft.environment();
    let arguments = draft.arguments("ExecStart", start).map_err(|reason| refused(&reason))?;
    draft.set("", "arguments", arguments).map_err(|reason| refused(&reason))?;
    draft.prepare(&program);
    draft.kind(&kind);
    draft.single_fields();
    draft.files();
    draft.capabilities();
    draft.calls();
    draft.rest();
    draft.check().map_err(|reason| {
        Failure::new(Exit::Failed, format!("cannot draft a profile: {reason}"))
            .next("this is a bug in the CLI; please report it and attach the unit")
    })?;
    Ok(draft)
}

impl Draft {
    fn kind(&mut self, kind: &str) {
        match kind {
            "forking" => self.note("", "Type=forking: here it must stay in the foreground; see its manual."),
            "dbus" => self.ask("Type=dbus is not translated: nodes have no D-Bus"),
            "notify" | "notify-reload" => self.put("readiness", "notify", true),
            _ => {}
        }
        if kind == "notify-reload" {
            let name = self.take("ReloadSignal").pop().unwrap_or_else(|| "SIGHUP".to_owned());
            self.carry(("ReloadSignal", &name), "reload", "signal", signal(&name));
            for line in self.take("ExecReload") {
                self.leave(("ExecReload", &line), "");
            }
        }
    }

    /// Settings that are one field here. The last one counts.
    fn single_fields(&mut self) {
        let fields: [(&str, &str, &str, Read); 8] = [
            ("KillSignal", "stop", "signal", signal),
            ("TimeoutStopSec", "stop", "grace_seconds", |text| seconds(text).map(Value::from)),
            ("ExecReload", "reload", "signal", |line| signal(&signal_sent(line)?)),
            ("PrivateNetwork", "namespaces", "net", |text| boolean(text).map(Value::from)),
            // Soft and hard limit, which are one here.
            ("LimitNOFILE", "rlimits", "nofile", |text| count(text.rsplit(':').next()?).map(Value::from)),
            ("MemoryMax", "cgroup", "memory_bytes", |text| bytes(text).map(Value::from)),
            ("TasksMax", "cgroup", "pids", |text| count(text).map(Value::from)),
            ("CPUQuota", "cgroup", "cpu_quota_percent", |text| {
                count(text.strip_suffix('%')?).map(Value::from)
            }),
        ];
        for (key, section, field, read) in fields {
            let mut values = self.take(key);
            let Some(last) = values.pop() else { continue };
            self.carry((key, &last), section, field, read(&last));
            values.iter().for_each(|value| self.leave((key, value), "another one follows"));
        }
    }

    fn files(&mut self) {
        if let Some(line) = self.take("WorkingDirectory").pop() {
            let folder = self.specified("WorkingDirectory", line.trim_start_matches('-'));
            let is_data =
                |(from, to): &(String, String)| from == folder.trim_end_matches('/') && to == "${data}";
            if !self.moved.iter().any(is_data) {
                self.leave(("WorkingDirectory", &line), "it starts in its first writable path, or in /");
            }
        }
        let readable = std::mem::take(&mut self.readable);
        self.carry_each("readable", "filesystem", "readable", readable);
        // Nearly every unit may read them and few programs do, so the author decides.
        self.note("filesystem", "host_sys = true     # if it reads /sys");
        self.note("filesystem", "host_proc = true    # if it reads /proc/meminfo, /proc/stat and the like");
    }

    fn capabilities(&mut self) {
        let is_user = |(key, value): &(String, String)| match key.as_str() {
            "User" => value != "root" && value != "0",
            "DynamicUser" => boolean(value) == Some(true),
            _ => false,
        };
        if !self.source.settings.iter().any(is_user) {
            self.note("user", "systemd starts it as root. Remove any option that makes it switch users.");
        }
        let (wanted, bounds) = (self.take("AmbientCapabilities"), self.take("CapabilityBoundingSet"));
        match (Names::merge(Names::NONE, &wanted, "CAP_"), Names::merge(Names::ALL, &bounds, "CAP_")) {
            (Some(Names { inverted: false, names }), Some(bounding)) => {
                let (granted, outside): (Vec<_>, Vec<_>) = names.into_iter().partition(|it| bounding.has(it));
                for name in outside {
                    self.leave(("AmbientCapabilities", &name), "CapabilityBoundingSet lacks it");
                }
                self.carry_each("AmbientCapabilities", "capabilities", "ambient", granted);
            }
            _ => {
                for line in wanted {
                    self.leave(("AmbientCapabilities", &line), "name each capability that it needs");
                }
            }
        }
        // A service that starts as root has all of these.
        for line in bounds.iter().filter(|line| !line.is_empty()) {
            self.leave(("CapabilityBoundingSet", line), "it has only its ambient capabilities");
        }
    }

    fn calls(&mut self) {
        let lines = self.take("RestrictAddressFamilies");
        let families = Names::merge(Names::ALL, &lines, "AF_").unwrap_or(Names::ALL);
        let alone = self.check().is_ok_and(|policy| policy.namespaces.net);
        let mut sets = vec!["base"];
        sets.extend((!self.moved.is_empty()).then_some("files"));
        sets.extend((!alone && (families.has("AF_INET") || families.has("AF_INET6"))).then_some("network"));
        self.put("seccomp", "sets", sets);
        for line in lines {
            self.leave(
                ("RestrictAddressFamilies", &line),
                "it only decides on the set `network`: IPv4 and IPv6",
            );
        }
        if !self.take("SystemCallFilter").is_empty() {
            self.note("seccomp", "SystemCallFilter is left out: it is far wider than what `learn` finds.");
        }
    }

    fn rest(&mut self) {
        for (key, value) in std::mem::take(&mut self.source.settings) {
            let why = match (key.as_str(), value.as_str()) {
                ("Requires" | "Sockets", _) | ("StandardInput", "socket") => "it must open its own sockets",
                ("RootDirectory" | "RootImage", _) => "its paths must be those of the image",
                _ => {
                    self.leave((&key, &value), "");
                    continue;
                }
            };
            self.ask(&format!("{key}={value} is not translated: {why}"));
        }
    }
}

/// `SIGHUP` for `HUP` and `SIGHUP`.
fn signal(name: &str) -> Option<Value> {
    Some(format!("SIG{}", name.strip_prefix("SIG").unwrap_or(name)).into())
}

#[cfg(test)]
#[path = "unit_tests.rs"]
mod tests;

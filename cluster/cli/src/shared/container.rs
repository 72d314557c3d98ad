//! Reads a container image for a command, and writes a first profile from its configuration.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::IsTerminal as _;
use std::path::Path;

use orama_container::{Cache, Hash, HealthCheck, Hints, Image};
use orama_policy::{PROBE_TASK, START_TIMEOUT, data_folder};

use crate::failure::{Exit, Failure};
use crate::local;
use crate::output::Output;
use crate::text::{printable, size};

/// A service's uid follows from its name. Images and our own services use lower ones.
const UIDS: std::ops::Range<u32> = 20_000..59_000;
/// Podman puts a tmpfs at each of these in a read-only container, and at /tmp.
const TEMPORARY: [&str; 2] = ["/run", "/var/tmp"];
/// The sandbox provides these, so a volume at or above one of them is left out.
const PROVIDED: [&str; 8] = ["/dev", "/etc/hosts", "/opt/orama", "/proc", "/run", "/sys", "/tmp", "/var/tmp"];
const SIGNALS: [(&str, &str); 6] =
    [("HUP", "1"), ("INT", "2"), ("QUIT", "3"), ("USR1", "10"), ("USR2", "12"), ("TERM", "15")];
const SSH_PORT: u16 = 22;
/// The limits of a profile for a time, for the words of a command, and for one word.
const SECONDS_MAX: u64 = 86_400;
const WORDS_MAX: usize = 256;
const WORD_BYTES_MAX: usize = 32 << 10;

/// `-` stands for standard input.
pub fn read(path: &Path, output: &Output) -> Result<Image, Failure> {
    read_with(path, None, output)
}

/// Like [`read`], but passes over the layers that this user has read for that service before.
pub fn read_version(path: &Path, service: &str, output: &Output) -> Result<Image, Failure> {
    let cache = local::cache_folder().and_then(|folder| Cache::open(&folder.join("listings"), service));
    read_with(path, cache.as_ref(), output)
}

fn read_with(path: &Path, cache: Option<&Cache>, output: &Output) -> Result<Image, Failure> {
    let progress = |number: usize, layers| {
        if number == 1 {
            output.progress("reading the image");
        }
        output.bar(number - 1, layers, "layers");
    };
    let read = match path.to_str() {
        Some("-") if std::io::stdin().is_terminal() => {
            Err(std::io::Error::other("standard input is a terminal"))
        }
        Some("-") => Image::read_with(std::io::stdin().lock(), cache, &progress),
        _ => Image::open_with(path, cache, &progress),
    };
    let image = read.map_err(|error| {
        Failure::new(
            Exit::Usage,
            printable(&format!("cannot read the image {}: {error}", path.display()), 1000),
        )
        .next("give a file from `docker save IMAGE -o FILE` or `podman save`, or an OCI folder")
    })?;
    let (bytes, entries) = image.size();
    output.progress(&format!("image {:.12} has {} in {entries} files", image.id().to_string(), size(bytes)));
    Ok(image)
}

pub fn service_name(name: &str) -> Result<String, String> {
    let is_allowed = |symbol: char| matches!(symbol, 'a'..='z' | '0'..='9' | '-');
    let has_ends = name.starts_with(char::is_alphabetic) && !name.ends_with('-');
    match name.len() <= 32 && name.chars().all(is_allowed) && has_ends {
        true => Ok(name.into()),
        false => {
            Err("use up to 32 lower-case letters, digits and inner dashes, and begin with a letter".into())
        }
    }
}

/// Returns the profile, and warns of what it cannot take over. `http_port` is the port for a domain, if it gets one.
pub fn draft(
    name: &str,
    hints: &Hints,
    http_port: Option<u16>,
    taken_uids: &BTreeSet<u32>,
    output: &Output,
) -> String {
    let warn = |text: String| output.warning(&printable(&text, 300));
    let mut ports = hints.tcp_ports.clone();
    ports.extend(http_port.filter(|port| !hints.tcp_ports.contains(port)));
    // An SSH server in an image is rarely its application.
    let own_port = ports.iter().find(|port| **port != SSH_PORT).or(ports.first());
    let probed_port = http_port.or(own_port.copied());
    match probed_port {
        None => warn(format!(
            "the image exposes no port; if {name} listens on one, add it to [network] and [readiness]"
        )),
        Some(port) if ports.len() > 1 && http_port.is_none() => {
            warn(format!("{name} counts as ready when port {port} answers; `readiness` can name another"))
        }
        Some(_) => {}
    }
    let mut task = String::new();
    if let Some(check) = &hints.health_check {
        match probe_task(check) {
            Some(_) if looks_at_processes(check) => warn(
                "the image's HEALTHCHECK is left out, since a probe cannot see the service's processes"
                    .into(),
            ),
            Some(table) => task = table,
            None => {
                warn("the image's HEALTHCHECK is left out, since a profile cannot hold its command".into())
            }
        }
    }
    let mut volumes = Vec::<&str>::new();
    for volume in BTreeSet::from_iter(&hints.volumes) {
        let path = Path::new(volume);
        if !can_be_volume(path) {
            warn(format!("{volume} is not kept, although the image calls it a volume"));
        } else if !volumes.iter().any(|outer| path.starts_with(outer)) {
            volumes.push(volume);
        }
    }
    let uid = free_uid(name, taken_uids);
    let mut head = format!("version = 1\nname = \"{name}\"\nuser = {{ uid = {uid} }}\n");
    let (mut root, mut filesystem) = (String::new(), String::new());
    // The draft spells out `state`, `backup` and `writable`, since release 0.6 does not derive them from `volumes`.
    if !volumes.is_empty() {
        head += "state = \"one-copy\"\nbackup = { format = \"files\" }\n";
        root = format!("volumes = {}\n", toml::Value::from(volumes));
        filesystem = format!("writable = [\"{}\"]\n", data_folder(name).display());
    }
    // Writing to a String cannot fail.
    if let Some(port) = probed_port {
        let timeout = start_timeout(hints).map(|it| format!(", timeout_seconds = {it}")).unwrap_or_default();
        let _ = writeln!(head, "readiness = {{ tcp = \"${{wg_ip}}:{port}\"{timeout} }}");
    }
    if ports.iter().any(|port| *port < 1024) {
        head += "capabilities = { ambient = [\"CAP_NET_BIND_SERVICE\"] }\n";
    }
    if let Some(signal) = &hints.stop_signal {
        let word = signal.to_ascii_uppercase();
        match SIGNALS.iter().find(|(name, number)| [*name, *number].contains(&word.trim_start_matches("SIG")))
        {
            Some((signal, _)) => _ = writeln!(head, "stop = {{ signal = \"SIG{signal}\" }}"),
            None => warn(format!("{name} is stopped with SIGTERM, since a profile cannot name {signal}")),
        }
    }
    format!(
        r#"{head}cgroup = {{ memory_bytes = 536_870_912, memory_percent = 25, pids = 1024 }}

# The image gives the files, the command, the environment and the working directory.
[root]
image = true
execute_all = true
umask = 0o022
temporary = {TEMPORARY:?}
{root}
[filesystem]
{filesystem}tmp_bytes = 268_435_456
host_proc = true
host_sys = true

# It has a network of its own. Others reach it at `ports`, and it reaches the services in `reach` as NAME.orama.internal.
[network]
ports = {ports:?}
reach = []

# For the internet, set `outbound_tcp = true` and `outbound_udp = [53]`.
[firewall]

[seccomp]
mode = "enforce"
sets = ["base", "files", "fsync", "network", "daemon", "workers", "runtime", "container"]
default_action = "errno"
errno = "ENOSYS"
{task}"#
    )
}

pub fn can_be_volume(path: &Path) -> bool {
    !PROVIDED.iter().any(|own| path.starts_with(own) || Path::new(own).starts_with(path))
}

/// Among 250 names, two get the same uid more often than not, so the later one takes the next that is free.
fn free_uid(name: &str, taken: &BTreeSet<u32>) -> u32 {
    let [first, second, third, fourth, ..] = *Hash::of(name.as_bytes()).as_bytes();
    let own = UIDS.start + u32::from_le_bytes([first, second, third, fourth]) % (UIDS.end - UIDS.start);
    (own..UIDS.end).chain(UIDS).find(|uid| !taken.contains(uid)).unwrap_or(own)
}

/// Returns the seconds for a start, if the image asks for more than the default.
fn start_timeout(hints: &Hints) -> Option<u64> {
    let period = hints.health_check.as_ref().map(|it| it.start_period).filter(|it| !it.is_zero())?;
    Some((period + START_TIMEOUT).as_secs().min(SECONDS_MAX))
}

fn looks_at_processes(check: &HealthCheck) -> bool {
    let mut words = check.command.iter().flat_map(|it| it.split([' ', '\t', '\n', ';', '&', '|', '(', '`']));
    words.any(|word| ["kill", "pgrep", "pidof", "pkill", "ps"].iter().any(|it| Path::new(word).ends_with(it)))
}

/// Returns the table for a health check, or `None` if a profile would refuse its command.
fn probe_task(HealthCheck { command, timeout, .. }: &HealthCheck) -> Option<String> {
    let (program, arguments) = command.split_first()?;
    let fits = |word: &String| word.len() <= WORD_BYTES_MAX && !word.contains('\0');
    if program.is_empty() || command.len() > WORDS_MAX || !command.iter().all(fits) {
        return None;
    }
    // A profile has variables of its own in arguments, but not in the program.
    let arguments = arguments.iter().map(|word| word.replace('$', "$$"));
    let words = toml::Value::from(Vec::from_iter([program.clone()].into_iter().chain(arguments)));
    let seconds = timeout.as_millis().div_ceil(1000).min(SECONDS_MAX.into());
    let comment = "# The image's HEALTHCHECK. The service is ready only while it succeeds.";
    Some(format!("\n{comment}\n[task.{PROBE_TASK}]\ncommand = {words}\ntimeout_seconds = {seconds}\n"))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use orama_config::settings::declarations;
    use orama_policy::{Readiness, Sets, Signal, State, Variables};
    use orama_protocol::profiles::ReleaseProfile;

    use super::*;

    fn declared(hints: &Hints) -> orama_policy::Policy {
        let sets = Sets::BUILTIN.iter().map(|(name, text)| ((*name).into(), (*text).into())).collect();
        let text = draft("shop", hints, None, &BTreeSet::new(), &Output::new(false));
        let release = ReleaseProfile { service: "shop".into(), text, sets, ..ReleaseProfile::default() };
        declarations::resolve(&release, "ours").unwrap().policy
    }

    #[test]
    fn a_health_check_becomes_the_probe_task_with_its_words_unchanged() {
        let with_check = |command: &[&str]| {
            let check = HealthCheck {
                command: command.iter().map(ToString::to_string).collect(),
                timeout: Duration::from_millis(2500),
                start_period: Duration::from_secs(120),
            };
            declared(&Hints { tcp_ports: vec![80], health_check: Some(check), ..Hints::default() })
        };
        let script = "curl -f \"localhost:${PORT:-80}/$$\" ||\n exit '1'";
        let policy = with_check(&["/bin/sh", "-c", script]);
        let task = policy.probe_task().unwrap();
        let variables = Variables { node_id: "node".into(), wg_ip: [10, 0, 0, 1].into(), joins: None };
        let words = Vec::from_iter(task.command.args.iter().map(|it| policy.expand(it, &variables)));
        assert_eq!(words, ["-c", script]);
        assert_eq!((task.command.program.to_str(), task.timeout.as_secs()), (Some("/bin/sh"), 3));
        assert!(matches!(policy.readiness, Readiness::Probe { timeout, .. } if timeout.as_secs() == 180));
        for refused in [&[""][..], &["a", "\0"], &["a"; 300]] {
            assert_eq!(with_check(refused).probe_task(), None);
        }
    }

    #[test]
    fn a_health_check_that_looks_for_a_process_is_left_out() {
        for (script, is_kept) in
            [("/usr/bin/pgrep worker", false), ("x;kill -0 1", false), ("curl -f https://a/maps", true)]
        {
            let command = ["/bin/sh", "-c", script].map(String::from).into();
            let check = HealthCheck { command, timeout: START_TIMEOUT, start_period: Default::default() };
            let hints = Hints { health_check: Some(check), ..Hints::default() };
            assert_eq!(declared(&hints).probe_task().is_some(), is_kept, "{script}");
        }
    }

    #[test]
    fn a_uid_that_another_service_has_is_passed_over() {
        let own = free_uid("shop", &BTreeSet::new());
        assert_eq!(free_uid("shop", &[own, own + 1].into()), own + 2);
        assert_eq!(free_uid("shop", &(own..UIDS.end).collect()), UIDS.start);
    }

    #[test]
    fn whatever_an_image_says_its_first_profile_can_be_declared() {
        let mut hints = Hints::default();
        let bare = declared(&hints);
        assert_eq!(
            (bare.state(), bare.client_ports(), bare.network().map(|it| it.reach.clone())),
            (State::Stateless, vec![], Some(vec![]))
        );
        hints.tcp_ports = vec![80, 443, 9998];
        let volumes = ["/", "/tmp", "/var", "/run/a", "/etc", "/data/b", "/data", "/a\"\n${x}"];
        hints.volumes = volumes.map(String::from).into();
        for (word, signal) in [
            ("SIGQUIT", Signal::Quit),
            ("int", Signal::Int),
            ("3", Signal::Quit),
            ("SIGWINCH\"", Signal::Term),
        ] {
            hints.stop_signal = Some(word.into());
            let full = declared(&hints);
            assert_eq!(
                (full.state(), full.client_ports(), full.stop.signal),
                (State::OneCopy, vec![80, 443, 9998], signal)
            );
            assert_eq!(full.own_root().unwrap().volumes, ["/a\"\n${x}", "/data"].map(PathBuf::from));
        }
    }
}

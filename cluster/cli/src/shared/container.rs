//! Reads a container image for a command, and writes a first profile from its configuration.

use std::fmt::Write as _;
use std::io::IsTerminal as _;
use std::path::Path;

use orama_config::settings::declarations::data_folder;
use orama_container::{Hash, Hints, Image};

use crate::failure::{Exit, Failure};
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

/// `-` stands for standard input.
pub fn read(path: &Path, output: &Output) -> Result<Image, Failure> {
    let progress = |number, layers| output.progress(&format!("reading layer {number} of {layers}"));
    let read = match path.to_str() {
        Some("-") if std::io::stdin().is_terminal() => {
            Err(std::io::Error::other("standard input is a terminal"))
        }
        Some("-") => Image::read(std::io::stdin().lock(), &progress),
        _ => Image::open(path, &progress),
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

/// Returns the profile, and warns of what it cannot take over.
pub fn draft(name: &str, hints: &Hints, output: &Output) -> String {
    let warn = |text: String| output.warning(&printable(&text, 300));
    let ports = &hints.tcp_ports;
    match ports[..] {
        [] => warn(format!(
            "the image exposes no port; if {name} listens on one, add it to [network] and [readiness]"
        )),
        [first, _, ..] => {
            warn(format!("{name} counts as ready when port {first} answers; `readiness` can name another"))
        }
        [_] => {}
    }
    let mut volumes = Vec::<&str>::new();
    for volume in std::collections::BTreeSet::from_iter(&hints.volumes) {
        let path = Path::new(volume);
        if PROVIDED.iter().any(|own| path.starts_with(own) || Path::new(own).starts_with(path)) {
            warn(format!("{volume} is not kept, although the image calls it a volume"));
        } else if !volumes.iter().any(|outer| path.starts_with(outer)) {
            volumes.push(volume);
        }
    }
    let [first, second, third, fourth, ..] = *Hash::of(name.as_bytes()).as_bytes();
    let uid = UIDS.start + u32::from_le_bytes([first, second, third, fourth]) % (UIDS.end - UIDS.start);
    let mut head = format!("version = 1\nname = \"{name}\"\nuser = {{ uid = {uid} }}\n");
    let (mut root, mut filesystem) = (String::new(), String::new());
    if !volumes.is_empty() {
        head += "state = \"one-copy\"\nbackup = { format = \"files\" }\n";
        root = format!("volumes = {}\n", toml::Value::from(volumes));
        filesystem = format!("writable = [\"{}\"]\n", data_folder(name).display());
    }
    // Writing to a String cannot fail.
    if let Some(port) = ports.first() {
        let _ = writeln!(head, "readiness = {{ tcp = \"${{wg_ip}}:{port}\" }}");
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
"#
    )
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use orama_config::settings::declarations;
    use orama_policy::{Sets, Signal, State};
    use orama_protocol::profiles::ReleaseProfile;

    use super::*;

    fn declared(hints: &Hints) -> orama_policy::Policy {
        let sets = Sets::BUILTIN.iter().map(|(name, text)| ((*name).into(), (*text).into())).collect();
        let text = draft("shop", hints, &Output::new(false));
        let release = ReleaseProfile { service: "shop".into(), text, sets, ..ReleaseProfile::default() };
        declarations::resolve(&release, "ours").unwrap().policy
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

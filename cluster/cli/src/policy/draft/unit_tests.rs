use proptest::prelude::*;

use super::*;

/// Every kind of setting once.
const UNIT: &str = r#"# /usr/lib/systemd/system/keeper.service
[Unit]
Description=keeps things
After=network.target

[Service]
Type=notify-reload
Environment="OPTIONS=-v 'two words'" PORT=7000 LD_PRELOAD=/x.so
Environment=HOME=%S/keeper
EnvironmentFile=-/etc/default/keeper
ExecStartPre=/usr/bin/keeper init --data /var/lib/keeper
ExecStartPre=-/usr/bin/keeper check
ExecStartPre=/bin/mkdir -p /run/keeper
ExecStart=/usr/bin/old
StateDirectory=keeper
ReadWritePaths=-/var/log/keeper /etc/keeper
ConfigurationDirectory=keeper
LimitNOFILE=1024:4096
MemoryMax=256M
TasksMax=10%
CPUQuota=150%
KillSignal=SIGINT
TimeoutStopSec=1min 30s
AmbientCapabilities=CAP_NET_BIND_SERVICE CAP_SYS_ADMIN
SystemCallFilter=@system-service
ProtectSystem=strict

# /etc/systemd/system/keeper.service.d/own.conf
[Service]
ExecStart=
ExecStart=@/usr/bin/keeper keeperd --port=${PORT} $OPTIONS \
# between two lines
    --data /var/lib/keeper/db --old /var/lib/keeper2 --log=/var/log/keeper \
    --cost '5$$' --percent 5%% --id %i $MORE
"#;

const PROFILE: &str = r#"version = 1
name = "keeper"
description = "keeps things"
binary = "/usr/bin/keeper"
arguments = ["--port=7000", "-v", "two words", "--data", "${data}/db", "--old", "/var/lib/keeper2", "--log=${data}", "--cost", "5$$", "--percent", "5%", "--id", "%i"]

[user]
uid = 3002

[environment]
OPTIONS = "-v 'two words'"
PORT = "7000"
HOME = "${data}"

[[prepare]]
arguments = ["init", "--data", "${data}"]

[readiness]
notify = true

[stop]
signal = "SIGINT"
grace_seconds = 90

[reload]
signal = "SIGHUP"

[filesystem]
# Its configuration must name this folder in place of /var/lib/keeper, /var/log/keeper.
writable = ["/opt/orama/.orama/data/keeper"]
readable = ["/etc/keeper"]

[capabilities]
ambient = ["CAP_NET_BIND_SERVICE"]

[rlimits]
nofile = 4096

[cgroup]
memory_bytes = 268435456
cpu_quota_percent = 150

[seccomp]
mode = "audit"
sets = ["base", "files", "network"]
# SystemCallFilter is left out: it is far wider than what `learn` finds.

# not taken over: ReadWritePaths=/etc/keeper
# not taken over: Environment=LD_PRELOAD=/x.so (`LD_PRELOAD` cannot be an environment variable here)
# not taken over: ExecStart=%i (the specifier is still in the arguments)
# not taken over: ExecStart=$MORE (no Environment sets it)
# not taken over: ExecStartPre=-/usr/bin/keeper check
# not taken over: ExecStartPre=/bin/mkdir -p /run/keeper
# not taken over: TasksMax=10%
# not taken over: AmbientCapabilities=CAP_SYS_ADMIN (`CAP_SYS_ADMIN` is never given: it is equivalent to root)
# not taken over: EnvironmentFile=-/etc/default/keeper
# not taken over: ProtectSystem=strict
"#;

#[test]
fn a_unit_becomes_a_profile() {
    let profile = profile(UNIT, "keeper", 3002).unwrap_or_else(|failure| panic!("{failure}"));
    assert_eq!(profile, PROFILE);
}

#[test]
fn what_has_no_profile_is_refused() {
    for (service, reason) in [
        ("Type=oneshot\nExecStart=/bin/x", "does its work and ends"),
        ("ExecStop=/bin/x", "one ExecStart, not 0"),
        ("ExecStart=/bin/x\nExecStart=/bin/y", "one ExecStart, not 2"),
        ("ExecStart=x", "`binary` must be absolute"),
        ("ExecStart=/bin/x 'open", "a quote in ExecStart"),
        ("ExecStart=/opt/orama/.orama/data/x/x\nStateDirectory=x", "could replace its binary"),
    ] {
        let failure = profile(&format!("[Service]\n{service}\n"), "x", 3002).expect_err(service);
        assert!(failure.exit == Exit::Usage && failure.what().contains(reason), "{failure}");
    }
    assert!(profile("[Service]\nExecStart=/bin/x\n", "No Name", 3002).is_err());
}

/// As of a unit and its drop-in.
#[test]
fn the_last_one_counts() {
    let unit = "[Service]\nExecStart=/bin/x --dir=/etc/x/\nPrivateNetwork=yes\nPrivateNetwork=no\nMemoryMax=1G\n\
        MemoryMax=2G\nExecReload=/bin/x -t\nExecReload=/bin/kill -HUP $MAINPID\n";
    let profile = profile(unit, "x", 3002).unwrap_or_else(|failure| panic!("{failure}"));
    for line in ["memory_bytes = 2147483648", "signal = \"SIGHUP\"", "readable = [\"/etc/x\"]"] {
        assert!(profile.lines().any(|known| known == line), "{line}: {profile}");
    }
    assert!(profile.contains("# not taken over: ExecReload=/bin/x -t") && !profile.contains("net = true"));
}

#[test]
fn the_network_goes_with_the_unit() {
    for (setting, open) in [
        ("", true),
        ("RestrictAddressFamilies=AF_UNIX AF_INET", true),
        ("RestrictAddressFamilies=~AF_PACKET", true),
        ("RestrictAddressFamilies=AF_UNIX", false),
        ("RestrictAddressFamilies=~AF_INET AF_INET6", false),
        // No assignment, and one of another section: both change nothing.
        ("PrivateNetwork=yes\nPrivateNetwork\n[Install]\nPrivateNetwork=", false),
        ("PrivateNetwork=yes", false),
        ("PrivateNetwork=no", true),
    ] {
        let profile = profile(&format!("[Service]\nExecStart=/bin/x\n{setting}"), "x", 3002).expect(setting);
        assert_eq!(profile.contains("\"network\""), open, "{profile}");
        assert_eq!(profile.contains("net = true"), setting.starts_with("PrivateNetwork=yes"), "{profile}");
    }
}

#[test]
fn words_are_those_of_systemd() {
    for (value, expect) in [
        (r#"a  "b c" 'd "e"' "#, &["a", "b c", r#"d "e""#][..]),
        (r#"--x="y z" '' \"a\s\\ \x20\n"#, &["--x=y z", "", r#""a \"#, r"\x20\n"]),
    ] {
        assert_eq!(words(value).expect(value), expect);
    }
    assert_eq!(words("a 'b"), None);
}

proptest! {
    /// Only what a parser accepts is printed; anything else would be a failure of ours.
    #[test]
    fn any_text_is_refused_or_gives_a_profile(
        settings in prop::collection::vec((
            prop::sample::select(vec![
                "Type", "Environment", "ExecStartPre", "ExecReload", "StateDirectory", "ReadWritePaths",
                "ConfigurationDirectory", "LimitNOFILE", "MemoryMax", "TasksMax", "CPUQuota", "KillSignal",
                "TimeoutStopSec", "AmbientCapabilities", "RestrictAddressFamilies", "Description",
            ]),
            "(?s)(notify|forking|[A-Z]=|/etc/|/var/|/bin/x |[0-9]{1,20}[KMGTs%]?|)([ -~\t\u{0}\r\n\u{85}\u{2028}äé]|\\$\\{?A|/|%[SE%]){0,12}",
        ), 0..8),
        arguments in "([ -~\t\u{0}\r\u{85}é]|\\$\\{[A-C]\\}|/var/lib/|/etc/){0,20}",
        any in "(?s).{0,40}",
    ) {
        let mut unit = format!("[Service]\nExecStart=/bin/x {arguments}\n");
        unit.extend(settings.iter().map(|(key, value)| format!("{key}={value}\n")));
        for text in [&unit, &any, &format!("{unit}{any}")] {
            if let Err(failure) = profile(text, "x", 3002) {
                prop_assert_eq!(failure.exit, Exit::Usage, "{}", failure);
            }
        }
    }

    #[test]
    fn no_value_leaves_its_comment(before in "(?s)[^=\n]{0,20}", after in "(?s).{0,20}") {
        for key in ["Restart", "MemoryMax", "Environment", "ReadWritePaths=/etc/x", "Type=forking\nX"] {
            let unit = format!("[Service]\nExecStart=/bin/x\n{key}={before}ESCAPED=1{after}");
            let Ok(profile) = profile(&unit, "x", 3002) else { continue };
            let outside = profile.lines().find(|line| line.contains("ESCAPED") && !line.starts_with('#'));
            prop_assert!(outside.is_none_or(|line| key == "Environment" && line.contains(" = ")), "{}", profile);
        }
    }
}

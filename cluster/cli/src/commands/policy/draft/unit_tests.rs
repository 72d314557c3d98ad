use proptest::prelude::*;

use super::*;

fn profile(unit: &str, name: &str, uid: u32) -> Result<String, Failure> {
    translate(Source::parse(&format!("{name}.service"), unit), name, uid).map(|draft| draft.text())
}

/// Drafts these settings. Each expected text must be in the profile or, after a `!`, must not.
fn check(service: &str, expect: &[&str]) {
    let start = if service.contains("ExecStart=") { "" } else { "ExecStart=/bin/x" };
    let profile = profile(&format!("[Service]\n{start}\n{service}\n"), "x", 3002).expect(service);
    for text in expect {
        let absent = text.strip_prefix('!');
        assert_eq!(
            profile.contains(absent.unwrap_or(text)),
            absent.is_none(),
            "{text}\n{service}\n{profile}"
        );
    }
}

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
    --cost '5$$' --percent 5%% --id %m $MORE
"#;

const PROFILE: &str = r#"# TODO: EnvironmentFile /etc/default/keeper was not read, so arguments and environment may be incomplete: pass --root with the unpacked package, or `--root /`
# TODO: the unit names /x.so, which is not in the sandbox: if it is a file, move it to a writable path or /tmp, or list it as readable
# TODO: ExecStart sets argv[0] to `keeperd`, and a profile cannot: check that it runs without
# TODO: ExecStart has a specifier that is not translated in `%m`: replace it
# TODO: the unit names /var/lib/keeper2, which is not in the sandbox: if it is a file, move it to a writable path or /tmp, or list it as readable
version = 1
name = "keeper"
description = "keeps things"
binary = "/usr/bin/keeper"
# The program must not be a script; with --root, `draft` checks that.
arguments = ["--port=7000", "-v", "two words", "--data", "${data}/db", "--old", "/var/lib/keeper2", "--log=/opt/orama/.orama/data/keeper.var-log-keeper", "--cost", "5$$", "--percent", "5%", "--id", "%m"]

[user]
uid = 3002
# systemd starts it as root. Remove any option that makes it switch users.

[environment]
CONFIGURATION_DIRECTORY = "/etc/keeper"
HOME = "${data}"
OPTIONS = "-v 'two words'"
PORT = "7000"
STATE_DIRECTORY = "${data}"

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
writable = ["/opt/orama/.orama/data/keeper", "/opt/orama/.orama/data/keeper.var-log-keeper"]
# Its configuration must name ${data} in place of /var/lib/keeper.
# Its configuration must name /opt/orama/.orama/data/keeper.var-log-keeper in place of /var/log/keeper.
readable = ["/etc/keeper"]
# host_sys = true     # if it reads /sys
# host_proc = true    # if it reads /proc/meminfo, /proc/stat and the like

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

# not translated: ReadWritePaths=/etc/keeper (it cannot be written on a node)
# not translated: Environment=LD_PRELOAD=/x.so (`LD_PRELOAD` cannot be an environment variable here)
# not translated: ExecStart=$MORE (nothing sets it, so it is empty)
# not translated: ExecStartPre=-/usr/bin/keeper check (a step must not fail)
# not translated: ExecStartPre=/bin/mkdir -p /run/keeper (a step runs the service's own program)
# not translated: TasksMax=10%
# not translated: AmbientCapabilities=CAP_SYS_ADMIN (`CAP_SYS_ADMIN` is never given: it is equivalent to root)
# not translated: ProtectSystem=strict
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
        ("ExecStart=/bin/x ; /bin/y", "one ExecStart, not 2"),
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
    assert!(profile.contains("# not translated: ExecReload=/bin/x -t") && !profile.contains("net = true"));
}

#[test]
fn the_network_goes_with_the_unit() {
    for (setting, open) in [
        ("", true),
        ("RestrictAddressFamilies=AF_UNIX AF_INET", true),
        ("RestrictAddressFamilies=~AF_PACKET", true),
        ("RestrictAddressFamilies=~AF_INET6", true),
        ("RestrictAddressFamilies=AF_UNIX\nRestrictAddressFamilies=", true),
        ("RestrictAddressFamilies=AF_UNIX AF_INET\nRestrictAddressFamilies=~AF_INET", false),
        ("RestrictAddressFamilies=none", false),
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
fn no_capability_is_granted_that_the_unit_withholds() {
    let (none, raw) = ("!ambient = ", "ambient = [\"CAP_NET_RAW\"]");
    let both = "AmbientCapabilities=CAP_NET_RAW cap_net_admin";
    check(
        "AmbientCapabilities=~CAP_NET_RAW CAP_NET_ADMIN",
        &[none, "translated: AmbientCapabilities=~CAP_NET_RAW"],
    );
    check(&format!("{both}\nAmbientCapabilities=~CAP_NET_ADMIN"), &[raw]);
    check(&format!("{both}\nAmbientCapabilities=~12"), &[none, "translated: AmbientCapabilities=~12"]);
    check(&format!("{both}\nAmbientCapabilities=\nAmbientCapabilities=CAP_NET_RAW CAP_NET_RAW"), &[raw]);
    check(&format!("{both}\nCapabilityBoundingSet=~CAP_NET_ADMIN"), &[raw]);
    check(&format!("{both}\nCapabilityBoundingSet="), &[none, "CapabilityBoundingSet lacks it"]);
}

#[test]
fn folders_stay_apart() {
    check(
        "StateDirectory=a b a/c\nExecStart=/bin/x /var/lib/a/f -d/var/lib/b/ x/var/lib/a /var/lib/a/../z",
        &[
            r#"["${data}/f", "-d/opt/orama/.orama/data/x.var-lib-b/", "x/var/lib/a", "/var/lib/a/../z"]"#,
            r#"STATE_DIRECTORY = "${data}:/opt/orama/.orama/data/x.var-lib-b:${data}/c""#,
            "# TODO: the unit names /var/lib/a/../z",
            "it moves with /var/lib/a",
        ],
    );
    check(
        "LogsDirectory=x\nRuntimeDirectory=x\nReadWriteDirectories=-/var/lib/x /proc/irq\n\
         ExecStart=/bin/x /var/lib/x unix:///var/run/x/s http://var/lib/x /dev/null",
        &[
            r#"["${data}", "unix:///tmp/s", "http://var/lib/x", "/dev/null"]"#,
            "!TODO",
            "=/proc/irq (it cannot",
        ],
    );
    check("ExecStart=/bin/x --sysfs=/sys /proc", &["set `host_sys`", "set `host_proc`", "!\nhost_"]);
}

#[test]
fn command_lines_mean_what_they_mean_to_systemd() {
    check("Environment=A=1\nExecStart=/bin/x $${A} ${A} \\; ';'", &[r#"["$${A}", "1", ";", ";"]"#, "!TODO"]);
    check("Environment=A=1\nExecStart=:/bin/x $A ${A}", &[r#"["$$A", "$${A}"]"#]);
    check("Environment=A=1 B=2\nUnsetEnvironment=A B=3\nExecStart=/bin/x $A $B", &[r#"["2"]"#, "!A = "]);
    check(
        "Environment=A=1 B=\\q C=3",
        &["A = \"1\"", "!C = ", "# TODO: Environment is not translated from `B="],
    );
    check("ExecStart=/bin/x $USER", &["# TODO: ExecStart uses $USER"]);
    check("ExecStart=/bin/sh -c 'exec x'", &["# TODO: /bin/sh is an interpreter"]);
    check("ExecStartPre=@-/bin/x x init\nExecStartPre=/bin/x a ; /bin/x b", &["![[prepare]]"]);
    check("ExecReload=+/bin/kill -s USR1 $MAINPID", &["signal = \"SIGUSR1\""]);
    check("Type=notify-reload\nType=\nReloadSignal=SIGUSR2", &["notify = true", "signal = \"SIGUSR2\""]);
    check("[Unit]\nRequires=x.socket", &["# TODO: Requires=x.socket"]);
    let large =
        format!("[Service]\nEnvironment=A={}\nExecStart=/bin/x {}", "a".repeat(999), "${A}".repeat(999));
    assert!(profile(&large, "x", 3002).expect_err("too large").what().contains("expands to more than"));
}

proptest! {
    // Each case drafts several profiles, and each draft is parsed a dozen times.
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// Only what a parser accepts is printed; anything else would be a failure of ours.
    #[test]
    fn any_text_is_refused_or_gives_a_profile(
        settings in prop::collection::vec((
            prop::sample::select(vec![
                "Type", "Environment", "ExecStartPre", "ExecReload", "StateDirectory", "ReadWritePaths",
                "ConfigurationDirectory", "LimitNOFILE", "MemoryMax", "TasksMax", "CPUQuota", "KillSignal",
                "RuntimeDirectory", "CapabilityBoundingSet", "EnvironmentFile",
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
        for key in ["Restart", "MemoryMax", "Environment", "WorkingDirectory=/etc/x", "Sockets", "Type=forking\nX"] {
            let unit = format!("[Service]\nExecStart=/bin/x\n{key}={before}ESCAPED=1{after}");
            let Ok(profile) = profile(&unit, "x", 3002) else { continue };
            let outside = profile.lines().find(|line| line.contains("ESCAPED") && !line.starts_with('#'));
            prop_assert!(outside.is_none_or(|line| key == "Environment" && line.contains(" = ")), "{}", profile);
        }
    }
}

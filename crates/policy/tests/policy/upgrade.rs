//! Profiles written for the earlier, looser defaults are told what has changed, and each suggested fix ends its finding.

use std::path::Path;

use orama_policy::{Finding, Sets, Severity, Source, lint, lint_with_upgrade_advice};
use orama_testing::releases::OLDEST;

/// A profile with `top` among its first fields, these sets, and `tables` at its end.
fn profile(top: &str, sets: &str, tables: &str) -> Source {
    let text = format!(
        "version = 1\nname = \"probe\"\nbinary = \"/opt/probe\"\nuser = {{ uid = 2001 }}\n{top}\n\
         [filesystem]\nwritable = [\"/data\"]\n[seccomp]\nmode = \"enforce\"\nsets = [{sets}]\n{tables}"
    );
    Source { file: "probe.toml".into(), bytes: text.into(), sets: Sets::builtin(), set: None }
}

fn server(top: &str, tables: &str) -> Source {
    profile(top, "\"base\", \"network\"", tables)
}

/// Only what the upgrade advice adds, sorted.
fn advice(source: Source) -> Vec<String> {
    let sources = [source];
    let ordinary = lint(&sources);
    assert!(ordinary.iter().all(|finding| finding.severity != Severity::Error), "{ordinary:?}");
    let added = lint_with_upgrade_advice(&sources).into_iter().filter(|finding| !ordinary.contains(finding));
    let mut added: Vec<String> = added.map(|it| format!("{} {}", it.severity.name(), it.code)).collect();
    added.sort();
    added
}

fn warnings(source: Source) -> Vec<String> {
    advice(source).iter().filter_map(|line| line.strip_prefix("warning ").map(str::to_owned)).collect()
}

const NONE: [&str; 0] = [];
const MESH_PORTS: &str = "[landlock]\ntcp_bind = [7000]\ntcp_connect = [7000]\n";

#[test]
fn a_server_hears_of_every_changed_default() {
    let all = ["note execve-removed", "warning firewall-closed", "warning nofile-lowered"];
    assert_eq!(advice(server("", "")), all);
    assert_eq!(advice(server("", "[rlimits]\nnofile = 8192\n")), all[..2]);
    assert_eq!(advice(server("", "[firewall]\n")), NONE);
    assert_eq!(advice(server("", "[firewall]\npublic_tcp = [80]\n")), NONE);
    assert_eq!(advice(server("firewall.outbound_tcp = true", "")), NONE);
    assert_eq!(advice(server("# [firewall]", "")), all);
}

#[test]
fn the_firewall_is_a_warning_unless_the_service_looks_confined_to_the_mesh() {
    let warns = |top: &str, tables: &str| warnings(server(top, tables)).contains(&"firewall-closed".into());
    assert!(!warns("arguments = [\"${wg_ip}:7000\", \"10.0.0.0/24\"]", MESH_PORTS));
    assert!(advice(server("", MESH_PORTS)).contains(&"note firewall-closed".into()));
    for address in ["0.0.0.0", "--listen=:7000", "[::]:7000", "http://0.0.0.0:7000/", "/ip4/0.0.0.0/tcp/7000"]
    {
        assert!(warns(&format!("arguments = [{address:?}]"), MESH_PORTS), "{address}");
        assert!(warns(&format!("environment.AT = {address:?}"), MESH_PORTS), "{address}");
    }
    assert!(warns("", "[landlock]\ntcp_bind = [7000]\n"));
    assert!(warns("", "[landlock]\ntcp_bind = [7000]\ntcp_connect = [443]\n"));
    assert!(warns("", "[landlock]\ntcp_bind = [80]\ntcp_connect = []\n"));
    let offline = ["note execve-removed", "note nofile-lowered"];
    assert_eq!(advice(profile("", "\"base\"", "")), offline);
    assert_eq!(advice(server("", "[namespaces]\nnet = true\n")), offline);
}

#[test]
fn a_service_that_starts_processes_must_decide_about_execve() {
    let rule = |kind: &str, call: &str, more: &str| {
        format!("[[seccomp.{kind}]]\nsyscalls = [\"{call}\"]\nwhy = \"x\"\n{more}")
    };
    for call in ["fork", "vfork", "clone"] {
        let forks = format!("[firewall]\n{}", rule("allow", call, ""));
        assert_eq!(advice(server("", &forks)), ["warning execve-removed"], "{call}");
        let adapted = advice(server("", &format!("{forks}[rlimits]\nnofile = 512\n")));
        assert_eq!(adapted.is_empty(), call != "vfork", "{call}");
        for decision in [rule("allow", "execve", ""), rule("deny", "execve", "errno = \"EPERM\"\n")] {
            assert_eq!(advice(server("", &format!("{forks}{decision}"))), NONE, "{call}");
        }
    }
}

#[test]
fn a_client_of_rqlite_needs_its_password() {
    let password = "[[file]]\npath = \"${data}/password\"\nsecret_of = \"rqlite\"\ntext = \"${secret}\"\n";
    for (top, tables) in [
        ("after = [\"rqlite\"]", ""),
        ("environment.DB = \"http://${wg_ip}:4001/db\"", ""),
        ("arguments = [\"rqlite.orama.internal:4001\"]", ""),
        ("", "[landlock]\ntcp_connect = [4001]\n"),
    ] {
        assert_eq!(
            advice(server(top, &format!("[firewall]\n{tables}"))),
            ["warning rqlite-password"],
            "{top}"
        );
        assert_eq!(advice(server(top, &format!("[firewall]\n{tables}{password}"))), NONE, "{top}");
    }
    assert_eq!(advice(server("arguments = [\"${wg_ip}:40010\"]", "[firewall]\n")), NONE);
}

fn findings_in(folder: &Path) -> Vec<Finding> {
    let files =
        std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
    let source = |path: std::path::PathBuf| Source {
        file: path.display().to_string(),
        bytes: std::fs::read(&path).unwrap(),
        sets: Sets::load(&folder.join("sets")),
        set: None,
    };
    let sources: Vec<Source> = files.map(source).collect();
    assert!(sources.len() >= 7, "{}", folder.display());
    lint_with_upgrade_advice(&sources)
}

#[test]
fn shipped_profiles_get_no_advice_and_those_of_the_previous_release_no_warning() {
    let mut shipped = findings_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../policies"));
    shipped.retain(|finding| finding.code != "errno");
    assert_eq!(shipped, []);
    let mut earlier = findings_in(&OLDEST.path("policies"));
    earlier.retain(|finding| finding.severity != Severity::Note);
    assert_eq!(earlier, []);
}

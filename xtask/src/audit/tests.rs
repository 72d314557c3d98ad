use super::*;

fn keys(findings: &Findings) -> Vec<String> {
    findings.keys().map(|(component, id)| format!("{component} {id}")).collect()
}

/// The problems when ipfs has the finding GO-1.
fn judged(component: &str, reason: &str, today: &str) -> Vec<String> {
    let text =
        format!("component = '{component}'\nids = ['GO-1']\nreason = '{reason}'\nexpires = 2027-03-01");
    let exception: Exception = toml::from_str(&text).unwrap();
    problems(&Findings::from([(("ipfs".into(), "GO-1".into()), "a flaw".into())]), &[exception], today)
}

#[test]
fn an_exception_holds_until_its_last_day_and_only_with_a_reason() {
    assert_eq!(judged("ipfs", "off", "2027-03-01"), [""; 0]);
    assert!(judged("ipfs", "off", "2027-03-02")[0].contains("GO-1 expired on 2027-03-01"));
    assert!(judged("ipfs", " ", "2027-03-01")[0].contains("GO-1 has no reason"));
}

#[test]
fn an_exception_for_another_component_is_not_needed_and_excuses_nothing() {
    let problems = judged("olric", "off", "2027-01-01");
    assert!(problems[0].starts_with("olric: the exception for GO-1 is not needed"), "{problems:?}");
    assert!(problems[1].starts_with("ipfs: GO-1: a flaw"), "{problems:?}");
}

#[test]
fn exceptions_are_in_one_readable_file() {
    let root = Workspace::find().unwrap().root;
    let exceptions: Exceptions = read_toml(&root.join(EXCEPTIONS)).unwrap();
    assert!(exceptions.exception.iter().all(|exception| !exception.ids.is_empty()));
    let deny: toml::Table = read_toml(&root.join("deny.toml")).unwrap();
    assert!(deny["advisories"].get("ignore").is_none(), "an exception in deny.toml would never expire");
}

#[test]
fn errors_of_cargo_deny_are_findings_only_if_it_finished() {
    let report = r#" Downloading crates ...
{"type":"diagnostic","fields":{"severity":"error","code":"vulnerability","advisory":{"id":"RUSTSEC-1"},"graphs":[{"Krate":{"name":"h2"}}]}}
{"type":"diagnostic","fields":{"severity":"error","code":"yanked","graphs":[{"Krate":{"name":"log"}}]}}
{"type":"diagnostic","fields":{"severity":"warning","code":"license-not-encountered"}}
{"type":"diagnostic","fields":{"severity":"warning","code":"index-failure","graphs":[{"Krate":{"name":"toml"}}]}}
"#;
    assert!(crates::findings(report).is_err());
    let finished = format!("{report}{}", r#"{"type":"summary","fields":{"bans":{"errors":0}}}"#);
    let found = crates::findings(&finished).unwrap();
    assert_eq!(keys(&found), ["deny.toml index-failure", "h2 RUSTSEC-1", "log yanked"]);
}

#[test]
fn go_findings_need_a_compiled_package_and_a_dated_database() {
    let report = r#"
{"config":{"db_last_modified":"2026-08-21T20:38:00Z","go_version":"go1.26.1"}}
{"osv":{"id":"GO-2","summary":"A panic"}}
{"finding":{"osv":"GO-1","trace":[{"module":"golang.org/x/net","version":"v0.1.0"}]}}
{"finding":{"osv":"GO-2","fixed_version":"v1.26.2","trace":[{"module":"stdlib","version":"v1.26.1","package":"net"}]}}"#;
    let (heading, found) = go::findings("ipfs", report).unwrap();
    assert_eq!(heading, "go1.26.1, database of 2026-08-21");
    assert_eq!(keys(&found), ["ipfs GO-2"]);
    assert_eq!(found.values().next().unwrap(), "A panic (net v1.26.1, fixed in v1.26.2)");
    for unusable in ["", &report.replace("2026-08-21", "0001-01-01"), &report[..report.len() - 1]] {
        assert!(go::findings("ipfs", unusable).is_err(), "{unusable}");
    }
}

#[test]
fn a_missing_database_fails_and_names_the_option() {
    let (workspace, scratch) = (Workspace::find().unwrap(), tempfile::tempdir().unwrap());
    let missing = scratch.path().join("missing").display().to_string();
    assert!(crates::scan(&workspace, &missing, scratch.path()).unwrap_err().ends_with("--rust-db"));
    assert!(go::scan(&workspace, &missing, scratch.path()).unwrap_err().ends_with("--go-db"));
}

#[test]
fn the_workflows_use_the_pinned_compilers() {
    let folder = Workspace::find().unwrap().root.join(".github/workflows");
    for name in ["audit.yml", "release.yml", "test.yml"] {
        let text = fs::read_to_string(folder.join(name)).unwrap();
        for pin in [format!("rust:{}-", xtask::RUST), format!("go-version: \"{}\"", xtask::GO)] {
            assert!(text.contains(&pin), "{name} lacks {pin}");
        }
    }
}

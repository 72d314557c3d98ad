//! Export and import programs run in the service's sandbox without disturbing it, and count only if they complete.

use std::io::{Error, Result};
use std::os::fd::AsFd;
use std::path::PathBuf;

use orama_sandbox::{GoOn, Oversight, Preparation, Variables, Watcher};

use crate::rig::{Rig, cgroup_base};

const GO_ON: GoOn<'static> = &|| Ok(());

/// Gives the rig a profile whose export and import are the probe with these arguments.
fn run<T>(
    rig: &mut Rig,
    (arguments, more): (&[&str], &str),
    go_on: GoOn<'_>,
    work: impl FnOnce(Preparation<'_>, Oversight<'_>) -> Result<T>,
) -> Result<T> {
    let probe = rig.folder.join("probe").display().to_string();
    let command = [&[probe.as_str()], arguments].concat();
    rig.sections =
        format!("[backup]\nformat = 'programs'\nexport = {command:?}\nimport = {command:?}\n{more}");
    let variables = Variables { node_id: "node-7".into(), wg_ip: [10, 0, 0, 7].into(), joins: None };
    let (policy, base, watcher) = (rig.policy(&["sleep"]), cgroup_base(), Watcher::start(drop)?);
    let log = crate::null();
    let result =
        work(Preparation::new(&policy, &variables).base(&base), Oversight::new(&watcher, log.as_fd(), go_on));
    let is_left = |name: String| name.starts_with(&format!("{}.", rig.name()));
    assert!(!base.read_dir()?.flatten().any(|cgroup| is_left(cgroup.file_name().display().to_string())));
    result
}

fn export(rig: &mut Rig, profile: (&[&str], &str), go_on: GoOn<'_>) -> Result<String> {
    let mut output = Vec::new();
    run(rig, profile, go_on, |preparation, oversight| preparation.export(oversight, &mut output))?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}

/// Returns the new data folder.
fn import(rig: &mut Rig, profile: (&[&str], &str), mut input: &[u8]) -> Result<PathBuf> {
    let scratch = tempfile::tempdir_in(&rig.folder)?.keep();
    run(rig, profile, GO_ON, |preparation, oversight| preparation.import(oversight, &scratch, &mut input))?;
    Ok(scratch.join(rig.data().strip_prefix("/").expect("an absolute path")))
}

#[test]
fn an_export_sees_the_live_data_and_fails_unless_it_completes() {
    let mut rig = Rig::new();
    let service = rig.start(&["sleep"]);
    std::os::unix::fs::symlink("/dev/null", rig.data().join("rows")).expect("a link");
    assert_eq!(export(&mut rig, (&["look", "."], ""), GO_ON).expect("an export"), ". ok 1\n");
    let cancelled: GoOn<'_> = &|| Err(Error::other("it was cancelled"));
    for (arguments, more, go_on, expected) in [
        (&["exit", "3"][..], "", GO_ON, "failed with exit status: 3"),
        (&["exit", "0"], "", GO_ON, "wrote nothing"),
        (&["hardened-sleep"], "timeout_seconds = 1", GO_ON, "exceeded `timeout_seconds` (1)"),
        (&["hardened-sleep"], "", cancelled, "it was cancelled"),
    ] {
        let error = export(&mut rig, (arguments, more), go_on).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(service.running.try_wait().expect("its status").is_none(), "the service was killed too");
    service.running.kill_all().expect("kill");
    service.finish();
}

#[test]
fn an_import_builds_a_new_folder_from_the_whole_export() {
    let mut rig = Rig::new();
    rig.prepare(&["sleep"]);
    let steps = "[[prepare]]\narguments = ['write', 'once']\nunless_exists = '${data}/once'\n\
                 [[prepare]]\narguments = ['write', 'always']";
    let rows = Vec::from_iter((0..5_000_000_u32).map(|number| (number % 251) as u8));
    let folder = import(&mut rig, (&["store", "rows"], steps), &rows).expect("an import");
    assert!(std::fs::read(folder.join("rows")).expect("the rows") == rows);
    assert_eq!(["once", "always"].map(|name| folder.join(name).exists()), [true, false]);
    assert_eq!(rig.data().read_dir().expect("the live folder").count(), 0);

    let failing_step = "[[prepare]]\narguments = ['exit', '2']\nunless_exists = '${data}/once'";
    for (profile, input, expected) in [
        ((&["exit", "0"][..], ""), &rows[..], "before it had read the whole export"),
        ((&["exit", "0"], ""), &rows[..1], "before it had read the whole export"),
        ((&["exit", "1"], ""), &rows, "the import program failed"),
        ((&["store", "rows"], failing_step), &rows, "a prepare step failed"),
    ] {
        let error = import(&mut rig, profile, input).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn an_import_cannot_reach_the_running_service() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("non-blocking");
    let (mut rig, address) = (Rig::new(), listener.local_addr().expect("its address").to_string());
    rig.prepare(&["sleep"]);
    rig.seccomp = "mode = \"enforce\"\nsets = [\"base\", \"files\", \"network\"]".into();
    let step = format!("[[prepare]]\narguments = ['connect', '{address}']\nunless_exists = '${{data}}/once'");
    import(&mut rig, (&["store", "rows"], &step), b"rows").expect("an import");
    assert!(listener.accept().is_err());
    export(&mut rig, (&["connect", &address], ""), GO_ON).expect("an export");
    assert!(listener.accept().is_ok());
}

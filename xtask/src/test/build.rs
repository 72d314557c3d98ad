//! Builds every test program that a run needs with one call of cargo: one after the other they would be built with other
//! features of the same crates each time.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;

use crate::workspace::{TestTarget, Workspace, cargo};

/// Test programs by their first source file: two packages may have tests of one name.
pub type Programs = BTreeMap<PathBuf, PathBuf>;

/// Builds as the user who called us, so that nothing in the target directory belongs to root.
pub fn programs(workspace: &Workspace, unit: bool, separate: &[TestTarget]) -> Result<Programs, String> {
    let mut command = cargo();
    command.current_dir(&workspace.root).args(["test", "--workspace", "--no-run"]);
    command.args(["--message-format", "json-render-diagnostics"]);
    if unit {
        // Not `--tests`: with that, cargo forgets those that are named.
        command.args(["--lib", "--bins"]);
        command.args(workspace.tests(true).iter().flat_map(|target| ["--test", &target.name]));
    }
    for target in separate {
        command.args(["--test", &target.name]);
    }
    if separate.iter().any(|target| target.package == "orama-dev") {
        // It runs `orama` and `vault-guardian`, and cargo builds a package's programs only for that package's tests.
        command.args(["--test", "cli", "--test", "http"]);
    }
    let output = command
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| format!("cannot start cargo: {error}"))?;
    if !output.status.success() {
        return Err("does not build, so no test ran".into());
    }
    let programs = executables(&String::from_utf8_lossy(&output.stdout));
    match separate.iter().find(|target| !programs.contains_key(&target.source)) {
        Some(missing) => Err(format!("cargo named no program for {}", missing.name)),
        None => Ok(programs),
    }
}

fn executables(messages: &str) -> Programs {
    let program = |line: &str| {
        let message: serde_json::Value = serde_json::from_str(line).ok()?;
        let target = message.get("target")?;
        target.get("kind")?.as_array()?.iter().find(|kind| *kind == "test")?;
        Some((target.get("src_path")?.as_str()?.into(), message.get("executable")?.as_str()?.into()))
    };
    messages.lines().filter_map(program).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found_among_the_messages() {
        let messages = r#"
{"reason":"compiler-artifact","target":{"kind":["lib"],"src_path":"/a/x.rs"},"executable":null}
{"reason":"compiler-artifact","target":{"kind":["test"],"src_path":"/a/x.rs"},"executable":"/t/x-1"}
{"reason":"compiler-artifact","target":{"kind":["test"],"src_path":"/b/x.rs"},"executable":"/t/x-2"}
{"reason":"compiler-artifact","target":{"kind":["bin"],"src_path":"/a/tool.rs"},"executable":"/t/tool-3"}
{"reason":"build-finished","success":true}"#;
        let expected = [("/a/x.rs", "/t/x-1"), ("/b/x.rs", "/t/x-2")];
        assert_eq!(executables(messages), expected.map(|(name, path)| (name.into(), path.into())).into());
    }
}

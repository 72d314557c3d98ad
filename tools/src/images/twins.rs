//! The profiles of the image `Twins`: each service, and a copy of it whose start fails.

use std::fs;
use std::path::Path;

use super::{ImagesError, write};

/// A failed service is tried again after its window. A twin could then take the ports of a service that is
/// restarting, so its window outlasts the scenario.
const RESTART: &str = "[restart]\nintensity = 1\nwindow_seconds = 3600";

pub(super) fn add(from: &Path, to: &Path) -> Result<(), ImagesError> {
    let failed = |source| ImagesError::File { path: from.to_owned(), source };
    for entry in fs::read_dir(from).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if let Some(name) = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".toml")) {
            let text = fs::read_to_string(&path).map_err(failed)?;
            write(&to.join(format!("{name}.toml")), &awaited_until_ready(&text))?;
            write(&to.join(format!("{name}-twin.toml")), &twin(name, &text))?;
        }
    }
    Ok(())
}

/// Its twin starts when the readiness timeout ends, and would take its ports if it were still starting then.
fn awaited_until_ready(profile: &str) -> String {
    let mut table = "";
    let line = |line| {
        table = if str::starts_with(line, '[') { line } else { table };
        let is_timeout = table == "[readiness]" && line.starts_with("timeout_seconds");
        if is_timeout { "timeout_seconds = 600" } else { line }
    };
    profile.lines().map(line).collect::<Vec<_>>().join("\n") + "\n"
}

/// The profile under another name, uid and data folder, started after the real one: a start that fails, because the
/// ports are taken, in the very sandbox of the service. It gives up after the second time.
pub(super) fn twin(name: &str, text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for line in text.lines() {
        lines.push(match line.split_once(" = ") {
            Some(("name", _)) => format!("name = \"{name}-twin\"\nafter = [\"{name}\"]"),
            Some(("after" | "intensity" | "window_seconds", _)) => continue,
            Some(("uid", uid)) => format!("uid = 1{uid}"),
            Some(("writable", _)) => format!("writable = [\"/opt/orama/.orama/data/{name}-twin\"]"),
            _ if line == "[restart]" => RESTART.into(),
            _ => line.to_owned(),
        });
    }
    if !text.contains("\n[restart]\n") {
        lines.push(RESTART.into());
    }
    lines.join("\n") + "\n"
}

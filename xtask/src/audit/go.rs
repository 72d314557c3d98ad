//! Runs govulncheck on each service's patched source, with its build tags and the pinned Go. An advisory is a finding when
//! a package that it names is compiled in, whether or not the flawed function is called: that errs on the safe side, and
//! takes seconds where a call graph takes minutes.

#[path = "../../../services/source.rs"]
mod source;

use std::fs;
use std::path::Path;
use std::process::Command;

use serde::Deserialize;
use serde_json::Value;
use xtask::workspace::Workspace;

use super::{Findings, cannot, output, pinned, read_toml};

/// From services/NAME.toml.
#[derive(Deserialize)]
struct Service {
    package: String,
    tags: String,
    #[serde(default)]
    cgo: bool,
}

pub(super) fn scan(workspace: &Workspace, database: &str, scratch: &Path) -> Result<Findings, String> {
    let unusable = |error: String| {
        format!(
            "cannot scan with the Go database at {database}: {error}: if it is missing, unpack \
             https://vuln.go.dev/vulndb.zip and name that folder with --go-db"
        )
    };
    let url = match database.contains("://") {
        true => database.to_owned(),
        false => file_url(&fs::canonicalize(database).map_err(|error| unusable(error.to_string()))?),
    };
    let (program, folder) = (pinned::GOVULNCHECK.ensure(workspace)?, workspace.root.join("services"));
    let mut all = Findings::new();
    for entry in fs::read_dir(&folder).map_err(cannot("read", &folder))? {
        let entry = entry.map_err(cannot("read", &folder))?;
        let file = entry.file_name();
        let Some(name) = file.to_str().and_then(|file| file.strip_suffix(".toml")) else { continue };
        let (service, module): (Service, _) = (read_toml(&entry.path())?, folder.join(name));
        let (patched, mode) =
            source::prepared(&module, &scratch.join(name)).map_err(cannot("patch", &module))?;
        let mut check = Command::new(&program);
        check.current_dir(patched).env("GOFLAGS", mode).env("GOVERSION", format!("go{}", xtask::GO));
        check.env("CGO_ENABLED", if service.cgo { "1" } else { "0" });
        check.args(["-format=json", "-scan=package", "-db", &url, "-tags", &service.tags, &service.package]);
        let report = output(&mut check).map_err(unusable)?;
        let (heading, found) = findings(name, &report).map_err(unusable)?;
        println!("{name}: {heading}");
        all.extend(found);
    }
    Ok(all)
}

fn file_url(folder: &Path) -> String {
    format!("file://{}", folder.display()).replace('%', "%25").replace('#', "%23").replace('?', "%3F")
}

/// What was compared with what, and the findings.
pub(super) fn findings(service: &str, report: &str) -> Result<(String, Findings), String> {
    let messages = serde_json::Deserializer::from_str(report).into_iter::<Value>();
    let messages: Vec<Value> =
        messages.collect::<Result<_, _>>().map_err(|error| format!("govulncheck wrote no JSON ({error})"))?;
    let (mut heading, mut findings) = (None, Findings::new());
    for message in &messages {
        let text = |pointer: &str| message.pointer(pointer).and_then(Value::as_str);
        // govulncheck takes any folder for a database, dates it to the year 1, and finds nothing in it.
        if let Some(date) = text("/config/db_last_modified").and_then(|time| time.get(..10))
            && !date.starts_with("0001")
        {
            heading = text("/config/go_version").map(|go| format!("{go}, database of {date}"));
        }
        if let (Some(id), Some(package)) = (text("/finding/osv"), text("/finding/trace/0/package")) {
            let advisory = messages.iter().find(|other| other["osv"]["id"] == id);
            let summary = advisory.and_then(|advisory| advisory["osv"]["summary"].as_str()).unwrap_or("");
            let version = text("/finding/trace/0/version").unwrap_or("");
            let fix = text("/finding/fixed_version").unwrap_or("no version");
            let description = format!("{summary} ({package} {version}, fixed in {fix})");
            findings.insert((service.to_owned(), id.to_owned()), description);
        }
    }
    Ok((heading.ok_or("it has no date in index/db.json")?, findings))
}

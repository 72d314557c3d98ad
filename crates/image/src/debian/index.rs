//! What Debian's maintained suites offer today. apt works in a folder of ours, without the machine's own sources, and
//! Debian's keyring decides what is genuine.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{APT_HELPER, DebianError, Entry, Package, Part, failed, series};
use crate::tool::{ToolError, run, tool};

/// Debian 13 has the second name. On Ubuntu, the package debian-archive-keyring must be installed.
const KEYRINGS: [&str; 2] =
    ["/usr/share/keyrings/debian-archive-keyring.gpg", "/usr/share/keyrings/debian-archive-keyring.pgp"];
/// The machine's hooks and its default release are meant for its own sources, and may fail on ours.
const APT_CONF: &str = "#clear APT::Update;\n#clear APT::Default-Release;\n";
/// Of equal versions the first is taken: the release keeps its files longest.
const SUITES: [&str; 3] = ["debian bookworm", "debian bookworm-updates", "debian-security bookworm-security"];

/// Fetches the indexes into `folder`, and gives every version of our packages.
pub fn read(folder: &Path) -> Result<Vec<Entry>, DebianError> {
    for name in ["state/lists/partial", "cache/archives/partial"] {
        fs::create_dir_all(folder.join(name)).map_err(failed(folder))?;
    }
    let folder = &folder.canonicalize().map_err(failed(folder))?;
    let keyring = KEYRINGS.iter().find(|path| Path::new(path).is_file()).ok_or(DebianError::NoKeyring)?;
    fs::write(folder.join("apt.conf"), APT_CONF).map_err(failed(folder))?;
    let source = |suite| {
        format!(
            "deb [arch=amd64 target=Packages signed-by={keyring}] \
             https://deb.debian.org/{suite} main non-free-firmware\n"
        )
    };
    fs::write(folder.join("sources.list"), SUITES.map(source).concat()).map_err(failed(folder))?;
    let ask = |command: &mut Command| run(command).map_err(DebianError::Index);
    // Without the option, apt succeeds with old lists when it reaches nothing.
    ask(apt_get(folder).args(["update", "--quiet", "--error-on=any"]))?;
    let lists = ask(apt_get(folder).args(["indextargets", "--format", "$(REPO_URI) $(FILENAME)"]))?;
    let mut entries = Vec::new();
    for (archive, file) in lists.lines().filter_map(|line| line.split_once(' ')) {
        entries.extend(parse(archive, &ask(tool(APT_HELPER).args(["cat-file", file]))?));
    }
    Ok(entries)
}

fn apt_get(folder: &Path) -> Command {
    let mut command = tool("apt-get");
    command.arg("--config-file").arg(folder.join("apt.conf"));
    for (option, path) in [
        ("Dir::Etc::sourcelist", folder.join("sources.list")),
        ("Dir::Etc::sourceparts", "/dev/null".into()),
        ("Dir::State", folder.join("state")),
        ("Dir::State::status", "/dev/null".into()),
        ("Dir::Cache", folder.join("cache")),
    ] {
        command.arg("-o").arg(format!("{option}={}", path.display()));
    }
    command.args(["-o", "Acquire::AllowInsecureRepositories=false"]);
    command
}

/// Our packages in a Packages file of the archive at this URL.
pub fn parse(archive: &str, text: &str) -> Vec<Entry> {
    let entry = |stanza: &str| {
        let field = |key: &str| stanza.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(": "));
        let name = field("Package")?;
        let wanted = series(name);
        Part::ALL.iter().find(|part| part.series().contains(&wanted))?;
        let (version, source) = (field("Version")?, field("Source").unwrap_or(name));
        // The source of a signed kernel has only signatures. Advisories name the one that it was built from.
        let source = field("Built-Using").filter(|_| source.starts_with("linux-signed")).unwrap_or(source);
        let mut source = source.split([' ', '(', '=', ')']).filter(|word| !word.is_empty());
        let package = Package {
            name: name.into(),
            version: version.into(),
            source: source.next()?.into(),
            source_version: source.next().filter(|own| *own != version).map(str::to_owned),
            sha256: field("SHA256")?.into(),
        };
        Some(Entry { package, url: format!("{archive}{}", field("Filename")?) })
    };
    text.split("\n\n").filter_map(entry).collect()
}

pub fn newest<'a>(offered: &'a [Entry], wanted: &str) -> Result<&'a Entry, DebianError> {
    let mut versions = offered.iter().filter(|entry| series(&entry.package.name) == wanted);
    let first = versions.next().ok_or_else(|| DebianError::NotOffered(wanted.into()))?;
    versions.try_fold(first, |best, entry| Ok(if is_newer(entry, best)? { entry } else { best }))
}

pub fn is_newer(one: &Entry, other: &Entry) -> Result<bool, DebianError> {
    match run(tool("dpkg").args(["--compare-versions", &one.package.version, "gt", &other.package.version])) {
        Err(ToolError::Failed { status, .. }) if status.code() == Some(1) => Ok(false),
        compared => compared.map(|_| true).map_err(DebianError::Index),
    }
}

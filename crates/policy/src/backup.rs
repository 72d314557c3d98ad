//! The `[backup]` section: how the gateway exports and imports a service's data. It names no host, as the
//! gateway always connects to the node's mesh address. A service without an export has its files copied.

mod programs;

use std::fmt;
use std::num::NonZeroU16;

use schemars::JsonSchema;
use serde::Deserialize;

pub(crate) use self::programs::RawPrograms;
pub use self::programs::{BackupPrograms, Command};
use crate::spanned::Spanned;

const PATH_LIMIT_BYTES: usize = 200;
/// The services of OramaOS that have data. Backups hold all of it that matters, with or without a section.
const OWN_SERVICES: [&str; 7] = ["coredns", "gateway", "ipfs", "ipfs-cluster", "olric", "registry", "rqlite"];

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(try_from = "Section")]
pub struct Backup {
    pub format: BackupFormat,
    /// 0 for [`BackupFormat::Files`].
    pub port: u16,
    pub content_port: Option<u16>,
    pub export: Option<String>,
    pub import: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum BackupFormat {
    /// A SQLite file, through rqlite's API.
    Rqlite,
    /// The pins of ipfs-cluster and kubo, and one CAR file for each.
    IpfsCluster,
    /// Whatever `export` returns and `import` accepts.
    Http,
    /// The data folder on each node, copied while the service is stopped.
    Files,
}

#[derive(Deserialize, JsonSchema)]
#[serde(try_from = "Section")]
#[schemars(rename = "Backup")]
pub(crate) struct RawBackup {
    pub backup: Backup,
    #[schemars(skip)]
    pub programs: Option<RawPrograms>,
}

impl std::ops::Deref for RawBackup {
    type Target = Backup;

    fn deref(&self) -> &Backup {
        &self.backup
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "BackupFormat")]
enum Format {
    /// A SQLite file, through rqlite's API.
    Rqlite,
    /// The pins of ipfs-cluster and kubo, and one CAR file for each.
    IpfsCluster,
    /// Whatever `export` returns and `import` accepts.
    Http,
    /// The data folder on each node, copied while the service is stopped.
    Files,
    /// What the program `export` writes while the service runs, and `import` reads into a new data folder.
    Programs,
}

#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a path, or a list of a program and its arguments")]
#[schemars(inline)]
enum Transfer {
    Path(String),
    Command(Vec<String>),
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Section {
    /// How the data is exported and imported.
    format: Format,
    /// Port of the service's HTTP API on the mesh address. The gateway logs in as `gateway`, with ${secret}.
    port: Option<NonZeroU16>,
    /// For ipfs-cluster: the port of kubo's RPC API.
    content_port: Option<NonZeroU16>,
    /// For http: the path from which a GET returns all data. For programs: the command that writes it to stdout.
    export: Option<Spanned<Transfer>>,
    /// For http: the path at which a POST replaces all data, atomically and on every node. For programs: the command that reads an export from stdin.
    import: Option<Spanned<Transfer>>,
    /// For programs: an export or import that takes longer is killed, and has failed. Default 21600.
    #[schemars(range(min = 1, max = 86_400))]
    timeout_seconds: Option<Spanned<i64>>,
}

impl crate::Policy {
    fn is_added(&self) -> bool {
        !OWN_SERVICES.contains(&self.name.as_str())
    }

    /// Whether its `[cluster]` table makes the instances one group.
    pub fn is_replicated(&self) -> bool {
        !self.cluster.join.is_empty() || self.cluster.membership.is_some()
    }

    /// Refuses to set aside the data of a service that has none, or whose data other nodes rely on.
    /// Such a service can still have a copy from an unfinished prepare step, which may be deleted.
    pub fn check_data_command(&self, only_deletes: bool) -> Result<(), &'static str> {
        if self.filesystem.writable.is_empty() {
            Err("it has no writable path")
        } else if !self.is_added() || (self.is_replicated() && !only_deletes) {
            Err("it is replicated or part of OramaOS; for a database, use `orama cluster rebuild`")
        } else {
            Ok(())
        }
    }

    /// Whether an added service keeps data that no backup holds, and its profile does not call it disposable.
    pub fn lacks_backup(&self) -> bool {
        let is_excused = self.0.is_disposable || !self.is_added();
        self.backup.is_none() && !self.filesystem.writable.is_empty() && !is_excused
    }
}

impl BackupFormat {
    pub fn name(self) -> &'static str {
        match self {
            Self::Rqlite => "rqlite",
            Self::IpfsCluster => "ipfs-cluster",
            Self::Http => "http",
            Self::Files => "files",
        }
    }
}

impl TryFrom<Section> for Backup {
    type Error = String;

    fn try_from(section: Section) -> Result<Self, String> {
        RawBackup::try_from(section).map(|raw| raw.backup)
    }
}

impl TryFrom<Section> for RawBackup {
    type Error = String;

    fn try_from(section: Section) -> Result<Self, String> {
        let Section { format, port, content_port, export, import, timeout_seconds } = section;
        let has_programs = format == Format::Programs;
        let format = match format {
            Format::Rqlite => BackupFormat::Rqlite,
            Format::IpfsCluster => BackupFormat::IpfsCluster,
            Format::Http => BackupFormat::Http,
            Format::Files | Format::Programs => BackupFormat::Files,
        };
        for (key, given, needed) in [
            ("port", port.is_some(), format != BackupFormat::Files),
            ("content_port", content_port.is_some(), format == BackupFormat::IpfsCluster),
            ("export", export.is_some(), format == BackupFormat::Http || has_programs),
            ("import", import.is_some(), format == BackupFormat::Http || has_programs),
            ("timeout_seconds", timeout_seconds.is_some() && !has_programs, false),
        ] {
            if given != needed {
                let verb = if needed { "needs" } else { "takes no" };
                let name = if has_programs { "programs" } else { format.name() };
                return Err(format!("[backup] with format \"{name}\" {verb} `{key}`"));
            }
        }
        let (port, content_port) = (port.map_or(0, NonZeroU16::get), content_port.map(NonZeroU16::get));
        let (mut backup, mut programs) =
            (Backup { format, port, content_port, export: None, import: None }, None);
        match export.zip(import) {
            Some((export, import)) if has_programs => {
                programs = Some(RawPrograms {
                    export: command(&export)?,
                    import: command(&import)?,
                    timeout_seconds,
                });
            }
            Some((export, import)) => {
                (backup.export, backup.import) = (Some(path(&export)?), Some(path(&import)?))
            }
            None => {}
        }
        Ok(Self { backup, programs })
    }
}

fn command(transfer: &Spanned<Transfer>) -> Result<Vec<Spanned<String>>, String> {
    match transfer.get_ref() {
        Transfer::Command(words) if !words.is_empty() => {
            Ok(words.iter().map(|word| transfer.with(word.clone())).collect())
        }
        _ => Err("[backup] export and import must each list a program and its arguments".into()),
    }
}

fn path(transfer: &Spanned<Transfer>) -> Result<String, String> {
    let is_plain = |path: &str| path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'$');
    match transfer.get_ref() {
        Transfer::Path(path) if path.starts_with('/') && path.len() <= PATH_LIMIT_BYTES && is_plain(path) => {
            Ok(path.clone())
        }
        _ => Err(format!(
            "[backup] export and import must be paths such as \"/export\", of at most {PATH_LIMIT_BYTES} \
             ASCII characters without spaces or variables"
        )),
    }
}

impl fmt::Display for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.format == BackupFormat::Files {
            return f.write_str("as files");
        }
        write!(f, "as {} on port {}", self.format.name(), self.port)?;
        if let Some(port) = self.content_port {
            write!(f, ", with content from port {port}")?;
        }
        if let (Some(export), Some(import)) = (&self.export, &self.import) {
            write!(f, ", by GET {export} and POST {import}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_format_takes_its_own_keys() {
        let parse = |text: &str| toml::from_str::<Backup>(&text.replace("; ", "\n"));
        let http = parse("format = 'http'; port = 80; export = '/a?b'; import = '/c'").unwrap();
        assert_eq!(http.to_string(), "as http on port 80, by GET /a?b and POST /c");
        for (text, error) in [
            ("format = 'ipfs-cluster'; port = 1", "needs `content_port`"),
            ("format = 'rqlite'; port = 1; export = '/'", "takes no `export`"),
            ("format = 'http'; port = 1; export = '/'", "needs `import`"),
            ("format = 'http'; port = 1; export = 'http://${wg_ip}/'; import = '/'", "must be paths"),
            ("format = 'http'; port = 1; export = '/a b'; import = '/'", "must be paths"),
            ("format = 'rqlite'", "needs `port`"),
            ("format = 'files'; port = 1", "takes no `port`"),
            ("format = 'rqlite'; port = 0", "nonzero"),
            ("format = 'sqlite'; port = 1", "unknown variant"),
        ] {
            let found = parse(text).unwrap_err().to_string();
            assert!(found.contains(error), "{text}: {found}");
        }
    }

    #[test]
    fn only_an_added_service_with_data_that_is_not_disposable_lacks_a_backup() {
        for (name, rest, lacks) in [
            ("a", "filesystem.writable = ['/data/a']", true),
            ("a", "filesystem = { writable = ['/data/a'], disposable = true }", false),
            ("a", "filesystem.writable = ['/data/a']\nbackup.format = 'files'", false),
            ("a", "", false),
            ("olric", "filesystem.writable = ['/data/a']", false),
        ] {
            let text = format!(
                "version = 1\nname = '{name}'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'audit'\n{rest}"
            );
            let source = crate::Source {
                file: "a".into(),
                bytes: text.into(),
                sets: crate::Sets::builtin(),
                set: None,
            };
            let codes = Vec::from_iter(crate::lint(&[source]).into_iter().map(|finding| finding.code));
            assert!(
                codes.contains(&"no-backup") == lacks && !codes.contains(&"invalid"),
                "{rest}: {codes:?}"
            );
        }
    }

    #[test]
    fn files_are_one_folder_that_no_other_node_shares() {
        let is_valid = |rest: &str| {
            let head = "version = 1\nname = 'a'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'audit'";
            let text = format!("{head}\nbackup = {{ format = 'files' }}\n{rest}");
            crate::Policy::parse("a.toml", &text, &crate::Sets::builtin()).is_ok()
        };
        assert!(is_valid("filesystem.writable = ['/data/a']"));
        assert!(!is_valid("") && !is_valid("filesystem.writable = ['/data/a', '/data/b']"));
        assert!(!is_valid("filesystem.writable = ['/data/a']\ncluster.join = ['--join']"));
    }
}

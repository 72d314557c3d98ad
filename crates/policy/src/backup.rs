//! The `[backup]` section: how the gateway exports and imports a service's data. It names ports and paths only, as
//! the gateway always connects to the node's mesh address. A service without an export has its files copied.

use std::fmt;
use std::num::NonZeroU16;

use schemars::JsonSchema;
use serde::Deserialize;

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
#[serde(deny_unknown_fields)]
struct Section {
    /// How the data is exported and imported.
    format: BackupFormat,
    /// Port of the service's HTTP API on the mesh address. The gateway logs in as `gateway`, with ${secret}.
    port: Option<NonZeroU16>,
    /// For ipfs-cluster: the port of kubo's RPC API.
    content_port: Option<NonZeroU16>,
    /// For http: the path from which a GET returns all data.
    export: Option<String>,
    /// For http: the path at which a POST replaces all data, atomically and on every node.
    import: Option<String>,
}

impl crate::Policy {
    fn is_added(&self) -> bool {
        !OWN_SERVICES.contains(&self.name.as_str())
    }

    /// Whether its `[cluster]` table makes the instances one group.
    pub fn is_replicated(&self) -> bool {
        !self.cluster.join.is_empty() || self.cluster.membership.is_some()
    }

    /// Whether each instance has data that matters, and that no other instance has.
    pub fn has_unshared_data(&self) -> bool {
        self.backup.as_ref().is_some_and(|it| it.format == BackupFormat::Files) && !self.is_replicated()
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
        let is_excused = self.1.is_disposable || !self.is_added();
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

    fn try_from(Section { format, port, content_port, export, import }: Section) -> Result<Self, String> {
        for (key, given, needed) in [
            ("port", port.is_some(), format != BackupFormat::Files),
            ("content_port", content_port.is_some(), format == BackupFormat::IpfsCluster),
            ("export", export.is_some(), format == BackupFormat::Http),
            ("import", import.is_some(), format == BackupFormat::Http),
        ] {
            if given != needed {
                let verb = if needed { "needs" } else { "takes no" };
                return Err(format!("[backup] with format \"{}\" {verb} `{key}`", format.name()));
            }
        }
        let is_path = |path: &String| {
            path.starts_with('/')
                && path.len() <= PATH_LIMIT_BYTES
                && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'$')
        };
        if !export.iter().chain(&import).all(is_path) {
            return Err(format!(
                "[backup] export and import must be paths such as \"/export\", of at most {PATH_LIMIT_BYTES} \
                 ASCII characters without spaces or variables"
            ));
        }
        Ok(Self {
            format,
            port: port.map_or(0, NonZeroU16::get),
            content_port: content_port.map(NonZeroU16::get),
            export,
            import,
        })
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

//! What `run` and `learn` give a service in place of a node: its variables, secrets, data folder and own root.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_container::Store;
use orama_policy::{Common, Entrypoint, Policy, Variables};
use tempfile::TempDir;

use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::{container, credentials};

/// Where a node mounts its data volume.
const VOLUME: &str = "/opt/orama/.orama";
/// Where a command without a path is looked for in an own root.
const PROGRAM_FOLDERS: [&str; 5] = ["/usr/local/bin", "/usr/bin", "/usr/sbin", "/bin", "/sbin"];

/// What a node would know and have, on this machine.
#[derive(Args)]
pub struct Place {
    /// Set a profile variable: wg_ip or node_id [default: wg_ip=127.0.0.1, node_id=local].
    #[arg(long = "set", value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Store the writable paths under this directory [default: a temporary one for those on a node's volume].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Take the value of ${credential.NAME} from this file. Repeatable.
    #[arg(long, value_name = "NAME=FILE")]
    credential: Vec<String>,
    /// The container image, for a profile whose [root] is one: a Docker or OCI archive or folder.
    #[arg(long, value_name = "IMAGE")]
    image: Option<PathBuf>,
    /// Run even if the profile's memory, process and CPU limits cannot be applied.
    #[arg(long)]
    without_limits: bool,
}

pub struct Site {
    pub variables: Variables,
    pub common: Common,
    /// Another program than the profile's, with its arguments.
    pub command: Option<(PathBuf, Vec<String>)>,
    pub root: Option<PathBuf>,
    /// How the image in `root` starts, if it is one.
    pub entrypoint: Option<Entrypoint>,
    pub data: Option<PathBuf>,
    pub without_limits: bool,
    _scratch: [Option<TempDir>; 2],
}

impl Place {
    /// `file` is that of the profile, and `words` are those after `--`.
    pub fn open(
        &self,
        policy: &Policy,
        file: &Path,
        words: &[String],
        output: &Output,
    ) -> Result<Site, Failure> {
        let (variables, common, scratch) = (self.variables()?, self.common(policy)?, self.scratch(policy)?);
        let (root, entrypoint, store) = match (&self.image, policy.is_deployed()) {
            (None, false) => (root_folder(policy, file)?, None, None),
            (Some(path), true) => {
                let (image, folder) = (container::read(path, output)?, temporary_folder("orama-image-")?);
                let store = Store::at(folder.path());
                image.install(&store, &|_, _| Ok(())).map_err(|error| {
                    Failure::new(Exit::Failed, format!("cannot unpack the image in /var/tmp: {error}"))
                })?;
                (Some(store.root(&image.id())), Some(image.entrypoint().clone()), Some(folder))
            }
            (_, is_deployed) => {
                let what =
                    format!("cannot run {}: --image and `image = true` in [root] go together", policy.name);
                return Err(Failure::new(Exit::Usage, what).next(if is_deployed {
                    "add --image IMAGE"
                } else {
                    "leave out --image"
                }));
            }
        };
        Ok(Site {
            variables,
            common,
            // The sandbox searches an image's own PATH.
            command: match words {
                [name, arguments @ ..] if entrypoint.is_some() => Some((name.into(), arguments.to_vec())),
                _ => command(words, root.as_deref())?,
            },
            root,
            entrypoint,
            data: self.data()?.or_else(|| Some(scratch.as_ref()?.path().into())),
            without_limits: self.without_limits,
            _scratch: [scratch, store],
        })
    }

    fn common(&self, policy: &Policy) -> Result<Common, Failure> {
        let wrong = |why: String| {
            Failure::new(Exit::Usage, why).next("give each credential as --credential NAME=FILE")
        };
        let values = credentials::read_pairs(&self.credential, false).map_err(wrong)?;
        // There are no other nodes, so the cluster secret protects nothing.
        let common = Common::new("orama policy run", Vec::new());
        common.with_credentials(policy, |name| Some(values.get(name)?.as_str())).map_err(wrong)
    }

    /// Makes a temporary folder in place of a node's volume. Data that already exists there stays in use.
    fn scratch(&self, policy: &Policy) -> Result<Option<TempDir>, Failure> {
        let paths = &policy.filesystem.writable;
        if self.data.is_some()
            || paths.is_empty()
            || paths.iter().any(|it| it.exists() || !it.starts_with(VOLUME))
        {
            return Ok(None);
        }
        temporary_folder("orama-run-").map(Some).map_err(|failure| failure.next("add --data DIR"))
    }

    /// The folder of `--data`, made if it is missing. The sandbox follows no symlink on the way to it.
    fn data(&self) -> Result<Option<PathBuf>, Failure> {
        let Some(folder) = &self.data else { return Ok(None) };
        let found = fs::create_dir_all(folder).and_then(|()| fs::canonicalize(folder));
        let failed =
            |error| Failure::new(Exit::Usage, format!("cannot use --data {}: {error}", folder.display()));
        found.map(Some).map_err(failed)
    }

    fn variables(&self) -> Result<Variables, Failure> {
        let mut variables =
            Variables { node_id: "local".to_owned(), wg_ip: [127, 0, 0, 1].into(), joins: None };
        for pair in &self.set {
            let wrong = |what: String| Failure::new(Exit::Usage, format!("cannot use --set {pair}: {what}"));
            match pair.split_once('=') {
                Some(("wg_ip", value)) => {
                    variables.wg_ip = value.parse().map_err(|_| wrong("not an IP address".to_owned()))?;
                }
                Some(("node_id", value)) => variables.node_id = value.to_owned(),
                Some((name, _)) => {
                    return Err(wrong(format!("unknown variable `{name}`; use wg_ip or node_id")));
                }
                None => return Err(wrong("expected NAME=VALUE".to_owned())),
            }
        }
        Ok(variables)
    }
}

fn temporary_folder(prefix: &str) -> Result<TempDir, Failure> {
    let made = fs::canonicalize("/var/tmp").and_then(|folder| TempDir::with_prefix_in(prefix, folder));
    made.map_err(|error| Failure::new(Exit::Failed, format!("cannot create a folder in /var/tmp: {error}")))
}

/// Finds the program of the words after `--`, in the service's own root if it has one.
fn command(words: &[String], root: Option<&Path>) -> Result<Option<(PathBuf, Vec<String>)>, Failure> {
    let [name, arguments @ ..] = words else { return Ok(None) };
    let in_root = |root| {
        let mut paths = PROGRAM_FOLDERS.iter().map(|folder| Path::new(folder).join(name));
        let found = paths.find(|path| orama_sandbox::locate_in_root(root, path).is_ok());
        found.ok_or_else(|| {
            Failure::new(Exit::Usage, format!("cannot run {name}: the root has no such program"))
        })
    };
    Ok(Some((root.map_or_else(|| find_program(name), in_root)?, arguments.to_vec())))
}

fn root_folder(policy: &Policy, file: &Path) -> Result<Option<PathBuf>, Failure> {
    let Some(relative) = policy.own_root().and_then(|root| root.source.folder()) else { return Ok(None) };
    let folder = file.with_file_name("").join(relative);
    fs::canonicalize(&folder).map(Some).map_err(|error| {
        Failure::new(Exit::Usage, format!("cannot open the root {}: {error}", folder.display()))
            .next("unpack it there, or correct `folder` in [root]")
    })
}

/// The program to start: an absolute path, one below here, or a name in PATH. Its folder is free of symlinks; its own
/// name is as given, because programs that are several at once look at what they were called.
fn find_program(name: &str) -> Result<PathBuf, Failure> {
    let given = Path::new(name);
    let candidates: Vec<PathBuf> = if name.contains('/') {
        vec![given.to_owned()]
    } else {
        let path = std::env::var_os("PATH").unwrap_or_default();
        std::env::split_paths(&path).map(|folder| folder.join(name)).collect()
    };
    let found = candidates.iter().filter(|candidate| candidate.is_file()).find_map(|candidate| {
        let folder = fs::canonicalize(candidate.parent()?).ok()?;
        Some(folder.join(candidate.file_name()?))
    });
    found.ok_or_else(|| Failure::new(Exit::Usage, format!("cannot run {name}: no such program")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_program_is_started_by_the_name_that_was_given() {
        let place = tempfile::tempdir().unwrap();
        let here = fs::canonicalize(place.path()).unwrap();
        fs::create_dir(here.join("bin")).unwrap();
        fs::write(here.join("bin/many"), "").unwrap();
        symlink("many", here.join("bin/server")).unwrap();
        symlink("bin", here.join("sbin")).unwrap();
        let found = |name: &str| find_program(here.join(name).to_str().unwrap());
        assert_eq!(found("sbin/server").unwrap(), here.join("bin/server"));
        for wrong in ["bin", "bin/absent", "absent/server"] {
            assert!(found(wrong).is_err(), "{wrong}");
        }
    }
}

//! Puts services into an unpacked root: for each profile its program, the files that it names and the shared libraries that
//! those need, and nothing else. The services of OramaOS and those of `--service` both come this way.

mod libraries;
mod own_root;
mod tree;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use orama_config::root::below;
use orama_policy::{Policy, Sets, is_interpreter};
use orama_release::make::SLOT_BYTES;

pub use self::tree::Tree;
use super::elf::{self, Elf};
use super::inputs::ServiceArguments;
use super::listing::{FILES, LIBRARY_FOLDER};
use super::manifest::sha256;
use super::{configuration, profiles, sbom};

pub const POLICIES: &str = "/etc/orama/policies";
const LOADER: &str = "/lib64/ld-linux-x86-64.so.2";
/// A node fills these when it runs.
const AT_RUN_TIME: [&str; 2] = ["/opt/orama/.orama", "/run"];
/// Mount points, and what the agent or the programs that it runs as root would read.
const RESERVED: [&str; 17] = [
    "/dev",
    "/etc/e2fsck.conf",
    "/etc/ld.so.cache",
    "/etc/ld.so.preload",
    "/etc/mke2fs.conf",
    "/etc/nsswitch.conf",
    POLICIES,
    "/etc/ssl",
    "/lib",
    "/lib64",
    "/opt/orama/.orama",
    "/proc",
    "/run",
    "/sys",
    "/tmp",
    "/usr/lib/ssl",
    "/var",
];

#[derive(Debug, thiserror::Error)]
pub enum ShipError {
    #[error("cannot ship {}: {why}", path.display())]
    Refused { path: PathBuf, why: String },
    #[error("cannot use a profile: {0}")]
    Profile(String),
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

impl ShipError {
    /// Whether the given files are at fault.
    pub fn is_usage(&self) -> bool {
        !matches!(self, Self::Write { .. })
    }
}

fn refused(path: &Path, why: impl Into<String>) -> ShipError {
    ShipError::Refused { path: path.into(), why: why.into() }
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> ShipError {
    move |source| ShipError::Read { path: path.into(), source }
}

fn unwritable(path: &Path) -> impl Fn(io::Error) -> ShipError {
    move |source| ShipError::Write { path: path.into(), source }
}

/// What has been added to a root.
#[derive(Debug, Default)]
pub struct Shipment {
    root: PathBuf,
    /// Files and folders, as absolute paths in the image.
    pub paths: BTreeSet<PathBuf>,
    /// The services of `--service`, and their entries for the SBOM.
    pub services: Vec<String>,
    pub components: BTreeSet<sbom::Component>,
    pub notes: Vec<String>,
    /// The files on this machine that were used.
    taken: BTreeSet<PathBuf>,
    bytes: u64,
}

impl Shipment {
    pub fn new(root: &Path) -> Self {
        Self { root: root.into(), ..Self::default() }
    }

    /// Adds the profiles of these folders with all that they need, and their users.
    pub fn add_folders(&mut self, arguments: &ServiceArguments) -> Result<(), ShipError> {
        for folder in &arguments.folders {
            self.add_folder(Tree(folder), arguments.libraries.as_deref().map(Tree))?;
        }
        self.write_accounts()
    }

    /// /etc/passwd and /etc/group, from the profiles in the root.
    pub fn write_accounts(&self) -> Result<(), ShipError> {
        let policies = self.at(POLICIES);
        let accounts = profiles::accounts(&policies).map_err(io::Error::other);
        let (passwd, group) = accounts.map_err(unreadable(&policies))?;
        for (path, text) in [(self.at("/etc/passwd"), passwd), (self.at("/etc/group"), group)] {
            fs::write(&path, text).and_then(|()| set_mode(&path, 0o644)).map_err(unwritable(&path))?;
        }
        Ok(())
    }

    fn add_folder(&mut self, tree: Tree<'_>, libraries: Option<Tree<'_>>) -> Result<(), ShipError> {
        for (name, file) in tree.toml_files(Path::new("sets"))? {
            self.give_way_to_set(&name)?;
            self.put_text(&Path::new(POLICIES).join("sets").join(name), &file)?;
        }
        let sets = Sets::load(&self.at(POLICIES).join("sets"));
        let mut profiles = Vec::new();
        for (_, file) in &tree.toml_files(Path::new(""))? {
            let text = orama_policy::read_bounded(file).map_err(|why| refused(file, why))?;
            let policy = Policy::parse(&file.display().to_string(), &text, &sets)
                .map_err(|error| ShipError::Profile(error.to_string()))?;
            profiles.push((policy, file.clone()));
        }
        let roots =
            profiles.iter().filter_map(|(policy, _)| Some(tree.0.join(policy.own_root()?.source.folder()?)));
        let files = tree.inspect(&Vec::from_iter(roots))?;
        for (policy, file) in &profiles {
            self.check_beside_others(policy, file)?;
            self.put_text(&Path::new(POLICIES).join(format!("{}.toml", policy.name)), file)?;
            for (name, path) in self.furnish(policy, tree, libraries)? {
                let digest = sha256(&self.at(&path)).map_err(unreadable(&path))?;
                let modules = sbom::go_modules(&self.at(&path)).map_err(unreadable(&path))?;
                self.components.insert(sbom::Component::file(&name, &digest));
                self.components.extend(modules);
            }
            self.services.push(policy.name.clone());
        }
        if profiles.is_empty() {
            return Err(refused(tree.0, "it has no profile; put NAME.toml at its top"));
        }
        self.components.extend(tree.debian_package());
        let unused = files.iter().filter(|file| !self.taken.contains(*file)).count();
        if unused > 0 {
            let folder = tree.0.display();
            self.notes.push(format!("{folder}: left out {unused} files that no profile names or needs"));
        }
        Ok(())
    }

    /// Users may have had sets of these names before the image did. Theirs applies, unless ours is in use.
    fn give_way_to_set(&self, file: &str) -> Result<(), ShipError> {
        let (name, folder) = (file.trim_end_matches(".toml"), self.at(POLICIES));
        let ours = folder.join("sets").join(file);
        if !["container", "daemon", "runtime", "workers"].contains(&name)
            || !ours.exists()
            || folder.join("sets").is_symlink()
        {
            return Ok(());
        }
        let policies = orama_policy::load_dir(&folder).map_err(unreadable(&folder))?.policies;
        let mut rules = policies.iter().flat_map(|policy| &policy.seccomp.allow);
        match rules.any(|rule| rule.origin.set.as_deref() == Some(name)) {
            true => Ok(()),
            false => fs::remove_file(&ours).map_err(unwritable(&ours)),
        }
    }

    /// A node gives a data folder to whichever service starts first, so sharing one could stop a service that ran before.
    fn check_beside_others(&self, policy: &Policy, file: &Path) -> Result<(), ShipError> {
        let folder = self.at(POLICIES);
        for other in orama_policy::load_dir(&folder).map_err(unreadable(&folder))?.policies {
            let is_shared = |path: &&PathBuf| {
                other.filesystem.writable.iter().any(|its| its.starts_with(path) || path.starts_with(its))
            };
            let why = if other.name == policy.name {
                "the image has a service of this name; rename it, or start from an image without it".into()
            } else if other.uid == policy.uid {
                format!("service {} has uid {}; choose another", other.name, other.uid)
            } else if let Some(taken) = policy.conflict(&other) {
                format!("service {} has {taken}; choose another, or share port 443 by [tls]", other.name)
            } else if let Some(path) = policy.filesystem.writable.iter().find(is_shared) {
                format!("{} overlaps the data of service {}; choose another", path.display(), other.name)
            } else {
                continue;
            };
            return Err(refused(file, why));
        }
        Ok(())
    }

    /// Copies what a profile needs out of `tree`. Returns its program and libraries, each by name and path in the image.
    pub fn furnish(
        &mut self,
        policy: &Policy,
        tree: Tree<'_>,
        libraries: Option<Tree<'_>>,
    ) -> Result<Vec<(String, PathBuf)>, ShipError> {
        if let Some(root) = policy.own_root() {
            self.put_named(policy, tree)?;
            return Ok(vec![(policy.name.clone(), self.put_own_root(policy, root, tree)?)]);
        }
        let mut code = vec![(policy.binary.clone(), self.put_program(policy, tree)?)];
        code.extend(self.put_named(policy, tree)?);
        let trees = Vec::from_iter([tree].into_iter().chain(libraries));
        let added = self.put_libraries(code, &policy.filesystem.libraries, &trees)?;
        let named = added.into_iter().map(|path| (profiles::program_name(&path), path));
        Ok(named.chain([(policy.name.clone(), policy.binary.clone())]).collect())
    }

    /// The paths of `[filesystem]`. Returns the plugins among them.
    pub fn put_named(&mut self, policy: &Policy, tree: Tree<'_>) -> Result<Vec<(PathBuf, Elf)>, ShipError> {
        let is_run_time = |path: &&PathBuf| AT_RUN_TIME.iter().any(|folder| path.starts_with(folder));
        let (name, filesystem, mut plugins) = (&policy.name, &policy.filesystem, Vec::new());
        if let Some(path) = filesystem.writable.iter().find(|path| !is_run_time(path)) {
            let why = format!("{name} cannot write to the read-only root; use /opt/orama/.orama/data/{name}");
            return Err(refused(path, why));
        }
        for path in filesystem.readable.iter().chain(&filesystem.libraries).filter(|path| !is_run_time(path))
        {
            let files = tree.files_below(path)?;
            if files.is_empty() && self.at(path).symlink_metadata().is_err() {
                let why =
                    format!("profile {name} names it, but there is no such file; supply it with --service");
                return Err(refused(path, why));
            }
            if self.at(path).is_symlink() {
                return Err(refused(
                    path,
                    format!("it is a link on nodes, which {name} may not name; leave it out"),
                ));
            }
            for (path, from) in files {
                self.put_file(&path, &from, 0o644)?;
                if filesystem.libraries.iter().any(|folder| path.starts_with(folder)) {
                    plugins.extend(read_elf(&from)?.map(|elf| (path, elf)));
                }
            }
        }
        Ok(plugins)
    }

    /// At its path in the tree, else at the top of the tree, else one that the image has.
    fn put_program(&mut self, policy: &Policy, tree: Tree<'_>) -> Result<Elf, ShipError> {
        let (path, name) = (&policy.binary, profiles::program_name(&policy.binary));
        let found = match tree.file(path)? {
            None => tree.file(Path::new(&name))?,
            found => found,
        };
        let is_program = |file: fs::Metadata| file.is_file() && file.permissions().mode() & 0o001 != 0;
        let in_image = Some(self.at(path)).filter(|file| file.symlink_metadata().is_ok_and(is_program));
        let Some(from) = found.clone().or(in_image) else {
            let why = format!("profile {} runs it, but it is missing; supply it with --service", policy.name);
            return Err(refused(path, why));
        };
        if is_interpreter(&name) || is_interpreter(&profiles::program_name(&from)) {
            return Err(refused(path, tree::INTERPRETER));
        }
        let elf = read_elf(&from)?.ok_or_else(|| {
            refused(path, "it is a script or no program, and nodes have no interpreter; name an ELF program")
        })?;
        if let Some(loader) = elf.interpreter.as_ref().filter(|loader| *loader != LOADER) {
            let why = format!("it needs the loader {loader}; link it statically, or against glibc");
            return Err(refused(path, why));
        }
        if found.is_some() {
            self.put_file(path, &from, 0o755)?;
        }
        Ok(elf)
    }

    fn at(&self, path: impl AsRef<Path>) -> PathBuf {
        below(&self.root, path.as_ref())
    }

    /// A file at a path that a profile chose.
    fn put_file(&mut self, path: &Path, from: &Path, mode: u32) -> Result<(), ShipError> {
        let is_os_file = FILES.iter().any(|file| path == Path::new("/").join(file));
        if is_os_file || RESERVED.iter().any(|reserved| path.starts_with(reserved)) {
            return Err(refused(path, "this place is reserved for the OS; move it, for example to /opt"));
        }
        // The loader looks below /usr/lib before it looks in /lib, also for the programs that run as root.
        let library = Path::new("/").join(LIBRARY_FOLDER).join(path.file_name().unwrap_or_default());
        let is_searched = path.starts_with("/usr/lib") || path.starts_with("/usr/lib64");
        if is_searched && self.at(&library).exists() && !self.paths.contains(&library) {
            return Err(refused(path, format!("it would hide the image's {}; remove it", library.display())));
        }
        self.copy(path, from, mode)
    }

    fn copy(&mut self, path: &Path, from: &Path, mode: u32) -> Result<(), ShipError> {
        let bytes = tree::plain_file(from)?.len();
        let to = self.place(path)?;
        self.taken.insert(from.into());
        if to.symlink_metadata().is_ok() {
            let is_same = self.paths.contains(path)
                && to.is_file()
                && sha256(&to).map_err(unreadable(&to))? == sha256(from).map_err(unreadable(from))?;
            if !is_same {
                return Err(replaces(path));
            }
            return if mode & 1 == 0 { Ok(()) } else { set_mode(&to, mode).map_err(unwritable(&to)) };
        }
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > SLOT_BYTES {
            return Err(refused(path, format!("the services exceed a slot's {} MiB", SLOT_BYTES >> 20)));
        }
        self.paths.insert(path.into());
        fs::copy(from, &to).and_then(|_| set_mode(&to, mode)).map_err(unwritable(&to))
    }

    /// A profile or a set, as UTF-8 with LF. A copy of one that the image has is accepted.
    fn put_text(&mut self, path: &Path, from: &Path) -> Result<(), ShipError> {
        let (text, to) = (configuration::text(from).map_err(unreadable(from))?, self.place(path)?);
        self.taken.insert(from.into());
        if to.symlink_metadata().is_ok() {
            return if fs::read(&to).is_ok_and(|there| there == text) { Ok(()) } else { Err(replaces(path)) };
        }
        self.paths.insert(path.into());
        fs::write(&to, text).and_then(|()| set_mode(&to, 0o644)).map_err(unwritable(&to))
    }

    /// Makes the folders above a path. None may be a link, which this machine would follow out of the root.
    fn place(&mut self, path: &Path) -> Result<PathBuf, ShipError> {
        if path.to_str().is_none_or(|text| text.contains(char::is_control)) {
            return Err(refused(Path::new(&format!("{path:?}")), "its name is not printable; rename it"));
        }
        for folder in Vec::from_iter(path.ancestors().skip(1)).into_iter().rev().skip(1) {
            let to = self.at(folder);
            match to.symlink_metadata() {
                Ok(there) if there.is_dir() => {}
                Ok(_) => return Err(replaces(folder)),
                Err(_) => {
                    fs::create_dir(&to).and_then(|()| set_mode(&to, 0o755)).map_err(unwritable(&to))?;
                    self.paths.insert(folder.into());
                }
            }
        }
        Ok(self.at(path))
    }
}

fn replaces(path: &Path) -> ShipError {
    refused(path, "it would replace a file of the image or of another service; move it")
}

pub fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
}

/// `None` for any other kind of file.
fn read_elf(path: &Path) -> Result<Option<Elf>, ShipError> {
    if !elf::is_elf(path).map_err(unreadable(path))? {
        return Ok(None);
    }
    match elf::read(path) {
        Ok(elf) if elf.is_x86_64 => Ok(Some(elf)),
        Ok(_) => Err(refused(path, "it is not for x86-64; use the amd64 build")),
        Err(error) => Err(refused(path, orama_failure::chain(&error))),
    }
}

#[cfg(test)]
pub(crate) mod tests;

//! The Debian packages of image/debian.lock: downloaded, checked against their hashes and unpacked, never installed.
//! A package that Debian has dropped is replaced by the newest of its series, unless the caller requires the lock.
//! Only such a caller asks Debian's snapshot service for the locked file.
//! Threads and processes share the cache: writers lock its folder, and whatever is finished gets its name last.
//! xtask includes this file too, so it uses only `tool` and xtask's dependencies.

#[path = "debian/index.rs"]
pub mod index;
#[path = "debian/snapshot.rs"]
mod snapshot;

use std::cell::OnceCell;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::tool::{ToolError, run, tool};

pub const LOCK: &str = "image/debian.lock";
/// For a folder without one, such as the one that the kernel's source is fetched into.
const BUILT_IN_LOCK: &str = include_str!("../../../image/debian.lock");

/// The generic flavour: the cloud one lacks e1000, e1000e and sym53c8xx. Each upload has a package name of its own.
const KERNEL: &str = "linux-image-6.12.*-amd64";

/// Downloads with this machine's proxy settings.
const APT_HELPER: &str = "/usr/lib/apt/apt-helper";

/// Packages that are unpacked together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Kernel,
    /// For Buildroot, and the test of its kernel configuration.
    KernelSource,
    Boot,
    /// Programs, libraries and certificates of the root file system.
    System,
    /// What static programs are compiled and linked against.
    Link,
    /// Microcode and device firmware, for the metal flavour.
    Firmware,
}

impl Part {
    pub const ALL: [Part; 6] =
        [Self::Kernel, Self::KernelSource, Self::Boot, Self::System, Self::Link, Self::Firmware];

    /// After a change, run `cargo xtask bump`.
    pub fn series(self) -> &'static [&'static str] {
        match self {
            Self::Kernel => &[KERNEL],
            Self::KernelSource => &["linux-source-6.12"],
            Self::Boot => &["grub-common", "grub-pc-bin", "systemd-boot-efi"],
            Self::System => &[
                "ca-certificates",
                "cryptsetup-bin",
                "e2fsprogs",
                "libargon2-1",
                "libblkid1",
                "libc6",
                "libcom-err2",
                "libcryptsetup12",
                "libdevmapper1.02.1",
                "libext2fs2",
                "libgcc-s1",
                "libjson-c5",
                "libpcre2-8-0",
                "libpopt0",
                "libselinux1",
                "libssl3",
                "libudev1",
                "libuuid1",
            ],
            // cgo links a dynamic program to probe the compiler.
            Self::Link => &["libc6", "libc6-dev", "libgcc-12-dev"],
            Self::Firmware => &["amd64-microcode", "firmware-misc-nonfree", "intel-microcode"],
        }
    }
}

/// The name that all versions of a package share.
pub fn series(name: &str) -> &str {
    let abi = KERNEL.split_once('*').and_then(|(start, end)| name.strip_prefix(start)?.strip_suffix(end));
    if abi.is_some_and(|abi| !abi.contains('-')) { KERNEL } else { name }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Package {
    pub(crate) name: String,
    pub(crate) version: String,
    /// The name of its source package, which advisories use.
    pub(crate) source: String,
    /// Of the .deb file.
    pub(crate) sha256: String,
    /// The version of the source package, if it differs from `version`.
    pub(crate) source_version: Option<String>,
}

/// A table of the lock.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Entry {
    #[serde(flatten)]
    pub package: Package,
    pub url: String,
}

impl Entry {
    /// buildroot-external reads these lines with awk.
    pub fn table(&self) -> String {
        let Self { package: Package { name, version, source, sha256, source_version }, url } = self;
        let fields =
            [("name", name), ("version", version), ("source", source), ("url", url), ("sha256", sha256)];
        let fields = fields.into_iter().chain(source_version.iter().map(|it| ("source_version", it)));
        fields.fold("\n[[package]]\n".into(), |text, (key, value)| format!("{text}{key} = {value:?}\n"))
    }

    pub fn file_name(&self) -> &str {
        self.url.rsplit('/').next().unwrap_or_default()
    }
}

fn parse(text: &str) -> io::Result<Vec<Entry>> {
    #[derive(Deserialize)]
    struct Lock {
        package: Vec<Entry>,
    }
    let entries = toml::from_str::<Lock>(text).map_err(io::Error::other)?.package;
    for entry in &entries {
        let Package { name, sha256, .. } = &entry.package;
        let is_hash = sha256.len() == 64 && sha256.bytes().all(|byte| byte.is_ascii_hexdigit());
        if !is_hash || !entry.url.ends_with(".deb") {
            return Err(io::Error::other(format!("{name} needs a SHA-256 and the URL of a .deb file")));
        }
    }
    Ok(entries)
}

#[derive(Debug, thiserror::Error)]
pub enum DebianError {
    #[error("cannot use {}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("cannot find {0} in {LOCK}: run `cargo xtask bump`")]
    NotLocked(&'static str),
    #[error("cannot download {url}")]
    Download { url: String, source: ToolError },
    #[error("cannot use {0}: its SHA-256 is not the expected one; check your proxy, or try again later")]
    Digest(String),
    #[error("cannot read Debian's signed indexes")]
    Index(#[source] ToolError),
    #[error("cannot find {0} in Debian's indexes: name its successor in crates/image/src/debian.rs")]
    NotOffered(String),
    #[error(
        "cannot download the locked {file}: {mirror}, and {snapshot}; try again later, run `cargo xtask bump`, or rebuild a published release with `cargo xtask dist --inputs FILE`"
    )]
    Dropped { file: String, mirror: String, snapshot: String },
    #[error(
        "cannot verify Debian's indexes: Debian's keyring is missing; run `sudo apt-get install debian-archive-keyring`"
    )]
    NoKeyring,
    #[error("cannot unpack Debian's packages")]
    Unpack(#[from] ToolError),
}

fn failed(path: &Path) -> impl Fn(io::Error) -> DebianError {
    move |source| DebianError::File { path: path.into(), source }
}

/// An unpacked part.
pub struct Unpacked {
    /// Named after the hashes of the packages, and never changed.
    pub root: PathBuf,
    pub packages: Vec<Package>,
    /// One for each package that is not the locked one.
    pub notes: Vec<String>,
}

/// A lock and the cache of its packages.
pub struct Debian {
    pub locked: Vec<Entry>,
    /// The packages are here, under Debian's file names.
    pub folder: PathBuf,
    /// What Debian's indexes list, read at the first need.
    pub(crate) offered: OnceCell<Vec<Entry>>,
    /// The URL of the snapshot service, unless it is turned off.
    pub(crate) snapshot: Option<String>,
}

impl Debian {
    pub fn open(workspace: &Path, cache: &Path) -> Result<Self, DebianError> {
        let path = workspace.join(LOCK);
        let locked = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => parse(BUILT_IN_LOCK),
            read => read.and_then(|text| parse(&text)),
        };
        Ok(Self {
            locked: locked.map_err(failed(&path))?,
            folder: cache.join("debian"),
            offered: OnceCell::new(),
            snapshot: snapshot::service(),
        })
    }

    /// Fails unless the cache then has the locked packages of these parts. [`Self::unpacked`] prefers those.
    pub fn require(&self, parts: &[Part]) -> Result<(), DebianError> {
        let _writing = self.exclusive()?;
        for part in parts {
            for entry in self.entries(*part)? {
                let mirror = match self.fetch(entry) {
                    Ok(true) => continue,
                    Ok(false) => "Debian no longer serves it".into(),
                    Err(error) => orama_failure::chain(&error),
                };
                snapshot::fetch(self, entry).map_err(|snapshot| DebianError::Dropped {
                    file: entry.file_name().into(),
                    mirror,
                    snapshot,
                })?;
            }
        }
        Ok(())
    }

    /// Needs neither the network nor write access if the cache has it.
    pub fn unpacked(&self, part: Part) -> Result<Unpacked, DebianError> {
        let locked = self.entries(part)?;
        let mut used = Vec::from_iter(locked.iter().map(|entry| self.remembered(entry)));
        if !self.root(part, &used).is_dir() {
            let _writing = self.exclusive()?;
            used = locked.iter().map(|entry| self.locked_or_newest(entry)).collect::<Result<_, _>>()?;
            self.unpack(part, &used)?;
        }
        let root = self.root(part, &used);
        Ok(Unpacked {
            root: root.canonicalize().map_err(failed(&root))?,
            notes: locked.iter().zip(&used).filter_map(|(locked, used)| note(locked, used)).collect(),
            packages: used.into_iter().map(|entry| entry.package).collect(),
        })
    }

    /// The first package of a part, as a file.
    pub fn packed(&self, part: Part) -> Result<PathBuf, DebianError> {
        let (_writing, locked) = (self.exclusive()?, self.entries(part)?[0]);
        Ok(self.file(&self.locked_or_newest(locked)?))
    }

    /// Keeps other writers out until the result is dropped.
    pub fn exclusive(&self) -> Result<File, DebianError> {
        let folder = fs::create_dir_all(&self.folder).and_then(|()| File::open(&self.folder));
        folder.and_then(|folder| folder.lock().map(|()| folder)).map_err(failed(&self.folder))
    }

    /// Every version of our packages in Debian's indexes. The caller holds [`Self::exclusive`].
    pub fn offered(&self) -> Result<&[Entry], DebianError> {
        if let Some(entries) = self.offered.get() {
            return Ok(entries);
        }
        let entries = index::read(&self.folder.join("apt"))?;
        Ok(self.offered.get_or_init(|| entries))
    }

    fn entries(&self, part: Part) -> Result<Vec<&Entry>, DebianError> {
        let find = |name: &str| self.locked.iter().find(|entry| series(&entry.package.name) == name);
        part.series().iter().map(|&name| find(name).ok_or(DebianError::NotLocked(name))).collect()
    }

    fn file(&self, entry: &Entry) -> PathBuf {
        self.folder.join(entry.file_name())
    }

    fn root(&self, part: Part, entries: &[Entry]) -> PathBuf {
        let number = |entry: &Entry| u128::from_str_radix(entry.package.sha256.get(..32)?, 16).ok();
        let sum = entries.iter().filter_map(number).fold(0, u128::wrapping_add);
        self.folder.join(format!("{part:?}-{sum:032x}").to_lowercase())
    }

    /// What stood in for a package the last time, unless the cache has the package itself.
    fn remembered(&self, locked: &Entry) -> Entry {
        let file = self.file(locked);
        let text = fs::read_to_string(file.with_extension("instead")).ok().filter(|_| !file.is_file());
        text.and_then(|text| parse(&text).ok()?.pop()).unwrap_or_else(|| locked.clone())
    }

    fn locked_or_newest(&self, locked: &Entry) -> Result<Entry, DebianError> {
        if self.fetch(locked)? {
            return Ok(locked.clone());
        }
        let newest = index::newest(self.offered()?, series(&locked.package.name))?;
        self.download(&newest.url, newest)?;
        note(locked, newest).inspect(|note| eprintln!("warning: {note}"));
        // A reader that sees half of it waits for the folder's lock.
        let path = self.file(locked).with_extension("instead");
        fs::write(&path, newest.table()).map_err(failed(&path))?;
        Ok(newest.clone())
    }

    /// False if Debian has dropped it. Only the indexes decide that: a failed download is no reason for another version.
    fn fetch(&self, entry: &Entry) -> Result<bool, DebianError> {
        if self.download(&entry.url, entry).is_ok() {
            return Ok(true);
        }
        // A point release moves security updates to another URL.
        match self.offered()?.iter().find(|listed| listed.package.sha256 == entry.package.sha256) {
            Some(listed) => self.download(&listed.url, entry).map(|()| true),
            None => Ok(false),
        }
    }

    fn download(&self, url: &str, entry: &Entry) -> Result<(), DebianError> {
        let is_it = |path: &Path| {
            let sum = File::open(path).ok().and_then(|file| run(tool("sha256sum").stdin(file)).ok());
            sum.is_some_and(|sum| sum.split(' ').next() == Some(entry.package.sha256.as_str()))
        };
        let (file, fresh) = (self.file(entry), self.folder.join("download"));
        if is_it(&file) {
            return Ok(());
        }
        get(url, &fresh)?;
        if !is_it(&fresh) {
            return Err(DebianError::Digest(url.into()));
        }
        fs::rename(&fresh, &file).map_err(failed(&file))
    }

    /// No script of a package runs, so this does what they would.
    fn unpack(&self, part: Part, entries: &[Entry]) -> Result<(), DebianError> {
        let (root, fresh) = (self.root(part, entries), self.folder.join("unpacking"));
        if root.is_dir() {
            return Ok(());
        }
        if fresh.exists() {
            fs::remove_dir_all(&fresh).map_err(failed(&fresh))?;
        }
        for entry in entries {
            run(tool("dpkg-deb").arg("--extract").arg(self.file(entry)).arg(&fresh))?;
        }
        match part {
            Part::Kernel => index_modules(&fresh)?,
            Part::System => bundle_certificates(&fresh).map_err(failed(&fresh))?,
            Part::KernelSource | Part::Boot | Part::Link | Part::Firmware => {}
        }
        fs::rename(&fresh, &root).map_err(failed(&root))
    }
}

fn get(url: &str, to: &Path) -> Result<(), DebianError> {
    // apt would continue what is there.
    let _ = fs::remove_file(to);
    // A proxy cannot reach a server on this machine.
    run(tool(APT_HELPER).args(["-o", "Acquire::http::Proxy::127.0.0.1=DIRECT", "download-file", url]).arg(to))
        .map(drop)
        .map_err(|source| DebianError::Download { url: url.into(), source })
}

fn note(locked: &Entry, used: &Entry) -> Option<String> {
    (locked != used).then(|| {
        let (locked, used) = (locked.file_name(), used.file_name());
        format!("Debian no longer serves the locked {locked}, so {used} was used; `cargo xtask bump` updates the lock")
    })
}

/// Plain modules, and their modules.dep: the deltas of updates cannot see into compressed ones.
fn index_modules(root: &Path) -> Result<(), DebianError> {
    // A later package may have its modules below /usr, and this machine's depmod may look there.
    let (modules, merged) = (root.join("lib/modules"), root.join("usr/lib/modules"));
    fs::create_dir_all(root.join("lib"))
        .and_then(|()| fs::create_dir_all(root.join("usr/lib")))
        .and_then(|()| if merged.is_dir() { fs::rename(&merged, &modules) } else { Ok(()) })
        .and_then(|()| std::os::unix::fs::symlink("../../lib/modules", &merged))
        .map_err(failed(&modules))?;
    run(tool("find").arg(&modules).args(["-name", "*.ko.xz", "-exec", "xz", "--decompress", "{}", "+"]))?;
    for release in fs::read_dir(&modules).map_err(failed(&modules))? {
        run(tool("depmod").arg("-b").arg(root).arg(release.map_err(failed(&modules))?.file_name()))?;
    }
    Ok(())
}

/// As update-ca-certificates does by default: all of Mozilla's authorities, and no local ones.
fn bundle_certificates(root: &Path) -> io::Result<()> {
    let files = fs::read_dir(root.join("usr/share/ca-certificates/mozilla"))?;
    let mut paths = files.map(|file| Ok(file?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    let mut bundle = String::new();
    for path in paths {
        bundle += fs::read_to_string(path)?.trim_end();
        bundle.push('\n');
    }
    let folder = root.join("etc/ssl/certs");
    fs::create_dir_all(&folder).and_then(|()| fs::write(folder.join("ca-certificates.crt"), bundle))
}

//! `[root]`: a folder that is the service's `/`, and the fields of `[[prepare]]` that came with it.
//! The image builder and the sandbox both ask [`OwnRoot::hides`], so they agree on what the service sees.

use std::path::{Component, Path, PathBuf};

use schemars::JsonSchema;
use serde::Deserialize;

use crate::backup::RawPrograms;
use crate::error::Report;
use crate::fields::{bounded, number, shown_path};
use crate::spanned::Spanned;
use crate::{Policy, raw};

/// An image has each service's own root in a folder of the service's name below this one.
pub const ROOTS: &str = "/.roots";
/// The mask of a service whose profile sets none.
pub const DEFAULT_UMASK: u32 = 0o077;
/// Where a service finds the node's hosts file and resolver if it has a mount of its own in /run.
const MOVED_NAMES: &str = "/.names";
const RUN: &str = "/run";
const MOUNTS_MAX: usize = 16;
const DEFAULT_FOLDER: &str = "root";
/// The sandbox provides these, whatever the folder has there.
const PROVIDED: [&str; 9] =
    ["/dev", "/proc", RUN, "/sys", "/tmp", "/etc/group", "/etc/hosts", "/etc/passwd", "/etc/resolv.conf"];

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Root")]
pub(crate) struct RawRoot {
    /// The folder, relative to this file. Default "root".
    folder: Option<Spanned<String>>,
    /// Further programs that may be executed, or folders of them, by their paths in the root.
    #[serde(default)]
    #[schemars(length(max = 256), inner(regex(pattern = "^/.")))]
    programs: Vec<Spanned<String>>,
    /// Files and folders of the root that the service does not see, and that stay out of the image.
    #[serde(default)]
    #[schemars(length(max = 256), inner(regex(pattern = "^/.")))]
    omit: Vec<Spanned<String>>,
    /// The root is the image that `orama deploy` has sent. It also gives the command, the environment and the working
    /// directory, unless the profile does.
    image: Option<Spanned<bool>>,
    /// Lets it execute every file that it sees, also scripts and what it has written. Default false.
    #[serde(default)]
    execute_all: bool,
    /// Folders that are kept with its data, in ${data}/volumes. They begin with what the root has there. Without
    /// `writable` they imply that folder, `state = "one-copy"` and a backup of its files.
    #[serde(default)]
    #[schemars(length(max = 16), inner(regex(pattern = "^/.")))]
    pub(crate) volumes: Vec<Spanned<String>>,
    /// Folders in memory, each as large as /tmp. At every start they have what the root has there.
    #[serde(default)]
    #[schemars(length(max = 16), inner(regex(pattern = "^/.")))]
    temporary: Vec<Spanned<String>>,
    /// Default: that of the image, or else ${data}.
    #[schemars(regex(pattern = "^/"))]
    working_directory: Option<Spanned<String>>,
    /// The rights that its new files lack. Default 0o077.
    #[schemars(range(min = 0, max = 63))]
    umask: Option<Spanned<i64>>,
}

impl RawRoot {
    pub(crate) fn is_image(&self) -> bool {
        self.image.as_ref().is_some_and(|image| *image.get_ref())
    }

    /// Returns the volumes and the temporary folders. No two mounts of a service may lie within each other.
    fn mounts(&self, report: &mut Report<'_>, file: &raw::File) -> [Vec<PathBuf>; 2] {
        let provided =
            PROVIDED.into_iter().filter(|path| *path != RUN).chain([MOVED_NAMES]).map(PathBuf::from);
        let mut taken =
            Vec::from_iter(provided.chain(file.filesystem.writable.iter().map(|it| it.get_ref().into())));
        taken.extend(self.omit.iter().map(|it| it.get_ref().into()));
        let notifies = file.readiness.as_ref().is_some_and(|it| it.get_ref().notify.is_some());
        taken.extend(notifies.then(|| Path::new(RUN).join("notify")));
        // An unfinished step is undone only if it began in an empty folder.
        let mut results = file.prepare.iter().filter_map(|step| step.get_ref().unless_exists.as_ref());
        if let Some(text) = results.next().filter(|_| !self.volumes.is_empty()) {
            report.add(text.span(), "a service with `volumes` cannot have `unless_exists`");
        }
        [("volumes", &self.volumes), ("temporary", &self.temporary)].map(|(field, list)| {
            if let Some(extra) = list.get(MOUNTS_MAX) {
                report.add(extra.span(), format!("more than {MOUNTS_MAX} entries in `{field}`"));
            }
            let check = |text: &Spanned<String>| {
                let (errors, path) = (report.count(), shown_path(report, field, text));
                let other = taken.iter().find(|other| path.starts_with(other) || other.starts_with(&path));
                if let Some(other) = other.filter(|_| report.count() == errors) {
                    report.add(text.span(), format!("`{}` overlaps `{}`", path.display(), other.display()));
                }
                taken.push(path.clone());
                path
            };
            list.iter().take(MOUNTS_MAX).map(check).collect()
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnRoot {
    pub source: RootSource,
    /// What may be executed besides the binary and the programs of the steps.
    pub programs: Vec<PathBuf>,
    /// The paths of the folder that are omitted, or that the sandbox replaces.
    pub hidden: Vec<PathBuf>,
    pub executes_all: bool,
    pub volumes: Vec<PathBuf>,
    pub temporary: Vec<PathBuf>,
    pub working_directory: Option<PathBuf>,
    pub umask: u32,
}

/// Where the files of a service's own root come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RootSource {
    /// A folder that the image builder copies. The path is relative to the profile's file, on the author's machine.
    Folder(PathBuf),
    /// The image that `orama deploy` sends.
    Image,
}

/// What a `[[prepare]]` step has beyond [`crate::Prepare`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepOptions {
    pub program: PathBuf,
    /// The profile's files are written before this step.
    pub with_files: bool,
}

impl RootSource {
    pub fn folder(&self) -> Option<&Path> {
        match self {
            Self::Folder(folder) => Some(folder),
            Self::Image => None,
        }
    }
}

impl std::fmt::Display for RootSource {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Folder(folder) => write!(out, "the folder {}", folder.display()),
            Self::Image => out.write_str("a deployed image"),
        }
    }
}

impl OwnRoot {
    pub(crate) fn check(report: &mut Report<'_>, file: &raw::File) -> Option<Self> {
        let raw = file.root.as_ref()?;
        let folder = PathBuf::from(raw.folder.as_ref().map_or(DEFAULT_FOLDER, |text| text.get_ref()));
        let folder = PathBuf::from_iter(folder.components().filter(|part| *part != Component::CurDir));
        let is_below = folder.components().all(|part| matches!(part, Component::Normal(_)));
        if let Some(text) = raw.folder.as_ref().filter(|_| !is_below || folder.as_os_str().is_empty()) {
            report
                .add(text.span(), "`folder` must name a folder below that of the profile, such as \"root\"");
        }
        if let Some(text) = file.filesystem.readable.iter().chain(&file.filesystem.libraries).next() {
            let hint = "put the file into the root, all of which can be read".to_owned();
            report.add_with(text.span(), "a service with [root] sees no further file of the node", hint);
        }
        let mut paths = |field: &str, list: &[Spanned<String>]| -> Vec<PathBuf> {
            bounded(report, list, field).map(|text| shown_path(report, field, text)).collect()
        };
        let (programs, mut hidden) = (paths("programs", &raw.programs), paths("omit", &raw.omit));
        hidden.extend(PROVIDED.map(PathBuf::from));
        hidden.extend(file.filesystem.writable.iter().map(|path| PathBuf::from(path.get_ref())));
        let [volumes, temporary] = raw.mounts(report, file);
        hidden.extend(volumes.iter().chain(&temporary).cloned());
        if let Some(text) = raw.folder.as_ref().filter(|_| raw.is_image()) {
            report.add(text.span(), "a root is either a `folder` or an `image`");
        }
        if let Some(text) = raw.working_directory.as_ref().filter(|text| !text.get_ref().starts_with('/')) {
            report.add(text.span(), "`working_directory` must be absolute");
        }
        let mut root = Self {
            source: if raw.is_image() { RootSource::Image } else { RootSource::Folder(folder) },
            programs,
            hidden,
            executes_all: raw.execute_all,
            volumes,
            temporary,
            working_directory: raw.working_directory.as_ref().map(|text| text.get_ref().into()),
            umask: number(report, "umask", &raw.umask, 0..=0o077, DEFAULT_UMASK.into()) as u32,
        };
        root.hidden.extend(root.moved_names().map(PathBuf::from));
        let of_steps = file.prepare.iter().filter_map(|step| step.get_ref().program.as_ref());
        for text in raw.programs.iter().chain(of_steps).chain(RawPrograms::of(file)).chain(&file.binary) {
            if root.hides(Path::new(text.get_ref())) {
                report.add(text.span(), "this program lies in a path that is omitted, writable or replaced");
            }
        }
        Some(root)
    }

    /// Returns one sentence for each right that other services lack.
    pub(crate) fn grants(&self) -> Vec<String> {
        let volumes = self.volumes.iter().map(|path| format!("keeps {} with its data", path.display()));
        let temporary =
            self.temporary.iter().map(|path| format!("may write to {} until it exits", path.display()));
        let executes = self.executes_all.then(|| "may execute every file that it sees or writes".to_owned());
        let umask = (self.umask != DEFAULT_UMASK).then(|| format!("has the umask {:03o}", self.umask));
        volumes.chain(temporary).chain(executes).chain(umask).collect()
    }

    /// Returns the place of the node's name files, if a mount of the service might hide their usual one.
    pub fn moved_names(&self) -> Option<&'static Path> {
        self.volumes
            .iter()
            .chain(&self.temporary)
            .any(|path| path.starts_with(RUN))
            .then(|| MOVED_NAMES.as_ref())
    }

    /// Whether the service cannot see what the folder has at this absolute path.
    pub fn hides(&self, path: &Path) -> bool {
        self.hidden.iter().any(|hidden| path.starts_with(hidden))
    }
}

impl StepOptions {
    pub(crate) fn check(report: &mut Report<'_>, file: &raw::File) -> Vec<Self> {
        check_files_of_steps(report, file);
        let options = file.prepare.iter().map(|step| {
            let raw::Prepare { program, with_files, .. } = step.get_ref();
            if let Some(program) = program.as_ref().filter(|_| file.root.is_none()) {
                report
                    .add(program.span(), "`program` needs [root]: without it a service has only its binary");
            }
            if program.is_none() && file.binary.is_none() && file.root.is_some() {
                report.add(step.span(), "this step needs a `program`, as the profile has no `binary`");
            }
            let program = program.as_ref().map(|text| shown_path(report, "program", text));
            let binary = || file.binary.as_ref().map(|text| text.get_ref().into());
            Self { program: program.or_else(binary).unwrap_or_default(), with_files: *with_files }
        });
        options.collect()
    }
}

/// Files that are written early must not pass for a later step's result, or keep the first step that makes
/// data from beginning in an empty folder.
fn check_files_of_steps(report: &mut Report<'_>, file: &raw::File) {
    let (mut has_files, mut has_data) = (false, false);
    for step in file.prepare.iter().map(Spanned::get_ref) {
        if let Some(result) = step.unless_exists.as_ref().filter(|_| has_files)
            && (!has_data
                || file.file.iter().any(|it| Path::new(it.path.get_ref()).starts_with(result.get_ref())))
        {
            report.add(result.span(), "this step must come before the one that has `with_files`");
        }
        (has_files, has_data) = (has_files || step.with_files, has_data || step.unless_exists.is_some());
    }
}

impl Policy {
    pub fn own_root(&self) -> Option<&OwnRoot> {
        self.0.root.as_ref()
    }

    /// Whether its root is an image that `orama deploy` sends.
    pub fn is_deployed(&self) -> bool {
        self.own_root().is_some_and(|root| root.source == RootSource::Image)
    }

    /// Returns one entry for each step of `prepare`.
    pub fn step_options(&self) -> &[StepOptions] {
        &self.0.steps
    }

    /// The programs that the agent starts: the binary, and those of the steps, of `[backup]` and of the tasks. A deployed
    /// service looks for a task's program only when it runs.
    pub fn started_programs(&self) -> impl Iterator<Item = &PathBuf> {
        let of_backup = self.0.backup_programs.iter().flat_map(|it| [&it.export.program, &it.import.program]);
        let of_tasks = self.tasks().iter().filter(|_| !self.is_deployed()).map(|task| &task.command.program);
        let binary = Some(&self.binary).filter(|path| !path.as_os_str().is_empty());
        binary
            .into_iter()
            .chain(self.0.steps.iter().map(|step| &step.program))
            .chain(of_backup)
            .chain(of_tasks)
    }
}

//! `[root]`: a folder that is the service's `/`, and the fields of `[[prepare]]` that came with it.
//! The image builder and the sandbox both ask [`OwnRoot::hides`], so they agree on what the service sees.

use std::path::{Component, Path, PathBuf};

use schemars::JsonSchema;
use serde::Deserialize;

use crate::backup::RawPrograms;
use crate::error::Report;
use crate::fields::{bounded, shown_path};
use crate::spanned::Spanned;
use crate::{Policy, raw};

/// An image has each service's own root in a folder of the service's name below this one.
pub const ROOTS: &str = "/.roots";
const DEFAULT_FOLDER: &str = "root";
/// The sandbox provides these, whatever the folder has there.
const PROVIDED: [&str; 9] =
    ["/dev", "/proc", "/run", "/sys", "/tmp", "/etc/group", "/etc/hosts", "/etc/passwd", "/etc/resolv.conf"];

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
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnRoot {
    /// Relative to the profile's file, on the author's machine.
    pub folder: PathBuf,
    /// What may be executed besides the binary and the programs of the steps.
    pub programs: Vec<PathBuf>,
    /// The paths of the folder that are omitted, or that the sandbox replaces.
    pub hidden: Vec<PathBuf>,
}

/// What a `[[prepare]]` step has beyond [`crate::Prepare`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StepOptions {
    pub program: PathBuf,
    /// The profile's files are written before this step.
    pub with_files: bool,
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
        let root = Self { folder, programs, hidden };
        let of_steps = file.prepare.iter().filter_map(|step| step.get_ref().program.as_ref());
        for text in raw.programs.iter().chain(of_steps).chain(RawPrograms::of(file)).chain([&file.binary]) {
            if root.hides(Path::new(text.get_ref())) {
                report.add(text.span(), "this program lies in a path that is omitted, writable or replaced");
            }
        }
        Some(root)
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
            let program = program.as_ref().map(|text| shown_path(report, "program", text));
            Self { program: program.unwrap_or_else(|| file.binary.get_ref().into()), with_files: *with_files }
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
        self.1.root.as_ref()
    }

    /// Returns one entry for each step of `prepare`.
    pub fn step_options(&self) -> &[StepOptions] {
        &self.1.steps
    }

    /// The programs that the agent starts: the binary, those of the steps, and those of `[backup]`.
    pub fn started_programs(&self) -> impl Iterator<Item = &PathBuf> {
        let of_backup = self.1.backup_programs.iter().flat_map(|it| [&it.export.program, &it.import.program]);
        [&self.binary].into_iter().chain(self.1.steps.iter().map(|step| &step.program)).chain(of_backup)
    }
}

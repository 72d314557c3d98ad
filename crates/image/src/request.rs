//! One run of `orama image`: finds exported parts or a source tree, checks that this machine has the tools, and builds.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;

use super::disk::Format;
use super::inputs::{ImageArguments, ImageOptions};
use super::parts::{self, ExportError};
use super::workspace::{Folders, FoldersError};
use super::{Flavour, Image, ImageError, Parts, programs, tool};

/// The output folder outside a checkout.
pub(super) const OUT: &str = "oramaos-image";

/// `cargo install` links dynamically. The archive's static CLI must be the same wherever it was compiled.
#[cfg(not(target_feature = "crt-static"))]
const COMPILED_IN: &str = env!("CARGO_MANIFEST_DIR");
#[cfg(target_feature = "crt-static")]
const COMPILED_IN: &str = "";

#[derive(Args, Debug, Clone)]
pub struct Request {
    /// Build from these prebuilt parts [default: share/orama/parts of the release archive that this program is in]
    #[arg(long, value_name = "FOLDER", conflicts_with = "source")]
    parts: Option<PathBuf>,
    /// Compile from this source tree [default: the one around the current folder, or the one `cargo install --git` used]
    #[arg(long, value_name = "FOLDER")]
    source: Option<PathBuf>,
    /// Also write the parts of the image into this new folder, for --parts
    #[arg(long, value_name = "FOLDER", conflicts_with = "folders")]
    export_parts: Option<PathBuf>,
    /// For a release: fail unless Debian's packages are those of image/debian.lock, and Rust and Go the pinned versions
    #[arg(long)]
    locked: bool,
    #[command(flatten)]
    image: ImageArguments,
}

#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error(
        "cannot build an image: found neither prebuilt parts nor a source tree; unpack the release archive and pass \
         --parts with its folder share/orama/parts, or clone the OramaOS repository and pass --source with that folder"
    )]
    NoInputs,
    #[error("cannot find prebuilt parts in {}: pass the folder share/orama/parts of the release archive", .0.display())]
    NoParts(PathBuf),
    #[error("cannot find a source tree in {}: pass the top folder of a clone of the OramaOS repository", .0.display())]
    NoSource(PathBuf),
    #[error("cannot export parts to {}: it exists; name a new folder", .0.display())]
    Exists(PathBuf),
    #[error("cannot build an image: {missing} not installed; {next}")]
    Tools { missing: String, next: String },
    #[error(transparent)]
    Workspace(#[from] FoldersError),
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error("cannot export the parts")]
    Export(#[from] ExportError),
}

impl RequestError {
    /// Whether the command line, or a file that it names, is at fault.
    pub fn is_usage(&self) -> bool {
        match self {
            Self::NoInputs | Self::NoParts(_) | Self::NoSource(_) | Self::Exists(_) => true,
            Self::Image(ImageError::Ship(error)) => error.is_usage(),
            Self::Image(error) => matches!(error, ImageError::Inputs(_)),
            Self::Tools { .. } | Self::Workspace(_) | Self::Export(_) => false,
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Origin {
    Parts(PathBuf),
    /// The source tree around the current folder, with its own target folder.
    Checkout(PathBuf),
    /// A source tree elsewhere, into which nothing is written.
    Source(PathBuf),
}

/// Where to look when the command line names nothing.
struct Surroundings {
    current: PathBuf,
    program: PathBuf,
    /// The workspace that this program was compiled in.
    compiled_in: PathBuf,
    cargo_home: Option<PathBuf>,
}

impl Surroundings {
    fn of_this_process() -> Self {
        Self {
            current: std::env::current_dir().unwrap_or_default(),
            program: std::env::current_exe().unwrap_or_default(),
            compiled_in: Path::new(COMPILED_IN).ancestors().nth(2).unwrap_or("".as_ref()).into(),
            cargo_home: variable("CARGO_HOME").or_else(|| Some(variable("HOME")?.join(".cargo"))),
        }
    }

    fn origin(&self) -> Option<Origin> {
        let checkout = self.current.ancestors().find(|folder| is_source(folder));
        let archive = self.program.ancestors().nth(2).map(|prefix| prefix.join("share/orama/parts"));
        // Only the user's own cargo cache is trusted: on another machine, anybody may own the path of the build.
        let cache = self.cargo_home.as_ref().map(|home| home.join("git/checkouts"));
        let is_cached = cache.is_some_and(|cache| self.compiled_in.starts_with(cache));
        checkout
            .map(|folder| Origin::Checkout(folder.into()))
            .or_else(|| archive.filter(|folder| parts::are_in(folder)).map(Origin::Parts))
            .or_else(|| {
                (is_cached && is_source(&self.compiled_in)).then(|| Origin::Source(self.compiled_in.clone()))
            })
    }
}

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn is_source(folder: &Path) -> bool {
    ["Cargo.lock", "crates/image/Cargo.toml", "image/agent.toml"]
        .iter()
        .all(|name| folder.join(name).is_file())
}

impl Request {
    pub fn build(self) -> Result<Image, RequestError> {
        let (export_to, is_locked) = (self.export_parts.clone(), self.locked);
        if let Some(folder) = export_to.as_ref().filter(|folder| folder.exists()) {
            return Err(RequestError::Exists(folder.clone()));
        }
        let options = self.options(&Surroundings::of_this_process())?;
        // All before minutes of compiling.
        options.validate().map_err(ImageError::from)?;
        check_tools(&options, tool::exists)?;
        if is_locked {
            // Exported parts serve both flavours.
            let flavour = if export_to.is_some() { Flavour::Metal } else { options.flavour };
            programs::require_locked(&ImageOptions { flavour, ..options.clone() })
                .map_err(ImageError::from)?;
        }
        let prepared = Parts::prepare(&options)?;
        let image = super::build_from(&prepared, &options)?;
        if let Some(folder) = export_to {
            parts::export(&options, &prepared, &image, &folder)?;
        }
        Ok(image)
    }

    fn options(mut self, around: &Surroundings) -> Result<ImageOptions, RequestError> {
        let origin = match (self.parts, self.source) {
            (Some(folder), _) if !parts::are_in(&folder) => return Err(RequestError::NoParts(folder)),
            (_, Some(folder)) if !is_source(&folder) => return Err(RequestError::NoSource(folder)),
            (Some(folder), _) => Origin::Parts(around.current.join(folder)),
            (None, Some(folder)) => Origin::Source(around.current.join(folder)),
            (None, None) => around.origin().ok_or(RequestError::NoInputs)?,
        };
        let root = match origin {
            Origin::Checkout(folder) => {
                let Folders { root, target } = Folders::around(&folder)?;
                return Ok(self.image.options(&root, &target));
            }
            Origin::Parts(folder) => {
                self.image.prebuilt = parts::complete(self.image.prebuilt, &folder, self.image.flavour);
                folder
            }
            Origin::Source(folder) => folder,
        };
        let out = around.current.join(self.image.out.get_or_insert_with(|| OUT.into()));
        let cache = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")));
        Ok(self.image.options(&root, &cache.unwrap_or(out).join("orama/build")))
    }
}

/// Names all missing programs at once, with the Debian packages that have them.
fn check_tools(options: &ImageOptions, exists: impl Fn(&str) -> bool) -> Result<(), RequestError> {
    let compiles = options.prebuilt.system_root.is_none();
    let (fetches, signs) = (options.prebuilt.kernel.is_none(), options.secure_boot.is_some());
    let converts = options.formats.iter().any(|format| *format != Format::Raw);
    let tools = [
        (true, "objcopy", "binutils"),
        (true, "veritysetup", "cryptsetup-bin"),
        (true, "mkfs.vfat", "dosfstools"),
        (true, "fdisk", "fdisk"),
        (true, "mcopy", "mtools"),
        (true, "mksquashfs", "squashfs-tools"),
        (converts, "qemu-img", "qemu-utils"),
        (signs, "sbsign", "sbsigntool"),
        (signs, "sign-efi-sig-list", "efitools"),
        (signs, "openssl", "openssl"),
        (fetches, "depmod", "kmod"),
        (fetches, "xz", "xz-utils"),
        (compiles, "cc", "gcc"),
        (compiles && options.with_services, "patch", "patch"),
    ];
    let downloads = !options.debian_parts().is_empty();
    let others = [
        (downloads, "apt-get", "build on Debian 12, or pass --parts from the release archive"),
        (compiles && variable("CARGO").is_none(), "cargo", "install Rust from https://rustup.rs"),
        (compiles && options.with_services, "go", "install Go from https://go.dev/dl"),
    ];
    require(&tools, &others, exists)
}

/// Whether a program is needed, its name, and its Debian package or another way to get it.
type Need = (bool, &'static str, &'static str);

pub(super) fn require(
    tools: &[Need],
    others: &[Need],
    exists: impl Fn(&str) -> bool,
) -> Result<(), RequestError> {
    let lacking = tools.iter().filter(|(is_needed, program, _)| *is_needed && !exists(program));
    let (mut missing, packages): (Vec<_>, BTreeSet<_>) =
        lacking.map(|(_, program, package)| (*program, *package)).unzip();
    let packages = Vec::from_iter(packages).join(" ");
    let mut next = Vec::from_iter(
        (!missing.is_empty()).then(|| format!("on Debian, run `sudo apt-get install {packages}`")),
    );
    for &(is_needed, program, step) in others {
        if is_needed && !exists(program) {
            missing.push(program);
            next.push(step.into());
        }
    }
    match missing[..] {
        [] => Ok(()),
        [one] => Err(RequestError::Tools { missing: format!("{one} is"), next: next.join("; ") }),
        _ => {
            Err(RequestError::Tools { missing: format!("{} are", missing.join(", ")), next: next.join("; ") })
        }
    }
}

#[cfg(test)]
mod tests;

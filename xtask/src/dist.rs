//! `cargo xtask dist`: the release archive, laid out like /usr/local. The CLI makes its own man pages, completions and
//! the image; dist/ holds the files that are copied as they are. The same commit and host tools give the same bytes.
//! Beside the archive go the locked Debian packages, which Debian drops in time, and the versions of those tools.

mod pack;

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::build::TARGET;
use crate::debian::{Debian, Entry, Part};
use crate::workspace::{self, Workspace};
use crate::{images, kernel, toolchain};

const NAME: &str = concat!("oramaos-", env!("CARGO_PKG_VERSION"), "-x86_64-linux");
const INPUTS: &str = concat!("oramaos-", env!("CARGO_PKG_VERSION"), "-inputs.tar");
const TOOLS: &str = concat!("oramaos-", env!("CARGO_PKG_VERSION"), "-tools.txt");
const PARTS: &str = "share/orama/parts";
/// Shipped beside docs/, which the CLI's hints cite.
const DOCUMENTS: [&str; 6] =
    ["ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "LICENSE", "README.md", "SECURITY.md"];
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/orama"),
    ("zsh", "share/zsh/site-functions/_orama"),
    ("fish", "share/fish/vendor_completions.d/orama.fish"),
];

/// The packages of this machine, besides the kernel's compiler, whose versions can change the archive's bytes.
const HOST_TOOLS: &str = "binutils cryptsetup-bin dosfstools fdisk gzip kmod linux-libc-dev mtools qemu-utils squashfs-tools tar zlib1g libzstd1 zstd";
/// As buildroot-external/board/oramaos/post-image.sh passes them, below Buildroot's output folder.
const BUILDROOT_PARTS: [(&str, &str); 5] = [
    ("--system-root", "target"),
    ("--kernel", "images/bzImage"),
    ("--init", "images/orama-init"),
    ("--boot-loader", "images/systemd-boot"),
    ("--packages", "images/packages.txt"),
];

#[derive(clap::Args)]
pub struct Arguments {
    /// Ship this CLI instead of compiling one.
    #[arg(long, value_name = "FILE")]
    cli: Option<PathBuf>,
    /// Take the locked Debian packages from this inputs file of a published release.
    #[arg(long, value_name = "FILE")]
    inputs: Option<PathBuf>,
    /// Package the parts in this output folder of Buildroot, built from the same commit, into target/dist/buildroot.
    #[arg(long, value_name = "FOLDER", value_parser = buildroot_output)]
    buildroot: Option<PathBuf>,
    /// Further options for `orama image`.
    #[arg(last = true)]
    image: Vec<OsString>,
}

#[derive(Debug, thiserror::Error)]
pub enum DistError {
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot start {program}")]
    Start { program: String, source: io::Error },
    #[error("cannot make the archive: {0} failed; see its messages above")]
    Failed(String),
}

fn buildroot_output(text: &str) -> io::Result<PathBuf> {
    let folder = Path::new(text).canonicalize()?;
    match BUILDROOT_PARTS.iter().find(|(_, part)| !folder.join(part).exists()) {
        Some((_, part)) => {
            Err(io::Error::other(format!("it has no {part}; name the output of a finished build")))
        }
        None => Ok(folder),
    }
}

/// Whether the builder's arguments ask for a kernel other than ours, which has no drivers for real servers.
fn names_another_kernel(words: &[OsString]) -> bool {
    let words =
        Vec::from_iter(words.iter().filter_map(|word| word.to_str()).flat_map(|word| word.splitn(2, '=')));
    words.contains(&"--kernel") || words.windows(2).any(|pair| pair == ["--flavour", "metal"])
}

/// Returns the path of the archive.
pub fn build(workspace: &Workspace, arguments: &Arguments) -> Result<PathBuf, DistError> {
    let out = workspace.target.join(if arguments.buildroot.is_some() { "dist/buildroot" } else { "dist" });
    let (stage, image) = (out.join(NAME), out.join("image"));
    toolchain::check(&workspace.root, arguments.buildroot.is_none()).map_err(not_started)?;
    crate::setup::ensure_needs(&[crate::setup::Need::Kernel]).map_err(not_started)?;
    let tools = create(&out.join(TOOLS))?;
    let same_file = tools.try_clone().map_err(failed(&out.join(TOOLS)))?;
    let compiler = kernel::compiler_package().map_err(not_started)?;
    run(Command::new("dpkg-query").arg("--show").arg(compiler).args(HOST_TOOLS.split(' ')).stdout(tools))?;
    // Debian's GCC compiles only the kernel if PATH has another.
    run(Command::new("cc").arg("--version").env("LC_ALL", "C").stdout(same_file))?;
    let debian = locked_packages(workspace, arguments.inputs.as_deref())?;
    if !is_committed(&workspace.root) {
        eprintln!("warning: nobody can reproduce this archive: `git status` fails or shows changes");
    }
    let compiled = match &arguments.cli {
        Some(path) => path.clone(),
        None => compile_cli(workspace, &debian)?,
    };
    for folder in [&stage, &image].into_iter().filter(|folder| folder.exists()) {
        fs::remove_dir_all(folder).map_err(failed(folder))?;
    }
    let cli = stage.join("bin/orama");
    copy(&compiled, &cli)?;
    let mut builder = Command::new(&cli);
    builder
        .current_dir(&workspace.root)
        .args(["image", "--locked", "--format", "qcow2", "--out"])
        .arg(&image);
    if let Some(output) = &arguments.buildroot {
        for (option, part) in BUILDROOT_PARTS {
            builder.arg(option).arg(output.join(part));
        }
        // Its own tools, such as grub-mkimage.
        let (host, path) = (output.join("host"), std::env::var("PATH").unwrap_or_default());
        builder.env("PATH", format!("{0}/bin:{0}/sbin:{path}", host.display()));
    } else if !names_another_kernel(&arguments.image) {
        let kernel = kernel::build(workspace).map_err(not_started)?;
        builder.arg("--kernel").arg(kernel.image).arg("--packages").arg(kernel.packages);
    }
    run(builder.arg("--export-parts").arg(stage.join(PARTS)).args(&arguments.image))?;
    add_image(&image, &stage)?;
    for name in ["orama-gateway", "vault-guardian"] {
        copy(&stage.join(PARTS).join("root/opt/orama/bin").join(name), &stage.join("bin").join(name))?;
    }
    run(Command::new(&cli).arg("man").arg(stage.join("share/man/man1")))?;
    for (shell, path) in COMPLETIONS {
        run(Command::new(&cli).args(["completion", shell]).stdout(create(&stage.join(path))?))?;
    }
    add_fixed_files(&workspace.root, &stage)?;
    pack::files_of(&debian.folder, debian.locked.iter().map(Entry::file_name), &out.join(INPUTS))?;
    pack::archive(&out)
}

/// Untracked files of docs/ and dist/ would be shipped, and without git the image silently gets a fixed date.
fn is_committed(root: &Path) -> bool {
    let status = Command::new("git").current_dir(root).args(["status", "--porcelain"]).output();
    status.is_ok_and(|output| output.status.success() && output.stdout.is_empty())
}

fn not_started(error: impl std::error::Error + Send + Sync + 'static) -> DistError {
    DistError::Start { program: "the release build".into(), source: io::Error::other(error) }
}

/// All of them. Only files with the lock's names are taken from `inputs`, and checked like downloads.
fn locked_packages(workspace: &Workspace, inputs: Option<&Path>) -> Result<Debian, DistError> {
    let debian = Debian::open(&workspace.root, &images::cache(workspace)).map_err(not_started)?;
    if let Some(inputs) = inputs {
        let _writing = debian.exclusive().map_err(not_started)?;
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--force-local", "--no-same-owner", "--no-same-permissions", "--file"])
            .arg(inputs);
        run(tar
            .arg("--directory")
            .arg(&debian.folder)
            .arg("--")
            .args(debian.locked.iter().map(Entry::file_name)))?;
    }
    debian.require(&Part::ALL).map_err(not_started)?;
    Ok(debian)
}

/// Static, and on its own: compiled together with the image's programs, `orama dev` would turn on stand-ins in them.
fn compile_cli(workspace: &Workspace, debian: &Debian) -> Result<PathBuf, DistError> {
    let (sysroot, target) =
        (debian.unpacked(Part::Link).map_err(not_started)?.root, workspace.target.join("dist/build"));
    let mut cargo = workspace::cargo();
    cargo.envs(toolchain::cargo_variables(&workspace.root, &sysroot, &target).map_err(not_started)?);
    cargo.current_dir(&workspace.root);
    run(cargo.args(["build", "--release", "--locked", "--package", "orama", "--target", TARGET]))?;
    Ok(target.join(TARGET).join("release/orama"))
}

/// The disks and their descriptions. They are moved, because a copy would fill the holes of a raw disk.
fn add_image(image: &Path, stage: &Path) -> Result<(), DistError> {
    let to = stage.join("share/orama/image");
    fs::create_dir_all(&to).map_err(failed(&to))?;
    for entry in fs::read_dir(image).map_err(failed(&to))? {
        let name = entry.map_err(failed(&to))?.file_name().to_string_lossy().into_owned();
        if name.starts_with("oramaos-v") || name.ends_with(".json") {
            fs::rename(image.join(&name), to.join(&name)).map_err(failed(&to))?;
        }
    }
    Ok(())
}

fn add_fixed_files(root: &Path, stage: &Path) -> Result<(), DistError> {
    for name in files(&root.join("dist")).map_err(failed(stage))? {
        copy(&root.join("dist").join(&name), &stage.join(name))?;
    }
    let pages = files(&root.join("docs")).map_err(failed(stage))?;
    let pages = pages.into_iter().map(|page| Path::new("docs").join(page));
    for name in pages.chain(DOCUMENTS.map(PathBuf::from)) {
        copy(&root.join(&name), &stage.join("share/doc/orama").join(name))?;
    }
    Ok(())
}

/// All files below `folder`, relative to it and sorted.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = PathBuf::from(entry.file_name());
        if entry.file_type()?.is_dir() {
            found.extend(files(&entry.path())?.into_iter().map(|below| name.join(below)));
        } else {
            found.push(name);
        }
    }
    found.sort();
    Ok(found)
}

fn failed(path: &Path) -> impl Fn(io::Error) -> DistError {
    move |source| DistError::Write { path: path.into(), source }
}

fn create(path: &Path) -> Result<File, DistError> {
    fs::create_dir_all(path.with_file_name("")).and_then(|()| File::create(path)).map_err(failed(path))
}

fn copy(from: &Path, to: &Path) -> Result<(), DistError> {
    fs::create_dir_all(to.with_file_name("")).and_then(|()| fs::copy(from, to)).map(drop).map_err(failed(to))
}

fn run(command: &mut Command) -> Result<(), DistError> {
    let program = command.get_program().display().to_string();
    match command.stdin(Stdio::null()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err(DistError::Failed(program)),
        Err(source) => Err(DistError::Start { program, source }),
    }
}

#[cfg(test)]
mod tests;

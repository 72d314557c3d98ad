//! Compiles the kernel of buildroot-external from the locked source, for the archive and the images that stand for it. The same
//! source, configuration and tools give the same bytes, so the result is cached under their hash.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::debian::{Debian, Package, Part};
use crate::images;
use crate::setup::{self, Need};
use crate::tool::{ToolError, run, run_visibly, tool};
use crate::workspace::Workspace;

const CONFIGURATION: &str = "buildroot-external/board/oramaos/linux.config";
/// The packages of this machine, besides the compiler's, whose versions can change the kernel's bytes.
const TOOLS: [&str; 2] = ["binutils", "zstd"];
const VARIABLES: [&str; 6] = [
    "ARCH=x86_64",
    "KBUILD_BUILD_USER=orama",
    "KBUILD_BUILD_HOST=oramaos",
    "KBUILD_BUILD_VERSION=1",
    "KBUILD_BUILD_TIMESTAMP=1970-01-01",
    // As in buildroot-external/linux: zstd only stores the kernel, so that an update downloads what has changed.
    "ZSTD=zstd --no-compress-literals --zstd=strategy=1,targetLength=131072,hashLog=6,minMatch=7",
];

#[derive(Debug, thiserror::Error)]
#[error("cannot build the kernel")]
pub struct KernelError(#[source] Box<dyn std::error::Error + Send + Sync>);

/// The files for `--kernel` and `--packages` of `orama image`.
pub struct Kernel {
    pub image: PathBuf,
    pub packages: PathBuf,
}

pub fn build(workspace: &Workspace) -> Result<Kernel, KernelError> {
    cached(workspace).map_err(KernelError)
}

/// Whether this machine has built a kernel. It is the current one unless the lock or the configuration has changed since.
pub fn was_built(workspace: &Workspace) -> bool {
    let folders = fs::read_dir(images::cache(workspace).join("kernel"));
    folders.into_iter().flatten().flatten().any(|folder| folder.path().join("bzImage").is_file())
}

/// The package of the distribution's own GCC, such as `gcc-12`. It compiles the kernel even if `PATH` has another GCC.
pub(crate) fn compiler_package() -> Result<String, ToolError> {
    Ok(format!("gcc-{}", run(tool("/usr/bin/gcc").arg("-dumpversion"))?.trim()))
}

fn cached(workspace: &Workspace) -> Result<Kernel, Box<dyn std::error::Error + Send + Sync>> {
    setup::ensure_needs(&[Need::Kernel])?;
    let (debian, cache) =
        (Debian::open(&workspace.root, &images::cache(workspace))?, images::cache(workspace).join("kernel"));
    debian.require(&[Part::KernelSource])?;
    let is_source = |package: &&Package| Part::KernelSource.series().contains(&package.name.as_str());
    let source =
        debian.locked.iter().map(|entry| &entry.package).find(is_source).ok_or("the lock has no source")?;
    let listed = format!("{} {} {} {}\n", source.name, source.version, source.source, source.sha256);
    let configuration = fs::read_to_string(workspace.root.join(CONFIGURATION))?;
    let tools = run(tool("dpkg-query").arg("--show").arg(compiler_package()?).args(TOOLS))?;

    fs::create_dir_all(&cache)?;
    let building = fs::File::open(&cache)?;
    building.lock()?;
    let (inputs, work) = (cache.join("inputs"), cache.join("work"));
    fs::write(&inputs, [&*listed, &tools, &VARIABLES.join("\n"), &configuration].concat())?;
    let folder = cache.join(format!("{:.16}", run(tool("sha256sum").arg(&inputs))?));
    let kernel = Kernel { image: folder.join("bzImage"), packages: folder.join("packages") };
    if !kernel.image.is_file() {
        println!("kernel: compiling Linux {} (the first time takes minutes)", source.version);
        let tree = unpack(&debian.packed(Part::KernelSource)?, &work)?;
        fs::write(tree.join(".config"), configuration)?;
        run(make(&tree).arg("olddefconfig"))?;
        run_visibly(
            make(&tree).arg(format!("--jobs={}", std::thread::available_parallelism()?)).arg("bzImage"),
        )?;
        fs::create_dir_all(&folder)?;
        fs::write(&kernel.packages, listed)?;
        let compiled = tree.join("arch/x86/boot/bzImage");
        fs::File::open(&compiled)?.sync_all()?;
        fs::rename(compiled, &kernel.image)?;
        fs::remove_dir_all(&work)?;
    }
    Ok(kernel)
}

/// Returns the source tree, in a new folder `work`.
fn unpack(package: &Path, work: &Path) -> io::Result<PathBuf> {
    if work.exists() {
        fs::remove_dir_all(work)?;
    }
    let tree = work.join("linux");
    fs::create_dir_all(&tree)?;
    run(tool("dpkg").arg("--extract").args([package, work])).map_err(io::Error::other)?;
    let archive = work.join(format!("usr/src/{}.tar.xz", Part::KernelSource.series()[0]));
    let mut tar = tool("tar");
    tar.args(["--extract", "--no-same-owner", "--strip-components=1", "--file"])
        .arg(archive)
        .arg("--directory")
        .arg(&tree);
    run(&mut tar).map(|_| tree).map_err(io::Error::other)
}

/// No variable of the caller reaches the build, since the kernel's Makefile obeys dozens.
fn make(tree: &Path) -> Command {
    let mut make = tool("make");
    make.env_clear().envs([("PATH", "/usr/bin:/bin"), ("LC_ALL", "C"), ("TZ", "UTC")]);
    make.current_dir(tree).arg("--silent").args(VARIABLES);
    make
}

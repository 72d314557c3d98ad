//! Services that are other projects' programs, each from its pinned Go module in services/ and the build
//! facts in services/MODULE.toml. A binary is built again only when the module, the toolchain or the flags changed.

#[path = "../../../services/source.rs"]
mod source;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use sha2::{Digest, Sha256};

use super::configuration;
use super::debian::{Debian, DebianError, Part};
use super::tool::{ToolError, run, run_visibly, tool};
use super::toolchain;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Service {
    /// The folder with the name of the file.
    #[serde(skip)]
    module: PathBuf,
    binary: String,
    package: String,
    #[serde(default)]
    cgo: bool,
    /// With `cgo`, the C compiler and its flags for the locked C library.
    #[serde(skip)]
    compiler: String,
    tags: String,
    /// Follow [`LDFLAGS`].
    #[serde(default)]
    ldflags: String,
}

/// Stripped, and the same on every builder.
const LDFLAGS: &str = "-s -w -buildid=";

#[derive(Debug, thiserror::Error)]
pub enum ServicesError {
    #[error(transparent)]
    Debian(#[from] DebianError),
    #[error("cannot run Go (install it from https://go.dev/dl)")]
    Toolchain(#[source] ToolError),
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot patch the source of {binary}")]
    Patch { binary: String, source: io::Error },
    #[error("cannot compile {binary}")]
    Build { binary: String, source: ToolError },
}

fn services(workspace: &Path) -> Result<Vec<Service>, ServicesError> {
    let folder = workspace.join("services");
    let files = configuration::toml_files(&folder)
        .map_err(|error| ServicesError::Read { path: folder, source: io::Error::other(error) })?;
    files.iter().map(|path| read(path)).collect()
}

fn read(path: &Path) -> Result<Service, ServicesError> {
    let parsed = fs::read_to_string(path).and_then(|text| toml::from_str(&text).map_err(io::Error::other));
    let service: Service = parsed.map_err(|source| ServicesError::Read { path: path.into(), source })?;
    let ldflags = format!("{LDFLAGS} {}", service.ldflags).trim_end().to_owned();
    Ok(Service { module: path.with_extension(""), ldflags, ..service })
}

/// Builds those of `wanted` that are Go services, as far as they changed, and gives their paths.
pub fn build(
    workspace: &Path,
    cache: &Path,
    wanted: &BTreeSet<String>,
) -> Result<Vec<PathBuf>, ServicesError> {
    let folder = cache.join("services");
    // Images that are built at the same time share the folder.
    let opened = fs::create_dir_all(&folder).and_then(|()| fs::File::open(&folder));
    let _writing = opened
        .and_then(|opened| opened.lock().map(|()| opened))
        .map_err(|source| ServicesError::Write { path: folder.clone(), source })?;
    let mut built = Vec::new();
    for mut service in services(workspace)?.into_iter().filter(|service| wanted.contains(&service.binary)) {
        if service.cgo {
            service.compiler =
                toolchain::c_compiler(&Debian::open(workspace, cache)?.unpacked(Part::Link)?.root);
        }
        built.push(build_one(&service, &folder)?);
    }
    Ok(built)
}

fn build_one(service: &Service, folder: &Path) -> Result<PathBuf, ServicesError> {
    let binary = folder.join(&service.binary);
    let stamp_file = folder.join(format!("{}.stamp", service.binary));
    let stamp = stamp(service, &service.module)?;
    if binary.is_file() && fs::read_to_string(&stamp_file).is_ok_and(|old| old == stamp) {
        return Ok(binary);
    }
    eprintln!("image: compiling {} from source", service.binary);
    compile(service, &patched(service, &binary.with_extension("source"))?, &binary)?;
    fs::write(&stamp_file, stamp).map_err(|source| ServicesError::Write { path: stamp_file, source })?;
    Ok(binary)
}

/// Where to build, and Go's flag for it.
type Source = (PathBuf, &'static str);

fn patched(service: &Service, scratch: &Path) -> Result<Source, ServicesError> {
    source::prepared(&service.module, scratch)
        .map_err(|source| ServicesError::Patch { binary: service.binary.clone(), source })
}

fn compile(service: &Service, (module, mode): &Source, binary: &Path) -> Result<(), ServicesError> {
    let mut go = tool("go");
    // A builder's own settings would change the program.
    for name in ["GOFLAGS", "GOEXPERIMENT", "CGO_CPPFLAGS", "CGO_LDFLAGS"] {
        go.env_remove(name);
    }
    go.envs([("GOOS", "linux"), ("GOARCH", "amd64"), ("GOAMD64", "v1"), ("CC", service.compiler.as_str())]);
    go.current_dir(module).env("CGO_ENABLED", if service.cgo { "1" } else { "0" }).args(["build", mode]);
    // The linker drops debug information anyway, and Go's compiler is faster when it collects garbage less often.
    go.arg("-gcflags=all=-dwarf=false").envs([("CGO_CFLAGS", "-O2"), ("GOGC", "400")]);
    go.args(["-trimpath", "-buildvcs=false", "-tags", &service.tags, "-ldflags", &service.ldflags, "-o"]);
    go.arg(binary).arg(&service.package);
    run_visibly(&mut go).map_err(|source| ServicesError::Build { binary: service.binary.clone(), source })
}

/// The largest service from a copy of its source, before and after a fix of three lines in the middle of it: for who measures
/// what such a fix costs a node.
pub fn before_and_after_a_fix(workspace: &Path, cache: &Path) -> Result<[PathBuf; 2], ServicesError> {
    const FIX: &str =
        "\nfunc init() {\n\tif len(logging.GetSubsystems()) > 1<<20 {\n\t\tpanic(\"too many\")\n\t}\n}\n";
    let service = &read(&workspace.join("services/ipfs.toml"))?;
    let folder = cache.join("fixed");
    let source = patched(service, &folder.join("source"))?;
    let [before, after] = ["before", "after"].map(|state| folder.join(state).join(&service.binary));
    compile(service, &source, &before)?;
    let path = source.0.join("vendor/github.com/ipfs/kubo/core/core.go");
    let text =
        fs::read_to_string(&path).map_err(|source| ServicesError::Read { path: path.clone(), source })?;
    fs::write(&path, text + FIX).map_err(|source| ServicesError::Write { path, source })?;
    compile(service, &source, &after)?;
    Ok([before, after])
}

/// Everything that the binary depends on.
fn stamp(service: &Service, module: &Path) -> Result<String, ServicesError> {
    let version = run(tool("go").current_dir(module).arg("version")).map_err(ServicesError::Toolchain)?;
    let mut hash = Sha256::new();
    for text in [&version, &service.package, &service.tags, &service.ldflags] {
        hash.update(text);
        hash.update([0]);
    }
    hash.update(&service.compiler);
    let read = |source| ServicesError::Read { path: module.into(), source };
    let entries = fs::read_dir(module).map_err(read)?.map(|entry| entry.map(|entry| entry.path()));
    for path in
        entries.collect::<io::Result<BTreeSet<_>>>().map_err(read)?.into_iter().filter(|path| path.is_file())
    {
        let bytes = fs::read(&path).map_err(|source| ServicesError::Read { path, source })?;
        hash.update((bytes.len() as u64).to_le_bytes());
        hash.update(bytes);
    }
    Ok(base16ct::lower::encode_string(&hash.finalize()))
}

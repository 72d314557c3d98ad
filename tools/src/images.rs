//! The folder of images and host-side programs that the demo, the VM tier and the benchmark share. Building
//! is the work of crates/image; this file says which images there are and what is in them.

mod previous;
mod twins;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use qemu_tests::artifacts::{Artifacts, Image as Kind};
use qemu_tests::disk::DiskError;
use qemu_tests::pki::PkiError;

use crate::image::{self, Flavour, Image, ImageError, ImageOptions, Parts, Purpose, Sectors, Signer};
use crate::workspace::Workspace;
use previous::{Previous, PreviousError};

/// How a machine in the private network finds its gateway: slirp shows the host at 10.0.2.2.
const AGENT_TOML: &str = "\
# The gateway of the demo and of the VM tests, as a machine in QEMU sees it.
[gateway]
url = \"https://10.0.2.2:7443\"
ca = \"/etc/orama/gateway-ca.pem\"
";

/// What images for tests and measurements have besides: an owner whose secret key is 32 bytes 0x11. The demo has none,
/// as everybody knows this one.
const TEST_OWNER: &str = "
[owner]
wallet = \"0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A\"

[update]
url = \"http://10.0.2.2:8480\"
";

/// The address that QEMU's own network would lease, with a prefix that shows that it was not leased.
const STATIC_ADDRESS: &str = "\n[network.mode.static]\naddress = \"10.0.2.15/25\"\ngateway = \"10.0.2.2\"\n";

/// Time comes from the lease, or from nowhere.
const NO_INTERNET: &str = "\n[time]\nservers = []\n";

/// Versions of test images, which scenarios name. They are unrelated to the releases of OramaOS. Only the published
/// image, which users see, has the workspace's version.
const FIRST: &str = "0.1.0";
const PREVIOUS_UPDATE: &str = "0.1.1";
const NEXT: &str = "0.2.0";
const BROKEN: &str = "0.3.0";
const FIXED: &str = "0.3.0";
const SIGNED_NEXT: &str = "0.5.0";
const UNWELL: &str = "0.4.0";

/// So that a scenario need not wait five minutes for each of three boots.
const SHORT_TRIAL: &str = "trial_minutes = 1\n";

/// What the broken variant has for rqlite: line 3 is no TOML.
const BROKEN_POLICY: &str = "version = 1\nname = \"rqlite\"\nbinary = = \"/opt/orama/bin/rqlited\"\n";

/// Services of the small image: a database to write to, and the gateway that takes health reports, with its own. They are quick
/// to start under emulation and fit into 256 MiB.
const SMALL: [&str; 3] = ["rqlite", "registry", "gateway"];

const KEEPER: [&str; 2] = ["vault-guardian", "rqlite"];

/// Services of the image for whole clusters: what nodes are to each other, gateways with their database, and names. Two
/// processors do not carry a second Raft on six emulated machines.
const CLUSTER: [&str; 4] = ["vault-guardian", "registry", "gateway", "coredns"];

const GENERIC: [&str; 3] = ["vault-guardian", "registry", "gateway"];

const DATABASE: [&str; 4] = ["vault-guardian", "registry", "gateway", "rqlite"];

const STORE_PROFILE: &str = include_str!("images/store.toml");

/// Where the gateway's configuration begins in its profile, and what spares a rolling update ten minutes for each wave.
const GATEWAY_FILE: &str = "text = '''\n";
const NO_WAVE_PAUSE: &str = "[updates]\nwave_pause_minutes = 0\n";

#[derive(Debug, thiserror::Error)]
pub enum ImagesError {
    #[error("cannot build the image")]
    Build(#[from] ImageError),
    #[error("cannot make certificates")]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Kernel(#[from] xtask::kernel::KernelError),
    #[error("cannot enlarge the image")]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Previous(#[from] PreviousError),
    #[error("cannot prepare {path}")]
    File {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
}

/// What was built, and where the harness finds it.
pub struct Built {
    pub artifacts: Artifacts,
    pub image: Image,
    pub options: ImageOptions,
}

/// The image with this name, such as `Small`.
pub fn named(name: &str) -> Result<Kind, String> {
    let found = Kind::ALL.into_iter().find(|kind| format!("{kind:?}").eq_ignore_ascii_case(name));
    found.ok_or_else(|| format!("the images are {:?}", Kind::ALL))
}

/// What a benchmark boots: compiled as a release, whichever it is.
pub fn for_bench(workspace: &Workspace, kind: Kind) -> Result<Built, ImagesError> {
    let artifacts = folder(workspace)?;
    let mut options = ImageOptions { purpose: Purpose::Release, ..options(workspace, &artifacts, kind)? };
    use_own_kernel(workspace, &mut options)?;
    let image = build(&artifacts, kind, &options, &programs(&artifacts, &options)?)?;
    Ok(Built { artifacts, image, options })
}

/// What a benchmark boots as processes, which run no kernel. The caller has compiled the programs.
pub fn for_process_bench(workspace: &Workspace, kind: Kind) -> Result<(), ImagesError> {
    let artifacts = folder(workspace)?;
    let options =
        ImageOptions { purpose: Purpose::ProcessBenchmark, ..options(workspace, &artifacts, kind)? };
    build(&artifacts, kind, &options, &programs(&artifacts, &options)?).map(drop)
}

/// Gives the image the archive's kernel in place of Debian's.
fn use_own_kernel(workspace: &Workspace, options: &mut ImageOptions) -> Result<(), ImagesError> {
    let kernel = xtask::kernel::build(workspace)?;
    (options.prebuilt.kernel, options.prebuilt.packages) = (Some(kernel.image), Some(kernel.packages));
    Ok(())
}

/// Compiles our programs as a release ships them, and returns their folder.
pub fn release_programs(workspace: &Workspace) -> Result<PathBuf, ImagesError> {
    let options =
        ImageOptions { purpose: Purpose::Release, ..ImageOptions::new(&workspace.root, &workspace.target) };
    Ok(Parts::prepare(&options)?.host_programs()[0].with_file_name(""))
}

/// Compiles the Go services of these images and the further ones, and gives their paths.
pub fn services(
    workspace: &Workspace,
    images: &[Kind],
    further: Vec<String>,
) -> Result<Vec<PathBuf>, ImagesError> {
    let artifacts = folder(workspace)?;
    let mut programs = BTreeSet::from_iter(further);
    for kind in images {
        programs.extend(image::programs_of(&options(workspace, &artifacts, *kind)?)?);
    }
    Ok(image::build_services(&workspace.root, &workspace.target, &programs)?)
}

/// Builds these images in the folder that `ORAMA_TEST_IMAGES` names. With `optimised` they have the programs and the kernel of a
/// release. The first image of `secure_boot` keeps Debian's, as a server would, and updates to ours; so does the oldest release.
pub fn for_tests(workspace: &Workspace, wanted: &[Kind], optimised: bool) -> Result<(), ImagesError> {
    if wanted.is_empty() {
        return Ok(());
    }
    let artifacts = folder(workspace)?;
    let compiled = |purpose| {
        let options = ImageOptions { purpose, ..ImageOptions::new(&workspace.root, &workspace.target) };
        programs(&artifacts, &options)
    };
    // First, and in any case: only these include the process backend.
    let debug = compiled(Purpose::Test)?;
    let is_release = |kind: &Kind| match kind {
        Kind::Shipped => true,
        Kind::Abuse => false,
        _ => optimised && previous::commit_of(*kind).is_none(),
    };
    let release = wanted.iter().any(is_release).then(|| compiled(Purpose::Release)).transpose()?;
    for kind in Kind::ALL.into_iter().filter(|kind| wanted.contains(kind)) {
        let mut options = options(workspace, &artifacts, kind)?;
        if optimised && !matches!(kind, Kind::Metal | Kind::Oldest) {
            use_own_kernel(workspace, &mut options)?;
        }
        let image = if let Some(previous) = Previous::export(workspace, kind)? {
            previous.compile(workspace)?;
            previous.reuse_services(workspace, &image::programs_of(&options)?)?;
            build_earlier(&artifacts.with_programs_of(kind), kind, &options)?
        } else {
            build(
                &artifacts,
                kind,
                &options,
                release.as_ref().filter(|_| is_release(&kind)).unwrap_or(&debug),
            )?
        };
        // No scenario reads the unpacked root, which is a quarter of an image's folder.
        let path = image.folder.join("work");
        fs::remove_dir_all(&path).map_err(|source| ImagesError::File { path, source })?;
        if kind == Kind::Shipped {
            println!("the same by the recipes for Buildroot");
            let output = artifacts.folder().join("buildroot");
            image::buildroot::build(&options, &output)?;
            let disk = output.join("images/oramaos").join(image.disk.file_name().unwrap_or_default());
            unpack_kernel(&disk.with_file_name("kernel"))?;
            place(&disk, &artifacts.image_path(kind))?;
        }
    }
    Ok(())
}

/// Compiles our programs, and puts those for the hosts where the harness looks for them.
fn programs(artifacts: &Artifacts, options: &ImageOptions) -> Result<Parts, ImagesError> {
    let parts = Parts::prepare(options)?;
    for program in parts.host_programs() {
        let name = program.file_name().unwrap_or_default().to_string_lossy();
        place(program, &artifacts.program_path(&name))?;
    }
    Ok(parts)
}

/// Builds an image, and puts it where the harness looks for it.
fn build(
    artifacts: &Artifacts,
    kind: Kind,
    options: &ImageOptions,
    parts: &Parts,
) -> Result<Image, ImagesError> {
    println!("image for {}:", artifacts.image_path(kind).display());
    let image = image::build_from(parts, options)?;
    unpack_kernel(&image.kernel)?;
    // Only a release's image has an SBOM, and earlier agents must accept a manifest that names one.
    if kind == Kind::Next {
        write(&image.kernel.with_file_name("sbom.cdx.json"), r#"{"components":[]}"#)?;
    }
    if kind == Kind::Whole {
        qemu_tests::disk::enlarge(&image.disk)?;
    }
    place(&image.disk, &artifacts.image_path(kind))?;
    Ok(image)
}

/// Builds an image of an earlier release, which a process node boots with that release's `orama-dev`.
fn build_earlier(artifacts: &Artifacts, kind: Kind, options: &ImageOptions) -> Result<Image, ImagesError> {
    let image = build(artifacts, kind, options, &programs(artifacts, options)?)?;
    place(&artifacts.program_path("orama-dev"), &artifacts.agents_folder().join(&image.root_hash))?;
    Ok(image)
}

/// QEMU starts a kernel that need not unpack itself two seconds sooner, for every boot of every scenario. One that is not
/// packed with zstd gets no such copy.
fn unpack_kernel(path: &Path) -> Result<(), ImagesError> {
    let failed = |source| ImagesError::File { path: path.to_owned(), source };
    let packed = fs::read(path).map_err(failed)?;
    match payload(&packed).map(zstd::decode_all) {
        Some(Ok(kernel)) => fs::write(path.with_extension("unpacked"), kernel).map_err(failed),
        Some(Err(_)) | None => Ok(()),
    }
}

/// Where Linux's boot protocol says that the packed kernel is; behind it stand four bytes with its size.
fn payload(kernel: &[u8]) -> Option<&[u8]> {
    let word = |at: usize| Some(u32::from_le_bytes(kernel.get(at..at + 4)?.try_into().ok()?) as usize);
    let protected_mode = (usize::from(*kernel.get(0x1f1)?) + 1) * 512;
    kernel.get(protected_mode + word(0x248)?..)?.get(..word(0x24c)?.checked_sub(4)?)
}

/// What is in each image, written to folders that its build reads.
fn options(workspace: &Workspace, artifacts: &Artifacts, kind: Kind) -> Result<ImageOptions, ImagesError> {
    let out = artifacts.image_path(kind).with_extension("");
    let policies = out.with_extension("policies");
    let previous = Previous::export(workspace, kind)?;
    let from = previous.as_ref().map_or(&workspace.root, |previous| &previous.source).join("policies");
    let services = match kind {
        Kind::Node | Kind::Twins | Kind::Published | Kind::Whole | Kind::WholeNext | Kind::WholeFixed => None,
        Kind::Generic | Kind::GenericNext => Some(&GENERIC[..]),
        Kind::Keeper => Some(&KEEPER[..]),
        Kind::Metal | Kind::UnsignedNext | Kind::SignedNext | Kind::LargeSectors => Some(&[][..]),
        Kind::Cluster | Kind::ClusterNext => Some(&CLUSTER[..]),
        Kind::Database | Kind::DatabaseNext | Kind::Chaos | Kind::ChaosNext | Kind::PreviousCluster => {
            Some(&DATABASE[..])
        }
        Kind::Small
        | Kind::Previous
        | Kind::PreviousUpdate
        | Kind::Oldest
        | Kind::Shipped
        | Kind::BadPolicy
        | Kind::Next
        | Kind::Broken
        | Kind::Fixed
        | Kind::Abuse => Some(&SMALL[..]),
    };
    copy_profiles(&from, &policies, services)?;
    match kind {
        Kind::Twins => twins::add(&from, &policies)?,
        Kind::Cluster
        | Kind::ClusterNext
        | Kind::Generic
        | Kind::GenericNext
        | Kind::Database
        | Kind::DatabaseNext => edit(&policies.join("gateway.toml"), GATEWAY_FILE, NO_WAVE_PAUSE)?,
        Kind::Chaos | Kind::ChaosNext => {
            edit(&policies.join("gateway.toml"), GATEWAY_FILE, NO_WAVE_PAUSE)?;
            write(&policies.join("store.toml"), STORE_PROFILE)?;
        }
        Kind::BadPolicy => write(&policies.join("rqlite.toml"), BROKEN_POLICY)?,
        Kind::Abuse => copy_folder(&workspace.root.join("qemu-tests/abusers"), &policies)?,
        Kind::Node
        | Kind::Published
        | Kind::Small
        | Kind::Shipped
        | Kind::Keeper
        | Kind::Whole
        | Kind::WholeNext
        | Kind::WholeFixed
        | Kind::Next
        | Kind::Broken
        | Kind::Fixed
        | Kind::LargeSectors
        | Kind::Metal
        | Kind::Previous
        | Kind::PreviousUpdate
        | Kind::PreviousCluster
        | Kind::Oldest
        | Kind::UnsignedNext
        | Kind::SignedNext => {}
    }
    let agent_toml = out.with_extension("agent.toml");
    let parts: &[&str] = match kind {
        Kind::Generic | Kind::GenericNext | Kind::Published => &[],
        Kind::Previous | Kind::Oldest => &[AGENT_TOML, TEST_OWNER, STATIC_ADDRESS],
        Kind::Small
        | Kind::Fixed
        | Kind::PreviousUpdate
        | Kind::Shipped
        | Kind::Keeper
        | Kind::Metal
        | Kind::UnsignedNext
        | Kind::SignedNext => &[AGENT_TOML, TEST_OWNER],
        Kind::BadPolicy => &[AGENT_TOML, TEST_OWNER, SHORT_TRIAL],
        Kind::Cluster
        | Kind::ClusterNext
        | Kind::Database
        | Kind::DatabaseNext
        | Kind::Chaos
        | Kind::ChaosNext
        | Kind::PreviousCluster
        | Kind::Whole
        | Kind::WholeNext
        | Kind::WholeFixed => &[TEST_OWNER],
        Kind::Next => &[AGENT_TOML, TEST_OWNER, "# newer\n"],
        Kind::Broken => &[AGENT_TOML, TEST_OWNER, "[broken]\n"],
        Kind::Node | Kind::Twins | Kind::Abuse | Kind::LargeSectors => &[AGENT_TOML],
    };
    write(&agent_toml, &(parts.concat() + NO_INTERNET))?;
    let is_metal = matches!(kind, Kind::Metal | Kind::UnsignedNext | Kind::SignedNext);
    let is_signed = is_metal && kind != Kind::UnsignedNext;
    let standard = ImageOptions::new(&workspace.root, &workspace.target);
    let options = ImageOptions {
        agent_toml: Some(agent_toml),
        gateway_ca: parts.contains(&AGENT_TOML).then_some(artifacts.pki()?.authority),
        policies: Some(policies),
        out: Some(out),
        purpose: if kind == Kind::Shipped { Purpose::Release } else { Purpose::Test },
        flavour: if is_metal { Flavour::Metal } else { Flavour::Cloud },
        secure_boot: is_signed.then(|| Signer::for_tests(artifacts.folder())).transpose()?,
        sectors: if kind == Kind::LargeSectors { Sectors::Large } else { Sectors::Small },
        agent_fails: matches!(kind, Kind::Broken | Kind::BadPolicy),
        version: match kind {
            Kind::Next
            | Kind::ClusterNext
            | Kind::DatabaseNext
            | Kind::ChaosNext
            | Kind::GenericNext
            | Kind::WholeNext
            | Kind::UnsignedNext => NEXT.into(),
            Kind::PreviousUpdate => PREVIOUS_UPDATE.into(),
            Kind::Fixed | Kind::WholeFixed => FIXED.into(),
            Kind::Broken => BROKEN.into(),
            Kind::SignedNext => SIGNED_NEXT.into(),
            Kind::BadPolicy => UNWELL.into(),
            Kind::Published => standard.version.clone(),
            _ => FIRST.into(),
        },
        ..standard
    };
    Ok(match previous {
        Some(previous) => previous.options(options),
        None => options,
    })
}

/// Puts `added` into a profile, behind the first `place`.
fn edit(path: &Path, place: &str, added: &str) -> Result<(), ImagesError> {
    let failed = |source| ImagesError::File { path: path.to_owned(), source };
    let text = fs::read_to_string(path).map_err(failed)?;
    let (before, after) = text
        .split_once(place)
        .ok_or_else(|| failed(std::io::Error::other(format!("it has no {place:?}"))))?;
    write(path, &[before, place, added, after].concat())
}

fn folder(workspace: &Workspace) -> Result<Artifacts, ImagesError> {
    let folder = xtask::images::folder(workspace);
    fs::create_dir_all(&folder).map_err(|source| ImagesError::File { path: folder.clone(), source })?;
    Ok(Artifacts::at(&folder))
}

/// A folder of its own with all sets and the profiles of these services (or of all), and nothing of an earlier one.
fn copy_profiles(from: &Path, to: &Path, services: Option<&[&str]>) -> Result<(), ImagesError> {
    let failed = |source| ImagesError::File { path: to.to_owned(), source };
    match fs::remove_dir_all(to) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(failed(error)),
        _ => copy_folder(from, to)?,
    }
    let Some(services) = services else { return Ok(()) };
    for file in fs::read_dir(to).map_err(failed)?.flatten() {
        let path = file.path();
        if path.is_file() && !services.iter().any(|name| path.ends_with(format!("{name}.toml"))) {
            fs::remove_file(&path).map_err(failed)?;
        }
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> Result<(), ImagesError> {
    fs::write(path, text).map_err(|source| ImagesError::File { path: path.to_owned(), source })
}

/// A link, so that nothing large is copied; replaces what is there in one step, as scenarios may be starting it.
fn place(from: &Path, to: &Path) -> Result<(), ImagesError> {
    let failed = |source| ImagesError::File { path: to.to_owned(), source };
    if let Some(folder) = to.parent() {
        fs::create_dir_all(folder).map_err(failed)?;
    }
    let fresh = to.with_extension("new");
    match fs::remove_file(&fresh) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    std::os::unix::fs::symlink(from, &fresh).and_then(|()| fs::rename(&fresh, to)).map_err(failed)
}

/// Copies a folder with all that is below it; `to` may be there already.
pub fn copy_folder(from: &Path, to: &Path) -> Result<(), ImagesError> {
    let failed = |path: &Path| {
        let path = path.to_owned();
        move |source| ImagesError::File { path, source }
    };
    fs::create_dir_all(to).map_err(failed(to))?;
    for entry in fs::read_dir(from).map_err(failed(from))? {
        let path = entry.map_err(failed(from))?.path();
        let target = to.join(path.file_name().unwrap_or_default());
        if path.is_dir() {
            copy_folder(&path, &target)?;
        } else {
            fs::copy(&path, &target).map_err(failed(&path))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;

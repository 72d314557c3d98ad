//! `orama image`: the GPT disk image of a node, built without root, loop devices or device-mapper,
//! byte for byte the same from the same inputs. This file is the order of the steps and what they share;
//! it does not know how any of them works.

#![forbid(unsafe_code)]

mod agent_toml;
mod bios;
pub mod buildroot;
mod configuration;
mod customize;
mod debian;
mod disk;
mod elf;
mod extend;
mod initramfs;
mod inputs;
mod kernel;
mod listing;
mod manifest;
mod mirror;
mod parts;
mod profiles;
mod programs;
mod published;
mod request;
mod rootfs;
mod sbom;
mod secure_boot;
mod services;
mod ship;
pub mod tool;
mod toolchain;
mod uki;
mod workspace;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use orama_slots::disk::BootDisk;

pub use customize::{Customize, CustomizeError, Customized};
pub use disk::{Format, Sectors};
pub use extend::{ExtendError, Extended, Extension};
pub use inputs::{Flavour, ImageArguments, ImageOptions, Purpose, ServiceArguments};
pub use kernel::{cloud_modules, source as kernel_source};
pub use manifest::Artifact;
pub use mirror::{BackportsError, mirror};
pub use request::{Request, RequestError};
pub use secure_boot::Signer;
pub use workspace::{Folders, FoldersError};

/// Every time stamp in an image: 2026-01-01T00:00:00Z, in seconds since 1970.
const BUILD_TIME: u64 = 1_767_225_600;

/// The agent, the tools it runs and their libraries: what every node carries before any service.
pub const ROOTFS_WITHOUT_SERVICES_LIMIT_BYTES: u64 = 14_000_000;

/// A finished image and the parts it was made of.
#[derive(Debug, Clone)]
pub struct Image {
    pub version: String,
    /// Folder of everything below.
    pub folder: PathBuf,
    /// The GPT disk, raw and sparse.
    pub disk: PathBuf,
    /// The same in the formats that were asked for.
    pub converted: Vec<PathBuf>,
    /// SquashFS with the verity tree behind it, as it lies in slot A.
    pub rootfs: PathBuf,
    pub root_hash: String,
    /// Kernel, initramfs and command line of the UKI, for booting without firmware (`-kernel`).
    pub kernel: PathBuf,
    pub initrd: PathBuf,
    pub uki: PathBuf,
    pub cmdline: String,
    /// Sizes and digests, as in manifest.json. Images for tests have none.
    pub artifacts: Vec<Artifact>,
    /// What a builder should know, for example that Debian has dropped a locked package.
    pub notes: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    #[error(transparent)]
    Inputs(#[from] inputs::InputsError),
    #[error("cannot get the programs of the image")]
    Programs(#[from] programs::ProgramsError),
    #[error("cannot read the programs of the profiles")]
    Profiles(#[from] profiles::ProfilesError),
    #[error("cannot build the services of the image")]
    Services(#[from] services::ServicesError),
    #[error(transparent)]
    Ship(#[from] ship::ShipError),
    #[error("cannot prepare the kernel")]
    Kernel(#[from] kernel::KernelError),
    #[error("cannot make the root file system")]
    Rootfs(#[from] rootfs::RootfsError),
    #[error("cannot accept the contents of the root file system")]
    Listing(#[from] listing::ListingError),
    #[error(
        "root file system without services has {bytes} bytes, more than {ROOTFS_WITHOUT_SERVICES_LIMIT_BYTES}"
    )]
    RootfsTooLarge { bytes: u64 },
    #[error("cannot use the configuration of the image")]
    Configuration(#[source] Box<orama_config::root::RootError>),
    #[error("cannot make the initramfs")]
    Initramfs(#[from] initramfs::InitramfsError),
    #[error("cannot make the unified kernel image")]
    Uki(#[from] uki::UkiError),
    #[error("cannot sign for Secure Boot")]
    Sign(#[source] tool::ToolError),
    #[error("cannot make the BIOS boot loader")]
    Bios(#[from] bios::BiosError),
    #[error("cannot make the disk")]
    Disk(#[from] disk::DiskError),
    #[error("cannot write the SBOM")]
    Sbom(#[from] sbom::SbomError),
    #[error("cannot write the manifest")]
    Manifest(#[from] manifest::ManifestError),
    #[error("cannot build with the recipes of buildroot-external")]
    Recipes(#[source] tool::ToolError),
    #[error("cannot prepare {}", path.display())]
    Folder { path: PathBuf, source: io::Error },
}

impl From<debian::DebianError> for ImageError {
    fn from(error: debian::DebianError) -> Self {
        Self::Programs(error.into())
    }
}

impl Image {
    /// Sizes, notes, root hash and the paths of the disks, for people.
    pub fn summary(&self) -> String {
        let mut text = manifest::table(&self.artifacts);
        text.extend(self.notes.iter().map(|note| format!("note: {note}\n")));
        text += &format!("root hash {}\n", self.root_hash);
        let converted = self.converted.iter().filter(|path| **path != self.disk);
        text.extend([&self.disk].into_iter().chain(converted).map(|path| format!("{}\n", path.display())));
        text
    }

    /// The same for programs.
    pub fn to_json(&self) -> serde_json::Value {
        let converted: Vec<_> = self.converted.iter().map(|path| path.to_string_lossy()).collect();
        serde_json::json!({
            "version": self.version, "root_hash": self.root_hash, "disk": self.disk.to_string_lossy(),
            "converted": converted, "artifacts": self.artifacts, "notes": self.notes,
        })
    }
}

/// Builds an image and prints its summary.
pub fn run(options: &ImageOptions) -> Result<(), ImageError> {
    print!("{}", build(options)?.summary());
    Ok(())
}

/// What all images of one purpose are made of.
pub struct Parts {
    programs: programs::Programs,
}

impl Parts {
    /// Unchanged programs are not built again.
    pub fn prepare(options: &ImageOptions) -> Result<Parts, ImageError> {
        let mut steps = Steps::start();
        let programs = programs::build(options)?;
        steps.done("programs");
        Ok(Parts { programs })
    }

    /// The programs that a cluster around nodes needs on its hosts.
    pub fn host_programs(&self) -> &[PathBuf] {
        &self.programs.for_hosts
    }
}

/// Builds the one image that `options` describe.
pub fn build(options: &ImageOptions) -> Result<Image, ImageError> {
    // Before minutes of compiling.
    options.validate()?;
    build_from(&Parts::prepare(options)?, options)
}

/// Builds one of several images. Unchanged services are not built again.
pub fn build_from(parts: &Parts, options: &ImageOptions) -> Result<Image, ImageError> {
    let warnings = options.validate()?;
    let programs = &parts.programs;
    let out = options.out_folder();
    let work = out.join("work");
    prepare(&out, &work)?;
    let mut steps = Steps::start();
    let kernel = &kernel::prepare(options)?;
    steps.done("kernel");

    let wanted = profiles::programs(&options.policies_folder())?;
    let mut binaries = programs.services.clone();
    binaries.retain(|path| wanted.contains(&profiles::program_name(path)));
    let mut services = Vec::new();
    if let Some(root) = &options.prebuilt.system_root {
        for name in &wanted {
            let is_ours = programs::Programs::IN_IMAGE.contains(&name.as_str());
            if is_ours || options.with_services {
                let program = programs::checked(root.join("opt/orama/bin").join(name))?;
                services.extend((!is_ours).then(|| program.clone()));
                binaries.push(program);
            }
        }
    } else if options.with_services {
        services = services::build(&options.workspace, &options.cache_folder(), &wanted)?;
        if let Some(program) = &options.instead {
            services
                .iter_mut()
                .filter(|service| service.file_name() == program.file_name())
                .for_each(|service| service.clone_from(program));
        }
        binaries.extend(services.iter().cloned());
        steps.done("services");
    }

    let tree = rootfs::Tree { options, agent: &programs.agent, binaries: &binaries };
    let rootfs = out.join("rootfs.squashfs");
    let (verified, shipment) = rootfs::make(&tree, &work, &rootfs)?;
    listing::check(&rootfs, &shipment.paths)?;
    if !options.agent_fails {
        orama_config::root::load(&work.join("rootfs"))
            .map_err(|error| ImageError::Configuration(error.into()))?;
    }
    if let Some(bytes) = verified.bytes_without_services
        && bytes > ROOTFS_WITHOUT_SERVICES_LIMIT_BYTES
    {
        return Err(ImageError::RootfsTooLarge { bytes });
    }
    steps.done("root file system");

    let initrd = out.join("initrd");
    initramfs::make(&programs.init, kernel, None, options.secure_boot.is_some(), &initrd)?;
    let cmdline = uki::command_line(&verified, options.purpose);
    let boot_loader = &options.boot_loader_folder()?;
    let parts = uki::Parts {
        os_release: &rootfs::os_release(options),
        cmdline: &cmdline,
        kernel: &kernel.vmlinuz,
        kernel_release: &kernel.release,
        initrd: &initrd,
        boot_loader,
    };
    let uki = out.join(format!("oramaos-{}.efi", options.version));
    uki::make(&parts, &work, &uki)?;
    if let Some(signer) = &options.secure_boot {
        signer.sign(&uki, &uki).map_err(ImageError::Sign)?;
    }
    let kernel_copy = out.join("kernel");
    copy(&kernel.vmlinuz, &kernel_copy)?;
    let cmdline_file = out.join("cmdline");
    fs::write(&cmdline_file, &cmdline).map_err(|source| ImageError::Folder { path: cmdline_file, source })?;
    steps.done("unified kernel image");

    let disk = out.join(format!("oramaos-v{}-amd64.img", options.version));
    // A BIOS reads only sectors of 512 bytes.
    let bios = bios::Loader::prepare(options)?.filter(|_| options.sectors == Sectors::Small);
    let contents = disk::Contents {
        version: &options.version,
        rootfs: &rootfs,
        uki: &uki,
        data_mib: options.data_mib,
        sectors: options.sectors,
        boot_loader,
        bios: bios.as_ref().map(bios::Loader::writes),
        secure_boot: options.secure_boot.as_ref().map(|signer| (signer, &*work)),
    };
    disk::make(&contents, &disk)?;
    let converted =
        options.formats.iter().map(|format| disk::convert(&disk, *format)).collect::<Result<_, _>>()?;
    steps.done("disk");

    let (debian, replaced) = options.debian_packages(bios.is_some())?;
    // Nobody prints the notes of an image for tests.
    replaced.iter().for_each(|note| eprintln!("warning: {note}"));
    let mut notes = [warnings, replaced, kernel.notes.clone(), shipment.notes.clone()].concat();
    if bios.is_none() {
        notes.push("the disk boots only by UEFI: BIOS boot needs GRUB and 512-byte sectors".into());
    }
    notes.extend(configuration::notes(options, &work.join("rootfs")));
    if options.agent_toml.is_none() {
        notes.push("a generic image: `orama image customize` or enrollment gives it an owner".into());
    }
    let mut image = Image {
        version: options.version.clone(),
        folder: out,
        disk,
        converted,
        rootfs,
        root_hash: verified.root_hash,
        kernel: kernel_copy,
        initrd,
        uki,
        cmdline,
        artifacts: Vec::new(),
        notes,
    };
    if let Some(bytes) = verified.bytes_without_services {
        image.artifacts = manifest::write(&image, &binaries, &programs.agent, bytes)?;
        let contents = sbom::Contents {
            version: &options.version,
            workspace: &options.workspace,
            packages: &programs::Programs::IN_IMAGE,
            services: &services,
            root: &work.join("rootfs"),
            debian: &debian,
            prebuilt: &options.prebuilt,
            shipped: &shipment.components,
        };
        sbom::write(&contents, &image.folder)?;
    }
    Ok(image)
}

/// Writes only the SBOM of an image with these Go programs into `folder`, and returns its path.
pub fn write_sbom(
    options: &ImageOptions,
    services: &[PathBuf],
    folder: &Path,
) -> Result<PathBuf, ImageError> {
    let root = options.system_root()?;
    let contents = sbom::Contents {
        version: &options.version,
        workspace: &options.workspace,
        packages: &programs::Programs::IN_IMAGE,
        services,
        root: &root,
        debian: &options.debian_packages(true)?.0,
        prebuilt: &options.prebuilt,
        shipped: &BTreeSet::new(),
    };
    sbom::write(&contents, folder)?;
    Ok(folder.join(sbom::FILE))
}

/// The programs that the profiles of an image name.
pub fn programs_of(options: &ImageOptions) -> Result<BTreeSet<String>, ImageError> {
    Ok(profiles::programs(&options.policies_folder())?)
}

/// Compiles those of these programs that are Go services, as an image would, and gives their paths. Needs none of our own
/// programs, so it can run while they are compiled.
pub fn build_services(
    workspace: &Path,
    target: &Path,
    programs: &BTreeSet<String>,
) -> Result<Vec<PathBuf>, ImageError> {
    Ok(services::build(workspace, &target.join("image/cache"), programs)?)
}

/// A service's program before and after a small fix; see [`services::before_and_after_a_fix`].
pub fn fix_for_bench(workspace: &Path, target: &Path) -> Result<[PathBuf; 2], ImageError> {
    Ok(services::before_and_after_a_fix(workspace, &target.join("image/cache"))?)
}

/// After an image of a changed copy of the workspace, whose agent cargo would take for the real one's.
pub fn forget_agent(options: &ImageOptions) -> Result<(), ImageError> {
    Ok(programs::forget_agent(options)?)
}

/// The partitions of an image as files.
pub fn partitions_for_bench(image: &Image, folder: &Path) -> Result<BootDisk, ImageError> {
    Ok(disk::partitions(&image.disk, folder)?)
}

/// One service's program, built as for an image.
pub fn service_for_bench(workspace: &Path, target: &Path, binary: &str) -> Result<PathBuf, ImageError> {
    let built = build_services(workspace, target, &[binary.to_owned()].into())?;
    built.into_iter().next().ok_or_else(|| ImageError::Folder {
        path: workspace.join("services"),
        source: io::Error::other(format!("no service has a program `{binary}`")),
    })
}

/// An initramfs that opens the data volume with `key` and powers off: what the boot benchmark compares a
/// node with. Boots with the kernel and command line of the image.
pub fn floor_initrd(options: &ImageOptions, key: &Path, to: &Path) -> Result<(), ImageError> {
    let init = programs::build_floor_init(options)?;
    let kernel = kernel::prepare(options)?;
    initramfs::make(&init, &kernel, Some(key), false, to)?;
    Ok(())
}

fn prepare(out: &Path, work: &Path) -> Result<(), ImageError> {
    let failed = |path: &Path| {
        let path = path.to_path_buf();
        move |source| ImageError::Folder { path, source }
    };
    match fs::remove_dir_all(work) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(work)(error)),
        _ => {}
    }
    fs::create_dir_all(out).map_err(failed(out))?;
    // Of another version, maybe: a release is made of the only one in this folder.
    for entry in fs::read_dir(out).map_err(failed(out))?.flatten() {
        let path = entry.path();
        if path.extension().is_some_and(|extension| extension == "efi") {
            fs::remove_file(&path).map_err(failed(&path))?;
        }
    }
    fs::create_dir_all(work).map_err(failed(work))
}

fn copy(from: &Path, to: &Path) -> Result<(), ImageError> {
    fs::copy(from, to).map(|_| ()).map_err(|source| ImageError::Folder { path: to.into(), source })
}

/// Tells a builder where the time goes.
struct Steps {
    last: Instant,
}

impl Steps {
    fn start() -> Steps {
        Steps { last: Instant::now() }
    }

    fn done(&mut self, what: &str) {
        eprintln!("image: {what} in {:.1} s", self.last.elapsed().as_secs_f32());
        self.last = Instant::now();
    }
}

#[cfg(test)]
mod debian_tests;
#[cfg(test)]
mod tests;

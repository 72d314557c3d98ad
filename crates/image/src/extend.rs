//! `orama image build`: a published image with more services and a new version. Kernel, initramfs, boot loaders and seed stay
//! as they are. All is made in a temporary folder and moved out at the end; like `cp`, it does not sync.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_formats::pe;
use orama_release::{Trust, os_release_value};
use orama_slots::Device as _;
use orama_slots::disk::{BOOT_RECORD_BYTES, PARTITION_NAMES};
use orama_slots::esp::Esp;
use orama_wallet::Address;
use sha2::{Digest as _, Sha256};

use super::customize::{Cause, Disk, copy_sparse};
use super::disk::{self, Format};
use super::inputs::{InputsError, ServiceArguments, check_formats, check_out_folder, check_version};
use super::published::{Published, section_of};
use super::request::{OUT, RequestError, require};
use super::ship::{POLICIES, ShipError, Shipment, set_mode};
use super::tool::{self, run, tool};
use super::{manifest, rootfs, sbom, uki};

#[derive(Args, Debug, Clone, Default)]
#[command(mut_arg("folders", |service| service.required(true)))]
pub struct Extension {
    /// A disk image (raw or qcow2), the folder share/orama/image of the archive, or a release directory
    #[arg(long, value_name = "PUBLISHED")]
    pub from: PathBuf,
    #[command(flatten)]
    pub services: ServiceArguments,
    /// Version of the new image, above the published one [default: that version with .1 appended]
    #[arg(long)]
    pub version: Option<String>,
    /// Wallet that must have signed the release directory. Repeatable
    #[arg(long, value_name = "0x…")]
    pub signer: Vec<Address>,
    /// How many of them must have signed it [default: 1]
    #[arg(long, value_name = "N", requires = "signer")]
    pub threshold: Option<u8>,
    /// Also write the disk in these formats
    #[arg(long, value_enum, value_delimiter = ',')]
    pub format: Vec<Format>,
    /// Output folder [default: oramaos-image]
    #[arg(long, value_name = "FOLDER")]
    pub out: Option<PathBuf>,
}

#[derive(Debug)]
pub struct Extended {
    pub version: String,
    pub root_hash: String,
    /// For `orama release build --from`.
    pub folder: PathBuf,
    pub rootfs: PathBuf,
    pub uki: PathBuf,
    /// Only if the published image was a disk.
    pub disk: Option<PathBuf>,
    pub converted: Vec<PathBuf>,
    pub services: Vec<String>,
    pub notes: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum ExtendError {
    #[error("cannot build from {}", path.display())]
    Published { path: PathBuf, source: Cause },
    #[error(transparent)]
    Inputs(#[from] InputsError),
    #[error(transparent)]
    Tools(#[from] RequestError),
    #[error(transparent)]
    Ship(#[from] ShipError),
    #[error("cannot use the configuration of the image")]
    Configuration(#[source] Box<orama_config::root::RootError>),
    #[error("cannot write the image in {}", path.display())]
    Write { path: PathBuf, source: Cause },
}

impl ExtendError {
    /// Whether the command line, or a file that it names, is at fault.
    pub fn is_usage(&self) -> bool {
        match self {
            Self::Published { .. } | Self::Inputs(_) | Self::Configuration(_) => true,
            Self::Ship(error) => error.is_usage(),
            Self::Tools(_) | Self::Write { .. } => false,
        }
    }
}

impl Extended {
    /// For people.
    pub fn summary(&self) -> String {
        let (version, services) = (&self.version, self.services.join(", "));
        let mut text = format!("image {version} adds {services}\nroot hash {}\n", self.root_hash);
        let paths = [&self.folder].into_iter().chain(&self.disk).chain(&self.converted);
        text.extend(paths.map(|path| format!("{}\n", path.display())));
        text
    }

    /// The same for programs.
    pub fn to_json(&self) -> serde_json::Value {
        let text = |path: &PathBuf| path.to_string_lossy().into_owned();
        serde_json::json!({
            "version": self.version, "root_hash": self.root_hash, "folder": text(&self.folder),
            "disk": self.disk.as_ref().map(text), "converted": Vec::from_iter(self.converted.iter().map(text)),
            "services": self.services, "notes": self.notes,
        })
    }
}

impl Extension {
    pub fn run(&self) -> Result<Extended, ExtendError> {
        let out = self.out.clone().unwrap_or_else(|| OUT.into());
        check_out_folder(&out)?;
        let unusable = |source| ExtendError::Published { path: self.from.clone(), source };
        let unwritable = |source| ExtendError::Write { path: out.clone(), source };
        let trust = Trust { threshold: self.threshold.unwrap_or(1), signers: self.signer.clone() };
        let published = Published::open(&self.from, (!self.signer.is_empty()).then_some(&trust));
        let published = published.map_err(unusable)?;
        let (version, os_release) = self.plan(&published, &out).map_err(unusable)?;
        check_version(&version)?;
        let mut formats = self.format.iter().chain(published.disk.iter().map(|(_, format)| format));
        let tools = [
            (true, "objcopy", "binutils"),
            (true, "veritysetup", "cryptsetup-bin"),
            (true, "mksquashfs", "squashfs-tools"),
            (formats.any(|format| *format != Format::Raw), "qemu-img", "qemu-utils"),
        ];
        require(&tools, &[], tool::exists)?;

        let work = fs::create_dir_all(&out).and_then(|()| tempfile::tempdir_in(out.canonicalize()?));
        let work = work.map_err(|error| unwritable(error.into()))?;
        let root = work.path().join("root");
        unpack(&published, work.path(), &root).map_err(unwritable)?;
        let mut shipment = Shipment::new(&root);
        shipment.add_folders(&self.services)?;
        orama_config::root::load(&root).map_err(|error| ExtendError::Configuration(error.into()))?;
        let image = Image { published: &published, version, os_release, shipment };
        image.write(work.path(), &self.format, &out).map_err(unwritable)
    }

    /// The new version and os-release, if this image can be extended as asked.
    fn plan(&self, published: &Published, out: &Path) -> Result<(String, String), Cause> {
        if pe::summary(published.content.uki()).is_some_and(|summary| summary.signed) {
            return Err(
                "it is signed for Secure Boot; add --service to the `orama image` command that built it"
                    .into(),
            );
        }
        if published.disk.is_none() && !self.format.is_empty() {
            return Err("a release has no boot loader, so --format needs a disk image as --from".into());
        }
        if let Some((disk, _)) = &published.disk {
            check_formats(&self.format, Disk::open(&File::open(disk)?)?.sectors()?)?;
        }
        let home = published
            .disk
            .as_ref()
            .map_or_else(|| self.from.canonicalize(), |(disk, _)| Ok(disk.with_file_name("")))?;
        if out.canonicalize().is_ok_and(|out| out == home) {
            return Err("it is in the output folder; name another with --out".into());
        }
        let text = published.text(".osrel")?;
        let old = os_release_value(text, "IMAGE_VERSION").ok_or("it names no version")?;
        let new = self.version.clone().unwrap_or_else(|| format!("{old}.1"));
        if !orama_release::version::compare(&new, old).is_gt() {
            return Err(
                format!("it has version {old}, and nodes install only higher ones; raise --version").into()
            );
        }
        let line = |line: &str| match line.split_once('=') {
            Some((key @ ("VERSION_ID" | "PRETTY_NAME" | "IMAGE_VERSION"), value)) => {
                format!("{key}={}\n", value.replace(old, &new))
            }
            _ => format!("{line}\n"),
        };
        let os_release = text.lines().map(line).collect();
        Ok((new, os_release))
    }
}

fn unpack(published: &Published, work: &Path, root: &Path) -> Result<(), Cause> {
    let packed = work.join("published.squashfs");
    fs::write(&packed, published.content.root())?;
    run(tool("unsquashfs").args(["-no-xattrs", "-no-progress", "-d"]).args([root, &packed]))?;
    fs::remove_file(packed)?;
    restore_modes(root)?;
    // They are read or written on this machine, which would follow a link.
    for path in ["/etc/os-release", "/etc/passwd", "/etc/group", POLICIES] {
        let path = orama_config::root::below(root, Path::new(path));
        if path.ancestors().take_while(|above| *above != root).any(Path::is_symlink) {
            return Err(format!("{} is behind a link", path.display()).into());
        }
    }
    Ok(())
}

/// Without root, unsquashfs applies the umask, and services could not read their files.
fn restore_modes(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;

    let found = path.symlink_metadata()?;
    if !found.is_symlink() {
        set_mode(path, if found.permissions().mode() & 0o100 == 0 { 0o644 } else { 0o755 })?;
    }
    if found.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| restore_modes(&entry?.path()))?;
    }
    Ok(())
}

/// A root that is ready to be packed.
struct Image<'a> {
    published: &'a Published,
    version: String,
    os_release: String,
    shipment: Shipment,
}

impl Image<'_> {
    fn write(self, work: &Path, formats: &[Format], out: &Path) -> Result<Extended, Cause> {
        let (Self { published, version, os_release, shipment }, made) = (self, work.join("made"));
        fs::create_dir(&made)?;
        fs::write(work.join("root/etc/os-release"), &os_release)?;
        let rootfs = made.join("rootfs.squashfs");
        let verified = rootfs::pack_and_hash(&work.join("root"), &rootfs)?;
        if fs::metadata(&rootfs)?.len() > orama_release::make::SLOT_BYTES {
            let sizes = String::from_iter(shipment.notes.iter().map(|note| format!("; {note}")));
            return Err(
                format!("with these services the root file system does not fit into a slot{sizes}").into()
            );
        }

        let cmdline = uki::with_root(published.text(".cmdline")?, &verified);
        fs::write(made.join("cmdline"), &cmdline)?;
        for (name, section) in [("kernel", ".linux"), ("initrd", ".initrd")] {
            fs::write(made.join(name), section_of(published.content.uki(), section)?)?;
        }
        let uki = made.join(format!("oramaos-{version}.efi"));
        uki::recover_stub(published.content.uki(), work)?;
        let parts = uki::Parts {
            os_release: &os_release,
            cmdline: &cmdline,
            kernel: &made.join("kernel"),
            kernel_release: published.text(".uname")?,
            initrd: &made.join("initrd"),
            boot_loader: work,
        };
        uki::make(&parts, work, &uki)?;

        let (mut disk, mut converted) = (None, Vec::new());
        if let Some((from, format)) = &published.disk {
            let to = disk.insert(made.join(format!("oramaos-v{version}-amd64.img")));
            match format {
                Format::Raw => copy_sparse(&File::open(from)?, &File::create(&*to)?)?,
                _ => disk::convert_to((from, *format), (to, Format::Raw))?,
            }
            install(to, &fs::read(&rootfs)?, &fs::read(&uki)?, &version)?;
            for format in formats.iter().filter(|format| **format != Format::Raw) {
                converted.push(disk::convert(to, *format)?);
            }
        }
        let mut notes = [published.notes.clone(), shipment.notes].concat();
        if published.sbom.is_none() {
            notes
                .push("the published image has no SBOM, so the new one lists only the added services".into());
        }
        sbom::extend(published.sbom.as_ref(), &version, &shipment.components, &made)?;
        manifest::write_short(&version, &verified.root_hash, [&rootfs, &uki], &made)?;

        move_out(&made, out)?;
        let moved = |path: PathBuf| out.join(path.file_name().unwrap_or_default());
        Ok(Extended {
            version,
            root_hash: verified.root_hash,
            folder: out.into(),
            rootfs: moved(rootfs),
            uki: moved(uki),
            disk: disk.map(moved),
            converted: converted.into_iter().map(moved).collect(),
            services: shipment.services,
            notes,
        })
    }
}

/// Replaces slot A and the boot entry in a copy of the disk.
fn install(disk: &Path, rootfs: &[u8], uki: &[u8], version: &str) -> Result<(), Cause> {
    let file = File::options().read(true).write(true).open(disk)?;
    let disk = Disk::open(&file)?;
    let (boot, slot) = (disk.partition(PARTITION_NAMES[0])?, disk.partition(PARTITION_NAMES[1])?);
    if rootfs.len() as u64 + BOOT_RECORD_BYTES > slot.bytes()? {
        return Err("with these services the root file system does not fit into the disk's slot".into());
    }
    slot.write_at(rootfs, 0)?;
    let mut esp = Esp::open(&boot)?;
    for entry in esp.files()?.iter().filter(|entry| entry.name.ends_with(".efi")) {
        esp.remove(entry)?;
    }
    let (name, digest) = (format!("oramaos-{version}+3.efi"), Sha256::digest(uki).into());
    esp.add(&name, u32::try_from(uki.len())?, &digest, |buffer, at| {
        buffer.copy_from_slice(&uki[at as usize..][..buffer.len()]);
        Ok(())
    })?;
    Ok(())
}

/// A release is made of the only UKI in a folder, and refused unless that matches the root beside it.
fn move_out(made: &Path, out: &Path) -> io::Result<()> {
    for entry in fs::read_dir(out)? {
        let (name, path) = entry.map(|entry| (entry.file_name(), entry.path()))?;
        if name.to_str().is_some_and(|name| name.starts_with("oramaos-") && name.ends_with(".efi")) {
            fs::remove_file(path)?;
        }
    }
    let mut names: Vec<_> =
        fs::read_dir(made)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<_>>()?;
    // The UKI comes last, so an interrupted run leaves nothing that could be released with an old SBOM.
    names.sort_by_key(|name| name.as_encoded_bytes().ends_with(b".efi"));
    names.iter().try_for_each(|name| fs::rename(made.join(name), out.join(name)))
}

#[cfg(test)]
mod tests;

//! What decides an image: the options of `orama image`, validated.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_config::review::Review;
use orama_release::{CHANNEL_KEY, DEFAULT_CHANNEL, FLAVOUR_KEY};

use super::agent_toml;
use super::debian::{Debian, DebianError, Package, Part};
use super::disk::{Format, Sectors};
use super::secure_boot::Signer;

/// The options that describe an image.
#[derive(Args, Debug, Clone)]
pub struct ImageArguments {
    /// The agent's configuration: owner, gateway, update server
    #[arg(long, value_name = "FILE")]
    pub agent_toml: Option<PathBuf>,
    /// Certificate (PEM) that the gateway's TLS certificate must chain to
    #[arg(long, value_name = "FILE")]
    pub gateway_ca: Option<PathBuf>,
    /// Configuration of the node's gateway, instead of the self-hosted one that its profile writes
    #[arg(long, value_name = "FILE")]
    pub gateway_toml: Option<PathBuf>,
    /// Service profiles to install [default: those of OramaOS]
    #[arg(long, value_name = "FOLDER")]
    pub policies: Option<PathBuf>,
    #[command(flatten)]
    pub services: ServiceArguments,
    /// Output folder [default: target/image in a checkout, otherwise oramaos-image]
    #[arg(long, value_name = "FOLDER")]
    pub out: Option<PathBuf>,
    /// Version of the image; names sort as systemd-boot sorts versions
    #[arg(long, default_value = env!("CARGO_PKG_VERSION"))]
    pub version: String,
    /// Leave out the third-party services (rqlite, Olric, IPFS, CoreDNS)
    #[arg(long)]
    pub without_services: bool,
    /// Size of the data partition in MiB
    #[arg(long, value_name = "MIB", default_value_t = 256)]
    pub data_mib: u32,
    /// Also write the disk in these formats; docs/install/providers.md lists what each provider needs
    #[arg(long, value_enum, value_delimiter = ',')]
    pub format: Vec<Format>,
    /// The same as --format qcow2
    #[arg(long)]
    pub qcow2: bool,
    /// Driver set; all nodes of a cluster must use the same
    #[arg(long, value_enum, default_value = "cloud")]
    pub flavour: Flavour,
    /// Sign boot loader and kernel image with this RSA key (PEM), for Secure Boot
    #[arg(long, value_name = "FILE", requires = "secure_boot_certificate")]
    pub secure_boot_key: Option<PathBuf>,
    /// Its certificate (PEM), which a machine in setup mode enrolls at its first boot
    #[arg(long, value_name = "FILE", requires = "secure_boot_key")]
    pub secure_boot_certificate: Option<PathBuf>,
    /// Logical sector size of the target disks; releases are the same for both
    #[arg(long, value_enum, default_value = "512")]
    pub sector_bytes: Sectors,
    #[command(flatten)]
    pub prebuilt: Prebuilt,
}

/// Parts that another build system made. What is not given is compiled here, or Debian's.
#[derive(Args, Debug, Clone, Default)]
#[command(next_help_heading = "Parts from another build system")]
pub struct Prebuilt {
    /// Take agent, services, cryptsetup, mkfs.ext4, their libraries and certificates from this root, and nothing else of it
    #[arg(long, value_name = "FOLDER", requires = "init")]
    pub system_root: Option<PathBuf>,
    /// A static orama-init
    #[arg(long, value_name = "FILE", requires = "system_root")]
    pub init: Option<PathBuf>,
    /// A bzImage; its modules, if it has any, are in lib/modules of the system root
    #[arg(long, value_name = "FILE")]
    pub kernel: Option<PathBuf>,
    /// Where systemd-bootx64.efi and linuxx64.efi.stub are, and for BIOS boot GRUB's folder i386-pc
    #[arg(long, value_name = "FOLDER")]
    pub boot_loader: Option<PathBuf>,
    /// Packages for the SBOM, with a name and a version on each line; for one of Debian's, also its source package and SHA-256
    #[arg(long, value_name = "FILE")]
    pub packages: Option<PathBuf>,
    /// The exported parts that all of the above are in, if any.
    #[arg(skip)]
    pub parts: Option<PathBuf>,
}

#[derive(Args, Debug, Clone, Default)]
pub struct ServiceArguments {
    /// Add the service in this folder: its profile NAME.toml, and its files at their paths, as in an unpacked package. Repeatable
    #[arg(long = "service", value_name = "DIR")]
    pub folders: Vec<PathBuf>,
    /// Take shared libraries that the image and DIR lack from this root, such as / on Debian 12
    #[arg(long, value_name = "ROOT", requires = "folders")]
    pub libraries: Option<PathBuf>,
}

/// The set of drivers in an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Flavour {
    /// VirtIO, NVMe, AWS, Google, Azure, VMware, Xen
    Cloud,
    /// The same, and SATA, SAS and the usual network cards of servers
    Metal,
}

/// What an image is made for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Small and fast on a node.
    Release,
    /// There in seconds after a changed line, and with the program that abuses its sandbox.
    Test,
    /// Like a test's, but with optimised programs. A release has no agent that runs as a process.
    ProcessBenchmark,
}

/// Everything that decides an image.
#[derive(Debug, Clone)]
pub struct ImageOptions {
    /// Root of the workspace, or a folder of exported parts: both have `image` and `policies`.
    pub workspace: PathBuf,
    /// Cargo's target folder; builds and downloads are kept below `image/` in it.
    pub target: PathBuf,
    pub agent_toml: Option<PathBuf>,
    pub gateway_ca: Option<PathBuf>,
    pub gateway_toml: Option<PathBuf>,
    pub policies: Option<PathBuf>,
    pub services: ServiceArguments,
    pub out: Option<PathBuf>,
    pub version: String,
    pub with_services: bool,
    pub data_mib: u32,
    pub formats: Vec<Format>,
    pub flavour: Flavour,
    pub secure_boot: Option<Signer>,
    pub sectors: Sectors,
    pub prebuilt: Prebuilt,
    pub purpose: Purpose,
    /// A program that takes the place of the service's program with its name.
    pub instead: Option<PathBuf>,
    /// For a test: the configuration and the profiles are broken on purpose, so they are not checked.
    pub agent_fails: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum InputsError {
    #[error(
        "cannot use version {version:?}: it must start with a digit and have at most 32 digits, letters, single dots and ~; write a release candidate as 1.2.0~rc1, because a hyphen sorts after 1.2.0"
    )]
    Version { version: String },
    #[error("cannot make a data partition of {mib} MiB: choose --data-mib between 32 and 1048576")]
    DataSize { mib: u32 },
    #[error("cannot use {}: it is not a file", path.display())]
    NotAFile { path: PathBuf },
    #[error(transparent)]
    AgentToml(#[from] agent_toml::AgentTomlError),
    #[error("cannot use the profiles")]
    Profiles(#[source] Box<orama_config::root::RootError>),
    #[error("cannot use {}: it is not a folder", path.display())]
    NotAFolder { path: PathBuf },
    #[error("cannot use {}: {why}", path.display())]
    Unusable { path: PathBuf, why: String },
    #[error("cannot write a disk with 4096-byte sectors as {0}, whose sectors have 512; choose raw or qcow2")]
    Sectors(&'static str),
}

pub(super) fn check_version(version: &str) -> Result<(), InputsError> {
    orama_release::check_version(version).map_err(|_| InputsError::Version { version: version.into() })
}

pub(super) fn check_out_folder(path: &Path) -> Result<(), InputsError> {
    match orama_files::check_output_name(path, &[]) {
        _ if path.is_dir() => Ok(()),
        _ if path.exists() => Err(InputsError::NotAFolder { path: path.into() }),
        checked => checked.map_err(|why| InputsError::Unusable {
            path: path.into(),
            why: format!("{why}; --out names a folder, and --format the formats of the disks in it"),
        }),
    }
}

pub(super) fn check_formats(formats: &[Format], sectors: Sectors) -> Result<(), InputsError> {
    match formats.iter().find(|format| matches!(format, Format::Vhd | Format::Vmdk)) {
        Some(format) if sectors == Sectors::Large => Err(InputsError::Sectors(format.extension())),
        Some(_) | None => Ok(()),
    }
}

impl ImageArguments {
    /// The options for this workspace and target folder.
    pub fn options(mut self, workspace: &Path, target: &Path) -> ImageOptions {
        if self.qcow2 && !self.format.contains(&Format::Qcow2) {
            self.format.push(Format::Qcow2);
        }
        ImageOptions {
            agent_toml: self.agent_toml,
            gateway_ca: self.gateway_ca,
            gateway_toml: self.gateway_toml,
            policies: self.policies,
            services: self.services,
            out: self.out,
            version: self.version,
            with_services: !self.without_services,
            data_mib: self.data_mib,
            formats: self.format,
            flavour: self.flavour,
            sectors: self.sector_bytes,
            prebuilt: self.prebuilt,
            secure_boot: self
                .secure_boot_key
                .zip(self.secure_boot_certificate)
                .map(|(key, certificate)| Signer { key, certificate }),
            ..ImageOptions::new(workspace, target)
        }
    }
}

impl ImageOptions {
    /// An image of this workspace with nothing out of the ordinary.
    pub fn new(workspace: &Path, target: &Path) -> ImageOptions {
        ImageOptions {
            workspace: workspace.into(),
            target: target.into(),
            agent_toml: None,
            gateway_ca: None,
            gateway_toml: None,
            policies: None,
            services: ServiceArguments::default(),
            out: None,
            version: env!("CARGO_PKG_VERSION").into(),
            with_services: true,
            data_mib: 256,
            formats: vec![],
            flavour: Flavour::Cloud,
            secure_boot: None,
            sectors: Sectors::Small,
            prebuilt: Prebuilt::default(),
            purpose: Purpose::Release,
            instead: None,
            agent_fails: false,
        }
    }

    pub(super) fn out_folder(&self) -> PathBuf {
        self.out.clone().unwrap_or_else(|| self.target.join("image"))
    }

    /// Compiled programs and downloads, shared by all images.
    pub(super) fn cache_folder(&self) -> PathBuf {
        self.target.join("image/cache")
    }

    pub(super) fn debian(&self) -> Result<Debian, DebianError> {
        Debian::open(&self.workspace, &self.cache_folder())
    }

    /// Those that no other build system gives.
    pub(super) fn debian_parts(&self) -> Vec<Part> {
        let Prebuilt { system_root, kernel, boot_loader, .. } = &self.prebuilt;
        let parts = [
            (kernel, Part::Kernel),
            (boot_loader, Part::Boot),
            (system_root, Part::System),
            (system_root, Part::Link),
        ];
        // A build system that gives both kernel and root gives the firmware too.
        let has_firmware = self.flavour == Flavour::Metal && (kernel.is_none() || system_root.is_none());
        let parts = parts.into_iter().filter(|(given, _)| given.is_none()).map(|(_, part)| part);
        parts.chain(has_firmware.then_some(Part::Firmware)).collect()
    }

    /// Debian's packages in the image, and a note for each that is not the locked one.
    pub(super) fn debian_packages(&self, has_grub: bool) -> Result<(Vec<Package>, Vec<String>), DebianError> {
        let (mut packages, mut notes) = (BTreeSet::new(), BTreeSet::new());
        for part in self.debian_parts() {
            let unpacked = self.debian()?.unpacked(part)?;
            packages.extend(unpacked.packages);
            notes.extend(unpacked.notes);
        }
        // grub-common only has the program that links GRUB's modules.
        packages.retain(|package| package.source != "grub2" || (has_grub && package.name != "grub-common"));
        Ok((Vec::from_iter(packages), Vec::from_iter(notes)))
    }

    /// The one that was given, or Debian's.
    pub(super) fn boot_loader_folder(&self) -> Result<PathBuf, DebianError> {
        match &self.prebuilt.boot_loader {
            Some(given) => Ok(given.clone()),
            None => Ok(self.debian()?.unpacked(Part::Boot)?.root.join("usr/lib/systemd/boot/efi")),
        }
    }

    /// The one that was given, or Debian's.
    pub(super) fn system_root(&self) -> Result<PathBuf, DebianError> {
        match &self.prebuilt.system_root {
            Some(given) => Ok(given.clone()),
            None => Ok(self.debian()?.unpacked(Part::System)?.root),
        }
    }

    pub(super) fn agent_toml_file(&self) -> PathBuf {
        self.agent_toml.clone().unwrap_or_else(|| self.workspace.join("image/agent.toml"))
    }

    pub(super) fn policies_folder(&self) -> PathBuf {
        self.policies.clone().unwrap_or_else(|| self.workspace.join("policies"))
    }

    /// Refuses early what would fail late or, worse, boot. Returns warnings.
    pub(super) fn validate(&self) -> Result<Vec<String>, InputsError> {
        self.out.as_deref().map_or(Ok(()), check_out_folder)?;
        check_formats(&self.formats, self.sectors)?;
        check_version(&self.version)?;
        // LUKS2 with 1 MiB of metadata twice and an ext4 that is worth having need this much.
        if !(32..=1 << 20).contains(&self.data_mib) {
            return Err(InputsError::DataSize { mib: self.data_mib });
        }
        let signer = self.secure_boot.iter().flat_map(|signer| [&signer.key, &signer.certificate]);
        let Prebuilt { system_root, init, kernel, boot_loader, packages, parts: _ } = &self.prebuilt;
        for path in [&self.agent_toml, &self.gateway_ca, &self.gateway_toml, init, kernel, packages]
            .into_iter()
            .flatten()
            .chain(signer)
        {
            if !path.is_file() {
                return Err(InputsError::NotAFile { path: path.clone() });
            }
        }
        let folders = [&self.policies, system_root, boot_loader, &self.services.libraries];
        if let Some(path) =
            folders.into_iter().flatten().chain(&self.services.folders).find(|path| !path.is_dir())
        {
            return Err(InputsError::NotAFolder { path: path.clone() });
        }
        if self.agent_fails {
            return Ok(Vec::new());
        }
        let path = self.agent_toml_file();
        let config = agent_toml::check(&path, self.gateway_ca.is_some())?;
        let profiles = orama_config::root::profiles(&self.policies_folder())
            .map_err(|error| InputsError::Profiles(error.into()))?;
        // The profiles of added services are read later.
        let review = match self.services.folders.is_empty() {
            true => Review::of_image(&config, &profiles),
            false => Review::of_config(&config),
        };
        let mut warnings = review.verdict().map_err(|why| InputsError::Unusable { path, why })?;
        if self.gateway_ca.is_some() && config.gateway.and_then(|gateway| gateway.ca).is_none() {
            warnings.push("--gateway-ca is not used, because agent.toml has no gateway.ca".into());
        }
        Ok(warnings)
    }

    /// The lines of os-release that name flavour and channel.
    pub(super) fn track(&self) -> String {
        let config = orama_config::load(&self.agent_toml_file());
        let channel = config.map_or_else(|_| DEFAULT_CHANNEL.into(), |config| config.update.channel);
        let flavour = format!("{:?}", self.flavour).to_lowercase();
        format!("{FLAVOUR_KEY}={flavour}\n{CHANNEL_KEY}={channel}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workspace() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
    }

    fn with_version(version: &str) -> Result<(), InputsError> {
        let mut options = ImageOptions::new(&workspace(), "/t".as_ref());
        options.version = version.into();
        options.validate().map(drop)
    }

    #[test]
    fn versions_that_would_sort_wrongly_are_refused() {
        for version in ["0.1.0", "1.10.0", "1.2.0~rc1", "2026.01"] {
            assert!(with_version(version).is_ok(), "{version}");
        }
        for version in ["", "1.2.0-rc1", "v1.0", "1.0+3", "../x", "1 0", "1..2", &"1".repeat(33)] {
            assert!(with_version(version).is_err(), "{version}");
        }
    }

    #[test]
    fn profiles_that_a_node_would_refuse_stop_the_build() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::copy(workspace().join("policies/coredns.toml"), folder.path().join("coredns.toml")).unwrap();
        let mut options = ImageOptions::new(&workspace(), "/t".as_ref());
        options.policies = Some(folder.path().into());
        let said = orama_failure::chain(&options.validate().unwrap_err());
        assert!(said.contains("coredns.toml") && said.contains("unknown set `base`"), "{said}");
    }

    #[test]
    fn os_release_names_flavour_and_channel() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut options = ImageOptions::new(&workspace(), "/t".as_ref());
        assert_eq!(options.track(), "VARIANT_ID=cloud\nORAMA_CHANNEL=stable\n");
        let plain = std::fs::read_to_string(options.agent_toml_file()).unwrap();
        std::fs::write(file.path(), plain + "[update]\nchannel = \"devnet\"\n").unwrap();
        (options.agent_toml, options.flavour) = (Some(file.path().into()), Flavour::Metal);
        assert_eq!(options.track(), "VARIANT_ID=metal\nORAMA_CHANNEL=devnet\n");
    }

    #[test]
    fn options_that_cannot_work_are_named_before_the_build() {
        let (plain, file) =
            (ImageOptions::new(&workspace(), "/t".as_ref()), tempfile::NamedTempFile::new().unwrap());
        std::fs::write(&file, "update.trial_minutes = 0").unwrap();
        let (path, to) = (Some(file.path().to_owned()), |out: &str| Some(PathBuf::from(out)));
        assert!(plain.validate().unwrap().is_empty());
        for (options, words) in [
            (ImageOptions { out: to("node.qcow2"), ..plain.clone() }, "--out names a folder"),
            (ImageOptions { out: to("s3://images/new"), ..plain.clone() }, "not a local path"),
            (ImageOptions { out: path.clone(), ..plain.clone() }, "not a folder"),
            (ImageOptions { formats: vec![Format::Vhd], sectors: Sectors::Large, ..plain.clone() }, "as vhd"),
            (ImageOptions { agent_toml: path.clone(), ..plain.clone() }, "update.trial_minutes is 0"),
            (ImageOptions { gateway_ca: path, ..plain.clone() }, "--gateway-ca is not used"),
        ] {
            let said =
                options.validate().map_or_else(|error| error.to_string(), |warnings| warnings.concat());
            assert!(said.contains(words), "{words}: {said}");
        }
    }

    #[test]
    fn files_that_are_not_there_are_named() {
        let mut options = ImageOptions::new(&workspace(), "/t".as_ref());
        options.gateway_ca = Some("/no/such.pem".into());
        assert_eq!(options.validate().unwrap_err().to_string(), "cannot use /no/such.pem: it is not a file");
    }
}

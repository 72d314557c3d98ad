//! The folder that `cargo xtask test vm` (or the demo) prepares: images, host-side programs, certificates.
//! Owns its layout and the folders of runs in it.

use std::path::{Path, PathBuf};

use crate::backend::Backend;
use crate::pki::{Pki, PkiError};

/// Names the folder for scenarios.
pub const VARIABLE: &str = "ORAMA_TEST_IMAGES";

#[derive(Clone, Debug)]
pub struct Artifacts {
    folder: PathBuf,
    /// The folder of the host-side programs.
    programs: PathBuf,
}

/// Which disk image. Only [`Image::Shipped`] has the programs of a release unless `--full` builds them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Image {
    /// Every service that a release has, with the authority of this folder pinned.
    Node,
    /// The same, and each service a second time under another uid, where it cannot start: its ports are taken.
    Twins,
    /// The product with rqlite and the gateway with its registry as its only services.
    Small,
    /// The small one as a release is compiled, and by the recipes for Buildroot: for how much memory the agent takes, and which keys are left in it.
    Shipped,
    /// The product with a vault-guardian and rqlite: a node that keeps the keys of others.
    Keeper,
    /// All shipped services, with a built-in owner and update server. Scenarios that follow the manual boot it.
    Whole,
    /// The release after that.
    WholeNext,
    /// The release after that one, for when it was rolled back.
    WholeFixed,
    /// Guardian, gateway, registry and names. It names an owner and no gateway: such nodes need no host.
    Cluster,
    /// What comes after that.
    ClusterNext,
    /// Guardian, gateway, registry and rqlite, without a host: too much for six emulated machines.
    Database,
    /// What comes after that.
    DatabaseNext,
    /// The same with the service `store`, whose data has one copy.
    Chaos,
    /// What comes after that.
    ChaosNext,
    /// The small one with a policy for rqlite that does not parse.
    BadPolicy,
    /// What comes after the small one: the same, and a line more.
    Next,
    /// What comes after that: its agent cannot read its configuration, and ends.
    Broken,
    /// A good release after [`Image::Next`], for a node on which that one has failed.
    Fixed,
    /// The small one with services that do what no service should.
    Abuse,
    /// No services, drivers for real servers, and signed for Secure Boot.
    Metal,
    /// What comes after that, without a signature for Secure Boot.
    UnsignedNext,
    /// What comes after that, signed with the same key.
    SignedNext,
    /// No services, for a disk with sectors of 4096 bytes.
    LargeSectors,
    /// The small one with the programs and profiles of the previous release.
    Previous,
    /// The same as an update for [`Image::Oldest`]: a higher version, and no static address.
    PreviousUpdate,
    /// Guardian, gateway and registry. As the published image, it names no owner, gateway or update server.
    Generic,
    /// What comes after that.
    GenericNext,
    /// The small one with the programs and profiles of the oldest release that can be upgraded, 0.2.
    Oldest,
    /// As in the archive: the workspace's version, every service, and no owner, gateway or update server.
    Published,
    /// Guardian, gateway, registry and rqlite of the previous release, without a host. [`Image::DatabaseNext`] updates it.
    PreviousCluster,
}

#[derive(Debug, thiserror::Error)]
pub enum ArtifactsError {
    #[error("{VARIABLE} is not set: run `cargo xtask test vm`, which builds the images and sets it")]
    Unset,
    #[error("{path} is missing: run `cargo xtask test vm`, which builds it")]
    Missing { path: PathBuf },
    #[error("cannot make the folder {path}")]
    Folder {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
}

impl Image {
    pub const ALL: [Image; 30] = [
        Image::Node,
        Image::Twins,
        Image::Small,
        Image::Shipped,
        Image::Keeper,
        Image::Whole,
        Image::WholeNext,
        Image::WholeFixed,
        Image::Cluster,
        Image::ClusterNext,
        Image::Database,
        Image::DatabaseNext,
        Image::Chaos,
        Image::ChaosNext,
        Image::BadPolicy,
        Image::Next,
        Image::Broken,
        Image::Fixed,
        Image::Abuse,
        Image::Metal,
        Image::UnsignedNext,
        Image::SignedNext,
        Image::LargeSectors,
        Image::Previous,
        Image::PreviousUpdate,
        Image::Generic,
        Image::GenericNext,
        Image::Oldest,
        Image::Published,
        Image::PreviousCluster,
    ];

    /// What a machine needs to run it, MiB.
    pub fn memory_mib(self) -> u32 {
        match self {
            // Eight services: idle about 450 MiB, under load as much as their limits allow.
            Image::Node
            | Image::Twins
            | Image::Whole
            | Image::WholeNext
            | Image::WholeFixed
            | Image::Published => 1536,
            Image::Small
            | Image::Shipped
            | Image::Keeper
            | Image::BadPolicy
            | Image::Previous
            | Image::PreviousUpdate
            | Image::Oldest
            | Image::Next
            | Image::Broken
            | Image::Fixed => 320,
            Image::Cluster
            | Image::ClusterNext
            | Image::Database
            | Image::DatabaseNext
            | Image::Chaos
            | Image::ChaosNext
            | Image::Generic
            | Image::GenericNext
            | Image::PreviousCluster
            | Image::Abuse
            | Image::Metal
            | Image::UnsignedNext
            | Image::SignedNext
            | Image::LargeSectors => 512,
        }
    }
}

impl Artifacts {
    pub fn at(folder: &Path) -> Self {
        Self { folder: folder.to_owned(), programs: folder.join("bin") }
    }

    /// The same folder, with the host-side programs of the earlier release that this image has.
    pub fn with_programs_of(&self, image: Image) -> Self {
        Self { folder: self.folder.clone(), programs: self.image_path(image).with_extension("bin") }
    }

    /// The folder that the environment names.
    pub fn from_environment() -> Result<Self, ArtifactsError> {
        let folder = std::env::var_os(VARIABLE).ok_or(ArtifactsError::Unset)?;
        let artifacts = Self::at(Path::new(&folder));
        artifacts.existing(artifacts.folder.clone())?;
        Ok(artifacts)
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Where the image is, or goes.
    pub fn image_path(&self, image: Image) -> PathBuf {
        self.folder.join(match image {
            Image::Node => "node.img",
            Image::Twins => "twins.img",
            Image::Small => "small.img",
            Image::Shipped => "shipped.img",
            Image::Keeper => "keeper.img",
            Image::Whole => "whole.img",
            Image::WholeNext => "whole-next.img",
            Image::WholeFixed => "whole-fixed.img",
            Image::Cluster => "cluster.img",
            Image::ClusterNext => "cluster-next.img",
            Image::Database => "database.img",
            Image::DatabaseNext => "database-next.img",
            Image::Chaos => "chaos.img",
            Image::ChaosNext => "chaos-next.img",
            Image::BadPolicy => "bad-policy.img",
            Image::Next => "next.img",
            Image::Broken => "broken.img",
            Image::Fixed => "fixed.img",
            Image::Abuse => "abuse.img",
            Image::Metal => "metal.img",
            Image::UnsignedNext => "unsigned-next.img",
            Image::SignedNext => "signed-next.img",
            Image::LargeSectors => "large-sectors.img",
            Image::Previous => "previous.img",
            Image::PreviousUpdate => "previous-update.img",
            Image::Oldest => "oldest.img",
            Image::Published => "published.img",
            Image::Generic => "generic.img",
            Image::GenericNext => "generic-next.img",
            Image::PreviousCluster => "previous-cluster.img",
        })
    }

    /// The folder for `orama-dev machine --agents`, so that a process node of the previous release runs that release's agent.
    pub fn agents_folder(&self) -> PathBuf {
        self.folder.join("agents")
    }

    /// The folder of what the image was made of, from which a release can be made.
    pub fn release_source(&self, image: Image) -> Result<PathBuf, ArtifactsError> {
        self.existing(self.image_path(image).with_extension(""))
    }

    pub fn image(&self, image: Image) -> Result<PathBuf, ArtifactsError> {
        self.existing(self.image_path(image))
    }

    /// Where a host-side program is, or goes: `orama`, `orama-gateway`, `vault-guardian`.
    pub fn program_path(&self, name: &str) -> PathBuf {
        self.programs.join(name)
    }

    pub fn program(&self, name: &str) -> Result<PathBuf, ArtifactsError> {
        self.existing(self.program_path(name))
    }

    /// The authority that the images pin, and the gateway's certificate.
    pub fn pki(&self) -> Result<Pki, PkiError> {
        Pki::in_folder(&self.folder.join("pki"))
    }

    /// Apart for each backend, as a scenario may run on both at once.
    fn run_path(&self, name: &str) -> PathBuf {
        let runs = if Backend::current() == Backend::Qemu { "runs" } else { "process-runs" };
        self.folder.join(runs).join(name)
    }

    /// An empty folder for one run; what an earlier run of the same name left there is removed.
    pub fn run_folder(&self, name: &str) -> Result<PathBuf, ArtifactsError> {
        let path = self.run_path(name);
        let failed = |source| ArtifactsError::Folder { path: path.clone(), source };
        match std::fs::remove_dir_all(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(failed(error)),
            _ => {}
        }
        std::fs::create_dir_all(&path).map_err(failed)?;
        // libtest does not capture this line. `cargo xtask test` reads it, to delete the disks after a pass.
        let line = format!("disks and logs: {}\n", path.display());
        std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).map_err(failed)?;
        Ok(path)
    }

    fn existing(&self, path: PathBuf) -> Result<PathBuf, ArtifactsError> {
        if path.exists() { Ok(path) } else { Err(ArtifactsError::Missing { path }) }
    }
}

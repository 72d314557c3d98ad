//! Who publishes releases: the real `orama release` commands with the owner's wallet, and a plain web server with the folder
//! that they make, where the images of tests look for updates.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};

use crate::artifacts::{Artifacts, ArtifactsError, Image};
use crate::net::Namespace;
use crate::process::{Process, ProcessError, START_LIMIT};

/// What images of tests have in `[update]`, as the host sees it.
const PORT: &str = "8480";
/// Whose address is in the images.
const OWNER: [u8; 32] = [0x11; 32];
const PASSWORD: &str = "correct horse battery staple";

pub struct Publisher {
    program: PathBuf,
    artifacts: Artifacts,
    folder: PathBuf,
    _server: Process,
}

#[derive(Debug, thiserror::Error)]
pub enum PublishError {
    #[error(transparent)]
    Artifacts(#[from] ArtifactsError),
    #[error("cannot start the server of releases")]
    Server(#[from] ProcessError),
    #[error("cannot write {path}")]
    Write {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot make the owner's keystore: {0}")]
    Wallet(String),
    #[error("{command} failed: {message}")]
    Failed { command: String, message: String },
}

impl Publisher {
    /// An empty release folder, and its server; `folder` is the run's.
    pub fn start(network: &Namespace, artifacts: &Artifacts, folder: &Path) -> Result<Self, PublishError> {
        let releases = folder.join("releases");
        std::fs::create_dir_all(&releases)
            .map_err(|source| PublishError::Write { path: releases.clone(), source })?;
        let key = SecretKey::from_bytes(&OWNER).map_err(|error| PublishError::Wallet(error.to_string()))?;
        let keystore = Keystore::write(&key, PASSWORD.as_bytes(), Cost::Cheap)
            .map_err(|error| PublishError::Wallet(error.to_string()))?;
        for (name, text) in [("release-keystore", keystore.as_str()), ("release-password", PASSWORD)] {
            let path = folder.join(name);
            std::fs::write(&path, text).map_err(|source| PublishError::Write { path, source })?;
        }
        let mut server = network.command("/usr/bin/python3");
        server.args(["-m", "http.server", PORT, "--bind", "0.0.0.0", "--directory"]).arg(&releases);
        let mut server = Process::start("release server", server, &folder.join("releases.log"))?;
        let listens = || TcpStream::connect(format!("127.0.0.1:{PORT}")).is_ok();
        server.wait_until("listener", START_LIMIT, || network.run(listens))?;
        let program = artifacts.program("orama")?;
        Ok(Self { program, artifacts: artifacts.clone(), folder: folder.to_owned(), _server: server })
    }

    /// Makes a release of what the image was made of, signed by the owner.
    pub fn publish(&self, image: Image) -> Result<(), PublishError> {
        let from = self.artifacts.release_source(image)?;
        let releases = self.folder.join("releases");
        // These are meant to reach a node and fail there.
        let unchecked = matches!(image, Image::Broken | Image::BadPolicy).then_some("--skip-checks");
        // A generic image names nobody: its nodes trust their owner.
        let owner = SecretKey::from_bytes(&OWNER).map_err(|error| PublishError::Wallet(error.to_string()))?;
        let signer =
            (image == Image::GenericNext).then(|| format!("--signer={}", owner.public_key().address()));
        // Quick rather than small.
        let build = ["release", "build", "--level", "1", "--from"];
        self.run(
            Command::new(&self.program)
                .args(build)
                .arg(from)
                .arg("--to")
                .arg(&releases)
                .args(unchecked)
                .args(&signer),
        )?;
        let mut sign = Command::new(&self.program);
        sign.args(["release", "sign"]).arg(&releases).args(unchecked);
        sign.arg("--keystore").arg(self.folder.join("release-keystore"));
        sign.arg("--password-file").arg(self.folder.join("release-password"));
        self.run(&mut sign)
    }

    fn run(&self, command: &mut Command) -> Result<(), PublishError> {
        let message = match command.env_clear().stdin(Stdio::null()).output() {
            Ok(output) if output.status.success() => return Ok(()),
            Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
            Err(error) => error.to_string(),
        };
        Err(PublishError::Failed { command: format!("{command:?}"), message })
    }
}

//! For the tests of several packages, which include this file: `rclone serve s3`, which checks every signature.

#![allow(dead_code)]

use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

pub const KEY_ID: &str = "backup-test-key-id";
pub const SECRET: &str = "backup-test-secret-key";
pub const BUCKET: &str = "bucket";

/// From `cargo xtask setup`, or from PATH when a test is run by hand.
pub fn rclone() -> PathBuf {
    let packages = std::env::var_os("ORAMA_TEST_PACKAGES");
    packages.map_or_else(|| "rclone".into(), |folder| Path::new(&folder).join("rclone/bin/rclone"))
}

/// The `[backup]` section without its heading.
pub fn settings(address: SocketAddr) -> String {
    format!(
        "endpoint = \"http://{address}\"\nbucket = \"{BUCKET}\"\nprefix = \"p\"\n\
         access_key_id = \"{KEY_ID}\"\nsecret_access_key = \"{SECRET}\"\n"
    )
}

pub struct S3 {
    process: Child,
    pub address: SocketAddr,
    /// The bucket, in which each object is a file. The server caches a folder once it has listed it.
    pub folder: PathBuf,
}

impl S3 {
    pub fn on_loopback(root: &Path) -> Self {
        Self::start(Command::new(rclone()), Ipv4Addr::LOCALHOST, root)
    }

    /// `command` runs rclone, possibly in a namespace.
    pub fn start(mut command: Command, host: Ipv4Addr, root: &Path) -> Self {
        let folder = root.join(BUCKET);
        std::fs::create_dir_all(&folder).unwrap();
        command.args(["serve", "s3", "--config", "", "--addr", &format!("{host}:0")]);
        command.args(["--etag-hash", "", "--auth-key", &format!("{KEY_ID},{SECRET}")]);
        let started = command.arg(root).stdin(Stdio::null()).stderr(Stdio::piped()).spawn();
        let mut process = started.expect("rclone 1.65 or later: run `cargo xtask setup`");
        let mut log = BufReader::new(process.stderr.take().unwrap()).lines().map_while(Result::ok);
        let address =
            log.find_map(|line| line.split_once("http://")?.1.split(['/', ']']).next()?.parse().ok());
        std::thread::spawn(move || log.for_each(drop));
        Self { process, address: address.expect("rclone serves"), folder }
    }

    pub fn settings(&self) -> String {
        settings(self.address)
    }

    /// The file of the object with this key.
    pub fn file(&self, key: &str) -> PathBuf {
        self.folder.join("p").join(key)
    }

    /// The files in a folder of keys.
    pub fn files(&self, folder: &str) -> Vec<PathBuf> {
        std::fs::read_dir(self.file(folder))
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path())
            .collect()
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

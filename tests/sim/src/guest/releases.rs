//! The update server: a release folder that the publisher's own code fills, behind a static web server.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use orama_release::Trust;
use orama_release::make::{Effort, Folder, Plan, build};
use orama_sim::cluster::{OWNER, wallet};
use orama_sim::image::{Release, VALID_SECONDS};

use crate::Failure;

const FOLDER: &str = "/srv/releases";

pub fn serve() -> Result<(), Failure> {
    crate::web::serve("0.0.0.0:80", |path| std::fs::read(format!("{FOLDER}{path}")).ok())
}

pub fn publish(version: &str, is_healthy: bool) -> Result<(), Failure> {
    let (folder, signer) = (Folder::new(Path::new(FOLDER)), wallet(&OWNER));
    let Release { root, uki, .. } = Release::new(version, is_healthy);
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let plan = Plan {
        version: version.into(),
        sequence: None,
        arch: "amd64".into(),
        published: now,
        expires: now + VALID_SECONDS,
        minimum: 0,
        trust: Trust { threshold: 1, signers: vec![signer.public_key().address()] },
        notes: String::new(),
        bases: 1,
        effort: Effort { level: 1, ..Effort::default() },
    };
    let (latest, _) = build(&folder, root, &uki, plan, &|_| {})?;
    let missing = folder.sign(version, signer.sign(&latest.sha256.to_string()).to_string())?;
    missing.map_or(Ok(()), |error| Err(error.into()))
}

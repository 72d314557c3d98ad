//! Reads an image's version and trusted signers from the image itself. Nodes rely on these, so a release must match them.

use std::path::Path;
use std::process::Command;

use orama_release::{Trust, os_release_value};
use orama_wallet::Address;
use serde::Deserialize;

use super::tool::stdout_of;
use super::uki;
use crate::failure::{Exit, Failure};
use crate::output::Output;

const FILE_LIMIT_BYTES: u64 = 1 << 20;

/// The parts of agent.toml that name the release signers. Other keys are ignored, for `--skip-checks`.
#[derive(Deserialize)]
struct AgentToml {
    #[serde(default)]
    update: Update,
    owner: Option<Owner>,
    gateway: Option<serde::de::IgnoredAny>,
}

#[derive(Default, Deserialize)]
struct Update {
    #[serde(default)]
    signers: Vec<Address>,
    threshold: Option<u8>,
}

#[derive(Deserialize)]
struct Owner {
    wallet: Address,
}

/// The signers in the image's agent.toml, which `named` must match. `named` is used for a generic image, and with a notice
/// if the file cannot be read.
pub fn trust(root: &Path, named: Option<Trust>, output: &Output) -> Result<Trust, Failure> {
    let text = match (file(root, "etc/orama/agent.toml"), named.as_ref()) {
        (Ok(text), _) => text,
        (Err(why), None) => {
            let why = format!("cannot determine the image's release signers: {}", why.what());
            return Err(Failure::new(Exit::Usage, why)
                .next("install squashfs-tools, or pass --threshold and one --signer per signer"));
        }
        (Err(why), Some(named)) => {
            output.progress(&format!("the image's release signers are not checked: {}", why.what()));
            return Ok(named.clone());
        }
    };
    let wrong = |why: &str| {
        let next =
            "nodes trust the signers in the image; if those are wrong, fix agent.toml and rebuild the image";
        Failure::new(Exit::Failed, format!("cannot use the image's agent.toml: {why}")).next(next)
    };
    let toml: AgentToml = toml::from_str(&text).map_err(|error| wrong(error.message()))?;
    if toml.gateway.is_none() && toml.owner.is_none() && toml.update.signers.is_empty() {
        return named.ok_or_else(|| {
            Failure::new(Exit::Usage, "cannot determine the release signers: a generic image names none")
                .next("pass --signer with each wallet that your nodes trust; by default that is their owner")
        });
    }
    let image = trust_of(toml).ok_or_else(|| wrong("it names no release signer and no owner"))?;
    match named {
        Some(named) if !same(&named, &image) => {
            let (named, image) = (words(&named), words(&image));
            Err(wrong(&format!("it trusts {image}, and the release names {named}")))
        }
        _ => Ok(image),
    }
}

fn trust_of(toml: AgentToml) -> Option<Trust> {
    let mut signers = toml.update.signers;
    if signers.is_empty() {
        signers.push(toml.owner?.wallet);
    }
    Some(Trust { threshold: toml.update.threshold.unwrap_or(1), signers })
}

/// In any order; `named` has nobody twice.
fn same(named: &Trust, image: &Trust) -> bool {
    named.threshold == image.threshold
        && named.signers.len() == image.signers.len()
        && named.signers.iter().all(|signer| image.signers.contains(signer))
}

fn words(trust: &Trust) -> String {
    let signers: Vec<String> = trust.signers.iter().map(ToString::to_string).collect();
    format!("{} of {}", trust.threshold, signers.join(", "))
}

/// Both places must have this version: the boot loader sorts by the UKI's, and the node reports the root file system's.
pub fn check_version(root: &Path, uki: &[u8], version: &str) -> Result<(), Failure> {
    let in_uki = uki::sections(uki).into_iter().find(|(name, _)| name == ".osrel");
    let in_uki = in_uki.map(|(_, text)| String::from_utf8_lossy(text).into_owned());
    for (place, text) in [("UKI", in_uki), ("root file system", file(root, "etc/os-release").ok())] {
        let found = text.as_deref().and_then(|text| os_release_value(text, "IMAGE_VERSION"));
        if let Some(found) = found.filter(|found| *found != version) {
            let what = format!(
                "cannot use the image: the release is {version}, and the {place} of its image says {found}"
            );
            return Err(Failure::new(Exit::Failed, what).next("rebuild the image with the release's version"));
        }
    }
    Ok(())
}

fn file(root: &Path, name: &str) -> Result<String, Failure> {
    let bytes = stdout_of(Command::new("unsquashfs").arg("-cat").arg(root).arg(name), &[0])?;
    let text = orama_files::read_secret_from(bytes.as_slice(), FILE_LIMIT_BYTES);
    text.map(|text| text.to_string())
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot read /{name} in the image: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_trusts_its_signers_or_else_its_owner() {
        const ONE: &str = "0x52908400098527886E0F7030069857D2E4169EE7";
        const TWO: &str = "0x8617E340B3D01FA5F11F306F4090FD50E238070D";
        let trust = |text: &str| trust_of(toml::from_str(text).unwrap());
        let owner = format!("[gateway]\nurl = \"x\"\n[owner]\nwallet = \"{ONE}\"\n");
        let one = Trust { threshold: 1, signers: vec![ONE.parse().unwrap()] };
        assert_eq!(trust(&owner), Some(one.clone()));
        assert_eq!(trust(&format!("{owner}[update]\nsigners = []\n")), Some(one.clone()));
        let both = trust(&format!("{owner}[update]\nsigners = [\"{ONE}\", \"{TWO}\"]\nthreshold = 2\n"));
        let signers: Vec<Address> = vec![TWO.parse().unwrap(), ONE.parse().unwrap()];
        let named = Trust { threshold: 2, signers };
        assert!(same(&named, both.as_ref().unwrap()) && !same(&one, both.as_ref().unwrap()));
        assert!(!same(&Trust { threshold: 1, ..named }, &both.unwrap()));
        assert_eq!(trust("[gateway]\nurl = \"x\"\n"), None);
    }
}

//! Checks the configuration in an unpacked root file system with the parsers that a node uses, so that the image builder and
//! the release commands refuse what a node could not load. The programs and the kernel are not checked here.

use std::path::{Path, PathBuf};

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::{Config, ConfigError, Gateway};

/// Below the root.
const PROFILES: &str = "etc/orama/policies";
/// Most certificates in `gateway.ca` that the agent accepts.
pub(crate) const AUTHORITIES_MAX: usize = 16;

/// What a node would load.
pub struct Loaded {
    pub config: Config,
    pub profiles: Vec<orama_policy::Policy>,
}

#[derive(Debug, thiserror::Error)]
pub enum RootError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("gateway.fingerprint {0:?} is not `sha256:` and 64 hex digits")]
    Fingerprint(String),
    #[error("gateway.ca {} is not a file in the image with 1 to {AUTHORITIES_MAX} PEM certificates", .0.display())]
    Authority(PathBuf),
    #[error("update.url {0:?} is not the URL of a release directory, such as https://example.com/amd64")]
    UpdateUrl(String),
    #[error("cannot list the profiles in {}", path.display())]
    Profiles { path: PathBuf, source: std::io::Error },
    #[error("a node would refuse {}", .0.join("; and "))]
    Refused(Vec<String>),
}

pub fn load(root: &Path) -> Result<Loaded, RootError> {
    let config = crate::load(&below(root, Path::new(crate::PATH)))?;
    config.gateway.as_ref().map_or(Ok(()), |gateway| check_pin(root, gateway))?;
    if let Some(url) = config.update.url.as_ref().filter(|url| !is_release_directory(url)) {
        return Err(RootError::UpdateUrl(url.clone()));
    }
    Ok(Loaded { config, profiles: profiles(&root.join(PROFILES))? })
}

/// The profiles in a directory, if a node would load all of them.
pub fn profiles(path: &Path) -> Result<Vec<orama_policy::Policy>, RootError> {
    let loaded =
        orama_policy::load_dir(path).map_err(|source| RootError::Profiles { path: path.into(), source })?;
    let unconfirmed = loaded.policies.iter().filter_map(|policy| {
        orama_policy::filter::confirm(&policy.seccomp).err().map(|error| format!("{}: {error}", policy.name))
    });
    let refused: Vec<String> =
        loaded.refused.into_iter().map(|refused| refused.reason).chain(unconfirmed).collect();
    if refused.is_empty() { Ok(loaded.policies) } else { Err(RootError::Refused(refused)) }
}

/// Where a path of the image is.
pub fn below(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

fn check_pin(root: &Path, gateway: &Gateway) -> Result<(), RootError> {
    if let Some(text) = gateway.fingerprint.as_ref().filter(|text| !is_fingerprint(text)) {
        return Err(RootError::Fingerprint(text.chars().take(100).collect()));
    }
    match &gateway.ca {
        Some(ca) if !has_authorities(&below(root, ca)) => Err(RootError::Authority(ca.clone())),
        Some(_) | None => Ok(()),
    }
}

pub(crate) fn is_fingerprint(text: &str) -> bool {
    let digits = text.strip_prefix("sha256:").unwrap_or_default().replace(':', "");
    digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
}

fn has_authorities(path: &Path) -> bool {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let certificates = read.unwrap_or_default();
    let mut store = RootCertStore::empty();
    (1..=AUTHORITIES_MAX).contains(&certificates.len())
        && certificates.into_iter().all(|certificate| store.add(certificate).is_ok())
}

/// A node appends `/v1/latest?arch=…` to it.
pub(crate) fn is_release_directory(url: &str) -> bool {
    let rest = url.split_once("://").map_or("", |(_, rest)| rest).trim_end_matches('/');
    !rest.is_empty()
        && !rest.starts_with(['/', ':'])
        && !rest.ends_with("/v1/latest")
        && rest.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#<>\\\"".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(agent_toml: &str, files: &[(&str, &str)]) -> Option<String> {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join(PROFILES)).unwrap();
        for (name, text) in files.iter().chain(&[("agent.toml", agent_toml)]) {
            std::fs::write(root.path().join("etc/orama").join(name), text).unwrap();
        }
        load(root.path()).err().map(|error| orama_failure::chain(&error))
    }

    #[test]
    fn what_would_stop_a_node_is_refused() {
        let gateway = |rest: &str| format!("[gateway]\nurl = \"https://gateway.example.com\"\n{rest}\n");
        let pinned = gateway(&format!("fingerprint = \"sha256:{}\"", ["aB"; 32].join(":")));
        let updated = |url: &str| format!("{pinned}[update]\nurl = \"{url}\"\n");
        assert_eq!(refusal(&updated("https://example.com:8443/os/amd64/"), &[]), None);
        let with_ca = gateway("ca = \"/etc/orama/ca.pem\"");
        let not_der = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for (agent_toml, files, words) in [
            (gateway("fingerprint = \"AB:CD\""), &[][..], "64 hex digits"),
            (with_ca.clone(), &[], "PEM certificates"),
            (with_ca.clone(), &[("ca.pem", "text")], "PEM certificates"),
            (with_ca, &[("ca.pem", not_der)], "PEM certificates"),
            (updated("https://"), &[], "update.url"),
            (updated("https://example.com/my releases"), &[], "update.url"),
            (updated("https://example.com/os?token=1"), &[], "update.url"),
            (updated("https://example.com/v1/latest"), &[], "update.url"),
            (pinned.clone(), &[("policies/a.toml", "version = 1\nbinary = = 1\n")], "a.toml:2:"),
        ] {
            let said = refusal(&agent_toml, files).unwrap_or_default();
            assert!(said.contains(words), "{agent_toml}: {said}");
        }
    }
}

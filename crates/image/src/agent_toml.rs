//! Refuses a configuration of the agent that would make every boot of the image fail: the agent reads it
//! before anything else and has nobody to ask. The agent's own parser judges it, and what it names must be there.

use std::path::{Path, PathBuf};

use orama_config::{Config, ConfigError};

use super::listing::FILES;

/// Where `--gateway-ca` ends up.
const GATEWAY_CA: &str = "/etc/orama/gateway-ca.pem";

#[derive(Debug, thiserror::Error)]
pub enum AgentTomlError {
    #[error("cannot use this agent configuration")]
    Config(#[source] Box<ConfigError>),
    #[error("{}: gateway.ca {} is not in the image ({GATEWAY_CA} comes from --gateway-ca)", path.display(), ca.display())]
    NoAuthority { path: PathBuf, ca: PathBuf },
}

/// Checks the file at `path` against an image with or without a certificate of its gateway.
pub fn check(path: &Path, has_gateway_ca: bool) -> Result<Config, AgentTomlError> {
    let config = orama_config::load(path).map_err(|error| AgentTomlError::Config(error.into()))?;
    match config.gateway.as_ref().and_then(|gateway| gateway.ca.clone()) {
        Some(ca) if !is_in_image(&ca, has_gateway_ca) => {
            Err(AgentTomlError::NoAuthority { path: path.to_owned(), ca })
        }
        Some(_) | None => Ok(config),
    }
}

fn is_in_image(ca: &Path, has_gateway_ca: bool) -> bool {
    if ca == Path::new(GATEWAY_CA) {
        return has_gateway_ca;
    }
    ca.strip_prefix("/").is_ok_and(|path| FILES.iter().any(|file| path == Path::new(file)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(text: &str, has_gateway_ca: bool) -> Option<String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        Some(orama_failure::chain(&check(file.path(), has_gateway_ca).err()?))
    }

    #[test]
    fn the_file_of_a_plain_image_passes() {
        check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../image/agent.toml"), false).unwrap();
    }

    #[test]
    fn what_would_stop_every_boot_is_refused() {
        let with = |rest: &str| format!("[gateway]\nurl = \"https://10.0.2.2:7443\"\n{rest}\n");
        assert_eq!(refused(&with("ca = \"/etc/orama/gateway-ca.pem\""), true), None);
        assert_eq!(refused(&with("fingerprint = \"sha256:00\""), false), None);
        for (rest, has_gateway_ca, expected) in [
            ("ca = \"/etc/orama/gateway-ca.pem\"", false, "is not in the image"),
            ("ca = \"/home/me/ca.pem\"", true, "is not in the image"),
            ("", true, "exactly one"),
            ("fingerprint = \"sha256:00\"\n[update]\nwindow = \"at night\"", true, "is not a reboot window"),
            ("fingerprint = \"sha256:00\"\n[owner]\nwalet = \"0x11\"", true, "unknown field `walet`"),
        ] {
            let said = refused(&with(rest), has_gateway_ca).unwrap();
            assert!(said.contains(expected), "{said}");
        }
    }
}

//! The seed: what makes the published image one owner's machine. It is a subset of `agent.toml`, on the boot partition
//! (`orama image customize`) or as the user data of a config drive. Owns parsing; the agent decides what counts when.

use orama_release::Trust;
use orama_wallet::Address;
use serde::Deserialize;

use crate::network::UplinkConfig;
use crate::root::{is_fingerprint, is_release_directory};
use crate::{Gateway, Owner};

/// Its name in `EFI/Linux` on the boot partition.
pub const FILE: &str = "orama-seed.toml";
/// Largest seed, and largest file read from a config drive, in bytes.
pub const LIMIT_BYTES: u64 = 64 * 1024;
const URL_LIMIT_BYTES: usize = 512;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Seed {
    pub owner: Option<Owner>,
    pub gateway: Option<Gateway>,
    pub network: Option<UplinkConfig>,
    pub update: Update,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Update {
    pub url: Option<String>,
    pub signers: Vec<Address>,
    pub threshold: Option<u8>,
}

impl Seed {
    /// The error does not quote the line: user data can hold secrets.
    pub fn parse(text: &str) -> Result<Self, String> {
        let seed: Self = toml::from_str(text).map_err(|error| {
            let before = error.span().map_or(0, |span| span.start);
            let line = 1 + text.bytes().take(before).filter(|byte| *byte == b'\n').count();
            let odd = if crate::has_odd_space(text, line) { " has a no-break space" } else { "" };
            format!("line {line}{odd}: {}", error.message())
        })?;
        seed.check().map(|()| seed)
    }

    /// The release signers that it names itself, without the default of the owner.
    pub fn signers(&self) -> Option<Trust> {
        let Update { signers, threshold, .. } = &self.update;
        (!signers.is_empty()).then(|| Trust { threshold: threshold.unwrap_or(1), signers: signers.clone() })
    }

    fn check(&self) -> Result<(), String> {
        let is_url = |url: &str, scheme| {
            url.starts_with(scheme) && url.len() <= URL_LIMIT_BYTES && is_release_directory(url)
        };
        if self.owner.as_ref().is_some_and(|owner| *owner.wallet.as_bytes() == [0; 20]) {
            return Err("owner.wallet is the zero address, whose key nobody has".into());
        }
        if let Some(gateway) = &self.gateway {
            if !is_url(&gateway.url, "https://") {
                return Err("gateway.url is not https://HOST[:PORT]".into());
            }
            if gateway.ca.is_some() || !gateway.fingerprint.as_deref().is_some_and(is_fingerprint) {
                return Err("a seed pins its gateway by `fingerprint`: `sha256:` and 64 hex digits".into());
            }
        }
        if self.update.url.as_ref().is_some_and(|url| !is_url(url, "https://") && !is_url(url, "http://")) {
            return Err("update.url is not a release directory, such as https://example.com/amd64".into());
        }
        match self.signers() {
            Some(trust) => trust.check_rules().map_err(|error| format!("update.signers: {error}"))?,
            None if self.update.threshold.is_some_and(|threshold| threshold != 1) => {
                return Err("update.threshold needs update.signers".into());
            }
            None => {}
        }
        self.network.iter().try_for_each(UplinkConfig::check).map_err(|why| format!("network: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WALLET: &str = "0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A";

    #[test]
    fn what_would_strand_a_node_is_refused() {
        let gateway = |rest: &str| format!("[gateway]\nurl = 'https://gateway.example'\n{rest}");
        Seed::parse(&gateway(&format!("fingerprint = 'sha256:{:064}'", 7))).unwrap();
        for (text, words) in [
            (format!("\n[owner]\nwallet = '{}'", WALLET.replace("E7E3", "e7E3")), "line 3: the address was"),
            (format!("[owner]\nwallet = '0x{:040}'", 0), "zero address"),
            ("[network]\nmtu =\u{a0}1400".into(), "line 2 has a no-break space"),
            ("[tpm]\nseal = false".into(), "unknown field `tpm`"),
            (gateway("ca = '/etc/orama/gateway-ca.pem'"), "by `fingerprint`"),
            (gateway("fingerprint = 'AB:CD'"), "by `fingerprint`"),
            ("[update]\nurl = 'releases.example'".into(), "update.url"),
            ("[update]\nthreshold = 2".into(), "needs update.signers"),
            (format!("[update]\nsigners = ['{WALLET}']\nthreshold = 0"), "threshold of 0"),
            (format!("[update]\nsigners = ['{WALLET}', '{WALLET}']"), "twice"),
            ("[network.mode.static]\naddress = '10.0.0.4/24'".into(), "mesh network"),
            (format!("a = {}", "[".repeat(60_000)), "line 1"),
        ] {
            let said = Seed::parse(&text).unwrap_err();
            assert!(said.contains(words), "{said}");
        }
        assert!(!Seed::parse("password: hunter2").unwrap_err().contains("hunter2"));
    }
}

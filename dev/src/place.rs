//! Where a development cluster lives: its loopback addresses, and the files in its folder.

use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;

use clap::Args;
use ipnet::Ipv4Net;
use orama_protocol::WIREGUARD_PORT;
use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};

use crate::{Failure, quote};

pub const DEFAULT_FOLDER: &str = "orama-dev";
const GATEWAY_PORT: u16 = 8443;
const PASSWORD: &str = "development";

#[derive(Args, Clone)]
pub struct Place {
    /// The cluster's state; delete it to start over. Without --image, nodes run the profiles in its subfolder `policies`.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_FOLDER)]
    pub(crate) folder: PathBuf,
    /// The mesh is 127.77.N.0/24; with --image, the machines are in 10.77.N.0/24. Use a different number for each cluster on this machine.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) network: u8,
}

impl Place {
    pub(crate) fn address(&self, last: u8) -> Ipv4Addr {
        Ipv4Addr::new(127, 77, self.network, last)
    }

    /// The name of the cluster and of its environment.
    pub(crate) fn name(&self) -> String {
        if self.network == 0 { "dev".into() } else { format!("dev-{}", self.network) }
    }

    pub(crate) fn mesh(&self) -> Ipv4Net {
        Ipv4Net::new_assert(self.address(0), 24)
    }

    /// Stands in for a machine's public address.
    pub(crate) fn public(&self, number: u8) -> Ipv4Addr {
        Ipv4Addr::new(127, 78, self.network, number)
    }

    pub(crate) fn gateway(&self) -> String {
        format!("https://{}:{GATEWAY_PORT}", self.address(1))
    }

    pub(crate) fn certificate(&self) -> PathBuf {
        self.folder.join("gateway/gateway.crt")
    }

    pub(crate) fn machine(&self, number: u8) -> PathBuf {
        self.folder.join(format!("machine-{number}"))
    }

    pub(crate) fn wallet(&self) -> Result<SecretKey, Failure> {
        Ok(Keystore::parse(&std::fs::read(self.folder.join("wallet.json"))?)?.open(PASSWORD.as_bytes())?)
    }
}

/// The variables that point the CLI at this cluster.
pub fn variables(place: &Place) -> [(&'static str, String); 5] {
    let path = |name: &str| place.folder.join(name).display().to_string();
    [
        ("ORAMA_GATEWAY", place.gateway()),
        ("ORAMA_CA", place.certificate().display().to_string()),
        ("ORAMA_API_KEY_FILE", path("gateway/admin.key")),
        ("ORAMA_KEYSTORE", path("wallet.json")),
        ("ORAMA_PASSWORD_FILE", path("password")),
    ]
}

/// Refuses the network of another cluster, before the folder is configured for it.
pub fn check_unused(place: &Place) -> Result<(), Failure> {
    let (address, next) = (place.address(1), place.network.wrapping_add(1));
    match TcpListener::bind((address, GATEWAY_PORT)) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => Err(format!(
            "cannot start the cluster: {address}:{GATEWAY_PORT} is in use, probably by a cluster in another folder; \
             stop that with `orama dev down --folder DIR`, or add `--network {next}` to run both"
        )
        .into()),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Writes wallet, profiles and configuration. Existing files stay as the developer left them.
pub fn furnish(place: &Place) -> Result<(), Failure> {
    let keep = |name: &str, text: &str| {
        let path = place.folder.join(name);
        if path.exists() { Ok(()) } else { orama_files::create(&path, text.as_bytes(), 0o600) }
    };
    // The password is public and stored beside the keystore, so a costly derivation would protect nothing.
    keep("wallet.json", &Keystore::write(&SecretKey::generate()?, PASSWORD.as_bytes(), Cost::Cheap)?)?;
    keep("password", PASSWORD)?;
    keep("policies/vault-guardian.toml", include_str!("../../policies/vault-guardian.toml"))?;
    for (name, text) in orama_policy::Sets::BUILTIN {
        keep(&format!("policies/sets/{name}.toml"), text)?;
    }
    let exports = variables(place).map(|(name, value)| format!("export {name}={}\n", quote(value)));
    orama_files::replace(&place.folder.join("env"), exports.concat().as_bytes(), 0o600)?;
    let (own, folder) = (place.address(1), place.folder.display());
    let config = format!(
        "name = '{}'\n[public]\nlisten = '{own}:{GATEWAY_PORT}'\n[store]\npath = '{folder}/gateway/gateway.db'\n\
         [overlay]\nnetwork = '{}'\naddress = '{own}'\n[mesh]\ncontrol = '{folder}/mesh.sock'\nendpoint = '{own}:{WIREGUARD_PORT}'\n\
         [owner]\npublic_key = '{}'\n",
        place.name(),
        place.mesh(),
        place.wallet()?.public_key(),
    );
    fs::create_dir_all(place.folder.join("gateway"))?;
    Ok(keep("gateway/gateway.toml", &config)?)
}

#[cfg(test)]
#[path = "place_tests.rs"]
mod tests;

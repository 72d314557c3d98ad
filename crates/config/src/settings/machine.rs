//! The tables that replace a part of `agent.toml` or of the guardian's configuration: network, time, logs and holds.

use std::net::Ipv4Addr;
use std::time::Duration;

use orama_protocol::guardian::parse_span;
use orama_protocol::sites::COMMITTEE_SIZES;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use toml::Table;

use super::{LokiLogin, checked};
use crate::logs::{Logs, Receiver};
use crate::network::{Mode, UplinkConfig, is_public};
use crate::{TIME_SERVERS_MAX, Time};

/// The keys of `[network]` that a layer sets. `""` unsets `interface` or `mtu`, and an empty table means DHCP.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(try_from = "Table")]
pub struct NetworkKeys(Table);

/// `[logs]`. `None` is `url = ""`: nothing is shipped, whatever the image says.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Table")]
pub struct Shipping(pub Option<Logs>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Guardian {
    /// How long a node's guardian holds the shares of a node that was absent or has moved.
    #[serde(deserialize_with = "span")]
    pub hold_down: Option<Duration>,
    /// Most guardians that keep the node's own key.
    #[serde(deserialize_with = "committee")]
    pub committee: Option<usize>,
}

impl NetworkKeys {
    /// `lower` with these keys replaced.
    pub fn over(&self, lower: &UplinkConfig) -> Result<UplinkConfig, String> {
        let mut keys = Table::try_from(lower).map_err(|error| error.to_string())?;
        keys.extend(self.0.clone());
        keys.retain(|key, value| !(matches!(key, "interface" | "mtu") && value.as_str() == Some("")));
        keys.try_into().map_err(|error| explain(&error))
    }

    pub(super) fn then(mut self, upper: Self) -> Self {
        self.0.extend(upper.0);
        self
    }

    pub(crate) fn address(&self) -> Option<Ipv4Addr> {
        match self.over(&UplinkConfig::default()).ok()?.mode {
            Mode::Static(fixed) => Some(fixed.address.addr()),
            Mode::Dhcp => None,
        }
    }

    pub(super) fn check_shared(&self) -> Result<(), String> {
        match self.address() {
            Some(address) => {
                Err(format!("only one node can have {address}; set it in [node.\"ID\".network]"))
            }
            None => Ok(()),
        }
    }
}

impl TryFrom<Table> for NetworkKeys {
    type Error = String;

    fn try_from(mut keys: Table) -> Result<Self, String> {
        if keys.is_empty() {
            keys.insert("mode".into(), "dhcp".into());
        }
        let keys = Self(keys);
        keys.over(&UplinkConfig::default())?.check()?;
        Ok(keys)
    }
}

impl TryFrom<Table> for Shipping {
    type Error = String;

    fn try_from(mut keys: Table) -> Result<Self, String> {
        if keys.len() == 1 && keys.get("url").and_then(|url| url.as_str()) == Some("") {
            return Ok(Self(None));
        }
        let login = LokiLogin::take(&mut keys)?;
        let logs: Logs = keys.try_into().map_err(|error| explain(&error))?;
        let host = match &logs.receiver {
            Receiver::Syslog { host, .. } => host.as_str(),
            Receiver::Loki { url } => url.split('/').nth(2).unwrap_or_default(),
        };
        if host.is_empty() || host.contains(char::is_whitespace) {
            return Err("logs.url names no host".into());
        }
        if let Some(login) = login {
            if matches!(logs.receiver, Receiver::Syslog { .. }) {
                return Err("syslog takes no logs.username, password, token or tenant; remove them".into());
            }
            let address = host.split(':').next().and_then(|host| host.parse::<Ipv4Addr>().ok());
            let is_private = address.is_some_and(|it| it.is_loopback() || !is_public(it));
            if login.password.or(login.token).is_some() && logs.ca.is_none() && !is_private {
                return Err(
                    "logs.url would send the secret unencrypted; use https:// or a private IP address".into(),
                );
            }
        }
        if !logs.ca.as_deref().is_none_or(has_authority) {
            return Err("logs.ca is not the PEM text of a certificate".into());
        }
        Ok(Self(Some(logs)))
    }
}

fn has_authority(pem: &str) -> bool {
    let mut store = RootCertStore::empty();
    let mut certificates = CertificateDer::pem_slice_iter(pem.as_bytes());
    certificates.all(|read| read.is_ok_and(|certificate| store.add(certificate).is_ok())) && !store.is_empty()
}

/// Begins with the parser's own message, in which `Document::lenient` recognizes an unknown key.
fn explain(error: &toml::de::Error) -> String {
    error.to_string().trim().replace('\n', " ")
}

pub(super) fn time<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Time>, D::Error> {
    let check = |time: &Time| match (time.is_valid(), time.nts && time.servers.is_empty()) {
        (true, false) => Ok(()),
        (true, true) => Err("with `nts`, `servers` must name at least one server".into()),
        (false, _) => Err(format!(
            "`servers` takes up to {TIME_SERVERS_MAX} names or IPv4 addresses, without scheme or port"
        )),
    };
    checked(input, check).map(Some)
}

fn committee<'de, D: Deserializer<'de>>(input: D) -> Result<Option<usize>, D::Error> {
    let (least, most) = COMMITTEE_SIZES.into_inner();
    let check = |size: &usize| match COMMITTEE_SIZES.contains(size) {
        true => Ok(()),
        false => Err(format!("a committee has {least} to {most} guardians")),
    };
    checked(input, check).map(Some)
}

fn span<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(input)?.replace(' ', "").to_ascii_lowercase();
    let problem =
        || D::Error::custom("expected a time such as \"90s\", \"10m\" or \"2d\", of at most a week");
    parse_span(&text).map(Some).ok_or_else(problem)
}

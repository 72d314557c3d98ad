//! `[logs]`: where a node sends what its services and its agent write.

use serde::Deserialize;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Form")]
pub struct Logs {
    pub receiver: Receiver,
    /// PEM text of the only authority that may have signed the receiver's certificate; none: without TLS.
    pub ca: Option<String>,
    /// Names of profiles, or `agent`; empty: all.
    pub services: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Receiver {
    Syslog { host: String, port: u16 },
    Loki { url: String },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Form {
    /// `tcp://HOST:PORT` or `tls://HOST:PORT` for syslog, or Loki's `http(s)://HOST:3100/loki/api/v1/push`.
    url: String,
    /// PEM text of the receiver's CA, for `tls` and `https`.
    ca: Option<String>,
    /// Names of the profiles to ship, or `agent`. Default: all.
    #[serde(default)]
    services: Vec<String>,
}

impl TryFrom<Form> for Logs {
    type Error = &'static str;

    fn try_from(Form { url, ca, services }: Form) -> Result<Self, Self::Error> {
        const FORMS: &str = "logs.url is tcp://HOST:PORT or tls://HOST:PORT for syslog, or the http(s):// push URL of a Loki server";
        let (scheme, rest) = url.split_once("://").ok_or(FORMS)?;
        let receiver = match (scheme, rest.rsplit_once(':')) {
            ("tcp" | "tls", Some((host, port))) => {
                Receiver::Syslog { host: host.into(), port: port.parse().map_err(|_| FORMS)? }
            }
            ("http" | "https", _) => Receiver::Loki { url: url.clone() },
            _ => return Err(FORMS),
        };
        if rest.contains('@') {
            return Err("logs.url takes no password; set logs.username and logs.password in the settings");
        }
        if matches!(scheme, "tls" | "https") != ca.is_some()
            || ca.as_ref().is_some_and(|pem| !pem.contains("-----BEGIN CERTIFICATE-----"))
        {
            return Err(
                "tls:// and https:// need logs.ca, the PEM text of a certificate authority; the others take none",
            );
        }
        Ok(Self { receiver, ca, services })
    }
}

//! Finds values that parse but cannot work, or probably will not, in `agent.toml`, a seed or the settings.
//! Commands that write such a file refuse or report the findings. The parsers never do, because a node must
//! still load what an earlier release has stored. Structs are destructured without `..`, so that a new field
//! does not compile until it is reviewed here. No finding quotes a URL or a credential.

mod backup;
mod network;
mod server;
mod settings;

use std::fmt;
use std::net::Ipv4Addr;

use orama_protocol::update::RELEASE_PORT;
use orama_protocol::{AGENT_PORT, ENROLL_PORT};
use orama_wallet::Address;

use crate::logs::{Logs, Receiver};
use crate::network::{MESH_NETWORK, UplinkConfig};
use crate::root::{AUTHORITIES_MAX, is_release_directory};
use crate::seed::{self, Seed};
use crate::{Config, Gateway, Owner, Time, Update};

/// The default of `orama release build --expires-in`.
const RELEASE_LIFETIME_HOURS: u16 = 180 * 24;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The dotted key, such as `update.url`.
    pub key: String,
    pub problem: String,
    /// The value works nowhere. Otherwise it works only in an unusual set-up.
    pub is_fatal: bool,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.key, self.problem)
    }
}

/// The findings for one file.
#[derive(Debug, Default)]
pub struct Review {
    pub findings: Vec<Finding>,
    /// Precedes each key while the tables of a label or a node are reviewed.
    prefix: String,
}

impl Review {
    pub fn of_config(config: &Config) -> Self {
        let Config {
            gateway,
            enrollment: _,
            network,
            wireguard,
            guardian,
            owner,
            update,
            time,
            tpm: _,
            logs,
        } = config;
        let Update { url, channel: _, signers, threshold: _, minimum_age_hours, window: _, trial_minutes } =
            update;
        let mut review = Self::of_network(network);
        review.wallets(owner.as_ref(), signers);
        if let Some(Err(error)) = config.trust().map(|trust| trust.check_rules()) {
            review.refuse("update.signers", &format!("cannot sign a release: {error}"));
        }
        gateway.iter().for_each(|gateway| review.gateway(gateway));
        url.iter().for_each(|url| review.update_url(url));
        review.minimum_age(*minimum_age_hours);
        if *trial_minutes == 0 {
            review.refuse("update.trial_minutes", "is 0, so every update would roll back; allow at least 1");
        }
        if wireguard.port == 0 {
            review.refuse("wireguard.port", "is 0, which peers cannot send to; remove the key");
        }
        if [0, RELEASE_PORT, AGENT_PORT, ENROLL_PORT].contains(&guardian.port) {
            review.refuse("guardian.port", "is 0 or a port of the agent; name the guardians' port");
        }
        review.time(time);
        logs.iter().for_each(|logs| review.logs(logs));
        review
    }

    pub fn of_seed(seed: &Seed) -> Self {
        let Seed { owner, gateway, network, update: seed::Update { url, signers, threshold: _ } } = seed;
        let mut review = network.as_ref().map(Self::of_network).unwrap_or_default();
        review.wallets(owner.as_ref(), signers);
        gateway.iter().for_each(|gateway| review.gateway(gateway));
        url.iter().for_each(|url| review.update_url(url));
        review
    }

    pub fn of_network(network: &UplinkConfig) -> Self {
        let mut review = Self::default();
        review.network(network);
        review
    }

    /// Also reports names in `logs.services` that are not among the profiles of an image.
    pub fn of_image(config: &Config, profiles: &[orama_policy::Policy]) -> Self {
        let mut review = Self::of_config(config);
        for name in config.logs.iter().flat_map(|logs| &logs.services) {
            if name != "agent" && profiles.iter().all(|profile| profile.name != *name) {
                review.warn(
                    "logs.services",
                    &format!("has {name:.40?}, which this image lacks; check the name"),
                );
            }
        }
        review
    }

    /// Returns the warnings, or all fatal findings as one error.
    pub fn verdict(self) -> Result<Vec<String>, String> {
        let texts = |is_fatal: bool| {
            Vec::from_iter(self.findings.iter().filter(|it| it.is_fatal == is_fatal).map(Finding::to_string))
        };
        let fatal = texts(true);
        if fatal.is_empty() { Ok(texts(false)) } else { Err(fatal.join("; and ")) }
    }

    fn refuse(&mut self, key: &str, problem: &str) {
        self.add(key, problem, true);
    }

    fn warn(&mut self, key: &str, problem: &str) {
        self.add(key, problem, false);
    }

    fn add(&mut self, key: &str, problem: &str, is_fatal: bool) {
        let finding = Finding { key: format!("{}{key}", self.prefix), problem: problem.into(), is_fatal };
        if self.findings.last() != Some(&finding) {
            self.findings.push(finding);
        }
    }

    fn wallets(&mut self, owner: Option<&Owner>, signers: &[Address]) {
        let owner = owner.map(|Owner { wallet }| ("owner.wallet", wallet));
        for (key, wallet) in signers.iter().map(|signer| ("update.signers", signer)).chain(owner) {
            // No key is known for the zero address, or for burn addresses such as 0x00…dEaD.
            if wallet.as_bytes().starts_with(&[0; 16]) {
                self.refuse(
                    key,
                    "names an address whose key nobody has; use the one that `orama wallet` prints",
                );
            }
        }
    }

    fn gateway(&mut self, Gateway { url, ca: _, fingerprint: _ }: &Gateway) {
        let key = "gateway.url";
        let url = self.url(key, url);
        if !url.path.is_empty() {
            self.warn(key, "has a path, which a gateway does not serve; write https://HOST[:PORT]");
        }
        if url.host.parse::<Ipv4Addr>().is_ok_and(|address| MESH_NETWORK.contains(&address)) {
            self.warn(key, "is in the mesh, which a node joins only by enrolling; use the public address");
        }
    }

    fn update_url(&mut self, url: &str) {
        const INSIDE: [&str; 10] =
            ["/v1", "/pieces", "/unsigned", ".json", ".html", ".img", ".qcow2", ".efi", ".gz", ".zip"];
        let key = "update.url";
        let path = self.url(key, url).path;
        if !is_release_directory(url) {
            self.refuse(key, "is not a release directory; name the folder that contains v1, without a query");
        } else if INSIDE.iter().any(|end| path.ends_with(end)) || path.contains("/v1/") {
            self.warn(key, "does not look like a release directory; name the folder that contains v1");
        }
    }

    fn minimum_age(&mut self, hours: u16) {
        if hours >= RELEASE_LIFETIME_HOURS {
            self.warn(
                "update.minimum_age_hours",
                "is at least the 180 days after which a release expires by default; lower it",
            );
        }
    }

    fn time(&mut self, Time { servers, nts }: &Time) {
        let key = "time.servers";
        if *nts && servers.is_empty() {
            self.warn(key, "is empty, and `nts` uses no others, so nothing sets the clock; name a server");
        }
        for (index, server) in servers.iter().enumerate() {
            self.host(key, server);
            if servers[..index].iter().any(|earlier| earlier.eq_ignore_ascii_case(server)) {
                self.warn(key, &format!("has {server} twice; name another server"));
            }
            if *nts && (server.parse::<Ipv4Addr>().is_ok() || server.ends_with("pool.ntp.org")) {
                self.warn(
                    key,
                    &format!("has {server}, which is unlikely to have a certificate; name an NTS server"),
                );
            }
        }
    }

    fn logs(&mut self, Logs { receiver, ca, services }: &Logs) {
        let key = "logs.url";
        match receiver {
            Receiver::Syslog { host, port } => {
                self.host(key, host);
                match (port, ca) {
                    (0, _) => self.refuse(key, "has the port 0; name the receiver's port"),
                    (3100, _) => {
                        self.warn(key, "sends syslog to Loki's usual port; use its http(s):// push URL")
                    }
                    (6514, None) | (514, Some(_)) => {
                        self.warn(
                            key,
                            "has the usual port of the other scheme; use tcp:// with 514, tls:// with 6514",
                        );
                    }
                    _ => {}
                }
            }
            Receiver::Loki { url } => {
                if !self.url(key, url).path.ends_with("/push") {
                    self.warn(key, "is not Loki's push URL; end it with /loki/api/v1/push");
                }
            }
        }
        ca.iter().for_each(|pem| self.certificates("logs.ca", pem, AUTHORITIES_MAX));
        let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        for name in services.iter().filter(|name| name.is_empty() || !name.bytes().all(is_allowed)) {
            self.refuse(
                "logs.services",
                &format!("has {name:.40?}, which is no service name; list each name, or none for all"),
            );
        }
    }
}

#[cfg(test)]
mod tests;

//! An HTTP client for the examples that store documents by PUT and GET. It implements [`Store`], so that a
//! [`qemu_tests::writer::Writer`] can write to them.

use std::sync::Arc;

use qemu_tests::net::Namespace;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::writer::Store;

use super::kit::{self, PUBLIC_NAME, TOKEN};

pub struct Documents {
    network: Arc<Namespace>,
    url: String,
    trusted: String,
    /// The addresses and ports at which the URL is served. Requests take them in turn.
    entries: Vec<String>,
}

impl Documents {
    /// Reaches `notes` by its public name at these machines, and trusts the certificates in the file `tls`.
    pub fn at_public_name(owned: &OwnedCluster, machines: impl IntoIterator<Item = usize>) -> Self {
        let entries = machines.into_iter().map(|it| format!("{}:443", owned.fleet.public_address(it)));
        Self::notes(owned, entries.collect())
    }

    /// Reaches `notes` at these addresses and ports.
    pub fn notes(owned: &OwnedCluster, entries: Vec<String>) -> Self {
        let (network, trusted) =
            (Arc::clone(owned.fleet.cluster.network()), kit::path(owned.fleet.folder(), "tls"));
        Self { network, url: format!("https://{PUBLIC_NAME}"), trusted, entries }
    }

    /// Reaches a service without TLS at this address and port.
    pub fn plain(owned: &OwnedCluster, entry: String) -> Self {
        Self { url: "http://files".into(), ..Self::notes(owned, vec![entry]) }
    }

    /// Returns the body and the HTTP status. If an address in `entries` gives no response, the next one is tried.
    fn request(&self, item: u64, more: &[&str]) -> Result<(String, u16), String> {
        let mut failure = String::new();
        // The limit includes the TLS handshake, so it is short only if another address can be tried.
        let connect_seconds = if self.entries.len() > 1 { "2" } else { "30" };
        for entry in
            self.entries.iter().cycle().skip(item as usize % self.entries.len()).take(self.entries.len())
        {
            let mut curl = self.network.command("/usr/bin/curl");
            curl.env_clear().args([
                "-sS",
                "--connect-timeout",
                connect_seconds,
                "--max-time",
                "30",
                "-w",
                "%{http_code}",
            ]);
            curl.args(["--cacert", &self.trusted, "--connect-to", &format!("::{entry}")]);
            curl.args(["-H", &format!("Authorization: Bearer {TOKEN}"), "-H", "Content-Type: text/plain"]);
            match kit::output(curl.args(more).arg(format!("{}/item-{item}", self.url))) {
                Ok(mut body) => {
                    let status = body.split_off(body.len() - 3);
                    return Ok((body, status.parse().expect("curl prints a status")));
                }
                Err(why) => failure = why,
            }
        }
        Err(failure)
    }
}

fn content(item: u64) -> String {
    format!("content of {item}")
}

impl Store for Documents {
    fn write(&self, item: u64) -> Result<(), String> {
        match self.request(item, &["-X", "PUT", "--data-binary", &content(item)])? {
            (_, 200..=299) => Ok(()),
            (body, status) => Err(format!("{status}: {body}")),
        }
    }

    fn has(&self, item: u64) -> Result<bool, String> {
        match self.request(item, &[])? {
            (body, 200) => Ok(body == content(item)),
            (_, 404) => Ok(false),
            (body, status) => Err(format!("{status}: {body}")),
        }
    }
}

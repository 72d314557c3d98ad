//! The HTTP client for the sources of releases: other nodes and the update server. It owns their URLs and the
//! size and time limits of requests. No source is trusted: every response is checked against its hash or its
//! signatures.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use awc::http::{StatusCode, Uri, header};
use orama_protocol::update::RELEASE_PORT;
use orama_release::{Hash, Latest, MANIFEST_LIMIT_BYTES, Manifest};

use super::redirect::{self, REDIRECTS_MAX};
use crate::describe;
use crate::enroll::pinned_tls::{PinError, any_certificate};

/// The timeout for the TCP connection, and again for the TLS handshake.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// The timeout for small requests: the latest release, a manifest or a list of pieces.
const QUESTION_LIMIT: Duration = Duration::from_secs(10);
/// The timeout for a 1 MiB piece from a peer, which also serves other nodes. A slower peer is not asked
/// again.
pub const PEER_LIMIT: Duration = Duration::from_secs(30);
/// The timeout for a 1 MiB piece from the update server. It allows for 4 KiB/s, since the server may have a
/// slow link or serve 250 nodes at once.
const SERVER_LIMIT: Duration = Duration::from_secs(256);
/// The largest accepted `v1/latest` response.
const LATEST_LIMIT_BYTES: usize = 64 * 1024;
/// The largest accepted list of pieces, which is enough for 16,000 hashes.
const LIST_LIMIT_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Node {
        name: String,
        address: Ipv4Addr,
    },
    /// An update server: any web server with a release folder.
    Server {
        url: String,
    },
}

/// A release that a source claims to have. Its signatures have not been verified yet.
#[derive(Clone, Debug)]
pub struct Offer {
    pub latest: Latest,
    pub manifest: Vec<u8>,
    /// Where this source's pieces are.
    pub pieces: Pieces,
}

/// Where one source serves its pieces: in the same folder as the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pieces {
    pub from: String,
    pub folder: String,
    pub is_node: bool,
}

/// Builds the HTTP client for updates. It accepts any TLS certificate: releases are signed themselves, and
/// neither an expired certificate nor a clock at 1970 must keep a node from updating.
pub fn client() -> Result<awc::Client, PinError> {
    let tls = Arc::new(any_certificate()?);
    let connector =
        awc::Connector::new().timeout(CONNECT_LIMIT).handshake_timeout(CONNECT_LIMIT).rustls_0_23(tls);
    Ok(awc::Client::builder().connector(connector).timeout(SERVER_LIMIT).disable_redirects().finish())
}

impl Source {
    pub fn name(&self) -> &str {
        match self {
            Self::Node { name, .. } => name,
            Self::Server { url } => url,
        }
    }

    pub(super) fn base(&self) -> String {
        match self {
            Self::Node { address, .. } => format!("http://{address}:{RELEASE_PORT}"),
            Self::Server { url } => url.trim_end_matches('/').to_owned(),
        }
    }

    /// Fetches the source's latest release, or the given version. Returns `None` if the source does not have
    /// it.
    pub async fn offer(
        &self,
        client: &awc::Client,
        arch: &str,
        version: Option<&str>,
    ) -> Result<Option<Offer>, String> {
        let (base, is_node) = (self.base(), matches!(self, Self::Node { .. }));
        let url = format!("{base}/v1/{}?arch={arch}", version.unwrap_or("latest"));
        let Some(latest) = fetch(client, &url, !is_node, QUESTION_LIMIT, LATEST_LIMIT_BYTES).await? else {
            return Ok(None);
        };
        let latest: Latest = serde_json::from_slice(&latest)
            .map_err(|error| format!("{url}: not an update server's answer: {error}"))?;
        let manifest_url = match self {
            Self::Node { .. } => format!("{base}/pieces/{}", latest.sha256),
            Self::Server { .. } => resolve(&base, &latest.url)?,
        };
        let folder = manifest_url.rsplit_once('/').map_or("", |(folder, _)| folder).to_owned();
        let manifest = fetch(client, &manifest_url, !is_node, QUESTION_LIMIT, MANIFEST_LIMIT_BYTES).await?;
        let manifest = manifest.ok_or_else(|| format!("{manifest_url} does not exist"))?;
        let pieces = Pieces { from: self.name().to_owned(), folder, is_node };
        Ok(Some(Offer { latest, manifest, pieces }))
    }

    /// Fetches the release that precedes `offer`, if this source has it. `offer` is unverified and serves
    /// only as a pointer, so the result must be verified on its own.
    pub async fn before(&self, client: &awc::Client, arch: &str, offer: &Offer) -> Option<Offer> {
        let previous = Manifest::parse(&offer.manifest).ok()?.previous?;
        let manifest = offer.pieces.get(client, &previous, MANIFEST_LIMIT_BYTES as u64).await.ok()??;
        let version = Manifest::parse(&manifest).ok()?.version;
        self.offer(client, arch, Some(&version)).await.ok()?
    }

    /// Returns where a node serves pieces, or `None` for a server. A node may already have pieces of a
    /// release that it does not run yet.
    pub fn pieces(&self) -> Option<Pieces> {
        match self {
            Self::Node { name, .. } => {
                Some(Pieces { from: name.clone(), folder: format!("{}/pieces", self.base()), is_node: true })
            }
            Self::Server { .. } => None,
        }
    }
}

impl Pieces {
    /// Fetches the list of the pieces that a node has.
    pub async fn held(&self, client: &awc::Client) -> Result<Vec<Hash>, String> {
        let url = format!("{}/", self.folder);
        let list = get(client, &url, QUESTION_LIMIT, LIST_LIMIT_BYTES).await?.unwrap_or_default();
        let text = String::from_utf8(list).map_err(|_| format!("{url}: not a list of pieces"))?;
        text.lines().map(|line| line.parse().map_err(|_| format!("{url}: not a list of pieces"))).collect()
    }

    /// Downloads a piece and verifies its hash. Returns `None` if the source does not have it.
    pub async fn get(
        &self,
        client: &awc::Client,
        hash: &Hash,
        bytes: u64,
    ) -> Result<Option<Vec<u8>>, String> {
        let url = format!("{}/{hash}", self.folder);
        let limit = if self.is_node { PEER_LIMIT } else { SERVER_LIMIT };
        let Some(piece) = fetch(client, &url, !self.is_node, limit, bytes as usize).await? else {
            return Ok(None);
        };
        if Hash::of(&piece) == *hash {
            Ok(Some(piece))
        } else {
            Err("it sent a piece with the wrong hash".into())
        }
    }
}

/// Downloads at most `limit` bytes without following redirects. Returns `None` for the statuses 404 and 204.
pub async fn get(
    client: &awc::Client,
    url: &str,
    time: Duration,
    limit: usize,
) -> Result<Option<Vec<u8>>, String> {
    fetch(client, url, false, time, limit).await
}

/// Like [`get`], but can follow redirects. The timeout `time` covers all of them together.
async fn fetch(
    client: &awc::Client,
    url: &str,
    follows_redirects: bool,
    time: Duration,
    limit: usize,
) -> Result<Option<Vec<u8>>, String> {
    let asked = async {
        let server: Uri = url.parse().map_err(|_| "not a URL")?;
        let (mut current, mut address) = (server.clone(), None);
        for _ in 0..=REDIRECTS_MAX {
            // No connection is used twice, as the server may be about to close it.
            let mut request = client.get(&current).force_close().timeout(time);
            if let Some(address) = address {
                request = request.address(address);
            }
            let mut response = request.send().await.map_err(|error| describe(&error))?;
            match response.status() {
                StatusCode::OK => {
                    let body = response.body().limit(limit).await.map_err(|error| describe(&error))?;
                    return Ok(Some(body.to_vec()));
                }
                StatusCode::NOT_FOUND | StatusCode::NO_CONTENT => return Ok(None),
                status if follows_redirects && matches!(status.as_u16(), 301..=303 | 307 | 308) => {
                    let location = response.headers().get(header::LOCATION);
                    current =
                        redirect::target(&current, location.map_or(&[], |location| location.as_bytes()))?;
                    address = redirect::address(&server, &current).await?;
                }
                status => return Err(format!("answered {status}")),
            }
        }
        Err(format!("it redirects more than {REDIRECTS_MAX} times"))
    };
    match tokio::time::timeout(time, asked).await {
        Ok(answer) => answer.map_err(|why| format!("{url}: {why}")),
        Err(_) => Err(format!("{url}: no answer within {} s", time.as_secs())),
    }
}

/// Resolves the manifest's URL against the server's base URL. The result must be on the same server, or a
/// response could make the node send a request to any host, from inside the mesh.
fn resolve(base: &str, url: &str) -> Result<String, String> {
    let (scheme, rest) =
        base.split_once("://").ok_or_else(|| format!("update server {base} is not a URL"))?;
    let origin = format!("{scheme}://{}", rest.split('/').next().unwrap_or(rest));
    let plain = url.bytes().all(|byte| byte.is_ascii_graphic()) && !url.contains(['\\', '?', '#', '@']);
    if !plain || url.split('/').any(|part| part == "..") {
        return Err(format!("{base}: the manifest's address is malformed"));
    }
    if url.contains("://") {
        return match url.strip_prefix(&origin) {
            Some(path) if path.starts_with('/') => Ok(url.to_owned()),
            _ => Err(format!("{base}: the manifest's address points to another server")),
        };
    }
    Ok(match url.strip_prefix('/') {
        Some(path) if !path.starts_with('/') => format!("{origin}/{path}"),
        Some(_) => return Err(format!("{base}: the manifest's address is malformed")),
        None => format!("{base}/{url}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Python's `http.server` behaves like this on a busy machine.
    #[actix_rt::test]
    async fn a_server_that_speaks_http_1_0_and_is_slow_to_close_is_asked_twice() {
        use std::io::{BufRead as _, BufReader, Write as _};
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten().take(2) {
                let mut lines = BufReader::new(stream.try_clone().unwrap()).lines().map_while(Result::ok);
                lines.find(String::is_empty);
                stream.write_all(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok").unwrap();
                // The server closes the connection only when the client does, or sends a second request.
                lines.next();
            }
        });
        let client = client().unwrap();
        for _ in 0..2 {
            assert_eq!(get(&client, &url, QUESTION_LIMIT, 2).await, Ok(Some(b"ok".to_vec())));
        }
    }

    #[test]
    fn manifests_are_on_the_server_that_was_asked() {
        let base = "https://releases.example.com:8443/amd64";
        let at = |url| resolve(base, url);
        assert_eq!(at("pieces/ab").unwrap(), "https://releases.example.com:8443/amd64/pieces/ab");
        assert_eq!(at("/x/ab").unwrap(), "https://releases.example.com:8443/x/ab");
        let absolute = "https://releases.example.com:8443/other/ab";
        assert_eq!(at(absolute).unwrap(), absolute);
        for elsewhere in [
            "https://releases.example.com/ab",
            "https://releases.example.com:8443.evil.example/ab",
            "http://10.0.0.2:4001/db/query",
            "//evil.example/ab",
            "../../secret",
            "https://releases.example.com:8443@evil.example/ab",
            "a b",
        ] {
            assert!(at(elsewhere).is_err(), "{elsewhere}");
        }
    }
}

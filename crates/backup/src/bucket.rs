//! An S3 bucket. Objects move in pieces of 8 MiB, each with its own timeout and retries, so memory does not grow with
//! their size. Errors show the status and S3's error code only: URLs and messages may contain the access key.

mod upload;

use std::io::{Cursor, Error, ErrorKind, Read, Result};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use md5::{Digest as _, Md5};
use orama_config::settings::backup::Backup as Settings;
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Credentials, S3Action, UrlStyle};
use ureq::http::{HeaderMap, Request};
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};

use crate::{Source, context};

/// With S3's 10,000 parts, an object can have 78 GiB.
const PIECE_BYTES: usize = 8 << 20;
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// For one request: a piece at 28 KiB/s.
const REQUEST_LIMIT: Duration = Duration::from_secs(300);
/// For a request that carries no piece.
const RESPONSE_LIMIT: Duration = Duration::from_secs(30);
/// Before each further attempt.
const PAUSES: [Duration; 3] = [Duration::from_millis(250), Duration::from_secs(1), Duration::from_secs(4)];
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(15 * 60);

pub struct Bucket {
    bucket: rusty_s3::Bucket,
    credentials: Credentials,
    prefix: String,
    agent: ureq::Agent,
}

struct Reply {
    status: u16,
    headers: HeaderMap,
    body: Vec<u8>,
}

/// What a request carries besides its action.
#[derive(Clone, Copy)]
enum With<'a> {
    Nothing,
    Body(&'a [u8]),
    /// Asks for the piece at this offset.
    Range(u64),
}

impl Bucket {
    /// `roots` apply unless the settings name a CA.
    pub fn new(settings: &Settings, roots: RootCerts, proxy: Option<ureq::Proxy>) -> Result<Self> {
        let wrong = |key| Error::new(ErrorKind::InvalidInput, format!("[backup] {key} is not valid"));
        let style = if settings.virtual_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let endpoint = settings.endpoint.parse().map_err(|_| wrong("endpoint"))?;
        let bucket = rusty_s3::Bucket::new(endpoint, style, settings.bucket.clone(), settings.region.clone());
        let certificate = |item| match item {
            Ok(PemItem::Certificate(certificate)) => Ok(certificate),
            Ok(_) | Err(_) => Err(wrong("ca")),
        };
        let roots = match &settings.ca {
            Some(pem) => parse_pem(pem.as_bytes()).map(certificate).collect::<Result<Vec<_>>>()?.into(),
            None => roots,
        };
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = TlsConfig::builder().root_certs(roots).unversioned_rustls_crypto_provider(provider);
        let config = ureq::Agent::config_builder().proxy(proxy).max_redirects(0).http_status_as_error(false);
        Ok(Self {
            bucket: bucket.map_err(|_| wrong("endpoint"))?,
            credentials: Credentials::new(
                settings.access_key_id.expose(),
                settings.secret_access_key.expose(),
            ),
            prefix: settings.prefix.clone(),
            agent: config.timeout_connect(Some(CONNECT_LIMIT)).tls_config(tls.build()).build().into(),
        })
    }

    pub fn delete(&self, key: &str) -> Result<()> {
        let object = self.object(key);
        let deleted = self.call(self.bucket.delete_object(Some(&self.credentials), &object), With::Nothing);
        match deleted {
            // Amazon answers 204 for a missing object; not every other server does.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            deleted => deleted.map(drop).map_err(context(format!("cannot delete {key}"))),
        }
    }

    fn object(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    /// Repeats a request that failed on the way or in the server. All of ours can be repeated.
    fn call<'a, A: S3Action<'a>>(&self, mut action: A, with: With<'_>) -> Result<Reply> {
        let header = match with {
            With::Nothing => None,
            // Lets the server refuse a damaged piece. Buckets with Object Lock require it.
            With::Body(body) => {
                let md5 = base64::engine::general_purpose::STANDARD.encode(Md5::digest(body));
                action.headers_mut().insert("content-md5", md5.clone());
                Some(("content-md5", md5))
            }
            With::Range(start) => {
                Some(("range", format!("bytes={start}-{}", start + PIECE_BYTES as u64 - 1)))
            }
        };
        let mut pauses = PAUSES.into_iter();
        loop {
            let url = action.sign(SIGNATURE_LIFETIME);
            let mut request = Request::builder().method(A::METHOD.to_str()).uri(url.as_str());
            if let Some((name, value)) = &header {
                request = request.header(*name, value);
            }
            let (error, transient) = match self.send(request, with) {
                Ok(reply) if (200..300).contains(&reply.status) => return Ok(reply),
                Ok(reply) if reply.status == 416 && matches!(with, With::Range(0)) => {
                    return Ok(Reply { status: 200, body: Vec::new(), ..reply });
                }
                Ok(reply) => refusal(&reply),
                Err(ureq::Error::BadUri(_) | ureq::Error::Http(_)) => {
                    (Error::other("its URL is not valid"), false)
                }
                Err(error) => {
                    let why =
                        format!("cannot reach the bucket: {error}; check [backup] endpoint and the network");
                    (Error::new(ErrorKind::NotConnected, why), true)
                }
            };
            match pauses.next().filter(|_| transient) {
                Some(pause) => std::thread::sleep(pause),
                None => return Err(error),
            }
        }
    }

    fn send(
        &self,
        request: ureq::http::request::Builder,
        with: With<'_>,
    ) -> std::result::Result<Reply, ureq::Error> {
        let mut response = match with {
            With::Body(body) => self.run(request.body(body)?, REQUEST_LIMIT),
            With::Range(_) => self.run(request.body(())?, REQUEST_LIMIT),
            With::Nothing => self.run(request.body(())?, RESPONSE_LIMIT),
        }?;
        let body = response.body_mut().with_config().limit(PIECE_BYTES as u64 + 1).read_to_vec()?;
        Ok(Reply { status: response.status().as_u16(), headers: response.headers().clone(), body })
    }

    fn run(
        &self,
        request: Request<impl ureq::AsSendBody>,
        limit: Duration,
    ) -> std::result::Result<ureq::http::Response<ureq::Body>, ureq::Error> {
        self.agent.run(self.agent.configure_request(request).timeout_global(Some(limit)).build())
    }

    /// The piece of an object at this offset, and the size of the object.
    fn piece(&self, key: &str, offset: u64) -> Result<(Vec<u8>, u64)> {
        let object = self.object(key);
        let reply = self.call(self.bucket.get_object(Some(&self.credentials), &object), With::Range(offset));
        let Reply { status, headers, body } = reply.map_err(context(format!("cannot read {key}")))?;
        let range = headers.get("content-range").and_then(|value| value.to_str().ok());
        let size = match range.filter(|_| !body.is_empty()) {
            Some(range) => range
                .strip_prefix(&format!("bytes {offset}-"))
                .and_then(|rest| rest.split_once('/')?.1.parse().ok()),
            None => (offset == 0 && (status == 200 || body.is_empty())).then_some(body.len() as u64),
        };
        let size =
            size.ok_or_else(|| Error::other(format!("cannot read {key}: the server sent another range")))?;
        Ok((body, size))
    }
}

/// The error, and whether another attempt may succeed.
fn refusal(Reply { status, body, .. }: &Reply) -> (Error, bool) {
    let body = String::from_utf8_lossy(body);
    let code = body.split_once("<Code>").map_or("", |(_, rest)| rest);
    let code: String = code.chars().take_while(char::is_ascii_alphanumeric).take(48).collect();
    let (kind, next) = match (status, code.as_str()) {
        (_, "NoSuchBucket") => (ErrorKind::Other, "; create the bucket, or correct [backup] bucket"),
        (_, "RequestTimeTooSkewed") => (ErrorKind::Other, "; correct the clock"),
        (300..=308, _) | (_, "AuthorizationQueryParametersError") => {
            (ErrorKind::Other, "; check [backup] endpoint and region")
        }
        (401 | 403, _) => (
            ErrorKind::PermissionDenied,
            "; check [backup] access_key_id, secret_access_key and region, and the key's permissions",
        ),
        (404, _) => (ErrorKind::NotFound, ""),
        _ => (ErrorKind::Other, ""),
    };
    let transient = matches!(status, 408 | 429 | 500..) || matches!(&*code, "RequestTimeout" | "BadDigest");
    (
        Error::new(kind, format!("the bucket answered {}{next}", format!("{status} {code}").trim_end())),
        transient,
    )
}

fn not_s3<E>(_: E) -> Error {
    Error::other("the response is not that of an S3 server; check [backup] endpoint")
}

struct Download<'a> {
    bucket: &'a Bucket,
    key: String,
    piece: Cursor<Vec<u8>>,
    /// Of the next piece.
    offset: u64,
    size: u64,
}

impl Read for Download<'_> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 && self.offset < self.size {
            self.piece = Cursor::default();
            self.piece = Cursor::new(self.bucket.piece(&self.key, self.offset)?.0);
            self.offset += self.piece.get_ref().len() as u64;
        }
        self.piece.read(into)
    }
}

impl Source for Bucket {
    fn list(&self, prefix: &str, each: &mut dyn FnMut(&str) -> Result<()>) -> Result<()> {
        let mut token: Option<String> = None;
        loop {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(self.object(prefix));
            token.iter().for_each(|token| action.with_continuation_token(token.clone()));
            let page = self.call(action, With::Nothing).and_then(|reply| {
                let page =
                    ListObjectsV2::parse_response(&String::from_utf8_lossy(&reply.body)).map_err(not_s3)?;
                match page.next_continuation_token.is_some() && page.next_continuation_token == token {
                    true => Err(Error::other("the server repeats a page")),
                    false => Ok(page),
                }
            });
            let page = page.map_err(context("cannot list the bucket"))?;
            page.contents
                .iter()
                .filter_map(|object| object.key.strip_prefix(&self.prefix))
                .try_for_each(&mut *each)?;
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(());
            }
        }
    }

    fn open(&self, key: &str) -> Result<Box<dyn Read + '_>> {
        let (piece, size) = self.piece(key, 0)?;
        let offset = piece.len() as u64;
        Ok(Box::new(Download { bucket: self, key: key.into(), piece: Cursor::new(piece), offset, size }))
    }
}

//! An S3 bucket. Objects move in pieces of 8 MiB, each with its own timeout and retries, so memory does not grow with
//! their size.

mod client;
mod reply;
mod upload;

use std::io::{Cursor, Error, ErrorKind, Read, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use orama_config::settings::backup::Backup as Settings;
use orama_config::trust::connector;
use rusty_s3::{Credentials, Method, UrlStyle};
use ureq::tls::{RootCerts, TlsConfig};

use self::client::{Observed, Request};
use self::reply::{Reply, element};
use crate::{Source, context};

/// With S3's 10,000 parts, an object can have 78 GiB.
const PIECE_BYTES: usize = 8 << 20;
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// How long a request is retried after its first failure. Ceph throttles for up to two minutes.
const PATIENCE: Duration = Duration::from_secs(5 * 60);

pub struct Bucket {
    bucket: rusty_s3::Bucket,
    credentials: Credentials,
    prefix: String,
    agent: ureq::Agent,
    patience: Duration,
    on_wait: Box<dyn Fn(Option<String>) -> Result<()> + Send + Sync>,
    observed: Observed,
    left_delete_marker: AtomicBool,
}

impl Bucket {
    /// `roots` apply unless the settings name a CA.
    pub fn new(settings: &Settings, roots: RootCerts, proxy: Option<ureq::Proxy>) -> Result<Self> {
        let wrong = |key| Error::new(ErrorKind::InvalidInput, format!("[backup] {key} is not valid"));
        let style = if settings.virtual_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let endpoint = settings.endpoint.parse().map_err(|_| wrong("endpoint"))?;
        let bucket = rusty_s3::Bucket::new(endpoint, style, settings.bucket.clone(), settings.region.clone());
        let roots = match &settings.ca {
            Some(pem) if pem.contains("PRIVATE KEY") => return Err(wrong("ca with a private key")),
            Some(pem) => connector::roots(pem.as_bytes()).ok_or_else(|| wrong("ca"))?,
            None => roots,
        };
        let provider = Arc::new(orama_config::trust::provider());
        let tls = TlsConfig::builder().root_certs(roots).unversioned_rustls_crypto_provider(provider);
        let config = ureq::Agent::config_builder().proxy(proxy).max_redirects(0).http_status_as_error(false);
        Ok(Self {
            bucket: bucket.map_err(|_| wrong("endpoint"))?,
            credentials: Credentials::new(
                settings.access_key_id.expose(),
                settings.secret_access_key.expose(),
            ),
            prefix: settings.prefix.clone(),
            agent: connector::agent(
                config.timeout_connect(Some(CONNECT_LIMIT)).tls_config(tls.build()).build(),
            ),
            patience: PATIENCE,
            on_wait: Box::new(|_| Ok(())),
            observed: Observed::default(),
            left_delete_marker: AtomicBool::new(false),
        })
    }

    /// Retries each request for this long instead of five minutes.
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Calls `hook` four times a second between attempts, with a notice when a long pause begins. Its error cancels.
    pub fn on_wait(self, hook: impl Fn(Option<String>) -> Result<()> + Send + Sync + 'static) -> Self {
        Self { on_wait: Box::new(hook), ..self }
    }

    /// Never deletes a version: versions are what undoes a mistaken or hostile deletion.
    pub fn delete(&self, key: &str) -> Result<()> {
        let is_marker = |reply: Reply| Some(reply.header("x-amz-delete-marker") == Some("true"));
        match self.call(Method::Delete, Request { key: Some(key), ..Request::default() }, is_marker) {
            Ok(is_marker) => _ = self.left_delete_marker.fetch_or(is_marker, Relaxed),
            // Amazon answers 204 for a missing object; not every other server does.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(context(format!("cannot delete {key}"))(error)),
        }
        Ok(())
    }

    /// A warning if deleted objects stay as versions, and no lifecycle rule is known to expire them.
    pub fn versions_warning(&self) -> Option<String> {
        let read = |name| {
            let request = Request { query: &[(name, "")], is_optional: true, ..Request::default() };
            self.call(Method::Get, request, |reply| Some(reply.text().into_owned())).unwrap_or_default()
        };
        let expires = |rule: &str| {
            (rule.contains("<NoncurrentVersionExpiration>") || rule.contains("<DaysSinceNoncurrentTime>"))
                && !["<Tag>", "<NewerNoncurrentVersions>", ">Disabled<"].iter().any(|it| rule.contains(it))
                && self.prefix.starts_with(element(rule, "Prefix").unwrap_or_default())
        };
        let warning = "the bucket is versioned, so pruning frees no space; add a lifecycle rule that expires \
                       noncurrent versions, and let the key read the rules";
        let is_versioned = self.left_delete_marker.load(Relaxed)
            || element(&read("versioning"), "Status") == Some("Enabled");
        (is_versioned && !read("lifecycle").split("</Rule>").any(expires)).then(|| warning.into())
    }

    fn object(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    /// The piece of an object at this offset, and the size of the object.
    fn piece(&self, key: &str, offset: u64) -> Result<(Vec<u8>, u64)> {
        let request = Request { key: Some(key), offset: Some(offset), ..Request::default() };
        self.call(Method::Get, request, |reply| reply.piece(offset))
            .map_err(context(format!("cannot read {key}")))
    }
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
        let (prefix, mut token) = (self.object(prefix), None::<String>);
        loop {
            let mut query = Vec::from_iter(token.as_deref().map(|token| ("continuation-token", token)));
            query.extend([("encoding-type", "url"), ("list-type", "2"), ("prefix", &prefix)]);
            let page =
                self.call(Method::Get, Request { query: &query, ..Request::default() }, Reply::listing);
            let page = page.map_err(context("cannot list the bucket"))?;
            if token.is_some() && page.next_continuation_token == token {
                return Err(Error::other("cannot list the bucket: the server repeats a page"));
            }
            for object in &page.contents {
                // The parser decodes keys only if the server confirms the encoding.
                object.key.replace("%2F", "/").strip_prefix(&self.prefix).map_or(Ok(()), &mut *each)?;
            }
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

//! Uploads a stream of unknown length. The object appears only when the last request succeeds.

use std::collections::BTreeMap;
use std::io::{Error, Read, Result};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rusty_s3::Method;

use super::client::Request;
use super::reply::{Reply, element};
use super::{Bucket, PIECE_BYTES};
use crate::{Sink, Source, context};

/// Each holds one piece. While one reads its next piece, the others send theirs.
const THREADS: usize = 3;
/// S3's limit.
const PARTS_MAX: u16 = 10_000;
/// Metadata with a random value, which distinguishes this upload from an earlier object of the same key.
const MARK: &str = "x-amz-meta-upload";

/// What the threads share.
struct Progress<'a> {
    /// None once it has ended, or a thread has failed.
    content: Option<&'a mut (dyn Read + Send)>,
    parts: u16,
    etags: BTreeMap<u16, String>,
}

fn lock<'a, 'b>(progress: &'a Mutex<Progress<'b>>) -> MutexGuard<'a, Progress<'b>> {
    progress.lock().unwrap_or_else(PoisonError::into_inner)
}

fn read_piece(content: &mut (dyn Read + Send), piece: &mut Vec<u8>) -> Result<usize> {
    piece.clear();
    // Untouched pages cost no memory, and a vector that grows would double past the piece.
    piece.reserve_exact(PIECE_BYTES);
    content.take(PIECE_BYTES as u64).read_to_end(piece)
}

impl Progress<'_> {
    /// Fills `piece`, and returns its part number.
    fn next(&mut self, piece: &mut Vec<u8>) -> Result<Option<u16>> {
        let Some(content) = self.content.take() else { return Ok(None) };
        match read_piece(content, piece)? {
            0 => return Ok(None),
            PIECE_BYTES => self.content = Some(content),
            _ => {}
        }
        self.parts += 1;
        if self.parts > PARTS_MAX {
            return Err(Error::other("it is larger than 78 GiB"));
        }
        Ok(Some(self.parts))
    }
}

impl Bucket {
    /// Sends the piece with this number, if any, and then further ones.
    fn send_parts(
        &self,
        (key, upload): (&str, &str),
        progress: &Mutex<Progress<'_>>,
        (mut number, mut piece): (Option<u16>, Vec<u8>),
    ) -> Result<()> {
        let mut send = || loop {
            if let Some(number) = number {
                let query = &[("partNumber", &*number.to_string()), ("uploadId", upload)];
                let request = Request { key: Some(key), query, body: Some(&piece), ..Request::default() };
                let etag =
                    self.call(Method::Put, request, |reply| reply.header("etag").map(str::to_owned))?;
                lock(progress).etags.insert(number, etag);
            }
            number = lock(progress).next(&mut piece)?;
            if number.is_none() {
                return Ok(());
            }
        };
        send().inspect_err(|_| lock(progress).content = None)
    }

    /// Returns the body of the request that completes the upload.
    fn send_all(
        &self,
        key: &str,
        upload: &str,
        first: Vec<u8>,
        rest: &mut (dyn Read + Send),
    ) -> Result<String> {
        let progress = Mutex::new(Progress { content: Some(rest), parts: 1, etags: BTreeMap::new() });
        let send = |start| self.send_parts((key, upload), &progress, start);
        std::thread::scope(|scope| {
            // With fewer threads it is only slower.
            let spawn = |_| std::thread::Builder::new().spawn_scoped(scope, || send((None, Vec::new()))).ok();
            let others: Vec<_> = (1..THREADS).filter_map(spawn).collect();
            let own = send((Some(1), first));
            let joined = others
                .into_iter()
                .map(|thread| thread.join().unwrap_or_else(|_| Err(Error::other("a thread panicked"))));
            joined.collect::<Vec<_>>().into_iter().chain([own]).collect::<Result<()>>()
        })?;
        let etags = std::mem::take(&mut lock(&progress).etags);
        self.bucket
            .complete_multipart_upload(None, key, upload, etags.values().map(String::as_str))
            .body()
            .map_err(Error::other)
    }

    fn upload(&self, key: &str, content: &mut (dyn Read + Send)) -> Result<()> {
        let (mark, mut first) = (base16ct::lower::encode_string(&*crate::random::<16>()?), Vec::new());
        let object = Request { key: Some(key), ..Request::default() };
        let marked = Request { header: Some((MARK, &mark)), ..object };
        // If the response to the last request is lost, its retry may be refused although the object is stored: the
        // upload no longer exists, or the bucket forbids overwriting.
        let unless_stored = |error| {
            let is_ours = |reply: Reply| Some(reply.headers.values().any(|value| *value == mark));
            if self.call(Method::Head, object, is_ours).unwrap_or(false) { Ok(()) } else { Err(error) }
        };
        if read_piece(content, &mut first)? < PIECE_BYTES {
            let put = Request { body: Some(&first), ..marked };
            return self
                .call(Method::Put, put, |reply| reply.header("etag").map(drop))
                .or_else(unless_stored);
        }
        let create = Request { query: &[("uploads", "")], body: Some(&[]), ..marked };
        let id = self.call(Method::Post, create, |reply| {
            Some(element(&reply.text(), "UploadId")?.replace("&#43;", "+").replace("&amp;", "&"))
        })?;
        let upload = Request { query: &[("uploadId", &id)], ..object };
        let stored = self.send_all(key, &id, first, content).and_then(|parts| {
            let is_done =
                |reply: Reply| reply.text().contains("</CompleteMultipartUploadResult>").then_some(());
            let complete = Request { body: Some(parts.as_bytes()), ..upload };
            self.call(Method::Post, complete, is_done).or_else(unless_stored)
        });
        // If this fails too, the bucket's lifecycle rule removes the parts.
        stored.inspect_err(|_| drop(self.call(Method::Delete, upload, Some)))
    }
}

impl Sink for Bucket {
    fn put(&self, key: &str, content: &mut (dyn Read + Send)) -> Result<()> {
        self.upload(key, content).map_err(context(format!("cannot upload {key}")))
    }

    fn stored(&self) -> Option<&dyn Source> {
        Some(self)
    }
}

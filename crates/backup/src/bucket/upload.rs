//! Uploads a stream of unknown length. The object appears only when the last request succeeds.

use std::collections::BTreeMap;
use std::io::{Error, Read, Result};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{Bucket, PIECE_BYTES, With, not_s3, refusal};
use crate::{Sink, Source, context};

/// Each holds one piece. While one reads its next piece, the others send theirs.
const THREADS: usize = 3;
/// S3's limit.
const PARTS_MAX: u16 = 10_000;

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
        (object, upload): (&str, &str),
        progress: &Mutex<Progress<'_>>,
        (mut number, mut piece): (Option<u16>, Vec<u8>),
    ) -> Result<()> {
        let mut send = || loop {
            if let Some(number) = number {
                let action = self.bucket.upload_part(Some(&self.credentials), object, number, upload);
                let reply = self.call(action, With::Body(&piece))?;
                let etag = reply.headers.get("etag").and_then(|etag| etag.to_str().ok());
                lock(progress).etags.insert(number, etag.ok_or_else(|| not_s3(()))?.into());
            }
            number = lock(progress).next(&mut piece)?;
            if number.is_none() {
                return Ok(());
            }
        };
        send().inspect_err(|_| lock(progress).content = None)
    }

    fn send_all(
        &self,
        object: &str,
        upload: &str,
        first: Vec<u8>,
        rest: &mut (dyn Read + Send),
    ) -> Result<()> {
        let progress = Mutex::new(Progress { content: Some(rest), parts: 1, etags: BTreeMap::new() });
        let send = |start| self.send_parts((object, upload), &progress, start);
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
        let complete = || {
            let etags = etags.values().map(String::as_str);
            self.bucket.complete_multipart_upload(Some(&self.credentials), object, upload, etags)
        };
        let reply = self.call(complete(), With::Body(complete().body().as_bytes()))?;
        // S3 can report a failure after it has sent 200.
        if String::from_utf8_lossy(&reply.body).contains("</CompleteMultipartUploadResult>") {
            Ok(())
        } else {
            Err(refusal(&reply).0)
        }
    }

    fn upload(&self, object: &str, content: &mut (dyn Read + Send)) -> Result<()> {
        let (credentials, mut first) = (Some(&self.credentials), Vec::new());
        if read_piece(content, &mut first)? < PIECE_BYTES {
            return self.call(self.bucket.put_object(credentials, object), With::Body(&first)).map(drop);
        }
        let created = self.call(self.bucket.create_multipart_upload(credentials, object), With::Body(&[]))?;
        // Servers differ in the name and namespace of the root element, which rusty-s3's parser insists on.
        let created = String::from_utf8_lossy(&created.body);
        let upload = created.split_once("<UploadId>").and_then(|(_, rest)| rest.split_once('<'));
        let upload = upload.ok_or_else(|| not_s3(()))?.0.replace("&#43;", "+").replace("&amp;", "&");
        self.send_all(object, &upload, first, content).inspect_err(|_| {
            // If this fails too, the bucket's lifecycle rule removes the parts.
            let _ =
                self.call(self.bucket.abort_multipart_upload(credentials, object, &upload), With::Nothing);
        })
    }
}

impl Sink for Bucket {
    fn put(&self, key: &str, content: &mut (dyn Read + Send)) -> Result<()> {
        self.upload(&self.object(key), content).map_err(context(format!("cannot upload {key}")))
    }

    fn stored(&self) -> Option<&dyn Source> {
        Some(self)
    }
}

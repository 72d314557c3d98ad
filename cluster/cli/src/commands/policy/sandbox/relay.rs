//! Forwards a service's output through pipes of its own user. As on a node, it can then open `/dev/stdout` and
//! `/dev/stderr`, which it could not if they were this program's terminal or files.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, fchown};
use std::thread::JoinHandle;

const BUFFER_BYTES: usize = 64 * 1024;

pub struct Relay(Vec<JoinHandle<()>>);

impl Relay {
    /// Returns the service's stdout and stderr. They share a pipe if they end in one place, to keep their order.
    pub fn start(stdout: OwnedFd, stderr: OwnedFd, uid: u32) -> io::Result<(Self, [OwnedFd; 2])> {
        let (mut relay, stdout, stderr) = (Self(Vec::new()), File::from(stdout), File::from(stderr));
        let identity = |file: &File| file.metadata().map(|metadata| (metadata.dev(), metadata.ino()));
        let is_shared = identity(&stdout)? == identity(&stderr)?;
        let stdout = relay.pipe_to(stdout, uid)?;
        let stderr = if is_shared { stdout.try_clone()? } else { relay.pipe_to(stderr, uid)? };
        Ok((relay, [stdout, stderr]))
    }

    fn pipe_to(&mut self, mut target: File, uid: u32) -> io::Result<OwnedFd> {
        let (mut reader, writer) = io::pipe()?;
        fchown(&writer, Some(uid), None)?;
        // `io::copy` would use splice, which can overwrite what this program writes to the same file.
        self.0.push(std::thread::Builder::new().name("relay".into()).spawn(move || {
            let mut buffer = vec![0; BUFFER_BYTES];
            while let Ok(length @ 1..) = reader.read(&mut buffer)
                && target.write_all(&buffer[..length]).is_ok()
            {}
        })?);
        Ok(writer.into())
    }

    /// Waits until all output has been forwarded. Every process of the service must have ended.
    pub fn finish(self) {
        self.0.into_iter().for_each(|thread| drop(thread.join()));
    }
}

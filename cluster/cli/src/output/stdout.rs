//! The process's standard output, unbuffered. After a failed write nothing more is written, so the output is
//! never missing a part in the middle.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// `None` until the first write.
static STDOUT: Mutex<Option<io::Result<File>>> = Mutex::new(None);

fn lock() -> MutexGuard<'static, Option<io::Result<File>>> {
    STDOUT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns whether this and all earlier writes succeeded.
pub fn write(bytes: &[u8]) -> bool {
    let mut stdout = lock();
    // `io::Stdout` reports EBADF as success, and keeps a copy of secrets in its buffer.
    let stdout = stdout.get_or_insert_with(|| io::stdout().as_fd().try_clone_to_owned().map(File::from));
    if let Ok(file) = stdout
        && let Err(error) = file.write_all(bytes)
    {
        *stdout = Err(error);
    }
    stdout.is_ok()
}

/// Returns the first error since the last call.
pub fn close() -> Option<io::Error> {
    let file = match lock().take()? {
        Ok(file) => file,
        Err(error) => return Some(error),
    };
    if !file.metadata().is_ok_and(|found| found.is_file()) {
        return None;
    }
    // Network file systems report a full disk or quota only now. Some files, as in /proc, cannot be synced.
    let cannot_sync = [io::ErrorKind::InvalidInput, io::ErrorKind::Unsupported];
    file.sync_data().err().filter(|error| !cannot_sync.contains(&error.kind()))
}

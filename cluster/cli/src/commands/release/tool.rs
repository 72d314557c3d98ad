//! Runs the external tools for file systems and disk images, and provides temporary files for them.

use std::io::Write as _;
use std::process::Command;

use tempfile::NamedTempFile;

use crate::failure::{Exit, Failure};
use crate::text;

/// The program's output, if it exits with one of the `good` codes.
pub fn run(command: &mut Command, good: &[i32]) -> Result<String, Failure> {
    stdout_of(command, good).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// Like [`run`], without decoding.
pub fn stdout_of(command: &mut Command, good: &[i32]) -> Result<Vec<u8>, Failure> {
    let program = command.get_program().to_string_lossy().into_owned();
    let failed = |why: String| Failure::new(Exit::Failed, format!("cannot run {program}: {why}"));
    let output = command.env("LC_ALL", "C").output().map_err(|error| failed(error.to_string()))?;
    if !output.status.code().is_some_and(|code| good.contains(&code)) {
        return Err(failed(text::printable(&String::from_utf8_lossy(&output.stderr), 200)));
    }
    Ok(output.stdout)
}

pub fn is_installed(program: &str) -> bool {
    !Command::new(program)
        .arg("-version")
        .output()
        .is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}

/// A file with these bytes, deleted when the value is dropped.
pub fn temporary(bytes: &[u8]) -> Result<NamedTempFile, Failure> {
    let made = NamedTempFile::new().and_then(|mut file| file.write_all(bytes).map(|()| file));
    made.map_err(|error| Failure::new(Exit::Failed, format!("cannot write a temporary file: {error}")))
}

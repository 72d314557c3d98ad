//! Which root file system a unified kernel image starts: the `.cmdline` section of a PE file, read piece by piece.

use std::io;

use orama_formats::pe;

use crate::cmdline::{self, COMMAND_LINE_LIMIT_BYTES, VerityRoot};

/// `None` for what is no image that starts a verified root. `read` fills a buffer from an offset.
pub fn root_of(read: impl Fn(&mut [u8], u64) -> io::Result<()>) -> io::Result<Option<VerityRoot>> {
    match command_line(read) {
        Ok(text) => Ok(text.and_then(|text| cmdline::parse(text.trim_end_matches('\0')).ok())),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}

fn command_line(read: impl Fn(&mut [u8], u64) -> io::Result<()>) -> io::Result<Option<String>> {
    let sections = pe::read_sections(&read)?.unwrap_or_default();
    let section = sections.iter().find(|section| section.name == ".cmdline");
    let Some(section) = section.filter(|section| section.length_bytes <= COMMAND_LINE_LIMIT_BYTES) else {
        return Ok(None);
    };
    let mut text = vec![0; section.length_bytes as usize];
    read(&mut text, section.offset)?;
    Ok(String::from_utf8(text).ok())
}

//! The root file system and the version of a unified kernel image, from its `.cmdline` and `.osrel` sections.

use std::io;

use orama_formats::pe;

use crate::cmdline::{self, COMMAND_LINE_LIMIT_BYTES, VerityRoot};

/// Longest `.osrel` that is read, bytes.
const OS_RELEASE_LIMIT_BYTES: u64 = 4096;

/// `None` for what is no image that starts a verified root. `read` fills a buffer from an offset.
pub fn root_of(read: impl Fn(&mut [u8], u64) -> io::Result<()>) -> io::Result<Option<VerityRoot>> {
    let text = text_of(".cmdline", COMMAND_LINE_LIMIT_BYTES, read)?;
    Ok(text.and_then(|text| cmdline::parse(&text).ok()))
}

/// Its `IMAGE_VERSION`.
pub fn version_of(read: impl Fn(&mut [u8], u64) -> io::Result<()>) -> io::Result<Option<String>> {
    let text = text_of(".osrel", OS_RELEASE_LIMIT_BYTES, read)?.unwrap_or_default();
    let version = text.lines().find_map(|line| line.strip_prefix("IMAGE_VERSION="));
    Ok(version.map(|version| version.trim_matches('"').to_owned()))
}

/// `None` also for a truncated file.
fn text_of(
    name: &str,
    limit_bytes: u64,
    read: impl Fn(&mut [u8], u64) -> io::Result<()>,
) -> io::Result<Option<String>> {
    let found = pe::read_sections(&read).and_then(|sections| {
        let section = sections.unwrap_or_default().into_iter().find(|section| section.name == name);
        let Some(section) = section.filter(|section| section.length_bytes <= limit_bytes) else {
            return Ok(None);
        };
        let mut text = vec![0; section.length_bytes as usize];
        read(&mut text, section.offset)?;
        Ok(str::from_utf8(&text).ok().map(|text| text.trim_end_matches('\0').to_owned()))
    });
    match found {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        found => found,
    }
}

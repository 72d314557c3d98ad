//! Reads the kernel's ring buffer from `/dev/kmsg` without consuming it. File names are removed from messages
//! that could reveal the names of a service's files.

use std::collections::VecDeque;
use std::fs::OpenOptions;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;

use orama_protocol::diagnosis::{ENTRIES_MAX, KernelMessage};

use crate::wiring::VOLUME_ROOT;

/// A read fails unless the whole record fits; the kernel's largest is 8 KiB.
const RECORD_BYTES: usize = 8192;
/// The maximum number of records to read, so that the read ends even if the kernel logs faster than this
/// reads.
const RECORDS_MAX: usize = 100_000;
/// The maximum length of a message, in bytes. [`ENTRIES_MAX`] messages fit in a response even if every byte
/// needs escaping.
const TEXT_LIMIT_BYTES: usize = 400;
const LEVELS: [&str; 8] = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"];

pub fn read(notes: &mut Vec<String>) -> io::Result<Vec<KernelMessage>> {
    let mut device = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open("/dev/kmsg")?;
    last_messages(|record| device.read(record), notes)
}

fn last_messages(
    mut read: impl FnMut(&mut [u8]) -> io::Result<usize>,
    notes: &mut Vec<String>,
) -> io::Result<Vec<KernelMessage>> {
    let (mut last, mut logged, mut record) = (VecDeque::new(), 0, vec![0; RECORD_BYTES]);
    for _ in 0..RECORDS_MAX {
        let length = match read(&mut record) {
            Ok(0) => break,
            Ok(length) => length,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            // The record was overwritten; the next read continues with the oldest one.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => continue,
            Err(error) => return Err(error),
        };
        if let Some((sequence, message)) = parse(&String::from_utf8_lossy(&record[..length])) {
            logged = sequence + 1;
            last.push_back(message);
            last.drain(..last.len().saturating_sub(ENTRIES_MAX));
        }
    }
    if let missing @ 1.. = logged.saturating_sub(last.len() as u64) {
        notes.push(format!("{missing} older kernel messages are not shown"));
    }
    Ok(last.into())
}

/// Parses a record of the form `priority,sequence,microseconds,flags;text`, and ignores the lines of metadata
/// after it (Documentation/ABI/testing/dev-kmsg).
fn parse(record: &str) -> Option<(u64, KernelMessage)> {
    let (head, text) = record.lines().next()?.split_once(';')?;
    let mut numbers = head.split(',').map(|number| number.parse::<u64>().ok());
    let (priority, sequence, uptime_micros) = (numbers.next()??, numbers.next()??, numbers.next()??);
    let level = LEVELS[(priority % 8) as usize].to_owned();
    Some((sequence, KernelMessage { uptime_micros, level, text: shown(text) }))
}

/// Cuts the message where a file name or command line may start. The whole rest is dropped, because a name
/// can contain anything and so its end cannot be found.
fn shown(text: &str) -> String {
    let marks: &[&str] = if text.starts_with("audit") {
        &[" path=", " name=", " cwd=", " proctitle=", " a0="]
    } else if ["EXT4-fs error", "EXT4-fs warning"].iter().any(|start| text.starts_with(start)) {
        &[" path ", " name ", " '", " \"", " `"]
    } else {
        // These marks occur in writeback and page cache errors, page dumps, and core dumps.
        &[" File: ", "dentry name", " file:"]
    };
    let name_at = marks.iter().chain(&[VOLUME_ROOT]).filter_map(|mark| text.find(mark)).min();
    match name_at.filter(|at| *at <= TEXT_LIMIT_BYTES) {
        Some(at) => format!("{} [names removed]", text[..at].trim_end()),
        None if text.len() > TEXT_LIMIT_BYTES => {
            format!("{} [truncated]", &text[..text.floor_char_boundary(TEXT_LIMIT_BYTES)])
        }
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_messages_are_kept_and_the_rest_is_counted() {
        let (mut sequences, mut notes) = (500..2000, Vec::new());
        let read = |buffer: &mut [u8]| match sequences.next() {
            Some(600) => Err(io::ErrorKind::BrokenPipe.into()),
            Some(n) => format!("11,{n},5140900,-;eth0: link; down {n}\n DEVICE=n2\n").as_bytes().read(buffer),
            None => Err(io::ErrorKind::WouldBlock.into()),
        };
        let messages = last_messages(read, &mut notes).unwrap();
        let text = "eth0: link; down 1999".into();
        assert_eq!(messages[999], KernelMessage { uptime_micros: 5_140_900, level: "err".into(), text });
        assert_eq!(notes, ["1000 older kernel messages are not shown"]);
    }

    #[test]
    fn file_names_are_removed() {
        for text in [
            r#"audit: type=1423 audit(1.2:3): domain=1 blockers=fs.read_file path="/data/secret" dev="dm-1""#,
            "EXT4-fs error (device dm-1): ext4_map_blocks:1: inode #12: comm ipfs: path /x/secret: bad block",
            "EXT4-fs error (device dm-1): ext4_lookup:1: inode #2: comm ipfs: 'secret' linked to parent dir",
            "aops:ext4_da_aops ino:c dentry name:\"secret\"",
            "process 'ipfs' launched '/opt/orama/.orama/data/ipfs/a secret' with NULL argv",
        ] {
            let shown = shown(text);
            assert!(!shown.contains("secret") && shown.ends_with(" [names removed]"), "{shown}");
        }
        let killed = "Out of memory: Killed process 7 (ipfs) total-vm:1kB, anon-rss:1kB, file-rss:0kB";
        assert_eq!(shown(killed), killed);
        assert!(shown(&"é".repeat(999)).len() < TEXT_LIMIT_BYTES + 20);
    }
}

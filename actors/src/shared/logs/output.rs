//! Copies a child's output from its pipe into its log. This runs as a separate task, so that logging
//! continues when the service's actor is restarted. The last line is remembered, to be shown beside the exit
//! code.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use orama_protocol::logs::plain;
use tokio::net::unix::pipe;
use tokio::sync::Notify;

use super::{LogFile, Logs, READ_BYTES};
use crate::shared::supervise::lock;

/// The most characters of the last line that are kept.
const LAST_LINE_CHARS: usize = 200;
/// How long to wait for the pipe to drain after a child has exited. Draining takes longer only if a leftover
/// process holds the pipe open.
const LAST_WORDS_WAIT: Duration = Duration::from_millis(200);

/// The state of one child's output pipe: whether it is closed, and its last line.
#[derive(Default)]
pub struct Output {
    closed: AtomicBool,
    ended: Notify,
    last_line: Mutex<String>,
    copy: Option<Arc<Mutex<Tail>>>,
}

/// The end of what has been written.
pub(crate) struct Tail {
    bytes: VecDeque<u8>,
    end: u64,
    limit_bytes: usize,
}

impl Tail {
    pub fn new(limit_bytes: usize) -> Self {
        Self { bytes: VecDeque::new(), end: 0, limit_bytes }
    }

    fn push(&mut self, bytes: &[u8]) {
        let kept = &bytes[bytes.len().saturating_sub(self.limit_bytes)..];
        self.bytes.drain(..(self.bytes.len() + kept.len()).saturating_sub(self.limit_bytes));
        self.bytes.extend(kept);
        self.end += bytes.len() as u64;
    }

    pub fn shrink(&mut self, limit_bytes: usize) {
        self.limit_bytes = limit_bytes;
        self.push(&[]);
        self.bytes.shrink_to_fit();
    }

    /// Returns up to `most` of the kept bytes from `offset` on, the offset after them, and whether they are the last.
    pub fn read(&self, offset: u64, most: usize) -> (Vec<u8>, u64, bool) {
        let left =
            usize::try_from(self.end.saturating_sub(offset)).unwrap_or(usize::MAX).min(self.bytes.len());
        let piece = Vec::from_iter(self.bytes.range(self.bytes.len() - left..).take(most).copied());
        let rest = left - piece.len();
        (piece, self.end - rest as u64, rest == 0)
    }
}

impl Output {
    pub(crate) fn copied_to(tail: Arc<Mutex<Tail>>) -> Self {
        Self { copy: Some(tail), ..Self::default() }
    }

    /// Waits until every writer has closed the pipe, and all output has been copied.
    pub(crate) async fn drained(&self) {
        let ended = self.ended.notified();
        if !self.is_closed() {
            ended.await;
        }
    }

    /// Returns whether every writer has closed the pipe.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Returns the last line that is not blank, after waiting briefly for the pipe to drain.
    pub(crate) async fn last_words(&self) -> String {
        let _ = tokio::time::timeout(LAST_WORDS_WAIT, self.drained()).await;
        self.last_line()
    }

    pub(crate) fn last_line(&self) -> String {
        lock(&self.last_line).clone()
    }

    fn saw(&self, bytes: &[u8]) {
        self.copy.iter().for_each(|tail| lock(tail).push(bytes));
        let line = last_line(bytes);
        if !line.is_empty() {
            *lock(&self.last_line) = line;
        }
    }

    fn end(&self) {
        self.closed.store(true, Ordering::Release);
        self.ended.notify_waiters();
    }
}

/// Returns the last non-blank line of `bytes` as plain text, cut to [`LAST_LINE_CHARS`].
fn last_line(bytes: &[u8]) -> String {
    let mut lines = bytes.rsplit(|byte| *byte == b'\n').map(|line| plain(&String::from_utf8_lossy(line)));
    let line = lines.find(|line| !line.trim().is_empty()).unwrap_or_default();
    line.trim().replace('\t', " ").chars().take(LAST_LINE_CHARS).collect()
}

/// Copies output into the log until every writer has closed the pipe. When the log cannot be written, output
/// is dropped, because a service must not hang on a full disk. Once the log is writable again, a line in it
/// says how much is missing.
pub(crate) async fn pump(reader: pipe::Receiver, logs: Logs, service: String, output: Arc<Output>) {
    let mut log: Option<Arc<Mutex<LogFile>>> = None;
    let (mut told, mut lost_bytes) = (false, 0);
    loop {
        if reader.readable().await.is_err() {
            break;
        }
        // The buffer is allocated only once there is data, so that a quiet service costs no memory.
        let mut buffer = Vec::with_capacity(READ_BYTES);
        match reader.try_read_buf(&mut buffer) {
            Ok(0) => break,
            Ok(_) => {}
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => continue,
            Err(_) => break,
        }
        output.saw(&buffer);
        let (logs, service, taken) = (logs.clone(), service.clone(), log.take());
        let read_bytes = buffer.len();
        let written = orama_runtime::blocking(move || {
            let file = match taken.filter(|file| logs.is_current(&service, file)) {
                Some(file) => file,
                None => logs.open(&service)?,
            };
            if lost_bytes > 0 {
                let note = format!("[agent] {lost_bytes} bytes of output were lost: cannot write the log\n");
                logs.write(&service, &file, note.as_bytes())?;
            }
            logs.write(&service, &file, &buffer)?;
            Ok::<_, std::io::Error>(file)
        })
        .await;
        lost_bytes = if matches!(written, Ok(Ok(_))) { 0 } else { lost_bytes + read_bytes };
        match written {
            Ok(Ok(file)) => log = Some(file),
            Ok(Err(error)) if !told => {
                told = true;
                tracing::warn!("cannot write the service's log, so its output is dropped: {error}");
            }
            Ok(Err(_)) | Err(_) => {}
        }
    }
    output.end();
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn output_that_could_not_be_logged_is_announced() {
        let folder = tempfile::tempdir().unwrap();
        let (blocked, working) = (folder.path().join("early"), folder.path().join("logs"));
        std::os::unix::fs::symlink("missing", &blocked).unwrap();
        // The first write goes to a folder that cannot be created.
        let (tried, mut has_tried) = tokio::sync::watch::channel(false);
        let logs = Logs::with_early(&working, &blocked, move || tried.send_replace(true));
        let (mut writer, reader) = pipe::pipe().unwrap();
        let pumping = tokio::spawn(pump(reader, logs, "a".into(), Arc::default()));
        writer.write_all(b"lost\n").await.unwrap();
        has_tried.wait_for(|tried| *tried).await.unwrap();
        writer.write_all(b"kept\n").await.unwrap();
        drop(writer);
        pumping.await.unwrap();
        let text = crate::shared::logs::tail(&working.join("a.log"), 9, false).unwrap();
        assert_eq!(text, "[agent] 5 bytes of output were lost: cannot write the log\nkept\n");
    }

    #[test]
    fn a_tail_tells_a_slow_reader_where_it_is() {
        let mut tail = Tail::new(4);
        ["ab", "cdefg", "h"].iter().for_each(|text| tail.push(text.as_bytes()));
        let read = |tail: &Tail, offset| tail.read(offset, 3);
        assert_eq!(
            [0, 7, 9].map(|it| read(&tail, it)),
            [(b"efg".into(), 7, false), (b"h".into(), 8, true), (vec![], 8, true)]
        );
        tail.shrink(2);
        assert_eq!(read(&tail, 0), (b"gh".into(), 8, true));
    }

    #[test]
    fn the_last_line_is_short_and_harmless() {
        assert_eq!(last_line(b"one\ntwo\n\n  \n"), "two");
        assert_eq!(last_line(b"one\n\x1b[31m panic: disk \xff\r\n"), "panic: disk \u{fffd}");
        assert_eq!(last_line(b"\n\n"), "");
        assert_eq!(last_line(b"\x1b[31mfailed\n\x1b[0m"), "failed");
        assert_eq!(last_line("é".repeat(5000).as_bytes()), "é".repeat(LAST_LINE_CHARS));
        assert_eq!(last_line(&[b'x'; 70_000]).len(), LAST_LINE_CHARS);
    }
}

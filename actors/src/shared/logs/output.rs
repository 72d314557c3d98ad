//! Copies a child's output from its pipe into its log, with its secrets masked. This runs as a separate task, so
//! that logging continues when the service's actor is restarted. The last line is remembered, to be shown beside
//! the exit code.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use orama_protocol::logs::plain;
use tokio::net::unix::pipe;
use tokio::sync::Notify;
use zeroize::Zeroize;

use super::mask::{Mask, Masker};
use super::{LogFile, Logs, READ_BYTES};
use crate::shared::supervise::lock;

/// The most characters of the last line that are kept.
const LAST_LINE_CHARS: usize = 200;
/// How long to wait for the pipe to drain after a child has exited. Draining takes longer only if a leftover
/// process holds the pipe open.
const LAST_WORDS_WAIT: Duration = Duration::from_millis(200);
/// How long the end of an unfinished line is held back if a secret may start with it. It is below the wait above.
const HOLD_BACK: Duration = Duration::from_millis(100);
/// The most bytes kept of an unfinished line. They leave room for escape sequences among [`LAST_LINE_CHARS`].
const UNFINISHED_LINE_BYTES: usize = 2048;

/// The state of one child's output pipe: whether it is closed, and its last line.
#[derive(Default)]
pub struct Output {
    closed: AtomicBool,
    ended: Notify,
    last_line: Mutex<String>,
    /// The start of a line that has not ended yet.
    unfinished: Mutex<Vec<u8>>,
    exact_copy: Option<Arc<Mutex<Tail>>>,
    masked_copy: Option<Arc<Mutex<Tail>>>,
    /// Keeps the child's mask in force until its last output has been read.
    mask: OnceLock<Arc<Mask>>,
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
        Self { exact_copy: Some(tail), ..Self::default() }
    }

    pub(crate) fn masked_to(tail: Arc<Mutex<Tail>>) -> Self {
        Self { masked_copy: Some(tail), ..Self::default() }
    }

    /// Masks the child's secrets from now on, in this and all other output of its service.
    pub(crate) fn mask(&self, logs: &Logs, service: &str, mask: Arc<Mask>) {
        logs.add_mask(service, self.mask.get_or_init(|| mask));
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

    fn saw(&self, masked: &[u8]) {
        if let Some(tail) = &self.masked_copy {
            lock(tail).push(masked);
        }
        let mut unfinished = lock(&self.unfinished);
        let text = [unfinished.as_slice(), masked].concat();
        let line = last_line(&text);
        if !line.is_empty() {
            *lock(&self.last_line) = line;
        }
        let rest = text.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
        *unfinished = rest[..rest.len().min(UNFINISHED_LINE_BYTES)].to_vec();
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

enum Read {
    Bytes(Vec<u8>),
    /// Nothing has arrived for [`HOLD_BACK`].
    Paused,
    Closed,
}

async fn read(reader: &pipe::Receiver, is_holding_back: bool) -> Read {
    loop {
        let readable = if is_holding_back {
            tokio::time::timeout(HOLD_BACK, reader.readable()).await
        } else {
            Ok(reader.readable().await)
        };
        match readable {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Read::Closed,
            Err(_) => return Read::Paused,
        }
        // The buffer is allocated only once there is data, so that a quiet service costs no memory.
        let mut buffer = Vec::with_capacity(READ_BYTES);
        match reader.try_read_buf(&mut buffer) {
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Ok(0) | Err(_) => return Read::Closed,
            Ok(_) => return Read::Bytes(buffer),
        }
    }
}

/// Returns what can be shown after `bytes`. The search runs on the pool, since it is slow for output that resembles a
/// secret, and since a flood that is masked entirely has no write to wait for, so that [`pump`] would never yield.
async fn mask_bytes(masker: &mut Masker, masks: Vec<Arc<Mask>>, mut bytes: Vec<u8>) -> Vec<u8> {
    if masks.is_empty() {
        return masker.push(&masks, &bytes);
    }
    let mut taken = std::mem::take(masker);
    let search = orama_runtime::blocking(move || {
        let masked = taken.push(&masks, &bytes);
        bytes.as_mut_slice().zeroize();
        (taken, masked)
    });
    let (returned, masked) = search.await.unwrap_or_default();
    *masker = returned;
    masked
}

/// Copies output into the log until every writer has closed the pipe. When the log cannot be written, output
/// is dropped, because a service must not hang on a full disk. Once the log is writable again, a line in it
/// says how much is missing.
pub(crate) async fn pump(reader: pipe::Receiver, logs: Logs, service: String, output: Arc<Output>) {
    let mut log: Option<Arc<Mutex<LogFile>>> = None;
    let (mut told, mut lost_bytes) = (false, 0);
    let (mut masker, mut is_open) = (Masker::default(), true);
    while is_open {
        let buffer = match read(&reader, masker.is_holding_back()).await {
            Read::Bytes(bytes) => {
                if let Some(tail) = &output.exact_copy {
                    lock(tail).push(&bytes);
                }
                mask_bytes(&mut masker, logs.masks(&service), bytes).await
            }
            Read::Paused => masker.flush(),
            Read::Closed => {
                is_open = false;
                masker.flush()
            }
        };
        if buffer.is_empty() {
            continue;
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
    use futures_util::FutureExt;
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

    fn tail() -> Arc<Mutex<Tail>> {
        Arc::new(Mutex::new(Tail::new(4096)))
    }

    /// Pumps `text` as the output of a process of the service `a`, which was given `secret`.
    async fn print(logs: &Logs, output: Output, secret: &str, text: &str) -> Arc<Output> {
        let (output, (mut writer, reader)) = (Arc::new(output), pipe::pipe().unwrap());
        output.mask(logs, "a", Mask::new([secret.as_bytes()]));
        writer.write_all(text.as_bytes()).await.unwrap();
        drop(writer);
        pump(reader, logs.clone(), "a".into(), Arc::clone(&output)).await;
        output
    }

    #[tokio::test]
    async fn a_secret_is_masked_everywhere_but_in_an_exact_copy() {
        let folder = tempfile::tempdir().unwrap();
        let (logs, shipped, exact, masked) = (Logs::at(folder.path()), tail(), tail(), tail());
        let tapped = Arc::clone(&shipped);
        logs.tap(Box::new(move |_, bytes| lock(&tapped).push(bytes)));
        // The limit of the last line falls within the secret.
        let start = ".".repeat(LAST_LINE_CHARS - 8);
        let (text, expect) = (format!("{start}hunter-22\n"), format!("{start}[masked]\n"));
        let kept = |tail: &Mutex<Tail>| String::from_utf8(lock(tail).read(0, 4096).0).unwrap();

        let output = print(&logs, Output::copied_to(Arc::clone(&exact)), "hunter-22", &text).await;
        assert_eq!(output.last_line(), expect.trim_end());
        assert_eq!(crate::shared::logs::tail(&logs.path_of("a"), 9, false).unwrap(), expect);
        assert_eq!(kept(&shipped), expect);
        assert_eq!(kept(&exact), text);
        print(&logs, Output::masked_to(Arc::clone(&masked)), "hunter-22", &text).await;
        assert_eq!(kept(&masked), expect);
    }

    #[tokio::test]
    async fn a_secret_is_masked_in_its_service_for_as_long_as_its_process_lasts() {
        let folder = tempfile::tempdir().unwrap();
        let logs = Logs::at(folder.path());
        let old = print(&logs, Output::default(), "old-value", "").await;
        let new = print(&logs, Output::default(), "new-value", "old-value new-value\n").await;
        assert_eq!(new.last_line(), "[masked] [masked]");
        drop(old);
        assert_eq!(logs.masked("a", "old-value new-value new-val"), "old-value [masked] [masked]");
        assert_eq!(logs.masked("b", "new-value"), "new-value");
    }

    #[tokio::test]
    async fn an_unfinished_line_is_not_held_back() {
        let folder = tempfile::tempdir().unwrap();
        let (logs, output) = (Logs::at(folder.path()), Arc::<Output>::default());
        output.mask(&logs, "a", Mask::new([b"ghp_12345678".as_slice()]));
        let (mut writer, reader) = pipe::pipe().unwrap();
        let pumping = tokio::spawn(pump(reader, logs, "a".into(), Arc::clone(&output)));
        writer.write_all(b"listening").await.unwrap();
        orama_testing::wait::until("the whole line", || output.last_line() == "listening").await;
        writer.write_all(b" and ending").await.unwrap();
        drop(writer);
        pumping.await.unwrap();
        assert_eq!(output.last_line(), "listening and ending");
    }

    #[test]
    fn secrets_are_not_searched_for_on_the_event_loop() {
        let folder = tempfile::tempdir().unwrap();
        let (logs, output) = (Logs::at(folder.path()), Arc::<Output>::default());
        output.mask(&logs, "a", Mask::new([b"hunter-22".as_slice()]));
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(1)
            .build()
            .unwrap();
        runtime.block_on(async {
            let (release, released) = std::sync::mpsc::channel::<()>();
            let _only_thread = orama_runtime::blocking(move || released.recv());
            let (mut writer, reader) = pipe::pipe().unwrap();
            writer.write_all(b"hunter-22\n").await.unwrap();
            drop(writer);
            reader.readable().await.unwrap();
            let mut pumping = std::pin::pin!(pump(reader, logs, "a".into(), Arc::clone(&output)));
            assert_eq!(pumping.as_mut().now_or_never(), None);
            assert_eq!(output.last_line(), "");
            drop(release);
            pumping.await;
        });
        assert_eq!(output.last_line(), "[masked]");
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

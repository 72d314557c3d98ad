//! Prints lines for an operator at the machine, as `[uptime] orama: text`, on the kernel console, on the
//! first screen and into the slot's boot record. A separate thread writes them, so a stuck terminal never
//! blocks an actor. Lines are dropped when the queue is full, and their number is printed later.

use std::fs::File;
use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use orama_runtime::{Policy, Task};
use orama_slots::record::Record;

/// The capacity of the queue. It is far more than a boot prints, and still bounds memory.
const QUEUE_LINES: usize = 512;
/// How long [`Terminal::finish`] waits. A serial line at 115200 baud writes about 100 lines a second.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

enum Order {
    Line(String),
    /// A line that stays out of the boot record, which is not encrypted.
    Secret(String),
    Record(Record),
    /// A flush: the writer replies once everything queued before it has been written.
    Tell(SyncSender<()>),
}

/// Handle to the writer thread.
pub struct Terminal {
    queue: SyncSender<Order>,
    dropped: AtomicU64,
    pub(crate) task: Task,
}

impl Terminal {
    /// Opens the terminals that exist and starts the writer.
    pub fn open() -> std::io::Result<Self> {
        Self::on(orama_slots::terminal::open())
    }

    /// Starts the writer on the given terminals.
    pub fn on(terminals: Vec<File>) -> std::io::Result<Self> {
        let (queue, orders) = sync_channel(QUEUE_LINES);
        let task = Task::new("console", Policy::UNTIL_DONE);
        let (supervisor, mut record) = (task.clone(), None);
        let round = move || orders.recv().map(|order| write(order, &terminals, &mut record)).is_ok();
        orama_runtime::thread("console", move || supervisor.supervise_rounds(round))?;
        Ok(Self { queue, dropped: AtomicU64::new(0), task })
    }

    /// Copies all further lines into the boot record too.
    pub fn keep(&self, record: Record) {
        // The queue cannot be full this early in a boot.
        let _ = self.queue.try_send(Order::Record(record));
    }

    /// Waits until all queued lines are written, before a reboot or power-off. A timeout keeps a stuck
    /// terminal from delaying that for long.
    pub fn finish(&self) {
        let (tell, told) = sync_channel(1);
        if self.queue.try_send(Order::Tell(tell)).is_ok() {
            let _ = told.recv_timeout(FLUSH_TIMEOUT);
        }
    }

    /// Prints one line. Control characters are replaced, so that untrusted text cannot inject escape
    /// sequences.
    pub fn print(&self, text: &str) {
        self.enqueue(Order::Line(format(uptime_seconds(), text)));
    }

    /// Prints one line on the terminals, but not into the unencrypted boot record.
    pub(crate) fn print_secret(&self, text: &str) {
        self.enqueue(Order::Secret(format(uptime_seconds(), text)));
    }

    fn enqueue(&self, line: Order) {
        let dropped = self.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            let note = Order::Line(format(uptime_seconds(), &format!("{dropped} console lines were lost")));
            if self.queue.try_send(note).is_err() {
                self.dropped.fetch_add(dropped, Ordering::Relaxed);
            }
        }
        if self.queue.try_send(line).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn write(order: Order, terminals: &[File], record: &mut Option<Record>) {
    match order {
        Order::Record(begun) => *record = Some(begun),
        Order::Tell(tell) => _ = tell.try_send(()),
        Order::Secret(line) => write(Order::Line(line), terminals, &mut None),
        Order::Line(line) => {
            for mut terminal in terminals {
                // There is nowhere to report a terminal's error.
                let _ = terminal.write_all(line.as_bytes());
            }
            if let Some(record) = record {
                let _ = record.line(line.trim_end());
            }
        }
    }
}

fn format(uptime: f64, text: &str) -> String {
    let clean: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    format!("[{uptime:>9.3}] orama: {clean}\r\n")
}

/// Seconds since the kernel started.
pub fn uptime_seconds() -> f64 {
    let now = nix::time::clock_gettime(nix::time::ClockId::CLOCK_BOOTTIME);
    now.map_or(0.0, |t| t.tv_sec() as f64 + t.tv_nsec() as f64 / 1e9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_carries_uptime_and_no_control_characters() {
        assert_eq!(
            format(12.3456, "phase \u{1b}[2Jrunning: ok"),
            "[   12.346] orama: phase  [2Jrunning: ok\r\n"
        );
    }
}

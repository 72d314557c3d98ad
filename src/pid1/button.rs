//! Waits for the ACPI power button, which Linux reports as a key of an input device. The caller decides what
//! happens then.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use futures_util::future::select_ok;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

pub const DEVICES: &str = "/dev/input";
/// The size of `struct input_event` of `linux/input.h` on x86-64. It holds the time, then type, code and
/// value.
const EVENT_BYTES: usize = 24;
/// The last bytes of a power key press: `EV_KEY`, `KEY_POWER` (116) and 1 for "down"
/// (`linux/input-event-codes.h`).
const POWER_DOWN: [u8; 8] = [1, 0, 116, 0, 1, 0, 0, 0];

/// Returns when the button is pressed on any event device that is in `folder` now. A machine may have two
/// power buttons.
pub(crate) async fn pressed(folder: &Path) -> io::Result<()> {
    let mut devices = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(b"event") {
            let device = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(entry.path())?;
            devices.push(Box::pin(pressed_on(device)));
        }
    }
    if devices.is_empty() {
        return Err(io::ErrorKind::NotFound.into());
    }
    select_ok(devices).await.map(drop)
}

async fn pressed_on(device: File) -> io::Result<()> {
    // SAFETY: the file owns its descriptor, which stays open and the same until `AsyncFd` drops it.
    let device = unsafe { AsyncFd::register_with_interest(device, Interest::READABLE) }?;
    let mut event = [0; EVENT_BYTES];
    while !event.ends_with(&POWER_DOWN) {
        // The kernel returns only whole events, so a read never stops in the middle of one.
        device.async_io(Interest::READABLE, |mut device| device.read_exact(&mut event)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use nix::sys::stat::Mode;

    use super::*;

    /// A pipe stands in for the device; the scenario `disks` presses QEMU's button.
    async fn after(events: &[(u16, u16, i32)]) -> io::Result<()> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("event1");
        nix::unistd::mkfifo(&path, Mode::S_IRWXU).unwrap();
        let mut pipe = OpenOptions::new().read(true).write(true).open(&path).unwrap();
        for (kind, code, value) in events {
            let event = [&[7; 16][..], &kind.to_le_bytes(), &code.to_le_bytes(), &value.to_le_bytes()];
            pipe.write_all(&event.concat()).unwrap();
        }
        // `biased` lets the reader open the pipe before the writer closes it, so it gets EOF after the last
        // event.
        tokio::join!(biased; pressed(folder.path()), async move { drop(pipe) }).0
    }

    #[tokio::test]
    async fn only_pressing_the_power_key_counts() {
        // These are the power key's release, the sleep key, the power key's code in another type of event,
        // and a sync event.
        let others = [(1, 116, 0), (1, 142, 1), (4, 116, 1), (0, 0, 0)];
        assert_eq!(after(&others).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        after(&[&others[..], &[(1, 116, 1)]].concat()).await.unwrap();
        assert_eq!(
            pressed(tempfile::tempdir().unwrap().path()).await.unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
    }
}

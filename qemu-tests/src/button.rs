//! The ACPI power button of a machine in QEMU, pressed through its monitor.

use std::io::{self, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use tempfile::TempDir;

use crate::vm::Machine;

/// Holds the folder of the monitor's socket, whose path must be short.
pub struct PowerButton(TempDir);

impl PowerButton {
    /// From the machine's next power-on.
    pub fn of(machine: &mut Machine) -> io::Result<Self> {
        let button = Self(TempDir::new()?);
        let monitor = format!("unix:{},server=on,wait=off", button.socket().display());
        machine.add_qemu_arguments(["-monitor", &monitor]);
        Ok(button)
    }

    /// Keep the connection until the machine reacts: QEMU drops a command whose sender has gone.
    pub fn press(&self) -> io::Result<UnixStream> {
        let mut monitor = UnixStream::connect(self.socket())?;
        monitor.write_all(b"system_powerdown\n")?;
        Ok(monitor)
    }

    fn socket(&self) -> PathBuf {
        self.0.path().join("monitor")
    }
}

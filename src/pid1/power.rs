//! Syncs the disks, and reboots or powers off. The caller has already stopped everything that it can.

use nix::sys::reboot::{RebootMode, reboot, set_cad_enabled};

/// Whether the machine reboots or powers off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Reboot,
    PowerOff,
}

/// Makes Ctrl-Alt-Del a signal to PID 1 instead of an immediate reset.
pub fn take_ctrl_alt_del() -> Result<(), nix::errno::Errno> {
    set_cad_enabled(false)
}

/// Syncs the disks, and reboots or powers off. It returns only if the kernel refuses, with the error.
pub fn end(how: End) -> nix::errno::Errno {
    nix::unistd::sync();
    let mode = match how {
        End::Reboot => RebootMode::RB_AUTOBOOT,
        End::PowerOff => RebootMode::RB_POWER_OFF,
    };
    match reboot(mode) {
        Err(errno) => errno,
    }
}

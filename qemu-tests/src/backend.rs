//! What runs the machines of a scenario. Both boot the same disk image, so a scenario is written once.

use std::time::Duration;

/// Names the backend; without it, QEMU.
pub const VARIABLE: &str = "ORAMA_TEST_BACKEND";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// A virtual machine: the image's own kernel and agent, with real timers.
    Qemu,
    /// `orama-dev machine`: namespaces on this kernel, with short policy timers.
    Process,
}

impl Backend {
    /// # Panics
    /// When the variable names none.
    pub fn current() -> Self {
        match std::env::var(VARIABLE).as_deref() {
            Ok("process") => Self::Process,
            Ok("qemu") | Err(_) => Self::Qemu,
            Ok(other) => panic!("{VARIABLE} is {other:?}: set it to qemu or process"),
        }
    }

    /// For whatever a cluster does by itself: elections, a gateway that takes over, reshares.
    pub fn settle_limit(self) -> Duration {
        Duration::from_secs(match self {
            Self::Qemu => 420,
            Self::Process => 240,
        })
    }

    /// Between two questions about a cluster, which cost emulated nodes much more.
    pub fn poll_every(self) -> Duration {
        Duration::from_millis(match self {
            Self::Qemu => 3000,
            Self::Process => 500,
        })
    }
}

//! Chooses between KVM and software emulation. That /dev/kvm opens proves nothing: on many nested hosts a guest hangs or
//! crawls. So KVM is used only when a kernel really boots with it, and quickly.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::process::Process;

/// Overrides the probe, with a value of QEMU's `-accel`.
const VARIABLE: &str = "ORAMA_QEMU_ACCEL";
const EMULATION: &str = "tcg,thread=multi";
const KVM: &str = "kvm";
/// A kernel that needs longer with KVM is no faster than an emulated one.
const PROBE_LIMIT: Duration = Duration::from_secs(4);
/// How a kernel without a disk ends.
const BOOTED: &str = "Unable to mount root fs";

/// `kernel` is one that the image builder made; the answer is kept beside it until the host boots again.
pub fn choose(kernel: &Path) -> String {
    if let Ok(chosen) = std::env::var(VARIABLE) {
        return chosen;
    }
    if std::fs::File::options().read(true).write(true).open("/dev/kvm").is_err() {
        return EMULATION.into();
    }
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let kept = kernel.with_file_name("accelerator");
    if let Some(chosen) = std::fs::read_to_string(&kept).unwrap_or_default().strip_prefix(&boot) {
        return if chosen == KVM { KVM } else { EMULATION }.into();
    }
    let chosen = if boots_with(KVM, kernel) { KVM } else { EMULATION };
    // Without the note the next machine probes again.
    let _ = std::fs::write(kept, boot + chosen);
    chosen.into()
}

pub fn emulates(kernel: &Path) -> bool {
    choose(kernel).starts_with("tcg")
}

fn boots_with(accelerator: &str, kernel: &Path) -> bool {
    let Ok(log) = tempfile::NamedTempFile::new() else { return false };
    let mut qemu = Command::new(super::QEMU);
    qemu.args([
        "-machine",
        "q35",
        "-accel",
        accelerator,
        "-m",
        "256",
        "-nodefaults",
        "-no-user-config",
        "-no-reboot",
    ]);
    qemu.args(["-display", "none", "-serial", "stdio", "-append", "console=ttyS0 quiet panic=-1", "-kernel"])
        .arg(kernel);
    Process::start("KVM probe", qemu, log.path()).and_then(|mut qemu| qemu.wait(PROBE_LIMIT)).is_ok()
        && std::fs::read(log.path()).is_ok_and(|text| String::from_utf8_lossy(&text).contains(BOOTED))
}

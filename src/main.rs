//! `orama-agent` is PID 1 of an OramaOS node and its only root daemon. It sets up the mounts, the console and
//! the kernel settings, reads the configuration, runs the actors, and finally reboots or powers off. If a
//! step before the actors fails, the process exits and the kernel panics and reboots. Boot counting then
//! rolls back a release that is on trial.

use std::convert::Infallible;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use orama_actors::shared::ports::Console;
use orama_agent::console::Terminal;
use orama_agent::pid1::{self, panic};
use orama_agent::ports::Screen;
use orama_agent::{agent_log, image, slots, wiring};
use orama_slots::disk::BootDisk;
use orama_slots::record::Record;

type Failure = Box<dyn std::error::Error>;

fn main() -> ExitCode {
    if std::process::id() != 1 {
        eprintln!(
            "orama-agent {}: PID 1 of an OramaOS node; it does nothing on other systems. Build an image with \
             `cargo xtask image` and boot that.",
            env!("CARGO_PKG_VERSION")
        );
        return ExitCode::FAILURE;
    }
    match prepare() {
        Ok((screen, missed)) => {
            let Err(error) = run(&screen, missed);
            // The line also goes into the boot record, which is the only trace of why this image did not
            // start.
            screen.line(&orama_failure::chain(&*error));
            screen.terminal.finish();
        }
        Err(error) => orama_slots::terminal::say(&format!("orama-agent: {}", orama_failure::chain(&*error))),
    }
    ExitCode::FAILURE
}

/// Sets up the allocator, the mounts, the console and the log, after which errors can be reported. Also
/// returns a warning for each allocator option that could not be set.
fn prepare() -> Result<(Arc<Screen>, Vec<String>), Failure> {
    let not_taken = pid1::memory::keep_little();
    pid1::mounts::mount_early()?;
    Ok((Screen::install(Terminal::open()?, agent_log::filter()), not_taken.into_iter().collect()))
}

fn run(screen: &Arc<Screen>, not_taken: Vec<String>) -> Result<Infallible, Failure> {
    let image = image::read()?;
    let disk = BootDisk::find()?;
    keep_record(screen, disk.rootfs(image.slot));
    slots::count_boot(&disk, &orama_slots::cmdline::read()?);
    let slot = image.slot;
    screen.line(&format!("agent {} is PID 1, slot {slot}, root verified", env!("CARGO_PKG_VERSION")));
    for missed in not_taken.into_iter().chain(pid1::hardening::apply(Path::new("/proc/sys"))) {
        tracing::warn!("{missed}");
    }
    pid1::power::take_ctrl_alt_del()?;
    orama_config::trust::provider()
        .install_default()
        .map_err(|_| "another TLS provider is installed already")?;
    let config = orama_config::load(Path::new(orama_config::PATH))?;

    let end = actix_rt::System::new().block_on(wiring::run(config, image, disk, Arc::clone(screen)))?;
    screen.terminal.finish();
    Err(format!("cannot reboot or power off: {}", pid1::power::end(end)).into())
}

/// Starts copying console lines to the slot's boot record, so that a failed boot can be diagnosed later. The
/// kernel's messages from an earlier panic are printed, and so recorded too.
fn keep_record(screen: &Screen, slot: &Path) {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
    match id.and_then(|id| Record::begin(slot, id.trim_end())) {
        Ok(record) => screen.terminal.keep(record),
        Err(error) => tracing::warn!("cannot keep a boot record: {error}"),
    }
    for line in panic::take(Path::new(panic::FOLDER)) {
        screen.line(&format!("last panic: {line}"));
    }
}

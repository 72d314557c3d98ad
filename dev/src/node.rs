//! What every node that runs as a process has, with or without root: a console on standard error, and an exit code that
//! says how it ends.

use std::fs::File;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use orama_actors::shared::ports::Console as _;
use orama_agent::console::Terminal;
use orama_agent::pid1::power::End;
use orama_agent::platform::{Platform, Settings, Volume};
use orama_agent::ports::Screen;
use orama_agent::{agent_log, wiring};
use orama_volume::DataVolume;
use tokio::sync::watch;
use tracing_subscriber::filter::LevelFilter;

use crate::Failure;

/// The exit code of a node that wants to be started again.
pub const REBOOT: u8 = 75;

pub fn screen() -> Result<Arc<Screen>, Failure> {
    let errors = File::from(std::io::stderr().as_fd().try_clone_to_owned()?);
    // Userspace WireGuard warns of every handshake that a dead peer misses, which the kernel's does not.
    let filter = agent_log::filter().with_target("defguard_boringtun", LevelFilter::OFF);
    Ok(Screen::install(Terminal::on(vec![errors])?, filter))
}

/// One boot; returns the exit code. Why it failed goes to the console, and so into the boot record.
pub fn run(platform: &dyn Platform, settings: Result<Settings, Failure>, screen: &Arc<Screen>) -> u8 {
    let system = actix_rt::System::new();
    let ended =
        settings.and_then(|settings| system.block_on(wiring::run_on(platform, settings, Arc::clone(screen))));
    let code = match ended {
        Ok(End::Reboot) => REBOOT,
        Ok(End::PowerOff) => 0,
        Err(error) => {
            screen.line(&orama_failure::chain(&*error));
            1
        }
    };
    // Until the answer to the command is out.
    std::thread::sleep(Duration::from_millis(200));
    screen.terminal.finish();
    // Dropping it would wait for blocking calls, which a machine that ends does not.
    std::mem::forget(system);
    code
}

/// The kernel's own is that of the host's boot.
pub fn boot_id() -> Result<String, Failure> {
    Ok(std::fs::read_to_string("/proc/sys/kernel/random/uuid")?.trim().to_owned())
}

pub(crate) fn host_clock() -> watch::Receiver<String> {
    watch::channel("that of this machine".into()).1
}

pub fn without_tpm(volume: impl DataVolume + 'static) -> Volume {
    Volume { data: Arc::new(volume), tpm_use: Arc::new(|| "none".into()) }
}

//! One boot of a simulated machine: boot loader, initramfs, and the real agent on the real slots. The packet filter, DHCP
//! and the clock's synchronization are left out.

use std::fs::File;
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use orama_actors::registry::ActorRegistry;
use orama_actors::shared::facts::Facts;
use orama_actors::shared::ports::{Console, Launcher};
use orama_agent::agent_log::{self, AgentLog, LogLayer};
use orama_agent::console::{Terminal, uptime_seconds};
use orama_agent::image::{self, Image};
use orama_agent::pid1::power::End;
use orama_agent::pid1::watchdog::FEED_EVERY;
use orama_agent::platform::{Network, Platform, Settings, System, Volume};
use orama_agent::ports::Screen;
use orama_agent::slots::DiskSlots;
use orama_agent::timings::Timings;
use orama_agent::wiring;
use orama_config::Config;
use orama_policy::Policy;
use orama_runtime::{State, Task};
use orama_sim::calls::{Request, call};
use orama_sim::machine::REBOOT;
use orama_slots::cmdline::{self, VERITY_BLOCK_BYTES, VerityRoot};
use orama_slots::damage::{self, Verdict};
use orama_slots::disk::BootDisk;
use orama_slots::record::Record;
use tracing::Level;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::prelude::*;

use crate::launcher::Processes;
use crate::mesh::Wireguard;
use crate::volume::Partition;
use crate::{Failure, loader};

/// From the decision to reboot until the reset; the reply to the command leaves meanwhile.
const SHUTDOWN: Duration = Duration::from_millis(200);

struct Simulated {
    image: Image,
    disk: BootDisk,
    root: VerityRoot,
    boot_id: String,
}

pub fn boot() -> ExitCode {
    let screen = screen().expect("the console opens");
    let ended = run(&screen).inspect_err(|error| screen.line(&orama_failure::chain(&**error)));
    screen.terminal.finish();
    let Ok(end) = ended else { return ExitCode::FAILURE };
    std::thread::sleep(SHUTDOWN);
    nix::unistd::sync();
    match end {
        End::Reboot => REBOOT.into(),
        End::PowerOff => ExitCode::SUCCESS,
    }
}

/// As `Screen::install`, and the lines that stay off a real console go to the trace too.
fn screen() -> Result<Arc<Screen>, Failure> {
    let console = File::from(std::io::stderr().as_fd().try_clone_to_owned()?);
    let (terminal, log) = (Arc::new(Terminal::on(vec![console])?), AgentLog::default());
    let details =
        tracing_subscriber::fmt::layer().without_time().with_ansi(false).with_level(false).with_target(false);
    let details = details.with_filter(filter_fn(|event| *event.level() > Level::WARN));
    let layer = LogLayer { log: log.clone(), terminal: Arc::clone(&terminal) };
    // The budget's check needs `service running: `, which is a debug event.
    let filter = agent_log::filter().with_target("orama_actors::service", Level::DEBUG);
    tracing_subscriber::registry().with(layer).with(details).with(filter).init();
    orama_runtime::install_panic_hook();
    Ok(Arc::new(Screen { terminal, log }))
}

fn run(screen: &Arc<Screen>) -> Result<End, Failure> {
    let disk = orama_sim::image::boot_disk();
    let loader::Entry { slot, command_line, counted } = loader::choose(&disk)?;
    let (root, mut block) = (cmdline::parse(&command_line)?, vec![0; VERITY_BLOCK_BYTES as usize]);
    File::open(disk.rootfs(slot))?.read_exact_at(&mut block, 0)?;
    let os_release = str::from_utf8(&block)?.trim_end_matches('\0').to_owned();
    let boot_id: String = call(&Request::Booted { os_release, counted });
    let mut record = Record::begin(disk.rootfs(slot), &boot_id)?;
    let verdict = damage::check(&disk, slot, &root, |line| drop(record.line(line)));
    if verdict != Verdict::Boot {
        return Err(format!("slot {slot} is damaged: {verdict:?}").into());
    }
    screen.terminal.keep(record);
    std::fs::create_dir(wiring::RUN)?;
    let image = image::read_in(slot)?;
    screen.line(&format!("agent {} is PID 1, slot {slot}", image.version));
    orama_config::trust::provider().install_default().map_err(|_| "a TLS provider is installed")?;
    let settings = Settings::of_image(orama_config::load(Path::new(orama_config::PATH))?);
    let platform = Simulated { image, disk, root, boot_id };
    actix_rt::System::new().block_on(wiring::run_on(&platform, settings, Arc::clone(screen)))
}

impl Platform for Simulated {
    fn attend(&self, registry: &ActorRegistry) {
        let books = [registry.facts.tasks.clone(), registry.restarts.tasks().clone()];
        let running = move || {
            let all = books.iter().flat_map(|book| book.all());
            all.filter(|task| task.status().state == State::Running).collect::<Vec<Task>>()
        };
        let listed = running.clone();
        registry.facts.tasks.forever("watchdog", async move || {
            loop {
                call::<()>(&Request::Feed {
                    loops: listed().iter().map(|task| task.name().into()).collect(),
                });
                tokio::time::sleep(FEED_EVERY).await;
            }
        });
        std::thread::spawn(move || {
            loop {
                let name: String = call(&Request::NextPanic);
                running().iter().filter(|task| task.name() == name).for_each(Task::inject_panic);
            }
        });
    }

    fn system(&self) -> Result<System, Failure> {
        Ok(System {
            image: self.image.clone(),
            root_hash: self.root.root_hash.clone(),
            slots: Arc::new(DiskSlots::new(self.disk.clone(), self.image.slot, self.root.clone())),
            esp: Some(self.disk.esp.clone()),
            boot_id: self.boot_id.clone(),
            // The simulated kernel's clock has run since power-on.
            booted_seconds: uptime_seconds(),
        })
    }

    fn boot_disk(&self) -> Option<&BootDisk> {
        Some(&self.disk)
    }

    fn network(
        &self,
        _: &Config,
        _: &[Arc<Policy>],
        facts: &Facts,
        _: &Arc<dyn Console>,
    ) -> Result<Network, Failure> {
        facts.node.report_network_up();
        Ok(Network {
            mesh: Arc::new(Wireguard::default()),
            firewall: Default::default(),
            uplink: None,
            addresses: Arc::new(|| vec![call(&Request::Address)]),
            clock: tokio::sync::watch::channel("that of the simulation".into()).1,
        })
    }

    fn volume(&self, _: &Config) -> Result<Volume, Failure> {
        Ok(Volume { data: Arc::new(Partition::at(&self.disk.data)?), tpm_use: Arc::new(|| "none".into()) })
    }

    fn launcher(&self, policies: &[Arc<Policy>], facts: &Facts) -> Result<Arc<dyn Launcher>, Failure> {
        Ok(Arc::new(Processes { policies: policies.to_vec(), facts: facts.clone() }))
    }

    fn timings(&self) -> Timings {
        Timings::standard()
    }
}

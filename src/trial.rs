//! Implements the hardware port of a release's trial: the boot entry's counter, the link check and the
//! reboot.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use orama_actors::boot::BootActor;
use orama_actors::shared::lifecycle::ShutDown;
use orama_actors::shared::lifecycle::machine::Exit;
use orama_actors::shared::supervise::Link;
use orama_actors::trials::{BootEntry, Count};
use orama_failure::chain as describe;
use orama_slots::boot_count::{self, Counter, Trial};

/// The kernel's neighbour table.
const ARP: &str = "/proc/net/arp";

/// Returns the trial that this boot began with. The answer is kept, since resuming a trial removes the sign of it.
pub(crate) fn booted(esp: &Path, root_hash: &str) -> Option<Trial> {
    static TRIAL: OnceLock<Option<Trial>> = OnceLock::new();
    let find = || match boot_count::pending().map_err(|error| describe(&error))? {
        Some(trial) => Ok(Some(trial)),
        None => boot_count::resume(esp, root_hash).map_err(|error| describe(&error)),
    };
    TRIAL.get_or_init(|| find().inspect_err(|why| tracing::warn!("boot counting: {why}")).ok()?).clone()
}

pub struct CountedEntry {
    esp: PathBuf,
    trial: Trial,
    /// Whether the node's address is static. Unlike a DHCP lease, having one proves nothing about the
    /// network.
    is_static: bool,
    boot: Link<BootActor>,
}

impl CountedEntry {
    /// Returns the running release's boot entry, or `None` unless it is on trial.
    pub fn pending(esp: PathBuf, root_hash: &str, is_static: bool, boot: Link<BootActor>) -> Option<Self> {
        let trial = booted(&esp, root_hash)?;
        tracing::info!("image {} is on trial, {} boots left", trial.name, trial.tries_left);
        Some(Self { esp, trial, is_static, boot })
    }
}

impl BootEntry for CountedEntry {
    fn name(&self) -> &str {
        &self.trial.name
    }

    fn boots(&self) -> u32 {
        self.trial.tries_done
    }

    fn count(&self, count: Count) -> Result<(), String> {
        let counter = match count {
            Count::Good => Counter::Good,
            Count::AsTry => Counter::Tries(self.trial.tries_left),
            Count::NotAsTry => Counter::Tries(self.trial.tries_left + 1),
        };
        boot_count::set(&self.esp, &self.trial, counter).map_err(|error| describe(&error))
    }

    fn has_other(&self) -> Result<bool, String> {
        boot_count::has_other(&self.esp, &self.trial).map_err(|error| describe(&error))
    }

    fn has_link(&self) -> bool {
        !self.is_static || std::fs::read_to_string(ARP).is_ok_and(|table| has_neighbour(&table))
    }

    fn reboot(&self, why: String) -> Result<(), String> {
        self.boot.tell(ShutDown { exit: Exit::Reboot, why }).map_err(|error| describe(&error))
    }
}

/// Returns whether the router or another neighbour has answered ARP, which sets the flags column to ATF_COM.
fn has_neighbour(table: &str) -> bool {
    table.lines().any(|line| line.split_whitespace().nth(2) == Some("0x2"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_complete_entry_is_a_neighbour() {
        let table =
            |flags| format!("IP address HW type Flags\n203.0.113.1 0x1 {flags} 00:00:5e:00:53:01 * eth0\n");
        assert!(super::has_neighbour(&table("0x2")) && !super::has_neighbour(&table("0x0")));
    }
}

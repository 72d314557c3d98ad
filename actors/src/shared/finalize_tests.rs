//! Tests of one node across boots, with a directory for its volume and flags for its boot entries.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use orama_config::settings::Settings;
use orama_config::statement::{Authority, draft};
use orama_protocol::update::FailedBoot;
use orama_release::{Manifest, ReadAt};
use orama_volume::vault::AGENT_DIRECTORY;

use super::*;
use crate::custody::Record;
use crate::shared::facts::Identity;
use crate::shared::ports::{SlotFailure, StandbySlot};

const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Default)]
struct Entries {
    older: AtomicBool,
    on_trial: AtomicBool,
    panics: AtomicBool,
}

impl Slots for Entries {
    fn slot_bytes(&self) -> u64 {
        0
    }

    fn on_trial(&self) -> bool {
        self.on_trial.load(Relaxed)
    }

    fn standby_boots(&self) -> Vec<FailedBoot> {
        vec![]
    }

    fn running(&self) -> Result<Box<dyn ReadAt>, SlotFailure> {
        Err(SlotFailure("no content".into()))
    }

    fn standby(&self, _: &Manifest) -> Result<Box<dyn StandbySlot>, SlotFailure> {
        Err(SlotFailure("no content".into()))
    }

    fn can_roll_back(&self) -> Result<bool, SlotFailure> {
        assert!(!self.panics.load(Relaxed), "a damaged boot partition");
        Ok(self.older.load(Relaxed))
    }

    fn disarm_older(&self) -> Result<(), SlotFailure> {
        self.older.store(false, Relaxed);
        Ok(())
    }
}

struct Machine(tempfile::TempDir, Arc<Entries>);

struct Boot(Finalizer, Facts);

impl Machine {
    fn new(has_older: bool) -> Self {
        let volume = tempfile::tempdir().unwrap();
        std::fs::create_dir(volume.path().join(AGENT_DIRECTORY)).unwrap();
        Self(volume, Arc::new(Entries { older: has_older.into(), ..Entries::default() }))
    }

    fn boot(&self, version: &str, first: bool) -> Boot {
        let (finalizer, facts) = (Finalizer::default(), Facts::default());
        facts.set_identity(Identity { node_id: "n".into(), wg_ip: [10, 0, 0, 2].into(), first: Some(first) });
        facts.statements.attach(self.0.path(), Authority::Gateway);
        finalizer.set_up(version, self.1.clone(), self.0.path());
        let loaded = finalizer.clone();
        facts.on_volume_ready(move |facts| loaded.load(&facts.into()));
        facts.set_volume_ready(true);
        Boot(finalizer, facts)
    }
}

impl Boot {
    fn obey(&self, version: &str, step: FinalizeStep) -> Result<(), FinalizeError> {
        self.0.carry_out(&(&self.1).into(), &FinalizeCommand { version: version.into(), step })
    }

    fn is_due(&self) -> bool {
        self.0.status(&(&self.1).into()).unwrap().is_due()
    }
}

#[test]
fn a_new_cluster_starts_finalized_and_an_updated_one_does_not() {
    let genesis = Machine::new(false);
    assert!(genesis.boot("1", true).1.decisions.finalized());
    genesis.1.older.store(true, Relaxed);
    assert!(!genesis.boot("2", true).is_due());
    assert!(genesis.boot("1", true).1.decisions.finalized(), "after a rollback");

    let joiner = Machine::new(false).boot("1", false);
    assert!(
        !joiner.1.decisions.finalized() && joiner.is_due(),
        "the gateway knows whether its cluster is finalized"
    );

    let from_older_agent = Machine::new(true);
    assert!(!from_older_agent.boot("2", true).is_due());
    // Downloading a release removes the older boot entry, which must not make the running release due.
    from_older_agent.1.older.store(false, Relaxed);
    assert!(!from_older_agent.boot("2", true).is_due());
}

#[test]
fn the_gateway_cannot_shorten_the_soak_period_or_skip_the_disarming() {
    let machine = Machine::new(true);
    machine.1.on_trial.store(true, Relaxed);
    let boot = machine.boot("2", false);
    boot.0.count(WEEK).unwrap();
    machine.1.on_trial.store(false, Relaxed);
    boot.0.count(WEEK / 2).unwrap();
    assert!(matches!(boot.obey("2", FinalizeStep::Disarm), Err(FinalizeError::NotDue)));

    let boot = machine.boot("2", false);
    boot.0.count(WEEK / 2).unwrap();
    boot.1.set_settings(Settings::parse("[finalize]\nautomatic = false").unwrap());
    assert!(!boot.is_due());
    boot.1.set_settings(Settings::default());
    assert!(matches!(boot.obey("3", FinalizeStep::Disarm), Err(FinalizeError::OtherRelease { .. })));
    assert!(matches!(boot.obey("2", FinalizeStep::Commit), Err(FinalizeError::Armed)));
    boot.obey("2", FinalizeStep::Disarm).unwrap();
    assert!(!machine.1.older.load(Relaxed) && !boot.1.decisions.finalized());

    let in_the_way = machine.0.path().join("agent/.finalize.json.new");
    std::fs::create_dir(&in_the_way).unwrap();
    assert!(matches!(boot.obey("2", FinalizeStep::Commit), Err(FinalizeError::Store(_))));
    assert!(!boot.1.decisions.finalized(), "no migration starts on what a power cut would undo");
    std::fs::remove_dir(in_the_way).unwrap();
    boot.obey("2", FinalizeStep::Commit).unwrap();
    assert!(boot.1.decisions.finalized() && machine.boot("2", false).1.decisions.finalized());
}

#[test]
fn a_power_cut_at_any_step_of_finalizing_leaves_it_to_be_repeated() {
    let machine = Machine::new(true);
    let [file, temporary] =
        ["finalize.json", ".finalize.json.new"].map(|name| machine.0.path().join(AGENT_DIRECTORY).join(name));
    let boot = machine.boot("2", false);
    boot.0.count(WEEK).unwrap();
    boot.obey("2", FinalizeStep::Disarm).unwrap();
    let disarmed = std::fs::read(&file).unwrap();
    boot.obey("2", FinalizeStep::Commit).unwrap();
    let committed = std::fs::read(&file).unwrap();
    // A power cut before the rename leaves the old file and any prefix of the new one.
    for written in [0, committed.len() / 2, committed.len()] {
        std::fs::write(&file, &disarmed).unwrap();
        std::fs::write(&temporary, &committed[..written]).unwrap();
        let boot = machine.boot("2", false);
        assert!(!boot.1.decisions.finalized() && boot.is_due(), "{written} bytes");
        boot.obey("2", FinalizeStep::Commit).unwrap();
        assert!(machine.boot("2", false).1.decisions.finalized(), "{written} bytes");
    }
    // A damaged file is not taken for that of a new cluster.
    std::fs::write(&file, &committed[..committed.len() / 2]).unwrap();
    let boot = machine.boot("2", true);
    assert!(!boot.1.decisions.finalized() && !boot.is_due());
}

#[test]
fn a_record_that_cannot_be_read_is_replaced_only_by_finalizing_again() {
    let machine = Machine::new(false);
    assert!(machine.boot("1", true).1.decisions.finalized());
    let [file, aside] =
        ["finalize.json", "aside"].map(|name| machine.0.path().join(AGENT_DIRECTORY).join(name));
    std::fs::rename(&file, &aside).unwrap();
    // The agent follows no symbolic link, so this makes the file unreadable.
    std::os::unix::fs::symlink(&aside, &file).unwrap();
    let boot = machine.boot("1", true);
    assert!(!boot.1.decisions.finalized() && !boot.is_due() && boot.1.alarms.active().len() == 1);
    boot.0.count(WEEK).unwrap();
    assert!(file.is_symlink(), "the next boot may read it");
    boot.obey("1", FinalizeStep::Commit).unwrap();
    assert!(boot.1.alarms.active().is_empty() && machine.boot("1", true).1.decisions.finalized());
}

#[tokio::test]
async fn the_owner_ends_the_soak_period_of_one_release_but_not_its_trial() {
    let machine = Machine::new(true);
    let boot = machine.boot("2", false);
    for (sequence, release, due) in [(1, "1", false), (2, "2", true)] {
        let statement = draft("id", sequence, &Finalize { release: release.into() }).unwrap();
        boot.1.statements.accept(statement).await.unwrap();
        assert_eq!(boot.is_due(), due);
    }
    machine.1.on_trial.store(true, Relaxed);
    assert!(!boot.is_due());
}

#[actix::test]
async fn a_panic_on_the_boot_partition_is_an_error_and_spares_the_actor() {
    let machine = Machine::new(true);
    let (Boot(finalizer, _), facts) = (machine.boot("2", false), Facts::default());
    let disk = tempfile::tempdir().unwrap();
    let record = Record::new(Arc::new(orama_volume::DirectoryVolume::power_on(disk.path()).unwrap()), None);
    crate::statements::start(
        &Default::default(),
        &facts,
        (record, None),
        machine.0.path(),
        finalizer,
        WEEK,
        &Default::default(),
    );
    machine.1.panics.store(true, Relaxed);
    assert!(matches!(facts.statements.release().await, Ok(Err(FinalizeError::Slots(_)))));
    machine.1.panics.store(false, Relaxed);
    assert!(facts.statements.release().await.unwrap().unwrap().can_roll_back);
}

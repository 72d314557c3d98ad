//! Tests that a node replaces its volume key after a succession, with a power cut at any point. Also tests
//! the check of its shares.

mod shrink;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_actors::custody::{CheckKey, RenewRecovery, RenewalProblem};
use orama_actors::shared::lifecycle::machine::Phase;
use orama_actors::unlock::{GetGenesisKey, Keeper, OwnerUnlock, Recovered, RecoverySeal};
use orama_keyshare::VolumeKey;
use orama_protocol::diagnosis::CheckResult;
use orama_protocol::keys::{KeyCheck, RenewalRequest, RenewedRecovery};
use orama_testing::wait::eventually;
use orama_volume::vault::Vault;
use orama_volume::{CrashPoint, DataVolume, DirectoryVolume, EarlyState, Probe};
use orama_wallet::owner::{Holder, Owner, Succession};
use orama_wallet::sealing::copies;
use orama_wallet::statement::{Unlock, UnlockKind};
use orama_wallet::{Derived, SecretKey, open, opened_key, sealed_from_text};

use crate::support::enrolled::{provision_as, setup};
use crate::support::guardians::Guardians;
use crate::support::{Node, Options, power_on_with, until};

const SOON: Duration = orama_testing::wait::LIMIT;
const CLUSTER: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
const FOUNDER: u8 = 1;

type Key = [u8; 32];

fn wallet(byte: u8) -> SecretKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap()
}

fn opened(sealed: &str, by: u8) -> Option<Key> {
    let open = |copy: &str| open(&wallet(by), &sealed_from_text(copy).unwrap()).ok();
    copies(sealed).into_iter().find_map(open).map(|text| *opened_key(&text).unwrap())
}

fn opens(volume: &DirectoryVolume, key: &Key) -> bool {
    volume.test_key(&VolumeKey::from_slice(key).unwrap()).is_ok()
}

fn header(volume: &DirectoryVolume) -> EarlyState {
    let Ok(Probe::Enrolled { state, .. }) = volume.probe() else { panic!("not enrolled") };
    state
}

/// Returns an enrolled node that is off, and its recovery key.
async fn enrolled(guardians: &Guardians, keeps_wallet: bool) -> (tempfile::TempDir, Key) {
    let (base, mut setup) = (tempfile::tempdir().unwrap(), setup());
    let (give, mut given) = tokio::sync::mpsc::channel::<Recovered>(1);
    setup.recovery = Some(RecoverySeal { owner: wallet(FOUNDER).public_key(), give });
    if keeps_wallet {
        setup.keeper = Keeper::Wallet(wallet(FOUNDER).public_key());
    }
    let kept = actix_rt::spawn(async move {
        let Recovered { sealed_key, taken, .. } = given.recv().await.unwrap();
        taken.send(Ok(())).unwrap();
        opened(&sealed_key, FOUNDER).unwrap()
    });
    provision_as(setup, base.path(), guardians, None).await.unwrap();
    (base, kept.await.unwrap())
}

/// Writes a succession into the header of a node that is off. Afterwards any one of `wallets` can sign as the
/// owner.
fn succeed(base: &Path, signer: u8, wallets: &[u8]) {
    let volume = DirectoryVolume::power_on(base).unwrap();
    let mut state = header(&volume);
    let owner = Owner::of(wallet(FOUNDER).public_key().address(), state.successions.as_deref()).unwrap();
    let keys = wallets.iter().map(|byte| wallet(*byte).public_key());
    let holders = keys.map(|key| Holder { wallet: key.address(), seal_to: key }).collect();
    let next = Succession::new((&owner, CLUSTER), (1, holders), []).unwrap();
    let signers = wallets.iter().chain(Some(&signer).filter(|signer| !wallets.contains(signer)));
    let signatures = Vec::from_iter(signers.map(|byte| wallet(*byte).sign(&next.text())));
    state.successions = next.signed(&signatures).unwrap().successions().map(str::to_owned);
    state.cluster = Some(CLUSTER.into());
    volume.write_early_state(&state, &Vault::at(&base.join("sealed")).mac_key().unwrap()).unwrap();
}

/// Boots the node. Its guardians unlock it, or else wallet 2 or the founder does with the header's sealed
/// key.
async fn boot(base: &Path, guardians: &Guardians) -> (Node, Arc<DirectoryVolume>) {
    let volume = Arc::new(DirectoryVolume::power_on(base).unwrap());
    let owner = Some(wallet(FOUNDER).public_key().address());
    let node = power_on_with(volume.clone(), Options { owner, ..Options::without_gateway(guardians.port) });
    if let Some(sealed) = header(&volume).sealed_key {
        node.wait_for(Phase::WaitingForOwner, SOON).await;
        let given = node.registry.unlock.ask(GetGenesisKey).await.unwrap().unwrap();
        let mut challenge = [0; 32];
        base16ct::lower::decode(&given.challenge, &mut challenge).unwrap();
        let (kind, id) = (UnlockKind::Genesis, given.node_id.parse().unwrap());
        let statement = Unlock { kind, node: id, volume: given.volume.parse().unwrap(), challenge };
        let key = VolumeKey::from_slice(&opened(&sealed, 2).or(opened(&sealed, FOUNDER)).unwrap()).unwrap();
        let signer = if given.successions.is_some() { 2 } else { FOUNDER };
        let answer = Some((challenge, wallet(signer).sign(&statement.to_string())));
        node.registry.unlock.ask(OwnerUnlock { key, kind, answer }).await.unwrap().unwrap();
    }
    node.wait_for(Phase::Running, SOON).await;
    (node, volume)
}

async fn renew(node: &Node, owner: u64, receipt: Option<&Key>) -> Result<RenewedRecovery, RenewalProblem> {
    let receipt = receipt.map(|key| Derived::Receipt.text_of(key));
    let answer = node.registry.custody.ask(RenewRecovery(RenewalRequest { owner, receipt })).await;
    answer.unwrap_or(Err(RenewalProblem::NotYet(owner)))
}

/// Requests the renewed recovery key, and retries on 503 as the CLI does. Returns `None` if the power was cut
/// first.
async fn fetch(
    (node, volume): &(Node, Arc<DirectoryVolume>),
    owner: u64,
    receipt: Option<&Key>,
) -> Option<RenewedRecovery> {
    let start = Instant::now();
    loop {
        match renew(node, owner, receipt).await {
            Ok(renewed) => return Some(renewed),
            Err(_) if volume.probe().is_err() => return None,
            Err(problem) => assert!(problem.status() == 503 && Instant::now() < start + SOON, "{problem:?}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn is_noted(base: &Path) -> bool {
    std::fs::read(base.join("mounted/agent/rekey")).is_ok_and(|note| note.len() > 8)
}

/// Exports the recovery file and stores its key in `kept`. Returns whether the key's replacement finished
/// before the power was cut.
async fn export(running: &(Node, Arc<DirectoryVolume>), base: &Path, owner: u64, kept: &mut Key) -> bool {
    let Some(renewed) = fetch(running, owner, None).await else { return false };
    *kept = opened(&renewed.sealed_key, 2).unwrap();
    fetch(running, owner, Some(kept)).await;
    let (_, volume) = running;
    until("the replacement ends", || !is_noted(base) || volume.probe().is_err()).await;
    volume.probe().is_ok()
}

/// Replaces the key, with a power cut at `point` once that has been passed `passes` times. Returns whether
/// the replacement finished before the cut.
async fn replace(keeps_wallet: bool, point: CrashPoint, passes: u32) -> bool {
    let (guardians, cut) = (Guardians::start(), format!("{point:?} after {passes}"));
    let (base, old) = enrolled(&guardians, keeps_wallet).await;
    succeed(base.path(), FOUNDER, &[2, 3]);
    let (mut running, mut kept) = (boot(base.path(), &guardians).await, old);
    running.1.crash_after(passes, point);
    running.0.start_custody(guardians.port);
    let is_uninterrupted = export(&running, base.path(), 1, &mut kept).await;
    running.1.cut_power();
    if !is_uninterrupted {
        running = boot(base.path(), &guardians).await;
        assert!(opens(&running.1, &kept), "{cut}: the operator's latest file is useless");
        running.0.start_custody(guardians.port);
        assert!(export(&running, base.path(), 1, &mut kept).await, "{cut}");
        running.1.cut_power();
    }

    let (_, volume) = boot(base.path(), &guardians).await;
    assert!(opens(&volume, &kept) && !opens(&volume, &old), "{cut}");
    let state_key = header(&volume).state_key.unwrap();
    let expected = *orama_volume::state_key(&VolumeKey::from_slice(&kept).unwrap());
    assert_eq!([FOUNDER, 2, 3].map(|by| opened(&state_key, by)), [None, Some(expected), Some(expected)]);
    is_uninterrupted
}

fn survives_every_power_cut(keeps_wallet: bool) {
    use CrashPoint::{AfterKeys, AfterRecord, BeforeKeys, BeforeRecord};
    for point in [BeforeKeys, AfterKeys, BeforeRecord, AfterRecord] {
        // Each attempt gets its own runtime, whose end stops the actors of the nodes that are off.
        let ends = |passes: &u32| actix::System::new().block_on(replace(keeps_wallet, point, *passes));
        let writes = (0..20).find(ends);
        assert!(writes >= Some(2), "{point:?}: {writes:?}");
    }
}

#[test]
fn a_shared_key_is_replaced_wherever_the_power_goes() {
    survives_every_power_cut(false);
}

#[test]
fn a_key_that_the_wallet_keeps_is_replaced_wherever_the_power_goes() {
    survives_every_power_cut(true);
}

#[actix::test]
async fn the_former_key_stays_through_a_full_disk_and_a_second_succession_until_a_current_wallet_exports() {
    let guardians = Guardians::start();
    let (base, old) = enrolled(&guardians, false).await;
    succeed(base.path(), FOUNDER, &[2, 3]);
    let running = boot(base.path(), &guardians).await;
    let warns =
        |node: &Node, text: &str| node.registry.facts.node.get().alarms.iter().any(|it| it.contains(text));
    // A folder in its place keeps the temporary file of `agent/rekey` from being written, as a full disk
    // would.
    let obstacle = base.path().join("mounted/agent/.rekey.new");
    std::fs::create_dir(&obstacle).unwrap();
    running.0.start_custody(guardians.port);
    until("the failure is reported", || warns(&running.0, "cannot write")).await;
    std::fs::remove_dir(&obstacle).unwrap();

    let first = opened(&fetch(&running, 1, None).await.unwrap().sealed_key, 3).unwrap();
    assert!(matches!(renew(&running.0, 1, Some(&old)).await, Err(RenewalProblem::Receipt)));
    until("only the export is left", || warns(&running.0, "alone: run `orama node export-recovery`")).await;
    assert!(opens(&running.1, &old) && opens(&running.1, &first));
    running.1.cut_power();

    succeed(base.path(), 2, &[2]);
    let (running, mut kept) = (boot(base.path(), &guardians).await, old);
    running.0.start_custody(guardians.port);
    assert!(export(&running, base.path(), 2, &mut kept).await);
    assert_eq!([old, first, kept].map(|key| opens(&running.1, &key)), [false, false, true]);
    until("the warning ends", || !warns(&running.0, "owner")).await;
    // A later export, as from another operator's machine, returns the same key.
    let again = fetch(&running, 2, None).await.unwrap();
    assert!(
        again.exported
            && opened(&again.sealed_key, 2) == Some(kept)
            && opened(&again.sealed_key, 3).is_none()
    );
}

async fn check(node: &Node) -> KeyCheck {
    eventually("a key check", async || node.registry.custody.ask(CheckKey).await.ok().flatten()).await
}

#[actix::test]
async fn a_check_proves_the_shares_names_missing_ones_and_still_vouches_for_the_recovery_key() {
    let mut guardians = Guardians::start();
    let (base, key) = enrolled(&guardians, false).await;
    let (node, _volume) = boot(base.path(), &guardians).await;
    node.start_custody(guardians.port);
    until("the reshare after the boot", || node.console.says("generation 2")).await;
    let fingerprints = [Derived::Fingerprint.text_of(&key)];
    let mut stopped = 0;
    for (down, expected) in [(0, CheckResult::Ok), (2, CheckResult::Warning), (3, CheckResult::Failed)] {
        for index in stopped..down {
            guardians.stop(index).await;
        }
        stopped = down;
        let found = check(&node).await;
        assert_eq!((found.shares, &found.fingerprints[..]), (expected, &fingerprints[..]), "{found:?}");
        assert_eq!(found.detail.contains(&crate::support::guardians::node_id(0)), down > 0, "{found:?}");
    }
    assert_eq!(node.registry.facts.alarms.active(), []);
}

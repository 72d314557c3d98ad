//! Unlocks the nodes that reboot for an update. It asks for no confirmation, because each of them has
//! answered as a running member before.

use orama_protocol::states::NodePhase;
use orama_wallet::statement::UnlockKind;

use super::send_key;
use crate::clients::agent::{NodeAgent, TunnelMode};
use crate::clients::node_file::NodeFile;
use crate::commands::node::probe::{self, Probe};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::environment::Environment;
use crate::shared::removed::is_removed;
use crate::shared::wallet::Wallet;
use crate::text;

pub struct Unlocker<'a> {
    files: Vec<NodeFile>,
    environment: Option<Environment>,
    wallet: &'a Wallet,
}

impl<'a> Unlocker<'a> {
    /// Fails unless this machine reaches each of these nodes directly, and the wallet opens their recovery keys.
    pub fn prepare(
        ids: &[String],
        environment: Option<&Environment>,
        wallet: &'a Wallet,
    ) -> Result<Self, Failure> {
        let mut probes =
            environment.map(|found| probe::all(found, TunnelMode::Auto)).transpose()?.unwrap_or_default();
        let mut files = Vec::new();
        for id in ids {
            let doing = format!("cannot unlock {} after its reboot", text::printable(id, 64));
            let Some(probe) = probes.extract_if(.., |probe| probe.file.node_id == *id).max_by_key(is_running)
            else {
                return Err(Failure::new(
                    Exit::NotFound,
                    format!("{doing}: this machine has no file for it"),
                )
                .next("run `orama node export-recovery`, then this command again"));
            };
            if !is_running(&probe) {
                return Err(
                    Failure::new(Exit::Failed, format!("{doing}: {}", probe.detail)).next(probe.next_step())
                );
            }
            if probe.is_disputed {
                return Err(Failure::new(
                    Exit::Failed,
                    format!("{doing}: another node does not have it as a peer"),
                )
                .next("if it is still a member, update it without --unlock, and unlock it yourself"));
            }
            if let Some(recovery) = &probe.file.recovery {
                wallet.open_key_of(&probe.file.owner, &recovery.sealed_key)?;
            }
            files.push(probe.file);
        }
        Ok(Self { files, environment: environment.cloned(), wallet })
    }

    /// Unlocks the node if it is waiting for its owner. An unreachable node is left for the next call.
    pub fn attend(&self, id: &str, output: &Output) -> Result<(), Failure> {
        let Some(file) = self.files.iter().find(|file| file.node_id == id) else { return Ok(()) };
        if self.environment.as_ref().map_or(Ok(false), |it| is_removed(it, file.wireguard_public_key))? {
            return Ok(());
        }
        // A reboot ends the WireGuard session, so each call opens a new tunnel.
        let agent = NodeAgent::of(file, TunnelMode::Auto)?;
        let waits =
            || agent.status_within(probe::LIMIT).is_ok_and(|it| it.phase == NodePhase::WaitingForOwner);
        if !waits() {
            return Ok(());
        }
        let kind = if file.recovery.is_some() { UnlockKind::Recovery } else { UnlockKind::Genesis };
        match send_key(kind, &agent, file, &|| Ok(self.wallet), output) {
            Ok(()) => output.progress(&format!("{id}: unlocked")),
            // Another operator may have unlocked it meanwhile.
            Err(failure) if failure.exit == Exit::Unreachable || !waits() => {}
            Err(failure) => return Err(failure),
        }
        Ok(())
    }
}

fn is_running(probe: &Probe) -> bool {
    probe.status.as_ref().is_some_and(|status| status.phase == NodePhase::Running)
}

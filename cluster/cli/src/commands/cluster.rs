//! `orama cluster`: commands about the cluster as a whole. Backup and restore are in `backup`.

mod check;
mod checkpoint;

use clap::Subcommand;
use orama_protocol::backup::RESUME_PATH;
use orama_protocol::cluster::{CLUSTER_NAME_RULE, is_cluster_name};

pub use self::check::follow_owner;
use crate::commands::backup::{self, BackupArgs, RestoreArgs};
use crate::failure::Failure;
use crate::output::Output;
use crate::shared::cluster_name::rename;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::{recover, replicas, rotate};

#[derive(Subcommand)]
pub enum ClusterCommand {
    /// Writes the registry, the audit log and this cluster's recovery files to a file encrypted to the owner's wallet.
    ///
    /// This registry backup does not contain the data of services; `orama backup create` saves that.
    Backup(BackupArgs),
    /// Proves, without a reboot, that each node's shares and recovery file would unlock it, and that the latest backup opens.
    ///
    /// Needs one of the owner's wallets, and changes nothing. Exits with 1 if a check failed.
    Check(check::CheckArgs),
    /// Restores the registry from a file of `orama cluster backup`.
    Restore(RestoreArgs),
    /// Puts a restored registry in control although `orama status` reports it as out of date.
    Resume(Consent),
    /// Continues without lost nodes when quorum cannot return; needs no gateway.
    ///
    /// Shows a plan and asks for confirmation. Nodes that no survivor reaches are removed permanently, unless --keep names them. Each database restarts from its most advanced survivor, so writes that only the lost nodes had are lost. Refuses while quorum exists, unless --from chooses one side of a fork.
    Recover(recover::RecoverArgs),
    /// Reconnects nodes whose public addresses have changed, also while they are locked; needs no gateway.
    Reconnect(crate::commands::node::reconnect::ReconnectArgs),
    /// Compares the replicas of rqlite and the registry now; exits with 1 unless all are equal.
    Compare(replicas::CompareArgs),
    /// Replaces a node's damaged or diverged replica with a copy of the leader's.
    Rebuild(replicas::RebuildArgs),
    /// Signs the list of all removed machines, so that new nodes refuse them and invites can reuse their ids.
    Checkpoint(checkpoint::CheckpointArgs),
    /// Replaces the cluster secret, everything that is derived from it, and the agent tokens.
    ///
    /// Shows a plan and asks for confirmation. Services restart once with new passwords. The gateways get a new certificate and first API key, which this command saves in the environment; other keys, operator wallets and open invites are withdrawn. The cluster finishes the rotation by itself, and running the command again waits for it.
    Rotate(rotate::RotateArgs),
    /// Sets the cluster's name, which status, alarms and the fleet page show. Environment names do not change.
    Rename {
        /// 1 to 32 characters of A-Z a-z 0-9 . _ -
        #[arg(value_parser = parse_name)]
        name: String,
    },
}

pub fn run(command: ClusterCommand, connection: &Connection, output: &Output) -> Result<(), Failure> {
    match command {
        ClusterCommand::Backup(args) => backup::back_up(&args, connection, output),
        ClusterCommand::Check(args) => check::run(&args, connection, output),
        ClusterCommand::Restore(args) => backup::restore(&args, connection, output),
        ClusterCommand::Resume(consent) => {
            let gateway = connection.with_key()?;
            consent.ask(
                "nodes that joined after the backup are cut off and may never unlock again, \
                 and nodes that were revoked after it are readmitted",
            )?;
            let resumed = gateway.post(RESUME_PATH, &serde_json::json!({}));
            let body = resumed.map_err(|error| error.into_failure("cannot resume"))?;
            output.pass(&body, || format!("the restored registry now controls {}", gateway.cluster()));
            Ok(())
        }
        ClusterCommand::Recover(args) => {
            recover::run(&args, connection, crate::commands::node::export::for_removal, output)
        }
        ClusterCommand::Reconnect(args) => crate::commands::node::reconnect::run(&args, connection, output),
        ClusterCommand::Compare(args) => replicas::compare(&args, &connection.with_key()?, output),
        ClusterCommand::Rebuild(args) => replicas::rebuild(&args, &connection.with_key()?, output),
        ClusterCommand::Checkpoint(args) => checkpoint::run(&args, &connection.with_key()?, output),
        ClusterCommand::Rotate(args) => rotate::run(&args, connection, output),
        ClusterCommand::Rename { name } => {
            let gateway = connection.with_key()?;
            let body =
                rename(&gateway, &name).map_err(|error| error.into_failure("cannot rename the cluster"))?;
            output.pass(&body, || format!("cluster {} is now named {name}", gateway.cluster()));
            Ok(())
        }
    }
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    is_cluster_name(text).then(|| text.to_owned()).ok_or(CLUSTER_NAME_RULE)
}

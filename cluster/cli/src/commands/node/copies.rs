//! Keeps this machine's recovery files and the cluster's encrypted copies in step, so that the wallet is enough on a
//! new machine. No file on this machine is ever replaced or deleted here.

use std::path::{Path, PathBuf};

use orama_protocol::keys::{NodeCopy, RECOVERY_COPIES_PATH, RecoveryCopies};

use super::recovery::{self, own_path};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::clients::node_file::{self, NodeFile};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::environment::Environment;
use crate::shared::wallet::Wallet;
use crate::text;

/// What an exchange with the cluster has changed.
#[derive(Default)]
pub struct Synced {
    /// The recovery files that were fetched to this machine, each as its node id and path.
    pub fetched: Vec<(String, PathBuf)>,
    /// How many copies the cluster has gained.
    pub stored: usize,
}

/// Runs [`sync`] for a command that succeeds even without it. On failure, warns and returns false.
pub fn sync_or_warn<'a>(
    gateway: &Gateway,
    environment: Option<&Environment>,
    elsewhere: Option<&Path>,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> bool {
    if gateway.is_of_nodes()
        && gateway.has_key()
        && let Err(failure) = sync(gateway, environment, elsewhere, wallet, output)
    {
        output.warning(&format!(
            "{}; run `orama node export-recovery` with the owner's wallet",
            failure.what()
        ));
        return false;
    }
    true
}

/// Fetches the files that this machine lacks, and uploads those that the cluster lacks. The wallet is opened
/// only if there is a file to transfer. `elsewhere` is an additional file outside the environment.
pub fn sync<'a>(
    gateway: &Gateway,
    environment: Option<&Environment>,
    elsewhere: Option<&Path>,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<Synced, Failure> {
    exchange(&list(gateway)?, gateway, environment, elsewhere, wallet, output)
}

/// Runs [`sync`] for every node but `leaver`, whose damaged copy must not prevent its removal.
pub(super) fn sync_without<'a>(
    leaver: &str,
    gateway: &Gateway,
    environment: Option<&Environment>,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<Synced, Failure> {
    let mut list = list(gateway)?;
    list.nodes.retain(|node| node.node_id != leaver);
    exchange(&list, gateway, environment, None, wallet, output)
}

fn exchange<'a>(
    list: &RecoveryCopies,
    gateway: &Gateway,
    environment: Option<&Environment>,
    elsewhere: Option<&Path>,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<Synced, Failure> {
    let (mut synced, mut failed, mut missing) = (Synced::default(), None, Vec::new());
    let mut files = local(environment, elsewhere)?;
    for node in &list.nodes {
        let node_id = text::printable(&node.node_id, 64);
        let own = Vec::from_iter(
            files.extract_if(.., |file| file.wireguard_public_key.to_string() == node.public_key),
        );
        match &node.copy {
            Some(copy) if own.iter().any(|file| file.is_copied_in(copy)) => continue,
            None if !list.writable => continue,
            None if own.is_empty() => {
                missing.push(node_id);
                continue;
            }
            Some(_) | None => {}
        }
        let wallet = wallet()?;
        // The node decides which of several files is current.
        let mut result = Ok(());
        let is_stored = own.into_iter().filter(|_| list.writable).any(|file| {
            result = store(file, gateway, wallet);
            result.is_ok()
        });
        if is_stored {
            synced.stored += 1;
        } else if node.copy.is_some() {
            result = save(node, environment, wallet, output).map(|path| synced.fetched.push((node_id, path)));
        }
        match result {
            // One node's damaged file must not hold up the others.
            Err(failure) if failure.exit == Exit::Failed && !failure.is_unavailable => failed = Some(failure),
            other => other?,
        }
    }
    if !missing.is_empty() {
        output.warning(&format!(
            "this machine has no recovery file of {}, and the cluster has no copy; see docs/operate/new-laptop.md",
            missing.join(", ")
        ));
    }
    failed.map_or(Ok(synced), Err)
}

/// Fetches the cluster's copies. The list is empty if the credential lacks the role `own`.
fn list(gateway: &Gateway) -> Result<RecoveryCopies, Failure> {
    match gateway.get(RECOVERY_COPIES_PATH).and_then(|body| gateway::decode(RECOVERY_COPIES_PATH, &body)) {
        Err(CallError::Status { status: 403, .. }) => Ok(RecoveryCopies::default()),
        list => list.map_err(|error| error.into_failure("cannot get the copies of the recovery files")),
    }
}

/// The usable recovery files on this machine.
pub fn local(environment: Option<&Environment>, elsewhere: Option<&Path>) -> Result<Vec<NodeFile>, Failure> {
    let paths = node_file::list(&recovery::folder(environment)?);
    let paths = elsewhere.into_iter().chain(paths.iter().map(PathBuf::as_path));
    let files = paths.filter_map(|path| node_file::parse(path).ok());
    Ok(files.filter(|file| file.recovery.is_some() && file.agent_token.is_some()).collect())
}

fn store(file: NodeFile, gateway: &Gateway, wallet: &Wallet) -> Result<(), Failure> {
    let doing = format!("cannot store the recovery file of {} in the cluster", file.node_id);
    let sealed = file.recovery.as_ref().map_or("", |it| &it.sealed_key);
    let key = wallet.open_key_of(&file.owner, sealed).map_err(not_opened(&doing))?;
    let sent = gateway.post(RECOVERY_COPIES_PATH, &file.into_copy(&key)?);
    sent.map(drop).map_err(|error| error.into_failure(&doing))
}

/// Opens the node's copy, and writes it to the environment as a recovery file.
pub fn save(
    node: &NodeCopy,
    environment: Option<&Environment>,
    wallet: &Wallet,
    output: &Output,
) -> Result<PathBuf, Failure> {
    let doing =
        format!("cannot open the copy of the recovery file of {}", text::printable(&node.node_id, 64));
    let damaged = || {
        Failure::new(Exit::Failed, format!("{doing}: it is damaged"))
            .next("use an offline copy of the file, or another backup")
    };
    let copy = node.copy.as_ref().filter(|copy| copy.is_well_formed() && copy.public_key == node.public_key);
    let copy = copy.ok_or_else(damaged)?;
    let key = wallet.open_key(&copy.sealed_key).map_err(not_opened(&doing))?;
    let mut file =
        NodeFile::from_copy(copy, &key).filter(|file| file.node_id == node.node_id).ok_or_else(damaged)?;
    // The address is only a hint, as WireGuard authenticates the node.
    file.node_ip = node.public_ip.parse().unwrap_or(file.node_ip);
    let path = own_path(environment, file.node_ip, &copy.operator_key)?;
    file.write_to(&path)?;
    output.progress(&format!("saved the recovery file of {}", file.node_id));
    Ok(path)
}

fn not_opened(doing: &str) -> impl Fn(Failure) -> Failure {
    move |failure| {
        Failure::new(failure.exit, format!("{doing}: {}", failure.what()))
            .next("use a wallet of the owner, with its passphrase if it only signs")
    }
}

//! Exports the recovery files that nodes renew after a succession. A node gets its receipt, on which it retires its
//! former key, only after the new file is on this machine's disk. Former files are renamed, never deleted.

use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_mesh::{PrivateKey, PublicKey};
use orama_protocol::gateway::NodeReport;
use orama_protocol::invite::{ExportedRecovery, RECOVERY_EXPORTED_PATH};
use orama_protocol::keys::{NODE_RENEWAL_PATH, RENEWED_FILE_INFO, RenewalRequest, RenewedRecovery};
use orama_protocol::states::NodePhase;
use orama_wallet::{Derived, open_between};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::recovery::{from_answer, own_path};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::clients::node_file::{self, NodeFile};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::Environment;
use crate::shared::wallet::Wallet;
use crate::shared::{backup_client, fleet};
use crate::text;
use crate::wait::Wait;

/// How long a node may answer that it is not ready, and the pause between requests.
const PATIENCE: Duration = Duration::from_secs(60);
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// Posts to one node through the gateway, and waits while the node is busy.
pub fn ask<T: DeserializeOwned>(
    gateway: &Gateway,
    node: &NodeReport,
    path: &str,
    body: &impl Serialize,
) -> Result<T, Failure> {
    let failed = |why: String| Failure::new(Exit::Failed, why);
    let node_id = crate::shared::selection::node_id(&node.node_id).map_err(failed)?;
    if !node.reachable || node.phase != NodePhase::Running {
        return Err(failed(format!("{node_id} is not running")).next("try again when it is"));
    }
    let (path, mut wait) = (format!("{path}?node_id={node_id}"), Wait::up_to(PATIENCE).every(ASK_AGAIN));
    loop {
        match gateway.post(&path, body).and_then(|body| gateway::decode(&path, &body)) {
            Err(CallError::Status { status: 503, .. }) if wait.again(&format!("waiting for {node_id}")) => {}
            answer => return answer.map_err(|error| error.into_failure(&format!("cannot ask {node_id}"))),
        }
    }
}

/// Returns each node id with its new file. The wallet is opened only if there is one.
pub fn export<'a>(
    gateway: &Gateway,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<Vec<(String, PathBuf)>, Failure> {
    // Without quorum the files of invited nodes can still be exported.
    let unknown = |failure: Failure| {
        output.warning(&format!("cannot tell whether the owner has changed: {}", failure.what()))
    };
    let owner =
        backup_client::status(gateway).and_then(|status| backup_client::owner(&status)).map_err(unknown);
    let Some(owner) = owner.ok().flatten().map(|owner| owner.number()).filter(|number| *number > 0) else {
        return Ok(Vec::new());
    };
    let (_, report) = fleet::fetch(gateway).map_err(|error| error.into_failure("cannot list the nodes"))?;
    let environment = Connection::selected_environment();
    let (mut exported, mut failed) = (Vec::new(), Vec::new());
    for node in fleet::nodes(&report).filter(|node| !node.leaving) {
        let node_id = text::printable(&node.node_id, 64);
        match export_one((gateway, node), owner, wallet, environment.as_ref()) {
            Ok(None) => {}
            Ok(Some(path)) => {
                let shown = path.display();
                output.progress(&format!(
                    "the new recovery file of {node_id} is {shown}; store a copy offline"
                ));
                exported.push((node_id, path));
            }
            // The wallet's password, a folder or the API key: the same for every node.
            Err(failure) if matches!(failure.exit, Exit::Usage | Exit::Unauthorized) => return Err(failure),
            Err(failure) => {
                output.warning(failure.what());
                failed.push(node_id);
            }
        }
    }
    if failed.is_empty() {
        return Ok(exported);
    }
    Err(Failure::new(Exit::Failed, format!("cannot export the new recovery files of {}", failed.join(", ")))
        .next("run `orama node export-recovery` again when they are running; until then, try each of their files"))
}

fn export_one<'a>(
    (gateway, node): (&Gateway, &NodeReport),
    owner: u64,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    environment: Option<&Environment>,
) -> Result<Option<PathBuf>, Failure> {
    let renew = |receipt| {
        ask::<RenewedRecovery>(gateway, node, NODE_RENEWAL_PATH, &RenewalRequest { owner, receipt })
    };
    let invalid = |why: &str| {
        let node_id = text::printable(&node.node_id, 64);
        Failure::new(Exit::Failed, format!("cannot use the recovery file that {node_id} sent: {why}"))
    };
    let renewed = renew(None)?;
    let public_key: PublicKey = renewed.public_key.parse().map_err(|_| invalid("its key is invalid"))?;
    let node_ip = node.public_ip.parse().map_err(|_| invalid("the node has no public address"))?;
    let path = own_path(environment, node_ip, &renewed.id)?;
    let is_new = !(renewed.exported && path.exists());
    if is_new {
        let key = wallet()?.open_key(&renewed.sealed_key)?;
        let info = [RENEWED_FILE_INFO, public_key.as_bytes()].concat();
        let text = open_between(&Derived::FileKey.of(&key), &info, &renewed.file);
        let answer = text.ok().and_then(|text| serde_json::from_slice(&text).ok());
        let answer = answer.ok_or_else(|| invalid("it was changed on its way"))?;
        let operator = PrivateKey::from_bytes(Derived::OperatorKey.of(&key));
        let file = from_answer(answer, (&node.node_id, public_key, node_ip), &operator, wallet()?.address()?);
        let mut file = file.map_err(|why| invalid(&why))?;
        // The node does not know a port that a router forwards to it.
        let former = super::recovery::find(None, environment, |old| old.wireguard_public_key == public_key);
        if let Some(former) = former.and_then(|path| node_file::parse(&path).ok()) {
            file.wireguard_port = former.wireguard_port;
        }
        // An interrupted export finds its own file.
        let operator_of = |file: &NodeFile| file.operator_key().ok().map(|key| key.public());
        if !node_file::parse(&path).is_ok_and(|stored| operator_of(&stored) == Some(operator.public())) {
            file.write_to(&path)?;
        }
        renew(Some(Derived::Receipt.text_of(&key)))?;
    }
    set_aside_former(&path, environment)?;
    // The file of its invite no longer works, and its wallet may be gone. The next export repeats this.
    let _ = gateway.post(RECOVERY_EXPORTED_PATH, &ExportedRecovery { public_key: renewed.public_key });
    Ok(is_new.then_some(path))
}

/// Other commands would try the node's former files, which it no longer admits.
fn set_aside_former(current: &Path, environment: Option<&Environment>) -> Result<(), Failure> {
    let mut new = node_file::parse(current)?;
    let is_former = |path: &PathBuf, new: &NodeFile| {
        let access = |file: &NodeFile| {
            (
                file.operator_key().ok().map(|key| key.public()),
                file.token().ok().map(|it| it.expose().to_owned()),
            )
        };
        let former = node_file::parse(path).ok();
        former
            .filter(|old| old.wireguard_public_key == new.wireguard_public_key && access(old) != access(new))
    };
    let suffix = format!("before-{}", jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S"));
    for path in current.parent().map(node_file::list).unwrap_or_default() {
        if is_former(&path, &new).is_some() {
            node_file::set_aside(&path)?;
        }
    }
    // The genesis node's file stays under its name, as its certificate is found beside it.
    new.recovery = None;
    for path in environment.map(|found| node_file::list(&found.folder.join("nodes"))).unwrap_or_default() {
        if let Some(former) = is_former(&path, &new) {
            former.write_back(&path.with_extension(&suffix))?;
            new.write_back(&path)?;
        }
    }
    Ok(())
}

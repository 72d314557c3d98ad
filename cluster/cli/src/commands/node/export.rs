//! `orama node export-recovery`: opens the recovery files that new nodes left at the gateway, and stores them in the
//! environment. The gateway deletes those only after they are on this machine's disk; `copies` then stores lasting ones.

use std::cell::OnceCell;
use std::path::PathBuf;

use orama_mesh::{PrivateKey, PublicKey};
use orama_protocol::invite::{
    ExportedRecovery, RECOVERY_EXPORTED_PATH, RECOVERY_FILES_MAX, RECOVERY_FILES_PATH, SealedRecoveries,
    SealedRecovery,
};
use orama_protocol::peers::PEERS_MAX;
use orama_wallet::Signature;
use orama_wallet::invite::InviteSignature;
use orama_wallet::owner::SEPARATOR;
use orama_wallet::sealing::{Recipient, detach, named_in};
use orama_wallet::statement::{Admission, Recovery};
use serde_json::json;

use super::recovery::{self, own_path};
use crate::clients::gateway::Gateway;
use crate::clients::node_file::NodeFile;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::Environment;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::text;

pub fn run(wallet: &WalletArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let target = connection.target()?;
    let (gateway, environment) = (&connection.open_with_key(&target)?, target.environment.as_ref());
    let opened = OnceCell::new();
    let wallet = || Wallet::find_once(wallet, &opened);
    // An invite's file comes first, as the renewed one replaces it. That also drops one that this wallet cannot open.
    let invited = all(gateway, environment, &wallet, output);
    // The quorum may depend on the nodes that those files unlock, so it is not waited for.
    let brief = (!invited.as_ref().is_ok_and(Vec::is_empty)).then(|| gateway.for_diagnosis());
    let renewed = super::renewed::export(brief.as_ref().unwrap_or(gateway), &wallet, output);
    // Also after a failure: a locked node renews nothing, and its copy is what unlocks it.
    let synced = super::copies::sync(brief.as_ref().unwrap_or(gateway), environment, None, &wallet, output);
    let renewed = renewed?;
    let mut files = match invited {
        Err(failure) if failure.exit == Exit::Failed && !renewed.is_empty() => {
            all(gateway, environment, &wallet, output)?
        }
        invited => invited?,
    };
    files.retain(|(node_id, _)| renewed.iter().all(|(other, _)| other != node_id));
    files.extend(renewed);
    let synced = match synced {
        Err(failure) if !files.is_empty() => {
            output.warning(failure.what());
            Default::default()
        }
        synced => synced?,
    };
    files.extend(synced.fetched);
    let said = match files.len() {
        0 if synced.stored > 0 => format!("recovery files stored in the cluster: {}", synced.stored),
        0 => "the gateway has no recovery file to export".to_owned(),
        count => format!("recovery files exported: {count}"),
    };
    let files =
        files.iter().map(|(node_id, path)| json!({ "node_id": node_id, "file": path.display().to_string() }));
    output.answer(&json!({ "files": Vec::from_iter(files) }), &said);
    Ok(())
}

/// Exchanges recovery files with a self-hosted cluster, for a command that has other work to do.
/// Returns false after a warning.
pub fn all_or_warn<'a>(
    gateway: &Gateway,
    environment: Option<&Environment>,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> bool {
    if !gateway.is_of_nodes() {
        return true;
    }
    let exported = all(gateway, environment, wallet, output);
    match &exported {
        // The role `operate`.
        Err(failure) if failure.exit == Exit::Unauthorized => return true,
        Err(failure) => output.warning(failure.what()),
        Ok(_) => {}
    }
    super::copies::sync_or_warn(gateway, environment, None, wallet, output) && exported.is_ok()
}

/// Fetches the recovery files for a removal, which may return the other nodes' keys to the wallet. After a
/// power outage the cluster's copies are then inside locked volumes. Returns false after a warning.
pub fn for_removal<'a>(
    gateway: &Gateway,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> bool {
    let has_files = all_or_warn(gateway, Connection::selected_environment().as_ref(), wallet, output);
    if !has_files {
        output.warning(
            "this machine may lack recovery files, which a cluster of fewer than five nodes needs after a \
             power outage; run `orama node export-recovery`",
        );
    }
    has_files
}

/// Stores a file that [`open`] has returned.
pub fn keep(file: &NodeFile, environment: Option<&Environment>) -> Result<PathBuf, Failure> {
    let path = own_path(environment, file.node_ip, &file.wireguard_public_key.to_string())?;
    file.keep(&path).map(|()| path)
}

/// Returns each node id with its file. The wallet is opened only if there is one.
pub fn all<'a>(
    gateway: &Gateway,
    environment: Option<&Environment>,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<Vec<(String, PathBuf)>, Failure> {
    let (mut exported, mut damaged) = (Vec::new(), None);
    for _ in 0..PEERS_MAX.div_ceil(RECOVERY_FILES_MAX) {
        let SealedRecoveries { files } =
            gateway.read(RECOVERY_FILES_PATH, "cannot get the recovery files")?;
        let mut has_more = files.len() == RECOVERY_FILES_MAX;
        for sealed in files {
            let node_id = text::printable(&sealed.node_id, 64);
            // One node's damaged file must not hold up the others.
            let opened = match open(&sealed, wallet()?) {
                Ok(file) => file.map_err(|why| (why, "remove that node and enroll it again")),
                Err(failure) if failure.exit != Exit::Failed => return Err(failure),
                Err(failure) => {
                    Err((failure.what().to_owned(), "use the wallet that invited or enrolled it"))
                }
            };
            let file = match opened {
                Ok(file) => file,
                Err((why, next)) => {
                    let what = format!("cannot export the recovery file of {node_id}: {why}");
                    damaged = Some(Failure::new(Exit::Failed, what).next(next));
                    continue;
                }
            };
            let path = keep(&file, environment)?;
            output.progress(&format!(
                "the recovery file of {node_id} is {}; store a copy offline",
                path.display()
            ));
            exported.push((node_id, path));
            if let Some(environment) = environment.filter(|_| gateway.is_of_nodes()) {
                environment.add_gateway(file.node_ip, output);
            }
            // A node that began its enrollment again while the wallet was asked has another file by now.
            let current = gateway
                .for_diagnosis()
                .read::<SealedRecoveries>(RECOVERY_FILES_PATH, "cannot check the file")?;
            if current.files.iter().any(|it| it.public_key == sealed.public_key && it.answer != sealed.answer)
            {
                let what = format!("the recovery file of {} changed during the export", file.node_id);
                return Err(Failure::new(Exit::Unfinished, what).next("run the command again"));
            }
            let public_key = sealed.public_key;
            if let Err(error) =
                gateway.for_diagnosis().post(RECOVERY_EXPORTED_PATH, &ExportedRecovery { public_key })
            {
                output.warning(error.into_failure("the gateway keeps its copy until the next export").what());
                has_more = false;
            }
        }
        if !has_more {
            break;
        }
    }
    damaged.map_or(Ok(exported), Err)
}

/// The outer error is the wallet's. The gateway cannot forge a file: the invite names one of its two WireGuard keys, and
/// the invite's key signed the other.
pub fn open(sealed: &SealedRecovery, wallet: &Wallet) -> Result<Result<NodeFile, String>, Failure> {
    let (text, seal_to) = named_in(&sealed.admission.cluster);
    if let Ok(request) = text.parse() {
        return open_escrowed(sealed, (&request, seal_to), wallet);
    }
    let Some((chain, node, recipient)) = verified(sealed) else {
        return Ok(Err("no invite admitted this machine".into()));
    };
    let owner = chain.signed_invite().owner();
    let operator = PrivateKey::from_bytes(wallet.open_key_of(&owner, &sealed.sealed_operator_key)?);
    if operator.public().as_bytes() != chain.invite().operator.as_bytes() || recipient.owner() != owner {
        return Ok(Err("its key is not the one that the invite names".into()));
    }
    Ok(recovery::file(&sealed.answer, (&sealed.node_id, node, sealed.node_ip), &operator, &recipient))
}

/// Of an enrollment by this wallet, whose request names both WireGuard keys.
fn open_escrowed(
    sealed: &SealedRecovery,
    (request, seal_to): (&Recovery, Option<orama_wallet::PublicKey>),
    wallet: &Wallet,
) -> Result<Result<NodeFile, String>, Failure> {
    let (own, signed) = (wallet.address()?, &sealed.admission);
    let signer = |text: &str| text.parse::<Signature>().ok()?.recover(&signed.cluster).ok();
    let signer = signed.signature.split(SEPARATOR).filter_map(signer).find(|key| key.address() == own);
    let signer = signer.ok_or_else(|| {
        Failure::new(Exit::Failed, format!("the wallet {own} did not request this recovery file"))
    })?;
    let operator = PrivateKey::from_bytes(wallet.open_key_of(&own, &sealed.sealed_operator_key)?);
    let is_named = operator.public().as_bytes() == request.operator.as_bytes();
    let Some(recipient) =
        recipient(sealed, seal_to.unwrap_or(signer)).filter(|it| is_named && it.owner() == own)
    else {
        return Ok(Err("its key is not the one that the request names".into()));
    };
    let node = PublicKey::from_bytes(*request.wireguard.as_bytes());
    Ok(recovery::file(&sealed.answer, (&sealed.node_id, node, sealed.node_ip), &operator, &recipient))
}

fn recipient(sealed: &SealedRecovery, seal_to: orama_wallet::PublicKey) -> Option<Recipient> {
    match detach(&sealed.sealed_operator_key).ok()? {
        (Some(key), _) => (key.public_key() == seal_to).then(|| Recipient::Passphrase(key.into())),
        (None, _) => Some(Recipient::Wallet(seal_to)),
    }
}

fn verified(sealed: &SealedRecovery) -> Option<(InviteSignature, PublicKey, Recipient)> {
    let chain: InviteSignature = sealed.admission.signature.parse().ok()?;
    let machine = Admission {
        node: sealed.node_id.parse().ok()?,
        wireguard: sealed.public_key.parse().ok()?,
        cluster: sealed.admission.cluster.parse().ok()?,
    };
    let recipient = recipient(sealed, chain.invite().seal_to)?;
    let node = sealed.public_key.parse().ok()?;
    chain.chose(&machine).then_some((chain, node, recipient))
}

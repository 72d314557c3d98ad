//! `orama backup export-recovery`: takes the recovery files from a backup's registry, as a locked cluster has no
//! gateway to ask. Plain files in a registry backup are ignored, because anyone can make such an archive.

use std::ffi::OsStr;

use orama_protocol::backup::{Cell, Dump, REGISTRY_PART};
use orama_protocol::invite::SealedRecovery;
use orama_protocol::keys::{NodeCopy, RECOVERY_COPY_RECORD, RecoveryCopy};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::source::{ChoiceArgs, unreadable};
use crate::clients::gateway;
use crate::clients::node_file::{self, NodeFile};
use crate::commands::node::{copies, export};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::archive;
use crate::shared::connection::Connection;
use crate::shared::environment::{Environment, active};
use crate::shared::wallet::Wallet;
use crate::{local, suggest, text};

const DOING: &str = "cannot export the recovery files";
const UNPACK: &str = "a registry backup from the machine that had the files contains them; open it with `orama unpack FILE --into DIR`";
/// The name prefix of the registry's records of recovery files that the owner had not exported yet.
const UNEXPORTED_RECORD: &str = "recovery:";

pub fn export(args: &ChoiceArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let (dump, wallet, superseded_by) = read(args, connection)?;
    let nodes = nodes(&dump);
    if setting(&dump, "cluster").is_none() || nodes.is_empty() {
        return Err(Failure::new(
            Exit::Failed,
            format!("{DOING}: the backup is not of a self-hosted cluster"),
        )
        .next(UNPACK));
    }
    let environment = environment(&dump, &nodes, connection)?;
    wallet.remember(&environment, &wallet.address()?.into())?;
    let (own, mut missing) = (copies::local(Some(&environment), None)?, Vec::new());
    let retired = retired(&environment);
    for node in &nodes {
        if node.copy.as_ref().is_some_and(|copy| is_retired(copy, &retired, &own)) {
            let id = text::printable(&node.node_id, 64);
            output.warning(&format!(
                "the backup's recovery file of {id} was replaced since, so it is left out"
            ));
            if !own.iter().any(|file| file.wireguard_public_key.to_string() == node.public_key) {
                missing.push(id);
            }
            continue;
        }
        match save(node, &dump, &own, &environment, &wallet, output) {
            Ok(true) => continue,
            Ok(false) => {}
            Err(failure) if failure.exit == Exit::Failed => output.warning(failure.what()),
            Err(failure) => return Err(failure),
        }
        missing.push(text::printable(&node.node_id, 64));
    }
    if !missing.is_empty() {
        let what = format!("{DOING} of {}: the backup has no usable copy", missing.join(", "));
        return Err(Failure::new(Exit::Failed, what).next(format!("try a newer backup; otherwise {UNPACK}")));
    }
    // The files were saved all the same, since a node keeps its former one until the new one is exported.
    if let Some(newer) = superseded_by {
        let what = format!("{DOING} that are current: the owner has changed since this backup");
        return Err(
            Failure::new(Exit::Failed, what).next(format!("run the command again with backup {newer}"))
        );
    }
    let (name, ids) = (&environment.name, Vec::from_iter(nodes.iter().map(|node| &node.node_id)));
    let unlock = suggest::local_command(&["node", "unlock", "--all", "--env", name]);
    output.answer(
        &json!({ "environment": name, "nodes": ids }),
        &format!(
            "environment {name} has every node's recovery file as of this backup, which works unless the owner has \
             changed since; if the nodes are locked, run `{unlock}`"
        ),
    );
    Ok(())
}

/// The files that this machine has set aside because their nodes replaced them.
fn retired(environment: &Environment) -> Vec<NodeFile> {
    let is_set_aside = |extension: &OsStr| extension.as_encoded_bytes().starts_with(b"before-");
    let paths = local::list_where(&environment.folder.join("recovery"), is_set_aside);
    paths.iter().filter_map(|path| node_file::parse(path).ok()).collect()
}

fn is_retired(copy: &RecoveryCopy, retired: &[NodeFile], own: &[NodeFile]) -> bool {
    let has = |files: &[NodeFile]| files.iter().any(|file| file.is_copied_in(copy));
    has(retired) && !has(own)
}

/// Also returns the id of a backup from after a later change of owner, if there is one beside it.
fn read(args: &ChoiceArgs, connection: &Connection) -> Result<(Dump, Wallet, Option<String>), Failure> {
    if let Some((path, wallet)) = args.archive() {
        let wallet = Wallet::find(wallet)?;
        return Ok((super::open_registry(path, &archive::read(path)?, &wallet)?.1, wallet, None));
    }
    let chosen = args.choose(connection, None)?;
    let damaged = || {
        Failure::new(Exit::Failed, format!("{DOING}: the backup has no registry")).next("try another backup")
    };
    let part =
        chosen.backup.manifest.parts.iter().find(|part| part.name == REGISTRY_PART).ok_or_else(damaged)?;
    let bytes = chosen.read(&chosen.identity()?, part).map_err(unreadable(DOING))?;
    let superseded_by = chosen.superseded_by();
    Ok((serde_json::from_slice(&bytes).map_err(|_| damaged())?, chosen.wallet, superseded_by))
}

/// Activates the environment of the backup's cluster. An existing one keeps its settings. A backup has only
/// the hash of the certificate, so a new one gets its pin at the next sign-in.
fn environment(dump: &Dump, nodes: &[NodeCopy], connection: &Connection) -> Result<Environment, Failure> {
    let addresses = nodes.iter().filter_map(|node| node.public_ip.parse::<std::net::Ipv4Addr>().ok());
    let urls = Vec::from_iter(addresses.map(|ip| format!("https://{ip}"))).join(",");
    let is_pinned = |known: &Environment| {
        known
            .pin()
            .and_then(|pem| gateway::pin(&pem))
            .is_some_and(|pin| orama_protocol::hex(&pin) == dump.certificate)
    };
    let is_it = |known: &Environment| is_pinned(known) || known.serves(&urls, None);
    let known = match &connection.env {
        Some(name) => Some(Environment::named_or_new(name)?),
        None => Environment::all().into_iter().filter(is_it).min_by_key(|known| !is_pinned(known)),
    };
    let hint = setting(dump, "cluster_name").unwrap_or_default();
    let environment = known.map_or_else(|| Environment::unused(hint, None), Ok)?;
    if environment.urls().is_none() {
        environment.save(|saved| saved.gateway = Some(urls))?;
    } else if !is_it(&environment) {
        return Err(environment.taken());
    }
    active::set(&environment.name)?;
    Ok(environment)
}

/// Returns whether this machine has a file of the node now.
fn save(
    node: &NodeCopy,
    dump: &Dump,
    own: &[NodeFile],
    environment: &Environment,
    wallet: &Wallet,
    output: &Output,
) -> Result<bool, Failure> {
    if let Some(copy) = &node.copy {
        if !own.iter().any(|file| file.is_copied_in(copy)) {
            copies::save(node, Some(environment), wallet, output)?;
        }
        return Ok(true);
    }
    if own.iter().any(|file| file.wireguard_public_key.to_string() == node.public_key) {
        return Ok(true);
    }
    let Some(sealed) = record::<SealedRecovery>(dump, UNEXPORTED_RECORD, &node.public_key) else {
        return Ok(false);
    };
    let file = export::open(&sealed, wallet)?.ok();
    let Some(file) = file.filter(|file| file.wireguard_public_key.to_string() == node.public_key) else {
        return Ok(false);
    };
    export::keep(&file, Some(environment))?;
    output.progress(&format!("saved the recovery file of {}", file.node_id));
    Ok(true)
}

/// The enrolled nodes. Migrations only append columns, so these positions hold for every release.
fn nodes(dump: &Dump) -> Vec<NodeCopy> {
    let node = |row: &Vec<Option<Cell>>| {
        let [id, _, key, ip, _, _, Some(_confirmed), _, role, ..] = &row[..] else { return None };
        let mut node = NodeCopy::default();
        (node.node_id, node.public_key, node.public_ip) =
            (cell(id)?.into(), cell(key)?.into(), cell(ip)?.into());
        node.copy = record(dump, RECOVERY_COPY_RECORD, &node.public_key);
        (cell(role)? == "agent").then_some(node)
    };
    dump.tables.get("wireguard_peers").into_iter().flatten().filter_map(node).collect()
}

fn record<T: DeserializeOwned>(dump: &Dump, prefix: &str, public_key: &str) -> Option<T> {
    serde_json::from_str(setting(dump, &format!("{prefix}{public_key}"))?).ok()
}

pub(super) fn setting<'a>(dump: &'a Dump, name: &str) -> Option<&'a str> {
    let mut rows = dump.tables.get("settings")?.iter();
    cell(rows.find(|row| row.first().and_then(cell) == Some(name))?.get(1)?)
}

pub(super) fn cell(cell: &Option<Cell>) -> Option<&str> {
    if let Some(Cell::Text(text)) = cell { Some(text.expose()) } else { None }
}

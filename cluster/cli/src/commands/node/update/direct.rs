//! `orama node update --at`: boots the release that a node has ready, without a gateway. Fetching it has overwritten the
//! rollback target, so this is the only way out of a release that breaks the gateways.

use std::cell::OnceCell;
use std::path::Path;

use orama_protocol::update::{UpdateOrder, UpdateRequest, UpdateState};
use serde_json::json;

use super::words;
use crate::clients::agent::{NodeAgent, TunnelMode, failure};
use crate::clients::node_file;
use crate::commands::node::signed::Direct;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::text;

pub fn apply(path: &Path, wallet: &WalletArgs, output: &Output) -> Result<(), Failure> {
    let file = node_file::read_path(path)?;
    let agent = NodeAgent::of(&file, TunnelMode::Auto)?;
    let (id, doing) = (&file.node_id, format!("cannot update {}", file.node_id));
    let update = agent.status().map_err(|error| failure(error, &doing))?.os_update;
    let ready = update.as_ref().filter(|update| update.state == UpdateState::Ready);
    let Some(release) = ready.and_then(|update| update.target.as_ref()) else {
        let state = update.as_ref().map_or_else(|| words::UNREPORTED.to_owned(), words::line);
        return Err(Failure::new(Exit::Failed, format!("{doing}: no release is ready ({state})"))
            .next("publish a fixed release and repeat this; an unhealthy node checks every five minutes"));
    };
    let request =
        UpdateRequest { order: UpdateOrder::Apply, version: Some(release.version.clone()), signature: None };
    let opened = OnceCell::new();
    let wallet = || Wallet::find_once(wallet, &opened);
    let node = Direct { agent: &agent, file: &file, wallet: &wallet };
    let answer = node.as_owner("/v1/agent/update", output, |path| agent.post(path, &request))?;
    answer.map_err(|error| failure(error, &doing))?;
    let version = text::printable(&release.version, 32);
    output
        .answer(&json!({ "node": id, "version": version }), &format!("{id} reboots into release {version}"));
    Ok(())
}

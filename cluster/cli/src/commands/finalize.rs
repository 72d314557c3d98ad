//! `orama release finalize`: the owner ends the soak period of the release that every node runs. The gateway does the
//! rest; this command waits for it.

use std::time::Duration;

use clap::Args;
use orama_protocol::finalize::{Finalization, Finalize, NodeRelease};
use orama_protocol::statement::ClusterStatements;

use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::{self, Connection};
use crate::shared::consent::Consent;
use crate::shared::statement;
use crate::shared::wallet::WalletArgs;
use crate::wait::Wait;
use crate::{suggest, text};

const WAIT: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct FinalizeArgs {
    /// Refuse unless the nodes run this version.
    #[arg(value_name = "VERSION")]
    release: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(args: &FinalizeArgs, output: &Output) -> Result<(), Failure> {
    let gateway = Connection::of_this_run().ok_or_else(connection::no_gateway)?.with_key()?;
    let mut state = statement::state(&gateway)?;
    let release = common_release(&state, args.release.as_deref()).map_err(|why| {
        Failure::new(Exit::Failed, format!("cannot finalize the release: {}", text::printable(&why, 400)))
            .next("every node must be up, run that release and be past its trial; see `orama node update`")
    })?;
    if !is_final(&state) {
        let shown = text::printable(&release, 64);
        args.consent
            .ask(&format!("release {shown} becomes permanent: no node can roll back to an older one"))?;
        statement::submit(&gateway, &Finalize { release: release.clone() }, &args.wallet, output)?;
        let mut wait = Wait::up_to(WAIT).every(LOOK_EVERY);
        while !is_final(&state) && wait.again("waiting for the nodes to disarm their older slots") {
            state = statement::state(&gateway)?;
        }
    }
    if !is_final(&state) {
        let why = state.finalization.and_then(|it| it.waiting).unwrap_or_else(|| "timed out".into());
        let what = format!("the release is not finalized yet: {}", text::printable(&why, 400));
        return Err(Failure::new(Exit::Unfinished, what)
            .next(format!("the gateway keeps trying; check with `{}`", suggest::command(&["status"]))));
    }
    let done = Finalization { version: Some(release), finalized: true, waiting: None };
    output.answer(&serde_json::json!(done), &text::printable(&done.to_string(), 400));
    Ok(())
}

fn is_final(state: &ClusterStatements) -> bool {
    let finalized = |release: &NodeRelease| release.finalized;
    state.silent.is_empty() && state.nodes.values().all(|node| node.release.as_ref().is_some_and(finalized))
}

fn common_release(state: &ClusterStatements, expected: Option<&str>) -> Result<String, String> {
    if let Some((id, why)) = state.silent.iter().next() {
        return Err(format!("{id}: {why}"));
    }
    let mut common = expected;
    for (id, node) in &state.nodes {
        let release = node.release.as_ref().ok_or_else(|| format!("{id} cannot read its boot entries"))?;
        let common = *common.get_or_insert(&release.version);
        if release.version != common {
            return Err(format!("{id} runs {}, not {common}", release.version));
        }
        if release.on_trial {
            return Err(format!("it is still on trial on {id}"));
        }
    }
    common
        .filter(|_| !state.nodes.is_empty())
        .map(str::to_owned)
        .ok_or_else(|| "the cluster has no nodes".into())
}

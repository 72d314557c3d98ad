//! `orama node unseal`: frees a node's header from a TPM that no longer unseals it. Works on a file, as the node is offline.

use std::path::PathBuf;

use clap::Args;
use orama_volume::LuksVolume;

use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::wallet::{Wallet, WalletArgs};

#[derive(Args)]
pub struct UnsealArgs {
    /// The node's data partition, or a copy of its first 4 MiB; it is changed in place.
    header: PathBuf,
    /// Any recovery file of the same owner; only if the wallet cannot decrypt and this machine lacks its sealing key.
    #[arg(long, value_name = "FILE")]
    recovery: Option<PathBuf>,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(args: &UnsealArgs, output: &Output) -> Result<(), Failure> {
    let failed = |error| Failure::because(Exit::Failed, &error);
    // `LuksVolume` starts cryptsetup with `/` as its working directory, where a relative path would not be found.
    let header = std::path::absolute(&args.header).map_err(|error| {
        Failure::new(Exit::Failed, format!("cannot find {}: {error}", args.header.display()))
            .next("give its absolute path")
    })?;
    let volume = LuksVolume::new(header, PathBuf::new());
    let sealed = volume.state_key_for_owner().map_err(failed)?;
    let wallet = Wallet::find(&args.wallet)?;
    let file = args.recovery.as_deref().map(crate::clients::node_file::read_path).transpose()?;
    if let Some(kept) = file.and_then(|file| file.recovery) {
        // Opening it stores the attached sealing key on this machine.
        wallet.open_key(&kept.sealed_key)?;
    }
    let node_id = volume.unseal(wallet.open_key(&sealed)?).map_err(failed)?;
    let json = serde_json::json!({ "status": "unsealed", "node_id": node_id });
    output.answer(
        &json,
        &format!("{node_id} can now boot from {} without its former TPM", args.header.display()),
    );
    Ok(())
}

//! `orama unpack`: decrypts a bundle or a registry backup into a folder.

use std::path::PathBuf;

use clap::Args;

use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::archive::{self, FileKind};
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::suggest;

#[derive(Args)]
pub struct UnpackArgs {
    /// A file written by `orama bundle` or `orama cluster backup`.
    file: PathBuf,
    /// The folder to create.
    #[arg(long, value_name = "DIR")]
    into: PathBuf,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(UnpackArgs { file, into, wallet }: &UnpackArgs, output: &Output) -> Result<(), Failure> {
    if archive::kind_of(file) == Some(FileKind::Tar) {
        let file = suggest::operand(file);
        let [restore, export] =
            ["restore", "export-recovery"].map(|verb| suggest::command(&["backup", verb, "--file", &file]));
        let what = format!("cannot unpack {file}: it is a tar file, not a registry backup or a bundle");
        return Err(Failure::new(Exit::Usage, what).next(format!(
            "if it is a backup of services, restore it with `{restore}`, or take its recovery files with `{export}`"
        )));
    }
    let files = archive::open(&archive::read(file)?, &Wallet::find(wallet)?)?;
    archive::write_all(&files, into)?;
    output.answer(
        &serde_json::json!({ "files": files.keys().collect::<Vec<_>>() }),
        &format!("unpacked {} files into {}", files.len(), into.display()),
    );
    Ok(())
}

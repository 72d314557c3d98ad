//! Encrypted archives (backups and bundles) on the operator's disk, and `orama unpack`.

use std::path::{Path, PathBuf};

use clap::Args;
use orama_wallet::archive::{self, Files};
use orama_wallet::sealing::Recipient;

use crate::failure::{Exit, Failure};
use crate::local::write_private;
use crate::output::Output;
use crate::wallet::{Wallet, WalletArgs};

/// All logs of 250 nodes, in hex.
const LIMIT_BYTES: u64 = 1 << 30;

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

pub fn unpack(UnpackArgs { file, into, wallet }: &UnpackArgs, output: &Output) -> Result<(), Failure> {
    let files = open(&read(file)?, &Wallet::find(wallet)?)?;
    write_all(&files, into)?;
    output.answer(
        &serde_json::json!({ "files": files.keys().collect::<Vec<_>>() }),
        &format!("unpacked {} files into {}", files.len(), into.display()),
    );
    Ok(())
}

/// The requested path, or a name with the time in it. Refuses a path that exists.
pub fn new_path(asked: Option<&PathBuf>, kind: &str) -> Result<PathBuf, Failure> {
    let path = asked.cloned().unwrap_or_else(|| {
        format!("orama-{}.{kind}", jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S")).into()
    });
    if path.exists() {
        return Err(Failure::new(Exit::Usage, format!("cannot create {}: it exists", path.display()))
            .next("choose another name"));
    }
    // A refusal would stop a scheduled backup that has always had this name.
    if let Err(why) = orama_files::check_output_name(&path, &[kind]) {
        let text = format!(
            "{}: {why}; it is written here under that name, in the command's own format",
            path.display()
        );
        Output::new(crate::output::wants_json()).warning(&text);
    }
    Ok(path)
}

pub fn seal(to: &Recipient, files: &Files) -> Result<String, Failure> {
    archive::seal_to(to, files).map_err(|error| Failure::because(Exit::Failed, &error))
}

pub fn read(path: &Path) -> Result<String, Failure> {
    let text = orama_files::read_text(path, LIMIT_BYTES);
    text.map_err(|error| Failure::new(Exit::Usage, format!("cannot read {}: {error}", path.display())))
}

pub fn open(text: &str, wallet: &Wallet) -> Result<Files, Failure> {
    let failed = |error| {
        Failure::new(Exit::Failed, format!("cannot open the archive: {error}")).next("try another copy")
    };
    archive::open(text, &*wallet.open_key(archive::sealed_key(text).map_err(failed)?)?).map_err(failed)
}

pub fn write_all(files: &Files, into: &PathBuf) -> Result<(), Failure> {
    let folder = new_path(Some(into), "")?;
    files.iter().try_for_each(|(path, text)| write_private(&folder.join(path), text.as_bytes()))
}

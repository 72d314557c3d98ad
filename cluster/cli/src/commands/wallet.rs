//! `orama wallet`: shows the wallet's address, or creates a key in a keystore file that other wallets can import.

use std::io;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};
use zeroize::Zeroizing;

use crate::failure::{Exit, Failure};
use crate::local::path_variable;
use crate::output::Output;
use crate::shared::wallet::{Wallet, WalletArgs, default_keystore, password};
use crate::suggest;

/// A shorter password gets a warning: whoever has the file can guess it offline.
const ADVISED_CHARS: usize = 12;

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct WalletCommand {
    #[command(flatten)]
    wallet: WalletArgs,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Subcommand)]
enum Action {
    /// Creates a wallet in a password-protected keystore file, and prints its address. Never overwrites a file.
    New(NewArgs),
}

#[derive(Args)]
struct NewArgs {
    /// The keystore to create [default: ~/.config/orama/wallet.json].
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// File with the new password, `-` for stdin; without it, the CLI prompts twice [env: ORAMA_PASSWORD_FILE].
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

pub fn run(command: &WalletCommand, output: &Output) -> Result<(), Failure> {
    if let Some(Action::New(args)) = &command.action {
        return create(args, &command.wallet, output);
    }
    command.wallet.announce(output);
    let key = Wallet::find(&command.wallet)?.public_key()?;
    let json = serde_json::json!({ "address": key.address().to_string(), "public_key": key.to_string() });
    output.answer(&json, &format!("address     {}\npublic key  {key}", key.address()));
    Ok(())
}

/// `current` has no flags, and so finds the wallet that the next command would use.
fn create(args: &NewArgs, current: &WalletArgs, output: &Output) -> Result<(), Failure> {
    let path = args.file.clone().map_or_else(default_keystore, Ok)?;
    let operand = suggest::operand(&path);
    let failed = |error: io::Error| {
        let what = format!("cannot create the wallet {}", path.display());
        if error.kind() != io::ErrorKind::AlreadyExists {
            return Failure::new(Exit::Usage, format!("{what}: {error}"))
                .next("name a file in a writable folder, on a disk that is not full");
        }
        // What a power cut can leave on a FAT drive.
        if path.symlink_metadata().is_ok_and(|found| found.is_file() && found.len() == 0) {
            return Failure::new(Exit::Usage, format!("{what}: an empty file has that name"))
                .next(format!("remove it with `rm {}`, and try again", suggest::quote(&operand)));
        }
        let show = suggest::local_command(&["wallet", "--keystore", &operand]);
        Failure::new(Exit::Usage, format!("{what}: the file exists, and is never overwritten"))
            .next(format!("`{show}` prints its address; for a second wallet, run `orama wallet new FILE`"))
    };
    // Before the password is typed. The write checks it again.
    if path.symlink_metadata().is_ok() {
        return Err(failed(io::ErrorKind::AlreadyExists.into()));
    }
    let password = new_password(args, output)?;
    let key = SecretKey::generate().map_err(|error| Failure::because(Exit::Failed, &error))?;
    let text = Keystore::write(&key, password.as_bytes(), Cost::Standard)
        .map_err(|error| Failure::because(Exit::Failed, &error))?;
    path.parent().map_or(Ok(()), |folder| orama_files::create_directory(folder, 0o700)).map_err(failed)?;
    orama_files::create(&path, (text + "\n").as_bytes(), 0o600).map_err(failed)?;

    let (public, file) = (key.public_key(), path.display().to_string());
    let json = serde_json::json!({
        "address": public.address().to_string(), "public_key": public.to_string(), "file": file,
    });
    output.answer(
        &json,
        &format!("address     {}\npublic key  {public}\nkeystore    {file}", public.address()),
    );
    output.progress(
        "Copy the keystore to an offline drive now, and keep its password in another place. Whoever has both controls \
         your clusters; if you lose either, nobody can restore it.",
    );
    if !current.chooses_keystore(&path) {
        let flag = format!("--keystore {}", suggest::quote(&operand));
        output.progress(&format!("To use this wallet, add `{flag}`; genesis and login then remember it."));
    }
    Ok(())
}

fn new_password(args: &NewArgs, output: &Output) -> Result<Zeroizing<String>, Failure> {
    let refused = |why: &str| Failure::new(Exit::Usage, format!("cannot create a wallet: {why}"));
    let file = args.password_file.clone().or_else(|| path_variable("ORAMA_PASSWORD_FILE"));
    // That of a development cluster is public, and is deleted with it.
    if file != args.password_file && path_variable("ORAMA_KEYSTORE").is_some() {
        return Err(refused("ORAMA_PASSWORD_FILE has the password of another wallet")
            .next("run `unset ORAMA_KEYSTORE ORAMA_PASSWORD_FILE`, or give --password-file FILE"));
    }
    let password = password::read("password", file.as_deref(), "new password")?;
    if password.trim().is_empty() || password.contains(char::is_control) {
        return Err(
            refused("the password is empty, or not one line of text").next("use six or more random words")
        );
    }
    if file.is_none() && password::read("password", None, "the same again")? != password {
        return Err(refused("the two passwords differ").next("try again"));
    }
    if password.chars().count() < ADVISED_CHARS {
        output.warning("the password is short: whoever gets the keystore can guess it");
    }
    Ok(password)
}

//! `orama owner`: who owns the cluster, and signing for it on another machine.

mod change;

use std::path::Path;

use clap::{Args, Subcommand};
use orama_protocol::statement::STATEMENT_LIMIT_BYTES;
use orama_wallet::Address;
use orama_wallet::owner::{Holder, KIND, Owner};
use orama_wallet::sealing::Recipient;
use serde_json::json;

use self::change::ChangeArgs;
use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::{Output, stderr_line};
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::statement;
use crate::shared::wallet::{SealingKey, Wallet, WalletArgs};
use crate::{bounded, text};

#[derive(Subcommand)]
pub enum OwnerCommand {
    /// Shows the owner's wallets, how many must sign, and which nodes have yet to learn of them.
    Show,
    /// Prints the key with which your wallet can be added to an owner, after testing that it decrypts; needs no cluster.
    Key(WalletArgs),
    /// Adds wallets to the owner.
    Add {
        /// What `orama owner key` prints for the new wallet.
        #[arg(value_name = "KEY", required = true)]
        holders: Vec<Holder>,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Removes a wallet from the owner.
    Remove {
        /// The wallet to remove.
        address: Address,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Replaces one of the owner's wallets, such as a lost one.
    Replace {
        /// The wallet to remove.
        address: Address,
        /// What `orama owner key` prints for the new wallet.
        #[arg(value_name = "KEY")]
        holder: Holder,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Changes how many of the owner's wallets must sign.
    Set(ChangeArgs),
    /// Shows and signs a text for a command that is waiting on another machine; needs no cluster.
    Sign(SignArgs),
}

#[derive(Args)]
pub struct SignArgs {
    /// The text in hex, as the waiting command prints it; `-` reads it from stdin.
    #[arg(value_name = "HEX")]
    hex: String,
    /// Sign the summary of a text of over 1,024 bytes; use it if the waiting command does.
    #[arg(long)]
    summary: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(command: OwnerCommand, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let (args, removed, added) = match command {
        OwnerCommand::Show => return show(&connection.with_key()?, output),
        OwnerCommand::Key(wallet) => {
            wallet.announce(output);
            let holder = holder(&Wallet::find(&wallet)?, None, output)?;
            output
                .answer(&json!({ "address": holder.wallet, "key": holder.to_string() }), &holder.to_string());
            return Ok(());
        }
        OwnerCommand::Sign(args) => return sign(&args, output),
        OwnerCommand::Add { holders, change } => (change, None, holders),
        OwnerCommand::Remove { address, change } => (change, Some(address), Vec::new()),
        OwnerCommand::Replace { address, holder, change } => (change, Some(address), vec![holder]),
        OwnerCommand::Set(change) => (change, None, Vec::new()),
    };
    change::run(&args, (removed, &added), &connection.with_key()?, output)
}

fn holder(wallet: &Wallet, expected: Option<&Address>, output: &Output) -> Result<Holder, Failure> {
    let proven = SealingKey::prove(wallet, expected, output)?;
    let seal_to = match proven.recipient() {
        Recipient::Wallet(key) => *key,
        Recipient::Passphrase(key) => key.public_key(),
    };
    Ok(Holder { wallet: proven.owner(), seal_to })
}

fn no_owner() -> Failure {
    Failure::new(Exit::Failed, "this cluster has no owner: its nodes trust their gateway")
        .next("manage its API keys instead; see `orama operator --help`")
}

fn show(gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let state = statement::state(gateway)?;
    let owner = statement::owner_of(&state)?.ok_or_else(no_owner)?;
    let receipts = state.latest(KIND).map(|latest| state.delivery(latest).nodes).unwrap_or_default();
    report(
        &owner,
        receipts.into_iter().filter(|(_, receipt)| !receipt.has).map(|(id, _)| id).collect(),
        output,
    );
    Ok(())
}

/// `behind` are the nodes that have not confirmed the last succession.
fn report(owner: &Owner, behind: Vec<String>, output: &Output) {
    let (threshold, wallets, former) = (owner.threshold(), owner.wallets(), owner.former());
    let mut lines = vec![format!("{threshold} of {} wallets must sign", wallets.len())];
    lines.extend(wallets.iter().map(|wallet| format!("wallet   {wallet}")));
    lines.extend(former.iter().map(|wallet| format!("former   {wallet}")));
    lines.extend(behind.iter().map(|id| {
        format!("waiting  {} obeys an earlier owner until it is reachable", text::printable(id, 64))
    }));
    let json = json!({
        "threshold": threshold, "wallets": wallets, "former": former, "founder": owner.founder(),
        "successions": owner.number(), "behind": behind,
    });
    output.answer(&json, &lines.join("\n"));
}

fn sign(args: &SignArgs, output: &Output) -> Result<(), Failure> {
    let hex = match args.hex.as_str() {
        "-" => bounded::read_secret_or_stdin(Path::new("-"), STATEMENT_LIMIT_BYTES as u64)
            .map_err(|error| Failure::new(Exit::Usage, format!("cannot read the text from stdin: {error}")))?
            .to_string(),
        hex => hex.to_owned(),
    };
    let text = decode(&hex).ok_or_else(|| {
        Failure::new(Exit::Usage, "cannot sign: this is not the hex of a text that an owner signs")
            .next("copy all of it again from the waiting command")
    })?;
    stderr_line(&if output.json() {
        json!({ "text": text }).to_string()
    } else {
        format!("{}\n", text::printable_lines(&text))
    });
    args.consent.ask_locally("your wallet approves the text above")?;
    let text = orama_wallet::summary(&text).filter(|_| args.summary).unwrap_or(text);
    let signature = Wallet::find(&args.wallet)?.sign(&text)?;
    output.answer(&json!({ "signature": signature }), &signature.to_string());
    Ok(())
}

/// A mail may have wrapped or quoted the lines. Only our own texts are signed, so that nobody gets a sign-in or a
/// release's signature this way.
fn decode(hex: &str) -> Option<String> {
    let digits: String = hex.chars().filter(|c| !c.is_whitespace() && *c != '>').collect();
    let digits = digits.to_ascii_lowercase();
    let bytes = base16ct::lower::decode_vec(digits.strip_prefix("0x").unwrap_or(&digits)).ok()?;
    String::from_utf8(bytes).ok().filter(|text| text.starts_with("OramaOS "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_texts_are_signed_however_their_hex_was_copied() {
        let hex = base16ct::lower::encode_string(b"OramaOS order 1\npower off");
        for copy in
            [format!("0x{hex}"), hex.to_uppercase(), format!("> 0X{}\r\n> {}\r\n", &hex[..9], &hex[9..])]
        {
            assert_eq!(decode(&copy).as_deref(), Some("OramaOS order 1\npower off"), "{copy}");
        }
        for other in [&hex[1..], &hex[2..], "", "0xzz"] {
            assert_eq!(decode(other), None, "{other}");
        }
    }
}

//! `orama bundle`: collects data for diagnosis. It requests only what the role `read` may see, which holds no secret.

use std::path::PathBuf;

use clap::Args;
use orama_protocol::audit::AUDIT_PATH;
use orama_wallet::PublicKey;
use orama_wallet::archive::Files;
use orama_wallet::sealing::Recipient;

use crate::clients::gateway::Gateway;
use crate::commands::node::logs::Logs;
use crate::commands::node::several::Nodes;
use crate::failure::Failure;
use crate::local::write_private;
use crate::output::Output;
use crate::shared::archive;
use crate::shared::wallet::{SealingKey, Wallet, WalletArgs};
use crate::{suggest, text};

#[derive(Args)]
pub struct BundleArgs {
    #[command(flatten)]
    nodes: Nodes,
    /// The file to create [default: orama-TIME.bundle].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Encrypt to another wallet, given by the public key that `orama wallet` prints.
    #[arg(long, value_name = "KEY")]
    to: Option<PublicKey>,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(args: &BundleArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let path = archive::new_path(args.output.as_ref(), "bundle")?;
    let to = match args.to {
        Some(key) => Recipient::Wallet(key),
        None => SealingKey::prove(&Wallet::find(&args.wallet)?, None, output)?.recipient().clone(),
    };
    let (silent, nodes): (Vec<_>, Vec<_>) =
        args.nodes.reports(gateway)?.into_iter().partition(|node| !node.reachable);
    let mut missing: Vec<String> =
        silent.iter().map(|node| format!("{} is unreachable", plain(&node.node_id))).collect();
    let of_fleet = [
        ("report.json", "/v1/fleet/report"),
        ("metrics.txt", "/v1/fleet/metrics"),
        ("audit.json", AUDIT_PATH),
    ];
    let mut wanted = Vec::from(of_fleet.map(|(name, path)| (name.to_owned(), path.to_owned())));
    for id in nodes.iter().map(|node| plain(&node.node_id)) {
        let of_node = [
            ("status.json", "status?"),
            ("refusals.json", "refusals?"),
            ("metrics.txt", "metrics?"),
            ("logs/", "logs?lines=1000&timestamps=true&"),
        ];
        wanted.extend(
            of_node.map(|(name, path)| (format!("{id}/{name}"), format!("/v1/node/{path}node_id={id}"))),
        );
    }
    let mut files = Files::new();
    for (done, (name, path)) in wanted.iter().enumerate() {
        output.bar(done, wanted.len(), "parts");
        match fetch(name, path, gateway) {
            Ok(texts) => files
                .extend(texts.into_iter().map(|(name, text)| (name, text::printable_lines(&text).into()))),
            Err(failure) => missing.push(failure.what().into()),
        }
    }
    missing.iter().for_each(|why| output.progress(why));
    files.insert("missing.txt".into(), missing.join("\n").into());
    write_private(&path, archive::seal(&to, &files)?.as_bytes())?;
    let path = path.display().to_string();
    let said = format!(
        "encrypted {} files to {}; `{}` opens them",
        files.len(),
        to.owner(),
        suggest::local_command(&["unpack", &path, "--into", &format!("{path}.d")])
    );
    output.answer(&serde_json::json!({ "file": path, "missing": missing }), &said);
    Ok(())
}

fn fetch(name: &str, path: &str, gateway: &Gateway) -> Result<Vec<(String, String)>, Failure> {
    let doing = format!("cannot get {name}");
    if name.ends_with('/') {
        let logs = gateway.read::<Logs>(path, &doing)?.into_iter();
        return Ok(logs.map(|(service, text)| (format!("{name}{}.log", plain(&service)), text)).collect());
    }
    let body = gateway.get(path).map_err(|error| error.into_failure(&doing))?;
    let json = serde_json::from_slice::<serde_json::Value>(&body);
    Ok(vec![(
        name.into(),
        json.map_or_else(|_| String::from_utf8_lossy(&body).into(), |json| format!("{json:#}\n")),
    )])
}

/// Makes an untrusted name safe as part of a path.
fn plain(name: &str) -> String {
    format!("{name:.64}").replace(|c: char| !c.is_ascii_alphanumeric() && !".-".contains(c), "_")
}

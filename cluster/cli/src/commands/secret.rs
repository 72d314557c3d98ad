//! `orama secret`: prints the secret that clients of a service authenticate with.

use std::collections::BTreeSet;

use clap::Args;
use orama_protocol::agent::Status;
use orama_protocol::gateway::{SECRET_PATH, SecretRequest, ServiceSecret};
use zeroize::Zeroizing;

use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::fleet;
use crate::suggest;
use crate::text::printable;

#[derive(Args)]
pub struct SecretArgs {
    /// The service.
    name: String,
    /// Accept a name that no node has as a service: one used only in `secret_of`, or not yet deployed.
    #[arg(long)]
    force: bool,
    /// Print the secret as it was in this secret epoch, before later rotations. A cluster begins in epoch 0.
    #[arg(long, value_name = "N")]
    epoch: Option<u64>,
}

pub fn run(args: &SecretArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let name = &args.name;
    let doing = format!("cannot get the secret of {name}");
    let failed = |error: CallError| error.into_failure(&doing);
    let path = args.epoch.map_or(SECRET_PATH.into(), |epoch| format!("{SECRET_PATH}?epoch={epoch}"));
    let body = gateway.post(&path, &SecretRequest { service: name.clone() });
    let body = Zeroizing::new(body.map_err(failed)?);
    let ServiceSecret { secret } = gateway::decode(SECRET_PATH, &body).map_err(failed)?;
    // The gateway derives a secret from any name, so a typo would yield a password that opens nothing.
    if !args.force {
        let known = services(gateway);
        if known.is_empty() {
            output.warning(&format!("cannot check that {name} is a service: no node lists its services"));
        } else if !known.contains(name) {
            let known = printable(&Vec::from_iter(known).join(", "), 600);
            let epoch = args.epoch.map(|epoch| format!(" --epoch {epoch}")).unwrap_or_default();
            let forced = suggest::command(&["secret", name, "--force"]) + &epoch;
            return Err(Failure::new(Exit::NotFound, format!("{doing}: no node has such a service"))
                .next(format!("use one of {known}; if the name is right, run `{forced}`")));
        }
    }
    output.pass(&body, || secret.expose().to_owned());
    Ok(())
}

/// Profiles ship with the image, so one response per version is enough.
fn services(gateway: &Gateway) -> BTreeSet<String> {
    let (mut services, mut versions) = (BTreeSet::new(), BTreeSet::new());
    let Ok((_, report)) = fleet::fetch(gateway) else { return services };
    for node in fleet::nodes(&report).filter(|node| node.reachable && !node.worker) {
        let path = format!("/v1/node/status?node_id={}", node.node_id);
        if !versions.contains(&node.version)
            && let Ok(status) = gateway.read::<Status>(&path, "")
            && !status.services.is_empty()
        {
            versions.insert(&node.version);
            services.extend(status.services.into_keys());
        }
    }
    services
}

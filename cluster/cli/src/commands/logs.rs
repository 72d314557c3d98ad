//! `orama logs`: the log of one service from all its instances. It only finds the nodes; `node::logs` reads and prints.

use clap::Args;

use crate::clients::gateway::Gateway;
use crate::commands::config::declarations;
use crate::commands::config::placement::{Placed, Placement};
use crate::commands::config::services::holders;
use crate::commands::node::logs::{self, LogOptions};
use crate::commands::node::service_name;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::selection::Node;
use crate::text::printable;

#[derive(Args)]
pub struct LogsArgs {
    /// The application, or any other service.
    #[arg(value_name = "NAME", value_parser = service_name)]
    service: String,
    #[command(flatten)]
    options: LogOptions,
}

pub fn run(args: &LogsArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let LogsArgs { service, options } = args;
    let placement = Placement::read(gateway)?;
    let listing = holders(&placement.state, service);
    if listing.is_empty() && !declarations::of(&placement.document)?.contains_key(service) {
        return Err(Failure::new(Exit::NotFound, format!("cannot find the service {service}"))
            .next("`orama ps` lists the applications, and `orama service status` all services"));
    }

    let mut nodes = Vec::new();
    let mut missing = Vec::new();
    for (id, placed) in placement.of(service) {
        match placed {
            // The gateway has just waited for this node. Only a follower has the time to wait for its return.
            Placed::Unknown(why) if !options.follow => missing.push(format!("{id}: {why}")),
            Placed::Unknown(_) | Placed::Reported(_) => nodes.push(Node::named(id)),
        }
    }
    if nodes.is_empty() && missing.is_empty() {
        output.warning(&format!("no node runs {service}; these are the lines that the nodes still have"));
        nodes.extend(listing.iter().map(|(id, _)| Node::named(id)));
    }

    // JSON has one record for each line, whatever the number of instances.
    let records = Output::json_lines();
    let output = if output.json() { &records } else { output };
    if !nodes.is_empty() {
        logs::show(&nodes, Some(service), options, gateway, output)?;
    }
    if missing.is_empty() {
        return Ok(());
    }
    let what = format!("cannot get all lines of {service}: {}", missing.join("; "));
    Err(Failure::new(Exit::Failed, printable(&what, 1000)).next("see `orama status`"))
}

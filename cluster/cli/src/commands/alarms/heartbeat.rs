//! `orama alarms heartbeat`: the URL that the leading gateway calls every minute.

use std::path::PathBuf;

use clap::Subcommand;
use orama_protocol::alarms::{HEARTBEAT_PATH, HeartbeatStatus, NewHeartbeat};

use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::Failure;
use crate::output::{Output, on_this_cluster};
use crate::shared::consent::Consent;
use crate::text::printable;

#[derive(Subcommand)]
pub enum HeartbeatCommand {
    /// Posts to a URL every minute, unless half of the nodes are unhealthy or a problem has reached no alarm target.
    Set {
        /// File with the URL, which is secret; `-` reads it from stdin.
        #[arg(long, value_name = "FILE")]
        url_file: PathBuf,
    },
    /// Shows where the heartbeat goes, when it was last sent, and why it is withheld.
    Show,
    /// Stops sending the heartbeat.
    Remove {
        #[command(flatten)]
        consent: Consent,
    },
}

pub fn run(command: HeartbeatCommand, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let (failed, answer) = match command {
        HeartbeatCommand::Set { url_file } => {
            let heartbeat = NewHeartbeat { url: super::read_url(&url_file)? };
            ("cannot set the heartbeat URL", gateway.post(HEARTBEAT_PATH, &heartbeat))
        }
        HeartbeatCommand::Show => ("cannot get the state of the heartbeat", gateway.get(HEARTBEAT_PATH)),
        HeartbeatCommand::Remove { consent } => {
            consent.ask("no more heartbeats will be sent, so the dead man's switch will alert")?;
            let path = format!("{HEARTBEAT_PATH}/remove");
            ("cannot remove the heartbeat URL", gateway.post(&path, &serde_json::json!({})))
        }
    };
    let failed = |error: CallError| error.into_failure(failed);
    let body = answer.map_err(failed)?;
    let status: HeartbeatStatus = gateway::decode(HEARTBEAT_PATH, &body).map_err(failed)?;
    output.pass(&body, || on_this_cluster(&render(&status)));
    Ok(())
}

fn render(HeartbeatStatus { host, last_sent, problem }: &HeartbeatStatus) -> String {
    let Some(host) = host else {
        return "no heartbeat is sent; set a URL with `orama alarms heartbeat set --url-file FILE`".into();
    };
    let state = match (last_sent, problem) {
        (_, Some(problem)) => format!("the last one was {}", printable(problem, 1000)),
        (Some(at), None) => format!("the last one was sent at {}", printable(at, 32)),
        (None, None) => "`orama alarms heartbeat show` will show whether it arrives".into(),
    };
    format!("the heartbeat goes to {}; {state}", printable(host, 100))
}

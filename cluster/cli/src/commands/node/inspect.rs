//! `orama node inspect`: a node's kernel log, processes, disk use or sockets.

use clap::{Args, ValueEnum};
use orama_protocol::diagnosis::{Diagnosis, NODE_DIAGNOSIS_PATH, Topic};

use super::several::Nodes;
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::selection::Node;
use crate::text;

/// Longest text of the node's that is shown, characters.
pub const TEXT_CHARS: usize = 500;

#[derive(Args)]
pub struct InspectArgs {
    /// What to show.
    what: What,
    #[command(flatten)]
    nodes: Nodes,
}

#[derive(Clone, Copy, ValueEnum)]
enum What {
    /// The last 1000 kernel messages.
    #[value(alias = "dmesg")]
    Kernel,
    /// Processes with their memory and CPU time, without command lines.
    #[value(alias = "ps")]
    Processes,
    /// Space and inodes used on the data volume, in total and by each service.
    #[value(alias = "disk")]
    Disks,
    /// Listening sockets and connections, without addresses outside the mesh.
    Sockets,
}

pub fn run(args: &InspectArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let topic = match args.what {
        What::Kernel => Topic::Kernel,
        What::Processes => Topic::Processes,
        What::Disks => Topic::Disks,
        What::Sockets => Topic::Sockets,
    };
    let table = |diagnosis: &Diagnosis| {
        let (titles, mut rows) = diagnosis.table(topic);
        rows.iter_mut().flatten().for_each(|cell| *cell = text::printable(cell, TEXT_CHARS));
        text::table(titles, &rows)
    };
    each(&args.nodes, topic, gateway, output, table, |_, _| Ok(()))
}

/// Prints each node's diagnosis, then lets `judge` fail the command.
pub fn each(
    nodes: &Nodes,
    topic: Topic,
    gateway: &Gateway,
    output: &Output,
    render: impl Fn(&Diagnosis) -> String,
    judge: impl Fn(&Node, &Diagnosis) -> Result<(), Failure>,
) -> Result<(), Failure> {
    nodes.each(gateway, output, |node, several| {
        output.for_node(&node.name(), |output| {
            let diagnosis = fetch(node, topic, gateway)?;
            match several && !output.lines() {
                true => output.answer_line(
                    &serde_json::json!({ node.name(): diagnosis }),
                    &format!("==> {node} <==\n{}", render(&diagnosis)),
                ),
                false => output.answer(&serde_json::json!(diagnosis), &render(&diagnosis)),
            }
            for note in &diagnosis.notes {
                output.warning(&format!("{node}: {}", text::printable(note, TEXT_CHARS)));
            }
            judge(node, &diagnosis)
        })
    })
}

fn fetch(node: &Node, topic: Topic, gateway: &Gateway) -> Result<Diagnosis, Failure> {
    let doing = format!("cannot diagnose {node}");
    let path = format!("{NODE_DIAGNOSIS_PATH}?{}&topic={topic}", node.query());
    match gateway.get(&path).and_then(|body| gateway::decode(&path, &body)) {
        Ok(diagnosis) => Ok(diagnosis),
        // The node's own message ends with the next step.
        Err(CallError::Status { status: 409, error, .. }) => {
            Err(Failure::new(Exit::Failed, format!("{node}: {}", text::printable(&error, TEXT_CHARS))))
        }
        Err(error) => Err(error.into_failure(&doing)),
    }
}

//! `orama connect`: forwards a local port to a service, through the gateway. The gateway chooses a healthy node for each
//! connection, so a client follows a failover by connecting again. With `--node`, and for a service with unshared data,
//! every connection goes to the same node.

mod backlog;
mod carry;

use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use clap::Args;
use orama_protocol::services::{ConnectRequest, Connected};
use serde_json::json;

use self::carry::Tunnel;
use crate::clients::gateway::{CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::fleet;
use crate::shared::selection::{self, Node};
use crate::suggest;
use crate::text::printable;
use crate::wait::Wait;

/// How long a client's connection waits for a healthy instance, as during the service's election.
const FAILOVER_LIMIT: Duration = Duration::from_secs(15);
/// Only root can listen below it.
const FIRST_FREE_PORT: u16 = 1024;

/// The shipped services: the port for clients, and a request that changes nothing.
const CLIENTS: [(&str, u16, &str); 5] = [
    ("rqlite", 4001, "curl -u \"client:$(SECRET)\" 'http://127.0.0.1:PORT/db/query?q=SELECT+1'"),
    ("olric", 3320, "redis-cli -p PORT PING"),
    ("ipfs", 5001, "curl -X POST http://127.0.0.1:PORT/api/v0/id"),
    ("ipfs-cluster", 9094, "curl http://127.0.0.1:PORT/id"),
    ("coredns", 53, "dig +tcp -p PORT @127.0.0.1 node.orama.internal"),
];

#[derive(Args)]
pub struct ConnectArgs {
    /// The service, such as rqlite.
    service: String,
    /// The service's TCP port [default: its port for clients, or the first in its profile].
    #[arg(long)]
    port: Option<u16>,
    /// The port on 127.0.0.1; 0 takes any free one [default: the service's port].
    #[arg(long, value_name = "PORT")]
    listen: Option<u16>,
    /// Connect only to the node with this id, name or mesh address, for example to read its copy of the data.
    #[arg(long, value_name = "NODE", value_parser = selection::node_id)]
    node: Option<String>,
}

pub fn run(args: &ConnectArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let chosen = args.listen.map(|port| listen(args, port)).transpose()?;
    let known = CLIENTS.iter().find(|(name, ..)| *name == args.service);
    let mut request =
        ConnectRequest::new(args.service.clone(), args.port.or(known.map(|(_, port, _)| *port)));
    request.node_id = args.node.as_deref().map(|name| find_node(gateway, name)).transpose()?;
    let Connected { node_id, port, .. } = open_first(gateway, &request)?.close();
    let (listener, local) = match chosen {
        Some(chosen) => chosen,
        None => listen(args, if port < FIRST_FREE_PORT { 0 } else { port })?,
    };
    let client = known.filter(|(_, usual, _)| *usual == port).map_or("nc 127.0.0.1 PORT", |(.., it)| *it);
    let secret = suggest::command(&["secret", &args.service]);
    let client = client.replace("PORT", &local.to_string()).replace("SECRET", &secret);
    let (service, node_id, address) = (&args.service, printable(&node_id, 64), format!("127.0.0.1:{local}"));
    output.answer_line(
        &json!({ "service": service, "listen": address, "node_id": node_id, "port": port, "client": client }),
        &format!("{address} leads to {service}, now on {node_id}, until you press Ctrl-C. Try:\n  {client}"),
    );
    thread::scope(|scope| {
        let pause = Wait::up_to(Duration::MAX);
        for accepted in listener.incoming() {
            let Ok(stream) = accepted else {
                let _always = pause.again_quietly();
                continue;
            };
            let request = &request;
            scope.spawn(move || {
                if let Err(why) = forward(gateway, request, &stream) {
                    output.warning(&why);
                }
                // This also ends the thread that reads from it.
                let _or_closed = stream.shutdown(Shutdown::Both);
            });
        }
    });
    Ok(())
}

fn find_node(gateway: &Gateway, name: &str) -> Result<String, Failure> {
    let (_, report) = fleet::fetch(gateway).map_err(|error| error.into_failure("cannot list the nodes"))?;
    Ok(Node::named(name).find(&report)?.node_id.clone())
}

/// Opens a first connection, so that a refusal ends the command. A service that is restarting, as after its backup,
/// gets as long as it would for a later connection.
fn open_first(gateway: &Gateway, request: &ConnectRequest) -> Result<Tunnel, Failure> {
    let mut wait = Wait::up_to(FAILOVER_LIMIT);
    let step = format!("waiting for {} to accept connections", printable(&request.service, 64));
    loop {
        match Tunnel::open(gateway, request) {
            Err(CallError::Status { status: 503, .. }) if wait.again(&step) => {}
            opened => return opened.map_err(|error| refused(request, error)),
        }
    }
}

/// With the port that it got.
fn listen(args: &ConnectArgs, port: u16) -> Result<(TcpListener, u16), Failure> {
    let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    bound.and_then(|listener| listener.local_addr().map(|at| (listener, at.port()))).map_err(|error| {
        let remote = args.port.map(|port| port.to_string());
        let node = args.node.as_ref().map(ToString::to_string);
        let mut words = vec!["connect", args.service.as_str(), "--listen", "0"];
        words.extend(remote.iter().flat_map(|port| ["--port", port]));
        words.extend(node.iter().flat_map(|node| ["--node", node]));
        Failure::new(Exit::Usage, format!("cannot listen on 127.0.0.1:{port}: {error}"))
            .next(format!("take any free port with `{}`", suggest::command(&words)))
    })
}

fn refused(request: &ConnectRequest, error: CallError) -> Failure {
    let doing = format!("cannot connect to {}", printable(&request.service, 64));
    let CallError::Status { status, .. } = error else { return error.into_failure(&doing) };
    let placement = suggest::command(&["service", "status"]);
    let (exit, next) = match status {
        400 => (Exit::Usage, "correct the name, or --port".to_owned()),
        403 => (Exit::Unauthorized, "ask the cluster's owner for a credential with the role own".into()),
        404 => (Exit::NotFound, format!("see `{placement}`; connect needs a self-hosted cluster")),
        409 => (
            Exit::Usage,
            "add the port to [network] or `tcp_bind` in its profile, unless it is the cluster's own".into(),
        ),
        429 => (Exit::Failed, "close some connections, and try again".into()),
        _ => return error.into_failure(&doing),
    };
    error.with_next(&doing, exit, &next)
}

/// Returns when either end has closed the connection.
fn forward(gateway: &Gateway, request: &ConnectRequest, client: &TcpStream) -> Result<(), String> {
    let wait = Wait::up_to(FAILOVER_LIMIT);
    let tunnel = loop {
        match Tunnel::open(gateway, request) {
            Err(error) if error.is_transient() && wait.again_quietly() => {}
            Err(error @ CallError::Untrusted(..)) => {
                let why = orama_failure::chain(&error);
                return Err(format!(
                    "{why}; after a rotation of the cluster secret, run `orama login` and start this command again"
                ));
            }
            opened => break opened.map_err(|error| refused(request, error).what().to_owned())?,
        }
    };
    let node_id = tunnel.connected.node_id.clone();
    tunnel
        .carry(gateway, client)
        .map_err(|why| printable(&format!("lost a connection to {node_id}: {why}"), 500))
}

//! `orama-gateway peer add|remove|list`: changes the store; the gateway that runs beside tells the nodes.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use orama_gateway::mesh::{MeshControl, OwnInterface};
use orama_gateway::registry::{Leave, Node, NodeKey, Role};
use orama_gateway::room::{NoRoom, Room};
use orama_gateway::{Config, GUARDIANS_NEEDED, mesh_peer, open_registry, well_formed_public_key};
use orama_mesh::control::Client;
use orama_protocol::Redacted;

use crate::Failure;

/// Largest token file that is read, bytes.
const TOKEN_FILE_LIMIT_BYTES: u64 = 2048;
/// How often a leave is looked at.
const LOOK: Duration = Duration::from_millis(500);

#[derive(Subcommand)]
pub enum Peer {
    /// Add a host, or change the one with this id
    Add(Add),
    /// Remove a host, after the nodes have reshared their keys without it
    Remove(Remove),
    /// Set the endpoint of a host or node, for when it and the gateway have both changed address
    Move(Move),
    /// List all hosts and nodes, tab-separated: id, mesh address, endpoint, public key, role, guardian
    List(List),
}

#[derive(Args)]
pub struct Add {
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// For example node-10.0.0.11
    #[arg(long)]
    node_id: String,
    /// Its mesh address
    #[arg(long)]
    wg_ip: Ipv4Addr,
    /// WireGuard public key, base64; several hosts may share one
    #[arg(long)]
    public_key: String,
    /// WireGuard endpoint, ip:port
    #[arg(long)]
    endpoint: SocketAddrV4,
    /// The host runs vault-guardian (the default)
    #[arg(long, overrides_with = "no_guardian")]
    guardian: bool,
    /// File with the guardian's operator token (`operator_token_sha256` is its SHA-256). With it,
    /// the gateway can report held key requests and approve or revoke them
    #[arg(long, value_name = "FILE", conflicts_with = "no_guardian")]
    guardian_token_file: Option<PathBuf>,
    /// The host does not run vault-guardian
    #[arg(long)]
    no_guardian: bool,
    /// Proceed even if key shares are stored at this address or at the host's previous one
    #[arg(long)]
    force: bool,
}

#[derive(Args)]
pub struct Remove {
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    #[arg(long)]
    node_id: String,
    /// Remove it immediately. A node with a key share there may stay locked permanently after its next reboot
    #[arg(long)]
    force: bool,
    /// Seconds to wait for the reshares; the gateway continues after that
    #[arg(long, value_name = "SECONDS", default_value_t = 900)]
    wait: u64,
}

#[derive(Args)]
pub struct Move {
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    #[arg(long)]
    node_id: String,
    /// Its new WireGuard endpoint, ip:port
    #[arg(long)]
    endpoint: SocketAddrV4,
}

#[derive(Args)]
pub struct List {
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
}

pub fn run(command: Peer) -> Result<(), Failure> {
    match command {
        Peer::Add(add) => self::add(add),
        Peer::Remove(remove) => self::remove(&remove),
        Peer::Move(moved) => self::moved(&moved),
        Peer::List(list) => {
            for node in open_registry(&Config::load(&list.config)?)?.nodes()? {
                let role = if node.role == Role::Agent { "agent" } else { "peer" };
                let guardian = if node.guardian { "guardian" } else { "-" };
                println!(
                    "{}\t{}\t{}:{}\t{}\t{role}\t{guardian}",
                    node.node_id, node.wg_ip, node.public_ip, node.wg_port, node.public_key
                );
            }
            Ok(())
        }
    }
}

fn add(add: Add) -> Result<(), Failure> {
    let config = Config::load(&add.config)?;
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    if add.node_id.is_empty() || add.node_id.len() > 64 || !add.node_id.chars().all(good) {
        return Err(
            format!("--node-id {:?}: at most 64 letters, digits, dots and dashes", add.node_id).into()
        );
    }
    if !well_formed_public_key(&add.public_key) {
        return Err("--public-key is not base64 of 32 bytes".into());
    }
    let token = add.guardian_token_file.as_deref().map(read_token).transpose()?;
    let registry = open_registry(&config)?;
    let host = Node {
        node_id: add.node_id.clone(),
        wg_ip: add.wg_ip,
        public_key: add.public_key,
        public_ip: *add.endpoint.ip(),
        wg_port: add.endpoint.port(),
        agent_token: None,
        confirmed_at: None,
        guardian: !add.no_guardian,
        role: Role::Peer,
        phase: "peer".into(),
        detail: String::new(),
    };
    match Room::read(&registry, &config, interface(&config))?.has_room_for(&host, "--wg-ip") {
        Ok(()) => {}
        Err(NoRoom::Guardian { .. }) if add.force => {}
        Err(error @ NoRoom::Guardian { .. }) => {
            return Err(format!(
                "{error}; with --force they may stay locked for good after their next reboot"
            )
            .into());
        }
        Err(error) => return Err(error.into()),
    }
    if !registry.put_peer(&host)? {
        return Err(format!("{} is an enrolled node", add.node_id).into());
    }
    // It may have been about to leave.
    registry.stay(&add.node_id)?;
    if let Some(token) = token {
        registry.set_guardian_token(&add.node_id, &token)?;
    }
    Ok(())
}

/// The others are told with their next list; this host calls it at once, so that it learns where this host is.
fn moved(moved: &Move) -> Result<(), Failure> {
    let config = Config::load(&moved.config)?;
    let node = open_registry(&config)?.set_endpoint(&moved.node_id, moved.endpoint)?;
    let node = node.ok_or_else(|| format!("there is no host or node {}", moved.node_id))?;
    if let Some(mesh) = config.mesh.as_ref().filter(|_| node.role == Role::Agent) {
        MeshControl::set_peer(&Client::new(&mesh.control), mesh_peer(&node), None)?;
    }
    Ok(())
}

fn interface(config: &Config) -> Option<OwnInterface> {
    let shown = MeshControl::show(&Client::new(&config.mesh.as_ref()?.control));
    shown
        .inspect_err(|error| eprintln!("the address is not compared with the WireGuard interface: {error}"))
        .ok()
}

/// The gateway removes it: only that knows what the nodes say now. Begun is begun, so the same command goes on.
fn remove(remove: &Remove) -> Result<(), Failure> {
    let (config, id) = (Config::load(&remove.config)?, &remove.node_id);
    let registry = open_registry(&config)?;
    let host = registry.node(&NodeKey::Id(id.clone()))?.filter(|node| node.role == Role::Peer);
    let host = host.ok_or_else(|| {
        format!("no host {id} was added; an enrolled node leaves with `orama node leave {id}`")
    })?;
    let now = || orama_runtime::timestamp().as_second();
    registry.begin_leaving(id, if remove.force { Leave::Forced } else { Leave::Orderly }, now())?;
    let (begun, mut said) = (orama_runtime::now(), String::new());
    loop {
        let (leaves, enrolling) = (registry.leaving()?.contains_key(id), registry.is_enrolling(now())?);
        let room = Room::read(&registry, &config, None)?;
        if room.nodes.iter().all(|node| node.node_id != *id) {
            eprintln!("{id} is removed");
            return Ok(());
        }
        if !leaves {
            return Err(format!("{id} stays: it was added again meanwhile").into());
        }
        let nobody = !enrolling && room.nodes.iter().all(|node| node.role == Role::Peer);
        if remove.force || nobody {
            registry.remove_leaving(id, now())?;
            continue;
        }
        let why = needed(&room, &host);
        if orama_runtime::elapsed(begun).as_secs() >= remove.wait {
            let next = format!(
                "the gateway continues while it runs; `orama node leave {id}` lists the nodes that it waits for"
            );
            return Err(format!("{id} has not left yet: {why}; {next}").into());
        }
        if why != said {
            eprintln!("waiting: {why}");
            said = why;
        }
        std::thread::sleep(LOOK);
    }
}

/// What holds up a leave, as far as the store knows.
fn needed(room: &Room, host: &Node) -> String {
    let staying =
        room.nodes.iter().filter(|node| node.keeps_shares() && node.node_id != host.node_id).count();
    let owners = room.keys_at(host.wg_ip);
    if owners.is_empty() {
        return "the gateway asks the nodes whether their keys need it".into();
    }
    let mut why = format!("it keeps a share of the keys of {}", owners.join(", "));
    if staying < GUARDIANS_NEEDED {
        why += &format!(
            "; without it {staying} guardians are left, and a key needs {GUARDIANS_NEEDED}: add another"
        );
    }
    why
}

fn read_token(path: &Path) -> Result<Redacted, Failure> {
    let text = orama_files::read_secret(path, TOKEN_FILE_LIMIT_BYTES)
        .map_err(|error| format!("cannot read --guardian-token-file {}: {error}", path.display()))?;
    let token = text.trim_end_matches(['\r', '\n']).to_owned();
    if !(16..=512).contains(&token.len()) || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        let path = path.display();
        return Err(
            format!("--guardian-token-file {path}: a token is one line of 16 to 512 characters").into()
        );
    }
    Ok(Redacted::new(token))
}

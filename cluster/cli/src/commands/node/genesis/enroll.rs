//! `orama node enroll --genesis`: fetches the node's one-time key, sends a configuration that the owner has signed
//! together with that key, and waits until the node is running.

use std::cell::OnceCell;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_mesh::PrivateKey;
use orama_protocol::WIREGUARD_PORT;
use orama_protocol::genesis::{GenesisConfiguration, GenesisRequest};
use orama_wallet::statement::{Genesis, WireguardKey};
use sha2::{Digest as _, Sha256};

use super::super::recovery::{self, keep_genesis_key, valid_until};
use super::super::{EnrollArgs, Machine, claim};
use super::gateway as own;
use super::port::{Offer, PublicPort, open_token, token_key};
use super::resume::{self, Earlier};
use crate::clients::agent::{NodeAgent, TunnelMode};
use crate::clients::gateway::NodeClient;
use crate::clients::node_file::{NodeFile, NodeFiles, read_path};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::Environment;
use crate::shared::wallet::{SealingKey, Wallet};
use crate::suggest;

/// Returns the name of the cluster's environment.
pub fn run(
    (args, machine): (&EnrollArgs, Machine),
    connection: &Connection,
    opened: &OnceCell<Wallet>,
    output: &Output,
) -> Result<String, Failure> {
    let ip = machine.ip;
    let node = PublicPort {
        client: NodeClient::enrollment_port(ip, args.node_port)?,
        ip,
        checks_udp: args.genesis.tunnel != TunnelMode::Never && (!args.no_wait || args.recovery.is_some()),
    };
    let (environment, earlier) = match resume::earlier_run(args, connection, &node, output)? {
        Earlier::Enrolled(environment, path) => (environment, Some(path)),
        Earlier::Failed(environment) => (environment, None),
        Earlier::None => (environment((args, ip), connection)?, None),
    };
    // Never the wallet of the active environment, which may be a development cluster.
    connection.use_wallet_of(&environment);
    if let Some(path) = earlier {
        return finish(args, (connection, &environment), &path, (opened, None), output)
            .map(|()| environment.name);
    }
    if let Some(path) = &args.recovery {
        NodeFile::refuse_unwritable(path)?;
    }
    let operator = (&PrivateKey::generate(), args.genesis.operator()?);
    let wallet = Wallet::find_once(&args.genesis.wallet, opened)?;
    output.progress(&format!("asking {ip} for its one-time key"));
    let offer = node.offer(claim::front_page(&node.client, (args, ip), &|| wallet.address(), output)?)?;
    let sealing_key = SealingKey::prove(wallet, Some(&offer.owner), output)?;
    let wireguard = (offer.wireguard, machine.forwarded_port.map_or(WIREGUARD_PORT, u16::from));
    let mut file = NodeFile::new(ip, args.genesis.address, wireguard, offer.owner, operator);
    let path =
        configure(&node, &offer, &mut file, &environment.node_files(), (wallet, &sealing_key), output)?;
    wallet.remember(&environment, &file.owner.into())?;
    finish(args, (connection, &environment), &path, (opened, Some(sealing_key)), output)?;
    Ok(environment.name)
}

/// Everything after the node has closed its port. Each step is skipped or harmless if an earlier run took it.
fn finish(
    args: &EnrollArgs,
    (connection, environment): (&Connection, &Environment),
    path: &Path,
    (opened, proven): (&OnceCell<Wallet>, Option<SealingKey>),
    output: &Output,
) -> Result<(), Failure> {
    let mut file = read_path(path)?;
    environment.save(|_| {})?;
    connection.choose(environment);

    let mut json = serde_json::json!({
        "status": "enrolled", "node_id": file.node_id, "wg_ip": file.wg_ip, "file": path,
        "environment": environment.name,
    });
    let adopt = how_to_adopt(path, environment, args.genesis.led_by_host);
    let (saved, is_external) = (own::Access::saved(environment, (&file, path)), args.genesis.led_by_host);
    if args.no_wait && args.recovery.is_none() && saved.is_none() {
        output.answer(&json, &format!("{} is enrolled{adopt}", file.node_id));
        return Ok(());
    }
    let (agent, wait) = (NodeAgent::of(&file, args.genesis.tunnel)?, Duration::from_secs(args.wait));
    let running = agent.until_running(&file.node_id, wait)?;
    resume::mark_committed(path);
    json["phase"] = running.phase.as_str().into();
    json["healthy"] = running.healthy.into();
    let wallet = Wallet::find_once(&args.genesis.wallet, opened)?;
    let sealing_key = proven.map_or_else(|| SealingKey::prove(wallet, Some(&file.owner), output), Ok)?;
    wallet.remember(environment, &file.owner.into())?;
    // A node with a peer list but no certificate beside its file was adopted by an external gateway.
    let is_adopted = saved.is_some() || (running.peers_revision > 0 && !path.with_extension("crt").exists());
    let (node, begins) = (file.wireguard_public_key, !is_adopted && !is_external);
    let mut kept =
        recovery::find(args.recovery.as_ref(), Some(environment), |kept| kept.wireguard_public_key == node);
    // Before anything else can fail: the node hands out this key only until it has guardians.
    if (args.recovery.is_some() && kept != args.recovery) || (begins && kept.is_none()) {
        let path = kept.insert(recovery::path((args, file.node_ip), Some(environment), node)?);
        keep_genesis_key(path, (&agent, &sealing_key), &mut file, output)?;
    }
    if let Some(path) = &kept {
        json["recovery"] = path.display().to_string().into();
    }
    let mut said = format!("{} is running at {}; keep {}", file.node_id, file.wg_ip, path.display());
    if begins
        && let Some(access) = own::begin(
            (&file, path),
            kept.as_deref(),
            &agent,
            environment,
            (wallet, &sealing_key),
            wait,
            output,
        )?
    {
        access.tell(&mut json, &mut said);
    } else if let Some(access) = saved.filter(|_| !is_external) {
        access.tell(&mut json, &mut String::new());
    } else if is_external && running.peers_revision == 0 {
        said += &adopt;
    }
    output.answer(&json, &said);
    Ok(())
}

fn how_to_adopt(file: &Path, environment: &Environment, external: bool) -> String {
    let (file, name) = (file.to_string_lossy(), environment.name.as_str());
    let mut words = vec!["node", "adopt", &file, "--env", name];
    if external && environment.urls().is_none() {
        words.extend(["--gateway", "URL", "--api-key-file", "FILE"]);
    }
    format!("\n\nNo gateway manages the cluster yet. Finish with:\n{}", suggest::local_command(&words))
}

/// The environment of the new cluster. One that `--env` names must not belong to another cluster.
fn environment((args, ip): (&EnrollArgs, Ipv4Addr), connection: &Connection) -> Result<Environment, Failure> {
    let Some(name) = &connection.env else {
        return Environment::unused(&format!("cluster-{ip}"), None);
    };
    let environment = Environment::named_or_new(name)?;
    if environment.node_files().has_other_cluster(None) {
        let folder = environment.folder.join("nodes");
        let what = format!("environment {name} already has a genesis node, in {}", folder.display());
        return Err(Failure::new(Exit::Usage, what)
            .next("choose another name, or move that folder away if its cluster is gone"));
    }
    if !args.genesis.led_by_host {
        environment.check_serves(&format!("https://{ip}"), None)?;
        if environment.pin().is_some() {
            return Err(environment.taken());
        }
    }
    Ok(environment)
}

/// Sends the signed configuration, and returns where the completed node file is.
fn configure(
    node: &PublicPort,
    offer: &Offer,
    file: &mut NodeFile,
    files: &NodeFiles,
    keys: (&Wallet, &SealingKey),
    output: &Output,
) -> Result<PathBuf, Failure> {
    let operator = file.operator_address()?;
    let configuration = GenesisConfiguration {
        node_id: file.node_id.clone(),
        wireguard_address: format!("{}/{}", file.wg_ip, operator.prefix_len()),
        listen_port: WIREGUARD_PORT,
        operator_public_key: file.operator_key()?.public().to_string(),
        operator_address: operator.addr().to_string(),
        token_key: token_key(file)?.public_key().to_string(),
    };
    output.progress(&format!(
        "signing: {} with WireGuard key {} becomes the first node of a cluster owned by {}",
        file.node_id, offer.wireguard, offer.owner
    ));
    let (request, owner_public_key) = signed(&configuration, offer, keys)?;
    file.owner_public_key = Some(owner_public_key.to_string());

    // Before the node gets it: a power cut here must not lose the only key that reaches the node.
    files.write_beside(&file.node_id, resume::UNCOMMITTED, b"")?;
    let (path, node_id) = (files.write(file)?, file.node_id.clone());
    let undo = |failure| files.remove(&node_id).err().unwrap_or(failure);
    let sealed = node.enroll(&request, output).map_err(undo)?;
    file.agent_token = Some(open_token(file, &sealed)?);
    files.write(file)?;
    output.progress(&format!("the keys to reach the node are in {}", path.display()));
    node.follow(file, false, output)
        .map_err(|failure| if failure.exit == Exit::Unfinished { failure } else { undo(failure) })?;
    Ok(path)
}

fn signed(
    configuration: &GenesisConfiguration,
    offer: &Offer,
    (wallet, sealing_key): (&Wallet, &SealingKey),
) -> Result<(GenesisRequest, orama_wallet::PublicKey), Failure> {
    let configuration_text = serde_json::to_string(configuration).expect("wire types are JSON");
    let statement = Genesis {
        node: configuration.node_id.parse().map_err(|error| Failure::because(Exit::Usage, &error))?,
        wireguard: WireguardKey::from_bytes(*offer.wireguard.as_bytes()),
        one_time_key: offer.one_time_key.clone(),
        configuration: Sha256::digest(&configuration_text).into(),
        valid_until: valid_until()?,
    };
    let statement = sealing_key.recipient().name_in(&statement);
    let signature = wallet.sign_as(&offer.owner, &statement)?;
    let owner = signature.recover(&statement).map_err(|error| Failure::because(Exit::Failed, &error))?;
    let signature = signature.to_string();
    Ok((GenesisRequest { statement, configuration: configuration_text, signature }, owner))
}

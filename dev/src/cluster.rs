//! The host around the nodes: wallet, gateway and guardians in this process, a process for each node, and `orama` to enroll them.

use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use orama_actors::ports::Mesh as _;
use orama_actors::socket::{AgentSocket, line_of};
use orama_gateway::registry::{Node, Role};
use orama_gateway::{Config, Running, token};
use orama_mesh::{PrivateKey, WgConfig};
use orama_protocol::mesh_control::{LINE_LIMIT_BYTES, MeshResponse};
use orama_protocol::{ENROLL_PORT, GUARDIAN_PORT, WIREGUARD_PORT, node_id};
use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};
use tokio::process::Command;

use crate::loopback::Loopback;
use crate::node::REBOOT;
use crate::{Failure, GATEWAY_PORT, PASSWORD, Place, beside};

const BANNER: &str =
    "DEVELOPMENT CLUSTER: no encryption at rest, no WireGuard, no sandbox. Keep nothing of value in it.";
/// Last octets. Five, so that the first node has two to spare.
const GUARDIANS: std::ops::Range<u8> = 201..206;
const STEP_LIMIT: Duration = Duration::from_secs(60);

pub async fn up(nodes: u8, mut place: Place) -> Result<ExitCode, Failure> {
    println!("{BANNER}");
    let began = Instant::now();
    if let Some(missing) = ["orama", "vault-guardian"].map(beside).iter().find(|path| !path.exists()) {
        return Err(format!("there is no {}: `cargo build` makes it", missing.display()).into());
    }
    fs::DirBuilder::new().recursive(true).mode(0o700).create(place.folder.join("policies/sets"))?;
    place.folder = place.folder.canonicalize()?;
    let folder = place.folder.display();
    let log = File::options().append(true).create(true).open(place.folder.join("host.log"))?;
    log.try_lock().map_err(|_| format!("a cluster runs in {folder} already"))?;
    tracing_subscriber::fmt()
        .with_env_filter("info,actix_server=warn,actix_http=off")
        .with_ansi(false)
        .with_writer(log)
        .init();
    furnish(&place)?;
    let gateway = start_host(&place).await?;
    let ready = async {
        for number in 1..=nodes {
            start_node(&place, number).await?;
        }
        // Not `monitor report`, which also fails when this machine's disk is rather full.
        until(async || {
            let status = orama(&place, &["status"]).await?;
            let healthy = status.split(' ').next().and_then(|count| count.parse().ok());
            if healthy >= Some(nodes) { Ok(()) } else { Err(status.into()) }
        })
        .await?;
        println!(
            "{nodes} nodes are up after {:.1} s; Ctrl-C ends them. In another terminal:\n",
            began.elapsed().as_secs_f64()
        );
        println!("  . {folder}/env\n  orama status\n");
        println!(
            "fleet page  {0}/ (key in {folder}/gateway/admin.key)\nAPI         {0}/v1/openapi.json",
            place.gateway()
        );
        println!(
            "agents      http://{}:9998 and up (token in {folder}/machine-1/mounted/agent/agent.token)",
            place.address(2)
        );
        std::future::pending().await
    };
    tokio::select! {
        failed = ready => failed,
        () = gateway.wait() => Ok(ExitCode::SUCCESS),
    }
}

fn environment(place: &Place) -> [(&'static str, String); 5] {
    let path = |name: &str| place.folder.join(name).display().to_string();
    [
        ("ORAMA_GATEWAY", place.gateway()),
        ("ORAMA_CA", place.certificate().display().to_string()),
        ("ORAMA_API_KEY_FILE", path("gateway/admin.key")),
        ("ORAMA_KEYSTORE", path("wallet.json")),
        ("ORAMA_PASSWORD_FILE", path("password")),
    ]
}

/// What is there already stays as the developer left it.
fn furnish(place: &Place) -> Result<(), Failure> {
    let keep = |name: &str, text: &str| {
        let path = place.folder.join(name);
        if path.exists() { Ok(()) } else { fs::write(path, text) }
    };
    keep("wallet.json", &Keystore::write(&SecretKey::generate()?, PASSWORD.as_bytes(), Cost::Cheap)?)?;
    keep("password", PASSWORD)?;
    keep("policies/vault-guardian.toml", include_str!("../../policies/vault-guardian.toml"))?;
    for (name, text) in orama_policy::Sets::BUILTIN {
        keep(&format!("policies/sets/{name}.toml"), text)?;
    }
    let exports =
        environment(place).map(|(name, value)| format!("export {name}='{}'\n", value.replace('\'', r"'\''")));
    fs::write(place.folder.join("env"), exports.concat())?;
    let (own, folder) = (place.address(1), place.folder.display());
    let config = format!(
        "[public]\nlisten = '{own}:{GATEWAY_PORT}'\n[store]\npath = '{folder}/gateway/gateway.db'\n\
         [overlay]\nnetwork = '{}'\naddress = '{own}'\n[mesh]\ncontrol = '{folder}/mesh.sock'\nendpoint = '{own}:{WIREGUARD_PORT}'\n\
         [owner]\npublic_key = '{}'\n",
        place.mesh(),
        place.wallet()?.public_key(),
    );
    fs::create_dir_all(place.folder.join("gateway"))?;
    Ok(keep("gateway/gateway.toml", &config)?)
}

async fn start_host(place: &Place) -> Result<Running, Failure> {
    let (mesh, key) = (Loopback::default(), PrivateKey::from_bytes([7; 32].into()));
    let (public_key, own) = (key.public().to_string(), place.address(1));
    let addresses = [1]
        .into_iter()
        .chain(GUARDIANS)
        .map(|last| ipnet::Ipv4Net::new_assert(place.address(last), 24))
        .collect();
    mesh.up(&WgConfig { private_key: Some(key), addresses, listen_port: None, peers: vec![] })?;
    let socket = AgentSocket::bind(&place.folder.join("mesh.sock"), nix::unistd::geteuid().as_raw())?;
    actix_rt::spawn(socket.serve(LINE_LIMIT_BYTES, async move |line| {
        let answer =
            mesh.answer(&line).unwrap_or_else(|error| MeshResponse::Error { error: error.to_string() });
        line_of(&answer, LINE_LIMIT_BYTES)
    }));
    let config = Config::load(&place.folder.join("gateway/gateway.toml"))?;
    if config.overlay.address != own {
        return Err(format!(
            "this folder has a cluster in {}: give the same --network",
            config.overlay.network
        )
        .into());
    }
    let (registry, token) = (orama_gateway::open_registry(&config)?, token::generate()?);
    for wg_ip in GUARDIANS.map(|last| place.address(last)) {
        let mut guardian = vault_guardian::Config::new(
            (wg_ip, GUARDIAN_PORT).into(),
            place.folder.join(format!("guardians/{wg_ip}")),
        );
        guardian.operator_sha256 = Some(token::digest(&token));
        actix_rt::spawn(vault_guardian::serve(guardian)?.1);
        registry.put_peer(&Node {
            node_id: node_id(wg_ip),
            wg_ip,
            public_key: public_key.clone(),
            public_ip: own,
            wg_port: WIREGUARD_PORT,
            agent_token: None,
            confirmed_at: None,
            guardian: true,
            role: Role::Peer,
            phase: "peer".into(),
            detail: String::new(),
        })?;
        registry.set_guardian_token(&node_id(wg_ip), &token)?;
    }
    Ok(orama_gateway::start(config, None).await?)
}

async fn start_node(place: &Place, number: u8) -> Result<(), Failure> {
    let folder = place.machine(number);
    fs::create_dir_all(&folder)?;
    let is_enrolled = folder.join("token.json").exists();
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(["node", &number.to_string(), "--network", &place.network.to_string(), "--folder"])
        .arg(&place.folder);
    command
        .current_dir(&folder)
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(File::create(folder.join("console.log"))?);
    actix_rt::spawn(async move {
        while boot(&mut command).await == Some(REBOOT.into()) {}
        println!("machine {number} is off: see {}/console.log", folder.display());
    });
    if !is_enrolled {
        let public = place.public(number);
        until(async || Ok(tokio::net::TcpStream::connect((public, ENROLL_PORT)).await?)).await?;
        let invite = orama(place, &["node", "invite"]).await?;
        let file = place.folder.join("invite");
        fs::write(&file, invite)?;
        print!(
            "{}",
            orama(
                place,
                &[
                    "node",
                    "enroll",
                    "--node-ip",
                    &public.to_string(),
                    "--token-file",
                    "invite",
                    "--wait",
                    "1m"
                ]
            )
            .await?
        );
        fs::remove_file(file)?;
    }
    Ok(())
}

/// Gives the exit code. No service outlives its node.
async fn boot(command: &mut Command) -> Option<i32> {
    let mut node = command.spawn().ok()?;
    let (group, _power) = (Pid::from_raw(node.id()?.cast_signed()), node.stdin.take());
    let status = node.wait().await;
    let _nobody_left = killpg(group, Signal::SIGKILL);
    status.ok()?.code()
}

async fn orama(place: &Place, arguments: &[&str]) -> Result<String, Failure> {
    let mut command = Command::new(beside("orama"));
    command
        .args(arguments)
        .current_dir(&place.folder)
        .env_clear()
        .envs(environment(place))
        .env("XDG_CONFIG_HOME", &place.folder);
    let output = command.kill_on_drop(true).output().await?;
    if !output.status.success() {
        return Err(
            format!("orama {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr)).into()
        );
    }
    Ok(String::from_utf8(output.stdout)?)
}

async fn until<T>(attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < STEP_LIMIT => tokio::time::sleep(Duration::from_millis(200)).await,
            ended => return ended,
        }
    }
}

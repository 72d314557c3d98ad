//! The recovery key of a new node: the owner's signed request before enrollment, and the file after it.
//! The gateway sees neither key nor token: the response is sealed between the node's WireGuard key and one made here.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ipnet::Ipv4Net;
use orama_mesh::{PrivateKey, PublicKey};
use orama_protocol::Redacted;
use orama_protocol::recovery::{
    EnrollmentState, RECEIPT_PATH, RECOVERY_ANSWER_INFO, RECOVERY_KEY_PATH, RECOVERY_PATH, RecoveryAnswer,
    RecoveryEscrow, RecoveryKey, RecoveryReceipt, RecoveryRequest,
};
use orama_wallet::owner::Owner;
use orama_wallet::sealing::Recipient;
use orama_wallet::statement::{Recovery, UtcSeconds, WireguardKey};
use orama_wallet::{Address, open_between, sealed_from_text};
use sha2::{Digest as _, Sha256};

use super::EnrollArgs;
use crate::clients::agent::{NodeAgent, failure};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::clients::node_file::{NodeFile, SealedKey, list, parse};
use crate::failure::{Exit, Failure};
use crate::local::{bearer, config_folder};
use crate::output::Output;
use crate::shared::environment::Environment;
use crate::shared::wallet::{SealingKey, Wallet};

/// How long a signed statement is valid: time to read it on the wallet, and slack for slow clocks.
const VALID: Duration = Duration::from_secs(3600);
const RECEIPT_LABEL: &str = "orama recovery receipt 1";

/// A request that the node has not answered yet.
pub struct PendingRecovery {
    pub request: RecoveryRequest,
    pub escrow: RecoveryEscrow,
    operator: PrivateKey,
    node: PublicKey,
    sealing_key: SealingKey,
}

/// The expiry of a statement that is signed now.
pub fn valid_until() -> Result<UtcSeconds, Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UtcSeconds::from_unix_seconds((now + VALID).as_secs())
        .ok_or_else(|| Failure::new(Exit::Failed, "this machine's clock is far in the future"))
}

/// Without `--recovery`, a file is written in a self-hosted cluster, and wherever the gateway requires it.
pub fn is_default(args: &EnrollArgs, gateway: &Gateway, token: &Redacted) -> bool {
    Wallet::is_there(args.genesis.wallet())
        && match state(gateway, token) {
            Ok(state) => state.recovery.needed || gateway.is_of_nodes(),
            // An outage is no reason to do without the file. The enrollment request reports a bad invite.
            Err(error) => error.is_transient(),
        }
}

/// Where the recovery file of the node with this WireGuard key goes.
pub fn path(
    (args, ip): (&EnrollArgs, Ipv4Addr),
    environment: Option<&Environment>,
    node: PublicKey,
) -> Result<PathBuf, Failure> {
    args.recovery.clone().map_or_else(|| own_path(environment, ip, &node.to_string()), Ok)
}

/// A recovery file that an earlier run wrote, at `named` or in the environment.
pub fn find(
    named: Option<&PathBuf>,
    environment: Option<&Environment>,
    is_wanted: impl Fn(&NodeFile) -> bool,
) -> Option<PathBuf> {
    let own = folder(environment).map(|folder| list(&folder)).unwrap_or_default();
    named
        .cloned()
        .into_iter()
        .chain(own)
        .find(|path| parse(path).is_ok_and(|file| file.recovery.is_some() && is_wanted(&file)))
}

pub fn folder(environment: Option<&Environment>) -> Result<PathBuf, Failure> {
    Ok(environment.map_or_else(config_folder, |found| Ok(found.folder.clone()))?.join("recovery"))
}

/// A path in the environment's recovery folder. `code` tells enrollments at one address apart.
pub fn own_path(
    environment: Option<&Environment>,
    node_ip: Ipv4Addr,
    code: &str,
) -> Result<PathBuf, Failure> {
    let folder = folder(environment)?;
    let made = orama_files::create_directory(&folder, 0o700);
    made.map_err(|error| Failure::new(Exit::Usage, format!("cannot create {}: {error}", folder.display())))?;
    let code: String = code.chars().filter(char::is_ascii_alphanumeric).take(16).collect();
    Ok(folder.join(format!("{node_ip}-{code}.toml")))
}

/// Does everything that can fail locally before the node is told anything.
pub fn request(
    environment: Option<&Environment>,
    (args, ip): (&EnrollArgs, Ipv4Addr),
    node: (Option<PublicKey>, Option<&Owner>),
    gateway: &Gateway,
    token: &Redacted,
    (wallet, output): (&Wallet, &Output),
) -> Result<PendingRecovery, Failure> {
    let (Some(node), Some(owner)) = node else {
        let what = format!("the node at {ip} cannot have a recovery key: its image names no owner");
        return Err(Failure::new(Exit::Failed, what).next(
            "build the image with [owner] wallet = \"0x…\" in agent.toml, or enroll it without --recovery",
        ));
    };
    let path = path((args, ip), environment, node)?;
    if !parse(&path).is_ok_and(|file| file.wireguard_public_key == node) {
        NodeFile::refuse_unwritable(&path)?;
    }
    // The wallet is not asked to sign for an invite that the gateway refuses.
    state(gateway, token).map_err(|error| error.into_failure("the node is not enrolled"))?;
    let sealing_key = SealingKey::prove(wallet, crate::shared::ownership::sole(owner), output)?;
    let operator = PrivateKey::generate();
    let statement = Recovery {
        wireguard: WireguardKey::from_bytes(*node.as_bytes()),
        operator: WireguardKey::from_bytes(*operator.public().as_bytes()),
        valid_until: valid_until()?,
    };
    let statement = sealing_key.recipient().name_in(&statement);
    let signature = wallet.sign_for(owner, &statement)?;
    let request = RecoveryRequest { statement, signature };
    let escrow = RecoveryEscrow {
        sealed_operator_key: sealing_key.seal(operator.expose())?,
        receipt_digest: base16ct::lower::encode_string(&Sha256::digest(receipt(&operator))),
    };
    Ok(PendingRecovery { request, escrow, operator, node, sealing_key })
}

impl PendingRecovery {
    pub fn open(&self, answer: &str, node_id: &str, node_ip: Ipv4Addr) -> Result<NodeFile, String> {
        file(answer, (node_id, self.node, node_ip), &self.operator, self.sealing_key.recipient())
    }
}

fn receipt(operator: &PrivateKey) -> String {
    base16ct::lower::encode_string(
        &Sha256::new_with_prefix(RECEIPT_LABEL).chain_update(operator.expose()).finalize(),
    )
}

/// Lets the gateway delete its copy of a file that is on disk.
pub fn send_receipt(file: &NodeFile, gateway: &Gateway, token: &Redacted) -> Result<(), Failure> {
    let body = RecoveryReceipt { receipt: receipt(&file.operator_key()?) };
    let sent = gateway.post_enroll(RECEIPT_PATH, &body, token);
    sent.map(drop).map_err(|error| error.into_failure("the gateway keeps its copy until the next export"))
}

/// Opens the answer of the node with this id, WireGuard key and public address.
pub fn file(
    sealed: &str,
    (node_id, node, node_ip): (&str, PublicKey, Ipv4Addr),
    operator: &PrivateKey,
    recipient: &Recipient,
) -> Result<NodeFile, String> {
    let answer = open(sealed, node, operator).map_err(|why| format!("the node's answer: {why}"))?;
    let mut file = from_answer(answer, (node_id, node, node_ip), operator, recipient.owner())?;
    if let Some(key) = &mut file.recovery {
        key.sealed_key = recipient.attach(&key.sealed_key);
    }
    Ok(file)
}

pub fn from_answer(
    answer: RecoveryAnswer,
    (node_id, node, node_ip): (&str, PublicKey, Ipv4Addr),
    operator: &PrivateKey,
    owner: Address,
) -> Result<NodeFile, String> {
    if answer.node_id != node_id {
        return Err("the answer is another node's".to_owned());
    }
    let address: Ipv4Net =
        answer.wireguard_address.parse().map_err(|error| format!("wireguard_address: {error}"))?;
    let own = answer.operator_address.parse().ok();
    let own = own.and_then(|own| Ipv4Net::new(own, address.prefix_len()).ok());
    let own = own.ok_or("operator_address is not in the mesh")?;
    sealed_from_text(&answer.sealed_key).map_err(|error| format!("sealed_key: {error}"))?;
    let token = bearer(answer.agent_token.expose()).ok_or("agent_token is invalid")?;
    let mut file = NodeFile::new(node_ip, address, (node, answer.wireguard_port), owner, (operator, own));
    if file.node_id != answer.node_id {
        return Err(format!("wireguard_address {address} is not that of {}", answer.node_id));
    }
    file.agent_token = Some(token);
    file.recovery = Some(SealedKey { volume: answer.volume, sealed_key: answer.sealed_key });
    Ok(file)
}

fn open(sealed: &str, node: PublicKey, operator: &PrivateKey) -> Result<RecoveryAnswer, String> {
    let shared = operator.agree(&node).ok_or("the node's WireGuard key is invalid")?;
    let info = [RECOVERY_ANSWER_INFO, node.as_bytes(), operator.public().as_bytes()].concat();
    let text = open_between(&shared, &info, sealed).map_err(|error| error.to_string())?;
    // The parser's error may quote the token.
    serde_json::from_slice(&text).map_err(|error| format!("not understood (column {})", error.column()))
}

pub fn state(gateway: &Gateway, token: &Redacted) -> Result<EnrollmentState, CallError> {
    gateway::decode(RECOVERY_PATH, &gateway.get_with_invite(RECOVERY_PATH, token)?)
}

/// Writes the recovery file of a genesis node, which stores its key sealed to the owner.
pub fn keep_genesis_key(
    path: &Path,
    (agent, sealing_key): (&NodeAgent, &SealingKey),
    file: &mut NodeFile,
    output: &Output,
) -> Result<(), Failure> {
    let doing = format!("cannot get the recovery key of {}, which is enrolled", file.node_id);
    let body = agent.get(RECOVERY_KEY_PATH).map_err(|error| failure(error, &doing))?;
    let key: RecoveryKey =
        gateway::decode(RECOVERY_KEY_PATH, &body).map_err(|error| failure(error, &doing))?;
    if key.node_id != file.node_id || sealed_from_text(&key.sealed_key).is_err() {
        return Err(Failure::new(Exit::Failed, format!("{doing}: the response is invalid")));
    }
    let sealed_key = sealing_key.recipient().attach(&key.sealed_key);
    file.recovery = Some(SealedKey { volume: key.volume, sealed_key });
    file.keep(path)?;
    output.progress(&format!("the recovery key is in {}; store a copy offline", path.display()));
    Ok(())
}

//! The recovery key of a new node: the owner's signed request before enrollment, and the file after it.
//! The gateway sees neither key nor token: the response is sealed between the node's WireGuard key and one made here.

use std::net::Ipv4Addr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ipnet::Ipv4Net;
use orama_mesh::{PrivateKey, PublicKey};
use orama_protocol::Redacted;
use orama_protocol::enroll::EnrollResponse;
use orama_protocol::recovery::{
    RECOVERY_ANSWER_INFO, RECOVERY_KEY_PATH, RECOVERY_PATH, RecoveryAnswer, RecoveryHandout, RecoveryKey,
    RecoveryRequest,
};
use orama_protocol::states::RecoveryState;
use orama_wallet::owner::Owner;
use orama_wallet::sealing::Recipient;
use orama_wallet::statement::{Recovery, UtcSeconds, WireguardKey};
use orama_wallet::{Address, open_between, sealed_from_text};

use super::EnrollArgs;
use super::agent::{NodeAgent, failure};
use super::export;
use super::file::{NodeFile, SealedKey};
use crate::connection::{bearer, config_folder};
use crate::environment::Environment;
use crate::failure::{Exit, Failure};
use crate::gateway::{self, CallError, Gateway};
use crate::output::Output;
use crate::wallet::{SealingKey, Wallet};
use crate::{suggest, text};

/// How long a signed statement is valid: time to read it on the wallet, and slack for slow clocks.
const VALID: Duration = Duration::from_secs(3600);
/// How often the gateway is polled.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// A request that the node has not answered yet.
pub struct PendingRecovery {
    pub request: RecoveryRequest,
    path: PathBuf,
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

/// An image that predates sealing keys rejects the line that names one, before it formats anything.
pub fn explain_old_image(failure: Failure) -> Failure {
    if !failure.what().contains("this statement has") {
        return failure;
    }
    failure.next(
        "the node's image does not support sealing keys: flash a newer one, or use a wallet that can decrypt",
    )
}

/// The recovery file without `--recovery`: one is written in a self-hosted cluster, and wherever the gateway requires it.
pub fn default_path(
    args: &EnrollArgs,
    environment: Option<&Environment>,
    (owner, code): (Option<Address>, &str),
    gateway: &Gateway,
    token: &Redacted,
) -> Result<Option<PathBuf>, Failure> {
    if owner.is_none() || !Wallet::is_there(args.genesis.wallet()) {
        return Ok(None);
    }
    let is_wanted = match handout(gateway, token) {
        Ok(handout) => handout.needed || gateway.is_of_nodes(),
        // An outage is no reason to do without the file. The enrollment request reports a bad invite.
        Err(error) => error.is_transient(),
    };
    if !is_wanted {
        return Ok(None);
    }
    own_path(environment, args.node_ip, code).map(Some)
}

/// A path in the environment's recovery folder. The registration code tells enrollments at one address apart.
pub fn own_path(
    environment: Option<&Environment>,
    node_ip: Ipv4Addr,
    code: &str,
) -> Result<PathBuf, Failure> {
    let folder = environment.map_or_else(config_folder, |found| Ok(found.folder.clone()))?.join("recovery");
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder);
    made.map_err(|error| Failure::new(Exit::Usage, format!("cannot create {}: {error}", folder.display())))?;
    let code: String = code.chars().filter(char::is_ascii_alphanumeric).take(16).collect();
    Ok(folder.join(format!("{node_ip}-{code}.toml")))
}

/// Does everything that can fail locally before the node is told anything.
pub fn request(
    path: &Path,
    args: &EnrollArgs,
    node: (Option<PublicKey>, Option<&Owner>),
    gateway: &Gateway,
    token: &Redacted,
    (wallet, output): (&Wallet, &Output),
) -> Result<PendingRecovery, Failure> {
    NodeFile::refuse_unwritable(path)?;
    let (Some(node), Some(owner)) = node else {
        let what =
            format!("the node at {} cannot have a recovery key: its image names no owner", args.node_ip);
        return Err(Failure::new(Exit::Failed, what).next(
            "build the image with [owner] wallet = \"0x…\" in agent.toml, or enroll it without --recovery",
        ));
    };
    // An older gateway would silently enroll the node without a recovery key.
    handout(gateway, token).map_err(|error| match error {
        CallError::Status { status: 404 | 405, .. } => {
            Failure::new(Exit::Failed, "cannot enroll the node: this gateway does not support recovery keys")
                .next("upgrade the gateway, or enroll without --recovery")
        }
        error => error.into_failure("the node is not enrolled"),
    })?;
    let sealing_key = SealingKey::prove(wallet, crate::owner::sole(owner), output)?;
    let operator = PrivateKey::generate();
    let statement = Recovery {
        wireguard: WireguardKey::from_bytes(*node.as_bytes()),
        operator: WireguardKey::from_bytes(*operator.public().as_bytes()),
        valid_until: valid_until()?,
    };
    let statement = sealing_key.recipient().name_in(&statement);
    let signature = wallet.sign_for(owner, &statement)?;
    let request = RecoveryRequest { statement, signature };
    Ok(PendingRecovery { request, path: path.to_owned(), operator, node, sealing_key })
}

impl PendingRecovery {
    /// Waits for the node's answer and writes the file.
    pub fn finish(
        self,
        args: &EnrollArgs,
        enrolled: &EnrollResponse,
        gateway: &Gateway,
        token: &Redacted,
        output: &Output,
    ) -> Result<PathBuf, Failure> {
        let node_id = text::printable(&enrolled.node_id, 64);
        let lacking = |what: String| {
            Failure::new(Exit::Failed, format!("{node_id} has no recovery key: {what}")).next(format!(
                "if it is enrolled, remove it with `{}` and enroll it again",
                suggest::command(&["node", "leave", &node_id, "--force"])
            ))
        };
        output.progress("waiting for the recovery key");
        let sealed = await_answer(gateway, token, Duration::from_secs(args.wait)).map_err(&lacking)?;
        let node = (&*enrolled.node_id, self.node, args.node_ip);
        file(&sealed, node, &self.operator, self.sealing_key.recipient())
            .map_err(lacking)?
            .write_to(&self.path)?;
        output.progress(&format!("the recovery key is in {}; store a copy offline", self.path.display()));
        Ok(self.path)
    }
}

/// Waits until an invited node has left its recovery file at the gateway, which is its last step before it commits.
/// The owner gets the file at once, and nobody else at all.
pub fn left_for_owner<'a>(
    args: &EnrollArgs,
    node_id: &str,
    (gateway, token): (&Gateway, &Redacted),
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<Option<PathBuf>, Failure> {
    output.progress("waiting for the node to format its disk");
    await_answer(gateway, token, Duration::from_secs(args.wait)).map_err(|why| {
        let what =
            format!("cannot confirm that {} made its data volume: {why}", text::printable(node_id, 64));
        Failure::new(Exit::Failed, what)
            .next("read its console: if it shows a registration code again, enroll it with a new invite")
    })?;
    if gateway.has_key() && Wallet::is_there(args.genesis.wallet()) {
        match export::all(gateway, wallet, output) {
            Ok(files) => return Ok(files.into_iter().find(|(id, _)| id == node_id).map(|(_, path)| path)),
            Err(failure) => output.warning(failure.what()),
        }
    }
    output.warning(
        "the node's recovery file is at the gateway: the owner should run `orama node export-recovery` now",
    );
    Ok(None)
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

fn handout(gateway: &Gateway, token: &Redacted) -> Result<RecoveryHandout, CallError> {
    gateway::decode(RECOVERY_PATH, &gateway.get_with_invite(RECOVERY_PATH, token)?)
}

fn await_answer(gateway: &Gateway, token: &Redacted, wait: Duration) -> Result<String, String> {
    let end = Instant::now() + wait;
    loop {
        match handout(gateway, token) {
            Ok(RecoveryHandout { answer: Some(answer), .. }) => return Ok(answer),
            Ok(shown) if shown.state == RecoveryState::Waiting => {}
            Ok(shown) => {
                return Err(text::printable(shown.why.as_deref().unwrap_or("the gateway lost it"), 300));
            }
            // The gateway may be busy, or another one may be taking over.
            Err(error) if error.is_transient() => {}
            Err(error) => return Err(Failure::because(Exit::Failed, &error).what().to_owned()),
        }
        if Instant::now() + ASK_AGAIN > end {
            return Err(format!("none arrived within {}", text::span(wait.as_secs())));
        }
        std::thread::sleep(ASK_AGAIN);
    }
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
    file.write_to(path)?;
    output.progress(&format!("the recovery key is in {}; store a copy offline", path.display()));
    Ok(())
}

//! The client of a genesis node's enrollment port: its one-time key, the enrollment, its progress and the agent token.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, UNIX_EPOCH};

use orama_mesh::PublicKey;
use orama_protocol::Redacted;
use orama_protocol::enroll::RegistrationCode;
use orama_protocol::genesis::{
    GENESIS_ENROLL_PATH, GENESIS_HANDSHAKE_HEADER, GENESIS_PROGRESS_PATH, GENESIS_RECEIPT_HEADER,
    GENESIS_RECEIPT_QUERY, GENESIS_TIME_HEADER, GenesisAccepted, GenesisOffer, GenesisProgress,
    GenesisRequest, HANDSHAKE_STEP,
};
use orama_protocol::states::GenesisState;
use orama_wallet::statement::OneTimeKey;
use orama_wallet::{Address, SecretKey, open, sealed_from_text};
use sha2::{Digest as _, Sha256};

use crate::clients::agent::{NodeAgent, TunnelMode, failure};
use crate::clients::gateway::{self, CallError, NodeClient};
use crate::clients::node_file::NodeFile;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;
use crate::wait::Wait;

/// How often the node's progress is polled, and how many polls may fail before port 9999 counts as closed.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const MISSES_MAX: u32 = 3;
/// As long as the node waits for the receipt.
const RECEIPT_LIMIT: Duration = Duration::from_secs(60);

/// What the node offers on port 9999.
pub struct Offer {
    pub one_time_key: OneTimeKey,
    pub owner: Address,
    pub wireguard: PublicKey,
}

/// Port 9999 of the node.
pub struct PublicPort {
    pub client: NodeClient,
    pub ip: Ipv4Addr,
    /// Whether the command goes on to use WireGuard, and so proves that it can before the node is formatted.
    pub checks_udp: bool,
}

impl PublicPort {
    pub fn offer(&self, page: Result<Vec<u8>, CallError>) -> Result<Offer, Failure> {
        let doing = format!("cannot get the one-time key of the node at {}", self.ip);
        let in_mode = "check that an OramaOS node in enrollment mode is at this address";
        let body = page.map_err(|error| match error {
            CallError::Proxy(_) => error.into_failure(&doing),
            error => failure(error, &doing).next(in_mode),
        })?;
        let shown: RegistrationCode =
            gateway::decode("the node", &body).map_err(|error| failure(error, &doing).next(in_mode))?;
        let (Some(GenesisOffer { one_time_key, owner }), Some(wireguard)) =
            (shown.genesis, shown.wireguard_public_key)
        else {
            let what = format!("{doing}: its image names no owner's wallet");
            return Err(Failure::new(Exit::Failed, what)
                .next("give it one with `orama image customize IMAGE --owner ADDRESS`, and flash it again"));
        };
        let malformed = |error: &dyn std::error::Error| {
            let cause = Failure::because(Exit::Failed, error);
            Failure::new(Exit::Failed, format!("{doing}: {}", cause.what())).next(in_mode)
        };
        Ok(Offer {
            one_time_key: one_time_key.parse().map_err(|error| malformed(&error))?,
            owner: owner.parse().map_err(|error| malformed(&error))?,
            wireguard: wireguard.parse().map_err(|error| malformed(&error))?,
        })
    }

    /// The sealed agent token.
    pub fn enroll(&self, request: &GenesisRequest, output: &Output) -> Result<String, Failure> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut headers =
            vec![(GENESIS_TIME_HEADER, now.as_secs().to_string()), (GENESIS_RECEIPT_HEADER, "1".into())];
        headers.extend(self.checks_udp.then(|| (GENESIS_HANDSHAKE_HEADER, "1".to_owned())));
        let answer = self.client.post_with(GENESIS_ENROLL_PATH, &headers, request);
        let decoded = answer.and_then(|body| gateway::decode::<GenesisAccepted>(GENESIS_ENROLL_PATH, &body));
        match decoded {
            Ok(accepted) => Ok(accepted.agent_token_sealed),
            // 502 and 504 come from an HTTP proxy that lost the response.
            Err(
                error @ (CallError::Timeout(_)
                | CallError::Unreachable(..)
                | CallError::Status { status: 502 | 504, .. }),
            ) => {
                output.progress("no response; asking the node whether it accepted the configuration");
                self.progress()
                    .ok()
                    .and_then(|progress| progress.agent_token_sealed)
                    .ok_or_else(|| failure(error, &format!("the node at {} is not enrolled", self.ip)))
            }
            Err(error) => Err(failure(error, &format!("the node at {} is not enrolled", self.ip))),
        }
    }

    pub fn progress(&self) -> Result<GenesisProgress, CallError> {
        gateway::decode(GENESIS_PROGRESS_PATH, &self.client.get(GENESIS_PROGRESS_PATH)?)
    }

    /// Reports progress until the port closes. The file must be on disk with its token: each request is the receipt for
    /// that, without which the node formats nothing.
    pub fn follow(&self, file: &NodeFile, mut has_receipt: bool, output: &Output) -> Result<(), Failure> {
        let mut said = BTreeSet::new();
        let mut misses = 0;
        let wait = Wait::up_to(Duration::MAX).every(LOOK_EVERY);
        let path = format!("{GENESIS_PROGRESS_PATH}?{GENESIS_RECEIPT_QUERY}");
        loop {
            match self.client.get(&path).and_then(|body| gateway::decode::<GenesisProgress>(&path, &body)) {
                Ok(progress) => {
                    (misses, has_receipt) = (0, true);
                    let awaits_handshake = progress.steps.last().is_some_and(|step| step == HANDSHAKE_STEP);
                    for step in progress.steps {
                        let step = text::printable(&step, 200);
                        if said.insert(step.clone()) {
                            output.progress(&step);
                        }
                    }
                    if progress.state == GenesisState::Failed {
                        let why = text::printable(progress.why.as_deref().unwrap_or("no reason given"), 500);
                        return Err(Failure::new(Exit::Failed, format!("the node was not enrolled: {why}"))
                            .next("the node is back in enrollment mode: remove the cause, then try again"));
                    }
                    if awaits_handshake {
                        // The agent's API is not open yet. The node judges the handshake that this attempt makes.
                        let _ = NodeAgent::of(file, TunnelMode::Always)?.status();
                    }
                }
                Err(error) if !has_receipt && error.is_transient() => {
                    if wait.elapsed() > RECEIPT_LIMIT {
                        let doing = "cannot follow the enrollment";
                        return Err(error.with_next(doing, Exit::Unfinished, "run the same command again"));
                    }
                }
                Err(_) => misses += 1,
            }
            if misses == MISSES_MAX || !wait.again_quietly() {
                return Ok(());
            }
        }
    }
}

/// Derived from the node file, so that a second run can decrypt the token.
pub fn token_key(file: &NodeFile) -> Result<SecretKey, Failure> {
    let hash =
        Sha256::new_with_prefix("orama genesis token key 1").chain_update(file.operator_key()?.expose());
    let bytes = zeroize::Zeroizing::<[u8; 32]>::new(hash.finalize().into());
    SecretKey::from_bytes(&bytes).map_err(|error| Failure::because(Exit::Failed, &error))
}

pub fn open_token(file: &NodeFile, sealed: &str) -> Result<Redacted, Failure> {
    let failed =
        |why: &str| Failure::new(Exit::Failed, format!("cannot decrypt the node's agent token: {why}"));
    let sealed = sealed_from_text(sealed).map_err(|error| failed(&error.to_string()))?;
    let token = open(&token_key(file)?, &sealed).map_err(|error| failed(&error.to_string()))?;
    let hex = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let text =
        std::str::from_utf8(&token).ok().filter(|text| text.len() == 64 && text.bytes().all(|b| hex(&b)));
    text.map(|text| Redacted::new(text.to_owned())).ok_or_else(|| failed("it is not 64 lowercase hex digits"))
}

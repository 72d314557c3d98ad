//! Finds a cluster's current owner, and signs for it. A gateway or node supplies the successions, which count only
//! if they contain a trusted wallet.

use orama_protocol::owner::{OWNER_PATH, Successions};
use orama_wallet::Address;
use orama_wallet::owner::{KIND, Owner};
use orama_wallet::statement::Certificate;

use crate::clients::agent::{NodeAgent, failure};
use crate::clients::gateway::{self, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::wallet::Wallet;

/// The owner of the gateway's cluster, of which `wallet` is or was a part.
pub fn at_gateway(gateway: &Gateway, wallet: &Address) -> Result<Owner, Failure> {
    following(*wallet, successions_at(gateway)?.as_deref())
}

/// Unverified. `None` before the first succession.
pub fn successions_at(gateway: &Gateway) -> Result<Option<String>, Failure> {
    // `orama owner` refuses to change the owner through such a gateway.
    if !gateway.uses_tls() {
        return Ok(None);
    }
    let answer: Successions = gateway.read(OWNER_PATH, "cannot ask the gateway who owns the cluster")?;
    Ok(answer.successions)
}

/// The owner as an unlocked node knows it.
pub fn at_node(agent: &NodeAgent, wallet: &Address) -> Result<Owner, Failure> {
    following(*wallet, successions_at_node(agent)?.as_deref())
}

/// Unverified. `None` before the first succession.
pub fn successions_at_node(agent: &NodeAgent) -> Result<Option<String>, Failure> {
    let report = agent.statements().map_err(|error| failure(error, "cannot ask the node who owns it"))?;
    Ok(report.statements.into_iter().find(|held| held.kind == KIND).map(|held| held.body))
}

pub fn following(wallet: Address, successions: Option<&str>) -> Result<Owner, Failure> {
    Owner::of(wallet, successions).map_err(|error| {
        Failure::new(Exit::Unauthorized, format!("cannot tell who owns the cluster: {error}"))
            .next("check that this is your cluster; a new node's image must name a wallet that `orama owner show` lists")
    })
}

/// For a command that has no address to expect. Without `successions` the wallet signs alone; whoever receives the
/// signature judges it.
pub fn sign_under(successions: Option<&str>, wallet: &Wallet, text: &str) -> Result<String, Failure> {
    match successions {
        Some(successions) => wallet.sign_for(
            &Owner::read(successions).map_err(|error| Failure::because(Exit::Failed, &error))?,
            text,
        ),
        None => Ok(wallet.sign(text)?.to_string()),
    }
}

/// The owner's only wallet, if it has no other.
pub fn sole(owner: &Owner) -> Option<&Address> {
    owner.wallets().first().filter(|_| owner.wallets().len() == 1)
}

/// Signs that this certificate belongs to the wallet's cluster. Returns the signature and the signer.
pub fn vouch(wallet: &Wallet, certificate: &str, output: &Output) -> Result<(String, Address), Failure> {
    let text = Certificate(gateway::fingerprint(certificate.as_bytes())?).to_string();
    output.progress("signing the certificate of your cluster's gateways");
    let signature = wallet.sign(&text)?;
    let owner = signature.recover(&text).map_err(|error| Failure::because(Exit::Failed, &error))?.address();
    Ok((signature.to_string(), owner))
}

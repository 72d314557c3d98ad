//! `orama login`: a wallet in place of an API key. One file in the configuration folder has what all other commands then
//! need: where the gateways are, their certificate, and the credential.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use orama_protocol::Redacted;
use orama_protocol::gateway::{
    CERTIFICATE_PATH, CLUSTER_PATH, CertificateSignature, ClusterIdentity, FleetReport,
};
use orama_wallet::statement::{Certificate, UtcSeconds};
use orama_wallet::{Address, SignIn, Signature};
use serde::{Deserialize, Serialize};

use crate::bounded;
use crate::connection::{Connection, config_folder};
use crate::failure::{Exit, Failure};
use crate::fleet;
use crate::gateway::{self, CallError, Gateway, Trust};
use crate::node::file::write_private;
use crate::output::Output;
use crate::wallet::{Wallet, WalletArgs};

/// Longest file, bytes: 250 addresses and a certificate.
const LIMIT_BYTES: u64 = 32 * 1024;
const REPORT_PATH: &str = "/v1/fleet/report";

#[derive(Args)]
pub struct LoginArgs {
    /// Address of the cluster's owner, when that is not you: only gateways that it vouches for are trusted.
    #[arg(long, value_name = "ADDRESS")]
    owner: Option<Address>,
    #[command(flatten)]
    wallet: WalletArgs,
}

/// The file's content.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Session {
    /// URLs of all nodes, separated by commas.
    pub gateway: String,
    /// PEM text.
    pub certificate: String,
    pub credential: Redacted,
}

impl Session {
    fn path() -> Result<PathBuf, Failure> {
        config_folder().map(|folder| folder.join("session.toml"))
    }

    /// None: nobody has signed in.
    pub fn read() -> Result<Option<Self>, Failure> {
        // Who has no folder has no session, and may have a gateway all the same.
        let Ok(path) = Self::path() else { return Ok(None) };
        if !path.exists() {
            return Ok(None);
        }
        let wrong = |why: String| {
            Failure::new(Exit::Usage, format!("cannot read {}: {why}", path.display()))
                .next("sign in anew: orama login --gateway URL")
        };
        let text = bounded::read_secret(&path, LIMIT_BYTES).map_err(|error| wrong(error.to_string()))?;
        // The parser's own words would repeat the line of the credential.
        toml::from_str(&text).map(Some).map_err(|_| wrong("it is no session".into()))
    }

    /// Whether one of these URLs is a gateway of its cluster.
    pub fn has(&self, urls: &str) -> bool {
        each(urls).any(|url| each(&self.gateway).any(|known| known == url))
    }

    fn open(&self) -> Result<Gateway, Failure> {
        let trust = Trust::Only(self.certificate.clone().into_bytes());
        Gateway::new(&self.gateway, trust, Some(self.credential.clone()))
    }
}

fn each(urls: &str) -> impl Iterator<Item = &str> {
    urls.split(',').map(|url| url.trim().trim_end_matches('/'))
}

pub fn run(args: &LoginArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let (urls, ca) = connection.place()?;
    let wallet = Wallet::find(&args.wallet)?;
    let (certificate, owner, vouched) = match ca.filter(|_| args.owner.is_none()) {
        // Who trusts the gateway vouches for it, so that the next machine needs the wallet alone.
        Some(ca) => {
            let (signature, owner) = vouch(&wallet, &ca, output)?;
            (ca, owner, Some(signature))
        }
        None => {
            let (certificate, owner) = ask(&urls)?;
            (certificate, owner, None)
        }
    };
    let operator = match args.owner {
        None => owner,
        Some(expected) if expected == owner => wallet.public_key()?.address(),
        Some(expected) => {
            return Err(Failure::new(
                Exit::Unauthorized,
                format!("this gateway belongs to {owner}, not to {expected}"),
            )
            .next("check the gateway's address and the owner's"));
        }
    };
    let sha256 = gateway::fingerprint(certificate.as_bytes())?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let now = UtcSeconds::from_unix_seconds(now)
        .ok_or_else(|| Failure::new(Exit::Failed, "this machine's clock is wrong"))?;
    let sign_in =
        SignIn::new(operator, sha256, now).map_err(|error| Failure::because(Exit::Failed, &error))?;
    output.progress(&format!("signing in as {operator}"));
    let signature =
        wallet.sign_as(&operator, &sign_in.to_string()).map_err(|failure| match failure.exit {
            Exit::Unauthorized => {
                failure.next("if the cluster is somebody else's, name its owner with --owner ADDRESS")
            }
            _ => failure,
        })?;
    let credential = Redacted::new(sign_in.credential(&signature));
    let mut session = Session { gateway: urls, certificate, credential };
    let gateway = session.open()?;
    let failed = |error: CallError| error.into_failure("cannot sign in");
    if let Some(signature) = vouched {
        gateway.post(CERTIFICATE_PATH, &CertificateSignature { signature }).map_err(failed)?;
    }
    let report: FleetReport =
        gateway::decode(REPORT_PATH, &gateway.get(REPORT_PATH).map_err(failed)?).map_err(failed)?;
    if gateway.is_of_nodes() {
        let nodes = fleet::nodes(&report).filter(|node| !node.public_ip.is_empty());
        let nodes = nodes.map(|node| format!("https://{}", node.public_ip));
        let others: Vec<String> = nodes.filter(|url| !session.has(url)).collect();
        session.gateway = [vec![session.gateway], others].concat().join(",");
    }
    let path = Session::path()?;
    let text = toml::to_string(&session).map_err(|error| Failure::because(Exit::Failed, &error))?;
    write_private(&path, zeroize::Zeroizing::new(text).as_bytes())?;
    let until = sign_in.until().map(|until| until.to_string()).unwrap_or_default();
    let json = serde_json::json!({
        "status": "signed in", "owner": owner.to_string(), "wallet": operator.to_string(),
        "until": until, "gateway": session.gateway,
    });
    let said = format!("signed in as {operator} until {until}; `orama status` shows the cluster");
    output.answer(&json, &said);
    Ok(())
}

pub fn end(output: &Output) -> Result<(), Failure> {
    let path = Session::path()?;
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(Failure::new(Exit::Failed, format!("cannot remove {}: {error}", path.display())));
        }
        _ => {}
    }
    output.answer(&serde_json::json!({ "status": "signed out" }), "signed out on this machine");
    Ok(())
}

/// The owner's word that a gateway with this certificate is one of his, and who he is.
pub fn vouch(wallet: &Wallet, certificate: &str, output: &Output) -> Result<(String, Address), Failure> {
    let text = Certificate(gateway::fingerprint(certificate.as_bytes())?).to_string();
    output.progress("signing: whoever has this certificate is a gateway of your cluster");
    let signature = wallet.sign(&text)?;
    let owner = signature.recover(&text).map_err(|error| Failure::because(Exit::Failed, &error))?.address();
    Ok((signature.to_string(), owner))
}

/// What a gateway says of itself that nobody has vouched for yet, and whose word that is. The wallet must be that one's: a stranger
/// can only name himself.
fn ask(urls: &str) -> Result<(String, Address), Failure> {
    let failed = |error: CallError| error.into_failure("cannot learn whose gateway this is");
    let mut answer = Err(Failure::new(Exit::Usage, "no gateway is given"));
    for url in each(urls) {
        answer = Gateway::unknown(url)?.get(CLUSTER_PATH).map_err(failed);
        if answer.is_ok() {
            break;
        }
    }
    vouched(gateway::decode(CLUSTER_PATH, &answer?).map_err(failed)?)
}

/// The certificate, and whose word it has.
pub fn vouched(known: ClusterIdentity) -> Result<(String, Address), Failure> {
    let foreign = || Failure::new(Exit::Unauthorized, "nobody's wallet vouches for this gateway");
    let signature: Signature = known.signature.parse().map_err(|_| foreign())?;
    let text = Certificate(gateway::fingerprint(known.certificate.as_bytes())?).to_string();
    let owner = signature.recover(&text).map_err(|_| foreign())?.address();
    Ok((known.certificate, owner))
}

#[cfg(test)]
mod tests {
    use orama_policy::Common;

    use super::*;

    #[test]
    fn nothing_comes_in_beside_the_certificate_that_is_vouched_for() {
        let certificate = |secret| Common::new(secret, Vec::new()).tls_certificate("gateway");
        let (own, strange) = (certificate("one"), certificate("another"));
        assert!(gateway::fingerprint(own.as_bytes()).is_ok());
        assert!(gateway::fingerprint(format!("{own}{strange}").as_bytes()).is_err());
    }

    #[test]
    fn a_session_knows_its_gateways_however_they_are_written() {
        let session = Session {
            gateway: "https://a,https://b".into(),
            certificate: String::new(),
            credential: Redacted::new("c".into()),
        };
        for (urls, known) in [("https://b/", true), ("https://x, https://a", true), ("https://c", false)] {
            assert_eq!(session.has(urls), known, "{urls}");
        }
    }
}

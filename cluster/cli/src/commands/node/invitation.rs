//! The text that the owner hands to an operator: a signed invite with its private key, its token, and the way to the
//! cluster. Creating one, reading it back, and connecting with it. Only the token is ever sent to a gateway.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use orama_mesh::PrivateKey;
use orama_protocol::Redacted;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::InviteResponse;
use orama_protocol::invite::{INVITE_TERMS_PATH, InviteTerms, SIGNED_INVITE_PATH, SignedInviteRequest};
use orama_wallet::SecretKey;
use orama_wallet::invite::{Invite, SignedInvite};
use orama_wallet::sealing::Recipient;
use orama_wallet::statement::{UtcSeconds, WireguardKey};
use zeroize::Zeroizing;

use crate::clients::gateway::{self, CallError, Gateway, Trust, url};
use crate::failure::{Exit, Failure};
use crate::local::{bearer, read_ca};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::{Environment, session};
use crate::shared::wallet::{SealingKey, Wallet};

const PREFIX: &str = "orama-invite-1.";
/// Most gateway addresses in one.
const GATEWAYS_MAX: usize = 5;
const KEY_DIGITS: usize = 64;

pub struct Invitation {
    pub signed: SignedInvite,
    pub token: Redacted,
    key: SecretKey,
    urls: String,
    /// In PEM; the owner signed its hash.
    certificate: String,
}

/// Why no signed invite was created.
pub enum NotSigned {
    /// The wallet or the cluster is not able to sign one.
    Unable(Failure),
    /// It may work next time.
    Failed(Failure),
}

impl From<Failure> for NotSigned {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl Invitation {
    /// Has the owner sign an invite for the node id that the gateway reserves.
    pub fn create(
        (expiry_seconds, created_by): (u64, &str),
        control_plane: bool,
        gateway: &Gateway,
        wallet: &Wallet,
        output: &Output,
    ) -> Result<Self, NotSigned> {
        const DOING: &str = "cannot create a signed invite";
        let failed = |error: CallError| error.into_failure(DOING);
        let refused = |error: CallError| match error {
            CallError::Status { status: 409, .. } => NotSigned::Unable(failed(error)),
            error => NotSigned::Failed(failed(error)),
        };
        let invalid = |error: &dyn std::error::Error| Failure::new(Exit::Failed, format!("{DOING}: {error}"));
        let terms = gateway.post(INVITE_TERMS_PATH, &serde_json::json!({})).map_err(refused)?;
        let terms: InviteTerms = gateway::decode(INVITE_TERMS_PATH, &terms).map_err(failed)?;
        let own = gateway.own().filter(|(_, pin)| Some(*pin) == gateway::pin(&terms.certificate));
        let (first, certificate) = own.ok_or_else(|| {
            let what = format!("{DOING}: the gateway named another certificate than its own");
            NotSigned::Unable(Failure::new(Exit::Failed, what))
        })?;
        let mut urls = first.to_owned();
        terms.gateways.iter().take(GATEWAYS_MAX - 1).for_each(|ip| url::add_node(&mut urls, *ip));

        let owner = crate::shared::ownership::at_gateway(
            gateway,
            &terms.owner.parse().map_err(|error| invalid(&error))?,
        )?;
        let sealing_key = SealingKey::prove(wallet, crate::shared::ownership::sole(&owner), output)
            .map_err(NotSigned::Unable)?;
        let (key, operator) =
            (SecretKey::generate().map_err(|error| invalid(&error))?, PrivateKey::generate());
        let valid_until = UtcSeconds::from_unix_seconds(session::now()?.unix_seconds() + expiry_seconds);
        let invite = Invite {
            node: terms.node_id.parse().map_err(|error| invalid(&error))?,
            cluster: terms.cluster.parse().map_err(|error| invalid(&error))?,
            key: key.public_key().address(),
            countersigner: terms.countersigner.parse().map_err(|error| invalid(&error))?,
            certificate,
            operator: WireguardKey::from_bytes(*operator.public().as_bytes()),
            seal_to: match sealing_key.recipient() {
                Recipient::Wallet(key) => *key,
                Recipient::Passphrase(key) => key.public_key(),
            },
            valid_until: valid_until
                .ok_or_else(|| Failure::new(Exit::Failed, "this machine's clock is far in the future"))?,
            worker: !control_plane,
        };
        output.progress(&format!(
            "signing: the holder of this invite may enroll one machine as {}, a {} node",
            invite.node,
            orama_protocol::roles::NodeRole::worker_if(invite.worker).as_str()
        ));
        let signatures = wallet.signatures_for(&owner, &invite.to_string()).map_err(NotSigned::Unable)?;
        let signed = SignedInvite::cosigned(invite, &signatures).map_err(|error| invalid(&error))?;
        let request = SignedInviteRequest {
            invite: signed.to_string(),
            sealed_operator_key: sealing_key.seal(operator.expose())?,
            created_by: created_by.to_owned(),
        };
        let answer = gateway.post(SIGNED_INVITE_PATH, &request).map_err(failed)?;
        let InviteResponse { token, .. } = gateway::decode(SIGNED_INVITE_PATH, &answer).map_err(failed)?;
        Ok(Self { signed, token, key, urls, certificate: terms.certificate })
    }

    /// One word that needs no quoting.
    pub fn to_text(&self) -> Redacted {
        let Self { signed, token, key, urls, certificate } = self;
        let access = Zeroizing::new(format!("{}\n{urls}\n{certificate}", token.expose()));
        let access = Zeroizing::new(URL_SAFE_NO_PAD.encode(access.as_bytes()));
        let key = Zeroizing::new(base16ct::lower::encode_string(&*key.expose()));
        Redacted::new([PREFIX, &signed.to_string(), ".", &access, ".", &key].concat())
    }

    /// Finds one in any text, such as the output of `orama node invite` or a mail that wraps or quotes its lines.
    pub fn find(text: &str) -> Result<Option<Self>, Failure> {
        let mut joined = Zeroizing::new(String::with_capacity(text.len()));
        joined.extend(text.chars().filter(|c| !c.is_whitespace() && *c != '>'));
        let Some((_, rest)) = joined.split_once(PREFIX) else { return Ok(None) };
        Self::parse(rest).map(Some).ok_or_else(|| {
            Failure::new(Exit::Usage, "cannot read the invite: it is incomplete or damaged")
                .next("copy all of it again, or give the output of `orama node invite` with --token-file")
        })
    }

    fn parse(text: &str) -> Option<Self> {
        let (signed, rest) = text.split_once('.')?;
        let (access, key) = rest.split_once('.')?;
        let access = Zeroizing::new(URL_SAFE_NO_PAD.decode(access).ok()?);
        let (token, rest) = str::from_utf8(&access).ok()?.split_once('\n')?;
        let (urls, certificate) = rest.split_once('\n')?;
        let mut bytes = Zeroizing::new([0; 32]);
        base16ct::mixed::decode(key.get(..KEY_DIGITS)?, &mut *bytes).ok()?;
        let found = Self {
            signed: signed.parse().ok()?,
            token: bearer(token)?,
            key: SecretKey::from_bytes(&bytes).ok()?,
            urls: urls.to_owned(),
            // Release 0.6 pads a short certificate with spaces.
            certificate: certificate.trim_end_matches(' ').to_owned(),
        };
        let invite = found.signed.invite();
        let is_whole = found.key.public_key().address() == invite.key
            && gateway::pin(&found.certificate) == Some(invite.certificate);
        is_whole.then_some(found)
    }

    /// In place of the owner's signature.
    pub fn sign(&self, text: &str) -> String {
        self.signed.sign(&self.key, text).to_string()
    }

    /// The gateway and the node check this too, each by its own clock.
    pub fn check_expiry(&self) -> Result<(), Failure> {
        let until = self.signed.invite().valid_until;
        if session::now()? < until {
            return Ok(());
        }
        Err(Failure::new(
            Exit::Unauthorized,
            format!("cannot enroll the node: the invite expired at {until}"),
        )
        .with_code(ErrorCode::InviteUnusable)
        .next("ask the cluster's owner for a new one"))
    }

    /// The invite's cluster. The selected environment and its credential are used only if they are that cluster's.
    pub fn connect(&self, connection: &Connection) -> Result<(Gateway, Option<Environment>), Failure> {
        let target = match connection.target() {
            Ok(target) => Some(target),
            Err(failure) if connection.env.is_some() => return Err(failure),
            Err(_) => None,
        };
        let pin = target.as_ref().and_then(|target| {
            let ca = target.ca.as_deref().and_then(|path| read_ca(path).ok());
            gateway::pin(&ca.or_else(|| target.environment.as_ref()?.pin())?)
        });
        match (target, &connection.env) {
            (Some(target), _) if pin == Some(self.signed.invite().certificate) => {
                // A sign-in that has expired is no obstacle.
                if let Ok(gateway) = target.open(connection) {
                    return Ok((gateway, target.environment));
                }
            }
            (_, Some(name)) => {
                let what = format!("cannot enroll the node: the invite is for another cluster than {name}");
                return Err(
                    Failure::new(Exit::Usage, what).next("omit --env, or use an invite of that cluster")
                );
            }
            (_, None) => {}
        }
        connection.ignore_active_wallet();
        let urls = connection.gateway.as_deref().unwrap_or(&self.urls);
        Ok((Gateway::new(urls, Trust::Only(self.certificate.clone().into_bytes()), None)?, None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invitation() -> Invitation {
        let [owner, key] = [1, 2].map(|byte| SecretKey::from_bytes(&[byte; 32]).unwrap());
        let certificate = orama_policy::Common::new("secret", Vec::new()).tls_certificate("gateway");
        let invite = Invite {
            node: "n".parse().unwrap(),
            cluster: WireguardKey::from_bytes([3; 32]),
            key: key.public_key().address(),
            countersigner: owner.public_key().address(),
            certificate: gateway::pin(&certificate).unwrap(),
            operator: WireguardKey::from_bytes([4; 32]),
            seal_to: owner.public_key(),
            valid_until: UtcSeconds::from_unix_seconds(1_000_000_000).unwrap(),
            worker: true,
        };
        let signed = SignedInvite::new(invite.clone(), owner.sign(&invite.to_string())).unwrap();
        Invitation { signed, token: Redacted::new("ab".into()), key, urls: "https://a".into(), certificate }
    }

    #[test]
    fn it_is_found_however_it_was_copied() {
        let text = invitation().to_text();
        let text = text.expose();
        let lines: Vec<_> = text.as_bytes().chunks(72).map(|line| str::from_utf8(line).unwrap()).collect();
        for copy in [
            text.to_owned(),
            format!("token:   {text}\r\nexpires: 2001-09-09T01:46:40Z (in 1d 0h)\r\n"),
            serde_json::json!({ "token": text, "expires": "soon" }).to_string(),
            format!("Here it is.\n> {}\nBye.", lines.join("\n> ")),
        ] {
            assert_eq!(Invitation::find(&copy).unwrap().unwrap().to_text().expose(), text);
        }
        assert!(Invitation::find("0123abcd").unwrap().is_none());
    }

    #[test]
    fn a_damaged_or_expired_one_is_refused_and_never_taken_for_a_plain_token() {
        let text = invitation().to_text();
        let text = text.expose();
        let other = orama_policy::Common::new("another", Vec::new()).tls_certificate("gateway");
        let redirected = Invitation { certificate: other, ..invitation() }.to_text();
        let other_key = format!("{}3", &text[..text.len() - 1]);
        for bad in
            [&text[..PREFIX.len()], &text[..600], &text[..text.len() - 1], &other_key, redirected.expose()]
        {
            assert_eq!(Invitation::find(bad).err().unwrap().exit, Exit::Usage);
        }
        assert_eq!(invitation().check_expiry().unwrap_err().exit, Exit::Unauthorized);
    }
}

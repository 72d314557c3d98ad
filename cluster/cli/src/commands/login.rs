//! `orama login`: signs in with a wallet instead of an API key, and records both in the cluster's environment.

use std::cell::OnceCell;

use clap::Args;
use orama_config::statement::{Authority, body};
use orama_protocol::gateway::{
    CERTIFICATE_PATH, CLUSTER_PATH, CertificateSignature, ClusterIdentity, FleetReport,
};
use orama_protocol::rotation::Rotation;
use orama_protocol::statement::Body as _;
use orama_protocol::{Redacted, hex};
use orama_wallet::owner::Owner;
use orama_wallet::statement::Certificate;
use orama_wallet::{Address, SignIn, Signature};

use crate::clients::gateway::{self, CallError, Gateway, Trust, url};
use crate::commands::node::export;
use crate::failure::{Exit, Failure};
use crate::local::read_ca;
use crate::output::Output;
use crate::shared::connection::{Connection, Target, no_gateway};
use crate::shared::environment::session::{self, Session};
use crate::shared::environment::{Environment, active};
use crate::shared::ownership::vouch;
use crate::shared::rotate::access;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::shared::{fleet, statement};
use crate::suggest;

const REPORT_PATH: &str = "/v1/fleet/report";

#[derive(Args)]
pub struct LoginArgs {
    /// Wallet address of the cluster's owner, if that is not you; the gateway's certificate must be signed by it.
    #[arg(long, value_name = "ADDRESS")]
    owner: Option<Address>,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(args: &LoginArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let opened = OnceCell::new();
    follow_rotation(args, connection, &opened, output)?;
    let named = connection.env.as_deref().map(Environment::named_or_new).transpose()?;
    let (urls, ca) = connection.login_target(named.as_ref())?;
    let ca = ca.filter(|_| args.owner.is_none()).as_deref().map(read_ca).transpose()?;
    let (certificate, signed_by) = match ca {
        Some(ca) => (ca, None),
        None => ask(&urls).map(|(certificate, owner)| (certificate, Some(owner)))?,
    };
    let known = match named {
        Some(named) => Some(named),
        None => Environment::all().into_iter().find(|known| known.serves(&urls, Some(&certificate))),
    };
    if let Some(known) = &known {
        known.check_serves(&urls, Some(&certificate))?;
        connection.use_wallet_of(known);
    }
    connection.ignore_active_wallet();
    let wallet = Wallet::find_once(&args.wallet, &opened)?;
    let (owner, vouched) = match signed_by {
        Some(owner) => (owner, None),
        // An owner who already trusts the certificate signs it, so that the next machine needs only the wallet.
        None => {
            vouch(wallet, &certificate, output).map(|(signature, own)| (Owner::from(own), Some(signature)))?
        }
    };
    let operator = operator(args.owner, &owner, wallet)?;
    let (credential, until) = sign_in(wallet, operator, &certificate, output)?;
    let mut session = Session { gateway: urls, certificate, credential };
    let report = verify(&mut session, vouched, wallet)?;

    let hint = report.cluster.map_or_else(|| "cluster".to_owned(), |cluster| cluster.name);
    let environment = known.map_or_else(|| Environment::unused(&hint, Some(&session.certificate)), Ok)?;
    store(&session, &environment)?;
    wallet.remember(&environment, &owner)?;
    if owner.has(&operator) {
        export::all_or_warn(&session.open(&session.gateway)?, Some(&environment), &|| Ok(wallet), output);
    }
    let (name, status) = (&environment.name, suggest::local_command(&["status", "--env", &environment.name]));
    let json = serde_json::json!({
        "status": "signed in", "owner": owner.founder().to_string(), "wallet": operator.to_string(),
        "until": until, "gateway": session.gateway, "environment": name,
    });
    let at = url::first(&session.gateway);
    output.answer(
        &json,
        &format!("signed in to {name} ({at}) as {operator} until {until}; `{status}` shows the cluster"),
    );
    Ok(())
}

/// Moves the environment's pin to the gateways' certificate, if the owner signed that this one replaces it. That order
/// keeps the holder of an old secret from moving it back. In every other case the sign-in reports what is wrong.
fn follow_rotation(
    args: &LoginArgs,
    connection: &Connection,
    opened: &OnceCell<Wallet>,
    output: &Output,
) -> Result<(), Failure> {
    let Ok(Target { urls, environment: Some(environment), .. }) = connection.target() else { return Ok(()) };
    let Some(pinned) = environment.pin() else { return Ok(()) };
    let old = gateway::fingerprint(pinned.as_bytes())?;
    let answer = Gateway::new(&urls, Trust::Only(pinned.into_bytes()), None)?.get(CLUSTER_PATH);
    if matches!(answer, Ok(_) | Err(CallError::Status { .. })) {
        return Ok(());
    }
    let Ok((certificate, owner)) = ask(&urls) else { return Ok(()) };
    let Some(new) = gateway::pin(&certificate) else { return Ok(()) };
    connection.use_wallet_of(&environment);
    let wallet = Wallet::find_once(&args.wallet, opened)?;
    let (credential, _) = sign_in(wallet, operator(args.owner, &owner, wallet)?, &certificate, output)?;
    let session = Session { gateway: urls, certificate, credential };
    let Ok(state) = statement::state(&session.open(&session.gateway)?) else { return Ok(()) };
    let authority = Authority::of(Some(owner), Some(&state.cluster));
    let signed = state.latest(Rotation::KIND).filter(|latest| authority.verify(latest).is_ok());
    if signed
        .and_then(|latest| body::<Rotation>(latest).ok())
        .is_some_and(|rotation| rotation.certificate == hex(&new) && rotation.replaces.contains(&hex(&old)))
    {
        output.progress("the cluster secret was rotated: replacing this environment's certificate");
        access::pin(&environment, &session.certificate, None)?;
    }
    Ok(())
}

fn operator(expected_owner: Option<Address>, owner: &Owner, wallet: &Wallet) -> Result<Address, Failure> {
    match expected_owner {
        None => match crate::shared::ownership::sole(owner) {
            Some(only) => Ok(*only),
            // The certificate is trusted only because this wallet signed one of the successions.
            None => Some(wallet.address()?).filter(|own| owner.has(own)).ok_or_else(|| {
                Failure::new(Exit::Unauthorized, format!("cannot sign in: this gateway belongs to {owner}"))
                    .next("if yours is not one of them, name one with --owner ADDRESS")
            }),
        },
        Some(expected) if owner.ever_had(&expected) => wallet.address(),
        Some(expected) => Err(Failure::new(
            Exit::Unauthorized,
            format!("this gateway belongs to {owner}, not to {expected}"),
        )
        .next("check the gateway's URL and the owner's address")),
    }
}

/// Returns the credential and when it expires.
fn sign_in(
    wallet: &Wallet,
    operator: Address,
    certificate: &str,
    output: &Output,
) -> Result<(Redacted, String), Failure> {
    let sign_in = SignIn::new(operator, gateway::fingerprint(certificate.as_bytes())?, session::now()?)
        .map_err(|error| Failure::because(Exit::Failed, &error))?;
    output.progress(&format!("signing in as {operator}"));
    let signature =
        wallet.sign_as(&operator, &sign_in.to_string()).map_err(|failure| match failure.exit {
            Exit::Unauthorized => {
                failure.next("if you are not the cluster's owner, name the owner with --owner ADDRESS")
            }
            _ => failure,
        })?;
    let until = sign_in.until().map(|until| until.to_string()).unwrap_or_default();
    Ok((Redacted::new(sign_in.credential(&signature)), until))
}

/// Tries the credential, and adds the other gateways of a self-hosted cluster to the session.
fn verify(session: &mut Session, vouched: Option<String>, wallet: &Wallet) -> Result<FleetReport, Failure> {
    let gateway = session.open(&session.gateway)?;
    if let Some(signature) = vouched {
        let post = |signature| gateway.post(CERTIFICATE_PATH, &CertificateSignature { signature }).map(drop);
        let mut posted = post(signature);
        // One of several wallets cannot sign alone, and need not if the owner has signed before.
        if matches!(posted, Err(CallError::Status { status: 400, .. }))
            && let Some(successions) = crate::shared::ownership::successions_at(&gateway)?
        {
            let text = Certificate(gateway::fingerprint(session.certificate.as_bytes())?).to_string();
            posted = match gateway.get(CLUSTER_PATH) {
                Ok(_) => Ok(()),
                Err(_) => post(crate::shared::ownership::sign_under(Some(&successions), wallet, &text)?),
            };
        }
        posted.map_err(|error| error.into_failure("cannot sign in"))?;
    }
    let report: FleetReport = gateway.read(REPORT_PATH, "cannot sign in")?;
    for node in fleet::nodes(&report).filter(|_| gateway.is_of_nodes()) {
        if let Ok(ip) = node.public_ip.parse() {
            url::add_node(&mut session.gateway, ip);
        }
    }
    Ok(report)
}

fn store(session: &Session, environment: &Environment) -> Result<(), Failure> {
    environment.save(|saved| {
        saved.gateway = Some(session.gateway.clone());
        // The certificate of an external gateway is renewed, so it is pinned only for the session.
        saved.certificate = gateway::pin(&session.certificate).map(|_| session.certificate.clone());
    })?;
    session.write(&environment.folder)?;
    active::set(&environment.name)
}

pub fn end(connection: &Connection, output: &Output) -> Result<(), Failure> {
    let environment = match (&connection.env, &connection.gateway) {
        (Some(name), _) => Environment::named(name)?,
        (None, Some(_)) => connection.target()?.environment.ok_or_else(|| {
            Failure::new(Exit::NotFound, "cannot sign out: no environment has this gateway")
                .next("see `orama env list`")
        })?,
        // Not read first, so that a damaged sign-in can be removed.
        (None, None) => Environment::blank(&active::name()?)?,
    };
    let name = &environment.name;
    let mut said = match Session::remove(&environment.folder)? {
        true => format!("signed out of {name} on this machine"),
        false => "signed out: there was no sign-in to remove".to_owned(),
    };
    if Environment::find(name).ok().flatten().is_some_and(|left| left.settings.api_key_file.is_some()) {
        said += "; the environment's API key still works";
    }
    output.answer(&serde_json::json!({ "status": "signed out", "environment": name }), &said);
    Ok(())
}

/// Fetches the certificate of a gateway that is not trusted yet, and who signed it. An impostor can only name
/// their own address, and the caller checks that address.
fn ask(urls: &str) -> Result<(String, Owner), Failure> {
    let failed = |error: CallError| error.into_failure("cannot get the gateway's signed certificate");
    let mut answer = Err(no_gateway());
    for url in url::each(urls) {
        answer = Gateway::unknown(url)?.get(CLUSTER_PATH).map_err(failed);
        if answer.is_ok() {
            break;
        }
    }
    vouched(gateway::decode(CLUSTER_PATH, &answer?).map_err(failed)?)
}

/// The certificate and its signer.
pub fn vouched(known: ClusterIdentity) -> Result<(String, Owner), Failure> {
    let unsigned = || {
        Failure::new(Exit::Unauthorized, "cannot trust the gateway: no wallet has signed its certificate")
            .next("the owner signs it by logging in once with --ca FILE")
    };
    let text = Certificate(gateway::fingerprint(known.certificate.as_bytes())?).to_string();
    let owner = match &known.successions {
        Some(successions) => Owner::read(successions).map_err(|_| unsigned())?,
        None => {
            let signature: Signature = known.signature.parse().map_err(|_| unsigned())?;
            signature.recover(&text).map_err(|_| unsigned())?.address().into()
        }
    };
    owner.verify(&text, &known.signature).map_err(|_| unsigned())?;
    Ok((known.certificate, owner))
}

#[cfg(test)]
mod tests {
    use orama_policy::Common;

    use super::*;

    #[test]
    fn a_second_certificate_beside_the_signed_one_is_refused() {
        let certificate = |secret| Common::new(secret, Vec::new()).tls_certificate("gateway");
        let (own, strange) = (certificate("one"), certificate("another"));
        assert!(gateway::fingerprint(own.as_bytes()).is_ok());
        assert!(gateway::fingerprint(format!("{own}{strange}").as_bytes()).is_err());
    }
}

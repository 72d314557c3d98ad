//! Obtains a certificate by ACME, and asks when to renew it. TLS-ALPN-01 (RFC 8737) needs only port 443,
//! and whichever node the authority connects to forwards the connection to the leader.

use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, BodyWrapper, BytesResponse, CertificateIdentifier,
    ChallengeType, HttpClient, Identifier, NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use orama_protocol::Redacted;
use orama_protocol::gateway::{AcmeRequest, GivenCertificate, PublicCertificate};
use rcgen::{CertificateParams, CustomExtension, DistinguishedName};
use rustls::pki_types::{Der, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};
use ureq::http::Request;
use ureq::tls::RootCerts;
use x509_parser::extensions::ParsedExtension;

use super::resolver::{Certificates, Holder, PublicCertificateError};
use crate::clients::internet;
use crate::registry::sites::Issuer;
use crate::registry::{Blocking as _, Has, Registry, subject};

/// For the authority's part of an order: the operator's command waits 60 s.
pub const ORDER_LIMIT: Duration = Duration::from_secs(50);
/// Longest answer; a chain of four has about 8 KiB.
const ANSWER_LIMIT_BYTES: u64 = 64 * 1024;

/// What a renewal needs. Holds the account's key.
#[derive(Serialize, Deserialize)]
struct Subscription {
    request: AcmeRequest,
    account: AccountCredentials,
}

#[derive(Debug, thiserror::Error)]
pub enum AcmeError {
    #[error("{0}")]
    Request(&'static str),
    #[error("the certificate authority failed: {0}")]
    Authority(String),
    #[error(
        "the certificate authority cannot verify the name, which must resolve to a gateway on port 443: {0}"
    )]
    Unproven(String),
    #[error("the certificate authority took longer than {} s", ORDER_LIMIT.as_secs())]
    Late,
    #[error("cannot make a key or a certificate: {0}")]
    Make(String),
    #[error(transparent)]
    Install(#[from] PublicCertificateError),
}

impl From<instant_acme::Error> for AcmeError {
    fn from(error: instant_acme::Error) -> Self {
        Self::Authority(error.to_string())
    }
}

impl From<rcgen::Error> for AcmeError {
    fn from(error: rcgen::Error) -> Self {
        Self::Make(error.to_string())
    }
}

/// What is to be ordered.
pub struct Wanted<'a> {
    pub holder: Holder,
    pub name: &'a str,
    /// The certificate that it renews, if the authority has said when. Such an order is exempt from its rate limits.
    pub replaces: Option<&'a [u8]>,
}

/// An authority's advice on one certificate (RFC 9773).
pub struct Advice {
    /// When to renew it, in seconds since the epoch.
    pub window: Range<i64>,
    pub ask_again_seconds: Option<i64>,
}

/// Opens an account, and returns the subscription with which [`obtain`] orders any name from that authority.
pub async fn open_account(request: AcmeRequest) -> Result<Redacted, AcmeError> {
    let new = NewAccount { contact: &[], terms_of_service_agreed: true, only_return_existing: false };
    let builder = Account::builder_with_http(Box::new(Client::to(&request)?));
    let (_, account) = builder.create(&new, request.directory.clone(), None).await?;
    let text = serde_json::to_string(&Subscription { request, account });
    text.map(Redacted::new).map_err(|error| AcmeError::Make(error.to_string()))
}

/// Opens an account and orders the first certificate. Nothing changes unless there is one in the end.
pub async fn subscribe(
    registry: &Arc<Registry<impl Has<subject::Owner> + Has<subject::Sites>>>,
    certificates: &Arc<Certificates>,
    holder: Holder,
    request: AcmeRequest,
) -> Result<PublicCertificate, AcmeError> {
    certificates.check_name(&request.name)?;
    let (deadline, name) = (Instant::now() + ORDER_LIMIT, &request.name.clone());
    let _alone = timeout_at(deadline, certificates.changing.lock()).await.map_err(|_| AcmeError::Late)?;
    // An authority limits new accounts, so the services' names share one.
    let issuer =
        registry.store(Registry::site_issuer).await.ok().flatten().filter(|Issuer { authority, .. }| {
            matches!(holder, Holder::Service)
                && (&authority.directory, &authority.directory_ca)
                    == (&request.directory, &request.directory_ca)
        });
    let subscription = match issuer.and_then(|it| certificates.opened(&it.sealed_subscription).ok()) {
        Some(subscription) => subscription,
        None => timeout_at(deadline, open_account(request)).await.map_err(|_| AcmeError::Late)??,
    };
    obtain(registry, certificates, &Wanted { holder, name, replaces: None }, subscription, deadline).await
}

/// The caller holds `certificates.changing`.
pub async fn obtain(
    registry: &Arc<Registry<impl Has<subject::Owner> + Has<subject::Sites>>>,
    certificates: &Arc<Certificates>,
    wanted: &Wanted<'_>,
    subscription: Redacted,
    deadline: Instant,
) -> Result<PublicCertificate, AcmeError> {
    let given = timeout_at(deadline, issue(certificates, wanted, &subscription))
        .await
        .map_err(|_| AcmeError::Late)??;
    let (certificates, holder) = (Arc::clone(certificates), wanted.holder);
    Ok(registry
        .blocking(move |registry| certificates.install(registry, (holder, &given), Some(subscription)))
        .await?)
}

/// Returns `None` if the authority gives no advice, or none that is valid.
pub async fn advice(subscription: &Redacted, certificate: &[u8]) -> Option<Advice> {
    let Subscription { request, .. } = serde_json::from_str(subscription.expose()).ok()?;
    let (Client(agent), identifier) = (Client::to(&request).ok()?, identifier(certificate)?);
    let asked = internet::call(move || {
        let get = |url: &str| {
            let (head, mut body) = agent.get(url).call()?.into_parts();
            Ok::<_, ureq::Error>((
                head,
                body.with_config().limit(ANSWER_LIMIT_BYTES).read_json::<serde_json::Value>()?,
            ))
        };
        let (_, directory) = get(&request.directory)?;
        let base = directory["renewalInfo"].as_str().filter(|url| url.starts_with("https://"));
        base.map(|base| get(&format!("{}/{identifier}", base.trim_end_matches('/')))).transpose()
    });
    let (head, answer) = asked.await.ok()??;
    let time = |key| answer["suggestedWindow"][key].as_str()?.parse().ok().map(jiff::Timestamp::as_second);
    let ask_again_seconds = head.headers.get("retry-after").and_then(|it| it.to_str().ok()?.parse().ok());
    Some(Advice { window: time("start")?..time("end")?, ask_again_seconds })
        .filter(|it| !it.window.is_empty())
}

fn identifier(certificate: &[u8]) -> Option<CertificateIdentifier<'static>> {
    let (_, x509) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let issuer = x509.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref(),
        _ => None,
    })?;
    Some(
        CertificateIdentifier::new(Der::from_slice(issuer.0), Der::from_slice(x509.raw_serial()))
            .into_owned(),
    )
}

async fn issue(
    certificates: &Certificates,
    wanted: &Wanted<'_>,
    subscription: &Redacted,
) -> Result<GivenCertificate, AcmeError> {
    let Subscription { request, account } =
        serde_json::from_str(subscription.expose()).map_err(|_| PublicCertificateError::Sealed)?;
    let account =
        Account::builder_with_http(Box::new(Client::to(&request)?)).from_credentials(account).await?;
    let name = wanted.name.to_owned();
    let names = [Identifier::Dns(name.clone())];
    let new =
        wanted.replaces.and_then(identifier).into_iter().fold(NewOrder::new(&names), NewOrder::replaces);
    let mut order = account.new_order(&new).await?;
    prove(&mut order, &name, certificates).await?;

    let key = super::new_key()?;
    let mut wanted = CertificateParams::new([name.clone()])?;
    wanted.distinguished_name = DistinguishedName::new();
    order.finalize_csr(wanted.serialize_request(&key)?.der()).await?;
    let certificate = order.poll_certificate(&RetryPolicy::default()).await?;
    Ok(GivenCertificate { name, certificate, key: Redacted::new(key.serialize_pem()) })
}

async fn prove(order: &mut Order, name: &str, certificates: &Certificates) -> Result<(), AcmeError> {
    let unproven = |why: &str| AcmeError::Unproven(why.into());
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await.ok_or_else(|| unproven("it asks for no proof"))??;
    // Shown until the authority has decided; it remembers an earlier proof for some weeks.
    let _shown;
    if authorization.status != AuthorizationStatus::Valid {
        let challenge = authorization.challenge(ChallengeType::TlsAlpn01);
        let mut challenge = challenge.ok_or_else(|| unproven("it does not offer tls-alpn-01"))?;
        _shown = certificates.prove(proof(name, challenge.key_authorization().digest().as_ref())?);
        challenge.set_ready().await?;
    }
    let decided = order.poll_ready(&RetryPolicy::default()).await;
    if matches!(decided, Ok(OrderStatus::Ready)) {
        return Ok(());
    }
    // The order only says that it failed.
    if let Some(Ok(mut authorization)) = order.authorizations().next().await
        && let Some(problem) =
            authorization.refresh().await?.challenges.iter().find_map(|it| it.error.as_ref())
    {
        return Err(unproven(&problem.to_string()));
    }
    Err(unproven(&format!("the order is {:?}", decided?)))
}

fn proof(name: &str, digest: &[u8]) -> Result<CertifiedKey, AcmeError> {
    let key = super::new_key()?;
    let mut params = CertificateParams::new([name.to_owned()])?;
    params.custom_extensions.push(CustomExtension::new_acme_identifier(digest));
    let certificate = params.self_signed(&key)?;
    let key = rustls::crypto::ring::sign::any_ecdsa_type(&PrivateKeyDer::Pkcs8(key.serialize_der().into()));
    // Not `from_der`: that parses the certificate, and refuses the critical extension.
    Ok(CertifiedKey::new(vec![certificate.into()], key.map_err(|error| AcmeError::Make(error.to_string()))?))
}

/// The library's own would bring a second HTTP stack.
struct Client(ureq::Agent);

impl Client {
    fn to(request: &AcmeRequest) -> Result<Self, AcmeError> {
        if !request.directory.starts_with("https://") || request.directory.parse::<ureq::http::Uri>().is_err()
        {
            return Err(AcmeError::Request("the directory is not an https:// URL"));
        }
        let roots = match &request.directory_ca {
            Some(pem) => orama_config::trust::connector::roots(pem.as_bytes())
                .ok_or(AcmeError::Request("the directory's CA is not a certificate in PEM"))?,
            None => RootCerts::WebPki,
        };
        Ok(Self(internet::client(roots)))
    }
}

impl HttpClient for Client {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let agent = self.0.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let answer = internet::call(move || {
                let answer = match &body.to_bytes()[..] {
                    [] => agent.run(Request::from_parts(head, ())),
                    body => agent.run(Request::from_parts(head, body)),
                };
                let (parts, mut body) = answer?.into_parts();
                let body = body.with_config().limit(ANSWER_LIMIT_BYTES).read_to_vec()?;
                Ok(BytesResponse { parts, body: Box::new(Bytes::from(body)) })
            });
            answer.await.map_err(|error| instant_acme::Error::Other(error.into()))
        })
    }
}

//! The leader gets and renews the certificate of each public name, and raises the alarm `certificate-NAME` while a service's
//! name lacks one or its certificate is about to expire. That includes services that end TLS themselves.

mod own_tls;
mod schedule;

use std::collections::BTreeMap;
use std::net::ToSocketAddrs as _;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_protocol::Redacted;
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::gateway::AcmeRequest;
use orama_protocol::services::{Authority, LETS_ENCRYPT, Listing};
use rustls::pki_types::ServerName;

use super::certificates::acme::{self, AcmeError, ORDER_LIMIT, Wanted};
use super::certificates::resolver::{Certificates, Holder, Public, is_expiring};
use super::named_alarms::NamedAlarms;
use super::services::Services;
use crate::clients::internet;
use crate::clients::sql::SqlError;
use crate::clock::{now, rfc3339};
use crate::registry::sites::{Attempts, Issuer};
use crate::registry::{Blocking as _, Registry, grant};

grant!(Tables: Owner, Sites);

const ROUND_EVERY: Duration = Duration::from_secs(1);
/// While an order is due, the registry and DNS are asked this often whether it can be sent.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// The bounds of the pause between two requests for advice, and the pause if the authority names none (RFC 9773).
const ADVICE_SECONDS: Range<i64> = 60..24 * 3600;
const DEFAULT_ADVICE_SECONDS: i64 = 6 * 3600;
/// A service's own certificate is read this often while it is good, and else more often.
const READ_EVERY: [Duration; 2] = [Duration::from_secs(3600), Duration::from_secs(30)];

pub struct Renewal {
    pub registry: Arc<Registry<Tables>>,
    pub certificates: Arc<Certificates>,
    pub services: Arc<Services>,
    pub alarms: Arc<NamedAlarms>,
}

/// What this leader knows about one name.
#[derive(Default)]
struct Name {
    /// The certificate that the other fields are about.
    certificate: Vec<u8>,
    window: Option<Range<i64>>,
    ask_at: i64,
    next_look: Option<Instant>,
    /// Why the name has no new certificate, although one is due.
    obstacle: Option<String>,
    /// Whether the record of earlier attempts has been removed.
    is_settled: bool,
    /// The dates of a service's own certificate.
    valid: Option<Range<i64>>,
}

impl Name {
    fn is_due(&self, held: Option<&Public>) -> bool {
        held.is_none_or(|it| {
            it.subscription.is_some()
                && schedule::renew_at(it.first(), &it.valid, self.window.as_ref()) <= now()
        })
    }

    fn may_look(&self) -> bool {
        self.next_look.is_none_or(|at| at <= orama_runtime::now())
    }
}

/// Returns the beginning of the alarm for a certificate that should have been replaced by now.
fn expiry(name: &str, valid: &Range<i64>) -> Option<String> {
    let tense = if valid.end < now() { "expired" } else { "expires" };
    is_expiring(valid, now()).then(|| format!("the certificate for {name} {tense} at {}", rfc3339(valid.end)))
}

/// Makes this the authority for services' first certificates. It fails unless an account can be opened there.
pub async fn choose_authority(
    registry: &Arc<Registry<Tables>>,
    certificates: &Certificates,
    authority: Authority,
) -> Result<Redacted, AcmeError> {
    let Authority { directory, directory_ca, .. } = authority.clone();
    let subscription =
        acme::open_account(AcmeRequest { name: String::new(), directory, directory_ca }).await?;
    let issuer = Issuer { authority, sealed_subscription: certificates.sealed(&subscription)? };
    registry
        .store(move |registry| registry.set_site_issuer(&issuer))
        .await
        .map_err(|it| AcmeError::Install(it.into()))?;
    Ok(subscription)
}

impl Renewal {
    /// Never returns.
    pub async fn run(self: Arc<Self>) {
        let (mut names, mut of_gateways) = (BTreeMap::<String, Name>::new(), Name::default());
        loop {
            if let Some(name) = self.certificates.public_name() {
                self.keep(Holder::Gateways, &name, &mut of_gateways).await;
            }
            let directory = self.services.directory();
            let listed = BTreeMap::from_iter(
                directory.iter().flat_map(|it| it.1.names.iter().map(move |name| (name, it))),
            );
            for (name, _) in names.extract_if(.., |name, _| !listed.contains_key(name)) {
                self.alarms.clear(AlarmPrefix::CERTIFICATE.of(name));
            }
            for (name, (service, listing)) in &listed {
                match self.problem(name, (service, listing), names.entry(name.to_string()).or_default()).await
                {
                    Some(text) => self.alarms.set(AlarmPrefix::CERTIFICATE.of(name), &text),
                    None => self.alarms.clear(AlarmPrefix::CERTIFICATE.of(name)),
                }
            }
            for name in self.certificates.expired(now()).into_iter().filter(|name| !listed.contains_key(name))
            {
                let certificates = Arc::clone(&self.certificates);
                let _next_round =
                    self.registry.store(move |registry| certificates.remove(registry, &name)).await;
            }
            tokio::time::sleep(ROUND_EVERY).await;
        }
    }

    /// Does what is due for a service's name, and returns its alarm.
    async fn problem(
        &self,
        name: &str,
        (service, listing): (&str, &Listing),
        state: &mut Name,
    ) -> Option<String> {
        if ServerName::try_from(name).is_ok_and(|it| self.certificates.is_for(&it)) {
            return Some(format!(
                "{name} is the gateways' own name, so it does not lead to {service}; give {service} another"
            ));
        }
        if listing.https_port.is_none() {
            self.read_own(name, (service, listing), state).await;
            return Some(format!(
                "{}; {service} ends TLS itself, so give it a new one",
                expiry(name, state.valid.as_ref()?)?
            ));
        }
        self.keep(Holder::Service, name, state).await;
        let Some(held) = self.certificates.held(Holder::Service, name) else {
            return Some(format!(
                "browsers refuse https://{name}, which has no certificate yet: {}",
                state.obstacle.as_ref()?
            ));
        };
        let next = state.obstacle.as_deref().unwrap_or("install a new one; see `orama certificate --help`");
        Some(format!("{}: {next}", expiry(name, &held.valid)?))
    }

    async fn read_own(&self, name: &str, (service, listing): (&str, &Listing), state: &mut Name) {
        // A service that has just been added may still be getting its first certificate.
        state.next_look.get_or_insert_with(|| orama_runtime::now() + READ_EVERY[1]);
        if !state.may_look() {
            return;
        }
        let read = match self.services.open((service, None), listing.tls_port, |_| None).await {
            Ok(instance) => own_tls::read(instance.stream, name, listing.proxy_protocol).await,
            Err(_) => None,
        };
        let is_good = read
            .as_ref()
            .is_some_and(|valid| !is_expiring(valid, now() + READ_EVERY[0].as_secs().cast_signed()));
        state.next_look = Some(orama_runtime::now() + READ_EVERY[usize::from(!is_good)]);
        state.valid = read.or(state.valid.take());
    }

    async fn keep(&self, holder: Holder, name: &str, state: &mut Name) {
        let held = self.certificates.held(holder, name);
        if state.certificate != held.as_ref().map_or(&[][..], Public::first) {
            *state =
                Name { certificate: held.as_ref().map_or(vec![], |it| it.first().into()), ..Name::default() };
        }
        if let Some(subscription) =
            held.as_ref().and_then(|it| it.subscription.as_ref()).filter(|_| state.ask_at <= now())
        {
            let advice = acme::advice(subscription, &state.certificate).await;
            let pause = advice.as_ref().and_then(|it| it.ask_again_seconds).unwrap_or(DEFAULT_ADVICE_SECONDS);
            state.ask_at = now() + pause.clamp(ADVICE_SECONDS.start, ADVICE_SECONDS.end);
            state.window = advice.map(|it| it.window).or(state.window.take());
        }
        if !state.is_due(held.as_ref()) {
            // The attempts count until now, so that a certificate that is due from its start is not ordered in a loop.
            let (name, is_ordered) = (name.to_owned(), held.is_some_and(|it| it.subscription.is_some()));
            state.is_settled = state.is_settled
                || !is_ordered
                || self
                    .registry
                    .store(move |registry| registry.set_certificate_attempts(&name, None))
                    .await
                    .is_ok();
        } else if state.may_look() {
            let ordered = self.order(holder, name, state).await;
            state.obstacle =
                ordered.unwrap_or_else(|error| Some(format!("cannot use the registry: {error}")));
            state.next_look = Some(orama_runtime::now() + LOOK_EVERY);
        }
    }

    /// Returns what keeps the name from getting its certificate.
    async fn order(&self, holder: Holder, name: &str, state: &Name) -> Result<Option<String>, SqlError> {
        let certificates = Arc::clone(&self.certificates);
        let _alone = self.certificates.changing.lock().await;
        let read = self.registry.store(move |registry| {
            // An operator or an earlier leader may have stored one meanwhile. One that cannot be read is replaced.
            let _unreadable = certificates.load(registry);
            Ok((registry.site_issuer()?, registry.certificate_attempts()?))
        });
        let ((issuer, all), held) = (read.await?, self.certificates.held(holder, name));
        if held.as_ref().is_some_and(|it| it.first() != state.certificate) {
            return Ok(None);
        }
        let authority = issuer
            .as_ref()
            .map_or_else(|| Authority::new(LETS_ENCRYPT.into(), None), |it| it.authority.clone());
        if held.is_none() && authority.directory == LETS_ENCRYPT {
            if schedule::is_reserved(name) {
                let why = "no public authority issues one for that domain; use a name that you own";
                return Ok((!schedule::is_for_development(name)).then(|| why.into()));
            }
            if !has_address(name).await {
                return Ok(Some("it has no DNS record; add an A record for each control-plane node".into()));
            }
        }
        let (mut attempts, directory) =
            (all.get(name).cloned().unwrap_or_default(), authority.directory.clone());
        if schedule::may_order(name, &all, now()) {
            let replaces =
                state.window.as_ref().filter(|_| attempts.count == 0).map(|_| &state.certificate[..]);
            (attempts.count, attempts.at, attempts.why) =
                (attempts.count + 1, now(), "its order was interrupted".into());
            self.record(name, &attempts).await?;
            let known = held.and_then(|it| it.subscription);
            let known = known.or_else(|| self.certificates.opened(&issuer?.sealed_subscription).ok());
            let Err(error) = self.obtain(&Wanted { holder, name, replaces }, known, authority).await else {
                return Ok(None);
            };
            tracing::error!(name, %error, "cannot get a certificate");
            attempts.why = error.to_string();
            self.record(name, &attempts).await?;
        }
        Ok(Some(match attempts.count {
            0 => "many other names were ordered just now, so it waits for its turn".into(),
            _ => format!(
                "{:.200}; it is ordered again at {}, or now by `orama certificate --name {name} --acme {directory}`",
                attempts.why,
                rfc3339(schedule::retry_at(&attempts, now()))
            ),
        }))
    }

    async fn obtain(
        &self,
        wanted: &Wanted<'_>,
        known: Option<Redacted>,
        authority: Authority,
    ) -> Result<(), AcmeError> {
        let subscription = match known {
            Some(subscription) => subscription,
            None => choose_authority(&self.registry, &self.certificates, authority).await?,
        };
        let deadline = tokio::time::Instant::now() + ORDER_LIMIT;
        let public = acme::obtain(&self.registry, &self.certificates, wanted, subscription, deadline).await?;
        tracing::info!(name = public.name, sha256 = public.sha256, "got a certificate");
        Ok(())
    }

    async fn record(&self, name: &str, attempts: &Attempts) -> Result<(), SqlError> {
        let (name, attempts) = (name.to_owned(), attempts.clone());
        self.registry.store(move |registry| registry.set_certificate_attempts(&name, Some(&attempts))).await
    }
}

async fn has_address(name: &str) -> bool {
    let name = format!("{name}.");
    internet::call(move || Ok((name.as_str(), 443).to_socket_addrs()?.next()))
        .await
        .is_ok_and(|it| it.is_some())
}

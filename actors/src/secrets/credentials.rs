//! Delivers services' credentials from the control plane to workers, which get the settings without their
//! secrets. A reply can be decrypted only with the key in the worker's volume, and covers only the services
//! that are assigned to that worker.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use actix::{AtomicResponse, Handler};
use actix_web::{HttpResponse, web};
use orama_config::grant::Applicant;
use orama_config::settings::credentials::{INHERITED, Values};
use orama_protocol::alarms::AlarmName;
use orama_protocol::roles::CONTROL_PLANE_SECRETS;
use orama_protocol::rotation::GrantRequest;
use orama_protocol::routes::CREDENTIALS;
use orama_wallet::{
    PLAINTEXT_LIMIT_BYTES, PublicKey, SealError, SecretKey, sealed_from_text, sealed_to_text,
};
use zeroize::Zeroizing;

use super::{Inputs, PUBLISHER, SecretsActor, SecretsError, ask, key_of, store};
use crate::describe;
use crate::shared::facts::secrets::messages::{Apply, Issue, SharedKey};
use crate::shared::facts::{Facts, Member};
use crate::shared::peers::{self, RoundRobin};
use crate::shared::supervise::in_turn;

/// The alarm is raised after this many failures in a row.
const QUIET_FAILURES: u32 = 30;
const RETRY_EVERY: Duration = Duration::from_secs(2);

impl Handler<SharedKey> for SecretsActor {
    type Result = AtomicResponse<Self, Result<Zeroizing<[u8; 32]>, SecretsError>>;

    fn handle(&mut self, SharedKey(node_id): SharedKey, _: &mut Self::Context) -> Self::Result {
        in_turn(self, async move |this| this.agree(key_of(&this.inputs.membership, &node_id)?).await)
    }
}

pub(super) async fn answer(facts: web::Data<Facts>, request: web::Json<GrantRequest>) -> HttpResponse {
    match seal_for(&facts.get_ref().into(), &request).await {
        Ok(sealed) => HttpResponse::Ok().json(sealed),
        Err(error) => HttpResponse::Forbidden().body(describe(&*error)),
    }
}

async fn seal_for(inputs: &Inputs, request: &GrantRequest) -> Result<String, Box<dyn Error>> {
    // A stolen disk reveals the WireGuard key, so the worker must pass the same checks as for a grant.
    ask(&inputs.secrets, Issue(request.clone())).await?;
    let worker = Applicant::open(request, &*ask(&inputs.secrets, SharedKey(request.node_id.clone())).await?)?;
    let merged = inputs.statements.settings()?;
    if merged.lacks_secrets {
        return Err("this node has no credentials".into());
    }
    let document = &merged.document;
    let mut assigned = document.credentials_of_worker(&worker.node_id);
    if let Some(inherited) = document.credentials().remove(INHERITED).flatten() {
        // The placement in the facts may lag behind the statement.
        let settings = document.lenient().0;
        let mut services = inputs.profiles.in_use();
        services.retain(|name, _| settings.assigns(&worker.node_id, name));
        let policies = Vec::from_iter(services.keys().filter_map(|name| inputs.profiles.policy(name)));
        // A revision that only the worker runs may use the service's own secret.
        let used = policies.iter().flat_map(|it| it.stable_secrets().into_iter().chain([it.name.as_str()]));
        let names = used.filter(|name| !CONTROL_PLANE_SECRETS.contains(name)).collect();
        assigned.insert(INHERITED.into(), inherited.select(&names, &Values::default()));
    }
    let text = Zeroizing::new(serde_json::to_vec(&(&merged.credentials_sha256, assigned))?);
    Ok(seal_in_parts(&worker.key, &text)?)
}

/// Seals a text of any length. The parts are separated by spaces.
fn seal_in_parts(key: &PublicKey, text: &[u8]) -> Result<String, SealError> {
    let parts =
        text.chunks(PLAINTEXT_LIMIT_BYTES).map(|part| Ok(sealed_to_text(&orama_wallet::seal(key, part)?)));
    Ok(parts.collect::<Result<Vec<_>, SealError>>()?.join(" "))
}

fn open_parts(key: &SecretKey, sealed: &str) -> Result<Zeroizing<Vec<u8>>, Box<dyn Error>> {
    let mut text = Zeroizing::new(Vec::with_capacity(sealed.len() / 2));
    for part in sealed.split(' ') {
        text.extend_from_slice(&orama_wallet::open(key, &sealed_from_text(part)?)?);
    }
    Ok(text)
}

/// Fetches the credentials of each revision of the settings, for as long as the actor lives.
pub(super) async fn follow(inputs: Inputs) {
    let (mut node, mut statements) = (inputs.node.watch(), inputs.statements.changes());
    let (mut placement, mut turns, mut failures) = (inputs.profiles.watch(), RoundRobin::new(), 0_u32);
    while node.wait_for(|node| node.volume_ready).await.is_ok() {
        let Some(settings) = lacking(&inputs) else {
            failures = 0;
            inputs.alarms.clear(AlarmName::CREDENTIALS);
            tokio::select! {
                biased;
                _ = statements.changed() => {}
                _ = placement.changed() => {}
            }
            continue;
        };
        let mut holders = inputs.node.get().members;
        holders.retain(|member| member.is_node && !inputs.placement.is_worker(&member.node_id));
        if let Some(holder) = turns.next(&holders, 1).pop() {
            match fetch(&inputs, &holder, &settings).await.map_err(|error| describe(&*error)) {
                Ok(values) => {
                    _ = inputs.secrets.state(PUBLISHER).credentials.send_replace((settings, values))
                }
                Err(_) if failures < QUIET_FAILURES => failures += 1,
                Err(why) => inputs
                    .alarms
                    .raise(AlarmName::CREDENTIALS, &format!("cannot get the services' credentials: {why}")),
            }
        }
        tokio::time::sleep(RETRY_EVERY).await;
    }
}

/// Returns the hash of the credentials, if the settings assign this node a service whose credentials it lacks.
fn lacking(inputs: &Inputs) -> Option<String> {
    let own = inputs.node.variables()?.node_id;
    // A node that was just demoted may still have the statements' secrets, but is about to drop them.
    let merged = inputs
        .statements
        .settings()
        .ok()
        .filter(|it| it.lacks_secrets || inputs.placement.is_worker(&own))?;
    let fetched = inputs.secrets.fetched_credentials(&merged.credentials_sha256);
    let settings = &merged.parsed().settings;
    let is_needed = |service: &String| {
        !fetched.contains_key(service) && (service == INHERITED || settings.assigns(&own, service))
    };
    merged.parsed().credentials.keys().any(is_needed).then(|| merged.credentials_sha256.clone())
}

async fn fetch(
    inputs: &Inputs,
    holder: &Member,
    wanted: &str,
) -> Result<BTreeMap<String, Values>, Box<dyn Error>> {
    let request = ask(&inputs.secrets, Apply(key_of(&inputs.membership, &holder.node_id)?)).await?;
    let sealed: Option<String> = peers::request(holder.wg_ip, CREDENTIALS).send_json(&request).await?;
    let sealed = sealed.ok_or("it has sent no credentials")?;
    let volume_root = inputs.secrets.state(PUBLISHER).volume_root.get().ok_or(SecretsError::Locked)?.clone();
    let key = orama_runtime::blocking(move || store::node_key(&volume_root)).await??;
    let (settings, values): (String, _) =
        serde_json::from_slice(&open_parts(&key, &sealed)?).map_err(|_| "its reply is malformed")?;
    if settings == wanted { Ok(values) } else { Err("it has another revision of the settings".into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_credentials_fit_the_reply_and_small_ones_take_one_part() {
        let key = SecretKey::from_bytes(&[7; 32]).unwrap();
        let largest = vec![b'"'; 2 * orama_protocol::statement::ALL_SECRETS_LIMIT_BYTES];
        let sealed = seal_in_parts(&key.public_key(), &largest).unwrap();
        assert!(
            sealed.len() < CREDENTIALS.reply_limit_bytes && *open_parts(&key, &sealed).unwrap() == largest
        );
        let small = sealed_from_text(&seal_in_parts(&key.public_key(), b"{}").unwrap()).unwrap();
        assert_eq!(*orama_wallet::open(&key, &small).unwrap(), b"{}");
    }
}

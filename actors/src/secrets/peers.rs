//! Grants between nodes, on the port of releases. Nobody needs a token: a request opens only with the asking node's
//! WireGuard key, a grant only with the key in its volume, and a wake-up merely makes a node ask sooner.

use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use orama_config::grant::{Applicant, CREDENTIALS_LIMIT_BYTES};
use orama_keyshare::printable;
use orama_mesh::PublicKey;
use orama_protocol::rotation::{Grant, GrantRequest};
use orama_protocol::update::RELEASE_PORT;

use super::{Need, SecretsError, agree, application, need, rotation, stays, take, with_keyring};
use crate::facts::{Facts, Member};
use crate::supervise::lock;
use crate::{describe, roles};

const PATH: &str = "/grant";
const REQUEST_LIMIT_BYTES: usize = 4096;
/// Long enough for one node to answer all others at once.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// Control-plane nodes that are asked in one round.
const ASKED_AT_ONCE: usize = 3;

pub fn routes(config: &mut web::ServiceConfig) {
    let limit = web::JsonConfig::default().limit(REQUEST_LIMIT_BYTES);
    config
        .service(web::resource(PATH).app_data(limit).route(web::post().to(answer)))
        .route(&format!("{PATH}/{{node_id}}"), web::post().to(woken));
}

async fn answer(facts: web::Data<Facts>, asked: web::Json<GrantRequest>) -> HttpResponse {
    match issue(&facts, asked.into_inner()).await {
        Ok(grant) => HttpResponse::Ok().json(grant),
        Err(error) => {
            let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            HttpResponse::build(status).body(describe(&error))
        }
    }
}

async fn issue(facts: &Facts, asked: GrantRequest) -> Result<Grant, SecretsError> {
    let wireguard = key_of(facts, &asked.node_id).await?;
    let shared = agree(facts, wireguard).await?;
    with_keyring(facts, move |keyring, place| {
        let applicant = Applicant::open(&asked, &shared)?;
        lock(&place.facts.secrets().0.proofs).insert(wireguard.to_string(), applicant.issuer);
        // Or a node that missed a demotion would undo the rotation that followed it.
        if let Some(kind) = place.rotation.and_then(|rotation| super::awaited(place.facts, rotation)) {
            return Err(SecretsError::Behind(kind.clone()));
        }
        let entitlement = roles::entitlement_of(place.facts, &asked.node_id, &wireguard.to_string());
        let entitlement = entitlement.ok_or_else(|| SecretsError::Stranger(asked.node_id.clone()))?;
        Ok((keyring.issue(&applicant, &wireguard.to_string(), &entitlement, place.rotation)?, false))
    })
    .await
}

/// The named node has new secrets, or wants proof of this node's. A request for a grant is that proof.
async fn woken(facts: web::Data<Facts>, node_id: web::Path<String>) -> HttpResponse {
    let member = facts.node().members.into_iter().find(|it| it.is_node && it.node_id == *node_id);
    let is_unlisted = rotation(&facts)
        .zip(facts.variables())
        .is_some_and(|(rotation, own)| rotation.nodes.get(&own.node_id) != facts.machines().own_key.as_ref());
    if let Some(member) = member
        && (is_unlisted
            || !facts.is_worker(&node_id) && matches!(need(&facts).await, Ok(Need::Grant(_) | Need::Commit)))
        && let Err(why) = ask(&client(), &facts, &member).await
    {
        tracing::debug!("cannot get a grant: {why}");
    }
    HttpResponse::NoContent().finish()
}

/// A node that misses this asks by itself within seconds.
pub(super) async fn wake_all(facts: Facts) {
    let (members, client) = (facts.node().members, client());
    join_all(members.iter().filter(|it| it.is_node).map(|it| wake(&client, &facts, it))).await;
}

async fn wake(client: &awc::Client, facts: &Facts, member: &Member) {
    let Some(own) = facts.variables() else { return };
    let url = format!("http://{}:{RELEASE_PORT}{PATH}/{}", member.wg_ip, own.node_id);
    let _ = client.post(url).force_close().send().await;
}

/// Has the nodes that the rotation does not list prove that they hold its secrets. Returns whether all have.
pub(super) async fn seek_proofs(facts: &Facts) -> bool {
    let (Some(rotation), client) = (rotation(facts), client()) else { return true };
    let mut members = facts.node().members;
    members.retain(|it| it.is_node && !stays(facts, &rotation, &it.node_id));
    let seek = async |member: &Member| match facts.is_worker(&member.node_id) {
        true => wake(&client, facts, member).await,
        false => drop(ask(&client, facts, member).await),
    };
    join_all(members.iter().map(seek)).await;
    members.iter().all(|it| stays(facts, &rotation, &it.node_id))
}

/// Asks the control-plane nodes in turn.
pub(super) struct Asker {
    turn: usize,
}

impl Asker {
    /// From a random place, or all nodes would ask the same ones.
    pub fn new() -> Self {
        Self { turn: getrandom::u32().unwrap_or(0) as usize }
    }

    /// Returns whether a grant changed anything; an error if every request failed.
    pub async fn ask(&mut self, facts: &Facts) -> Result<bool, String> {
        let (holders, client) = (holders(facts), client());
        self.turn += ASKED_AT_ONCE;
        let asked = holders.iter().cycle().skip(self.turn % holders.len().max(1));
        let asked = asked.take(ASKED_AT_ONCE.min(holders.len()));
        let mut answers: FuturesUnordered<_> = asked.map(|holder| ask(&client, facts, holder)).collect();
        let mut outcome = None;
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(true) => return Ok(true),
                Err(_) if outcome.is_some() => {}
                answer => outcome = Some(answer),
            }
        }
        outcome.unwrap_or(Ok(false))
    }
}

async fn ask(client: &awc::Client, facts: &Facts, holder: &Member) -> Result<bool, String> {
    let asked = async {
        let reader = key_of(facts, &holder.node_id).await.map_err(|error| describe(&error))?;
        let asked = application(facts, reader).await.map_err(|error| describe(&error))?;
        let sent = client.post(format!("http://{}:{RELEASE_PORT}{PATH}", holder.wg_ip)).force_close();
        let answer = sent.send_json(&asked).await.map_err(|error| error.to_string())?;
        let mut answer = answer.timeout(ANSWER_LIMIT);
        let body =
            answer.body().limit(3 * CREDENTIALS_LIMIT_BYTES).await.map_err(|error| error.to_string())?;
        if !answer.status().is_success() {
            return Err(printable(&String::from_utf8_lossy(&body)));
        }
        let grant: Grant = serde_json::from_slice(&body).map_err(|_| "its answer is not a grant")?;
        let issuer =
            rotation(facts).filter(|it| it.epoch == grant.epoch).and_then(|it| it.issuer.parse().ok());
        let is_changed = take(facts, grant).await.map_err(|error| describe(&error))?;
        lock(&facts.secrets().0.proofs).extend(issuer.map(|issuer| (reader.to_string(), issuer)));
        Ok(is_changed)
    };
    asked.await.map_err(|why: String| format!("{}: {why}", holder.node_id))
}

fn holders(facts: &Facts) -> Vec<Member> {
    let mut members = facts.node().members;
    members.retain(|member| member.is_node && !facts.is_worker(&member.node_id));
    members
}

/// The WireGuard key of a peer that was not dismissed.
async fn key_of(facts: &Facts, node_id: &str) -> Result<PublicKey, SecretsError> {
    let wanted = node_id.to_owned();
    let key = facts.secrets().attached()?.1.with_state(move |_, state| {
        let peer = state.wireguard.peers.iter().find(|peer| peer.node_id.as_ref() == Some(&wanted))?;
        let is_dismissed = state.dismissed.iter().any(|machine| machine.public_key == peer.public_key);
        peer.public_key.parse::<PublicKey>().ok().filter(|_| !is_dismissed)
    });
    key.await?.ok_or_else(|| SecretsError::Stranger(printable(node_id)))
}

fn client() -> awc::Client {
    let connector = awc::Connector::new().timeout(CONNECT_LIMIT).limit(0);
    awc::Client::builder().connector(connector).timeout(ANSWER_LIMIT).disable_redirects().finish()
}

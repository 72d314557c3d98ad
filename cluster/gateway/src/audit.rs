//! Writes orders and their outcomes into the audit log, and has every node follow its head: what a node has seen, nobody rewrites unnoticed,
//! not even who has taken over all gateways.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix_web::ResponseError as _;
use actix_web::http::StatusCode;
use futures_util::future::join_all;
use orama_protocol::audit::{Advance, Entry, Head, Testimony, WITNESS_PATH};

use crate::agent::{Agents, Ask};
use crate::api::{ApiError, store};
use crate::registry::{Node, Role};
use crate::state::{State, now, rfc3339};
use crate::store::SqlError;

/// So that a page of entries fits into an answer.
const WHAT_BYTES: usize = 1500;
/// An order and its outcome reach the nodes together, as a rule.
const GATHER: Duration = Duration::from_secs(1);
/// For nodes that did not answer.
const AGAIN: Duration = Duration::from_secs(60);
const NODE_LIMIT: Duration = Duration::from_secs(10);
/// Longest sealed word of a node, bytes.
const SEALED_BYTES: usize = 1024;

/// It is in the log, and its outcome is not. It stays so when the gateway dies or the caller hangs up.
pub struct Order {
    state: Arc<State>,
    number: u64,
}

impl Order {
    pub async fn begin(
        state: &Arc<State>,
        who: String,
        from: String,
        what: String,
    ) -> Result<Self, ApiError> {
        tracing::info!(operator = who, from, order = what, "an order");
        Ok(Self {
            number: append(state, Entry { who, from, what, ..Entry::default() }).await?,
            state: Arc::clone(state),
        })
    }

    pub async fn end(self, status: StatusCode, why: Option<String>) {
        let what = why.map_or_else(|| status.to_string(), |why| format!("{status}: {why}"));
        let written = actix_web::rt::spawn(async move {
            if let Err(error) =
                append(&self.state, Entry { what, answers: self.number, ..Entry::default() }).await
            {
                tracing::error!(order = self.number, %error, "cannot note the outcome of an order");
            }
        });
        // The order may have been to stop the registry: its answer does not wait for that.
        let _goes_on = tokio::time::timeout(GATHER, written).await;
    }

    pub async fn ends_in<T>(self, outcome: Result<T, ApiError>) -> Result<T, ApiError> {
        let error = outcome.as_ref().err();
        self.end(error.map_or(StatusCode::OK, ApiError::status_code), error.map(ToString::to_string)).await;
        outcome
    }
}

async fn append(state: &Arc<State>, mut entry: Entry) -> Result<u64, ApiError> {
    entry.what = entry.what[..entry.what.floor_char_boundary(WHAT_BYTES)].replace(char::is_control, " ");
    let _alone = state.auditing.lock().await;
    entry.at = rfc3339(now());
    let number = store(state, move |state| state.registry.append_audit(entry)).await?;
    state.audited.notify_one();
    Ok(number)
}

pub fn witnesses(state: &State) -> Result<Vec<Node>, SqlError> {
    let nodes = state.registry.nodes()?.into_iter();
    Ok(nodes.filter(|node| node.role == Role::Agent && node.confirmed_at.is_some()).collect())
}

/// Runs as long as the gateway does, where there is a mesh.
pub async fn run(state: Arc<State>, agents: Agents) {
    let mut told = BTreeMap::<String, Head>::new();
    loop {
        let _ = tokio::time::timeout(AGAIN, state.audited.notified()).await;
        tokio::time::sleep(GATHER).await;
        let read = store(&state, |state| Ok((state.registry.audit_head()?, witnesses(state)?))).await;
        let Ok((head, mut nodes)) = read else { continue };
        told.retain(|_, known| *known == head);
        nodes.retain(|node| head.number > 0 && !told.contains_key(&node.public_key));
        let said = join_all(nodes.iter().map(|node| tell(&state, &agents, node, None))).await;
        told.extend(
            nodes.into_iter().zip(said).filter_map(|(node, said)| Some((node.public_key, said?.head))),
        );
    }
}

/// Brings a node to the end of the log. None: it does not answer, is locked, or is older than the audit log.
pub async fn tell(
    state: &Arc<State>,
    agents: &Agents,
    node: &Node,
    challenge: Option<String>,
) -> Option<Testimony> {
    let telling = async {
        let (mut advance, mut stalls) = (Advance::default(), 3_u8);
        loop {
            let asked = Advance { challenge: challenge.clone(), ..advance };
            let reply = agents
                .ask(node, Ask::Post(WITNESS_PATH, serde_json::to_vec(&asked).ok()?.into()), None)
                .await
                .ok()?;
            let mut said: Testimony = serde_json::from_slice(&reply.body).ok()?;
            said.sealed.take_if(|sealed| sealed.len() > SEALED_BYTES);
            let head = said.head.clone();
            // One that does not move on would have us read the log for as long as it likes.
            if asked.anew.as_ref().map_or(asked.after.number + asked.digests.len() as u64, |anew| anew.number)
                > head.number
            {
                stalls = stalls.checked_sub(1)?;
            }
            stalls = stalls.checked_sub(asked.anew.is_some().into())?;
            match store(state, move |state| behind(state, head)).await.ok()? {
                Some(next) => advance = next,
                None => return Some(said),
            }
        }
    };
    tokio::time::timeout(NODE_LIMIT, telling).await.ok()?
}

/// What a node with this head has not seen.
fn behind(state: &State, after: Head) -> Result<Option<Advance>, SqlError> {
    let (digests, anew) = match &state.registry.audit_after(after.number.saturating_sub(1))?[..] {
        [known, new @ ..] if known.head() == after => (new.iter().map(Entry::digest).collect(), None),
        _ => (vec![], Some(state.registry.audit_head()?).filter(|head| head.number > 0)),
    };
    Ok((!digests.is_empty() || anew.is_some()).then_some(Advance { after, digests, anew, challenge: None }))
}

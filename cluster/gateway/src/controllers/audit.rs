//! Writes commands and their outcomes to the audit log, and sends its head to every node.
//! Even an attacker who controls all gateways cannot rewrite unnoticed what a node has seen.

mod journal;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use actix_web::http::StatusCode;
use futures_util::future::join_all;
use orama_protocol::audit::{Advance, Entry, Head, Testimony, WITNESS_PATH};
use tokio::sync::Notify;

use crate::clients::agents::{Agents, Ask};
use crate::clients::sql::SqlError;
use crate::clock::{now, rfc3339};
use crate::registry::{Blocking as _, Node, Registry, Role, grant};
pub use journal::Journal;

grant!(Tables: Audit, Nodes);

/// So that a page of entries fits into an answer.
const WHAT_BYTES: usize = 1500;
/// A command and its outcome usually reach the nodes together.
const GATHER: Duration = Duration::from_secs(1);
/// For nodes that did not answer.
const AGAIN: Duration = Duration::from_secs(60);
const NODE_LIMIT: Duration = Duration::from_secs(10);
/// Longest encrypted attestation of a node, bytes.
const SEALED_BYTES: usize = 1024;
/// Between two logged rejections of one operator: a read-only key must not be able to fill the registry.
const REJECTIONS_APART: Duration = Duration::from_secs(600);

/// A logged command whose outcome is not logged yet. It stays that way if the gateway dies or the caller disconnects.
pub struct Order {
    log: Arc<AuditLog>,
    number: u64,
}

impl Order {
    pub async fn end(self, status: StatusCode, why: Option<String>) {
        let what = why.map_or_else(|| status.to_string(), |why| format!("{status}: {why}"));
        let written = orama_runtime::spawn("audit-entry", async move {
            if let Err(error) =
                self.log.append(Entry { what, answers: self.number, ..Entry::default() }).await
            {
                tracing::error!(order = self.number, %error, "cannot log the outcome of a command");
            }
        });
        // The command may have stopped the registry, so the response does not wait long for the write.
        let _goes_on = tokio::time::timeout(GATHER, written).await;
    }
}

pub struct AuditLog {
    registry: Arc<Registry<Tables>>,
    /// Takes the entries while the gateway is degraded.
    journal: Option<Arc<Journal>>,
    appending: tokio::sync::Mutex<()>,
    appended: Notify,
    /// When a rejection was last logged, by operator.
    rejected: Mutex<BTreeMap<String, Instant>>,
}

impl AuditLog {
    pub fn new(registry: Arc<Registry<Tables>>) -> Self {
        Self {
            registry,
            journal: None,
            appending: tokio::sync::Mutex::default(),
            appended: Notify::default(),
            rejected: Mutex::default(),
        }
    }

    pub fn with_journal(self, journal: Option<Arc<Journal>>) -> Self {
        Self { journal, ..self }
    }

    /// Logs a command before it is carried out.
    pub async fn begin(self: &Arc<Self>, who: String, from: String, what: String) -> Result<Order, SqlError> {
        tracing::info!(operator = who, from, order = what, "command received");
        let number = self.append(Entry { who, from, what, ..Entry::default() }).await?;
        Ok(Order { log: Arc::clone(self), number })
    }

    /// Whether a rejected command of this operator goes into the log. If so, the next ones for a while do not.
    pub fn logs_rejection(&self, operator: &str) -> bool {
        let mut last = self.rejected.lock().unwrap_or_else(PoisonError::into_inner);
        last.retain(|_, at| orama_runtime::elapsed(at) < REJECTIONS_APART);
        !last.contains_key(operator) && last.insert(operator.to_owned(), orama_runtime::now()).is_none()
    }

    async fn append(self: &Arc<Self>, mut entry: Entry) -> Result<u64, SqlError> {
        entry.what = entry.what[..entry.what.floor_char_boundary(WHAT_BYTES)].replace(char::is_control, " ");
        let _alone = self.appending.lock().await;
        entry.at = rfc3339(now());
        let number = self.store(move |this| match &this.journal {
            Some(journal) => journal.append(entry),
            None => this.registry.append_audit(entry),
        });
        let number = number.await?;
        self.appended.notify_one();
        Ok(number)
    }

    pub fn witnesses(&self) -> Result<Vec<Node>, SqlError> {
        let nodes = self.registry.nodes()?.into_iter();
        Ok(nodes.filter(|node| node.role == Role::Agent && node.confirmed_at.is_some()).collect())
    }

    /// Runs as long as the gateway does, where there is a mesh.
    pub async fn run(self: Arc<Self>, agents: Agents) {
        let mut told = BTreeMap::<String, Head>::new();
        loop {
            let _ = tokio::time::timeout(AGAIN, self.appended.notified()).await;
            tokio::time::sleep(GATHER).await;
            let read = self.store(|this| Ok((this.registry.audit_head()?, this.witnesses()?))).await;
            let Ok((head, mut nodes)) = read else { continue };
            told.retain(|_, known| *known == head);
            nodes.retain(|node| head.number > 0 && !told.contains_key(&node.public_key));
            let said = join_all(nodes.iter().map(|node| self.advance(&agents, node, None))).await;
            told.extend(
                nodes.into_iter().zip(said).filter_map(|(node, said)| Some((node.public_key, said?.head))),
            );
        }
    }

    /// Brings a node to the end of the log. None: it does not answer, or is locked.
    pub async fn advance(
        self: &Arc<Self>,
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
                if asked
                    .anew
                    .as_ref()
                    .map_or(asked.after.number + asked.digests.len() as u64, |anew| anew.number)
                    > head.number
                {
                    stalls = stalls.checked_sub(1)?;
                }
                stalls = stalls.checked_sub(asked.anew.is_some().into())?;
                match self.store(move |this| this.behind(head)).await.ok()? {
                    Some(next) => advance = next,
                    None => return Some(said),
                }
            }
        };
        tokio::time::timeout(NODE_LIMIT, telling).await.ok()?
    }

    /// What a node with this head has not seen.
    fn behind(&self, after: Head) -> Result<Option<Advance>, SqlError> {
        let (digests, anew) = match &self.registry.audit_after(after.number.saturating_sub(1))?[..] {
            [known, new @ ..] if known.head() == after => (new.iter().map(Entry::digest).collect(), None),
            _ => (vec![], Some(self.registry.audit_head()?).filter(|head| head.number > 0)),
        };
        Ok((!digests.is_empty() || anew.is_some()).then_some(Advance {
            after,
            digests,
            anew,
            challenge: None,
        }))
    }
}

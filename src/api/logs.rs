//! `GET /v1/agent/logs` (the last lines) and `GET /v1/agent/logs/search` (filtered and paged), for one
//! service, the agent, or all of them. A name becomes part of a path only after it was found among the node's
//! services.

use std::collections::{BTreeMap, BTreeSet};

use actix_web::{HttpResponse, web};
use orama_actors::services::{EARLY_SERVICE, TailError};
use orama_actors::shared::logs::search::{Cursor, Filter, Retained, json_bytes};
use orama_actors::shared::logs::{TAIL_BYTES, retained};
use orama_failure::chain as describe;
use orama_protocol::agent::LogLines;
use orama_protocol::empty_is_absent;
use orama_protocol::errors::ErrorCode;
use orama_protocol::logs::{LogExcerpt, LogPage, LogQuery};
use serde::Deserialize;

use super::{AGENT, NodeContext, known_service, refuse, refuse_name};
use crate::diagnosis::Sources;

/// The limit on log text in one response, in bytes of JSON. It is half of what a gateway accepts, because
/// each log may exceed its part by a line.
const BUDGET_BYTES: usize = orama_protocol::BODY_LIMIT_BYTES / 2;
/// The key that announces a truncated response. No service can have this name.
const TRUNCATED: &str = "_truncated";

#[derive(Deserialize)]
pub struct Query {
    #[serde(default, deserialize_with = "empty_is_absent")]
    service: Option<String>,
    #[serde(default, deserialize_with = "empty_is_absent")]
    lines: Option<LogLines>,
    /// Starts each line with its time. The agent's own lines always do.
    #[serde(default)]
    timestamps: bool,
}

pub async fn logs(
    node: web::Data<NodeContext>,
    sources: web::Data<Sources>,
    query: web::Query<Query>,
) -> HttpResponse {
    let lines = query.lines.unwrap_or_default().get();
    let filter = Filter { lines, timestamps: query.timestamps, ..Filter::default() };
    respond(node, sources, query.into_inner().service, move |logs| {
        let (mut texts, mut truncated) = (BTreeMap::new(), Vec::new());
        logs.each(|name, log, budget| {
            let (text, complete) = match log {
                Ok(log) => log.tail(&filter, budget.max(TAIL_BYTES)),
                Err(error) => (format!("({error})\n"), true),
            };
            truncated.extend((!complete).then(|| name.to_owned()));
            json_bytes(texts.entry(name.to_owned()).or_insert(text))
        })?;
        if !truncated.is_empty() {
            let names = truncated.join(", ");
            texts.insert(TRUNCATED.into(), format!("older lines of {names} did not fit this response\n"));
        }
        Ok(texts)
    })
    .await
}

pub async fn search(
    node: web::Data<NodeContext>,
    sources: web::Data<Sources>,
    query: web::Query<LogQuery>,
) -> HttpResponse {
    let (filter, mut cursors) = match parse(&query) {
        Ok(parsed) => parsed,
        Err(why) => return refuse(ErrorCode::BadRequest, why),
    };
    respond(node, sources, query.into_inner().service, move |logs| {
        let mut page = LogPage::default();
        logs.each(|name, log, budget| {
            let excerpt = match log {
                Ok(log) => {
                    let (excerpt, cursor) = log.page(&filter, cursors.get(name).copied(), budget);
                    cursors.insert(name.to_owned(), cursor);
                    excerpt
                }
                // Its cursor stays, so a follower resumes when the log is readable again.
                Err(error) => LogExcerpt { error: Some(describe(&error)), ..LogExcerpt::default() },
            };
            json_bytes(&page.logs.entry(name.to_owned()).or_insert(excerpt).text)
        })?;
        page.cursor = cursors.iter().map(|(name, cursor)| format!("{name}.{cursor}/")).collect();
        Ok(page)
    })
    .await
}

fn parse(query: &LogQuery) -> Result<(Filter, BTreeMap<String, Cursor>), String> {
    query.check()?;
    let since = query.since.as_deref().map(str::parse).transpose();
    let filter = Filter {
        lines: query.lines.unwrap_or_default().get(),
        grep: query.grep.clone(),
        since: since.map_err(|_| "since is not an RFC 3339 time such as 2026-01-31T08:00:00Z")?,
        timestamps: query.timestamps,
    };
    let cursors = query.cursor.as_deref().unwrap_or_default().split_terminator('/').map(|entry| {
        let (name, cursor) = entry.rsplit_once('.')?;
        Some((name.to_owned(), cursor.parse().ok()?))
    });
    Ok((filter, cursors.collect::<Option<_>>().ok_or("cursor is not one that this route returned")?))
}

/// The logs that a request names.
struct Selection {
    node: web::Data<NodeContext>,
    sources: web::Data<Sources>,
    /// `None` selects every log.
    service: Option<String>,
}

impl Selection {
    /// Reads one log at a time. `take` gets its part of the budget and returns what it used. An unreadable
    /// log fails the request only if no other was asked for.
    fn each(
        &self,
        mut take: impl FnMut(&str, Result<Retained, TailError>, usize) -> usize,
    ) -> Result<(), TailError> {
        let mut names: BTreeSet<String> = self.node.registry.facts.states.services().into_keys().collect();
        names.extend(self.sources.services().chain([AGENT.to_owned()]));
        if let Some(name) = &self.service {
            let name = names.get(name).ok_or_else(|| TailError::Unknown(name.clone()))?;
            take(name, Ok(self.read(name)?), BUDGET_BYTES);
            return Ok(());
        }
        let mut left = BUDGET_BYTES;
        for (index, name) in names.iter().enumerate() {
            left = left.saturating_sub(take(name, self.read(name), left / (names.len() - index)));
        }
        Ok(())
    }

    fn read(&self, name: &str) -> Result<Retained, TailError> {
        let read = match name {
            AGENT => self.node.log.retained(),
            _ if name == EARLY_SERVICE || self.node.registry.facts.node.get().volume_ready => {
                retained(&self.sources.logs.path_of(name))
            }
            _ => return Err(TailError::Locked),
        };
        read.map_err(|source| TailError::Read { name: name.to_owned(), source })
    }
}

/// Runs `read` on the API's own bounded pool of blocking threads.
async fn respond<T: serde::Serialize + Send + 'static>(
    node: web::Data<NodeContext>,
    sources: web::Data<Sources>,
    service: Option<String>,
    read: impl FnOnce(Selection) -> Result<T, TailError> + Send + 'static,
) -> HttpResponse {
    let service = service.filter(|name| name != "all");
    if service.as_ref().is_some_and(|name| name != AGENT && !known_service(&node, name)) {
        return refuse_name(&node);
    }
    match orama_runtime::blocking(move || read(Selection { node, sources, service })).await {
        Ok(Ok(body)) => HttpResponse::Ok().json(body),
        Ok(Err(error @ TailError::Unknown(_))) => refuse(ErrorCode::UnknownService, describe(&error)),
        Ok(Err(error @ TailError::Locked)) => refuse(ErrorCode::NodeLocked, describe(&error)),
        Ok(Err(error @ TailError::Read { .. })) => refuse(ErrorCode::AgentFailed, describe(&error)),
        Err(_) => {
            refuse(ErrorCode::AgentFailed, "cannot read the logs: the reader panicked; see the agent's log")
        }
    }
}

//! Collects what the node view shows from the node's agent. Each part may be missing without hiding the others.

use std::time::Duration;

use orama_protocol::agent::Status;
use orama_protocol::logs::{AGENT_SEARCH_PATH, LogExcerpt, LogPage, LogQuery};
use orama_protocol::metrics::ServiceMetrics;

use crate::clients::agents::{Agents, Ask};
use crate::clients::status;
use crate::registry::Node;

/// Per request; with the fleet report, a refresh stays within the script's 15 s.
const TIMEOUT: Duration = Duration::from_secs(4);

pub struct Details {
    pub status: Result<Status, String>,
    pub metrics: ServiceMetrics,
    pub log: Result<LogExcerpt, String>,
}

impl Details {
    pub fn unreachable(why: &str) -> Self {
        Self {
            status: Err(why.into()),
            metrics: ServiceMetrics::default(),
            log: Err("the node is unreachable".into()),
        }
    }

    /// `query` names one log.
    pub async fn fetch(agents: &Agents, node: &Node, query: &LogQuery) -> Self {
        let metrics = agents.ask(node, Ask::Get("/v1/agent/metrics"), Some(TIMEOUT));
        let (status, metrics, log) =
            tokio::join!(status::agent(agents, node, TIMEOUT), metrics, log(agents, node, query));
        let metrics = metrics.map(|reply| ServiceMetrics::parse(&reply.body));
        Self { status, metrics: metrics.unwrap_or_default(), log }
    }
}

async fn log(agents: &Agents, node: &Node, query: &LogQuery) -> Result<LogExcerpt, String> {
    let path = format!("{AGENT_SEARCH_PATH}?{}", query.encode());
    let reply = agents.ask(node, Ask::Get(&path), Some(TIMEOUT)).await.map_err(|error| error.to_string())?;
    let service = query.service.as_deref().unwrap_or_default();
    let page = serde_json::from_slice::<LogPage>(&reply.body).ok();
    let excerpt = page.and_then(|mut page| page.logs.remove(service));
    excerpt.ok_or_else(|| format!("the node returned no log for {service}"))
}

//! Stops all services, each as soon as those that start after it have stopped.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::ServiceLinks;
use super::order::{self, Node};
use crate::service::StopInTime;
use crate::supervise::unless_gone;

/// Stops no further service once `is_cancelled` holds.
pub(super) async fn all(
    mut left: Vec<Node>,
    links: &ServiceLinks,
    why: &str,
    is_cancelled: impl Fn() -> bool,
) {
    let stop = async |name: String| {
        if let Some(link) = links.get(&name)
            && let Err(error) = unless_gone(|| link.ask(StopInTime { why: why.into() })).await
        {
            tracing::error!(service = %name, "cannot stop the service: {error}");
        }
        name
    };
    let (mut asked, mut stopping) = (Vec::new(), FuturesUnordered::new());
    while !is_cancelled() {
        for name in order::stop_groups(&left).into_iter().next().unwrap_or_default() {
            if !asked.contains(&name) {
                asked.push(name.clone());
                stopping.push(stop(name));
            }
        }
        let Some(stopped) = stopping.next().await else { return };
        left.retain(|node| node.name != stopped);
    }
}

//! Copies the owner's membership checkpoint into the header, where the admission rules read it.

use std::time::Duration;

use actix::Message;
use orama_protocol::checkpoint::Checkpoint;

use super::{Feed, PeersProblem};
use crate::describe;

/// After a failure, such as a header that is not read yet.
const AGAIN: Duration = Duration::from_secs(5);

/// Remembers these machines as removed, and drops those that are still peers. The sender has verified the checkpoint.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), PeersProblem>")]
pub struct Remember(pub Checkpoint);

/// Runs as long as the agent does. It repeats the latest checkpoint at each boot, which completes an interrupted write.
pub async fn follow(feed: impl Into<Feed>) {
    let Feed { facts, custody } = feed.into();
    let statements = facts.statements();
    let mut changes = statements.changes();
    loop {
        if let Some(latest) = statements.latest::<Checkpoint>() {
            let answer = custody.ask(Remember(latest.body)).await;
            if let Ok(Err(problem @ (PeersProblem::Record(_) | PeersProblem::List(_)))) = &answer {
                tracing::warn!("cannot apply the membership checkpoint: {}", describe(problem));
            }
            if !matches!(answer, Ok(Ok(()))) {
                tokio::time::sleep(AGAIN).await;
                continue;
            }
        }
        // The sender lives as long as `statements`.
        let _ = changes.changed().await;
    }
}

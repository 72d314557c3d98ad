//! The command with which a leaving node erases itself. It is best effort, since a dead node must be able to leave.

use std::sync::Arc;
use std::time::Duration;

use actix_web::web::Bytes;
use orama_protocol::errors::ErrorCode;
use orama_protocol::peers::LEAVE_LIMIT;
use orama_protocol::service_data::KEEP_DATA;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Membership;
use super::losses::Kind;
use super::own_data::{self, Loss};
use crate::clients::agents::{Agents, Ask, AskError};
use crate::clients::sql::SqlError;
use crate::registry::{Blocking as _, Node};

const PATH: &str = "/v1/agent/command";
/// How often a node is told that cannot be reached, and the pause between.
const TRIES: u32 = 3;
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Delivery {
    Done,
    HasData,
    Refused,
    Unreachable,
}

impl Membership {
    /// Returns why the node must stay, if it has gained data since the leave's last check. A node that refuses to
    /// leave for another reason is stopped.
    pub(super) async fn command_leave(
        self: &Arc<Self>,
        agents: &Agents,
        node: &Node,
    ) -> Result<Option<Loss>, SqlError> {
        let public_key = node.public_key.clone();
        let leave = match self.store(move |this| this.registry.dismissal(&public_key)).await? {
            Some(signature) => json!({ "action": "leave", "dismissal": signature }),
            None => json!({ "action": "leave" }),
        };
        let path = if self.can_be_held_back(node).await? { &format!("{PATH}?{KEEP_DATA}") } else { PATH };
        let delivery = send(agents, node, path, &leave).await;
        let loss = match delivery {
            Delivery::Done => None,
            Delivery::HasData => {
                self.note_loss(node, Kind::OwnData, Some(own_data::refused())).await?;
                Some(own_data::refused())
            }
            // The node may not have looked at its data, or its refusal may have been lost.
            Delivery::Refused | Delivery::Unreachable => self.last_own_data(agents, node).await?,
        };
        if delivery == Delivery::Refused && loss.is_none() {
            send(agents, node, PATH, &json!({ "action": "stop" })).await;
        }
        Ok(loss)
    }
}

async fn send(agents: &Agents, node: &Node, path: &str, command: &Value) -> Delivery {
    let (body, mut tries) = (Bytes::from(command.to_string()), 1..TRIES);
    loop {
        match agents.ask_for(node, Ask::Post(path, body.clone()), LEAVE_LIMIT).await {
            // A connection that ended just then must not leave a node behind that knows nothing of it.
            Err(AskError::Unreachable { .. }) if tries.next().is_some() => sleep(PAUSE).await,
            Err(error) => {
                tracing::warn!(node_id = node.node_id, %error, "cannot send the leave command");
                return Delivery::Unreachable;
            }
            Ok(reply) if reply.status.is_success() => return Delivery::Done,
            Ok(reply) => {
                tracing::warn!(node_id = node.node_id, status = %reply.status, "a leaving node refused a command");
                let error = serde_json::from_slice::<Value>(&reply.body).unwrap_or_default();
                let has_data = error["code"] == ErrorCode::LastCopy.name();
                return if has_data { Delivery::HasData } else { Delivery::Refused };
            }
        }
    }
}

//! `POST /v1/agent/update` and `/v1/agent/rollback`: commands that control OS updates.

use actix_web::{HttpResponse, web};
use orama_actors::shared::lifecycle::machine::Phase;
use orama_actors::update::{GetUpdate, Order, OrderRefused, RollBack, RollbackRefused};
use orama_protocol::errors::ErrorCode;
use orama_protocol::update::{UpdateOrder, UpdateRequest};
use orama_wallet::statement::Deed;

use super::{NodeContext, done, refuse, unavailable};

/// Longest version that is looked for, characters.
const VERSION_LIMIT: usize = 64;

pub async fn update(node: web::Data<NodeContext>, body: web::Json<UpdateRequest>) -> HttpResponse {
    let UpdateRequest { order, version, signature } = body.into_inner();
    let plain =
        |text: &String| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".~^-+".contains(&byte));
    if version.as_ref().is_some_and(|version| version.len() > VERSION_LIMIT || !plain(version)) {
        return refuse(
            ErrorCode::BadRequest,
            "a version has at most 64 letters, digits and the characters . ~ ^ - +",
        );
    }
    if let (UpdateOrder::Check, Some(version)) = (order, &version)
        && let Some(refusal) = node.refuse_unsigned(Deed::Install(version), signature.as_deref())
    {
        return refusal;
    }
    tracing::info!(%order, version, "update command from the gateway");
    match node.registry.update.ask(Order { order, version }).await {
        Ok(Ok(())) => {
            node.registry.update.ask(GetUpdate).await.map_or_else(unavailable, |it| done(it.state.name()))
        }
        Ok(Err(error @ (OrderRefused::Denied(_) | OrderRefused::NotNow(_) | OrderRefused::NoSigner))) => {
            refuse(ErrorCode::Conflict, error.to_string())
        }
        Ok(Err(error @ OrderRefused::NotOpen)) => refuse(ErrorCode::NodeLocked, error.to_string()),
        Err(error) => unavailable(error),
    }
}

/// Answers with the version that boots next. The owner's statement authorizes it.
pub async fn rollback(node: web::Data<NodeContext>) -> HttpResponse {
    match node.registry.update.ask(RollBack).await {
        Ok(Ok(version)) => done(&version),
        Ok(Err(error)) => {
            let (code, message) = explain_rollback(&error, node.registry.facts.node.get().phase);
            refuse(code, message)
        }
        Err(error) => unavailable(error),
    }
}

/// Only an unlocked node gets this far. If the update actor is not open although the node is running, it
/// manages no slots at all, and its advice to unlock the node would be wrong.
fn explain_rollback(error: &RollbackRefused, phase: Phase) -> (ErrorCode, String) {
    let code = match error {
        RollbackRefused::NotOpen if phase == Phase::Running => {
            let message = "the node has no other release to boot, because its updates are disabled: its image \
                           trusts no release signer, or its update state is unreadable";
            return (ErrorCode::NoRollbackTarget, message.into());
        }
        RollbackRefused::NotOpen => {
            return (ErrorCode::NodeNotRunning, format!("the node is {}, not running", phase.name()));
        }
        RollbackRefused::Unauthorized => ErrorCode::Forbidden,
        RollbackRefused::Finalized(_) | RollbackRefused::NoTarget(_) | RollbackRefused::Forked(_) => {
            ErrorCode::NoRollbackTarget
        }
        RollbackRefused::OtherRelease { .. }
        | RollbackRefused::Resharing
        | RollbackRefused::Denied(_)
        | RollbackRefused::Write(_) => ErrorCode::Conflict,
    };
    (code, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_node_without_another_slot_is_not_told_to_unlock() {
        for (phase, expected) in [
            (Phase::Running, ErrorCode::NoRollbackTarget),
            (Phase::StartingServices, ErrorCode::NodeNotRunning),
        ] {
            let (code, message) = explain_rollback(&RollbackRefused::NotOpen, phase);
            assert_eq!(code, expected);
            assert!(!message.contains("unlock") && !code.next_step().contains("unlock"), "{message}");
        }
    }
}

use std::collections::BTreeSet;

use serde_json::json;

use super::*;

fn received(status: u16, body: serde_json::Value) -> ErrorCode {
    serde_json::from_value::<ErrorResponse>(body).unwrap().code(status)
}

#[test]
fn every_code_has_its_own_name_and_survives_the_wire() {
    let names = BTreeSet::from_iter(ErrorCode::ALL.iter().map(|code| code.name()));
    assert_eq!(names.len(), ErrorCode::ALL.len());
    for &code in ErrorCode::ALL {
        assert_eq!(received(code.status(), json!(ErrorResponse::new(code, "no"))), code);
    }
}

#[test]
fn a_refusal_has_its_message_beside_the_code() {
    let sent = json!(ErrorResponse::new(ErrorCode::NodeLocked, "it is locked"));
    assert_eq!(sent, json!({ "error": "it is locked", "code": "node_locked" }));
}

#[test]
fn exit_statuses_are_derived_from_the_http_status() {
    for &code in ErrorCode::ALL {
        let expected = match code.status() {
            _ if code == ErrorCode::InvalidService => Exit::NotFound,
            401 | 403 => Exit::Unauthorized,
            404 => Exit::NotFound,
            502 | 504 => Exit::Unreachable,
            _ => Exit::Failed,
        };
        assert_eq!(code.exit(), expected, "{code:?}");
    }
}

#[test]
fn the_message_never_decides_the_code() {
    let over_budget = format!("{}: no", crate::gateway::OVER_BUDGET);
    for (code, expected) in [
        (json!(null), ErrorCode::Conflict),
        (json!("last_copy"), ErrorCode::LastCopy),
        (json!("from_a_later_release"), ErrorCode::Conflict),
        (json!("unknown_node"), ErrorCode::Conflict),
    ] {
        assert_eq!(received(409, json!({ "error": over_budget, "code": code })), expected, "{code}");
    }
}

#[test]
fn every_status_has_a_general_code() {
    use ErrorCode::{BadRequest, Internal, Unclaimed};
    assert_eq!(ErrorCode::of_status(crate::claim::UNCLAIMED_STATUS), Unclaimed);
    assert_eq!([418, 507].map(ErrorCode::of_status), [BadRequest, Internal]);
}

#[test]
fn a_nodes_refusal_is_read_by_its_code() {
    use ErrorCode::{ClockMismatch, EnrollmentRefused};

    use crate::enroll::NodeMessage;
    let clock = "but this node's clock says 1970";
    for (message, expected) in [
        (NodeMessage::refused(ClockMismatch, "other words".into()), Some(ClockMismatch)),
        (NodeMessage::refused(EnrollmentRefused, clock.into()), Some(EnrollmentRefused)),
        (NodeMessage::refused(ErrorCode::AgentTokenRejected, String::new()), Some(EnrollmentRefused)),
        (NodeMessage::Provisioned, None),
    ] {
        let text = serde_json::to_string(&message).unwrap();
        assert_eq!(serde_json::from_str::<NodeMessage>(&text).unwrap().refusal(), expected, "{text}");
    }
}

#[test]
fn the_obstacle_to_a_rotation_is_read_by_its_code() {
    use crate::rotate::{RotationState, STILL_VOTES};
    let state =
        |obstacle: &str| RotationState { obstacle: Some(obstacle.into()), ..RotationState::default() };
    let read = |sent: RotationState| {
        serde_json::from_value::<RotationState>(json!(sent)).unwrap().obstacle().map(|it| it.0)
    };
    let (remain, conflict) = (ErrorCode::VotersRemain, ErrorCode::Conflict);
    assert_eq!(read(state("other words").with_obstacle_code(remain)), Some(remain));
    assert_eq!(read(state(STILL_VOTES).with_obstacle_code(conflict)), Some(conflict));
    assert_eq!(read(RotationState::default().with_obstacle_code(conflict)), None);
}

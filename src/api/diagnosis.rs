//! `GET /v1/agent/diagnosis?topic=TOPIC`. It changes nothing, so it also works while the node is locked.

use actix_web::{HttpResponse, web};
use orama_failure::chain as describe;
use orama_protocol::diagnosis::Topic;
use orama_protocol::errors::ErrorCode;
use serde::Deserialize;

use super::{NodeContext, refuse};
use crate::diagnosis::{DiagnosisError, Sources};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Query {
    topic: Topic,
}

pub async fn diagnosis(
    node: web::Data<NodeContext>,
    sources: web::Data<Sources>,
    query: web::Query<Query>,
) -> HttpResponse {
    match sources.diagnose(&node, query.topic).await {
        Ok(diagnosis) => HttpResponse::Ok().json(diagnosis),
        Err(error @ DiagnosisError::Shared(_)) => refuse(ErrorCode::Conflict, describe(&error)),
        Err(error @ (DiagnosisError::Busy | DiagnosisError::Timeout)) => {
            refuse(ErrorCode::Unavailable, describe(&error))
        }
        Err(error @ DiagnosisError::Read { .. }) => refuse(ErrorCode::AgentFailed, describe(&error)),
    }
}

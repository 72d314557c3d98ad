//! `POST /v1/agent/statement`: one of the owner's statements.
//! `GET /v1/agent/statements`: what this node has accepted.
//! `POST /v1/agent/finalize`: a step of finalizing the release.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_actors::boot::GetStatus;
use orama_config::statement::Taken;
use orama_failure::chain as describe;
use orama_protocol::errors::ErrorCode;
use orama_protocol::finalize::{FinalizeCommand, NodeRelease};
use orama_protocol::statement::OwnerStatement;
use serde::Deserialize;

use super::{NodeContext, code_of_status, done, refuse};

pub async fn accept(node: web::Data<NodeContext>, statement: web::Json<OwnerStatement>) -> HttpResponse {
    match node.registry.facts.statements.accept(statement.into_inner()).await {
        Ok(Taken::New) => done("accepted"),
        Ok(Taken::Known) => done("known"),
        Err(error) => {
            tracing::warn!("{}", describe(&error));
            let code =
                ErrorCode::of_statement(error.status()).unwrap_or_else(|| code_of_status(error.status()));
            refuse(code, describe(&error))
        }
    }
}

#[derive(Deserialize)]
pub struct ListQuery {
    #[serde(default)]
    full: bool,
    kind: Option<String>,
}

pub async fn list(
    request: HttpRequest,
    node: web::Data<NodeContext>,
    query: web::Query<ListQuery>,
) -> HttpResponse {
    let facts = &node.registry.facts;
    let mut report = match facts.statements.report(query.full).await {
        Ok(report) => report,
        Err(error) => return refuse(code_of_status(error.status()), describe(&error)),
    };
    report.statements.extend(query.kind.as_ref().and_then(|kind| facts.statements.statement(kind)));
    // A node file is kept outside the cluster, and may be stolen without the wallet.
    if super::operator::is_from_file(&request, &node) {
        report.statements.iter_mut().for_each(|statement| statement.secret = None);
    }
    report.settings = facts.decisions.settings_in_use();
    report.profiles = facts.profiles.in_use();
    report.secrets = facts.secrets.status();
    let healthy = node.registry.boot.ask(GetStatus).await.is_ok_and(|status| status.healthy);
    match facts.statements.release().await {
        Ok(Ok(release)) => report.release = Some(NodeRelease { healthy, ..release }),
        Ok(Err(error)) => tracing::debug!("{}", describe(&error)),
        Err(_) => {}
    }
    HttpResponse::Ok().json(report)
}

pub async fn finalize(node: web::Data<NodeContext>, command: web::Json<FinalizeCommand>) -> HttpResponse {
    match node.registry.facts.statements.finalize(command.into_inner()).await {
        Ok(Ok(())) => done("done"),
        Ok(Err(error)) => refuse(code_of_status(error.status()), describe(&error)),
        Err(why) => {
            refuse(ErrorCode::Unavailable, format!("cannot finalize the release: {why}; see the agent's log"))
        }
    }
}

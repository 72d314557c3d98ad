//! Limits what the holder of a node file or recovery file may do without the owner's wallet. Such a file has
//! the agent token and a WireGuard key, and its holder is recognized by the mesh address. The file alone
//! allows reading, and sending what the owner has signed.

use std::net::IpAddr;
use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use orama_actors::custody::MayLeave;
use orama_protocol::agent::Action;
use orama_protocol::recovery::{CLUSTER_SECRET_PATH, OWNER_PARAMETER};
use orama_wallet::statement::Deed;

use super::NodeContext;

/// The signature at genesis also covers an adoption that follows within this time.
const ADOPTION: Duration = Duration::from_secs(3600);

/// Checks a command other than `status`. A command that carries its own signature is verified later.
pub async fn refusal_of_command(
    request: &HttpRequest,
    node: &NodeContext,
    action: Action,
) -> Option<HttpResponse> {
    let needs_dismissal = async || matches!(node.registry.custody.ask(MayLeave(None)).await, Ok(Ok(false)));
    if action == Action::Poweroff || (action == Action::Leave && needs_dismissal().await) {
        return None;
    }
    refusal_unless_signed(request)
}

/// Whether the request comes through a file's tunnel. A handler of `GET` must then leave out secrets.
pub fn is_from_file(request: &HttpRequest, node: &NodeContext) -> bool {
    let source = request.peer_addr().map(|address| address.ip().to_canonical());
    matches!(source, Some(IpAddr::V4(source)) if node.registry.facts.membership.is_operator(source))
}

pub fn refusal_unless_signed(request: &HttpRequest) -> Option<HttpResponse> {
    let node = request.app_data::<web::Data<NodeContext>>()?;
    if is_from_file(request, node) { refusal_of_anyone(request, node) } else { None }
}

/// Demands the owner's signature whatever the caller's address, as [`CLUSTER_SECRET_PATH`] requires.
pub fn refusal_of_anyone(request: &HttpRequest, node: &NodeContext) -> Option<HttpResponse> {
    let facts = node.registry.facts.node.get();
    let is_genesis = facts.identity.is_some_and(|identity| identity.first == Some(true));
    let is_adoption = [CLUSTER_SECRET_PATH, "/v1/agent/peers"].contains(&path(request));
    if is_genesis && is_adoption && !facts.listed && node.registry.facts.node.enrolled_within(ADOPTION) {
        return None;
    }
    let mut parameters = request.query_string().split('&').filter_map(|pair| pair.split_once('='));
    let signature = parameters.find(|(name, _)| *name == OWNER_PARAMETER).map(|(_, value)| value);
    node.refuse_unsigned(Deed::Manage, signature)
}

/// Returns the path as the router sees it, with percent escapes decoded.
fn path(request: &HttpRequest) -> &str {
    request.match_info().as_str()
}

#[cfg(test)]
#[path = "operator_tests.rs"]
mod tests;

//! The nodes' roles. A demotion takes a lease for each service that it stops before its statement is delivered.

use std::collections::BTreeMap;

use actix_web::{HttpResponse, web};
use futures_util::future::join_all;
use orama_config::settings::Settings;
use orama_keyshare::printable;
use orama_protocol::agent::ServiceStatus;
use orama_protocol::agent::Status;
use orama_protocol::errors::ErrorCode;
use orama_protocol::role_change::{RoleChange, RoleList, RoleOfNode};
use orama_protocol::roles::{NodeRole, Roles};
use orama_protocol::statement::STATEMENT_LIMIT_BYTES;

use super::{ApiError, lookup, request};
use crate::clients::agents::Agents;
use crate::clients::status;
use crate::config::{Config, ControlPlane};
use crate::controllers::budget::{Budget, Disruption, GUARDIAN, LOOK_LIMIT, is_raft};
use crate::controllers::membership::{Membership, own_data};
use crate::controllers::statements::Statements;
use crate::registry::{Blocking as _, Node, Registry, Role};

type Services = BTreeMap<String, ServiceStatus>;

pub async fn list(
    _: request::NoQuery,
    config: web::Data<Config>,
    registry: web::Data<Registry>,
) -> Result<HttpResponse, ApiError> {
    Ok(HttpResponse::Ok().json(roles(&config, &registry).await?))
}

async fn roles(config: &Config, registry: &web::Data<Registry>) -> Result<RoleList, ApiError> {
    let (mut nodes, workers) =
        registry.store(|registry| Ok((registry.nodes()?, registry.workers()?))).await?;
    nodes.retain(|node| node.role == Role::Agent && node.confirmed_at.is_some());
    let fixed = match config.control_plane() {
        ControlPlane::SelfHosted => None,
        ControlPlane::External { .. } | ControlPlane::Detached => {
            Some("only the nodes of a self-hosted cluster have roles".to_owned())
        }
    };
    let entry = |node: Node| {
        let role = NodeRole::worker_if(workers.contains(&node.node_id));
        (node.node_id, RoleOfNode { role, wireguard: node.public_key })
    };
    Ok(RoleList { nodes: nodes.into_iter().map(entry).collect(), fixed })
}

#[allow(clippy::too_many_arguments)]
pub async fn change(
    _: request::NoQuery,
    config: web::Data<Config>,
    registry: web::Data<Registry>,
    budget: web::Data<Budget>,
    membership: web::Data<Membership>,
    statements: web::Data<Statements>,
    agents: web::Data<Agents>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let RoleChange { node_id, statement, force } =
        request::json(&request::body_of_at_most(STATEMENT_LIMIT_BYTES, payload).await?)?;
    let signed: Roles = orama_config::statement::body(&statement)
        .map_err(|error| ApiError::bad_request(orama_failure::chain(&error)))?;
    let node = lookup::find_agent(&registry, Some(node_id), None).await?;
    let before = roles(&config, &registry).await?;
    let (_, stored) = registry.store(Registry::decided::<Roles>).await?.unwrap_or_default();
    let is_demotion = check(&before, &stored, &signed, &node.node_id).map_err(conflict)?;
    let mut leases = Vec::new();
    let submitted = async {
        if is_demotion {
            for service in stopping(&registry, &membership, &agents, &node, force).await? {
                leases.push(budget.take(&agents, &node, Disruption::Stop(Some(service)), force).await?);
            }
        }
        Ok::<_, ApiError>(statements.submit(&agents, statement).await?)
    };
    let submitted = submitted.await;
    if submitted.is_err() {
        for lease in leases {
            budget.release(lease).await;
        }
    }
    Ok(HttpResponse::Ok().json(submitted?))
}

fn conflict(why: String) -> ApiError {
    ApiError::coded(ErrorCode::Conflict, why)
}

/// Whether the statement demotes the node. It may change no other, as only this one's services are checked.
fn check(before: &RoleList, stored: &Roles, signed: &Roles, node_id: &str) -> Result<bool, String> {
    if let Some(why) = &before.fixed {
        return Err(why.clone());
    }
    let after = |id: &str, node: &RoleOfNode| signed.of(id, &node.wireguard).unwrap_or(node.role);
    // Without its entry, a node has the role of its admission again.
    let is_dropped = |id: &str, key: &str| stored.of(id, key).is_some() && signed.of(id, key).is_none();
    let mut others = before.nodes.iter().filter(|(id, _)| *id != node_id);
    if let Some((id, _)) = others.find(|(id, it)| after(id, it) != it.role || is_dropped(id, &it.wireguard)) {
        return Err(format!("the statement also changes the role of {id}; run the command again"));
    }
    if before.nodes.iter().all(|(id, node)| after(id, node).is_worker()) {
        return Err(format!("{node_id} is the last control-plane node; promote another one first"));
    }
    let node = before.nodes.get(node_id).filter(|node| signed.of(node_id, &node.wireguard).is_some());
    let node = node.ok_or_else(|| format!("the statement gives no role to the enrolled node {node_id}"))?;
    Ok(!node.role.is_worker() && after(node_id, node).is_worker())
}

/// The services that the node will not have as a worker. Its gateway is one of them, as it will only forward.
async fn stopping(
    registry: &web::Data<Registry>,
    membership: &web::Data<Membership>,
    agents: &Agents,
    node: &Node,
    force: bool,
) -> Result<Vec<String>, ApiError> {
    let node_id = &node.node_id;
    let own = status::agent(agents, node, LOOK_LIMIT).await.ok().filter(|it| !it.is_locked());
    if own.is_none() && !force {
        return Err(conflict(format!(
            "{node_id} is locked or unreachable, so it cannot leave its Raft groups; bring it back, remove it, or force it"
        )));
    }
    let read = |registry: &Registry| Ok((registry.nodes()?, registry.workers()?, registry.settings()?));
    let (mut others, workers, settings) = registry.store(read).await?;
    if let Some(why) = own.as_ref().filter(|_| !force).and_then(|own| stranded(own, node_id, &settings)) {
        return Err(ApiError::coded(ErrorCode::LastCopy, why));
    }
    others.retain(|it| it.role == Role::Agent && it.node_id != *node_id && !workers.contains(&it.node_id));
    let others = join_all(others.iter().map(|other| status::agent(agents, other, LOOK_LIMIT))).await;
    let others = Vec::from_iter(others.into_iter().flatten().map(|status| status.services));
    // One that is silent is taken to run what the others do.
    let is_silent = own.is_none();
    let mut services =
        own.map_or_else(|| others.iter().flat_map(Services::clone).collect(), |it| it.services);
    services.retain(|name, _| name != GUARDIAN && !settings.assigns(node_id, name));
    if let Some(name) = unserved(&services, &others) {
        return Err(conflict(format!(
            "{name} is healthy on no other control-plane node, so its data would stay behind on {node_id}; repair it first"
        )));
    }
    if is_silent {
        return Ok(Vec::new());
    }
    let has_pins = services.values().any(|it| it.backup.as_ref().is_some_and(|it| it.content_port.is_some()));
    if has_pins
        && !force
        && let Some(why) = membership.last_pin(agents, node).await?
    {
        let message = format!("{node_id} {why}; wait until another node has a copy, or force it");
        return Err(ApiError::coded(ErrorCode::LastCopy, message));
    }
    Ok(services.into_keys().collect())
}

/// Names a service whose clients use this node's copy, and that the node would not run as a worker.
fn stranded(own: &Status, node_id: &str, settings: &Settings) -> Option<String> {
    let name = printable(own_data::served_by(own, node_id).find(|name| !settings.assigns(node_id, name))?);
    Some(format!(
        "{node_id} has the data of {name}, which it would not run as a worker; \
         first run `orama service enable {name} --node {node_id}`, or `orama service move {name} --to NODE --yes`"
    ))
}

/// A replicated service that would stop, and that none of the others serves. They would begin it again, empty.
fn unserved<'a>(stopping: &'a Services, others: &[Services]) -> Option<&'a String> {
    let is_served = |name: &str| others.iter().any(|other| other.get(name).is_some_and(|it| it.healthy));
    let replicated = stopping.iter().filter(|(name, it)| is_raft(name, it));
    replicated.map(|(name, _)| name).find(|name| !is_served(name))
}

#[cfg(test)]
mod tests {
    use orama_protocol::roles::NodeRole::{ControlPlane, Worker};

    use super::*;

    #[test]
    fn the_only_holder_of_a_database_is_not_demoted() {
        let services = |all: &[(&str, bool)]| {
            let service = |healthy| {
                let status = serde_json::json!({ "state": "running", "healthy": healthy, "restarts": 0, "reason": "", "seccomp": "" });
                serde_json::from_value(status).unwrap()
            };
            Services::from_iter(all.iter().map(|(name, healthy)| ((*name).to_owned(), service(*healthy))))
        };
        let own = services(&[("olric", true), ("registry", true), ("rqlite", false)]);
        let [joining, serving] = [false, true].map(|is| services(&[("registry", true), ("rqlite", is)]));
        assert_eq!(unserved(&own, std::slice::from_ref(&joining)).unwrap(), "rqlite");
        assert_eq!(unserved(&own, &[joining, serving]), None);
    }

    #[test]
    fn a_node_that_serves_its_own_data_is_demoted_only_if_it_goes_on_running_the_service() {
        let status = serde_json::json!({ "node_id": "n", "version": "", "phase": "running", "reason": "",
            "healthy": true, "uptime_seconds": 1, "slot": "a", "alarms": [], "services": {}, "update": "",
            "agent": { "version": "", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} },
            "own_data": { "db": { "has_copy": true, "served_by": "node-10.0.0.2" } } });
        let own: Status = serde_json::from_value(status).unwrap();
        let why = |node_id, settings| stranded(&own, node_id, &Settings::parse(settings).unwrap());
        assert!(why("node-10.0.0.2", "").unwrap().contains("`orama service enable db --node node-10.0.0.2`"));
        assert_eq!(why("node-10.0.0.2", "node.'node-10.0.0.2'.services.db.run = true"), None);
        assert_eq!(why("node-10.0.0.3", ""), None);
    }

    #[test]
    fn one_node_changes_at_a_time_and_a_control_plane_node_stays() {
        let verdict = |before: [NodeRole; 2], fixed: Option<&str>, entries: &[(&str, &str, NodeRole)]| {
            let node =
                |(id, role): (&str, NodeRole)| (id.to_owned(), RoleOfNode { role, wireguard: "key".into() });
            let nodes = ["a", "b"].into_iter().zip(before).map(node).collect();
            let (mut stored, mut signed) = (Roles::default(), Roles::default());
            if before[1].is_worker() {
                stored.set("b", "key", Worker);
            }
            entries.iter().for_each(|(id, key, role)| signed.set(id, key, *role));
            format!(
                "{:?}",
                check(&RoleList { nodes, fixed: fixed.map(str::to_owned) }, &stored, &signed, "a")
            )
        };
        let (demote, promote) = (("a", "key", Worker), ("a", "key", ControlPlane));
        for (found, expected) in [
            (verdict([ControlPlane; 2], None, &[demote]), "Ok(true)"),
            (verdict([Worker, ControlPlane], None, &[promote]), "Ok(false)"),
            (verdict([Worker, ControlPlane], None, &[demote]), "Ok(false)"),
            (
                verdict([ControlPlane, Worker], None, &[demote, ("b", "key", Worker)]),
                "the last control-plane node",
            ),
            (verdict([Worker; 2], None, &[promote]), "also changes the role of b"),
            (verdict([Worker, ControlPlane], None, &[promote, ("b", "key", Worker)]), "also changes"),
            (verdict([ControlPlane; 2], None, &[("a", "its predecessor", Worker)]), "gives no role"),
            (verdict([ControlPlane; 2], Some("no roles here"), &[demote]), "no roles here"),
        ] {
            assert!(found.contains(expected), "{found}, not {expected}");
        }
    }
}

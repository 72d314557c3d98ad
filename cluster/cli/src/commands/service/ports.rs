//! Refuses a revised profile that asks for a port or a name of another service, before anything is signed.

use orama_config::settings::services::Service;
use orama_policy::Policy;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::statement::ClusterStatements;

use crate::clients::gateway::Gateway;
use crate::commands::config;
use crate::commands::config::services::{release_profile, resolve};
use crate::failure::{Exit, Failure};
use crate::text::printable;

/// Against the services that run on `node`. A conflict that the release already has is left alone.
pub fn check(
    gateway: &Gateway,
    state: &ClusterStatements,
    node: &str,
    release: &ReleaseProfile,
    revised: &Policy,
) -> Result<(), Failure> {
    let shipped = resolve(&Service::default(), release, &state.cluster)?.policy;
    let ports = |it: &Policy| {
        (
            it.landlock.tcp_bind.clone(),
            it.firewall.clone(),
            it.readiness.clone(),
            it.client_ports(),
            it.https().cloned(),
        )
    };
    // A public name and a port of a deployed service are taken on every node. Another may have got one that it once had.
    let is_everywhere = revised.network().is_some();
    if ports(&shipped) == ports(revised) && !is_everywhere {
        return Ok(());
    }
    let settings = config::signed(state)?.lenient().0;
    let services = state.nodes.get(node).into_iter().flat_map(|node| &node.profiles);
    for (name, _) in services
        .filter(|(name, in_use)| (in_use.run || in_use.is_standby || is_everywhere) && **name != revised.name)
    {
        let other =
            settings.service_on(node, name).resolve(&release_profile(gateway, node, name)?, &state.cluster);
        let other =
            other.ok().map(|it| it.policy).filter(|other| is_everywhere || shipped.conflict(other).is_none());
        if let Some(taken) = other.and_then(|other| revised.conflict(&other)) {
            let what = format!("cannot revise {}: {name} has {taken}", revised.name);
            return Err(Failure::new(Exit::Usage, printable(&what, 300))
                .next("choose another; to serve on port 443, list host names in [https] or [tls]"));
        }
    }
    Ok(())
}

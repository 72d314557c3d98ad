//! Which services declare a backup, and where they run, from the status of every node.

mod homes;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, Result};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use orama_config::settings::Settings;
use orama_policy::Common;
use orama_protocol::Redacted;
use orama_protocol::agent::Status;
use orama_protocol::backup::{Declared, FILES_FORMAT, REGISTRY_PART, split_part};

pub(crate) use self::homes::Home;
use super::Tables;
use crate::clients::agents::Agents;
use crate::clients::backup::Endpoint;
use crate::clients::backup::files::Folder;
use crate::clients::backup::ipfs::Peer;
use crate::clients::backup::rqlite::Database;
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::clients::status;
use crate::node::{Node, Role};
use crate::registry::{Blocking as _, Registry, is_placed, may_run};

const STATUS_LIMIT: Duration = Duration::from_secs(10);
/// A node may be compromised, and each name it reports becomes an object.
const SERVICES_MAX: usize = orama_protocol::statement::NODE_SERVICES_MAX;

pub enum Driver {
    Rqlite(Database),
    Ipfs(Vec<Peer>),
    Http {
        nodes: Vec<Endpoint>,
        export: String,
        import: String,
    },
    /// One for each node that runs the service.
    Files(Vec<Folder>),
}

pub struct Service {
    declared: Declared,
    /// The nodes that declare it alike, healthy ones first.
    nodes: Vec<Ipv4Addr>,
    /// Nodes that have the service with another declaration or none, as during an update.
    pub differing: usize,
    /// Nodes that did not answer, and on which the settings place it.
    pub unreachable: Vec<Ipv4Addr>,
    /// Nodes that do not start it, because their copy may be empty or old.
    pub held: Vec<Ipv4Addr>,
    password: Redacted,
    own: Ipv4Addr,
}

#[derive(Default)]
pub struct Services {
    pub by_name: BTreeMap<String, Service>,
    agents: BTreeMap<Ipv4Addr, Endpoint>,
    pub nodes: usize,
    pub unreachable: usize,
    /// Services that only unreachable nodes run, so that nothing is known of their backup.
    pub out_of_reach: BTreeSet<String>,
    /// By service, whether or not a reachable node runs it.
    pub(crate) homes: BTreeMap<String, Home>,
    /// Each node has databases of its own, as in clusters from before replicated state.
    pub separate: bool,
    /// The agents of the control plane that have answered. Each keeps the deployed images.
    pub control_plane: Vec<Endpoint>,
}

impl Services {
    pub async fn survey(
        registry: &Arc<Registry<Tables>>,
        agents: &Agents,
        own: Ipv4Addr,
    ) -> std::result::Result<Self, SqlError> {
        let read = |registry: &Registry<Tables>| {
            // A restore does not need them, and a backup reads them again.
            let settings = default_if_damaged(registry.settings())?;
            let roles = (settings, registry.workers()?);
            Ok((registry.nodes()?, registry.cluster_secret()?, registry.has_common_data()?, roles))
        };
        let (mut nodes, secret, common, (settings, workers)) = registry.store(read).await?;
        nodes.retain(|node| node.role == Role::Agent && node.confirmed_at.is_some());
        let ask = async |node: &Node| {
            let mut reply = status::agent(agents, node, STATUS_LIMIT).await.ok()?;
            // A node is sent the password of each service that it reports, and the data of a restore.
            reply.services.retain(|name, _| may_run(&settings, &workers, &node.node_id, name));
            Some(reply)
        };
        let answers: Vec<Option<Status>> = join_all(nodes.iter().map(ask)).await;
        let answers = Vec::from_iter(nodes.iter().zip(answers.iter().map(Option::as_ref)));
        let homes = homes::find((&settings, &workers), &answers);
        let statuses: Vec<(Ipv4Addr, &Status)> =
            answers.iter().filter_map(|(node, answer)| Some((node.wg_ip, (*answer)?))).collect();
        let secrets = Common::new(secret.expose(), Vec::new());

        let answered = |node: &Node| statuses.iter().any(|(address, _)| *address == node.wg_ip);
        let reachable = Vec::from_iter(nodes.iter().map(|node| (node.node_id.as_str(), answered(node))));

        let mut by_name = BTreeMap::new();
        for (name, service) in statuses.iter().flat_map(|(_, status)| &status.services) {
            let is_new = !by_name.contains_key(name) && by_name.len() < SERVICES_MAX;
            let usable = is_new && name != REGISTRY_PART && orama_backup::is_part_name(name);
            let Some(declared) = service.backup.clone().filter(|_| usable) else { continue };
            let found =
                statuses.iter().filter_map(|(address, status)| Some((*address, status.services.get(name)?)));
            let (mut alike, differing): (Vec<_>, Vec<_>) =
                found.partition(|(_, other)| other.backup == service.backup);
            alike.sort_by_key(|(address, service)| (!service.healthy, *address != own));
            let mut nodes: Vec<_> = alike.into_iter().map(|(address, _)| address).collect();
            let password = Redacted::new(secrets.secret_of(name).to_string());
            let (mut unreachable, mut held) = (Vec::new(), Vec::new());
            for (node, answer) in &answers {
                match answer {
                    Some(answer) if homes::is_held(answer, name) => held.push(node.wg_ip),
                    None if is_placed(&settings, &workers, &node.node_id, name) => {
                        unreachable.push(node.wg_ip)
                    }
                    Some(_) | None => {}
                }
            }
            // A former home that has missed the move must neither be exported nor restored as the service.
            if let Some(home) = homes.get(name).filter(|home| home.is_exclusive && declared.port != 0) {
                nodes.retain(|node| Some(*node) == home.address);
            }
            let differing = differing.len();
            by_name.insert(
                name.clone(),
                Service { declared, nodes, differing, unreachable, held, password, own },
            );
        }
        let agent = |node: &Node| {
            let agent = Endpoint::new(own, SocketAddrV4::new(node.wg_ip, agents.port()));
            Some((node.wg_ip, agent.with_token(node.agent_token.as_ref()?.expose())))
        };
        let keepers = nodes.iter().filter(|node| answered(node) && !workers.contains(&node.node_id));
        let control_plane = keepers.filter_map(agent).map(|(_, endpoint)| endpoint).collect();
        let agents = nodes.iter().filter_map(agent).collect();
        let out_of_reach = out_of_reach(&settings, &workers, &reachable);
        let (nodes, unreachable) = (nodes.len(), nodes.len() - statuses.len());
        Ok(Self {
            by_name,
            agents,
            nodes,
            unreachable,
            out_of_reach,
            homes,
            separate: !common && nodes > 1,
            control_plane,
        })
    }

    /// The driver of a service that declares this format.
    pub fn driver(&self, name: &str, format: &str) -> Result<Driver> {
        let service = self.by_name.get(name).filter(|service| service.format() == format);
        let missing =
            || Error::other(format!("no reachable node has {name} with the backup format {format}"));
        let service = service.ok_or_else(missing)?;
        if format == FILES_FORMAT {
            let agents = service.nodes.iter().filter_map(|node| self.agents.get(node));
            let folder = |agent: &Endpoint| Folder { agent: agent.clone(), service: name.into() };
            return Ok(Driver::Files(agents.map(folder).collect()));
        }
        match service.driver()? {
            Driver::Rqlite(_) | Driver::Http { .. } if self.separate => {
                Err(Error::other("each node of this cluster keeps data of its own, which is not supported"))
            }
            driver => Ok(driver),
        }
    }

    /// Where a part belongs whose node does not run its service yet. The agent refuses it if the service may run.
    pub fn unplaced_folder(&self, part: &str) -> Result<Folder> {
        self.any_folder(part).ok_or_else(|| Error::other("no node has that address"))
    }

    pub fn any_folder(&self, part: &str) -> Option<Folder> {
        let (service, node) = split_part(part);
        let agent = self.agents.get(&node?).filter(|_| orama_backup::is_part_name(service))?;
        Some(Folder { agent: agent.clone(), service: service.into() })
    }

    /// Where a part in the format `files` belongs.
    pub fn folder(&self, part: &str) -> Result<Folder> {
        let (name, node) = split_part(part);
        let Driver::Files(folders) = self.driver(name, FILES_FORMAT)? else { unreachable!("by its format") };
        folders.into_iter().find(|folder| Some(*folder.agent.address.ip()) == node).ok_or_else(|| {
            Error::other(format!(
                "no reachable node with that address runs {name}; choose the other parts with --only, \
                 or another node for this one with --onto"
            ))
        })
    }
}

/// `nodes` are ids, and whether each is reachable.
fn out_of_reach(settings: &Settings, workers: &BTreeSet<String>, nodes: &[(&str, bool)]) -> BTreeSet<String> {
    let Some((first, _)) = nodes.iter().find(|(_, reachable)| *reachable) else { return BTreeSet::new() };
    let runs = |name: &str, reachable: bool| placed(settings, workers, nodes, name, reachable) > 0;
    let named = settings.clone().for_node(first, Default::default()).services.0.into_keys();
    named.filter(|name| runs(name, false) && !runs(name, true)).collect()
}

/// Counts the reachable or the unreachable nodes on which the settings place a service.
fn placed(
    settings: &Settings,
    workers: &BTreeSet<String>,
    nodes: &[(&str, bool)],
    name: &str,
    reachable: bool,
) -> usize {
    nodes.iter().filter(|(id, is)| *is == reachable && is_placed(settings, workers, id, name)).count()
}

impl Service {
    pub fn format(&self) -> &str {
        &self.declared.format
    }

    fn driver(&self) -> Result<Driver> {
        let at = |node: &Ipv4Addr, port| Endpoint::new(self.own, SocketAddrV4::new(*node, port));
        let Declared { format, port, content_port, export, import, .. } = self.declared.clone();
        let nodes =
            self.nodes.iter().map(|node| at(node, port).with_password(self.password.expose())).collect();
        match (&*format, content_port, export.zip(import)) {
            ("rqlite", ..) => Ok(Driver::Rqlite(Database(nodes))),
            (orama_backup::pins::FORMAT, Some(content_port), _) => {
                let peer = |(cluster, node)| Peer { cluster, kubo: at(node, content_port) };
                Ok(Driver::Ipfs(Vec::into_iter(nodes).zip(&self.nodes).map(peer).collect()))
            }
            ("http", _, Some((export, import))) => Ok(Driver::Http { nodes, export, import }),
            _ => Err(Error::other("this gateway does not know its backup format; update the gateway")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_whose_nodes_are_all_unreachable_is_missed() {
        let text = "services.redis.run = false\nnode.'node-10.0.0.2'.services.redis.run = true\n\
                    services.unused.run = false\nservices.everywhere.mode = 'enforce'";
        let settings = Settings::parse(text).unwrap();
        let missed = |first: bool, second: bool| {
            Vec::from_iter(out_of_reach(
                &settings,
                &BTreeSet::new(),
                &[("node-10.0.0.1", first), ("node-10.0.0.2", second)],
            ))
        };
        assert_eq!(missed(true, false), ["redis"]);
        assert!(missed(true, true).is_empty() && missed(false, true).is_empty());
    }

    #[test]
    fn a_dead_node_counts_only_against_the_services_that_are_placed_on_it() {
        let settings =
            Settings::parse("services.db.run = false\nnode.'node-10.0.0.1'.services.db.run = true");
        let (settings, workers) = (settings.unwrap(), BTreeSet::from(["node-10.0.0.3".to_owned()]));
        let nodes = [("node-10.0.0.1", true), ("node-10.0.0.2", false), ("node-10.0.0.3", false)];
        assert_eq!(["db", "everywhere"].map(|name| placed(&settings, &workers, &nodes, name, false)), [0, 1]);
    }

    #[test]
    fn a_worker_counts_only_for_the_services_assigned_to_it() {
        let text = "services.rqlite.run = true\nnode.'node-10.0.0.2'.services.redis.run = true\n\
                    node.'node-10.0.0.2'.services.operator.run = true";
        let (settings, workers) =
            (Settings::parse(text).unwrap(), BTreeSet::from(["node-10.0.0.2".to_owned()]));
        let runs =
            |node_id| ["redis", "rqlite", "operator"].map(|name| may_run(&settings, &workers, node_id, name));
        assert_eq!((runs("node-10.0.0.1"), runs("node-10.0.0.2")), ([true; 3], [true, false, false]));
        let missed = out_of_reach(&settings, &workers, &[("node-10.0.0.1", false), ("node-10.0.0.2", true)]);
        assert!(missed.contains("rqlite") && !missed.contains("redis"), "{missed:?}");
    }
}

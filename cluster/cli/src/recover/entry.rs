//! The survivor through which a recovery sees the cluster: reached with its node file, or else through a gateway.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::thread;

use orama_protocol::agent::Status;
use orama_protocol::replicas::{AGENT_REPLICAS_PATH, Recovery, ReplicaSurvey};
use orama_protocol::statement::{
    AGENT_STATEMENTS_PATH, Body as _, ClusterStatements, NodeStatements, STATEMENTS_PATH,
};
use orama_protocol::states::NodePhase;

use crate::agent::{NodeAgent, TunnelMode, failure};
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::gateway::{self, Gateway};
use crate::node_file::{self, NodeFile};
use crate::output::Output;
use crate::removed::is_removed;
use crate::wallet::Wallet;
use crate::{replicas, statement, text};

pub struct Entry {
    node_id: String,
    way: Way,
    /// The nodes that answered this machine.
    answering: BTreeSet<String>,
}

enum Way {
    /// The files of the other unlocked survivors come second.
    Direct(NodeAgent, Vec<NodeFile>),
    Gateway(Box<Gateway>),
}

impl Entry {
    pub fn find(
        at: &[PathBuf],
        lost: &[String],
        connection: &Connection,
        output: &Output,
    ) -> Result<Self, Failure> {
        let mut paths = at.to_vec();
        let environment = at.is_empty().then(|| connection.target().ok()?.environment).flatten();
        if let Some(environment) = &environment {
            let files =
                node_file::read_all(&environment.folder, ["nodes", "recovery"], |why| output.warning(why));
            paths.extend(files.into_iter().map(|(path, _)| path));
        }
        // A node that was forced out may still run, and would report all members as unreachable.
        let is_gone = |file: &NodeFile| {
            lost.contains(&file.node_id)
                || environment.as_ref().is_some_and(|it| is_removed(it, file.wireguard_public_key))
        };
        if let Some(entry) = Self::of_files(&paths, is_gone, output)? {
            return Ok(entry);
        }
        let through_gateway = || {
            let gateway = connection.with_key()?.for_diagnosis();
            let node_id = replicas::any_survey(&gateway, lost)?.node_id;
            Ok(Self { node_id, way: Way::Gateway(Box::new(gateway)), answering: BTreeSet::new() })
        };
        through_gateway().map_err(|why: Failure| {
            let what = format!("cannot recover: no unlocked node answers directly, and {}", why.what());
            Failure::new(Exit::Unreachable, what)
                .next("unlock a survivor, and give its node or recovery file with --at")
        })
    }

    /// Returns `None` if no file leads to an unlocked survivor. A node that `is_gone` is no survivor, but is
    /// still contacted, since its answer can reveal a split network.
    pub fn of_files(
        paths: &[PathBuf],
        is_gone: impl Fn(&NodeFile) -> bool,
        output: &Output,
    ) -> Result<Option<Self>, Failure> {
        // Two tunnels with the same key would take each other's packets.
        let mut files = BTreeMap::new();
        for path in paths {
            let file = node_file::read_path(path)?;
            files.insert((file.wg_ip, file.wireguard_public_key.to_string()), file);
        }
        if !files.is_empty() {
            output.progress(&format!("contacting the nodes directly, with {} files", files.len()));
        }
        let phase = |file: &NodeFile| {
            let status = NodeAgent::of(file, TunnelMode::Auto).ok()?.status().ok()?;
            Some((status.phase, status.services.contains_key("registry")))
        };
        let phases: Vec<Option<(NodePhase, bool)>> = thread::scope(|scope| {
            let asked: Vec<_> = files.values().map(|file| scope.spawn(move || phase(file))).collect();
            asked.into_iter().map(|asked| asked.join().ok().flatten()).collect()
        });
        let mut files =
            Vec::from_iter(files.into_values().zip(phases).filter_map(|(file, it)| Some((file, it?))));
        // A worker knows nothing of the registry's replicas.
        files.sort_by_key(|(_, (_, has_registry))| !has_registry);
        let (mut answering, mut survivors) = (BTreeSet::new(), Vec::new());
        for (file, (phase, _)) in files {
            answering.insert(file.node_id.clone());
            if phase == NodePhase::Running && !is_gone(&file) {
                survivors.push(file);
            }
        }
        if survivors.is_empty() {
            return Ok(None);
        }
        let first = survivors.remove(0);
        let way = Way::Direct(NodeAgent::of(&first, TunnelMode::Auto)?, survivors);
        Ok(Some(Self { node_id: first.node_id, way, answering }))
    }

    pub fn answering(&self) -> &BTreeSet<String> {
        &self.answering
    }

    pub fn survey(&self) -> Result<ReplicaSurvey, Failure> {
        let agent = match &self.way {
            Way::Direct(agent, _) => agent,
            Way::Gateway(gateway) => return replicas::survey(gateway, &self.node_id),
        };
        let doing = format!("cannot ask {} for the replicas", self.node_id);
        let survey =
            agent.get(AGENT_REPLICAS_PATH).and_then(|body| gateway::decode(AGENT_REPLICAS_PATH, &body));
        survey.map_err(|error| match error {
            gateway::CallError::Status { status: 404, .. } => {
                Failure::new(Exit::Failed, format!("{doing}: its release does not support this command"))
                    .next(super::plan::OLDER_RELEASE)
            }
            error => failure(error, &doing),
        })
    }

    /// The WireGuard keys of its peers, by node id.
    pub fn peer_keys(&self) -> Result<BTreeMap<String, String>, Failure> {
        let doing = format!("cannot get the status of {}", self.node_id);
        let status: Status = match &self.way {
            Way::Direct(agent, _) => agent.status().map_err(|error| failure(error, &doing))?,
            Way::Gateway(gateway) => {
                gateway.read(&format!("/v1/node/status?node_id={}", self.node_id), &doing)?
            }
        };
        let peers = status.wireguard.into_iter().flat_map(|wireguard| wireguard.peers);
        let named = peers.filter_map(|peer| {
            let address = peer.allowed_ips.first()?.strip_suffix("/32")?.parse().ok()?;
            Some((orama_protocol::node_id(address), peer.public_key))
        });
        Ok(named.collect())
    }

    pub fn latest_recovery(&self) -> Result<Option<Recovery>, Failure> {
        let doing = "cannot read the owner's statements";
        let statements = match &self.way {
            Way::Direct(agent, _) => {
                let path = format!("{AGENT_STATEMENTS_PATH}?full=true");
                let held = agent.get(&path).and_then(|body| gateway::decode::<NodeStatements>(&path, &body));
                held.map_err(|error| failure(error, doing))?.statements
            }
            Way::Gateway(gateway) => gateway.read::<ClusterStatements>(STATEMENTS_PATH, doing)?.statements,
        };
        let latest = statements.iter().find(|statement| statement.kind == Recovery::KIND);
        Ok(latest.and_then(|statement| orama_config::statement::body(statement).ok()))
    }

    /// Signs it, and gives it to this node and to the new voters. It reaches the others from there.
    pub fn submit<'a>(
        &self,
        recovery: &Recovery,
        wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
        output: &Output,
    ) -> Result<(), Failure> {
        let (agent, others) = match &self.way {
            Way::Direct(agent, others) => (agent, others),
            Way::Gateway(gateway) => {
                return statement::submit_with(gateway, recovery, wallet, output).map(drop);
            }
        };
        let votes =
            |file: &&NodeFile| recovery.restart.values().any(|epoch| epoch.voters.contains(&file.node_id));
        let voters: Vec<NodeAgent> = others
            .iter()
            .filter(votes)
            .filter_map(|file| NodeAgent::of(file, TunnelMode::Auto).ok())
            .collect();
        let all: Vec<&NodeAgent> = [agent].into_iter().chain(&voters).collect();
        let signed = statement::sign_for(&all, recovery, wallet()?, output)?;
        let doing = format!("cannot give the plan to {}", self.node_id);
        statement::deliver(agent, &signed).map_err(|error| failure(error, &doing))?;
        for error in voters.iter().filter_map(|voter| statement::deliver(voter, &signed).err()) {
            let why = text::printable(&error.to_string(), 300);
            output.warning(&format!("a survivor will get the plan from its peers: {why}"));
        }
        Ok(())
    }
}

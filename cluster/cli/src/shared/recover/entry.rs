//! The survivor through which a recovery sees the cluster: reached with its node file, or else through a gateway.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::thread;

use orama_mesh::PublicKey;
use orama_protocol::agent::Status;
use orama_protocol::replicas::{AGENT_REPLICAS_PATH, Recovery, ReplicaSurvey};
use orama_protocol::statement::{Body as _, ClusterStatements, STATEMENTS_PATH};
use orama_protocol::states::NodePhase;

use crate::clients::agent::{NodeAgent, TunnelMode, failure, interface};
use crate::clients::gateway::{self, Gateway};
use crate::clients::node_file::{self, NodeFile};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::removed::{is_removed, proof};
use crate::shared::wallet::Wallet;
use crate::shared::{replicas, statement};
use crate::text;

pub struct Entry {
    node_id: String,
    way: Way,
    /// The nodes that answered this machine.
    answering: BTreeSet<String>,
}

enum Way {
    /// The files of the other unlocked survivors come second.
    Direct(Box<NodeAgent>, Vec<NodeFile>),
    Gateway(Box<Gateway>),
}

/// What contacting the nodes with their files has shown.
#[derive(Default)]
struct Contacted {
    /// The unlocked nodes that may serve as the entry, control-plane nodes first.
    survivors: Vec<NodeFile>,
    /// The ids of the nodes that answered, apart from those with a signed removal.
    answering: BTreeSet<String>,
    /// The WireGuard keys of the nodes with a signed removal.
    removed: BTreeSet<PublicKey>,
}

impl Contacted {
    /// A node that was forced out may still run, and reports all members as unreachable. So a node is no
    /// survivor if another one has its signed removal, or if it `is_gone`. In the second case it still counts
    /// as answering, which can reveal a split network.
    fn with(
        paths: &[PathBuf],
        is_gone: impl Fn(&NodeFile) -> Result<bool, Failure>,
        output: &Output,
    ) -> Result<Self, Failure> {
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
        let proof::Removals { removed, unread } =
            proof::removed_among(&Vec::from_iter(files.iter().map(|(file, _)| file)), TunnelMode::Auto);
        let mut contacted = Self { removed, ..Self::default() };
        for (file, (phase, _)) in files {
            let is_proven = contacted.removed.contains(&file.wireguard_public_key);
            if !is_proven {
                contacted.answering.insert(file.node_id.clone());
            }
            if is_proven || is_gone(&file)? {
                output.progress(&proof::ignoring(&file));
            } else if phase == NodePhase::Running {
                // This is no error, since one lying node could otherwise block every recovery.
                if unread.contains(&file.wireguard_public_key) {
                    output.warning(&format!(
                        "cannot ask {} which nodes were removed; if a removed node still runs, power it off first",
                        file.node_id
                    ));
                }
                contacted.survivors.push(file);
            }
        }
        Ok(contacted)
    }

    fn into_entry(mut self) -> Result<Option<Entry>, Failure> {
        if self.survivors.is_empty() {
            return Ok(None);
        }
        let first = self.survivors.remove(0);
        let way = Way::Direct(Box::new(NodeAgent::of(&first, TunnelMode::Auto)?), self.survivors);
        Ok(Some(Entry { node_id: first.node_id, way, answering: self.answering }))
    }
}

fn status_of(node_id: &str, gateway: &Gateway) -> Result<Status, Failure> {
    gateway
        .read(&format!("/v1/node/status?node_id={node_id}"), &format!("cannot get the status of {node_id}"))
}

fn key_of(node_id: &str, gateway: &Gateway) -> Result<PublicKey, Failure> {
    interface(status_of(node_id, gateway)?, node_id)?.public_key.parse().map_err(|_| {
        let node_id = text::printable(node_id, 64);
        Failure::new(Exit::Failed, format!("cannot identify {node_id}: its WireGuard key is invalid"))
    })
}

impl Entry {
    pub fn find(
        at: &[PathBuf],
        lost: &[String],
        connection: &Connection,
        output: &Output,
    ) -> Result<Self, Failure> {
        let mut paths = at.to_vec();
        let environment = connection.target().ok().and_then(|target| target.environment);
        if let Some(environment) = environment.as_ref().filter(|_| at.is_empty()) {
            let files =
                node_file::read_all(&environment.folder, ["nodes", "recovery"], |why| output.warning(why));
            paths.extend(files.into_iter().map(|(path, _)| path));
        }
        let is_marked = |key: PublicKey| environment.as_ref().map_or(Ok(false), |it| is_removed(it, key));
        let is_gone = |file: &NodeFile| {
            is_marked(file.wireguard_public_key).map(|is_so| is_so || lost.contains(&file.node_id))
        };
        let contacted = Contacted::with(&paths, is_gone, output)?;
        let (removed, answering) = (contacted.removed.clone(), contacted.answering.clone());
        if let Some(entry) = contacted.into_entry()? {
            return Ok(entry);
        }
        let through_gateway = || {
            let gateway = connection.with_key()?.for_diagnosis();
            // The gateway that answers may run on a removed node. Its id may have been reused, but not its key.
            let was_removed = |key: PublicKey| is_marked(key).map(|is_so| is_so || removed.contains(&key));
            let check_survivor = |node_id: &str| {
                if lost.iter().any(|it| it == node_id) || was_removed(key_of(node_id, &gateway)?)? {
                    let what = format!("{} is removed or given up", text::printable(node_id, 64));
                    return Err(Failure::new(Exit::Failed, what));
                }
                Ok(())
            };
            let (node_id, _) = replicas::any_survey(&gateway, check_survivor)?;
            Ok(Self { node_id, way: Way::Gateway(Box::new(gateway)), answering })
        };
        through_gateway().map_err(|why: Failure| {
            let what = format!("cannot recover: no unlocked node answers directly, and {}", why.what());
            Failure::new(Exit::Unreachable, what)
                .next("unlock a survivor, and give its node or recovery file with --at")
        })
    }

    /// Returns `None` if no file leads to an unlocked survivor.
    pub fn of_files(paths: &[PathBuf], output: &Output) -> Result<Option<Self>, Failure> {
        let environment = Connection::selected_environment();
        let is_marked = |file: &NodeFile| {
            environment.as_ref().map_or(Ok(false), |it| is_removed(it, file.wireguard_public_key))
        };
        Contacted::with(paths, is_marked, output)?.into_entry()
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
        survey.map_err(|error| failure(error, &doing))
    }

    /// The WireGuard keys of its peers, by node id.
    pub fn peer_keys(&self) -> Result<BTreeMap<String, String>, Failure> {
        let doing = format!("cannot get the status of {}", self.node_id);
        let status = match &self.way {
            Way::Direct(agent, _) => agent.status().map_err(|error| failure(error, &doing))?,
            Way::Gateway(gateway) => status_of(&self.node_id, gateway)?,
        };
        let named = interface(status, &self.node_id)?.peers.into_iter().filter_map(|peer| {
            let address = peer.allowed_ips.first()?.strip_suffix("/32")?.parse().ok()?;
            Some((orama_protocol::node_id(address), peer.public_key))
        });
        Ok(named.collect())
    }

    pub fn latest_recovery(&self) -> Result<Option<Recovery>, Failure> {
        let doing = "cannot read the owner's statements";
        let statements = match &self.way {
            Way::Direct(agent, _) => agent.statements().map_err(|error| failure(error, doing))?.statements,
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
            Way::Direct(agent, others) => (agent.as_ref(), others),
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

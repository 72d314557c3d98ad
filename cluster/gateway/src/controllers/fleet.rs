//! The fleet report: every node is asked in parallel. The API, the page, metrics and notifications all show this one report.

mod custody;
mod health;
mod read;
mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use orama_protocol::age::ReleaseAge;
use orama_protocol::agent::HealthReport;
use orama_protocol::alarms::AlarmName;
use orama_protocol::backup::node_part;
use orama_protocol::gateway::{Alarm, FleetReport, NodeReport};
use orama_protocol::peers::CustodyStatus;
use orama_protocol::service_data::DataNode;
use orama_protocol::states::{NodePhase, NodeRole};
use orama_protocol::update::UpdateState;

use super::Wake;
use super::alarms::Alarms;
use super::certificates::Identity;
use super::last_seen::LastSeen;
use super::named_alarms::NamedAlarms;
use super::rollout::Rollouts;
use super::standby::Standby;
use crate::clients::agents::Agents;
use crate::clients::sql::SqlError;
use crate::clients::status::{self, is_past_enrollment};
use crate::clock::{now, rfc3339};
use crate::registry::prefetch::ReadSet;
use crate::registry::{Blocking as _, Failure, Node, Registry, Role, grant};
use custody::Hosts;
use health::HealthReports;
use read::Read;

grant!(Tables: Backup, Cluster, Compact, Labels, Membership, Nodes, RecoveryCopies, Restored, Roles, SignedInvites, Statements);

/// How long one node may take, and so the report: all are asked at once.
const NODE_LIMIT: Duration = Duration::from_secs(5);
/// The same for a node that is enrolling: its agent is not up yet, and the operator waits for its next step.
const ENROLLING_LIMIT: Duration = Duration::from_secs(1);
const NOT_EXPORTED: &str = "its recovery file is only in the cluster: run `orama node export-recovery`";
const NO_COPY: &str = "the cluster has no copy of its recovery file: run `orama node export-recovery` on the machine that has it";

pub struct Fleet {
    registry: Arc<Registry<Tables>>,
    alarms: Arc<Alarms>,
    rollouts: Arc<Rollouts>,
    last_seen: Arc<LastSeen>,
    /// None without a public listener.
    identity: Option<Arc<Identity>>,
    membership_changed: Wake,
    health: HealthReports,
    reads: ReadSet,
    named_alarms: Arc<NamedAlarms>,
    /// Set on a degraded gateway, whose registry is this standby's copy.
    standby: Option<Arc<Standby>>,
}

impl Fleet {
    pub fn new(
        registry: Arc<Registry<Tables>>,
        alarms: Arc<Alarms>,
        rollouts: Arc<Rollouts>,
        last_seen: Arc<LastSeen>,
        identity: Option<Arc<Identity>>,
        membership_changed: Wake,
    ) -> Self {
        Self {
            registry,
            alarms,
            rollouts,
            last_seen,
            identity,
            membership_changed,
            health: HealthReports::default(),
            reads: ReadSet::default(),
            named_alarms: Arc::default(),
            standby: None,
        }
    }

    /// Reports the alarms that other controllers raise there.
    #[must_use]
    pub fn with_alarms(self, named_alarms: Arc<NamedAlarms>) -> Self {
        Self { named_alarms, ..self }
    }

    #[must_use]
    pub fn with_standby(self, standby: Option<Arc<Standby>>) -> Self {
        Self { standby, ..self }
    }

    /// Keeps a report of the local agent. False if too many nodes report here.
    pub fn record_health(&self, report: HealthReport) -> bool {
        self.health.record(report, orama_runtime::now())
    }

    /// Held keys and stopped releases.
    fn all_alarms(&self, nodes: &[Node], names: &BTreeMap<String, String>) -> Vec<Alarm> {
        let mut alarms = self.alarms.current(nodes);
        for alarm in &mut alarms {
            if let (Some(name), Some(rest)) =
                (names.get(&alarm.node_id), alarm.text.strip_prefix(&alarm.node_id))
            {
                alarm.text = format!("{} ({name}){rest}", alarm.node_id);
            }
        }
        alarms.extend(self.rollouts.alarms());
        alarms
    }

    pub async fn report(self: &Arc<Self>, agents: &Agents) -> Result<FleetReport, SqlError> {
        let Read {
            nodes,
            failures,
            leaving,
            last,
            labels,
            names,
            restored,
            cluster,
            seen,
            finalization,
            unexported,
            uncopied,
            workers,
            checkpoint_alarm,
            backup_times,
        } = self.store(|this| Read::all(&this.registry, &this.reads, &this.last_seen)).await?;

        let known: Vec<String> = nodes.iter().map(|node| node.node_id.clone()).collect();
        let asked = nodes.iter().cloned().map(|node| async move {
            match node.role {
                Role::Agent => self.ask_agent(agents, node).await,
                Role::Peer => ask_peer(node).await,
            }
        });
        let answers: Vec<Answer> = join_all(asked).await;

        // A node whose socket was lost after it committed is recognised by its agent's first answer.
        let confirmed: Vec<String> = answers
            .iter()
            .filter(|answer| answer.confirms)
            .map(|answer| answer.report.node_id.clone())
            .collect();
        if !confirmed.is_empty() {
            self.store(move |this| {
                this.membership_changed.notify_one();
                confirmed.iter().try_for_each(|node_id| this.registry.confirm(node_id, now()))
            })
            .await?;
        }

        let gives_shares = |answer: &&(Answer, &Node)| answer.0.gives_shares;
        let answers: Vec<(Answer, &Node)> = answers.into_iter().zip(&nodes).collect();
        let hosts = Hosts {
            known: nodes.iter().map(|node| node.wg_ip).collect(),
            reachable: answers.iter().filter(gives_shares).map(|(_, node)| node.wg_ip).collect(),
            leaving: nodes
                .iter()
                .filter(|node| leaving.contains(&node.node_id))
                .map(|node| node.wg_ip)
                .collect(),
        };
        let complete = |(answer, node): &(Answer, &Node)| NodeReport {
            leaving: leaving.contains(&node.node_id),
            worker: workers.contains(&node.node_id),
            name: names.get(&node.node_id).cloned(),
            last_seen: answer.report.reachable.then(now).or(seen.get(&node.node_id).copied()).map(rfc3339),
            labels: labels.get(&node.node_id).cloned().unwrap_or_default(),
            custody: match (&answer.custody, last.get(&node.node_id)) {
                (Some(fresh), _) => Some(custody::report(fresh, None, &hosts)),
                (None, Some((at, last))) => Some(custody::report(last, Some(*at), &hosts)),
                (None, None) => None,
            },
            ..answer.report.clone()
        };
        let mut reports: Vec<NodeReport> = answers.iter().map(complete).collect();
        let members = answers.iter().zip(&reports).map(|((answer, node), report)| sites::Member {
            report,
            gives_shares: answer.gives_shares,
            custody: answer.custody.as_ref().or(last.get(&node.node_id).map(|(_, custody)| custody)),
            groups: &answer.groups,
        });
        let sites = sites::report(&members.collect::<Vec<_>>());
        for (report, node) in reports.iter_mut().zip(&nodes) {
            let warning = match &node.public_key {
                key if unexported.contains(key) => NOT_EXPORTED,
                key if uncopied.contains(key) => NO_COPY,
                _ => continue,
            };
            report.custody.iter_mut().for_each(|custody| custody.warnings.push(warning.into()));
        }
        match orama_protocol::fleet::too_few_control_plane(&reports) {
            Some(text) => self.named_alarms.set(AlarmName::CONTROL_PLANE, &text),
            None => self.named_alarms.clear(AlarmName::CONTROL_PLANE),
        }
        let waiting = self.rollouts.waiting();
        for report in &mut reports {
            let ready = report.os_update.as_mut().filter(|update| update.state == UpdateState::Ready);
            if let (Some(update), Some(why)) = (ready, waiting.get(&report.node_id)) {
                update.why =
                    Some(update.why.take().map_or_else(|| why.clone(), |own| format!("{own}; {why}")));
            }
        }
        // A failed enrollment is hidden while the next attempt has its id.
        reports.extend(failures.iter().filter(|failure| !known.contains(&failure.node_id)).map(failed));
        let heard = self.health.fresh(orama_runtime::now());
        reports.extend(heard.iter().filter(|report| !known.contains(&report.node_id)).map(heard_of));
        match checkpoint_alarm {
            Some(text) => self.named_alarms.set(AlarmName::CHECKPOINT, &text),
            None => self.named_alarms.clear(AlarmName::CHECKPOINT),
        }
        let alarms = self.all_alarms(&nodes, &names);
        let rollout = self.rollouts.is_enabled().then(|| self.rollouts.report());
        let expiring_certificate =
            self.identity.as_ref().and_then(|identity| identity.certificates.expiring(now()));
        let mut report = FleetReport {
            at: rfc3339(now()),
            nodes: reports,
            alarms,
            rollout,
            expiring_certificate,
            restored,
            finalization,
            sites,
            cluster: Some(cluster),
            cluster_alarms: self.named_alarms.current(),
            ..FleetReport::default()
        };
        if let Some(standby) = &self.standby {
            standby.mark(&mut report);
        }
        let dates = answers.iter().filter_map(|(it, _)| Some((it.report.version.as_str(), it.source_date?)));
        report.release_ages = ReleaseAge::of_fleet(dates, u64::try_from(now()).unwrap_or(0));
        // Of the reports of one copy, the one with its size is sorted last and stays.
        let reported = BTreeSet::from_iter(answers.iter().flat_map(|(answer, _)| &answer.data_nodes));
        let copies =
            BTreeMap::from_iter(reported.into_iter().map(|it| ((&it.service, &it.node_id), it.clone())));
        let with_backup = |mut copy: DataNode| {
            let node = nodes.iter().find(|node| node.node_id == copy.node_id)?;
            copy.backed_up_at = backup_times.get(&node_part(&copy.service, node.wg_ip)).copied();
            copy.backup_age_seconds = copy.backed_up_at.map(|at| u64::try_from(now() - at).unwrap_or(0));
            Some(copy)
        };
        report.data_nodes = copies.into_values().filter_map(with_backup).collect();
        report.service_health =
            answers.into_iter().map(|(answer, node)| (node.node_id.clone(), answer.service_health)).collect();
        Ok(report)
    }

    /// Does not ask the nodes, as a stolen one would delay the alarm: of each, it has only the name.
    pub async fn alarms_only(self: &Arc<Self>) -> Result<FleetReport, SqlError> {
        let read =
            |registry: &Registry<Tables>| Ok((registry.nodes()?, registry.names()?, registry.cluster()?));
        let (nodes, names, cluster) = self.registry.store(read).await?;
        let alarms = self.all_alarms(&nodes, &names);
        let named = |(node_id, name)| NodeReport { node_id, name: Some(name), ..NodeReport::default() };
        Ok(FleetReport {
            at: rfc3339(now()),
            nodes: names.into_iter().map(named).collect(),
            alarms,
            cluster: Some(cluster),
            cluster_alarms: self.named_alarms.current(),
            ..FleetReport::default()
        })
    }

    async fn ask_agent(&self, agents: &Agents, node: Node) -> Answer {
        let enrolling = node.confirmed_at.is_none();
        let mut report = blank(&node, NodeRole::Agent);
        let limit = if enrolling { ENROLLING_LIMIT } else { NODE_LIMIT };
        let looked = status::agent(agents, &node, limit).await;
        // Whoever watches an update need not wait for the next visit.
        self.rollouts.see(&node.node_id, looked.as_ref().ok());
        match looked {
            Err(why) => {
                // The last step says more about a node that is enrolling than "unreachable", which it is meanwhile.
                if report.detail.is_empty() {
                    report.detail = why;
                }
                Answer { report, ..Answer::default() }
            }
            Ok(mut status) => {
                let (source_date, own_data) = (status.source_date, status.own_data.take());
                let past = is_past_enrollment(&status);
                let gives_shares = status::own_guardian(&status) != Some(false);
                let groups = sites::groups(&status);
                self.last_seen.record(&node.node_id);
                report.reachable = true;
                report.healthy = status.healthy;
                report.alarms = status::alarms(&status);
                report.service_reasons = status::service_reasons(&status);
                report.profiles = status::profiles(&status);
                report.version = status.version;
                report.disk_percent = status.disk_percent;
                report.os_update = status.os_update;
                report.uptime_seconds = Some(status.uptime_seconds);
                let service_health =
                    status.services.iter().map(|(name, service)| (name.clone(), service.healthy)).collect();
                let unhealthy = status.services.into_iter().filter(|(_, service)| !service.healthy);
                report.unhealthy_services = unhealthy.map(|(name, _)| name).collect();
                if !enrolling || past {
                    report.phase = status.phase;
                    report.detail = status.reason;
                }
                let confirms = enrolling && past;
                let (custody, data_nodes) =
                    (status.custody, status::data_nodes(&node.node_id, own_data.unwrap_or_default()));
                Answer {
                    report,
                    gives_shares,
                    custody,
                    groups,
                    confirms,
                    source_date,
                    data_nodes,
                    service_health,
                }
            }
        }
    }
}

#[derive(Default)]
struct Answer {
    report: NodeReport,
    /// It answers, and its guardian does.
    gives_shares: bool,
    custody: Option<CustodyStatus>,
    groups: Vec<sites::Group>,
    /// The node was still enrolling, and its agent says that it is past that.
    confirms: bool,
    source_date: Option<u64>,
    data_nodes: Vec<DataNode>,
    service_health: BTreeMap<String, bool>,
}

/// A host has no agent, so the only check is whether its guardian accepts connections.
async fn ask_peer(node: Node) -> Answer {
    let mut report = blank(&node, NodeRole::Peer);
    if node.guardian {
        match status::guardian(node.wg_ip, NODE_LIMIT).await {
            Ok(()) => (report.reachable, report.healthy, report.phase) = (true, true, NodePhase::Guardian),
            Err(why) => report.detail = why,
        }
    }
    Answer { gives_shares: report.reachable, report, ..Answer::default() }
}

fn blank(node: &Node, role: NodeRole) -> NodeReport {
    NodeReport {
        node_id: node.node_id.clone(),
        wg_ip: node.wg_ip.to_string(),
        public_ip: node.public_ip.to_string(),
        role,
        phase: node.phase.as_str().into(),
        detail: node.detail.clone(),
        ..NodeReport::default()
    }
}

fn failed(failure: &Failure) -> NodeReport {
    NodeReport {
        node_id: failure.node_id.clone(),
        wg_ip: failure.wg_ip.clone(),
        public_ip: failure.public_ip.clone(),
        role: NodeRole::Agent,
        phase: NodePhase::Failed,
        detail: format!("{}: {}", rfc3339(failure.failed_at), failure.reason),
        ..NodeReport::default()
    }
}

/// A node that reports to this gateway but is not in its registry: a gateway on a node knows its own agent so.
fn heard_of(report: &HealthReport) -> NodeReport {
    NodeReport {
        node_id: report.node_id.clone(),
        role: NodeRole::Agent,
        reachable: true,
        healthy: report.healthy,
        phase: NodePhase::Reporting,
        version: report.version.clone(),
        uptime_seconds: Some(report.uptime_seconds),
        unhealthy_services: report
            .services
            .iter()
            .filter(|(_, good)| !**good)
            .map(|(name, _)| name.clone())
            .collect(),
        detail: format!("reported at {}", report.timestamp),
        ..NodeReport::default()
    }
}

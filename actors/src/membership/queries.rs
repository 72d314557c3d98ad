//! The operations on Raft groups that the agent's API calls. None of them needs the actor's state.

use std::time::Duration;

use futures_util::future::join_all;
use orama_protocol::peers::LEAVE_SERVICES_LIMIT;
use orama_protocol::replicas::ReplicaSurvey;

use super::client::{GroupClient, unix_seconds};
use super::machine::Duty;
use super::reconciler::{Group, never_restart};
use super::{AGREE_LIMIT, CommonServices, PUBLISHER};

const LEAVE_RETRY: Duration = Duration::from_secs(1);

impl CommonServices {
    /// Returns clients for the services that run on this node. A worker runs only some of them.
    fn running(&self) -> impl Iterator<Item = GroupClient> {
        self.clients().filter(|client| self.inputs.placement.runs_here(client.service()))
    }

    fn raft_groups(&self) -> Vec<GroupClient> {
        self.running().filter(|client| client.membership.raft.is_some()).collect()
    }

    /// Asks every replica of every Raft service.
    pub async fn replicas(&self) -> ReplicaSurvey {
        let mut survey = ReplicaSurvey::default();
        for poll in join_all(self.raft_groups().iter().map(GroupClient::poll_all)).await {
            survey.forks.extend(poll.fork().map(|fork| (poll.group.service.clone(), fork)));
            survey.groups.push(poll.group);
        }
        survey.node_id = self.inputs.node.variables().map(|variables| variables.node_id).unwrap_or_default();
        survey.now = unix_seconds();
        survey
    }

    /// Starts a comparison in every group that has a leader.
    pub async fn compare(&self) -> Result<(), String> {
        for (client, group) in self.raft_groups().iter().zip(self.replicas().await.groups) {
            let Some(leader) = group.leader() else { continue };
            let compared = client.compare(leader, false).await;
            compared.map_err(|why| format!("cannot compare the replicas of {}: {why}", group.service))?;
        }
        Ok(())
    }

    /// Returns a reason to refuse the immediate removal of `node_id`, if a group would lose quorum by it.
    pub async fn would_lose_quorum(&self, node_id: &str) -> Option<String> {
        let group = self.replicas().await.groups.into_iter().find(|group| group.depends_on(node_id))?;
        Some(format!(
            "{} has quorum, and would lose it without {node_id}, which is running; remove it without --at",
            group.service
        ))
    }

    /// Removes this node from its groups before it erases itself. Nodes that departed earlier go first,
    /// because their removal may need this node's vote. After a time limit the node leaves anyway, as a group
    /// without quorum would keep it for ever.
    pub async fn let_go_of_this_node(&self) {
        if self.inputs.node.variables().is_none() {
            return;
        }
        self.inputs.intentions.publish_leave_command(PUBLISHER);
        let each = self.running().map(async |client| {
            let service = client.service().to_owned();
            let mut group = Group::new(client, self, AGREE_LIMIT, Default::default());
            for duty in [Duty::RemoveDeparted, Duty::RemoveSelf] {
                while let Err(why) = group.run(&[duty], &never_restart).await {
                    tracing::info!("{service} still lists a departing node as a member: {why}");
                    tokio::time::sleep(LEAVE_RETRY).await;
                }
            }
        });
        if tokio::time::timeout(LEAVE_SERVICES_LIMIT, join_all(each)).await.is_err() {
            tracing::warn!("this node is leaving, but a replicated service still lists it as a member");
        }
    }
}

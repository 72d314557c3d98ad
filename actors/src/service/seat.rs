//! Decides and records whether this node's service joins its Raft group as a voter or as a non-voting
//! replica. Only a few nodes vote, since more voters would slow every write.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_policy::{JoinAs, Membership, Policy, Variables};
use orama_protocol::peers::VOTERS;
use orama_volume::vault::{AGENT_DIRECTORY, VaultError, write_atomically};

use super::group;
use crate::shared::facts::{Departure, Facts, LocalNode, NodeFacts, ServicePlacement};
use crate::shared::roles::NodeRoles;
use crate::shared::state_file::read_if_present;

/// How long another node may take to say whether it has the data.
const ASK_LIMIT: Duration = Duration::from_secs(5);

const AS_VOTER: &[u8] = b"voter";
const AS_REPLICA: &[u8] = b"replica";

/// Chooses how a service that has never joined should join. Returns `None` if it should bootstrap the group,
/// or has no group. This function may query other nodes, and blocks.
pub fn told(policy: &Policy, facts: &Facts, volume_root: &Path) -> Option<JoinAs> {
    choose(policy, &facts.node, &facts.placement, &facts.into(), volume_root)
}

/// Like [`told`], with only the subjects that it needs.
pub(super) fn choose(
    policy: &Policy,
    node: &LocalNode,
    placement: &ServicePlacement,
    roles: &NodeRoles,
    volume_root: &Path,
) -> Option<JoinAs> {
    let NodeFacts { identity, departed, .. } = node.get();
    let identity = identity?;
    // The check for existing data skips leaving nodes, so this node must not bootstrap while one runs the service.
    let may_have_data = |(node_id, how): (&String, &Departure)| {
        *how == Departure::Leaving && placement.runs_on(node_id, &policy.name)
    };
    let first = identity.first.filter(|_| !policy.cluster.join.is_empty())?
        && !placement.is_worker(&identity.node_id)
        && !departed.iter().any(may_have_data);
    let members = placement.others_running(&policy.name);
    let first = first && members.iter().all(|member| roles.may_ask(&member.node_id, &policy.name));
    let others: Vec<Ipv4Addr> = members.iter().map(|member| member.wg_ip).collect();
    // Being the first node is not enough to bootstrap: the original first node may have left after others
    // joined its group, and this node may have been named in its place.
    if first && (others.is_empty() || !is_begun(policy, &node.variables()?, &others, volume_root)) {
        return None;
    }
    let is_enough = others.len() >= VOTERS && !policy.cluster.replica.is_empty();
    Some(if is_enough { JoinAs::Replica } else { JoinAs::Voter })
}

/// Returns whether the service's group already exists on one of these nodes.
fn is_begun(policy: &Policy, variables: &Variables, others: &[Ipv4Addr], volume_root: &Path) -> bool {
    let Some(Membership { members, .. }) = &policy.cluster.membership else { return false };
    let urls = others
        .iter()
        .map(|other| policy.expand(members, &Variables { wg_ip: (*other).into(), ..variables.clone() }));
    let urls: Vec<String> = urls.collect();
    actix_rt::System::new().block_on(async {
        let client = group::client(volume_root, &policy.name, ASK_LIMIT);
        let asked = urls.iter().map(|url| group::nodes(&client, url));
        let answers = futures_util::future::join_all(asked).await;
        answers.into_iter().any(|nodes| nodes.is_ok_and(|nodes| !nodes.is_empty()))
    })
}

/// The marker files that record a service's membership in its group. An empty `joining` file, as earlier
/// agents wrote it, means voter.
pub struct Seat {
    /// Exists once the service was started to join a group, after which it must never bootstrap one.
    joining: PathBuf,
    /// Exists once the service has been ready as a member of its group.
    joined: PathBuf,
    /// Exists if the service has left its group and has not been started since.
    left: PathBuf,
}

impl Seat {
    pub fn of(service: &str, volume_root: &Path) -> Self {
        let mark = |what| volume_root.join(AGENT_DIRECTORY).join(format!("{what}-{service}"));
        Self { joining: mark("joining"), joined: mark("joined"), left: mark("left") }
    }

    /// Returns how the service must join, or `None` if it has joined or bootstraps. If no choice is recorded
    /// yet, `choose` makes it.
    pub fn joins(&self, choose: impl FnOnce() -> Option<JoinAs>) -> Result<Option<JoinAs>, VaultError> {
        if self.has_joined() {
            return Ok(None);
        }
        if let Some(joining) = read_if_present(&self.joining, AS_REPLICA.len())? {
            if self.left.exists() {
                remove(&self.left)?;
                // Rewriting the file syncs the folder, which makes the removal durable.
                write_atomically(&self.joining, &joining, 0o600)?;
            }
            return Ok(Some(if *joining == AS_REPLICA { JoinAs::Replica } else { JoinAs::Voter }));
        }
        let choice = choose();
        match choice {
            Some(JoinAs::Voter) => write_atomically(&self.joining, AS_VOTER, 0o600)?,
            Some(JoinAs::Replica) => write_atomically(&self.joining, AS_REPLICA, 0o600)?,
            None => {}
        }
        Ok(choice)
    }

    pub fn has_joined(&self) -> bool {
        self.joined.exists()
    }

    /// Returns whether the service is meant to join a group, and has not been ready in it yet.
    pub(crate) fn is_joining(&self) -> bool {
        !self.has_joined() && self.joining.exists()
    }

    /// Returns whether the group may count this node as a member. It does so from the join on, before the
    /// service is ready.
    pub(crate) fn may_be_member(&self) -> bool {
        self.has_joined() || self.joining.exists() && !self.left.exists()
    }

    /// Records that the group has removed this node. If the service is started again, it joins as `part`.
    pub(crate) fn set_left(&self, part: JoinAs) -> Result<(), VaultError> {
        write_atomically(&self.left, b"", 0o600)?;
        self.join_as(part)
    }

    /// Records that the service has joined. A crash before this write only repeats the join, which is
    /// harmless.
    pub fn set_joined(&self) -> Result<(), VaultError> {
        write_atomically(&self.joined, b"", 0o600)
    }

    /// Removes the `joining` marker because there is no group to join. The next start asks the other nodes
    /// once more, and then bootstraps.
    pub fn begin(&self) -> Result<(), VaultError> {
        std::fs::remove_file(&self.joining)
            .and_then(|()| std::fs::File::open(self.joining.with_file_name(""))?.sync_all())
            .map_err(|source| VaultError::Write { path: self.joining.display().to_string(), source })
    }

    /// Makes the service join again at its next start, as `part`.
    pub fn join_as(&self, part: JoinAs) -> Result<(), VaultError> {
        // Write `joining` before removing `joined`, so that a power cut never leaves neither marker.
        let mark = if part == JoinAs::Replica { AS_REPLICA } else { AS_VOTER };
        write_atomically(&self.joining, mark, 0o600)?;
        remove(&self.joined)?;
        // Rewriting the file syncs the folder, which makes the removal durable.
        write_atomically(&self.joining, mark, 0o600)
    }
}

fn remove(mark: &Path) -> Result<(), VaultError> {
    match std::fs::remove_file(mark) {
        Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
            Err(VaultError::Write { path: mark.display().to_string(), source })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_joins_goes_on_joining_and_begins_nothing_until_it_has_joined() {
        let volume = tempfile::tempdir().unwrap();
        std::fs::create_dir(volume.path().join(AGENT_DIRECTORY)).unwrap();
        let seat = |service: &str| Seat::of(service, volume.path());
        let joins = |service: &str, told| seat(service).joins(|| told).unwrap();
        assert!(joins("begins", None).is_none() && joins("begins", None).is_none());
        for part in [JoinAs::Voter, JoinAs::Replica] {
            let service = &format!("joins as {part:?}");
            assert_eq!(joins(service, Some(part)), Some(part));
            // This node has become the first node, but it must still join, since the group already exists.
            assert_eq!(joins(service, None), Some(part));
            seat(service).set_joined().unwrap();
            assert_eq!(joins(service, Some(part)), None);
            seat(service).join_as(JoinAs::Voter).unwrap();
            assert_eq!(joins(service, None), Some(JoinAs::Voter));
            seat(service).set_left(part).unwrap();
            assert!(!seat(service).may_be_member());
            assert_eq!((joins(service, None), seat(service).may_be_member()), (Some(part), true));
        }
        // Symbolic links are not followed, so this one causes a read error.
        std::os::unix::fs::symlink("absent", seat("unreadable").joining).unwrap();
        assert!(seat("unreadable").joins(|| None).is_err(), "it must not bootstrap a second group");
    }
}

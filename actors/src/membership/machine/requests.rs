//! The requests that the machine makes, and their replies. Each accessor returns a reply, or halts the duty
//! with the request for it. Replies are cached until the duty ends, so a duty never sends a request twice.

use std::collections::BTreeMap;

use orama_protocol::replicas::Replica;

use super::Halt;
use crate::membership::poll::{Poll, Report};
use crate::service::group::{GroupMembers, ListError};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Request {
    OwnReport,
    PollAll,
    PollSample {
        round: usize,
    },
    /// Asks which other nodes may see the service's password. This takes a signature check for each.
    Trusted,
    /// Asks this node's service for the voters.
    Voters,
    /// Asks the service on each of these nodes for the members.
    Members(Vec<String>),
    /// Runs the profile's readiness probe against these nodes.
    Ready(Vec<String>),
    /// Connects to the Raft port of these nodes.
    Listening(Vec<String>),
    /// Has the service on `via` remove a member. No other request changes anything.
    Remove {
        node_id: String,
        via: String,
    },
}

type Listing = Result<GroupMembers, ListError>;

/// The replies received during one duty. The maps are keyed by node id, and `removals` also by the node that
/// was asked.
#[derive(Default)]
pub(in crate::membership) struct Replies {
    pub own_report: Option<Result<Report, Replica>>,
    pub all: Option<Poll>,
    pub sample: Option<Poll>,
    pub trusted: Option<Vec<String>>,
    pub voters: Option<Listing>,
    pub members: BTreeMap<String, Listing>,
    pub ready: BTreeMap<String, Result<(), String>>,
    pub listening: BTreeMap<String, bool>,
    pub removals: BTreeMap<(String, String), Result<(), String>>,
}

impl Replies {
    pub(super) fn own_report(&self) -> Result<&Result<Report, Replica>, Halt> {
        self.own_report.as_ref().ok_or(Halt::Ask(Request::OwnReport))
    }

    pub(super) fn poll_all(&self) -> Result<&Poll, Halt> {
        self.all.as_ref().ok_or(Halt::Ask(Request::PollAll))
    }

    pub(super) fn poll_sample(&self, round: usize) -> Result<&Poll, Halt> {
        self.sample.as_ref().ok_or(Halt::Ask(Request::PollSample { round }))
    }

    pub(super) fn trusted(&self) -> Result<&[String], Halt> {
        self.trusted.as_deref().ok_or(Halt::Ask(Request::Trusted))
    }

    pub(super) fn voters(&self) -> Result<&Listing, Halt> {
        self.voters.as_ref().ok_or(Halt::Ask(Request::Voters))
    }

    pub(super) fn members_at(&self, node_id: &str) -> Result<&Listing, Halt> {
        self.members.get(node_id).ok_or_else(|| Halt::Ask(Request::Members(vec![node_id.to_owned()])))
    }

    pub(super) fn members_at_each(&self, nodes: &[String]) -> Result<Vec<&Listing>, Halt> {
        of_each(&self.members, nodes, Request::Members)
    }

    pub(super) fn ready(&self, nodes: &[String]) -> Result<Vec<&Result<(), String>>, Halt> {
        of_each(&self.ready, nodes, Request::Ready)
    }

    pub(super) fn listening(&self, nodes: &[String]) -> Result<&BTreeMap<String, bool>, Halt> {
        of_each(&self.listening, nodes, Request::Listening).map(|_| &self.listening)
    }

    pub(super) fn remove(&self, node_id: &str, via: &str) -> Result<Result<(), String>, Halt> {
        let key = (node_id.to_owned(), via.to_owned());
        self.removals.get(&key).cloned().ok_or(Halt::Ask(Request::Remove { node_id: key.0, via: key.1 }))
    }
}

fn of_each<'a, T>(
    replies: &'a BTreeMap<String, T>,
    nodes: &[String],
    request: fn(Vec<String>) -> Request,
) -> Result<Vec<&'a T>, Halt> {
    let missing = || nodes.iter().filter(|node_id| !replies.contains_key(*node_id)).cloned().collect();
    let known: Option<Vec<&T>> = nodes.iter().map(|node_id| replies.get(node_id)).collect();
    known.ok_or_else(|| Halt::Ask(request(missing())))
}

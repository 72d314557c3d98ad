//! Takes a list of peers: to the disk first, then to WireGuard, then to the machine of the key's life and to the services.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use actix::{ActorFutureExt, Handler, ResponseActFuture, ResponseFuture, WrapFuture};
use orama_keyshare::lifecycle::Seat;
use orama_mesh::{PeerConfig, PublicKey};
use orama_protocol::agent::ClusterSecret;
use orama_volume::{DataVolume, Dismissed, EarlyState, PeerState};

use super::checkpoint::Remember;
use super::committee;
use super::presence::{self, Candidates};
use super::record::{PeersChange, Record};
use super::{CustodyActor, Dismiss, Expel, GetClusterSecret, MayLeave, Meet, PeersProblem, SetPeers};
use crate::boot::mesh_state;
use crate::describe;
use crate::facts::{Departure, Member};
use crate::supervise::Link;
use crate::wg::{GetWireguard, Limits, RemovePeer, SetPeer, WgActor};

impl Handler<SetPeers> for CustodyActor {
    type Result = ResponseActFuture<Self, Result<u64, PeersProblem>>;

    fn handle(&mut self, SetPeers(list): SetPeers, _: &mut Self::Context) -> Self::Result {
        let revision = list.revision;
        let taken = self.take(async move |record: &Record| record.write_peers(list).await);
        Box::pin(taken.map(move |taken, actor, _| {
            taken?;
            actor.links.facts.set_listed();
            Ok(revision)
        }))
    }
}

impl Handler<Dismiss> for CustodyActor {
    type Result = ResponseActFuture<Self, Result<(), PeersProblem>>;

    fn handle(&mut self, Dismiss(machine): Dismiss, _: &mut Self::Context) -> Self::Result {
        self.take(async move |record: &Record| record.write_dismissal(machine).await)
    }
}

impl Handler<Expel> for CustodyActor {
    type Result = ResponseActFuture<Self, Result<(), PeersProblem>>;

    fn handle(&mut self, Expel(nodes): Expel, _: &mut Self::Context) -> Self::Result {
        let machines =
            nodes.into_iter().map(|(node_id, key)| Dismissed { node_id, public_key: key.to_string() });
        let machines = machines.collect();
        self.take(async move |record: &Record| record.write_expulsion(machines).await)
    }
}

impl Handler<Remember> for CustodyActor {
    type Result = ResponseActFuture<Self, Result<(), PeersProblem>>;

    fn handle(&mut self, Remember(checkpoint): Remember, _: &mut Self::Context) -> Self::Result {
        self.take(async move |record: &Record| {
            let has_removed_peer = record.write_checkpoint(checkpoint).await.map_err(PeersProblem::Record)?;
            if has_removed_peer { record.write_expulsion(Vec::new()).await } else { Ok(None) }
        })
    }
}

impl Handler<Meet> for CustodyActor {
    type Result = ResponseActFuture<Self, Result<(), PeersProblem>>;

    fn handle(&mut self, Meet(named): Meet, _: &mut Self::Context) -> Self::Result {
        self.take(async move |record: &Record| record.write_newcomers(named).await)
    }
}

impl CustodyActor {
    /// What this writes to the disk, WireGuard and everybody on this node learn of next.
    pub(super) fn take(
        &self,
        write: impl AsyncFnOnce(&Record) -> Result<Option<PeersChange>, PeersProblem> + 'static,
    ) -> ResponseActFuture<Self, Result<(), PeersProblem>> {
        let (wg, facts) = (self.links.wg.clone(), self.links.facts.clone());
        let open = self.open.as_ref().map(|open| (open.record.clone(), Arc::clone(&open.peers_turn)));
        let taken = async move {
            let (record, turn) = open.ok_or(PeersProblem::NotOpen)?;
            let mut behind = turn.lock().await;
            let written = write(&record).await?;
            crate::roles::reread(&facts, &record).await.map_err(PeersProblem::Record)?;
            match written {
                Some(change) if !*behind => {
                    *behind = true;
                    apply(&wg, &change.before, &change.after).await?;
                }
                Some(change) => apply_all(&wg, &change.after).await?,
                None if *behind => {
                    let peers = record.look(|state| state.wireguard.peers.clone()).await;
                    apply_all(&wg, &peers.map_err(PeersProblem::Record)?).await?;
                }
                None => {}
            }
            *behind = false;
            // After WireGuard has dropped a removed peer, whose limit ends here.
            let limits = record.look(Limits::of).await.map_err(PeersProblem::Record)?;
            limits.enforce(&wg, &facts).await.map_err(PeersProblem::WireGuard)?;
            record.with_state(told).await.map_err(PeersProblem::Record)
        };
        Box::pin(taken.into_actor(self).map(move |result, actor, context| {
            let ((candidates, seats), (members, departed), (known, first)) = result?;
            actor.links.facts.set_members(members, departed);
            if first == Some(true) {
                actor.links.facts.set_first();
            }
            if let Some(open) = actor.open.as_mut() {
                (open.candidates, open.seats, open.peers_revision) = (candidates, seats, known);
                actor.publish(actor.now());
                actor.look(context);
            }
            Ok(())
        }))
    }
}

type Told = ((Candidates, Vec<Seat>), (Vec<Member>, BTreeMap<String, Departure>), (u64, Option<bool>));

fn told(volume: &dyn DataVolume, state: &EarlyState) -> Told {
    let people = (presence::members(state), presence::departed(state));
    (
        (presence::candidates(state), committee::seats(volume.root(), state)),
        people,
        (state.peers_revision, state.first),
    )
}

impl Handler<GetClusterSecret> for CustodyActor {
    type Result = ResponseFuture<Result<ClusterSecret, PeersProblem>>;

    fn handle(&mut self, _: GetClusterSecret, _: &mut Self::Context) -> Self::Result {
        let record = self.open.as_ref().map(|open| open.record.clone());
        Box::pin(async move {
            let record = record.ok_or(PeersProblem::NotOpen)?;
            record.cluster_secret().await.map_err(PeersProblem::Record)
        })
    }
}

impl Handler<MayLeave> for CustodyActor {
    type Result = ResponseFuture<Result<bool, PeersProblem>>;

    fn handle(&mut self, MayLeave(dismissal): MayLeave, _: &mut Self::Context) -> Self::Result {
        let record = self.open.as_ref().map(|open| open.record.clone());
        Box::pin(async move {
            let record = record.ok_or(PeersProblem::NotOpen)?;
            record.may_leave(dismissal).await.map_err(PeersProblem::Record)
        })
    }
}

/// Brings WireGuard from one set of peers to another. Those that are the same in both are not touched.
async fn apply(wg: &Link<WgActor>, before: &[PeerState], after: &[PeerState]) -> Result<(), PeersProblem> {
    let configs = |peers| mesh_state::peer_configs(peers).map_err(PeersProblem::WireGuard);
    let (before, after) = (configs(before)?, configs(after)?);
    let stays: BTreeSet<_> = after.iter().map(|peer| peer.public_key).collect();
    let gone = before.iter().map(|peer| peer.public_key).filter(|key| !stays.contains(key));
    let changed = after.iter().filter(|peer| !before.contains(peer)).cloned();
    change_interface(wg, gone.collect(), changed.collect()).await
}

/// Brings WireGuard to this set of peers, whatever it has.
async fn apply_all(wg: &Link<WgActor>, after: &[PeerState]) -> Result<(), PeersProblem> {
    let after = mesh_state::peer_configs(after).map_err(PeersProblem::WireGuard)?;
    let status = wg.ask(GetWireguard).await.map_err(|error| wireguard(&error))?;
    let status = status.map_err(|error| wireguard(&error))?;
    let found: Vec<PublicKey> = status.peers.iter().filter_map(|peer| peer.public_key.parse().ok()).collect();
    let gone = found.into_iter().filter(|key| after.iter().all(|peer| peer.public_key != *key));
    change_interface(wg, gone.collect(), after.clone()).await
}

async fn change_interface(
    wg: &Link<WgActor>,
    gone: Vec<PublicKey>,
    set: Vec<PeerConfig>,
) -> Result<(), PeersProblem> {
    for key in gone {
        let removed = wg.ask(RemovePeer(key)).await.map_err(|error| wireguard(&error))?;
        removed.map_err(|error| wireguard(&error))?;
    }
    for peer in set {
        let done = wg.ask(SetPeer(peer)).await.map_err(|error| wireguard(&error))?;
        done.map_err(|error| wireguard(&error))?;
    }
    Ok(())
}

fn wireguard(error: &dyn std::error::Error) -> PeersProblem {
    PeersProblem::WireGuard(describe(error))
}

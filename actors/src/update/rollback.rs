//! The update actor's part of `orama node rollback`. In this order, it checks the owner's statement, verifies
//! the other slot, records the rollback in the volume, changes the boot entries and reboots.

use std::sync::Arc;

use actix::{ActorFutureExt, Context, Handler, Message, ResponseActFuture, WrapFuture, fut};
use orama_protocol::update::Rollback;

use super::blocking;
use super::machine::{Action, Denied, Machine};
use super::{UpdateActor, is_resharing};
use crate::service::replicas::Record;

/// Asks the node to roll back. The reply is the version that boots next.
#[derive(Debug, Message)]
#[rtype(result = "Result<String, RollbackRefused>")]
pub struct RollBack;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RollbackRefused {
    #[error("the node is not running; unlock it first")]
    NotOpen,
    #[error("no rollback statement names this boot of the node; run `orama node rollback` again")]
    Unauthorized,
    #[error("the node runs {runs}, not {named}")]
    OtherRelease { runs: String, named: String },
    #[error("the volume key is being reshared; try again in a minute")]
    Resharing,
    #[error(transparent)]
    Denied(Denied),
    #[error(
        "release {0} is finalized, and no compatible release is left in the other slot; publish a fixed release"
    )]
    Finalized(String),
    #[error("{0}; publish a fixed release")]
    NoTarget(String),
    #[error("{0}")]
    Forked(String),
    /// A write has failed. The rollback can be tried again later.
    #[error("{0}")]
    Write(String),
}

type Answer = Result<String, RollbackRefused>;

impl UpdateActor {
    fn begin_rollback(&mut self, context: &mut Context<Self>) -> Result<(), RollbackRefused> {
        let (inputs, settings) = (&self.inputs, &self.settings);
        let open = self.open.as_mut().ok_or(RollbackRefused::NotOpen)?;
        let own = inputs.node.get().identity.map(|identity| identity.node_id).unwrap_or_default();
        let statement = inputs.statements.latest::<Rollback>().map(|accepted| accepted.body);
        let statement = statement.filter(|body| body.nodes.get(&own) == Some(&settings.boot_id));
        let named = statement.ok_or(RollbackRefused::Unauthorized)?.from_release;
        if named != settings.version {
            return Err(RollbackRefused::OtherRelease { runs: settings.version.clone(), named });
        }
        if let Some(why) = Record::bars_rollback(&settings.volume_root) {
            return Err(RollbackRefused::Forked(why));
        }
        if is_resharing(&inputs.keys) {
            return Err(RollbackRefused::Resharing);
        }
        let actions = open.machine.begin_rollback().map_err(RollbackRefused::Denied)?;
        self.carry_out(actions, context).map_err(RollbackRefused::Write)
    }

    fn change(
        &mut self,
        change: impl FnOnce(&mut Machine, &str) -> Vec<Action>,
        context: &mut Context<Self>,
    ) -> Result<(), RollbackRefused> {
        let open = self.open.as_mut().ok_or(RollbackRefused::NotOpen)?;
        let actions = change(&mut open.machine, &self.settings.version);
        self.carry_out(actions, context).map_err(RollbackRefused::Write)
    }

    fn end_rollback(&mut self, outcome: Answer, context: &mut Context<Self>) -> Answer {
        let ended = match &outcome {
            Ok(to) => {
                let why = format!("rollback from release {} to {to}", self.settings.version);
                self.change(|_, _| vec![Action::Reboot(why)], context)
            }
            Err(_) => self.change(Machine::cancel_rollback, context),
        };
        if let Err(error) = ended {
            tracing::warn!("cannot complete the rollback command: {error}");
        }
        outcome
    }
}

impl Handler<RollBack> for UpdateActor {
    type Result = ResponseActFuture<Self, Answer>;

    fn handle(&mut self, _: RollBack, context: &mut Self::Context) -> Self::Result {
        if let Err(refused) = self.begin_rollback(context) {
            return Box::pin(fut::ready(Err(refused)));
        }
        let (slots, version) = (Arc::clone(&self.settings.slots), self.settings.version.clone());
        let is_finalized = self.inputs.decisions.finalized();
        let verified = blocking(move || {
            Ok(slots.rollback_target().map_err(|error| match slots.can_roll_back() {
                Ok(false) if is_finalized => RollbackRefused::Finalized(version),
                Ok(_) | Err(_) => RollbackRefused::NoTarget(error.0),
            }))
        });
        let going_down = self.inputs.intentions.going_down();
        let switched = verified.into_actor(self).then(|verified, actor, context| {
            let recorded = verified
                .map_err(RollbackRefused::Write)
                .flatten()
                .and_then(|to| actor.change(|machine, from| machine.leave(from, &to), context).map(|()| to));
            let slots = Arc::clone(&actor.settings.slots);
            let switch = async move {
                let (to, _going_down) = (recorded?, going_down);
                let switched = blocking(move || slots.roll_back().map_err(|error| error.0)).await;
                switched.map(|()| to).map_err(RollbackRefused::Write)
            };
            switch.into_actor(actor)
        });
        Box::pin(switched.map(|outcome, actor, context| actor.end_rollback(outcome, context)))
    }
}

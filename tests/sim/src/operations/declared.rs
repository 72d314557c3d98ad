//! docs/operate/add-service.md: services that the operator adds to the running cluster, and removes again.

use super::{Operation, Operations, Subject};
use crate::cluster::HOME;
use crate::coverage::Kind;
use crate::image::{ECHO_PROFILE, STORE_PROFILE};
use crate::ledger::Request;
use crate::operator::{Command, Ended};
use crate::schedule::Dice;
use crate::store::STORE;

/// A second `echo`.
pub const EXTRA: &str = "extra";
pub(super) const REMOVAL: &str = "operator removes a service that was added";

impl Operations {
    fn add(&self, name: &str, profile: &str) -> Command {
        let file = format!("{HOME}/{name}.toml");
        self.world.cluster.laptop().write(&file, profile.as_bytes());
        Command::new(format!("service add {file} --approve --yes"))
    }

    pub(super) async fn add_store(&self, dice: &mut Dice) {
        self.operator.complete(&self.add(STORE, STORE_PROFILE), dice).await;
    }

    /// Two of three such services are removed again. One that has stayed is removed first, so that another profile
    /// gets its name, and a node that was off meanwhile has to replace it.
    pub(super) async fn add_and_remove(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Extra).await?;
        self.remove_extra(dice).await?;
        let marker = format!("addition-{}-of-echo", self.next_number());
        let profile = ECHO_PROFILE.replace("answers every request", &marker).replace("8000", "8002");
        let profile = profile
            .replace("\"echo\"", "\"extra\"")
            .replace("data/echo", "data/extra")
            .replace("1100", "1102")
            .replace("schedule =", "# schedule =");
        let has_no_node = |ended: &Ended| ended.error.contains("cannot read the release's profiles");
        let (command, claim) =
            (self.add(EXTRA, &profile).unless(has_no_node), self.claim(Subject::Settings).await?);
        self.count(
            Operation::AddService,
            &self.operator.request(Request::Settings { marker }, &command, dice).await,
        )?;
        drop(claim);
        self.world.sim().sleep(dice.span(0, 60)).await;
        if dice.one_in(3) { Some(()) } else { self.remove_extra(dice).await }
    }

    async fn remove_extra(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Settings).await?;
        let is_absent = |ended: &Ended| ended.error.contains("no such service was added");
        let command = Command::new(format!("service remove {EXTRA} --yes")).unless(is_absent);
        if self.operator.request(Request::Settings { marker: String::new() }, &command, dice).await.is_ok() {
            self.world.trace().coverage().reach(Kind::Recovery, REMOVAL);
        }
        Some(())
    }
}

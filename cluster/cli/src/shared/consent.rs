//! Confirmation before an action that cannot be undone. The question names the cluster.

use std::io::{self, IsTerminal as _, Write as _};

use clap::Args;

use crate::failure::{Exit, Failure};
use crate::shared::connection::Connection;

#[derive(Args, Clone, Copy, Default)]
pub struct Consent {
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

impl Consent {
    /// Skips the prompt in a step of a command that has already asked for confirmation.
    pub const GIVEN: Self = Self { yes: true };

    /// Returns whether no question will be asked.
    pub fn is_given(self) -> bool {
        self.yes
    }

    /// `consequence` is a sentence without its full stop. Without a terminal, `--yes` is required.
    pub fn ask(self, consequence: &str) -> Result<(), Failure> {
        self.ask_locally(&in_cluster(consequence))
    }

    /// Without a terminal this proceeds with a warning. It is for commands that erase nothing, and for a revocation, which
    /// is urgent.
    pub fn ask_or_warn(self, consequence: &str) -> Result<(), Failure> {
        if self.yes || io::stdin().is_terminal() {
            return self.ask(consequence);
        }
        let consequence = in_cluster(consequence);
        crate::output::warn(&format!(
            "no terminal, so proceeding without confirmation (--yes silences this): {consequence}"
        ));
        Ok(())
    }

    /// For an action that involves no running cluster.
    pub fn ask_locally(self, consequence: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            return Err(Failure::new(Exit::Usage, format!("not confirmed: {consequence}"))
                .next("add --yes to confirm"));
        }
        let mut answer = String::new();
        let read = write!(io::stderr(), "{consequence}.\nContinue? [y/N] ")
            .and_then(|()| io::stdin().read_line(&mut answer));
        if read.is_ok() && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
            return Ok(());
        }
        Err(Failure::new(Exit::Failed, "not confirmed: nothing was changed"))
    }
}

fn in_cluster(consequence: &str) -> String {
    match Connection::of_this_run().and_then(|connection| connection.target().ok()) {
        Some(target) => format!("cluster {}: {consequence}", target.label()),
        None => consequence.to_owned(),
    }
}

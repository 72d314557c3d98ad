//! Decides which declared services this node has, beside those of its release. This module does no I/O.
//!
//! ```text
//! declaration ─► refused ─► declared ─► leaving ─► gone, once its process and its trial have ended
//! ```
//!
//! A declaration never changes under a service: another text is another service, which waits until the first is gone.

use std::sync::Arc;

use orama_config::settings::declarations::{self, Declaration};
use orama_config::settings::services::Resolved;
use orama_protocol::profiles::ReleaseProfile;

use super::change::Stored;
use super::latest::Latest;
use super::machine::Machine;
use super::placement::Shipped;
use super::profile::Profile;
use crate::shared::facts::origin::{Origin, Standing};

impl Machine {
    /// Returns whether the list has changed. `stored` reads a new service's file, and `has_ended` says whether a service
    /// has neither a process nor a trial. If the declarations cannot be read, no service comes or begins to leave.
    pub fn follow_declarations(
        &mut self,
        latest: &Latest,
        stored: impl Fn(&str) -> Stored,
        has_ended: impl Fn(&str) -> bool,
    ) -> bool {
        let count = self.profiles.len();
        self.profiles.retain(|profile| !(profile.has_left() && has_ended(profile.name())));
        let has_shrunk = self.profiles.len() < count;
        // Verifying a signature is too slow to repeat it for the same settings.
        let revisions = (latest.sequence, latest.records.clone());
        let is_due = self.listed_for != revisions || has_shrunk;
        self.listed_for = revisions;
        let Some(wanted) = latest.declarations.as_ref().filter(|_| is_due) else { return has_shrunk };

        let before = self.origins();
        for profile in self.profiles.iter_mut().filter(|profile| profile.origin.is_declared()) {
            let is_gone = wanted.get(profile.name()).is_none_or(|it| it.profile != profile.declared_text);
            if is_gone && !latest.awaited.contains(profile.name()) {
                profile.leave();
            }
        }
        self.unlisted.clear();
        for (name, declaration) in wanted {
            if let Err(why) = self.declare(name, declaration, latest, &stored) {
                self.unlisted.insert(name.clone(), why);
            }
        }
        has_shrunk || self.origins() != before
    }

    pub fn has_leaving(&self) -> bool {
        self.profiles.iter().any(Profile::is_leaving)
    }

    fn origins(&self) -> Vec<Origin> {
        self.profiles.iter().map(|profile| profile.origin).collect()
    }

    /// Fails if the service cannot even be listed as refused.
    fn declare(
        &mut self,
        name: &str,
        declaration: &Declaration,
        latest: &Latest,
        stored: impl Fn(&str) -> Stored,
    ) -> Result<(), String> {
        let known = self.profiles.iter().position(|profile| profile.name() == name);
        match known.map(|index| &self.profiles[index]) {
            Some(profile) if profile.origin == Origin::Release => {
                return Err(format!("the release's service {name} has taken the place of the added one"));
            }
            Some(profile)
                if profile.origin == Origin::Settings(Standing::Accepted) || profile.is_leaving() =>
            {
                return Ok(());
            }
            Some(_) | None => {}
        }
        let any = self.profiles.first().ok_or("cannot declare a service: the release has none")?;
        let release = declaration.within(name, &any.shipped.release);
        let resolved = declarations::resolve(&release, &latest.cluster);
        let approval = declarations::approval(&release, &latest.cluster).to_string();
        if known.is_none() {
            let listed = if resolved.is_ok() { release.clone() } else { declarations::placeholder(&release) };
            let policy = Arc::new(declarations::resolve(&listed, &latest.cluster)?.policy);
            let shipped = Shipped { policy, release: Arc::new(listed) };
            self.profiles.push(Profile::declared(shipped, (&release.text, &approval), stored(name)));
        }
        let index = known.unwrap_or(self.profiles.len() - 1);
        let verdict = resolved.and_then(|it| self.judge(&self.profiles[index], (&it, &release), declaration));
        self.profiles[index].admit(verdict.map(|()| approval), latest);
        Ok(())
    }

    fn judge(
        &self,
        profile: &Profile,
        (resolved, release): (&Resolved, &ReleaseProfile),
        declaration: &Declaration,
    ) -> Result<(), String> {
        if !profile.is_approved() {
            resolved.check_signatures(release, &declaration.signatures)?;
        }
        let others = self.profiles.iter().filter(|other| !other.origin.is_refused());
        declarations::check_beside(&resolved.policy, &Vec::from_iter(others.map(|it| &*it.shipped.policy)))
    }
}

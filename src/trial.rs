//! The trial of a freshly installed image. Once the node has been healthy for a minute, its boot entry is counted no more.
//! One that does not become healthy in time reboots, and after three such boots the boot loader takes the image before it.
//! Waiting for other nodes or for the owner proves nothing about the image and costs it no try. But a broken image can
//! look the same, so only the wait for the owner on a network that is known to work has no limit. `trial/standing.rs`
//! tells these cases apart.

use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_actors::boot::ShutDown;
use orama_actors::boot::machine::Exit;
use orama_actors::describe;
use orama_actors::registry::Registry;
use orama_actors::update::TrialPassed;
use orama_slots::boot_count::{self, CountError, Counter, Trial};

mod standing;

use standing::Standing;

/// How long the node must have been well without a break.
const PROBATION: Duration = Duration::from_secs(60);
/// Every boot waits for its key for a moment; only one that waits for so long proves nothing.
const LONG_WAIT: Duration = Duration::from_secs(30);
/// For other nodes. The image before it waits just as well.
const LONGEST_WAIT: Duration = Duration::from_secs(3600);
/// Boots in which a wait costs no try: a node that waits in vain, and is switched off and on, falls back in the end.
const FREE_BOOTS: u32 = 8;
/// How often it is looked at.
pub const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Ends at once when the image is not on trial. `limit`: how long the node may be unwell. Each `pause` counts as
/// [`LOOK_EVERY`].
/// `is_static`: the node's address does not come from DHCP, so having it proves nothing about the network.
pub async fn await_good(registry: Registry, esp: PathBuf, limit: Duration, pause: Duration, is_static: bool) {
    let trial = match boot_count::pending() {
        Ok(Some(trial)) => trial,
        Ok(None) => return,
        Err(error) => return tracing::warn!("boot counting: {}", describe(&error)),
    };
    tracing::info!("image {} is on trial, {} boots left", trial.name, trial.tries_left);
    let mut judge = Judge::default();
    loop {
        tokio::time::sleep(pause).await;
        let (standing, ailing) = standing::look(&registry, is_static).await.judge();
        match judge.look(standing, limit) {
            Some(Verdict::Waits) if trial.tries_done <= FREE_BOOTS => {
                if count(&esp, &trial, Counter::Tries(trial.tries_left + 1)).await {
                    tracing::warn!("the node is waiting ({ailing}): this boot does not count as a try");
                }
            }
            None | Some(Verdict::Waits) => {}
            Some(Verdict::GoesOn) => drop(count(&esp, &trial, Counter::Tries(trial.tries_left)).await),
            // Until it succeeds: a node that stays on trial takes no further release.
            Some(Verdict::Good) => {
                if count(&esp, &trial, Counter::Good).await {
                    tracing::info!("image {} is good", trial.name);
                    let _ = registry.update.ask(TrialPassed).await;
                    return;
                }
            }
            Some(Verdict::Failed) => {
                // The first image of a disk has none before it: a reboot would change nothing. It may still get well, and must
                // be good then, as the next image falls back to it.
                let entry = trial.clone();
                if !on(&esp, move |esp| boot_count::has_other(esp, &entry)).await.unwrap_or(false) {
                    continue;
                }
                // A wait may have given it back.
                count(&esp, &trial, Counter::Tries(trial.tries_left)).await;
                let why = format!("image {} is on trial and unhealthy: {ailing}", trial.name);
                let _ = registry.boot.ask(ShutDown { exit: Exit::Reboot, why }).await;
                return;
            }
        }
    }
}

/// What a node has shown since it booted. Pure.
#[derive(Default)]
struct Judge {
    well: Duration,
    unwell: Duration,
    waited: Duration,
    /// The boot loader was told that this boot proves nothing.
    given_back: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// For others, and for long: if the power goes now, this boot was no try.
    Waits,
    /// It waits no more, so this boot is one of the tries again.
    GoesOn,
    Good,
    Failed,
}

impl Judge {
    /// Once for each [`LOOK_EVERY`].
    fn look(&mut self, standing: Standing, limit: Duration) -> Option<Verdict> {
        let well = standing == Standing::Well;
        let waits = matches!(standing, Standing::WaitsForNodes | Standing::WaitsForOwner);
        self.well = if well { self.well + LOOK_EVERY } else { Duration::ZERO };
        self.waited = if waits { self.waited + LOOK_EVERY } else { Duration::ZERO };
        if standing == Standing::Unwell {
            self.unwell += LOOK_EVERY;
        }
        if waits && !self.given_back && self.waited >= LONG_WAIT {
            self.given_back = true;
            return Some(Verdict::Waits);
        }
        if !waits && std::mem::take(&mut self.given_back) {
            return Some(Verdict::GoesOn);
        }
        let in_vain = standing == Standing::WaitsForNodes && self.waited >= LONGEST_WAIT;
        if self.unwell >= limit || in_vain {
            (self.unwell, self.waited) = (Duration::ZERO, Duration::ZERO);
            return Some(Verdict::Failed);
        }
        (self.well >= PROBATION).then_some(Verdict::Good)
    }
}

/// False when the entry is still counted as before.
async fn count(esp: &Path, trial: &Trial, counter: Counter) -> bool {
    let entry = trial.clone();
    let counted = on(esp, move |esp| boot_count::set(esp, &entry, counter)).await;
    if let Err(why) = &counted {
        tracing::warn!("cannot change the boot entry of image {}: {why}", trial.name);
    }
    counted.is_ok()
}

async fn on<T: Send + 'static>(
    esp: &Path,
    work: impl FnOnce(&Path) -> Result<T, CountError> + Send + 'static,
) -> Result<T, String> {
    let esp = esp.to_owned();
    let done = tokio::task::spawn_blocking(move || work(&esp).map_err(|error| describe(&error)));
    done.await.unwrap_or_else(|_| Err("the call panicked".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(300);

    /// What follows from so many looks at each standing.
    fn verdicts(looks: &[(Standing, u32)]) -> Vec<Verdict> {
        let mut judge = Judge::default();
        let each = looks.iter().flat_map(|(standing, times)| (0..*times).map(|_| *standing));
        each.filter_map(|standing| judge.look(standing, LIMIT)).collect()
    }

    #[test]
    fn a_minute_of_health_without_a_break_is_good() {
        assert_eq!(verdicts(&[(Standing::Unwell, 5), (Standing::Well, 11)]), []);
        assert_eq!(
            verdicts(&[(Standing::Well, 11), (Standing::Unwell, 1), (Standing::Well, 12)]),
            [Verdict::Good]
        );
        assert_eq!(verdicts(&[(Standing::Unwell, 60)]), [Verdict::Failed]);
        // Where there was nothing to fall back to.
        assert_eq!(
            verdicts(&[(Standing::Unwell, 60), (Standing::Well, 12)]),
            [Verdict::Failed, Verdict::Good]
        );
    }

    /// A release that never gets well would boot for ever if the moment in which it waits for its key gave the try back.
    #[test]
    fn only_a_long_wait_gives_the_try_back_and_only_while_it_lasts() {
        let short = [(Standing::WaitsForNodes, 5), (Standing::Unwell, 60)];
        assert_eq!(verdicts(&short), [Verdict::Failed]);
        let long = [(Standing::WaitsForNodes, 100), (Standing::Unwell, 61)];
        assert_eq!(verdicts(&long)[..3], [Verdict::Waits, Verdict::GoesOn, Verdict::Failed]);
    }

    /// With a broken packet filter a node waits for the others for ever, and nobody can reach it.
    #[test]
    fn nobody_waits_in_vain_for_longer_than_an_hour_but_for_the_owner() {
        assert_eq!(verdicts(&[(Standing::WaitsForNodes, 719)]), [Verdict::Waits]);
        assert_eq!(verdicts(&[(Standing::WaitsForNodes, 720)]), [Verdict::Waits, Verdict::Failed]);
        assert_eq!(verdicts(&[(Standing::WaitsForOwner, 100_000)]), [Verdict::Waits]);
    }
}

//! Tells people outside what needs them, at the addresses that an operator gave: once when it is there, each hour until it is acknowledged, and when it is
//! over. Of all gateways only the one that has the turn does so, and what was told is in the registry, so that the next one goes on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_protocol::gateway::{AlarmAnswer, AlarmForm, FleetReport, Need};
use orama_protocol::troubles::{self, Kind, Troubles};
use serde_json::json;
use ureq::tls::RootCerts;

use super::mail::Mail;
use crate::agent::Agents;
use crate::api::fleet;
use crate::counters::Counter;
use crate::outside;
use crate::registry::AlarmTarget;
use crate::state::{State, now};

/// Between two looks at the fleet; an alarm of the guardians ends the pause.
const LOOK: Duration = Duration::from_secs(20);
/// A reboot is over by then, and an update's as well.
const PATIENCE: Duration = Duration::from_secs(300);
const AGAIN_SECONDS: i64 = 3600;
/// Longest reason of a failure, characters.
const WORDS: usize = 200;

/// Runs as long as the gateway does, where there is a mesh.
pub async fn run(state: Arc<State>, agents: Agents) {
    tokio::join!(keep_telling(&state, None), keep_telling(&state, Some(&agents)));
}

/// Without `agents` the alarms that cannot wait for a look at the nodes; with them all else.
async fn keep_telling(state: &Arc<State>, agents: Option<&Agents>) {
    let mut seen = BTreeMap::new();
    loop {
        if let Err(why) = round(state, agents, &mut seen).await {
            tracing::warn!(why, "cannot send alarms");
        }
        tokio::select! {
            () = tokio::time::sleep(LOOK) => {}
            () = state.alarmed.notified(), if agents.is_none() => {}
        }
    }
}

/// What earlier looks of this gateway found.
#[derive(Default)]
struct Seen {
    since: BTreeMap<(Kind, String), Instant>,
    /// Told, and not there at the last look.
    missing: Troubles,
}

impl Seen {
    /// What is to be told now, and what is over. That takes two looks: a gateway that just got the turn has not heard the guardians yet.
    fn judge(
        &mut self,
        there: &Troubles,
        told: BTreeMap<(Kind, String), i64>,
        (instant, seconds): (Instant, i64),
    ) -> (Troubles, Troubles) {
        self.since.retain(|trouble, _| there.contains(trouble));
        let mut is_due = |trouble: &&(Kind, String)| {
            let since = *self.since.entry((*trouble).clone()).or_insert(instant);
            let lasts = trouble.0.is_alarm() || instant.duration_since(since) >= PATIENCE;
            lasts && told.get(trouble).is_none_or(|at| seconds - at >= AGAIN_SECONDS)
        };
        let news = there.iter().filter(&mut is_due).cloned().collect();
        let missing: Troubles = told.into_keys().filter(|trouble| !there.contains(trouble)).collect();
        let over = missing.intersection(&self.missing).cloned().collect();
        self.missing = missing;
        (news, over)
    }
}

/// Each target by itself: one that fails is tried again in the next round, whatever the others took.
async fn round(
    state: &Arc<State>,
    agents: Option<&Agents>,
    seen: &mut BTreeMap<String, Seen>,
) -> Result<(), String> {
    let targets = blocking(state, |state| state.registry.alarm_targets()).await?;
    seen.retain(|name, _| targets.iter().any(|target| target.name == *name));
    if targets.is_empty() {
        return Ok(());
    }
    let report = match agents {
        Some(agents) => fleet::read(state, agents).await,
        None => fleet::alarms_only(state).await,
    };
    let report = &report.map_err(|error| error.to_string())?;
    let is_ours = |(kind, _): &(Kind, String)| kind.is_alarm() == agents.is_none();
    let (there, mut due) = (troubles::of(report).into_iter().filter(is_ours).collect(), Vec::new());
    for target in targets {
        let name = target.name.clone();
        let seen = seen.entry(name.clone()).or_default();
        let mut told = blocking(state, move |state| state.registry.told_troubles(&name)).await?;
        told.retain(|trouble, _| is_ours(trouble));
        let (news, over) = seen.judge(&there, told, (Instant::now(), now()));
        if news.is_empty() && over.is_empty() {
            continue;
        }
        due.push(async move {
            let AlarmAnswer { name, done, answer } = send(target, Message::new(report, &news, &over)).await;
            state.counters.add(Counter::Alarms, format!("arrived=\"{done}\""), 1.0);
            if !done {
                return Err(format!("{name}: {answer}"));
            }
            blocking(state, move |state| state.registry.tell_troubles(&name, &news, &over, now())).await
        });
    }
    futures_util::future::join_all(due).await.into_iter().collect()
}

async fn blocking<T: Send + 'static>(
    state: &Arc<State>,
    work: impl FnOnce(&State) -> Result<T, crate::store::SqlError> + Send + 'static,
) -> Result<T, String> {
    state.blocking(work).await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

/// What somebody reads who knows nothing yet.
pub struct Message {
    needs: Vec<Need>,
    over: Vec<String>,
}

impl Message {
    fn new(report: &FleetReport, news: &Troubles, over: &Troubles) -> Self {
        // The guardians' alarms are sentences of their own, with all that is known.
        let alarms = report.alarms.iter().filter(|alarm| news.contains(&troubles::of_alarm(alarm)));
        let mut needs: Vec<Need> =
            alarms.map(|alarm| Need { what: alarm.text.clone(), next: String::new() }).collect();
        needs.extend(troubles::needs(&news.iter().filter(|(kind, _)| !kind.is_alarm()).cloned().collect()));
        Self { needs, over: troubles::needs(over).into_iter().map(|need| need.what).collect() }
    }

    pub fn test() -> Self {
        let what = "this is a test: alarms of your OramaOS cluster arrive here".to_owned();
        Self { needs: vec![Need { what, next: String::new() }], over: vec![] }
    }

    fn text(&self) -> String {
        let needs = self.needs.iter().map(|Need { what, next }| match &**next {
            "" => what.clone(),
            next => format!("{what}\n{next}"),
        });
        let again = (!self.needs.is_empty())
            .then(|| "alarms come again each hour until `orama alarms ack`".to_owned());
        needs
            .chain(self.over.iter().map(|what| format!("over: {what}")))
            .chain(again)
            .collect::<Vec<_>>()
            .join("\n\n")
    }
}

pub async fn send(target: AlarmTarget, message: Message) -> AlarmAnswer {
    let name = target.name.clone();
    let sent = match target.form {
        AlarmForm::Mail => async { Mail::parse(target.url.expose())?.send(message.text()).await }.await,
        AlarmForm::Json | AlarmForm::Slack | AlarmForm::Ntfy => {
            outside::call(move || deliver(&target, &message)).await.map_err(|error| match error {
                // Its words repeat the address, which is a secret.
                ureq::Error::BadUri(_) => "the address is malformed".to_owned(),
                error => error.to_string(),
            })
        }
    };
    let (done, answer) = match sent {
        Ok(()) => (true, "arrived".to_owned()),
        Err(why) => (false, why.chars().take(WORDS).collect()),
    };
    AlarmAnswer { name, done, answer }
}

fn deliver(target: &AlarmTarget, message: &Message) -> Result<(), ureq::Error> {
    let post = outside::client(RootCerts::WebPki).post(target.url.expose());
    let answer = match target.form {
        AlarmForm::Json => {
            post.send_json(json!({ "text": message.text(), "needs": message.needs, "over": message.over }))?
        }
        AlarmForm::Slack => post.send_json(json!({ "text": message.text() }))?,
        AlarmForm::Ntfy | AlarmForm::Mail => {
            let priority = if message.needs.is_empty() { "default" } else { "high" };
            post.header("Title", "OramaOS").header("Priority", priority).send(message.text())?
        }
    };
    if answer.status().is_success() { Ok(()) } else { Err(ureq::Error::StatusCode(answer.status().as_u16())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_told_at_once_a_reboot_never_and_what_lasts_each_hour() {
        let [key, unwell] = [Kind::Key, Kind::Unwell].map(|kind| (kind, "node-10.0.0.2".to_owned()));
        let (mut seen, mut told, start) = (Seen::default(), BTreeMap::new(), Instant::now());
        let mut look = |there: &[&(Kind, String)], at: u32| {
            let there = there.iter().copied().cloned().collect();
            let now = (start + Duration::from_secs(at.into()), at.into());
            let (news, over) = seen.judge(&there, told.clone(), now);
            told.extend(news.iter().map(|trouble| (trouble.clone(), now.1)));
            told.retain(|trouble, _| !over.contains(trouble));
            [news, over].map(|all| all.iter().map(|(kind, _)| kind.name()).collect::<String>())
        };
        assert_eq!(look(&[&key, &unwell], 0), ["key", ""]);
        assert_eq!(look(&[], 100), ["", ""], "one look is not enough");
        assert_eq!(look(&[&key, &unwell], 400), ["", ""]);
        assert_eq!(look(&[&unwell], 700), ["unwell", ""]);
        assert_eq!(look(&[&unwell], 720), ["", "key"]);
        assert_eq!(look(&[&unwell], 700 + 3600), ["unwell", ""]);
    }
}

//! `orama alarms`: manages the webhooks and mail addresses that receive alarms.

mod heartbeat;

use std::path::{Path, PathBuf};

use clap::{Subcommand, ValueEnum};
use orama_protocol::Redacted;
use orama_protocol::gateway::{
    ACKNOWLEDGE_PATH, ALARM_TARGETS_PATH, AlarmForm, AlarmTest, NamedTarget, NewTarget, ShownTarget,
    TargetList,
};

use crate::bounded::read_secret_or_stdin;
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::{Output, on_this_cluster};
use crate::shared::consent::Consent;
use crate::text::{printable, table};

const URL_LIMIT_BYTES: u64 = 4096;

#[derive(Subcommand)]
pub enum AlarmsCommand {
    /// Sends alarms to a webhook or by mail; replaces the target of the same name.
    Add {
        /// A name for the target.
        #[arg(value_name = "NAME")]
        name: String,
        /// File with the URL, which is usually secret; `-` reads it from stdin.
        #[arg(long, value_name = "FILE")]
        url_file: PathBuf,
        /// The message format.
        #[arg(long, value_enum, default_value = "json")]
        form: Form,
    },
    /// Acknowledges the current alarms, which stops their hourly repeats. New alarms are still sent.
    Ack,
    /// Manages the heartbeat for an external dead man's switch, which alerts when the cluster cannot.
    #[command(subcommand)]
    Heartbeat(heartbeat::HeartbeatCommand),
    /// Lists the alarm targets.
    List,
    /// Sends a test alarm to every target and shows the results.
    Test,
    /// Stops sending alarms to a target.
    Remove {
        /// Its name, from the list.
        #[arg(value_name = "NAME")]
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Form {
    /// `{"text", "needs": [{"what", "next"}], "over": [...]}`
    Json,
    /// Slack and compatible services: Mattermost, Rocket.Chat, Google Chat.
    Slack,
    /// A topic on ntfy.sh or on your own ntfy server.
    Ntfy,
    /// The URL is `smtps://USER:PASSWORD@HOST?from=A@B&to=C@D`; `smtp://` for STARTTLS, and `&tls=none` for a relay without TLS.
    Mail,
}

impl From<Form> for AlarmForm {
    fn from(form: Form) -> Self {
        match form {
            Form::Json => Self::Json,
            Form::Slack => Self::Slack,
            Form::Ntfy => Self::Ntfy,
            Form::Mail => Self::Mail,
        }
    }
}

pub fn run(command: AlarmsCommand, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    match command {
        AlarmsCommand::Add { name, url_file, form } => {
            let url = read_url(&url_file)?;
            let failed =
                |error: CallError| error.into_failure(&format!("cannot add the alarm target {name}"));
            let target = NewTarget { name: name.clone(), form: form.into(), url };
            let body = gateway.post(ALARM_TARGETS_PATH, &target).map_err(failed)?;
            let shown: ShownTarget = gateway::decode(ALARM_TARGETS_PATH, &body).map_err(failed)?;
            let host = printable(&shown.host, 100);
            output.pass(&body, || {
                on_this_cluster(&format!("alarms now go to {host}; test it with `orama alarms test`"))
            });
        }
        AlarmsCommand::Ack => {
            let body = gateway
                .post(ACKNOWLEDGE_PATH, &serde_json::json!({}))
                .map_err(|error| error.into_failure("cannot acknowledge the alarms"))?;
            output.pass(&body, || {
                on_this_cluster("alarms acknowledged; `orama status` shows them until they are resolved")
            });
        }
        AlarmsCommand::Heartbeat(command) => heartbeat::run(command, gateway, output)?,
        AlarmsCommand::List => {
            let failed = |error: CallError| error.into_failure("cannot list the alarm targets");
            let body = gateway.get(ALARM_TARGETS_PATH).map_err(failed)?;
            let list: TargetList = gateway::decode(ALARM_TARGETS_PATH, &body).map_err(failed)?;
            output.pass(&body, || render(&list));
        }
        AlarmsCommand::Test => {
            let failed = |error: CallError| error.into_failure("cannot test the alarm targets");
            let path = format!("{ALARM_TARGETS_PATH}/test");
            let body = gateway.post(&path, &serde_json::json!({})).map_err(failed)?;
            let test: AlarmTest = gateway::decode(&path, &body).map_err(failed)?;
            if test.answers.is_empty() {
                return Err(Failure::new(
                    Exit::NotFound,
                    "cannot send a test alarm: there is no alarm target",
                )
                .next("add one with `orama alarms add NAME --url-file FILE`"));
            }
            let rows =
                test.answers.iter().map(|it| vec![printable(&it.name, 32), printable(&it.answer, 200)]);
            output.pass(&body, || table(&["NAME", "RESULT"], &rows.collect::<Vec<_>>()));
            let silent = test.answers.iter().filter(|answer| !answer.done).count();
            if silent > 0 {
                let what = format!(
                    "cannot deliver the test alarm: {silent} of {} targets did not take it",
                    test.answers.len()
                );
                return Err(Failure::new(Exit::Failed, what)
                    .next("check the URL, then add the target again under the same name"));
            }
        }
        AlarmsCommand::Remove { name, consent } => {
            consent.ask(&format!("{name} will receive no more alarms"))?;
            let failed = |error: CallError| error.into_failure(&format!("cannot remove {name}"));
            let path = format!("{ALARM_TARGETS_PATH}/remove");
            let body = gateway.post(&path, &NamedTarget { name: name.clone() }).map_err(failed)?;
            output.pass(&body, || format!("alarms no longer go to {name}"));
        }
    }
    Ok(())
}

fn read_url(file: &Path) -> Result<Redacted, Failure> {
    let url = read_secret_or_stdin(file, URL_LIMIT_BYTES)
        .map_err(|error| Failure::new(Exit::Usage, format!("cannot read {}: {error}", file.display())))?;
    Ok(Redacted::new(url.trim().to_owned()))
}

fn render(list: &TargetList) -> String {
    if list.targets.is_empty() {
        return on_this_cluster(
            "there is no alarm target; add one with `orama alarms add NAME --url-file FILE`",
        );
    }
    let row = |target: &ShownTarget| {
        vec![printable(&target.name, 32), target.form.name().to_owned(), printable(&target.host, 100)]
    };
    table(&["NAME", "FORM", "HOST"], &list.targets.iter().map(row).collect::<Vec<_>>())
}

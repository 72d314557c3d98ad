//! The client of the gateway's backup routes: the status, long-running requests and their summaries.

use orama_backup::frames::Frame;
use orama_protocol::backup::{BACKUP_STATUS_PATH, BackupStatus, BackupStatusWithServices, Summary};
use orama_wallet::owner::Owner;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::{suggest, text};

pub fn refused(doing: &str) -> impl Fn(CallError) -> Failure {
    move |error| match error {
        CallError::Status { status: 400 | 409, .. } => error.with_next(doing, Exit::Failed, &see_status()),
        error => error.into_failure(doing),
    }
}

fn see_status() -> String {
    format!("see `{}`", suggest::command(&["backup", "status"]))
}

pub fn status(gateway: &Gateway) -> Result<BackupStatus, Failure> {
    status_with_services(gateway).map(|reply| reply.status)
}

pub fn status_with_services(gateway: &Gateway) -> Result<BackupStatusWithServices, Failure> {
    let answer = gateway.get(BACKUP_STATUS_PATH).and_then(|body| gateway::decode(BACKUP_STATUS_PATH, &body));
    answer.map_err(refused("cannot read the state of backups"))
}

/// The cluster's owner, as the gateway reports it.
pub fn owner(status: &BackupStatus) -> Result<Option<Owner>, Failure> {
    let founder = status.owner.as_deref().and_then(|owner| owner.parse().ok());
    let owner = founder.map(|founder| Owner::of(founder, status.successions.as_deref())).transpose();
    owner.map_err(|error| Failure::new(Exit::Failed, format!("cannot read the cluster's owner: {error}")))
}

/// Starts long work on the gateway, and shows its progress until the result. `data` gets the frames of objects.
pub fn follow<T: DeserializeOwned>(
    gateway: &Gateway,
    (path, body): (&str, &impl Serialize),
    doing: &str,
    output: &Output,
    mut data: impl FnMut(Frame) -> Result<(), Failure>,
) -> Result<T, Failure> {
    let mut frames = gateway.post_for_frames(path, &[], body).map_err(refused(doing))?;
    let lost = |error: CallError| {
        error.with_next(
            doing,
            Exit::Unreachable,
            &format!("the gateway may still be working; {}", see_status()),
        )
    };
    loop {
        match frames.receive().map_err(lost)? {
            Frame::Progress(step) if step.is_empty() => {}
            Frame::Progress(step) => output.progress(&text::printable(&step, 500)),
            Frame::Done(json) => return gateway::decode(path, &json).map_err(refused(doing)),
            Frame::Failed(why) => {
                let what = format!("{doing}: {}", text::printable(&why, 1000));
                return Err(
                    Failure::new(Exit::Failed, what).next("remove the cause, then run the command again")
                );
            }
            frame @ (Frame::Begin(_) | Frame::Data(_) | Frame::End | Frame::Abort) => data(frame)?,
        }
    }
}

/// A backup's parts and their sizes, on one line.
pub fn contents(summary: &Summary) -> String {
    let parts = summary.parts.iter().map(|(name, bytes)| format!("{name} {}", text::size(*bytes)));
    let pins = (summary.pins > 0).then(|| format!("{} pins", summary.pins));
    text::printable(&Vec::from_iter(parts.chain(pins)).join(", "), 500)
}

/// Warns of pins without content, and fails if a backup has gaps.
pub fn check_complete(summary: &Summary, output: &Output) -> Result<(), Failure> {
    if !summary.gaps.is_empty() {
        let what = format!("backup {} is incomplete: it lacks {}", summary.id, summary.gaps.join("; "));
        return Err(Failure::new(Exit::Failed, text::printable(&what, 1000))
            .next(format!("check `{}`, then make another backup", suggest::command(&["status"]))));
    }
    if summary.pins_without_content > 0 {
        output.warning(&format!("no node had the content of {} pins", summary.pins_without_content));
    }
    Ok(())
}

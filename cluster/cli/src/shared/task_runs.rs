//! Reads the tasks of services and follows a run's output, for `orama task` and for a deployment that waits for its task.

use std::time::Duration;

use base64::Engine as _;
use orama_protocol::tasks::{
    NODE_TASK_OUTPUT_PATH, RunOutcome, RunOutput, SERVICE_TASKS_PATH, TaskList, TaskRun, TaskStatus,
};

use crate::clients::gateway::{self, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text::{printable, size};
use crate::wait::Wait;

const POLL: Duration = Duration::from_millis(200);
/// How long a run is followed while its node does not answer.
const SILENCE_LIMIT: Duration = Duration::from_secs(300);
const REST_IS_MISSING: &str = "the node cannot show the rest of the output; see the service's log";

pub fn list(gateway: &Gateway, service: Option<&str>) -> Result<Vec<TaskStatus>, Failure> {
    let path = service
        .map_or(SERVICE_TASKS_PATH.into(), |service| format!("{SERVICE_TASKS_PATH}?service={service}"));
    Ok(gateway.read::<TaskList>(&path, "cannot list the tasks")?.tasks)
}

pub struct Followed {
    pub outcome: RunOutcome,
    /// Whether all of the output was shown. If not, a warning has said what is missing.
    pub is_complete: bool,
}

/// Hands the run's output to `show`, unchanged, until the run has ended. Only the last piece can end within a character.
pub fn follow(
    gateway: &Gateway,
    service: &str,
    run: &TaskRun,
    output: &Output,
    mut show: impl FnMut(&[u8]),
) -> Result<Followed, Failure> {
    let (node_id, id, silence) = (&run.node_id, &run.outcome.id, || Wait::up_to(SILENCE_LIMIT));
    let (mut offset, mut wait, mut held) = (0, silence(), Vec::new());
    let mut is_complete = true;
    let outcome = loop {
        let path =
            format!("{NODE_TASK_OUTPUT_PATH}?node_id={node_id}&service={service}&id={id}&offset={offset}");
        if let Ok(piece) =
            gateway.poll(&path).and_then(|body| gateway::decode::<RunOutput>(NODE_TASK_OUTPUT_PATH, &body))
        {
            let bytes = base64::engine::general_purpose::STANDARD.decode(&piece.data).unwrap_or_default();
            if let skipped @ 1.. = piece.end.saturating_sub(offset + bytes.len() as u64) {
                output.warning(&format!("{} of output are only in the service's log", size(skipped)));
                is_complete = false;
            }
            held.extend(&bytes);
            show(&take_whole_characters(&mut held));
            (offset, wait) = (piece.end, silence());
            if !piece.outcome.is_running() {
                if piece.is_cut {
                    output.warning(REST_IS_MISSING);
                    is_complete = false;
                }
                break piece.outcome;
            }
            if bytes.is_empty() {
                _ = Wait::up_to(POLL).every(POLL).again_quietly();
            }
            continue;
        }
        // The registry knows what became of a run whose node is down, or has restarted.
        let listed = list(&gateway.with_patience(Duration::ZERO), Some(service));
        let mut runs = listed.iter().flatten().flat_map(|task| &task.runs);
        if let Some(ended) = runs.find(|it| it.outcome.id == *id && !it.outcome.is_running()) {
            output.warning(REST_IS_MISSING);
            is_complete = false;
            break ended.outcome.clone();
        }
        if !wait.again(&printable(&format!("waiting for {node_id} to answer"), 200)) {
            let what = printable(&format!("cannot follow the run: {node_id} does not answer"), 200);
            return Err(
                Failure::new(Exit::Unfinished, what).next("it may still be running; see `orama task list`")
            );
        }
    };
    show(&held);
    Ok(Followed { outcome, is_complete })
}

/// Takes all but an incomplete last character.
fn take_whole_characters(bytes: &mut Vec<u8>) -> Vec<u8> {
    let incomplete = bytes.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
    let rest = bytes.split_off(bytes.len() - incomplete);
    std::mem::replace(bytes, rest)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_character_that_two_pieces_share_stays_whole() {
        for cut in 0..=7 {
            let (first, second) = "a€€".as_bytes().split_at(cut);
            let mut held = first.to_vec();
            let take = |held: &mut Vec<u8>| String::from_utf8(super::take_whole_characters(held)).unwrap();
            let text = take(&mut held);
            held.extend(second);
            assert_eq!(text + &take(&mut held), "a€€");
        }
    }
}

//! Requests that may take hours: an upload, and work that answers with a stream of frames.

use std::io::Read;
use std::sync::mpsc;
use std::time::Duration;

use orama_backup::frames::Frame;
use serde::Serialize;

use super::{CALL_TIMEOUT, CallError, Gateway, with_headers};

/// After an upload, for a service to store and read back the last of it.
const STAGE_LIMIT: Duration = Duration::from_secs(3600);
/// Frames that are read ahead.
const QUEUE: usize = 8;

/// Frames as they arrive.
pub struct Frames {
    url: String,
    frames: mpsc::Receiver<std::io::Result<Frame>>,
}

impl Frames {
    /// The gateway sends a frame every few seconds, so silence means that it is gone.
    pub fn receive(&self) -> Result<Frame, CallError> {
        match self.frames.recv_timeout(CALL_TIMEOUT) {
            Ok(frame) => frame.map_err(|error| CallError::of(self.url.clone(), error.into())),
            Err(_) => Err(CallError::Timeout(self.url.clone())),
        }
    }
}

impl Gateway {
    pub fn upload(&self, path: &str, content: &mut dyn Read) -> Result<(), CallError> {
        self.check_unambiguous()?;
        let request =
            with_headers(self.client.agent.put(format!("{}{path}", self.client.base)), self.key.as_ref());
        let request = request.config().timeout_global(None).timeout_recv_response(Some(STAGE_LIMIT)).build();
        let sent =
            request.content_type("application/octet-stream").send(ureq::SendBody::from_reader(content));
        self.client.accept(path.split('?').next().unwrap_or(path), sent).map(drop)
    }

    pub fn post_for_frames(&self, path: &str, body: &impl Serialize) -> Result<Frames, CallError> {
        self.check_unambiguous()?;
        let request =
            with_headers(self.client.agent.post(format!("{}{path}", self.client.base)), self.key.as_ref());
        let request = request.config().timeout_global(None).build().content_type("application/json");
        let body = serde_json::to_vec(body).expect("wire types are JSON");
        let ((refusal, refused), (sender, frames)) = (mpsc::channel(), mpsc::sync_channel(QUEUE));
        // ureq cannot limit a silence, so a thread waits for the connection, and we wait for the thread.
        std::thread::spawn(move || match request.send(&body[..]) {
            Ok(response) if response.status().is_success() => {
                drop(refusal);
                let mut input = response.into_body().into_reader();
                while sender.send(Frame::read(&mut input)).is_ok() {}
            }
            other => drop(refusal.send(other)),
        });
        let url = self.client.route.as_ref().map_or_else(|| path.into(), |route| route.describe(path));
        match refused.recv_timeout(CALL_TIMEOUT) {
            Ok(other) => drop(self.client.accept(path, other)?),
            Err(mpsc::RecvTimeoutError::Timeout) => return Err(CallError::Timeout(url)),
            Err(mpsc::RecvTimeoutError::Disconnected) => {}
        }
        Ok(Frames { url, frames })
    }
}

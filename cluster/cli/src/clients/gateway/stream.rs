//! Requests that may take hours: an upload, and work that answers with a stream of frames.

use std::io::Read;
use std::time::Duration;

use orama_backup::frames::Frame;
use serde::Serialize;

use super::{CALL_TIMEOUT, CallError, Gateway, Headers, with_headers};

/// After an upload, for a service to store and read back the last of it, or to import all of it.
const STAGE_LIMIT: Duration = orama_protocol::backup::PROGRAM_LIMIT;

/// Frames as they arrive.
pub struct Frames {
    url: String,
    input: ureq::BodyReader<'static>,
}

impl Frames {
    pub fn receive(&mut self) -> Result<Frame, CallError> {
        Frame::read(&mut self.input).map_err(|error| CallError::of(self.url.clone(), error.into()))
    }
}

impl Gateway {
    /// `content` can be read only once, so the caller repeats this. Without `Prefer`, the leader waits for its registry.
    pub fn upload(&self, path: &str, content: &mut dyn Read) -> Result<(), CallError> {
        self.check_unambiguous()?;
        let client = &self.client;
        let request =
            with_headers(client.agent.put(format!("{}{path}", client.base)), self.key.as_ref(), &[]);
        let request = request.config().timeout_global(None).timeout_recv_response(Some(STAGE_LIMIT)).build();
        let sent =
            request.content_type("application/octet-stream").send(ureq::SendBody::from_reader(content));
        let path = path.split('?').next().unwrap_or(path);
        client.body(path, client.accept(path, sent)?).map(drop)
    }

    /// Repeated like any request until the stream begins.
    pub fn post_for_frames(
        &self,
        path: &str,
        headers: Headers<'_>,
        body: &impl Serialize,
    ) -> Result<Frames, CallError> {
        self.check_unambiguous()?;
        let (client, body) = (&self.client, serde_json::to_vec(body).expect("wire types are JSON"));
        let send = |more: Headers<'_>| {
            let request = client.agent.post(format!("{}{path}", client.base));
            let request = with_headers(request, self.key.as_ref(), &[headers, more].concat());
            // The gateway sends a frame every few seconds, so silence means that it hangs.
            let request = request.config().timeout_global(None).timeout_per_read(Some(CALL_TIMEOUT)).build();
            request.content_type("application/json").send(&body[..])
        };
        let input = client.call(path, false, send, Ok)?.into_body().into_reader();
        Ok(Frames { url: client.url(path), input })
    }
}

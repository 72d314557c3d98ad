//! One client's connection through the gateway. Gateways cut a response that is not read, so the service's bytes are
//! always read at once, and the gateway sends more only as the client takes them.

use std::io::Write as _;
use std::net::TcpStream;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use orama_backup::frames::Frame;
use orama_protocol::errors::ErrorCode;
use orama_protocol::services::{
    CONNECT_DELIVERED_PATH, CONNECT_INPUT_PATH, CONNECT_PATH, CONNECT_WINDOW_HEADER, ConnectRequest,
    Connected, Delivered, WINDOW_FULL,
};

use super::backlog::{Backlog, Ending, Taken};
use crate::clients::gateway::{self, CallError, Frames, Gateway};
use crate::wait::Wait;

/// The gateway sends a frame every second, and one that has died closes nothing.
const SILENCE_LIMIT: Duration = Duration::from_secs(6);
const GONE: &str = "the node or the gateway is gone, or the credential was withdrawn";
/// How much is kept for a client that pauses.
const WINDOW_BYTES: usize = 8 << 20;
const REPORT_EVERY_BYTES: usize = WINDOW_BYTES / 4;
/// A report to a dead gateway holds up those of other connections for this long.
const REPORT_LIMIT: Duration = Duration::from_secs(10);

pub struct Tunnel {
    pub connected: Connected,
    frames: Frames,
}

impl Tunnel {
    pub fn open(gateway: &Gateway, request: &ConnectRequest) -> Result<Self, CallError> {
        let window = [(CONNECT_WINDOW_HEADER, WINDOW_BYTES.to_string())];
        let mut frames = gateway.post_for_frames(CONNECT_PATH, &window, request)?;
        let first = if let Frame::Begin(json) = frames.receive()? { json } else { String::new() };
        Ok(Self { connected: gateway::decode(CONNECT_PATH, first.as_bytes())?, frames })
    }

    pub fn close(self) -> Connected {
        self.connected
    }

    /// Carries bytes until either end closes the connection. Its threads are not waited for, since they may hang on
    /// a dead gateway.
    pub fn carry(self, gateway: &Gateway, client: &TcpStream) -> Ending {
        let Self { connected: Connected { id, window_bytes, .. }, frames } = self;
        let mut input =
            client.set_nodelay(true).and(client.try_clone()).map_err(|error| error.to_string())?;
        let backlog = Arc::new(Backlog::new(WINDOW_BYTES));
        let ((uploaded, upload), (report, reports)) = (mpsc::channel(), mpsc::channel());

        let (uploader, path) = (gateway.clone(), format!("{CONNECT_INPUT_PATH}?id={id}"));
        thread::spawn(move || drop(uploaded.send(uploader.upload(&path, &mut input))));
        let filled = Arc::clone(&backlog);
        thread::spawn(move || filled.end(receive(frames, &upload, &filled)));
        if window_bytes.is_some() {
            let (gateway, backlog) = (gateway.clone(), Arc::clone(&backlog));
            thread::spawn(move || send_reports(&gateway, &id, &reports, &backlog));
        }

        let ending = deliver(&backlog, client, &report);
        backlog.end(ending.clone());
        ending
    }
}

/// Reads the gateway's response into the backlog.
fn receive(mut frames: Frames, upload: &mpsc::Receiver<Result<(), CallError>>, backlog: &Backlog) -> Ending {
    loop {
        let bytes = match frames.receive().map_err(|_| GONE)? {
            Frame::Data(bytes) => bytes,
            Frame::Done(_) => return Ok(()),
            Frame::Failed(why) => return Err(why),
            Frame::Progress(why) if why == WINDOW_FULL => Vec::new(),
            _ => {
                // A failed upload counts only when the service has nothing more to send, as it may answer and close
                // before it has read everything.
                upload.try_recv().unwrap_or(Ok(())).map_err(|error| orama_failure::chain(&error))?;
                Vec::new()
            }
        };
        if !backlog.push(&bytes) {
            return Ok(());
        }
    }
}

/// Writes the backlog to the client, and from time to time gives `report` the number of bytes written so far.
fn deliver(backlog: &Backlog, mut client: &TcpStream, report: &mpsc::Sender<u64>) -> Ending {
    let (mut delivered, mut reported) = (0, 0);
    loop {
        let bytes = match backlog.take(SILENCE_LIMIT) {
            Taken::Bytes(bytes) => bytes,
            Taken::End(ending) => return ending,
            Taken::Silence => return Err(GONE.into()),
        };
        for part in bytes.chunks(REPORT_EVERY_BYTES) {
            if client.write_all(part).is_err() {
                return Ok(());
            }
            delivered += part.len() as u64;
            if delivered - reported >= REPORT_EVERY_BYTES as u64 {
                reported = delivered;
                let _or_no_window = report.send(delivered);
            }
        }
    }
}

/// Tells the gateway how much was delivered. A lost report would stall the connection, so it is repeated.
fn send_reports(gateway: &Gateway, id: &str, reports: &mpsc::Receiver<u64>, backlog: &Backlog) {
    /// All connections report in turn, because a worker forwards few more requests than their streams take.
    static TURN: Mutex<()> = Mutex::new(());
    let pause = Wait::up_to(Duration::MAX);
    while let Ok(mut bytes) = reports.recv() {
        while !backlog.has_ended() {
            let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
            bytes = reports.try_iter().last().unwrap_or(bytes);
            let sent = gateway.post_within(
                REPORT_LIMIT,
                CONNECT_DELIVERED_PATH,
                &Delivered::new(id.to_owned(), bytes),
            );
            drop(turn);
            match sent {
                Ok(()) => break,
                // The gateway has sent its last frame, which says how the connection ended.
                Err(error) if error.code() == Some(ErrorCode::NotFound) => return,
                Err(error) if error.is_transient() && pause.again_quietly() => {}
                Err(error) => return backlog.end(Err(orama_failure::chain(&error))),
            }
        }
    }
}

//! The shell around the machine: one task per enrolling node, between its WebSocket, the operator's attempt, the
//! registry of waiting nodes and the store.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use actix_ws::{AggregatedMessage, CloseCode, CloseReason, MessageStream, Session};
use orama_protocol::enroll::{GatewayMessage, NodeMessage};
use orama_protocol::invite::SealedRecovery;
use orama_protocol::recovery::RECOVERY_ANSWER_LIMIT_BYTES;
use orama_wallet::invite::InviteSignature;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, interval, sleep_until, timeout};

use super::Enrollment;
use super::machine::{Action, Event, Phase, step};
use super::waiting::{Answer, Call, Seat};
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::registry::Blocking as _;
use crate::registry::invite::RESERVATION_SECONDS;

/// From the upgrade, or from a rejected or failed code, to a hello.
const HELLO_LIMIT: Duration = Duration::from_secs(10);
/// From the offer to the end of the attempt; the attempt itself is shorter.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(RESERVATION_SECONDS.unsigned_abs());
/// From registration to the committed volume: formatting and storing shares takes seconds, a slow disk minutes.
const PROVISIONING_LIMIT: Duration = Duration::from_secs(15 * 60);
/// Nodes wait for their operator for a day at most, then connect anew.
const WAITING_LIMIT: Duration = Duration::from_secs(24 * 3600);
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// Three missed pongs.
const SILENCE_LIMIT: Duration = Duration::from_secs(35);
/// How long a peer that does not read may hold us up.
const SEND_LIMIT: Duration = Duration::from_secs(10);
/// Messages that one socket may send: an enrollment takes about twenty, a new code every few minutes some more.
const MESSAGES: u32 = 10_000;
/// Longest message of a node: a sealed recovery key of 8 KiB. What we send is longer.
const MESSAGE_LIMIT_BYTES: usize = 16 * 1024;

/// Why a socket ends: for the log, and in the close frame.
type Ending = &'static str;

struct Conversation {
    enrollment: Arc<Enrollment>,
    peer: SocketAddr,
    seat: Seat,
    session: Session,
    phase: Phase,
    deadline: Instant,
    heard: Instant,
    /// Our own end of the channel that goes into the registry with the code.
    calls: mpsc::Sender<Call>,
    /// The attempt that waits for the node's word.
    answer: Option<oneshot::Sender<Answer>>,
    registered: Option<Registered>,
}

struct Registered {
    node_id: String,
    public_key: String,
    last_step: String,
    for_owner: Option<Box<SealedRecovery>>,
    _connected: Arc<()>,
}

/// `credential` is the digest of the socket's bearer token.
pub async fn serve(
    enrollment: Arc<Enrollment>,
    (peer, credential): (SocketAddr, String),
    session: Session,
    messages: MessageStream,
) {
    let mut seat = enrollment.waiting.seat();
    seat.credential = credential;
    // One attempt at a time talks to a node, and it waits after each call.
    let (calls, incoming) = mpsc::channel(4);
    let conversation = Conversation {
        seat,
        enrollment,
        peer,
        session: session.clone(),
        phase: Phase::Greeting,
        deadline: Instant::now() + HELLO_LIMIT,
        heard: Instant::now(),
        calls,
        answer: None,
        registered: None,
    };
    conversation.run(messages, incoming, session).await;
}

impl Conversation {
    async fn run(mut self, messages: MessageStream, mut calls: mpsc::Receiver<Call>, session: Session) {
        let mut messages = messages
            .max_frame_size(MESSAGE_LIMIT_BYTES)
            .aggregate_continuations()
            .max_continuation_size(MESSAGE_LIMIT_BYTES);
        let mut ping = interval(PING_INTERVAL);
        let mut budget = MESSAGES;
        let (code, ending) = loop {
            let outcome = tokio::select! {
                message = messages.recv() => {
                    self.heard = Instant::now();
                    budget = budget.saturating_sub(1);
                    match message {
                        Some(Ok(message)) if budget > 0 => self.message(message).await,
                        Some(Ok(_)) => Err((CloseCode::Policy, "too many messages")),
                        Some(Err(error)) => {
                            tracing::debug!(%error, "an enrollment socket broke");
                            Err((CloseCode::Protocol, "broken or oversized frame"))
                        }
                        None => Err((CloseCode::Normal, "the node closed the connection")),
                    }
                }
                Some(call) = calls.recv() => self.call(call).await,
                _ = ping.tick() => {
                    if self.heard.elapsed() > SILENCE_LIMIT {
                        Err((CloseCode::Away, "the node stopped responding"))
                    } else {
                        self.ping().await
                    }
                }
                () = sleep_until(self.deadline) => Err((CloseCode::Policy, self.overdue())),
            };
            if let Err(end) = outcome {
                break end;
            }
        };
        self.end(ending).await;
        let reason = CloseReason { code, description: Some(ending.to_owned()) };
        let _ = timeout(SEND_LIMIT, session.close(Some(reason))).await;
    }

    fn overdue(&self) -> Ending {
        match self.phase {
            Phase::Greeting => "no hello in time",
            Phase::Waiting => "no operator came",
            Phase::Offered | Phase::Agreed => "the enrollment took too long",
            Phase::Provisioning => "provisioning took too long",
            Phase::Done => "done",
        }
    }

    async fn ping(&mut self) -> Result<(), (CloseCode, Ending)> {
        match timeout(SEND_LIMIT, self.session.ping(b"")).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err((CloseCode::Away, "the node does not read")),
        }
    }

    async fn message(&mut self, message: AggregatedMessage) -> Result<(), (CloseCode, Ending)> {
        match message {
            AggregatedMessage::Text(text) => match serde_json::from_str::<NodeMessage>(&text) {
                Ok(message) => self.advance(Event::Said(message)).await,
                Err(_) => Err((CloseCode::Invalid, "malformed message")),
            },
            AggregatedMessage::Ping(payload) => {
                let pong = timeout(SEND_LIMIT, self.session.pong(&payload)).await;
                if pong.is_ok_and(|sent| sent.is_ok()) {
                    Ok(())
                } else {
                    Err((CloseCode::Away, "the node does not read"))
                }
            }
            AggregatedMessage::Pong(_) => Ok(()),
            AggregatedMessage::Binary(_) => {
                Err((CloseCode::Unsupported, "binary messages are not understood"))
            }
            AggregatedMessage::Close(_) => Err((CloseCode::Normal, "the node closed the connection")),
        }
    }

    async fn call(&mut self, call: Call) -> Result<(), (CloseCode, Ending)> {
        match call {
            Call::Offer { config, recovery, answer } => {
                // Outside Waiting the answer is dropped, which tells the attempt that the node moved on.
                if self.phase == Phase::Waiting {
                    self.answer = Some(answer);
                    return self.advance(Event::Offer(config, recovery)).await;
                }
                Ok(())
            }
            Call::Register { node_id, public_key, for_owner, sent } => {
                if self.phase == Phase::Agreed {
                    self.advance(Event::Register).await?;
                    // It is not waiting any more: who comes now finds nobody, and not a node that is about to go.
                    self.seat.withdraw();
                    self.registered = Some(Registered {
                        _connected: self.enrollment.connected.hold(&public_key),
                        node_id,
                        public_key,
                        last_step: "registered".into(),
                        for_owner,
                    });
                    let _ = sent.send(());
                }
                Ok(())
            }
            Call::Abort { reason } => self.advance(Event::Abort(reason)).await,
        }
    }

    /// One event and all that follows from it.
    async fn advance(&mut self, event: Event) -> Result<(), (CloseCode, Ending)> {
        let mut next = Some(event);
        while let Some(event) = next.take() {
            let before = self.phase;
            let (phase, actions) = step(before, event);
            self.phase = phase;
            if phase != before {
                self.deadline = Instant::now() + limit(phase);
                if matches!(phase, Phase::Offered | Phase::Agreed | Phase::Provisioning) {
                    // An operator's invite brought it there.
                    self.enrollment.connections.protect(self.peer, limit(phase));
                }
            }
            for action in actions {
                match action {
                    Action::Announce(introduction) => {
                        next = Some(Event::Announced(self.seat.announce(introduction, self.calls.clone())));
                    }
                    Action::Send(message) => self.send(&message).await?,
                    Action::Accepted(token) => self.answer(Answer::Accepted(token)),
                    Action::Refused(code, reason) => self.answer(Answer::Refused(code, reason)),
                    Action::Step(text) => self.record_step(text).await,
                    Action::KeepRecovery(answer) => self.keep_recovery(answer).await?,
                    Action::Provisioned => self.provisioned().await,
                    Action::Failed(reason) => self.failed(reason).await,
                    Action::Close(reason) => return Err((CloseCode::Normal, reason)),
                }
            }
        }
        Ok(())
    }

    async fn send(&mut self, message: &GatewayMessage) -> Result<(), (CloseCode, Ending)> {
        let Ok(text) = serde_json::to_string(message) else {
            return Err((CloseCode::Error, "a message could not be written"));
        };
        match timeout(SEND_LIMIT, self.session.text(text)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err((CloseCode::Away, "the node does not read")),
        }
    }

    fn answer(&mut self, answer: Answer) {
        if let Some(waiting) = self.answer.take() {
            let _ = waiting.send(answer);
        }
    }

    async fn record_step(&mut self, text: String) {
        let Some(registered) = &mut self.registered else { return };
        registered.last_step.clone_from(&text);
        let node_id = registered.node_id.clone();
        tracing::info!(node_id, step = ?text, "provisioning");
        self.store(move |enrollment| enrollment.registry.record_step(&node_id, &text)).await;
    }

    /// Into the registry before the node may commit. An invited node's is for the owner; its operator only learns that it
    /// is there.
    async fn keep_recovery(&mut self, mut answer: String) -> Result<(), (CloseCode, Ending)> {
        if answer.len() > RECOVERY_ANSWER_LIMIT_BYTES {
            return Err((CloseCode::Size, "the recovery key is too long"));
        }
        let desk = &self.enrollment.recovery;
        let expected = self.registered.as_mut().and_then(|node| {
            let invite = desk.invite_of(&node.node_id, orama_runtime::now())?;
            Some((node, invite))
        });
        let (node, invite) = expected.ok_or((CloseCode::Policy, "nobody asked for this recovery key"))?;
        let (node_id, for_owner) = (node.node_id.clone(), node.for_owner.take());
        let stored = self.try_store(move |enrollment| {
            if let Some(file) = for_owner {
                let is_invited = file.admission.signature.parse::<InviteSignature>().is_ok();
                let answer = if is_invited { std::mem::take(&mut answer) } else { answer.clone() };
                enrollment.keep_recovery(&SealedRecovery { answer, ..*file })?;
            }
            enrollment.registry.keep_handout(&invite, answer, now())
        });
        if let Err(error) = stored.await {
            tracing::error!(%error, "cannot store a recovery file");
            return Err((CloseCode::Error, "the gateway cannot store the recovery file"));
        }
        self.enrollment.recovery.forget(&node_id);
        self.send(&GatewayMessage::RecoveryKept).await
    }

    async fn provisioned(&mut self) {
        let Some(registered) = self.registered.take() else { return };
        tracing::info!(node_id = registered.node_id, "enrolled");
        self.store(move |enrollment| {
            enrollment.registry.confirm(&registered.node_id, now())?;
            enrollment.membership_changed.notify_one();
            Ok(())
        })
        .await;
    }

    /// The invite stays spent: it admitted this node, and the node knows the cluster's configuration.
    async fn failed(&mut self, reason: String) {
        let Some(registered) = self.registered.take() else { return };
        tracing::warn!(node_id = registered.node_id, ?reason, "provisioning failed");
        self.enrollment.recovery.fail(&registered.node_id, &reason);
        self.store(move |enrollment| {
            if enrollment.registry.fail_enrollment(&registered.node_id, &reason, now())? {
                enrollment.remove_from_mesh(&registered.public_key);
                enrollment.membership_changed.notify_one();
            }
            Ok(())
        })
        .await;
    }

    /// The registry may take a minute. Meanwhile the node hears pings, and the time does not count against it.
    async fn try_store(
        &mut self,
        work: impl FnOnce(&Enrollment) -> Result<(), SqlError> + Send + 'static,
    ) -> Result<(), SqlError> {
        let (enrollment, began) = (Arc::clone(&self.enrollment), Instant::now());
        let mut stored = std::pin::pin!(enrollment.store(work));
        loop {
            if let Ok(result) = timeout(PING_INTERVAL, &mut stored).await {
                (self.heard, self.deadline) = (Instant::now(), self.deadline + began.elapsed());
                return result;
            }
            // The main loop notices a broken socket.
            let _ = self.ping().await;
        }
    }

    async fn store(&mut self, work: impl FnOnce(&Enrollment) -> Result<(), SqlError> + Send + 'static) {
        if let Err(error) = self.try_store(work).await {
            tracing::error!(%error, "cannot store an enrollment step");
        }
    }

    /// A node that is lost while it provisions keeps its row: it may well have finished, and then its agent says
    /// so to the next report. If it did not, it begins anew or the operator lets it leave.
    async fn end(mut self, ending: Ending) {
        tracing::debug!(address = %self.peer.ip(), phase = ?self.phase, ending, "enrollment socket ended");
        if let Some(registered) = self.registered.take() {
            let text = format!("connection lost ({ending}) after: {}", registered.last_step);
            self.enrollment.recovery.fail(&registered.node_id, &text);
            self.store(move |enrollment| enrollment.registry.record_step(&registered.node_id, &text)).await;
        }
    }
}

fn limit(phase: Phase) -> Duration {
    match phase {
        Phase::Greeting | Phase::Done => HELLO_LIMIT,
        Phase::Waiting => WAITING_LIMIT,
        Phase::Offered | Phase::Agreed => ATTEMPT_LIMIT,
        Phase::Provisioning => PROVISIONING_LIMIT,
    }
}

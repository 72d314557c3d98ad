//! EnrollActor makes an unenrolled node a member of a cluster. It shows the registration code on port 9999,
//! keeps a WebSocket to the gateway, validates the configuration that it receives, and drives provisioning.
//! The volume and the WireGuard interface belong to other actors.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::{Actor, ActorFutureExt, AsyncContext, Context, Handler, Message, SpawnHandle, WrapFuture};
use actix_web::dev::ServerHandle;
use ipnet::Ipv4Net;
use jiff::SignedDuration;
use orama_mesh::{MESH_NETWORK, PrivateKey};
use orama_protocol::Redacted;
use orama_protocol::enroll::{ENROLL_PROTOCOL, GatewayMessage, NodeConfig, NodeMessage, RegistrationCode};
use orama_protocol::errors::ErrorCode;
use orama_protocol::recovery::RecoveryRequest;
use orama_volume::vault::AgentToken;
use orama_wallet::Address;
use orama_wallet::statement::OneTimeKey;
use tokio::sync::{mpsc, oneshot};
use zeroize::Zeroizing;

use crate::describe;
use crate::shared::facts::{AlarmBook, Facts, LocalNode};
use crate::shared::lifecycle::BootEvent;
use crate::shared::ports::Console;
use crate::shared::supervise::{Link, Outlet};
use crate::unlock::UnlockActor;
use crate::wg::WgActor;

mod check;
pub mod code;
mod genesis;
mod genesis_check;
pub mod introduction;
mod machine;
mod page;
pub(crate) mod pinned_tls;
pub mod preflight;
mod provisioning;
mod push;
mod recovery;
pub mod sealed_push;
mod socket;

pub use check::ConfigProblem;
pub use genesis::{EnrollGenesis, GenesisRefused};
pub use genesis_check::GenesisProblem;
pub use pinned_tls::Pin;
pub use push::{PushRefused, SealedPush};
pub use recovery::RecoveryProblem;

use machine::{Action, Event, State};
use preflight::{OtherClock, Survey, Unfit};

/// The capacity of the queue of frames to the gateway: the hello, the acceptance and a dozen progress steps.
const OUTGOING: usize = 32;
/// The pause before retrying after binding port 9999 has failed.
const BIND_AGAIN: Duration = Duration::from_secs(2);
/// How long guardians have to answer after a sealed push. Upstream's hosts read their peers every 60 s, and
/// this allows for one failed read and the handshake.
const PEER_WAIT: Duration = Duration::from_secs(150);

/// How long the actor waits for the node's first IP address before it shows the code; `ADDRESS_LOOK` is the
/// polling interval. A node without a network shows its code after this time anyway.
const ADDRESS_WAIT: Duration = Duration::from_secs(3);
const ADDRESS_LOOK: Duration = Duration::from_millis(100);

/// The actors that this one sends messages to, and the node's shared facts.
#[derive(Clone)]
pub struct Links {
    pub boot: Outlet<BootEvent>,
    pub own: Link<EnrollActor>,
    pub wg: Link<WgActor>,
    pub unlock: Link<UnlockActor>,
    pub facts: Facts,
}

/// What the actor keeps of its [`Links`]. It publishes nothing but an alarm.
#[derive(Clone)]
struct Inputs {
    boot: Outlet<BootEvent>,
    own: Link<EnrollActor>,
    wg: Link<WgActor>,
    unlock: Link<UnlockActor>,
    node: LocalNode,
    alarms: AlarmBook,
}

impl From<Links> for Inputs {
    fn from(Links { boot, own, wg, unlock, facts }: Links) -> Self {
        let Facts { node, alarms, .. } = facts;
        Self { boot, own, wg, unlock, node, alarms }
    }
}

pub struct EnrollActor {
    inputs: Inputs,
    settings: Arc<EnrollSettings>,
    console: Arc<dyn Console>,
    overlay: Ipv4Net,
    state: State,
    code: Option<RegistrationCode>,
    shown: page::Shown,
    server: Option<ServerHandle>,
    expiry: Option<SpawnHandle>,
    socket: Option<SpawnHandle>,
    outgoing: Option<mpsc::Sender<NodeMessage>>,
    /// The code of the last refused configuration. The state machine passes on only the reason.
    refusal: ErrorCode,
    /// The node's WireGuard private key, generated on first use. Provisioning stores it in the early state,
    /// and this copy is dropped when the enrollment ends.
    own_key: Option<PrivateKey>,
    /// An accepted configuration, until the gateway has registered the node.
    agreed: Option<AcceptedConfig>,
    /// The URL and certificate pin of the gateway: the one in the image, until the owner names another.
    gateway: Option<(String, Pin)>,
    /// Whether the owner named the gateway. If so, the gateway must present an admission signed by the owner.
    owner_named: bool,
    /// The nonce that the owner's genesis statement must name. It is cleared once a statement has used it.
    one_time_key: Option<OneTimeKey>,
    progress: genesis::Progress,
    /// Fires when the gateway confirms that it has stored the recovery key. It is dropped if the socket
    /// closes.
    recovery_kept: Option<oneshot::Sender<()>>,
    /// The last logged reason why the gateway connection ended, so that a repeated one is logged only once.
    last_trouble: String,
    survey: Option<Survey>,
    gateway_clock: Option<OtherClock>,
    peer_wait: Duration,
}

/// An accepted configuration, with everything else that provisioning needs.
struct AcceptedConfig {
    node: check::Checked,
    cluster_secret: Redacted,
    agent_token: AgentToken,
    first: Option<bool>,
    successions: Option<String>,
    recovery: Option<recovery::ValidRecoveryRequest>,
    /// Whether a peer will make a WireGuard handshake before the volume is formatted.
    handshake: bool,
}

pub struct EnrollSettings {
    pub mode: EnrollMode,
    /// The gateway's URL (`https://host[:port]`) and certificate pin. With `None`, the owner either names a
    /// gateway or enrolls the node without one.
    pub gateway: Option<(String, Pin)>,
    /// Address of the wallet that may enroll the node without a gateway.
    pub owner: Option<Address>,
    /// Where the registration code is shown; `0.0.0.0:9999` on a node.
    pub listen: SocketAddr,
    pub wireguard_port: u16,
    /// Version of the image.
    pub version: String,
    /// The CPU architecture of the image, such as `amd64`.
    pub arch: String,
    /// The node's public addresses, for the console line.
    pub addresses: Arc<dyn Fn() -> Vec<Ipv4Addr> + Send + Sync>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnrollMode {
    Websocket,
    SealedPush,
}

/// Starts enrollment: the node shows a code and waits for a configuration. Ignored if it has already started.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct OpenEnrollment;

#[derive(Message)]
#[rtype(result = "()")]
struct MachineEvent(Event);

#[derive(Message)]
#[rtype(result = "()")]
struct FromGateway(GatewayMessage);

#[derive(Message)]
#[rtype(result = "()")]
struct Connected(Option<OtherClock>);

impl EnrollActor {
    pub fn new(links: impl Into<Links>, settings: Arc<EnrollSettings>, console: Arc<dyn Console>) -> Self {
        let push_only = settings.mode == EnrollMode::SealedPush;
        Self {
            gateway: settings.gateway.clone(),
            owner_named: false,
            inputs: Inputs::from(links.into()),
            settings,
            console,
            overlay: MESH_NETWORK,
            state: State::new(push_only),
            code: None,
            shown: page::Shown::default(),
            server: None,
            expiry: None,
            socket: None,
            outgoing: None,
            refusal: ErrorCode::EnrollmentRefused,
            own_key: None,
            agreed: None,
            one_time_key: None,
            progress: genesis::Progress::default(),
            recovery_kept: None,
            last_trouble: String::new(),
            survey: None,
            gateway_clock: None,
            peer_wait: PEER_WAIT,
        }
    }

    /// Uses another mesh network than 10.0.0.0/24, for clusters that run on one machine.
    #[must_use]
    pub fn in_overlay(self, overlay: Ipv4Net) -> Self {
        Self { overlay, ..self }
    }

    /// Enables the [`preflight`] checks. A machine that fails them is not formatted.
    #[must_use]
    pub fn checking(self, survey: Option<Survey>) -> Self {
        Self { survey, ..self }
    }

    /// Changes how long guardians have to answer after a sealed push.
    #[must_use]
    pub fn waiting_for_peers(self, peer_wait: Duration) -> Self {
        Self { peer_wait, ..self }
    }

    fn preflight(&self, other: Option<OtherClock>) -> Result<(), Unfit> {
        self.survey.as_ref().map_or(Ok(()), |survey| preflight::judge(survey(), other))
    }

    fn apply(&mut self, event: Event, context: &mut Context<Self>) {
        let before = self.state.phase;
        let jitter = orama_runtime::jitter();
        let (state, actions) = machine::step(self.state, event, jitter);
        self.state = state;
        if before != state.phase {
            tracing::info!("enrollment: {before:?} -> {:?}", state.phase);
        }
        for action in actions {
            self.execute(action, context);
        }
    }

    fn execute(&mut self, action: Action, context: &mut Context<Self>) {
        match action {
            Action::NewCode => self.new_code(context),
            Action::Connect => self.connect(context),
            // Dropping the sender closes the WebSocket, which then produces `Event::Lost`.
            Action::HangUp => self.outgoing = None,
            Action::ReconnectAfter(pause) => {
                context.notify_later(MachineEvent(Event::ReconnectDue), pause);
            }
            Action::Hello => self.hello(),
            Action::Accept => self.accept(),
            Action::Refuse(reason) => self.send_to_gateway(NodeMessage::refused(self.refusal, reason)),
            Action::Provision => self.provision(context),
            Action::SayProvisioned => self.send_to_gateway(NodeMessage::Provisioned),
            Action::SayFailed(reason) => self.send_to_gateway(NodeMessage::Failed { reason }),
            Action::CloseForGood => self.close_permanently(context),
        }
    }

    /// Starts enrollment after waiting briefly for an IP address, so that the console can print the page's
    /// URL.
    fn open(&mut self, asked: Instant, context: &mut Context<Self>) {
        if (self.settings.addresses)().is_empty() && orama_runtime::elapsed(asked) < ADDRESS_WAIT {
            context.run_later(ADDRESS_LOOK, move |actor, context| actor.open(asked, context));
        } else {
            self.apply(Event::Open, context);
        }
    }

    fn new_code(&mut self, context: &mut Context<Self>) {
        let push_only = self.state.push_only;
        let made = if push_only { code::sealed_push_code() } else { code::registration_code() };
        let code = match made {
            Ok(code) => code,
            Err(error) => {
                let text = format!("cannot get random bytes for a registration code: {error}");
                return self.inputs.alarms.raise_until_reboot(&text);
            }
        };
        let until = orama_runtime::timestamp()
            + SignedDuration::try_from(code::LIFETIME).unwrap_or(SignedDuration::from_hours(1));
        let shown = RegistrationCode {
            code,
            expires: until.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
            wireguard_public_key: (!push_only)
                .then(|| self.own_key.get_or_insert_with(PrivateKey::generate).public().to_string()),
            gateway: if push_only { None } else { self.gateway_url() },
            genesis: if push_only { None } else { self.offer() },
        };
        *crate::shared::supervise::lock(&self.shown) = (!push_only).then(|| shown.clone());
        self.code = Some(shown);
        if let Some(timer) = self.expiry.take() {
            context.cancel_future(timer);
        }
        self.expiry = Some(context.notify_later(MachineEvent(Event::CodeExpired), code::LIFETIME));
        // Bind before announcing, because a client may connect as soon as the console line appears.
        self.bind_page(context);
        self.announce();
    }

    fn gateway_url(&self) -> Option<String> {
        self.gateway.as_ref().map(|(url, _)| url.clone())
    }

    fn show_gateway(&mut self) {
        let url = self.gateway_url();
        if let Some(code) = &mut self.code {
            code.gateway = url;
            *crate::shared::supervise::lock(&self.shown) = Some(code.clone());
        }
    }

    fn announce(&self) {
        if let Some(shown) = &self.code {
            let line = Zeroizing::new(self.console_line(shown));
            match self.settings.mode {
                EnrollMode::SealedPush => self.console.secret_line(&line),
                EnrollMode::Websocket => self.console.line(&line),
            }
            if let (Some(genesis), Some(key)) = (&shown.genesis, &shown.wireguard_public_key) {
                self.console.line(&format!(
                    "or, without a gateway, by the wallet {}: orama node enroll --genesis (WireGuard key {key})",
                    genesis.owner
                ));
            }
        }
    }

    /// Starts the HTTP server. If the port is still in use, it retries later and then announces the code
    /// again.
    fn bind_page(&mut self, context: &mut Context<Self>) {
        if self.server.is_some() {
            return;
        }
        let push = self.state.push_only.then(|| self.inputs.own.clone());
        let genesis = (!self.state.push_only && self.settings.owner.is_some())
            .then(|| (self.inputs.own.clone(), self.progress.clone()));
        let page = page::Page { shown: Arc::clone(&self.shown), push, genesis };
        match page::serve(self.settings.listen, page) {
            Ok((_, handle, server)) => {
                self.server = Some(handle);
                orama_runtime::spawn("enrollment-server", server);
            }
            Err(error) => {
                tracing::warn!("cannot listen on {}: {error}", self.settings.listen);
                context.run_later(BIND_AGAIN, |actor, context| {
                    let is_open = !matches!(actor.state.phase, machine::Phase::Closed | machine::Phase::Done);
                    if is_open && actor.server.is_none() {
                        actor.bind_page(context);
                        actor.server.iter().for_each(|_| actor.announce());
                    }
                });
            }
        }
    }

    fn console_line(&self, shown: &RegistrationCode) -> String {
        let RegistrationCode { code, expires, .. } = shown;
        let port = self.settings.listen.port();
        match (self.settings.mode, (self.settings.addresses)().first()) {
            (EnrollMode::SealedPush, _) => format!("registration code {code}, expires {expires}"),
            (EnrollMode::Websocket, _) if self.server.is_none() => {
                format!("registration code {code} (port {port} is not open yet), expires {expires}")
            }
            (EnrollMode::Websocket, Some(ip)) => {
                format!("registration code {code} (also at http://{ip}:{port}/), expires {expires}")
            }
            (EnrollMode::Websocket, None) => {
                format!("registration code {code} (also at port {port}, no address yet), expires {expires}")
            }
        }
    }

    fn connect(&mut self, context: &mut Context<Self>) {
        if let Some(previous) = self.socket.take() {
            context.cancel_future(previous);
        }
        // Without a gateway in the image, there is nothing to connect to until the owner names one.
        let Some((url, pin)) = self.gateway.clone() else { return };
        let (outgoing, mut frames) = mpsc::channel(OUTGOING);
        self.outgoing = Some(outgoing);
        let address = context.address();
        let credential = socket::credential(self.own_key.get_or_insert_with(PrivateKey::generate));
        let conversation = async move {
            let client = match socket::client(&pin) {
                Ok(client) => client,
                Err(error) => return describe(&error),
            };
            socket::run_socket(&client, (&url, &credential), &mut frames, |heard| {
                // The mailbox limits how many messages a gateway can queue here. An excess message is
                // dropped, which fails the enrollment, and the operator has to repeat it.
                let is_delivered = match heard {
                    socket::SocketEvent::Connected(time) => {
                        address.try_send(Connected(time.map(OtherClock::says))).is_ok()
                    }
                    socket::SocketEvent::Message(message) => address.try_send(FromGateway(*message)).is_ok(),
                };
                if !is_delivered {
                    tracing::warn!("the gateway sends faster than this node can read");
                }
            })
            .await
        };
        self.socket = Some(context.spawn(conversation.into_actor(self).map(|why, actor, context| {
            if actor.last_trouble != why {
                tracing::info!("enrollment socket: {why}");
                actor.last_trouble = why;
            }
            actor.outgoing = None;
            actor.socket = None;
            actor.recovery_kept = None;
            actor.apply(Event::Lost, context);
        })));
    }

    fn hello(&mut self) {
        let Some(code) = self.code.as_ref().map(|shown| shown.code.clone()) else { return };
        let key = self.own_key.get_or_insert_with(PrivateKey::generate);
        let hello = NodeMessage::Hello {
            protocol: ENROLL_PROTOCOL,
            code,
            wireguard_public_key: key.public().to_string(),
            wireguard_port: self.settings.wireguard_port,
            version: self.settings.version.clone(),
            arch: self.settings.arch.clone(),
        };
        self.send_to_gateway(hello);
    }

    /// Validates a configuration and, if it is good, keeps it until the gateway has registered the node.
    fn consider(
        &mut self,
        config: NodeConfig,
        recovery: Option<&RecoveryRequest>,
    ) -> Result<(), (ErrorCode, String)> {
        let refused = |error: &dyn std::error::Error| (ErrorCode::EnrollmentRefused, describe(error));
        if self.owner_named && config.admission.is_none() {
            let why =
                "the gateway that the owner introduced sent no admission signed by the owner for this node";
            return Err((ErrorCode::EnrollmentRefused, why.into()));
        }
        self.preflight(self.gateway_clock)
            .map_err(|unfit| (ErrorCode::EnrollmentRefused, unfit.to_string()))?;
        let port = self.settings.wireguard_port;
        let key = self.own_key.get_or_insert_with(PrivateKey::generate);
        let own = check::Own { key, port, overlay: self.overlay, owner: self.settings.owner };
        let mut checked = check::check(&config, own).map_err(|error| refused(&error))?;
        let expected = recovery::Expected {
            successions: config.successions.clone(),
            ..recovery::Expected::now(self.settings.owner, self.overlay)
        };
        let recovery = recovery::wish(config.admission.as_ref(), recovery, &expected, &mut checked);
        let recovery = recovery.map_err(|error| match error {
            recovery::RecoveryProblem::Time { .. } => (ErrorCode::ClockMismatch, describe(&error)),
            _ => refused(&error),
        })?;
        let agent_token = AgentToken::generate().map_err(|error| refused(&error))?;
        self.agreed = Some(AcceptedConfig {
            node: checked,
            cluster_secret: config.cluster_secret,
            agent_token,
            // The first peer list says which node bootstraps.
            first: config.common_data.then_some(false),
            successions: expected.successions,
            recovery,
            handshake: true,
        });
        Ok(())
    }

    fn accept(&mut self) {
        let Some(agreed) = &self.agreed else { return };
        let agent_token = Redacted::new(agreed.agent_token.expose().to_owned());
        self.send_to_gateway(NodeMessage::Accepted { agent_token });
    }

    fn send_to_gateway(&mut self, message: NodeMessage) {
        let full = self.outgoing.as_ref().is_some_and(|outgoing| outgoing.try_send(message).is_err());
        if full {
            tracing::warn!("cannot send to the gateway: its connection is stalled");
            self.outgoing = None;
        }
    }

    fn close_permanently(&mut self, context: &mut Context<Self>) {
        // The socket task still sends the queued messages after the sender is dropped.
        self.outgoing = None;
        self.own_key = None;
        self.code = None;
        *crate::shared::supervise::lock(&self.shown) = None;
        if let Some(timer) = self.expiry.take() {
            context.cancel_future(timer);
        }
        if let Some(server) = self.server.take() {
            let stop = async move { server.stop(true).await };
            context.spawn(stop.into_actor(self).map(|(), _, _| tracing::info!("port 9999 is closed")));
        }
    }
}

impl Actor for EnrollActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        self.resume(context);
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if let Some(server) = self.server.take() {
            // This also runs after a panic, and the restarted actor must be able to bind the port.
            orama_runtime::spawn("enrollment-stop", async move { server.stop(false).await });
        }
    }
}

impl Handler<OpenEnrollment> for EnrollActor {
    type Result = ();

    fn handle(&mut self, _: OpenEnrollment, context: &mut Self::Context) {
        self.open(orama_runtime::now(), context);
    }
}

impl Handler<MachineEvent> for EnrollActor {
    type Result = ();

    fn handle(&mut self, MachineEvent(event): MachineEvent, context: &mut Self::Context) {
        self.apply(event, context);
    }
}

impl Handler<Connected> for EnrollActor {
    type Result = ();

    fn handle(&mut self, Connected(clock): Connected, context: &mut Self::Context) {
        self.gateway_clock = clock;
        self.apply(Event::Connected, context);
    }
}

impl Handler<FromGateway> for EnrollActor {
    type Result = ();

    fn handle(&mut self, FromGateway(message): FromGateway, context: &mut Self::Context) {
        let event = match message {
            GatewayMessage::Waiting => Event::Acknowledged,
            GatewayMessage::Rejected { .. } => Event::Rejected,
            GatewayMessage::Registered => Event::Registered,
            GatewayMessage::RecoveryKept => {
                if let Some(kept) = self.recovery_kept.take() {
                    let _ = kept.send(());
                }
                return;
            }
            GatewayMessage::Aborted { reason } => {
                tracing::info!("enrollment aborted by the gateway: {}", orama_keyshare::printable(&reason));
                Event::Aborted
            }
            // A second configuration must not replace the accepted one, so it is not even validated. The
            // state machine rejects the event in these phases.
            GatewayMessage::Configure { .. } if self.state.phase != machine::Phase::Waiting => {
                Event::ConfigGood
            }
            GatewayMessage::Configure { config, recovery } => {
                match self.consider(config, recovery.as_ref()) {
                    Ok(()) => Event::ConfigGood,
                    Err((code, why)) => {
                        tracing::warn!("configuration refused: {why}");
                        self.refusal = code;
                        Event::ConfigBad(why)
                    }
                }
            }
        };
        self.apply(event, context);
    }
}

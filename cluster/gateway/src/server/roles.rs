//! The public listener of a gateway that does not always lead: that of a node, or an external one that started during an
//! outage of its registry. It never exits for want of the lease or the registry.
//!
//! ```text
//! prepare the registry ──► wait for the lease ──► reseal if needed ──► lead ──► step down ─┐
//!                                 ▲────────────────────────────────────────────────────────┘
//! ```
//! Whenever it does not lead, a connection is forwarded to the leader or, if none takes it, served by the standby.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::net::{SocketAddrV4, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix_web::dev::ServerHandle;
use futures_util::future::LocalBoxFuture;
use orama_runtime::{Ending, Intensity, Policy, Task, spawn};
use tokio::net::TcpStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{Site, StartError, prepare};
use crate::api::Local;
use crate::clients::sql::Sql;
use crate::controllers::leader::{Election, Relay, Role, UnderWay, forward};
use crate::controllers::rotation::Epochs;
use crate::controllers::standby::Standby;
use crate::registry::{Blocking as _, Fence, Registry, Retrying};
use crate::wiring::Wiring;

/// Connections forwarded at once.
const FORWARDED_MAX: usize = 256;
/// After a failure, and between two looks at something that is about to end.
const PAUSE: Duration = Duration::from_millis(100);
/// Between two attempts to prepare the registry. One that is full or damaged refuses at once.
const PREPARE_PAUSE: Duration = Duration::from_millis(500);
/// A leader with a failing loop waits this long after releasing the lease, so that another gateway takes it.
const RESIGN_PAUSE: Duration = Duration::from_secs(3);
/// It resigns at most this often. A fault that all gateways share must not take the API away from the operator.
const RESIGN_EVERY: Duration = Duration::from_secs(600);
const CHECK_TASKS_EVERY: Duration = Duration::from_millis(500);
/// If the cycle itself keeps failing, the gateway exits, and is restarted as a whole.
const CYCLE_POLICY: Policy = Policy {
    ending: Ending::Finished,
    intensity: Intensity { restarts: 5, within: Duration::from_secs(60) },
    gives_up: true,
};

pub struct Roles {
    pub site: Site,
    pub standby: Arc<Standby>,
    /// The controllers on the standby's copy.
    pub degraded: Arc<Wiring>,
    pub sql: Arc<dyn Sql>,
    pub socket: TcpListener,
    pub role: watch::Sender<Role>,
    pub local: Arc<Local>,
    pub under_way: UnderWay,
    /// Otherwise it leads as soon as the registry answers.
    pub is_elected: bool,
}

/// Accepts connections while this gateway does not lead.
struct Front {
    listener: tokio::net::TcpListener,
    serve_degraded: Rc<dyn Fn(TcpStream) -> LocalBoxFuture<'static, ()>>,
    places: Arc<Semaphore>,
}

/// One leadership. Its controllers, requests and loops live on two threads, which end with it.
struct Term {
    store: Arc<Retrying>,
    fence: Option<Arc<Fence>>,
    server: ServerHandle,
    loops: actix_rt::Arbiter,
}

/// What outlives a restart of the cycle.
#[derive(Default)]
struct Terms {
    current: Cell<Option<Term>>,
    /// This gateway does not take the lease until the step-down has finished.
    stepping_down: RefCell<Option<JoinHandle<()>>>,
    resigned: Cell<Option<Instant>>,
}

impl Roles {
    /// The task ends on `stop` or a signal, or when the registry is unusable and there is no copy to serve from.
    pub async fn start(self, stop: Arc<Notify>) -> Result<JoinHandle<Result<(), StartError>>, StartError> {
        let front = self.front().await.map_err(StartError::Serve)?;
        let mut terminated = signal(SignalKind::terminate()).map_err(StartError::Serve)?;
        let mut interrupted = signal(SignalKind::interrupt()).map_err(StartError::Serve)?;
        let own = SocketAddrV4::new(self.site.config.overlay.address, self.site.port);
        let election = self.is_elected.then(|| Election { registry: self.site.registry.limited(), own });
        let task = self.site.tasks.add(Task::new("leader-lease", CYCLE_POLICY));
        Ok(spawn("roles", async move {
            let (terms, ended) = (Terms::default(), Cell::new(Ok(())));
            let cycle = || async {
                ended.set(self.cycle(&front, election.as_ref(), &terms).await.map(|never| match never {}));
            };
            let outcome = tokio::select! {
                supervised = task.supervise(cycle) => match supervised {
                    Ok(()) => ended.replace(Ok(())),
                    Err(gave_up) => Err(StartError::Serve(std::io::Error::other(gave_up))),
                },
                () = stop.notified() => Ok(()),
                _ = terminated.recv() => Ok(()),
                _ = interrupted.recv() => Ok(()),
            };
            if let Some(term) = terms.current.take() {
                self.role.send_replace(Role::Alone);
                self.meanwhile(&front, term.end()).await;
                if let Some(election) = election {
                    self.meanwhile(&front, election.release()).await;
                }
            }
            outcome
        }))
    }

    async fn front(&self) -> std::io::Result<Front> {
        orama_http::prepare(&self.socket)?;
        self.socket.set_nonblocking(true)?;
        let Site { connections, tls, .. } = self.site.clone();
        let own = SocketAddrV4::new(self.site.config.overlay.address, self.site.port);
        let relay = Relay { role: self.role.subscribe(), own, certificate: self.site.identity.pem.clone() };
        Ok(Front {
            listener: tokio::net::TcpListener::from_std(self.socket.try_clone()?)?,
            serve_degraded: orama_http::serve_accepted(
                connections,
                tls,
                self.site.application(&self.degraded).app_data(relay),
            )
            .await?,
            places: Arc::new(Semaphore::new(FORWARDED_MAX)),
        })
    }

    async fn cycle(
        &self,
        front: &Front,
        election: Option<&Election>,
        terms: &Terms,
    ) -> Result<Infallible, StartError> {
        // A panic may have left a term behind.
        self.step_down(terms, None);
        let (config, sql) = (Arc::clone(&self.site.config), Arc::clone(&self.sql));
        self.meanwhile(front, self.insist(move || prepare(&config, Arc::clone(&sql)).map(drop))).await?;
        loop {
            let mut has_seal = true;
            let ready = async {
                if let Some(election) = election {
                    election
                        .acquire(&self.role, || {
                            terms.stepping_down.borrow().as_ref().is_none_or(JoinHandle::is_finished)
                        })
                        .await;
                    has_seal = self.reseal().await?;
                }
                let site = self.site.clone();
                self.site
                    .registry
                    .store(move |registry| {
                        site.prepare_to_lead(registry);
                        Ok(())
                    })
                    .await
                    .map_err(StartError::from)
            };
            self.meanwhile(front, ready).await?;
            let served = self.lead(terms)?;
            let lost = async {
                let Some(election) = election else { return std::future::pending().await };
                election.keep(&self.role, has_seal).await
            };
            let (why, resigns) = tokio::select! {
                why = lost => (why.to_owned(), None),
                _ = served => ("the listener failed".to_owned(), None),
                why = self.failing(terms), if election.is_some() => (why, election.cloned()),
            };
            tracing::warn!("{why}: stepping down");
            self.step_down(terms, resigns);
        }
    }

    /// Returns when a loop keeps failing and this gateway should let another one lead.
    async fn failing(&self, terms: &Terms) -> String {
        loop {
            sleep(CHECK_TASKS_EVERY).await;
            let may_resign = terms.resigned.get().is_none_or(|at| orama_runtime::elapsed(at) >= RESIGN_EVERY);
            if let Some(why) = self.site.tasks.failing().filter(|_| may_resign) {
                terms.resigned.set(Some(orama_runtime::now()));
                return why;
            }
        }
    }

    /// Ends the current term, if there is one. With `resigns`, the lease is then left to the other gateways.
    fn step_down(&self, terms: &Terms, resigns: Option<Election>) {
        let Some(term) = terms.current.take() else { return };
        // The term's server ends before a call to the registry gives up: requests that wait for one go on without it.
        self.standby.set_outage(true);
        self.role.send_replace(Role::Alone);
        self.local.report_to(&self.degraded.fleet);
        terms.stepping_down.replace(Some(self.under_way.spawn(async move {
            term.step_down().await;
            if let Some(election) = resigns {
                election.release().await;
                sleep(RESIGN_PAUSE).await;
            }
        })));
    }

    /// Before every term, since a recovery can take the registry back to before a rotation.
    /// Returns whether the registry now has this gateway's seal.
    async fn reseal(&self) -> Result<bool, StartError> {
        let (site, sql, registry) =
            (self.site.clone(), Arc::clone(&self.sql), Arc::clone(&self.site.registry));
        let reseal = move || {
            if registry.has_this_seal()? {
                return Ok(true);
            }
            if let Some(epochs) = Epochs::ask(&site.config, &orama_protocol::hex(&site.identity.sha256))?
                && epochs.reseal(&sql)?
            {
                tracing::info!("resealed the registry with the new cluster secret");
                return Ok(true);
            }
            Ok(false)
        };
        self.insist(reseal).await
    }

    /// Repeats blocking work on the registry until it succeeds.
    async fn insist<T: Send + 'static>(
        &self,
        work: impl Fn() -> Result<T, StartError> + Send + Sync + 'static,
    ) -> Result<T, StartError> {
        let (work, mut logged) = (Arc::new(work), String::new());
        loop {
            // In a task of its own a panic is an error, so the standby keeps serving.
            let work = Arc::clone(&work);
            let done = spawn("registry", async move { work.blocking(|work| work()).await }).await;
            let error = match done.map_err(|error| StartError::Serve(error.into()))? {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            // The operator needs status and logs also when the registry is damaged.
            let can_wait = error.is_outage() || (error.of_registry().is_some() && self.standby.is_usable());
            if !can_wait {
                return Err(error);
            }
            if logged != error.to_string() {
                tracing::warn!(%error, "waiting for the registry");
                logged = error.to_string();
            }
            sleep(PREPARE_PAUSE).await;
        }
    }

    /// Begins a term, and returns the task of its listener.
    fn lead(&self, terms: &Terms) -> Result<JoinHandle<std::io::Result<()>>, StartError> {
        let config = &self.site.config;
        let store = Arc::new(Retrying::new(Arc::clone(&self.sql)));
        let fence = self.is_elected.then(|| Fence::new(store.clone(), config.overlay.address));
        let sql: Box<dyn Sql> = match fence.clone() {
            Some(fence) => Box::new(fence),
            None => Box::new(Arc::clone(&store)),
        };
        let registry = Arc::new(super::seal(config, Registry::migrated(sql))?);
        let (site, wiring) = (self.site.clone(), self.site.wiring(registry));
        let server = site.serve(&wiring, self.socket.try_clone().map_err(StartError::Serve)?)?;
        self.local.report_to(&wiring.fleet);
        let loops = actix_rt::Arbiter::new();
        loops.spawn_fn(move || drop(site.run(&wiring)));
        self.role.send_replace(Role::Leading);
        terms.current.set(Some(Term { store, fence, server: server.handle(), loops }));
        Ok(spawn("listener", server))
    }

    /// Accepts connections until `work` is done. Those that were accepted go on.
    async fn meanwhile<T>(&self, front: &Front, work: impl Future<Output = T>) -> T {
        let accepting = async {
            loop {
                if let Err(error) = self.accept(front).await {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(PAUSE).await;
                }
            }
        };
        tokio::select! { done = work => done, never = accepting => never }
    }

    /// Never waits for a place, so that visitors of services and operators do not queue behind each other.
    async fn accept(&self, front: &Front) -> std::io::Result<()> {
        let (stream, peer) = front.listener.accept().await?;
        let (places, connections) = (Arc::clone(&front.places), Arc::clone(&self.site.connections));
        let (own, port, role) = (self.site.config.overlay.address, self.site.port, self.role.subscribe());
        let diverted = (self.site.divert)(stream);
        let (standby, serve) = (Arc::clone(&self.standby), Rc::clone(&front.serve_degraded));
        self.under_way.spawn(async move {
            let Some(stream) = diverted.await else { return };
            let Some(mut waiting) = connections.admit(peer, orama_runtime::now()) else { return };
            let place = tokio::select! {
                biased;
                place = places.acquire_owned() => place,
                () = waiting.evicted() => return,
            };
            drop(waiting);
            let returned = forward(stream, own, port, role).await;
            drop(place);
            // Without a copy the connection is closed, and the caller tries the next gateway.
            if let Some(stream) = returned.filter(|_| standby.is_usable()) {
                serve(stream).await;
            }
        });
        Ok(())
    }
}

impl Term {
    /// At shutdown, requests that are under way may still write.
    async fn end(self) {
        self.store.stop_waiting();
        self.loops.stop();
        self.server.stop(true).await;
    }

    /// Returns when nothing of this term can act any more, so that this gateway may take the lease again.
    async fn step_down(self) {
        let fence = self.fence.clone();
        fence.iter().for_each(|fence| fence.close());
        self.end().await;
        while fence.as_ref().is_some_and(|fence| fence.is_busy()) {
            sleep(PAUSE).await;
        }
    }
}

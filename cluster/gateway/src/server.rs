//! Opens the registry, starts the listeners and the background loops, and stops them again.

mod roles;
mod site;
mod worker;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;

use actix_web::dev::{Server, ServerHandle};
use actix_web::middleware::from_fn;
use actix_web::{App, web};
use futures_util::future::join_all;
use orama_http::{BLOCKING_THREADS, Connections, Terms};
use orama_runtime::Tasks;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use crate::api::{self, Local};
use crate::clients::sql::rqlite::Rqlite;
use crate::clients::sql::sqlite::{OpenError, Sqlite};
use crate::clients::sql::{Sql, SqlError};
use crate::config::{Config, ControlPlane};
use crate::controllers::admin_key::{self, AdminKeyError};
use crate::controllers::backup;
use crate::controllers::certificates::tls::{self, TlsError};
use crate::controllers::leader::{Role, UnderWay};
use crate::controllers::services::{Visitors, redirect};
use crate::data_folder::{self, FileError};
use crate::listener::{self, ListenError};
use crate::registry::{Registry, Retrying, Seal};
use crate::wiring::Wiring;
use roles::Roles;
use site::Site;

/// Connections at once: a whole cluster that waits for enrollment, and as many others. Whoever comes then still gets in, see
/// [`Connections`]. Together they hold less than 100 MiB, of the 320 MiB that the service has on a node.
const CONNECTIONS: usize = 512;
/// The same on the loopback listener, which has one client.
const LOCAL_CONNECTIONS: usize = 32;

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Store(#[from] SqlError),
    #[error(transparent)]
    AdminKey(#[from] AdminKeyError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error("a listening socket was inherited, but there is no [public] section")]
    NoPublic,
    #[error("cannot serve on the listening socket")]
    Serve(#[source] std::io::Error),
}

impl StartError {
    fn of_registry(&self) -> Option<&SqlError> {
        match self {
            Self::Store(error) | Self::AdminKey(AdminKeyError::Store(error)) => Some(error),
            _ => None,
        }
    }

    fn is_outage(&self) -> bool {
        matches!(self.of_registry(), Some(SqlError::Unavailable { .. }))
    }
}

/// A gateway that serves. Dropping it does not stop it; [`Running::stop`] does.
pub struct Running {
    /// The public listener's address.
    pub public: Option<SocketAddr>,
    /// The loopback listener's address.
    pub local: Option<SocketAddr>,
    /// Lowercase hex SHA-256 of the public listener's certificate, and where it lies in PEM.
    pub certificate: Option<(String, PathBuf)>,
    /// Where the admin key was written, when this start made it.
    pub admin_key: Option<PathBuf>,
    servers: Vec<(ServerHandle, JoinHandle<std::io::Result<()>>)>,
    /// The loops on this thread, which end with the listeners.
    loops: Vec<JoinHandle<()>>,
    tasks: Tasks,
    /// Owns the public listener of a gateway that does not always lead.
    roles: Option<JoinHandle<Result<(), StartError>>>,
    stop_roles: Arc<Notify>,
    under_way: UnderWay,
    visitors: Arc<Visitors>,
    /// Of a gateway that always leads.
    store: Option<Arc<Retrying>>,
}

impl Running {
    /// The supervised loops of this gateway.
    pub fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    /// Lets running requests end, for a few seconds.
    pub async fn stop(self) {
        self.stop_roles.notify_one();
        for (handle, _) in &self.servers {
            handle.stop(true).await;
        }
        self.wait().await;
    }

    /// Like [`Self::finish`], and logs its error.
    pub async fn wait(self) {
        if let Err(error) = self.finish().await {
            tracing::error!("{}", orama_failure::chain(&error));
        }
    }

    /// Until the listeners end, by a signal or a failure. Losing the leader lease or the registry is no failure.
    pub async fn finish(self) -> Result<(), StartError> {
        let mut outcome = Ok(());
        if let Some(roles) = self.roles {
            outcome = roles.await.unwrap_or_else(|error| Err(StartError::Serve(error.into())));
            for (handle, _) in &self.servers {
                handle.stop(true).await;
            }
        }
        for (_, task) in self.servers {
            if let Err(error) = task.await.unwrap_or_else(|error| Err(error.into())) {
                tracing::error!(%error, "a listener failed");
            }
        }
        self.store.iter().for_each(|store| store.stop_waiting());
        self.loops.iter().for_each(JoinHandle::abort);
        self.visitors.begin_closing();
        // A connection that is under way may yet turn out to be a visitor's.
        self.under_way.drain().await;
        self.visitors.drain().await;
        outcome
    }

    /// Takes the place of actix-web's own signal handling. That would also stop every other thread of the actix
    /// system, and with it the visitors' connections, before they are drained.
    fn stop_listeners_on_signal(&mut self) -> std::io::Result<()> {
        let mut terminated = signal(SignalKind::terminate())?;
        let mut interrupted = signal(SignalKind::interrupt())?;
        let (mut quit, visitors) = (signal(SignalKind::quit())?, Arc::clone(&self.visitors));
        let handles = Vec::from_iter(self.servers.iter().map(|(handle, _)| handle.clone()));
        self.loops.push(orama_runtime::spawn("signals", async move {
            let is_graceful = tokio::select! {
                _ = terminated.recv() => true,
                _ = interrupted.recv() => false,
                _ = quit.recv() => false,
            };
            if !is_graceful {
                visitors.close_all();
            }
            join_all(handles.iter().map(|handle| handle.stop(is_graceful))).await;
        }));
        Ok(())
    }

    fn add(&mut self, server: Server) {
        self.servers.push((server.handle(), orama_runtime::spawn("listener", server)));
    }
}

/// Opens the store of a configuration, for `serve` and for the commands beside it.
pub fn open_registry(config: &Config) -> Result<Registry, StartError> {
    let sql = open_store(config)?;
    migrate(config, Arc::clone(&sql))?;
    seal(config, Registry::migrated(Box::new(Retrying::new(sql))))
}

fn open_store(config: &Config) -> Result<Arc<dyn Sql>, StartError> {
    data_folder::ensure(config.data_folder())?;
    if config.rqlite.is_empty() {
        return Ok(Arc::new(Sqlite::open(&config.store)?));
    }
    let mut rqlite = Rqlite::new(config.rqlite.clone(), config.overlay.address);
    if let Some(file) = &config.rqlite_password {
        rqlite = rqlite.with_password(&data_folder::read_secret(file)?);
    }
    Ok(Arc::new(rqlite))
}

fn migrate(config: &Config, sql: Arc<dyn Sql>) -> Result<Registry, StartError> {
    let registry = Registry::new(Box::new(sql))?;
    backup::take_in(&registry.limited(), config.data_folder())?;
    seal(config, registry)
}

/// All gateways of nodes have the same certificate, and all nodes the database.
fn shared_key(config: &Config) -> Option<&PathBuf> {
    let key = config.public.as_ref().and_then(|public| public.identity.as_ref()).map(|(_, key)| key);
    key.filter(|_| config.control_plane() == ControlPlane::SelfHosted)
}

fn seal(config: &Config, registry: Registry) -> Result<Registry, StartError> {
    match shared_key(config) {
        Some(key) => Ok(registry.sealed(Seal::of(&tls::private_key(key)?))),
        None => Ok(registry),
    }
}

/// The writes of every start. Returns where the admin key was written, if one was made. Blocks.
fn prepare(config: &Config, sql: Arc<dyn Sql>) -> Result<Option<PathBuf>, StartError> {
    let registry = migrate(config, sql)?;
    let first = config.public.as_ref().and_then(|public| public.first_key.as_deref());
    let admin_key = admin_key::ensure(&registry, config.data_folder(), first)?;
    if let Some(path) = &admin_key {
        tracing::info!(path = %path.display(), "admin API key made");
    }
    // Gateways that share a registry give the same one to nodes: that of the first of them.
    let secret = data_folder::cluster_secret(config.data_folder())?;
    registry.offer_cluster_secret(&secret)?;
    registry.identify_cluster(&secret, config.name.as_deref())?;
    if let ControlPlane::External { endpoint } = config.control_plane() {
        registry.set_own_endpoint(&endpoint.to_string())?;
    }
    Ok(admin_key)
}

/// Starts everything inside the current actix system. `inherited` is the public listening socket of socket
/// activation, see [`listener::activated`]. A self-hosted gateway does not wait for the registry or the leader lease.
pub async fn start(config: Config, inherited: Option<TcpListener>) -> Result<Running, StartError> {
    let mut running = open_listeners(config, inherited).await?;
    running.stop_listeners_on_signal().map_err(StartError::Serve)?;
    Ok(running)
}

async fn open_listeners(config: Config, inherited: Option<TcpListener>) -> Result<Running, StartError> {
    if inherited.is_some() && config.public.is_none() {
        return Err(StartError::NoPublic);
    }
    if let Some(addresses) = worker::addresses(&config) {
        return worker::start(&config, addresses);
    }
    let (sql, config) = (open_store(&config)?, Arc::new(config));
    let is_elected = config.control_plane() == ControlPlane::SelfHosted && config.public.is_some();
    // A node's registry may be without quorum for any time, and the gateway is needed most then.
    let prepared = (!is_elected || config.rqlite.is_empty()).then(|| prepare(&config, Arc::clone(&sql)));
    let (admin_key, outage) = match prepared.transpose() {
        Ok(admin_key) => (admin_key.flatten(), None),
        Err(error) if error.is_outage() && config.public.is_some() => (None, Some(error)),
        Err(error) => return Err(error),
    };
    let registry = Arc::new(seal(&config, Registry::migrated(Box::new(Arc::clone(&sql))))?);
    let store = Arc::new(Retrying::new(Arc::clone(&sql)));
    let retrying = Arc::new(seal(&config, Registry::migrated(Box::new(Arc::clone(&store))))?);
    let (servers, loops, stop_roles, under_way) = Default::default();
    let tasks = Tasks::default();
    let mut running = Running {
        public: None,
        local: None,
        certificate: None,
        admin_key,
        servers,
        loops,
        tasks: tasks.clone(),
        roles: None,
        stop_roles,
        under_way,
        visitors: Visitors::of_this_process(),
        store: Some(store),
    };
    let Some(public) = &config.public else {
        let wiring = Wiring::new(config, retrying, Connections::new(CONNECTIONS), None, None, tasks);
        serve_local(&wiring, watch::channel(Role::Leading).1, &mut running)?;
        if wiring.config.control_plane() != ControlPlane::Detached {
            running.loops = wiring.run();
        }
        return Ok(running);
    };

    let tls = tls::load(&config)?;
    let socket = inherited.map_or_else(|| listener::bind(public.listen), Ok)?;
    let address = socket.local_addr().map_err(StartError::Serve)?;
    running.certificate = Some((tls.fingerprint.clone(), tls.certificate.clone()));
    running.public = Some(address);
    let (sha256, certificate) = (tls.fingerprint.clone(), tls.certificate.clone());
    let has_standby = is_elected || !config.rqlite.is_empty();
    let site = Site::new(
        Arc::clone(&config),
        Arc::clone(&registry),
        tls,
        address.port(),
        has_standby,
        tasks,
        running.visitors.clone(),
    )?;
    let is_waiting = is_elected || outage.is_some();
    match (site.fallback.clone().filter(|_| is_waiting), outage) {
        (Some((standby, _)), Some(error)) if !standby.is_usable() => return Err(error),
        (Some((standby, degraded)), _) => {
            let (role, watched) = watch::channel(Role::Alone);
            let local = serve_local(&degraded, watched, &mut running)?;
            let (site, under_way) = (site.clone(), running.under_way.clone());
            let roles = Roles { site, standby, degraded, sql, socket, role, local, under_way, is_elected };
            running.roles = Some(roles.start(Arc::clone(&running.stop_roles)).await?);
        }
        (None, _) => {
            let wiring = site.wiring(retrying);
            serve_local(&wiring, watch::channel(Role::Leading).1, &mut running)?;
            site.prepare_to_lead(&registry);
            running.add(site.serve(&wiring, socket)?);
            running.loops = site.run(&wiring);
        }
    }
    if config.mesh.is_some() {
        let services = Arc::clone(&site.services);
        running.loops.push(site.tasks.forever("redirect", move || redirect(services.clone(), address.ip())));
    }
    if let Some((standby, _)) = site.fallback {
        let certificates = Arc::clone(&site.identity.certificates);
        let refresh = move || standby.clone().run(registry.limited(), certificates.clone());
        running.loops.push(site.tasks.forever("standby", refresh));
    }
    tracing::info!(%address, sha256, certificate = %certificate.display(), "serving operators and nodes");
    Ok(running)
}

fn serve_local(
    wiring: &Wiring,
    role: watch::Receiver<Role>,
    running: &mut Running,
) -> Result<Arc<Local>, StartError> {
    let local = Arc::new(Local::new(Arc::clone(&wiring.fleet), role));
    let Some(address) = wiring.config.local else { return Ok(local) };
    let socket = listener::bind(address)?;
    let address = socket.local_addr().map_err(StartError::Serve)?;
    let (data, tasks) = (web::Data::from(Arc::clone(&local)), web::Data::new(running.tasks.clone()));
    let visitors = web::Data::from(running.visitors.clone());
    let connections = Connections::new(LOCAL_CONNECTIONS);
    let terms = Terms { connections, tls: None, signals: false, blocking_threads: BLOCKING_THREADS };
    let server = orama_http::serve(socket, terms, move || {
        App::new()
            .wrap(api::headers())
            .wrap(from_fn(orama_http::hold_body))
            .app_data(data.clone())
            .app_data(tasks.clone())
            .app_data(visitors.clone())
            .configure(api::local)
    })
    .map_err(StartError::Serve)?;
    tracing::info!(%address, "serving the local agent");
    running.local = Some(address);
    running.add(server);
    Ok(local)
}

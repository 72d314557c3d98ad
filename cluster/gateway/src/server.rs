//! Starts the listeners and what runs beside them, and stops them again.

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::ServerHandle;
use actix_web::middleware::from_fn;
use actix_web::{App, web};
use orama_http::{BLOCKING_THREADS, Connections, Terms};

use crate::acme;
use crate::admin_key::{self, AdminKeyError};
use crate::agent::Agents;
use crate::alarms;
use crate::config::Config;
use crate::data_folder::{self, FileError};
use crate::enrollment::place::Places;
use crate::enrollment::waiting::WaitingNodes;
use crate::listener::{self, ListenError};
use crate::mesh::MeshControl;
use crate::peers;
use crate::registry::{Registry, Seal};
use crate::rollout;
use crate::state::State;
use crate::store::rqlite::Rqlite;
use crate::store::sqlite::{OpenError, Sqlite};
use crate::store::{Sql, SqlError};
use crate::tls::{self, TlsError};
use crate::turn;
use crate::{api, audit, backup, counters};

/// Connections at once: a whole cluster that waits for enrollment, and as many others. Whoever comes then still gets in, see
/// [`Connections`]. Together they hold less than 100 MiB, of the 256 MiB that the service has on a node.
const CONNECTIONS: usize = 512;
/// The same on the loopback listener, which has one client.
const LOCAL_CONNECTIONS: usize = 32;

/// For the word that another gateway may serve from now on.
const GIVE_BACK_LIMIT: Duration = Duration::from_secs(3);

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
    servers: Vec<(ServerHandle, tokio::task::JoinHandle<std::io::Result<()>>)>,
    /// What runs beside the listeners.
    tasks: Vec<tokio::task::JoinHandle<()>>,
    /// On a node: it ends when another gateway serves.
    turn: Option<(Arc<State>, tokio::task::JoinHandle<()>)>,
}

impl Running {
    /// Lets running requests end, for a few seconds.
    pub async fn stop(self) {
        for (handle, _) in &self.servers {
            handle.stop(true).await;
        }
        self.wait().await;
    }

    /// Until the listeners end, by a signal or a failure, or until another gateway serves: then this one begins anew.
    pub async fn wait(self) {
        let ended = async {
            for (_, task) in self.servers {
                match task.await {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => tracing::error!(%error, "a listener failed"),
                    Err(error) => tracing::error!(%error, "a listener failed"),
                }
            }
        };
        match self.turn {
            None => ended.await,
            Some((state, lost)) => {
                let gives_back = tokio::select! { () = ended => true, _ = lost => false };
                if gives_back {
                    let own = state.config.overlay.address;
                    let given = state.blocking(move |state| state.registry.give_turn_back(own));
                    // The others find out by themselves.
                    let _late = tokio::time::timeout(GIVE_BACK_LIMIT, given).await;
                }
            }
        }
        for task in self.tasks {
            task.abort();
        }
    }
}

/// Opens the store of a configuration, for `serve` and for the commands beside it.
pub fn open_registry(config: &Config) -> Result<Registry, StartError> {
    data_folder::ensure(config.data_folder())?;
    let sql: Box<dyn Sql> = match &config.rqlite[..] {
        [] => Box::new(Sqlite::open(&config.store)?),
        addresses => {
            let mut rqlite = Rqlite::new(addresses.to_vec(), config.overlay.address);
            if let Some(file) = &config.rqlite_password {
                rqlite = rqlite.with_password(&data_folder::read_secret(file)?);
            }
            Box::new(rqlite)
        }
    };
    let registry = Registry::new(sql)?;
    backup::take_in(&registry, config.data_folder())?;
    // All gateways of nodes have the same certificate, and all nodes the database.
    let key = config.public.as_ref().and_then(|public| public.identity.as_ref()).map(|(_, key)| key);
    match key.filter(|_| config.takes_turns()) {
        Some(key) => Ok(registry.sealed(Seal::of(&tls::private_key(key)?))),
        None => Ok(registry),
    }
}

/// Starts everything inside the current actix system. `inherited` is the public listening socket of socket
/// activation, see [`listener::activated`].
pub async fn start(config: Config, inherited: Option<TcpListener>) -> Result<Running, StartError> {
    if inherited.is_some() && config.public.is_none() {
        return Err(StartError::NoPublic);
    }
    let registry = open_registry(&config)?;
    let admin_key = {
        let first = config.public.as_ref().and_then(|public| public.first_key.as_deref());
        admin_key::ensure(&registry, config.data_folder(), first)?
    };
    if let Some(path) = &admin_key {
        tracing::info!(path = %path.display(), "admin API key made");
    }
    // Gateways that share a registry give the same one to nodes: that of the first of them.
    registry.offer_cluster_secret(&data_folder::cluster_secret(config.data_folder())?)?;
    let state = Arc::new(State {
        registry,
        mesh: config
            .mesh
            .as_ref()
            .map(|mesh| Box::new(orama_mesh::control::Client::new(&mesh.control)) as Box<dyn MeshControl>),
        connections: Connections::new(CONNECTIONS),
        certificate: Default::default(),
        waiting: Arc::new(WaitingNodes::default()),
        places: Places::default(),
        failures: Default::default(),
        health: Default::default(),
        membership: Default::default(),
        recovery: Default::default(),
        visits: Default::default(),
        departures: Default::default(),
        rollout: Default::default(),
        watch: Default::default(),
        decided: Default::default(),
        alarmed: Default::default(),
        auditing: Default::default(),
        audited: Default::default(),
        rejected: Default::default(),
        counters: Default::default(),
        finishing: Default::default(),
        config,
    });

    let mut running = Running {
        public: None,
        local: None,
        certificate: None,
        admin_key,
        servers: vec![],
        tasks: vec![],
        turn: None,
    };
    serve_local(&state, &mut running)?;
    let mut inherited = inherited;
    if let Some(public) = state.config.public.as_ref().filter(|_| state.config.takes_turns()) {
        let socket = inherited.map_or_else(|| listener::bind(public.listen), Ok)?;
        inherited = Some(turn::await_turn(&state, socket).await.map_err(StartError::Serve)?);
        running.turn = Some((Arc::clone(&state), actix_web::rt::spawn(turn::keep_turn(Arc::clone(&state)))));
    }
    serve_public(&state, inherited, &mut running)?;
    if let Some(mesh) = &state.config.mesh {
        if let Some(endpoint) = mesh.endpoint {
            state.registry.set_own_endpoint(&endpoint.to_string())?;
        }
        let agents = Agents::new(&state.config);
        running.tasks.push(actix_web::rt::spawn(alarms::run(Arc::clone(&state))));
        let telling = alarms::tell::run(Arc::clone(&state), Agents::new(&state.config));
        running.tasks.push(actix_web::rt::spawn(telling));
        running.tasks.push(actix_web::rt::spawn(audit::run(Arc::clone(&state), Agents::new(&state.config))));
        running
            .tasks
            .push(actix_web::rt::spawn(rollout::run(Arc::clone(&state), Agents::new(&state.config))));
        running.tasks.push(actix_web::rt::spawn(peers::run(state, agents)));
    }
    Ok(running)
}

fn serve_public(
    state: &Arc<State>,
    inherited: Option<TcpListener>,
    running: &mut Running,
) -> Result<(), StartError> {
    let Some(public) = &state.config.public else { return Ok(()) };
    let identity = tls::identity(&state.config)?;
    let socket = match inherited {
        Some(socket) => socket,
        None => listener::bind(public.listen)?,
    };
    let address = socket.local_addr().map_err(StartError::Serve)?;
    match identity.shown.certificates.load(&state.registry) {
        Ok(Some(public)) => tracing::info!(name = public.name, sha256 = public.sha256, "has a public name"),
        Ok(None) => {}
        Err(error) => {
            tracing::error!(%error, "the certificate for the public name cannot be used: give it again")
        }
    }
    let renewing = acme::renew(Arc::clone(state), Arc::clone(&identity.shown.certificates));
    running.tasks.push(actix_web::rt::spawn(renewing));
    let _first = state.certificate.set(identity.shown);
    let state = Arc::clone(state);
    let connections = Arc::clone(&state.connections);
    let terms =
        Terms { connections, tls: Some(identity.config), signals: true, blocking_threads: BLOCKING_THREADS };
    let server = orama_http::serve(socket, terms, move || {
        let state = Arc::clone(&state);
        App::new()
            .wrap(api::headers())
            .wrap(from_fn(orama_http::hold_body))
            .wrap(from_fn(counters::count))
            .app_data(web::Data::new(Agents::new(&state.config)))
            .configure(move |config| api::public(state, config))
    })
    .map_err(StartError::Serve)?;
    tracing::info!(%address, sha256 = identity.fingerprint, certificate = %identity.certificate.display(), "serving operators and nodes");
    running.public = Some(address);
    running.certificate = Some((identity.fingerprint, identity.certificate));
    running.servers.push((server.handle(), actix_web::rt::spawn(server)));
    Ok(())
}

fn serve_local(state: &Arc<State>, running: &mut Running) -> Result<(), StartError> {
    let Some(address) = state.config.local else { return Ok(()) };
    let socket = listener::bind(address)?;
    let address = socket.local_addr().map_err(StartError::Serve)?;
    let state = Arc::clone(state);
    let connections = Connections::new(LOCAL_CONNECTIONS);
    let terms = Terms { connections, tls: None, signals: true, blocking_threads: BLOCKING_THREADS };
    let server = orama_http::serve(socket, terms, move || {
        let state = Arc::clone(&state);
        App::new()
            .wrap(api::headers())
            .wrap(from_fn(orama_http::hold_body))
            .configure(move |config| api::local(state, config))
    })
    .map_err(StartError::Serve)?;
    tracing::info!(%address, "serving the local agent");
    running.local = Some(address);
    running.servers.push((server.handle(), actix_web::rt::spawn(server)));
    Ok(())
}

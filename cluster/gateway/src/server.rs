//! Opens the registry, starts the listeners and the background loops, and stops them again.

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;

use actix_web::dev::ServerHandle;
use actix_web::middleware::from_fn;
use actix_web::{App, web};
use orama_http::{BLOCKING_THREADS, Connections, Terms};

use crate::api;
use crate::clients::sql::rqlite::Rqlite;
use crate::clients::sql::sqlite::{OpenError, Sqlite};
use crate::clients::sql::{Sql, SqlError};
use crate::config::{Config, ControlPlane};
use crate::controllers::admin_key::{self, AdminKeyError};
use crate::controllers::backup;
use crate::controllers::certificates::acme;
use crate::controllers::certificates::tls::{self, Tls, TlsError};
use crate::controllers::leader::LeaderLease;
use crate::data_folder::{self, FileError};
use crate::listener::{self, ListenError};
use crate::registry::{Registry, Seal};
use crate::wiring::Wiring;

/// Connections at once: a whole cluster that waits for enrollment, and as many others. Whoever comes then still gets in, see
/// [`Connections`]. Together they hold less than 100 MiB, of the 256 MiB that the service has on a node.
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
    /// In a self-hosted cluster. The task ends when the lease is lost.
    lease: Option<(LeaderLease, tokio::task::JoinHandle<()>)>,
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
        match self.lease {
            None => ended.await,
            Some((lease, lost)) => {
                let gives_back = tokio::select! { () = ended => true, _ = lost => false };
                if gives_back {
                    lease.release().await;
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
    match key.filter(|_| config.control_plane() == ControlPlane::SelfHosted) {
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
    let secret = data_folder::cluster_secret(config.data_folder())?;
    registry.offer_cluster_secret(&secret)?;
    registry.identify_cluster(&secret, config.name.as_deref())?;
    let tls = config
        .public
        .as_ref()
        .map(|public| tls::load(&config).map(|tls| (public.listen, tls)))
        .transpose()?;
    let identity = tls.as_ref().map(|(_, tls)| Arc::clone(&tls.identity));
    let control_plane = config.control_plane();
    let wiring = Arc::new(Wiring::new(config, registry, Connections::new(CONNECTIONS), identity));

    let mut running = Running {
        public: None,
        local: None,
        certificate: None,
        admin_key,
        servers: vec![],
        tasks: vec![],
        lease: None,
    };
    serve_local(&wiring, &mut running)?;
    if let Some((listen, tls)) = tls {
        let mut socket = inherited.map_or_else(|| listener::bind(listen), Ok)?;
        if control_plane == ControlPlane::SelfHosted {
            let lease =
                LeaderLease { registry: Arc::clone(&wiring.registry), own: wiring.config.overlay.address };
            socket = lease.acquire(socket).await.map_err(StartError::Serve)?;
            running.lease = Some((lease.clone(), actix_web::rt::spawn(lease.keep())));
        }
        serve_public(&wiring, socket, tls, &mut running)?;
    }
    match control_plane {
        ControlPlane::SelfHosted => running.tasks.extend(wiring.run()),
        ControlPlane::External { endpoint } => {
            wiring.registry.set_own_endpoint(&endpoint.to_string())?;
            running.tasks.extend(wiring.run());
        }
        ControlPlane::Detached => {}
    }
    Ok(running)
}

fn serve_public(
    wiring: &Arc<Wiring>,
    socket: TcpListener,
    tls: Tls,
    running: &mut Running,
) -> Result<(), StartError> {
    let Tls { config, fingerprint, certificate, identity } = tls;
    let address = socket.local_addr().map_err(StartError::Serve)?;
    match identity.certificates.load(&wiring.registry) {
        Ok(Some(public)) => tracing::info!(name = public.name, sha256 = public.sha256, "has a public name"),
        Ok(None) => {}
        Err(error) => {
            tracing::error!(%error, "cannot use the certificate for the public name: install it again")
        }
    }
    let renewing = acme::renew(Arc::clone(&wiring.registry), Arc::clone(&identity.certificates));
    running.tasks.push(actix_web::rt::spawn(renewing));
    let wiring = Arc::clone(wiring);
    let connections = Arc::clone(&wiring.connections);
    let terms = Terms { connections, tls: Some(config), signals: true, blocking_threads: BLOCKING_THREADS };
    let server = orama_http::serve(socket, terms, move || {
        App::new()
            .wrap(api::headers())
            .wrap(from_fn(orama_http::hold_body))
            .wrap(from_fn(api::count))
            .configure(|app| wiring.provide(&identity, address.port(), app))
            .configure(api::public)
    })
    .map_err(StartError::Serve)?;
    tracing::info!(%address, sha256 = fingerprint, certificate = %certificate.display(), "serving operators and nodes");
    running.public = Some(address);
    running.certificate = Some((fingerprint, certificate));
    running.servers.push((server.handle(), actix_web::rt::spawn(server)));
    Ok(())
}

fn serve_local(wiring: &Wiring, running: &mut Running) -> Result<(), StartError> {
    let Some(address) = wiring.config.local else { return Ok(()) };
    let socket = listener::bind(address)?;
    let address = socket.local_addr().map_err(StartError::Serve)?;
    let fleet = web::Data::from(Arc::clone(&wiring.fleet));
    let connections = Connections::new(LOCAL_CONNECTIONS);
    let terms = Terms { connections, tls: None, signals: true, blocking_threads: BLOCKING_THREADS };
    let server = orama_http::serve(socket, terms, move || {
        App::new()
            .wrap(api::headers())
            .wrap(from_fn(orama_http::hold_body))
            .app_data(fleet.clone())
            .configure(api::local)
    })
    .map_err(StartError::Serve)?;
    tracing::info!(%address, "serving the local agent");
    running.local = Some(address);
    running.servers.push((server.handle(), actix_web::rt::spawn(server)));
    Ok(())
}

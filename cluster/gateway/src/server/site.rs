//! What the public listener serves, and what stays the same through every change of leader: the certificate, the table of
//! connections and the standby.

use std::net::TcpListener;
use std::rc::Rc;
use std::sync::Arc;

use actix_service::ServiceFactory;
use actix_web::body::BoxBody;
use actix_web::dev::{Server, ServiceRequest, ServiceResponse};
use actix_web::middleware::from_fn;
use actix_web::{App, web};
use orama_http::{BLOCKING_THREADS, Connections, Divert, Terms};
use orama_runtime::Tasks;
use rustls::ServerConfig;
use tokio::task::JoinHandle;

use super::{CONNECTIONS, StartError, seal};
use crate::api::{self, Fallback};
use crate::clients::sql::sqlite::Sqlite;
use crate::config::{Config, ControlPlane};
use crate::controllers::certificates::Identity;
use crate::controllers::certificates::tls::Tls;
use crate::controllers::renewal::Renewal;
use crate::controllers::services::{self, Services, Visitors};
use crate::controllers::standby::Standby;
use crate::registry::Registry;
use crate::wiring::Wiring;

/// With RQLite. Calls that wait for a registry without quorum must leave threads to those that are served without it.
const BLOCKING_THREADS_WITH_STANDBY: usize = 64;

#[derive(Clone)]
pub struct Site {
    pub config: Arc<Config>,
    pub tls: ServerConfig,
    pub identity: Arc<Identity>,
    pub connections: Arc<Connections>,
    pub services: Arc<Services>,
    /// Takes the connections for the public names of services.
    pub divert: Divert,
    pub port: u16,
    pub tasks: Tasks,
    /// Neither fenced nor waiting for an outage to end.
    pub registry: Arc<Registry>,
    /// The standby, and the controllers on its copy. None where the registry cannot lose quorum.
    pub fallback: Option<(Arc<Standby>, Arc<Wiring>)>,
}

impl Site {
    pub fn new(
        config: Arc<Config>,
        registry: Arc<Registry>,
        tls: Tls,
        port: u16,
        has_standby: bool,
        tasks: Tasks,
        visitors: Arc<Visitors>,
    ) -> Result<Self, StartError> {
        let (connections, identity) = (Connections::new(CONNECTIONS), tls.identity);
        let mut fallback = None;
        if has_standby {
            let copy = seal(&config, Registry::new(Box::new(Sqlite::in_memory()))?)?;
            let own = (config.control_plane() == ControlPlane::SelfHosted).then_some(config.overlay.address);
            let standby = Arc::new(Standby::open(copy, config.data_folder(), own));
            // Visitors may be waiting already, and must not see a stand-in. The standby's loop reports a failure.
            let _unreadable = identity.certificates.load(&standby.copy);
            let (copy, identity) = (standby.copy.clone(), Some(identity.clone()));
            let wiring = Wiring::new(
                config.clone(),
                copy,
                connections.clone(),
                identity,
                Some(standby.clone()),
                tasks.clone(),
            );
            fallback = Some((standby, Arc::new(wiring)));
        }
        let services = Services::new(&config);
        let divert = services::divert(services.clone(), visitors, Some(identity.certificates.clone()));
        Ok(Self {
            config,
            tls: tls.config,
            identity,
            connections,
            services,
            divert,
            port,
            tasks,
            registry,
            fallback,
        })
    }

    /// New controllers for a leader.
    pub fn wiring(&self, registry: Arc<Registry>) -> Arc<Wiring> {
        let identity = Some(self.identity.clone());
        let standby = self.fallback.as_ref().map(|(standby, _)| standby.clone());
        let (connections, tasks) = (self.connections.clone(), self.tasks.clone());
        Arc::new(Wiring::new(self.config.clone(), registry, connections, identity, standby, tasks))
    }

    /// For a gateway that has just reached the registry. Blocks.
    pub fn prepare_to_lead(&self, registry: &Registry) {
        if let Some((standby, _)) = &self.fallback {
            standby.set_outage(false);
        }
        match self.identity.certificates.load(registry) {
            Ok(Some(public)) => {
                tracing::info!(name = public.name, sha256 = public.sha256, "has a public name")
            }
            Ok(None) => {}
            Err(error) => {
                tracing::error!(%error, "cannot use the certificate for the public name: install it again");
            }
        }
    }

    /// Starts a leader's background loops on this thread.
    pub fn run(&self, wiring: &Wiring) -> Vec<JoinHandle<()>> {
        let (registry, certificates) = (wiring.registry.limited(), self.identity.certificates.clone());
        let (services, alarms) = (self.services.clone(), wiring.named_alarms.clone());
        let renewal = Arc::new(Renewal { registry, certificates, services, alarms });
        let mut loops = vec![self.tasks.forever("certificates", move || renewal.clone().run())];
        if self.config.control_plane() != ControlPlane::Detached {
            loops.extend(wiring.run());
        }
        loops
    }

    /// Starts a leader's server.
    pub fn serve(&self, wiring: &Arc<Wiring>, socket: TcpListener) -> Result<Server, StartError> {
        let blocking_threads =
            self.fallback.as_ref().map_or(BLOCKING_THREADS, |_| BLOCKING_THREADS_WITH_STANDBY);
        let (connections, tls) = (self.connections.clone(), Some(self.tls.clone()));
        let (site, wiring) = (self.clone(), Arc::clone(wiring));
        let terms = Terms { connections, tls, signals: false, blocking_threads };
        orama_http::serve_diverting(socket, terms, Some(self.divert.clone()), move || {
            site.application(&wiring)
        })
        .map_err(StartError::Serve)
    }

    /// `wiring` is a leader's, or that of `self.fallback`.
    pub fn application(
        &self,
        wiring: &Arc<Wiring>,
    ) -> App<
        impl ServiceFactory<
            ServiceRequest,
            Config = (),
            Response = ServiceResponse<BoxBody>,
            Error = actix_web::Error,
            InitError = (),
        > + use<>,
    > {
        let provide = |app: &mut web::ServiceConfig| {
            wiring.provide(&self.identity, self.port, app);
            app.app_data(web::Data::from(self.services.clone()));
            let Some((standby, degraded)) = &self.fallback else { return };
            let replacements =
                (!Arc::ptr_eq(wiring, degraded)).then(|| Rc::new(degraded.replacements(&self.identity)));
            app.app_data(web::Data::new(Fallback {
                standby: standby.clone(),
                registry: self.registry.clone(),
                replacements,
            }));
        };
        App::new()
            .configure(provide)
            .configure(api::public)
            .wrap(from_fn(api::dispatch))
            .wrap(api::headers())
            .wrap(from_fn(orama_http::hold_body))
            .wrap(from_fn(api::count))
    }
}

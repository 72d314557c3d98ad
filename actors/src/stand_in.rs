//! Starts single actors for a test, without the agent's wiring and without an encrypted volume. The test then
//! calls `Facts::set_volume_ready` in place of the unlock actor. No release has this module.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use orama_config::statement::{Authority, Refusal};

use crate::membership::{CommonServices, Reconciler};
use crate::services::ServicesActor;
use crate::settings::{self, Shipped};
use crate::shared::facts::ledger::messages::AcceptError;
use crate::shared::facts::{Facts, Statements};
use crate::shared::supervise::{Link, RestartBook};
use crate::statements::{Header, StatementsActor};
use crate::trials::{self, MeshPeers, PROFILE_TRIAL};

/// Starts the settings and trials actors. Call it before the volume is ready.
pub fn start_settings(
    facts: &Facts,
    services: &Link<ServicesActor>,
    shipped: &[Shipped],
    volume_root: &Path,
) {
    let mut settings = settings::Setup::new(facts, services, None, shipped, volume_root);
    settings.retry = PROFILE_TRIAL;
    let state = settings.state.clone();
    facts.on_volume_ready(move |facts| state.load(&facts.into()));
    let links = (&Link::default(), &Link::default());
    trials::start(links, settings, MeshPeers::from(facts), PROFILE_TRIAL, None, &RestartBook::default());
}

/// Reconciles the Raft groups as the membership actor does, but calls `restart` for a service that must restart.
pub async fn reconcile_groups(common: CommonServices, agree_limit: Duration, restart: impl AsyncFn(&str)) {
    let mut reconciler = Reconciler::new(common, agree_limit, Link::default());
    loop {
        reconciler.wait().await;
        reconciler.reconcile_groups(&restart).await;
    }
}

/// A header that takes its authority from a closure, and stores no succession.
struct TestHeader<A>(A);

impl<A: Fn() -> F, F: Future<Output = Result<Authority, String>> + 'static> Header for TestHeader<A> {
    fn authority(&self) -> LocalBoxFuture<'_, Result<Authority, String>> {
        Box::pin(self.0())
    }

    fn keep_successions(&self, _text: String) -> LocalBoxFuture<'_, Result<(), AcceptError>> {
        Box::pin(async { Err(Refusal::NoOwner.into()) })
    }
}

impl Statements {
    /// Starts the statements actor for a node whose authority never changes.
    pub fn attach(&self, volume_root: impl AsRef<Path>, authority: Authority) {
        self.attach_with(volume_root, move || std::future::ready(Ok(authority.clone())));
    }

    /// Starts the statements actor, which calls `authority` to learn who may sign. A second call does
    /// nothing. Outside an actix system, the actor gets a thread of its own.
    pub fn attach_with<F: Future<Output = Result<Authority, String>> + Send + 'static>(
        &self,
        volume_root: impl AsRef<Path>,
        authority: impl Fn() -> F + Send + Sync + 'static,
    ) {
        if self.0.volume_root.set(volume_root.as_ref().into()).is_err() {
            return;
        }
        let statements = self.clone();
        let start = move || {
            let actor = StatementsActor {
                statements,
                header: Rc::new(TestHeader(authority)),
                inputs: (&Facts::default()).into(),
                finalizer: Default::default(),
                ask_every: Duration::MAX,
            };
            actor.supervise(&Link::default(), &RestartBook::default());
        };
        if actix_rt::System::try_current().is_some() {
            return start();
        }
        let (started, has_started) = std::sync::mpsc::channel();
        let run = async move {
            start();
            let _ = started.send(());
            std::future::pending::<()>().await;
        };
        orama_runtime::thread("statements", move || actix_rt::System::new().block_on(run))
            .expect("a thread starts");
        let _ = has_started.recv();
    }
}

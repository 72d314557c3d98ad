//! Requests to servers outside the cluster: alarm targets and certificate authorities.

use std::sync::Arc;
use std::time::Duration;

use ureq::tls::{RootCerts, TlsConfig};

/// For one request, from the name's look-up to the end of the answer.
const LIMIT: Duration = Duration::from_secs(10);

/// Follows no redirect and takes every status for an answer.
pub fn client(roots: RootCerts) -> ureq::Agent {
    let provider = Arc::new(orama_config::trust::provider());
    let tls = TlsConfig::builder().root_certs(roots).unversioned_rustls_crypto_provider(provider);
    let config = ureq::Agent::config_builder().proxy(None).max_redirects(0).http_status_as_error(false);
    orama_config::trust::connector::agent(config.timeout_global(Some(LIMIT)).tls_config(tls.build()).build())
}

/// On a thread of its own, so that a slow server takes none of the few that the registry is read on.
pub async fn call<T: Send + 'static>(
    request: impl FnOnce() -> Result<T, ureq::Error> + Send + 'static,
) -> Result<T, ureq::Error> {
    let (answer, answered) = tokio::sync::oneshot::channel();
    orama_runtime::thread("internet", move || drop(answer.send(request())))?;
    answered.await.map_err(std::io::Error::other)?
}

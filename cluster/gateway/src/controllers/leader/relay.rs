//! Holds a request that arrived while no gateway led, and sends it to the next leader. Its connection cannot be forwarded
//! any more, as this gateway has ended its TLS.

use std::cell::Cell;
use std::net::SocketAddrV4;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix_service::fn_service;
use actix_tls::connect::{ConnectError, ConnectInfo, Connection};
use actix_web::dev::RequestHead;
use actix_web::http::header::{CONTENT_LENGTH, EXPECT, TRANSFER_ENCODING};
use actix_web::http::{StatusCode, Uri};
use actix_web::{HttpResponse, web};
use awc::error::ConnectError::Disconnected;
use awc::error::SendRequestError;
use orama_protocol::gateway::DEGRADED_HEADER;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::forward::{CONNECT_LIMIT, Listed};
use super::{LOOK_EVERY, PROBE_LIMIT, Role};
use crate::clients::transport;

/// In the certificate that a node's gateway is given. Any other is expected to name the gateways' mesh addresses.
const NAME: &str = "gateway.orama.internal";
/// The leader may wait for its registry, and then for a node.
const RESPONSE_LIMIT: Duration = Duration::from_secs(130);

#[derive(Clone)]
pub struct Relay {
    pub role: watch::Receiver<Role>,
    /// This node's mesh address, and the public port of all gateways.
    pub own: SocketAddrV4,
    /// In PEM. All gateways have the same.
    pub certificate: String,
}

impl Relay {
    /// None: no leader took the request before the deadline. After an error it may have been carried out.
    pub async fn send(
        &self,
        head: &RequestHead,
        body: web::Bytes,
        deadline: Instant,
    ) -> Option<Result<HttpResponse, SendRequestError>> {
        while Instant::now() < deadline {
            if let Some(response) = self.attempt(head, body.clone()).await {
                return Some(response);
            }
            sleep(LOOK_EVERY).await;
        }
        None
    }

    async fn attempt(
        &self,
        head: &RequestHead,
        body: web::Bytes,
    ) -> Option<Result<HttpResponse, SendRequestError>> {
        let (own, role) = (*self.own.ip(), *self.role.borrow());
        let leader = if role == Role::Leading { own } else { role.leader()? };
        let connecting = transport::connect(own, SocketAddrV4::new(leader, self.own.port()));
        let stream = timeout(CONNECT_LIMIT, connecting).await.ok()?.ok()?;
        let _listed = Listed::new(stream.local_addr().ok()?, head.peer_addr?);
        let stream = Rc::new(Cell::new(Some(stream)));
        let connected = fn_service(move |asked: ConnectInfo<Uri>| {
            let connection = stream.take().map(|stream| Connection::new(asked.request().clone(), stream));
            std::future::ready(connection.ok_or(ConnectError::Unresolved))
        });

        let certificate = CertificateDer::from_pem_slice(self.certificate.as_bytes()).ok()?;
        let has_name = certificate.windows(NAME.len()).any(|bytes| bytes == NAME.as_bytes());
        let host = if has_name { NAME.to_owned() } else { leader.to_string() };
        let mut roots = rustls::RootCertStore::empty();
        roots.add(certificate).ok()?;
        let tls = orama_config::trust::client().with_root_certificates(roots).with_no_client_auth();
        let connector = awc::Connector::new().connector(connected).rustls_0_23(Arc::new(tls));
        let client = awc::Client::builder().connector(connector.handshake_timeout(PROBE_LIMIT));
        let client = client.timeout(RESPONSE_LIMIT).disable_redirects().finish();

        let path = head.uri.path_and_query().filter(|path| path.as_str().starts_with('/'))?;
        // With this header a gateway that does not lead refuses at once, so that no request goes round in a circle.
        let mut request =
            client.request_from(format!("https://{host}{path}"), head).insert_header(("prefer", "wait=0"));
        request.headers_mut().retain(|name, _| ![CONTENT_LENGTH, EXPECT, TRANSFER_ENCODING].contains(name));
        // A dead leader closes nothing. One that hangs from the start fails the handshake first.
        let is_replaced = async {
            sleep(2 * PROBE_LIMIT).await;
            let _shutdown = self.role.clone().wait_for(|now| now.leader() != role.leader()).await.map(drop);
        };
        let sent = tokio::select! {
            sent = request.force_close().send_body(body) => sent,
            () = is_replaced => Err(SendRequestError::Timeout),
        };
        let response = match sent {
            Ok(response) => response,
            // awc reports it as a failure to connect when the leader closes the connection after it has read the request.
            Err(error @ SendRequestError::Connect(Disconnected)) if !head.method.is_safe() => {
                return Some(Err(error));
            }
            Err(SendRequestError::Connect(_)) => return None,
            Err(error) => return Some(Err(error)),
        };
        if response.status() == StatusCode::SERVICE_UNAVAILABLE
            && response.headers().contains_key(DEGRADED_HEADER)
        {
            return None;
        }
        let mut relayed = HttpResponse::build(response.status());
        for header in
            response.headers().iter().filter(|(name, _)| ![CONTENT_LENGTH, TRANSFER_ENCODING].contains(name))
        {
            relayed.append_header(header);
        }
        Some(Ok(relayed.streaming(response)))
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use actix_web::http::Method;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    use super::*;

    /// The leader closes its first connection after reading the request, and responds on its second.
    async fn relay_to_a_leader_that_closes(method: Method) -> Result<HttpResponse, SendRequestError> {
        let made = rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap();
        let tls = rustls::ServerConfig::builder_with_provider(orama_config::trust::provider().into());
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = tls.with_single_cert(vec![made.cert.der().clone()], made.signing_key.into()).unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls));
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let own = SocketAddrV4::new(Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port());
        actix_web::rt::spawn(async move {
            for response in ["", "HTTP/1.1 204 No Content\r\n\r\n"] {
                let stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
                let mut lines = BufReader::new(stream).lines();
                while !lines.next_line().await.unwrap().unwrap().is_empty() {}
                lines.get_mut().write_all(response.as_bytes()).await.unwrap();
                lines.get_mut().shutdown().await.unwrap();
            }
        });
        let (_role, role) = watch::channel(Role::Leading);
        let mut head = RequestHead::default();
        (head.method, head.peer_addr) = (method, Some(SocketAddr::V4(own)));
        let relay = Relay { role, own, certificate: made.cert.pem() };
        relay.send(&head, web::Bytes::new(), Instant::now() + RESPONSE_LIMIT).await.unwrap()
    }

    #[actix_web::test]
    async fn only_a_request_that_changes_nothing_is_repeated_after_the_leader_has_read_it() {
        assert!(relay_to_a_leader_that_closes(Method::POST).await.is_err());
        assert_eq!(
            relay_to_a_leader_that_closes(Method::GET).await.unwrap().status(),
            StatusCode::NO_CONTENT
        );
    }
}

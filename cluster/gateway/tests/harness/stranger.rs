//! Somebody without a credential who connects as often, and from as many addresses, as it likes.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::Gateway;

/// An enrollment's head up to the number of bytes that it announces.
pub const ENROLL: &str = "POST /v1/node/enroll HTTP/1.1\r\nHost: gateway\r\nContent-Length:";

pub struct Stranger {
    tls: TlsConnector,
    gateway: SocketAddr,
}

impl Stranger {
    pub fn new(certificate: &Path, gateway: SocketAddr) -> Self {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(certificate).unwrap()).unwrap();
        let mut config = orama_config::trust::client().with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Self { tls: TlsConnector::from(Arc::new(config)), gateway }
    }

    pub fn of(gateway: &Gateway) -> Self {
        let running = gateway.running.as_ref().unwrap();
        Self::new(&running.certificate.as_ref().unwrap().1, running.public.unwrap())
    }

    /// Says something and stays; none: the gateway let go first.
    pub async fn call(&self, from: Ipv4Addr, said: &[u8]) -> Option<TlsStream<TcpStream>> {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((from, 0).into()).unwrap();
        let stream = socket.connect(self.gateway).await.unwrap();
        let name = ServerName::try_from("127.0.0.1").unwrap();
        let mut stream = self.tls.connect(name, stream).await.ok()?;
        stream.write_all(said).await.ok()?;
        stream.flush().await.ok()?;
        Some(stream)
    }

    pub async fn crowd(&self, addresses: &[Ipv4Addr], each: usize, said: &[u8]) -> Vec<TlsStream<TcpStream>> {
        let calls = (0..each).flat_map(|_| addresses).map(|from| self.call(*from, said));
        stream::iter(calls).buffer_unordered(64).filter_map(async |stream| stream).collect().await
    }

    /// Opens more connections than the gateway has room for, and sends nothing. Without handshakes to compute, they
    /// all arrive before the first one expires, which a crowd on a busy machine may not.
    pub async fn overflow(&self) -> Vec<TcpStream> {
        let connect = async |_| TcpStream::connect(self.gateway).await.unwrap();
        stream::iter(0..600).then(connect).collect().await
    }
}

//! Applies [`super::only`] to `RootCerts::Specific` in ureq, which takes no certificate verifier.

use std::io::{Read as _, Write as _};

use rustls::{ClientConnection, StreamOwned};
use ureq::Error;
use ureq::tls::{Certificate, RootCerts};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, LazyBuffers, NextTimeout, RustlsConnector,
    TcpConnector, Transport, TransportAdapter,
};

/// None unless the PEM text has a usable certificate.
pub fn roots(pem: &[u8]) -> Option<RootCerts> {
    let listed = super::certificates(pem).ok().filter(|listed| super::only(listed.clone()).is_ok())?;
    Some(listed.iter().map(|der| Certificate::from_der(der).to_owned()).into())
}

pub fn agent(config: ureq::config::Config) -> ureq::Agent {
    let tcp = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default());
    ureq::Agent::with_parts(config, tcp.chain(Tls::default()), DefaultResolver::default())
}

#[derive(Debug, Default)]
pub struct Tls(RustlsConnector);

impl<In: Transport> Connector<In> for Tls {
    type Out = Box<dyn Transport>;

    fn connect(&self, details: &ConnectionDetails, tcp: Option<In>) -> Result<Option<Self::Out>, Error> {
        let (listed, tcp) = match (details.config.tls_config().root_certs(), tcp) {
            (RootCerts::Specific(listed), Some(tcp)) if details.needs_tls() && !tcp.is_tls() => (listed, tcp),
            (_, tcp) => return Ok(self.0.connect(details, tcp)?.map(Transport::boxed)),
        };
        let config = super::only(listed.iter().map(|listed| listed.der().to_vec().into()).collect())?;
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = host.try_into().map_err(|_| Error::Tls("the host name is not valid"))?;
        let mut conn = ClientConnection::new(config.into(), name)?;
        let mut sock = TransportAdapter::new(tcp.boxed(), details.current_time.clone());
        sock.set_timeout(details.timeout);
        conn.complete_io(&mut sock)?;
        let buffers =
            LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Box::new(Session(StreamOwned { conn, sock }, buffers))))
    }
}

struct Session(StreamOwned<ClientConnection, TransportAdapter>, LazyBuffers);

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Session")
    }
}

impl Transport for Session {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.1
    }

    fn transmit_output(&mut self, bytes: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.0.sock.set_timeout(timeout);
        Ok(self.0.write_all(&self.1.output()[..bytes])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.0.sock.set_timeout(timeout);
        Ok(self.0.read(self.1.input_append_buf()).inspect(|read| self.1.input_appended(*read))? > 0)
    }

    fn is_open(&mut self) -> bool {
        self.0.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

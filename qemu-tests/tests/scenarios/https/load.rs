//! Visitors who keep their connections and never repeat a request. They try the next address only while they have sent nothing.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::NAME;

type Stream = BufReader<StreamOwned<ClientConnection, TcpStream>>;

#[derive(Clone)]
pub struct Visitor {
    config: Arc<ClientConfig>,
    pub addresses: Vec<Ipv4Addr>,
}

impl Visitor {
    pub fn new(certificate: CertificateDer<'static>, addresses: Vec<Ipv4Addr>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add(certificate).or_fail();
        Self {
            config: Arc::new(
                orama_config::trust::client().with_root_certificates(roots).with_no_client_auth(),
            ),
            addresses,
        }
    }

    fn connect(&self) -> io::Result<Stream> {
        let connect = |address: &Ipv4Addr| {
            let mut socket =
                TcpStream::connect_timeout(&(*address, 443).into(), Duration::from_secs(2)).ok()?;
            socket.set_read_timeout(Some(Duration::from_secs(120))).ok()?;
            let mut tls = ClientConnection::new(Arc::clone(&self.config), NAME.try_into().ok()?).ok()?;
            tls.complete_io(&mut socket).ok().map(|_| BufReader::new(StreamOwned::new(tls, socket)))
        };
        self.addresses.iter().find_map(connect).ok_or_else(|| io::Error::other("no address answers"))
    }

    /// `kept` is the connection of the last request, unless the gateway has announced its end. `began` is called once the
    /// response's head has arrived.
    pub fn get(&self, kept: &mut Option<Stream>, path: &str, began: impl FnOnce()) -> io::Result<String> {
        let (mut stream, mut head) = (kept.take().map_or_else(|| self.connect(), Ok)?, String::new());
        stream.get_mut().write_all(format!("GET {path} HTTP/1.1\r\nHost: {NAME}\r\n\r\n").as_bytes())?;
        while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head)? > 0 {}
        let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
        let mut body =
            vec![
                0;
                length.filter(|_| head.starts_with("HTTP/1.1 200")).ok_or(io::Error::other(head.clone()))?
            ];
        began();
        stream.read_exact(&mut body)?;
        *kept = (!head.contains("Connection: close")).then_some(stream);
        Ok(String::from_utf8_lossy(&body).into())
    }
}

#[derive(Default)]
pub struct Load {
    /// Of quick and of slow requests.
    answered: [AtomicUsize; 2],
    lost: Mutex<Vec<String>>,
    is_over: AtomicBool,
}

impl Load {
    /// Each address is the first choice of one visitor with quick requests, and of one with slow ones.
    pub fn start(owned: &OwnedCluster, visitor: &Visitor) -> Arc<Self> {
        Self::of_paths(owned, visitor, ["/", "/slow"])
    }

    pub fn of_paths(owned: &OwnedCluster, visitor: &Visitor, [one, other]: [&'static str; 2]) -> Arc<Self> {
        let load = Arc::new(Self::default());
        for (first, (kind, path)) in
            (0..visitor.addresses.len()).flat_map(|it| [(it, (0, one)), (it, (1, other))])
        {
            let (mut visitor, load, mut kept) = (visitor.clone(), Arc::clone(&load), None);
            visitor.addresses.rotate_left(first);
            let visit = move || {
                while !load.is_over.load(SeqCst) {
                    match visitor.get(&mut kept, path, || ()) {
                        Ok(_) => _ = load.answered[kind].fetch_add(1, SeqCst),
                        Err(error) => {
                            load.lost.lock().unwrap().push(format!("{path} of visitor {first}: {error}"))
                        }
                    }
                    std::thread::sleep(Duration::from_millis(20));
                }
            };
            owned.fleet.network().spawn("visitor", visit).or_fail();
        }
        load
    }

    /// Waits until both kinds of request have been answered again.
    pub fn lost_nothing(&self, owned: &OwnedCluster, what: &str) {
        let counts = || self.answered.each_ref().map(|it| it.load(SeqCst));
        let (before, lost) =
            (counts(), || self.lost.lock().unwrap().iter().take(10).cloned().collect::<Vec<_>>());
        owned.wait("more answers", || {
            let has_more = counts().iter().zip(before).all(|(now, before)| *now > before + 1);
            if has_more || !lost().is_empty() { Ok(()) } else { Err(counts()) }
        });
        assert!(lost().is_empty(), "{what} lost requests: {:#?}", lost());
        owned.told(&format!("{what}: {:?} quick and slow requests so far, and none lost", counts()));
    }

    pub fn stop(&self) {
        self.is_over.store(true, SeqCst);
    }
}

//! A network between a node and its guardians that delays heartbeats, so that later requests overtake them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::guardians::{self, Guardians};

pub struct Relay {
    /// The port to use in place of the guardians' own.
    pub port: u16,
    heartbeats: Arc<Heartbeats>,
}

#[derive(Default)]
struct Heartbeats {
    released: watch::Sender<bool>,
    delayed: AtomicUsize,
    answered: AtomicUsize,
    announcements: AtomicUsize,
    is_cut: AtomicBool,
}

impl Relay {
    pub async fn to(guardians: &Guardians) -> Self {
        let port = orama_testing::net::reserved_port();
        let heartbeats = Arc::<Heartbeats>::default();
        for ip in (0..usize::from(guardians::COUNT)).map(guardians::ip) {
            let listener = TcpListener::bind((ip, port)).await.unwrap();
            let (guardian, heartbeats) = (SocketAddr::from((ip, guardians.port)), heartbeats.clone());
            actix_rt::spawn(async move {
                while let Ok((node, _)) = listener.accept().await {
                    actix_rt::spawn(forward(node, guardian, heartbeats.clone()));
                }
            });
        }
        Self { port, heartbeats }
    }

    /// Returns how many heartbeats the node has sent.
    pub fn delayed(&self) -> usize {
        self.heartbeats.delayed.load(Ordering::Relaxed)
    }

    /// Returns how many announcements of a reboot the node has sent.
    pub fn announcements(&self) -> usize {
        self.heartbeats.announcements.load(Ordering::Relaxed)
    }

    /// Drops every further connection.
    pub fn cut(&self) {
        self.heartbeats.is_cut.store(true, Ordering::Relaxed);
    }

    /// Delivers the heartbeats, and returns when the guardians have answered all of them.
    pub async fn release(&self) {
        self.heartbeats.released.send_replace(true);
        let answered = || self.heartbeats.answered.load(Ordering::Relaxed) == self.delayed();
        super::until("the guardians have answered the heartbeats", answered).await;
    }
}

/// Forwards one connection, which carries one request. What the node has sent arrives even if it hangs up.
async fn forward(
    mut node: TcpStream,
    guardian: SocketAddr,
    heartbeats: Arc<Heartbeats>,
) -> std::io::Result<()> {
    const HEARTBEAT: &[u8] = br#"{"state":"alive"}"#;
    if heartbeats.is_cut.load(Ordering::Relaxed) {
        return Ok(());
    }
    let mut guardian = TcpStream::connect(guardian).await?;
    let (mut buffer, mut first) = ([0; 4096], [0; 1]);
    let heartbeat = loop {
        let length = tokio::select! {
            length = node.read(&mut buffer) => length?,
            _ = guardian.peek(&mut first) => return copy(&mut guardian, &mut node).await.map(drop),
        };
        match &buffer[..length] {
            [] => return Ok(()),
            bytes if bytes.ends_with(HEARTBEAT) => break bytes,
            bytes => {
                guardian.write_all(bytes).await?;
                let is_announcement = String::from_utf8_lossy(bytes).contains(r#""state":"rebooting""#);
                heartbeats.announcements.fetch_add(is_announcement.into(), Ordering::Relaxed);
            }
        }
    };
    heartbeats.delayed.fetch_add(1, Ordering::Relaxed);
    heartbeats.released.subscribe().wait_for(|released| *released).await.map(drop).unwrap();
    guardian.write_all(heartbeat).await?;
    let mut answer = Vec::new();
    guardian.read_to_end(&mut answer).await?;
    assert!(answer.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&answer));
    heartbeats.answered.fetch_add(1, Ordering::Relaxed);
    node.write_all(&answer).await
}

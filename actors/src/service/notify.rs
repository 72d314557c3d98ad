//! Receives a service's sd_notify(3) messages: datagrams of `NAME=value` lines, on a socket that only that
//! service can reach. The state machine decides what they mean for the service's phase.

use std::io::IoSliceMut;
use std::mem::offset_of;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use nix::cmsg_space;
use nix::libc::{SCM_CREDENTIALS, SOL_SOCKET, cmsghdr, ucred};
use nix::sys::socket::{MsgFlags, UnixCredentials, recvmsg};
use tokio::io::unix::AsyncFd;

/// The most bytes read of a datagram. This is systemd's own limit.
const DATAGRAM_BYTES: usize = 4096;
/// The most characters kept of a status text.
const STATUS_CHARS: usize = 200;
/// The most datagrams read in one batch. A full batch is followed by [`PAUSE`].
const BATCH: usize = 16;
/// The pause after a full batch, which limits a service that floods its socket to a few wake-ups a second.
const PAUSE: Duration = Duration::from_millis(100);

/// The combined content of one or more datagrams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Said {
    pub ready: bool,
    /// The value of the last `STATUS=` line.
    pub status: Option<String>,
}

impl Said {
    /// Parses one datagram. Unsupported names (STOPPING, RELOADING, WATCHDOG, …) are ignored.
    fn add_datagram(&mut self, datagram: &[u8]) {
        for line in String::from_utf8_lossy(datagram).lines() {
            match line.split_once('=') {
                Some(("READY", "1")) => self.ready = true,
                Some(("STATUS", text)) => {
                    let text = text.trim().chars().filter(|c| !c.is_control()).take(STATUS_CHARS);
                    self.status = Some(text.collect());
                }
                Some(_) | None => {}
            }
        }
    }
}

/// The receiving end of a service's notify socket.
pub struct Ear {
    socket: AsyncFd<OwnedFd>,
    /// The service's uid. Datagrams from other users are ignored.
    uid: u32,
}

impl Ear {
    pub fn new(socket: BorrowedFd<'_>, uid: u32) -> std::io::Result<Self> {
        // `shared/run.rs` explains why this deprecated constructor is safe here.
        #[expect(deprecated)]
        let socket = AsyncFd::new(socket.try_clone_to_owned()?)?;
        Ok(Self { socket, uid })
    }

    /// Waits for at least one datagram, and returns the content of the batch.
    pub async fn listen(&self) -> std::io::Result<Said> {
        let mut said = Said::default();
        let mut datagrams = 0;
        loop {
            let mut guard = self.socket.readable().await?;
            while datagrams < BATCH {
                match guard.try_io(|socket| receive(socket.get_ref())) {
                    Ok(received) => {
                        let (datagram, uid) = received?;
                        datagrams += 1;
                        if uid == Some(self.uid) {
                            said.add_datagram(&datagram);
                        }
                    }
                    Err(_would_block) => break,
                }
            }
            if datagrams >= BATCH {
                tokio::time::sleep(PAUSE).await;
            }
            if datagrams > 0 {
                return Ok(said);
            }
        }
    }
}

/// Receives one datagram and its sender's uid. The control buffer has room only for credentials, so the
/// kernel closes any descriptors that were sent along.
fn receive(socket: &OwnedFd) -> std::io::Result<(Vec<u8>, Option<u32>)> {
    let mut buffer = vec![0; DATAGRAM_BYTES];
    let mut control = cmsg_space!(UnixCredentials);
    let mut slices = [IoSliceMut::new(&mut buffer)];
    let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_CMSG_CLOEXEC;
    let length = recvmsg::<()>(socket.as_raw_fd(), &mut slices, Some(&mut control), flags)?.bytes;
    buffer.truncate(length);
    Ok((buffer, sender_uid(&control)))
}

/// Reads the uid from the credentials, which the kernel puts first in the control buffer. nix's parser
/// refuses a truncated buffer, and every datagram with a descriptor truncates it, such as the `BARRIER=1` of
/// `systemd-notify`.
fn sender_uid(control: &[u8]) -> Option<u32> {
    let field = |offset: usize| control.get(offset..)?.first_chunk::<4>().copied();
    let level = i32::from_ne_bytes(field(offset_of!(cmsghdr, cmsg_level))?);
    let kind = i32::from_ne_bytes(field(offset_of!(cmsghdr, cmsg_type))?);
    let uid = u32::from_ne_bytes(field(size_of::<cmsghdr>() + offset_of!(ucred, uid))?);
    (level == SOL_SOCKET && kind == SCM_CREDENTIALS).then_some(uid)
}

#[cfg(test)]
mod tests {
    use std::io::{IoSlice, Read};
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixDatagram;

    use nix::sys::socket::{ControlMessage, sendmsg, setsockopt, sockopt};

    use super::*;

    fn said(datagram: &[u8]) -> (bool, Option<String>) {
        let mut said = Said::default();
        said.add_datagram(datagram);
        (said.ready, said.status)
    }

    #[test]
    fn datagrams_are_read_line_by_line() {
        assert_eq!(said(b"READY=1"), (true, None));
        assert_eq!(said(b"STATUS=loading 3 of 7\nREADY=1\n"), (true, Some("loading 3 of 7".into())));
        assert_eq!(said(b"STOPPING=1\nRELOADING=1\nMAINPID=1\nWATCHDOG=1\nFDSTORE=1"), (false, None));
        for nothing in [&b""[..], b"READY=0", b"READY", b" READY=1", b"ready=1", b"\xff\xfe=\n=1"] {
            assert_eq!(said(nothing), (false, None), "{nothing:?}");
        }
        assert_eq!(said(b"STATUS=\x1b[31m\xff").1.unwrap(), "[31m\u{fffd}");
        assert_eq!(said(&[b"STATUS=".as_slice(), &[b'x'; 4000]].concat()).1.unwrap().len(), STATUS_CHARS);
    }

    #[tokio::test]
    async fn only_the_service_is_heard() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let socket = UnixDatagram::bind(&path).unwrap();
        setsockopt(&socket, sockopt::PassCred, &true).unwrap();
        let sender = UnixDatagram::unbound().unwrap();
        let uid = nix::unistd::getuid().as_raw();
        let ear = Ear::new(socket.as_fd(), uid).unwrap();
        sender.set_nonblocking(true).unwrap();
        sender.send_to(b"STATUS=busy", &path).unwrap();
        sender.send_to(b"READY=1", &path).unwrap();
        assert_eq!(ear.listen().await.unwrap(), Said { ready: true, status: Some("busy".into()) });
        let stranger = Ear::new(socket.as_fd(), uid + 1).unwrap();
        sender.send_to(b"READY=1\nSTATUS=x", &path).unwrap();
        assert_eq!(stranger.listen().await.unwrap(), Said::default());
    }

    #[tokio::test]
    async fn a_datagram_with_a_descriptor_is_read_and_the_descriptor_is_closed() {
        let (socket, sender) = UnixDatagram::pair().unwrap();
        setsockopt(&socket, sockopt::PassCred, &true).unwrap();
        let listener = Ear::new(socket.as_fd(), nix::unistd::getuid().as_raw()).unwrap();
        let (mut barrier, sent) = std::io::pipe().unwrap();
        sender.send(b"READY=1").unwrap();
        let (text, descriptors) = ([IoSlice::new(b"BARRIER=1\nSTATUS=up")], [sent.as_raw_fd()]);
        let rights = [ControlMessage::ScmRights(&descriptors)];
        sendmsg::<()>(sender.as_raw_fd(), &text, &rights, MsgFlags::empty(), None).unwrap();
        drop(sent);
        assert_eq!(listener.listen().await.unwrap(), Said { ready: true, status: Some("up".into()) });
        assert_eq!(barrier.read(&mut [0]).unwrap(), 0, "systemd-notify waits for this end of file");
    }

    #[test]
    fn a_control_buffer_without_credentials_names_no_sender() {
        assert_eq!(sender_uid(&cmsg_space!(UnixCredentials)), None, "zeroes must not be taken for root");
        assert_eq!(sender_uid(&[]), None);
    }
}

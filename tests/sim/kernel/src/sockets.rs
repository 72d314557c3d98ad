//! The system calls that make, name and connect sockets. There is no IPv6.

use std::net::{Ipv4Addr, SocketAddrV4};

use crate::descriptor::{Id, Kind};
use crate::kernel::{Event, HostId, Kernel, MILLISECOND, SECOND};
use crate::syscall::{Caller, Outcome, Stop, errno};
use crate::tcp::{Protocol, Segment, Socket, State};

const EPHEMERAL_PORTS: std::ops::Range<u16> = 32768..61000;

fn read_address(caller: Caller, address: u64) -> Result<SocketAddrV4, Stop> {
    let [family, _, high, low, a, b, c, d] = caller.memory.words::<1>(address)?[0].to_le_bytes();
    match i32::from(family) {
        libc::AF_INET => Ok(SocketAddrV4::new(Ipv4Addr::new(a, b, c, d), u16::from_be_bytes([high, low]))),
        _ => Err(Stop::Errno(libc::EAFNOSUPPORT)),
    }
}

/// Writes a result whose length the caller passed by reference.
fn give(caller: Caller, [buffer, length]: [u64; 2], bytes: &[u8]) -> Outcome {
    if buffer != 0 {
        caller.memory.put(buffer, &bytes[..bytes.len().min(caller.memory.int(length)? as usize)])?;
        caller.memory.put(length, &(bytes.len() as u32).to_le_bytes())?;
    }
    Ok(0)
}

impl Kernel {
    fn socket_of(&mut self, caller: Caller, fd: u64) -> Result<(Id, &mut Socket), Stop> {
        let id = self.id_of(caller.pid, fd)?;
        Ok((id, self.socket(id).ok_or(Stop::Errno(libc::ENOTSOCK))?))
    }

    pub fn new_socket(&mut self, caller: Caller, family: i32, kind: u64) -> Outcome {
        let protocol = match (family, kind as i32 & 0xf) {
            (libc::AF_INET, libc::SOCK_STREAM) => Protocol::Tcp,
            (libc::AF_INET, libc::SOCK_DGRAM) => Protocol::Udp,
            (libc::AF_UNIX, libc::SOCK_STREAM) => Protocol::Unix,
            (libc::AF_NETLINK, _) => Protocol::Netlink,
            _ => return errno(libc::EAFNOSUPPORT),
        };
        let socket = Socket::new(protocol, self.process(caller.pid).uid);
        self.create(caller, Kind::Socket(socket), kind)
    }

    /// `socketpair`, and `pipe2`.
    pub fn pair(&mut self, caller: Caller, flags: u64, result: u64) -> Outcome {
        let kind = libc::SOCK_STREAM as u64 | flags & libc::O_NONBLOCK as u64;
        let fds =
            [self.new_socket(caller, libc::AF_UNIX, kind)?, self.new_socket(caller, libc::AF_UNIX, kind)?];
        for (own, other) in [(fds[0], fds[1]), (fds[1], fds[0])] {
            let other = self.id_of(caller.pid, other)?;
            let (_, socket) = self.socket_of(caller, own)?;
            (socket.state, socket.peer) = (State::Connected, Some(other));
        }
        caller.memory.put_words(result, &[fds[0] | fds[1] << 32]).map(|()| 0)
    }

    fn next_port(&mut self, host: HostId) -> u16 {
        let host = &mut self.hosts[host];
        // A long run goes through the whole range, and must then skip the ports that are still bound.
        for _ in EPHEMERAL_PORTS {
            let next = host.last_port + 1;
            host.last_port = if EPHEMERAL_PORTS.contains(&next) { next } else { EPHEMERAL_PORTS.start };
            if host.listeners.keys().all(|(bound, _)| *bound != host.last_port) {
                break;
            }
        }
        host.last_port
    }

    fn unix_path(&mut self, caller: Caller, address: u64) -> Result<crate::disk::Place, Stop> {
        self.place(caller, [libc::AT_FDCWD as u64, address + 2], true)
    }

    pub fn bind(&mut self, caller: Caller, fd: u64, address: u64) -> Outcome {
        let (id, &mut Socket { protocol, .. }) = self.socket_of(caller, fd)?;
        match protocol {
            Protocol::Netlink => return Ok(0),
            Protocol::Unix => {
                let place = self.unix_path(caller, address)?;
                if place.node.is_some() {
                    return errno(libc::EADDRINUSE);
                }
                self.make_node(caller, &place, libc::S_IFSOCK | 0o777)?.borrow_mut().holder = Some(id);
                return Ok(0);
            }
            Protocol::Tcp | Protocol::Udp => {}
        }
        let mut local = read_address(caller, address)?;
        if !local.ip().is_unspecified() && !self.is_own(caller.host, *local.ip()) {
            return errno(libc::EADDRNOTAVAIL);
        }
        if local.port() == 0 {
            local.set_port(self.next_port(caller.host));
        }
        if protocol == Protocol::Tcp {
            let (listeners, ip) = (&mut self.hosts[caller.host].listeners, *local.ip());
            let mut same_port = listeners.keys().filter(|(port, _)| *port == local.port());
            if same_port.any(|(_, other)| *other == ip || other.is_unspecified() || ip.is_unspecified()) {
                return errno(libc::EADDRINUSE);
            }
            listeners.insert((local.port(), ip), id);
        }
        self.socket_of(caller, fd)?.1.local = local;
        Ok(0)
    }

    pub fn listen(&mut self, caller: Caller, fd: u64) -> Outcome {
        self.socket_of(caller, fd)?.1.state = State::Listening;
        Ok(0)
    }

    pub fn accept(&mut self, caller: Caller, fd: u64, address: [u64; 2], flags: u64) -> Outcome {
        let (id, socket) = self.socket_of(caller, fd)?;
        let Some(accepted) = socket.backlog.pop_front() else {
            return Err(self.wait_for(caller.tid, id, None));
        };
        self.set_nonblocking(accepted, flags as i32 & libc::SOCK_NONBLOCK != 0);
        let fd = self.install(caller.pid, accepted, 0);
        self.name(caller, fd, address, true).map(|_| fd)
    }

    pub fn connect(&mut self, caller: Caller, fd: u64, address: u64) -> Outcome {
        let (id, &mut Socket { protocol, state, .. }) = self.socket_of(caller, fd)?;
        if protocol == Protocol::Unix {
            let listener = self.unix_path(caller, address)?.found()?.borrow().holder;
            let established = listener.and_then(|listener| self.establish(id, listener));
            return established.map(|()| 0).ok_or(Stop::Errno(libc::ECONNREFUSED));
        }
        if state == State::New {
            self.aim(caller, fd, address)?;
            if protocol == Protocol::Udp {
                return Ok(0);
            }
            self.socket_of(caller, fd)?.1.state = State::Connecting;
            self.push(id, Segment::Connect);
        }
        let (_, socket) = self.socket_of(caller, fd)?;
        match socket.state {
            State::Connected => Ok(0),
            State::Connecting => match self.wait_for(caller.tid, id, None) {
                Stop::Errno(_) => errno(libc::EINPROGRESS),
                blocked => Err(blocked),
            },
            _ => errno(socket.error.take().unwrap_or(libc::EINVAL)),
        }
    }

    /// Sets the destination, and completes the source.
    pub fn aim(&mut self, caller: Caller, fd: u64, address: u64) -> Result<(), Stop> {
        if self.socket_of(caller, fd)?.1.protocol == Protocol::Netlink {
            return Ok(());
        }
        let (remote, port) = (read_address(caller, address)?, self.next_port(caller.host));
        let source = self.source_for(caller.host, *remote.ip()).ok_or(Stop::Errno(libc::EHOSTUNREACH))?;
        let (_, socket) = self.socket_of(caller, fd)?;
        socket.remote = remote;
        if socket.local.ip().is_unspecified() {
            socket.local.set_ip(source);
        }
        if socket.local.port() == 0 {
            socket.local.set_port(port);
        }
        Ok(())
    }

    pub fn shutdown(&mut self, caller: Caller, fd: u64, how: i32) -> Outcome {
        let (id, socket) = self.socket_of(caller, fd)?;
        if socket.state != State::Connected {
            return errno(libc::ENOTCONN);
        }
        socket.has_ended |= how != libc::SHUT_WR;
        if how != libc::SHUT_RD && !std::mem::replace(&mut socket.is_shut, true) {
            self.push(id, Segment::End);
        }
        self.notify(id);
        Ok(0)
    }

    /// Writes the socket's own address, or its peer's.
    pub fn name(&mut self, caller: Caller, fd: u64, result: [u64; 2], of_peer: bool) -> Outcome {
        let (_, socket) = self.socket_of(caller, fd)?;
        let address = if of_peer { socket.remote } else { socket.local };
        let bytes = match socket.protocol {
            Protocol::Unix => vec![libc::AF_UNIX as u8, 0],
            // The kernel is port 0, and every socket port 1.
            Protocol::Netlink => {
                vec![libc::AF_NETLINK as u8, 0, 0, 0, u8::from(!of_peer), 0, 0, 0, 0, 0, 0, 0]
            }
            Protocol::Tcp | Protocol::Udp => {
                let (port, ip) = (address.port().to_be_bytes(), address.ip().octets());
                [&[libc::AF_INET as u8, 0], &port[..], &ip, &[0; 8]].concat()
            }
        };
        give(caller, result, &bytes)
    }

    /// `getpeername`.
    pub fn peer_name(&mut self, caller: Caller, fd: u64, result: [u64; 2]) -> Outcome {
        match self.socket_of(caller, fd)?.1.state {
            State::Connected => self.name(caller, fd, result, true),
            _ => errno(libc::ENOTCONN),
        }
    }

    pub fn get_option(&mut self, caller: Caller, [fd, level, name, buffer, length, _]: [u64; 6]) -> Outcome {
        let (_, socket) = self.socket_of(caller, fd)?;
        let values = match (level as i32, name as i32) {
            (libc::SOL_SOCKET, libc::SO_ERROR) => vec![socket.error.take().unwrap_or(0) as u32],
            (libc::SOL_SOCKET, libc::SO_PEERCRED) => vec![1, socket.uids.1, socket.uids.1],
            (libc::SOL_SOCKET, libc::SO_TYPE) => vec![libc::SOCK_STREAM as u32],
            _ => vec![0; caller.memory.int(length)? as usize / 4],
        };
        give(caller, [buffer, length], &values.into_iter().flat_map(u32::to_le_bytes).collect::<Vec<_>>())
    }

    /// Only timeouts have an effect. Setting the idle time starts keepalives.
    pub fn set_option(&mut self, caller: Caller, [fd, level, name, value, ..]: [u64; 6]) -> Outcome {
        let (id, socket) = self.socket_of(caller, fd)?;
        let unless_zero = |time: u64| (time > 0).then_some(time);
        match (level as i32, name as i32) {
            (libc::SOL_SOCKET, libc::SO_RCVTIMEO) => {
                let [seconds, micros] = caller.memory.words(value)?;
                socket.read_timeout =
                    unless_zero(seconds.saturating_mul(SECOND).saturating_add(micros * 1000));
            }
            (libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT) => {
                socket.user_timeout = unless_zero(u64::from(caller.memory.int(value)?) * MILLISECOND);
            }
            (libc::IPPROTO_TCP, libc::TCP_KEEPINTVL) => socket.keepalive[1] = caller.memory.int(value)?,
            (libc::IPPROTO_TCP, libc::TCP_KEEPCNT) => socket.keepalive[2] = caller.memory.int(value)?,
            (libc::IPPROTO_TCP, libc::TCP_KEEPIDLE) => {
                socket.keepalive[0] = caller.memory.int(value)?;
                let idle = u64::from(socket.keepalive[0]) * SECOND;
                self.at(self.now + idle, Event::Probe(id, 0));
            }
            _ => {}
        }
        Ok(0)
    }
}

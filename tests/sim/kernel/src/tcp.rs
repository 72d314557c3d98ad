//! Byte streams: TCP connections, Unix sockets and pipes. TCP retransmits with Linux's back-off while there is no path,
//! and resets a connection whose other end is gone. Buffers have no limit, and acknowledgements are never lost.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddrV4};

use libc::{EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP};

use crate::descriptor::{Id, Kind};
use crate::kernel::{Event, HostId, Kernel, MILLISECOND, Nanos, SECOND, Tid};
use crate::syscall::Stop;

pub const ANY: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
/// First pause before a retransmission, and when Linux gives up.
const CONNECTING: (Nanos, Nanos) = (SECOND, 127 * SECOND);
const SENDING: (Nanos, Nanos) = (200 * MILLISECOND, 925 * SECOND);
const PAUSE_MAX: Nanos = 120 * SECOND;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Tcp,
    Unix,
    /// Datagrams are sent, and never delivered.
    Udp,
    Netlink,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    New,
    Listening,
    Connecting,
    Connected,
    /// Refused, reset or timed out.
    Broken,
}

pub enum Segment {
    Connect,
    Data(Vec<u8>),
    End,
    Reset,
}

pub struct Packet {
    sender: Id,
    receiver: Option<Id>,
    host: HostId,
    segments: Vec<Segment>,
}

pub struct Socket {
    pub protocol: Protocol,
    pub state: State,
    pub local: SocketAddrV4,
    pub remote: SocketAddrV4,
    pub peer: Option<Id>,
    /// Of the process that made it, and of that at the other end.
    pub uids: (u32, u32),
    pub backlog: VecDeque<Id>,
    pub inbox: VecDeque<u8>,
    pub has_ended: bool,
    pub is_shut: bool,
    pub error: Option<i32>,
    pub read_timeout: Option<Nanos>,
    pub user_timeout: Option<Nanos>,
    /// Idle time and interval in seconds, and the number of probes.
    pub keepalive: [u32; 3],
    outbox: Vec<Segment>,
    /// Since when there has been no path, and the last pause.
    stalled: Option<(Nanos, Nanos)>,
    last_arrival: Nanos,
}

impl Socket {
    pub fn new(protocol: Protocol, uid: u32) -> Box<Self> {
        Box::new(Self {
            protocol,
            state: State::New,
            local: ANY,
            remote: ANY,
            peer: None,
            uids: (uid, uid),
            backlog: VecDeque::new(),
            inbox: VecDeque::new(),
            has_ended: false,
            is_shut: false,
            error: None,
            read_timeout: None,
            user_timeout: None,
            keepalive: [7200, 75, 9],
            outbox: Vec::new(),
            stalled: None,
            last_arrival: 0,
        })
    }

    pub fn readiness(&self) -> i32 {
        let when = |condition: bool, bits: i32| if condition { bits } else { 0 };
        match self.state {
            State::Listening => when(!self.backlog.is_empty(), EPOLLIN),
            State::Connecting => 0,
            State::Broken => {
                EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLHUP | when(self.error.is_some(), EPOLLERR)
            }
            State::New | State::Connected => {
                let input =
                    when(!self.inbox.is_empty(), EPOLLIN) | when(self.has_ended, EPOLLIN | EPOLLRDHUP);
                EPOLLOUT | input | when(self.has_ended && self.is_shut, EPOLLHUP)
            }
        }
    }
}

impl Kernel {
    pub fn socket(&mut self, id: Id) -> Option<&mut Socket> {
        match &mut self.opens.get_mut(&id)?.kind {
            Kind::Socket(socket) => Some(socket),
            _ => None,
        }
    }

    /// Connects `client` to a new socket in the backlog of `listener`.
    pub fn establish(&mut self, client: Id, listener: Id) -> Option<()> {
        let (host, listening) = (self.opens.get(&listener)?.host, self.socket(listener)?);
        let mut accepted = Socket::new(listening.protocol, listening.uids.0);
        accepted.user_timeout = listening.user_timeout;
        let socket = self.socket(client)?;
        (accepted.local, accepted.remote, accepted.peer) = (socket.remote, socket.local, Some(client));
        (accepted.uids.1, socket.uids.1) = (socket.uids.0, accepted.uids.0);
        (accepted.state, socket.state) = (State::Connected, State::Connected);
        let server = self.open(host, Kind::Socket(accepted));
        self.socket(client)?.peer = Some(server);
        self.socket(listener)?.backlog.push_back(server);
        self.stats.connections += 1;
        self.notify(listener);
        self.notify(client);
        Some(())
    }

    pub fn receive(&mut self, tid: Tid, id: Id, most: usize, flags: i32) -> Result<Vec<u8>, Stop> {
        let socket = self.socket(id).ok_or(Stop::Errno(libc::ENOTSOCK))?;
        let length = most.min(socket.inbox.len());
        if length > 0 || most == 0 {
            let bytes = socket.inbox.make_contiguous()[..length].to_vec();
            socket.inbox.drain(..if flags & libc::MSG_PEEK == 0 { length } else { 0 });
            return Ok(bytes);
        }
        match socket.error.take() {
            Some(error) => Err(Stop::Errno(error)),
            None if socket.has_ended || socket.state == State::Broken => Ok(Vec::new()),
            None if flags & libc::MSG_DONTWAIT != 0 => Err(Stop::Errno(libc::EAGAIN)),
            None => {
                let timeout = socket.read_timeout;
                Err(self.wait_for(tid, id, timeout))
            }
        }
    }

    pub fn send(&mut self, id: Id, bytes: Vec<u8>) -> Result<(), Stop> {
        let host = self.get(id).host;
        let socket = self.socket(id).ok_or(Stop::Errno(libc::ENOTSOCK))?;
        let (local, remote) = (socket.local, socket.remote);
        match (socket.protocol, socket.state) {
            (Protocol::Udp, _) => drop(self.carry(host, local, remote, 0)),
            (Protocol::Netlink, _) => self.answer_netlink(id, &bytes),
            (_, State::Connected) if !socket.is_shut => {
                self.push(id, Segment::Data(bytes));
                // Only a Unix socket or a pipe fails at once.
                return self.socket(id).and_then(|it| it.error.take()).map(Stop::Errno).map_or(Ok(()), Err);
            }
            (_, State::Connecting) => return Err(Stop::Errno(libc::EAGAIN)),
            _ => return Err(Stop::Errno(socket.error.take().unwrap_or(libc::EPIPE))),
        }
        Ok(())
    }

    pub fn push(&mut self, id: Id, segment: Segment) {
        let host = self.get(id).host;
        let Some(socket) = self.socket(id) else { return };
        if socket.protocol == Protocol::Unix {
            let receiver = socket.peer;
            return self.arrive(Packet { sender: id, receiver, host, segments: vec![segment] });
        }
        socket.outbox.push(segment);
        if socket.stalled.is_none() {
            self.retransmit(id);
        }
    }

    pub fn retransmit(&mut self, id: Id) {
        let (now, Some(from)) = (self.now, self.opens.get(&id).map(|open| open.host)) else { return };
        let Some(socket) = self.socket(id).filter(|socket| !socket.outbox.is_empty()) else { return };
        let length =
            |segment: &Segment| if let Segment::Data(bytes) = segment { bytes.len() as u64 } else { 0 };
        let (local, remote, bytes) = (socket.local, socket.remote, socket.outbox.iter().map(length).sum());
        let (path, (first_pause, limit)) = match socket.state {
            State::Connecting => (self.round_trip(from, local, remote), CONNECTING),
            _ => (self.carry(from, local, remote, bytes), SENDING),
        };
        let socket = self.socket(id).expect("it was there above");
        if let Some((host, delay)) = path {
            (socket.stalled, socket.last_arrival) = (None, socket.last_arrival.max(now + delay));
            let (time, segments) = (socket.last_arrival, std::mem::take(&mut socket.outbox));
            let packet = Packet { sender: id, receiver: socket.peer, host, segments };
            self.at(time, Event::Arrive(packet));
            return self.forget_if_done(id);
        }
        let (since, pause) = socket.stalled.map_or((now, first_pause), |(since, pause)| (since, 2 * pause));
        let end = since + socket.user_timeout.unwrap_or(limit);
        if now >= end {
            return self.fail(id, libc::ETIMEDOUT);
        }
        socket.stalled = Some((since, pause.min(PAUSE_MAX)));
        self.at(end.min(now + pause.min(PAUSE_MAX)), Event::Retransmit(id));
    }

    pub fn probe(&mut self, id: Id, lost: u32) {
        let Some(host) = self.opens.get(&id).map(|open| open.host) else { return };
        let Some(&mut Socket { state, local, remote, peer, has_ended, keepalive, .. }) = self.socket(id)
        else {
            return;
        };
        let [idle, interval, probes] = keepalive;
        let (pause, lost) = match state {
            State::Connected if has_ended => return,
            State::Connected if lost >= probes => return self.fail(id, libc::ETIMEDOUT),
            State::Connected if self.round_trip(host, local, remote).is_none() => (interval, lost + 1),
            State::Connected if peer.and_then(|peer| self.socket(peer)).is_none() => {
                return self.fail(id, libc::ECONNRESET);
            }
            State::New | State::Connecting | State::Connected => (idle, 0),
            State::Listening | State::Broken => return,
        };
        self.at(self.now + u64::from(pause.max(1)) * SECOND, Event::Probe(id, lost));
    }

    pub fn arrive(&mut self, Packet { sender, receiver, host, segments }: Packet) {
        for segment in segments {
            let receiver = receiver.filter(|id| self.opens.get(id).is_some_and(|open| open.references > 0));
            match (segment, receiver.and_then(|id| self.socket(id))) {
                (Segment::Connect, _) => self.accept_or_refuse(sender, host),
                (Segment::Data(bytes), Some(socket)) if socket.state != State::Broken => {
                    socket.inbox.extend(bytes)
                }
                (Segment::Data(_), _) => return self.reset(sender, host),
                (Segment::End, Some(socket)) => socket.has_ended = true,
                (Segment::Reset, Some(_)) => {
                    receiver.into_iter().for_each(|id| self.fail(id, libc::ECONNRESET))
                }
                (Segment::End | Segment::Reset, None) => {}
            }
        }
        receiver.into_iter().for_each(|id| self.notify(id));
    }

    fn accept_or_refuse(&mut self, client: Id, host: HostId) {
        let Some(to) = self.socket(client).map(|socket| socket.remote) else { return };
        let diverted = self.hosts[host].diverted.get(&to.port()).filter(|_| self.opens[&client].host != host);
        let (listeners, port) = (&self.hosts[host].listeners, diverted.copied().unwrap_or(to.port()));
        let listener = [*to.ip(), *ANY.ip()].iter().find_map(|ip| listeners.get(&(port, *ip)).copied());
        match listener.filter(|id| self.socket(*id).is_some_and(|socket| socket.state == State::Listening)) {
            Some(listener) => drop(self.establish(client, listener)),
            None if self.hosts[host].since.is_none() => self.push(client, Segment::Connect),
            None => self.fail(client, libc::ECONNREFUSED),
        }
    }

    /// Data from `sender` found no socket on `host`. It is sent again until the reset gets through.
    fn reset(&mut self, sender: Id, host: HostId) {
        let Some(socket) = self.socket(sender).filter(|socket| socket.state == State::Connected) else {
            return;
        };
        let (protocol, local, remote) = (socket.protocol, socket.local, socket.remote);
        if protocol == Protocol::Unix {
            return self.fail(sender, libc::EPIPE);
        }
        if let Some((_, delay)) = self.carry(host, remote, local, 0) {
            let packet = Packet { sender: 0, receiver: Some(sender), host, segments: vec![Segment::Reset] };
            self.at(self.now + delay, Event::Arrive(packet));
        } else if let (now, Some(socket)) = (self.now, self.socket(sender))
            && socket.stalled.is_none()
        {
            socket.outbox.push(Segment::Data(Vec::new()));
            socket.stalled = Some((now, SECOND));
            self.at(now + SECOND, Event::Retransmit(sender));
        }
    }

    fn fail(&mut self, id: Id, error: i32) {
        if let Some(socket) = self.socket(id).filter(|socket| socket.state != State::Broken) {
            (socket.state, socket.error, socket.outbox) = (State::Broken, Some(error), Vec::new());
            self.notify(id);
            self.forget_if_done(id);
        }
    }

    /// After its last descriptor was closed.
    pub fn close_socket(&mut self, id: Id) {
        let host = self.get(id).host;
        let Some(socket) = self.socket(id) else { return };
        let (backlog, bound) =
            (std::mem::take(&mut socket.backlog), (socket.local.port(), *socket.local.ip()));
        match socket.state {
            State::Connected if !socket.inbox.is_empty() => self.push(id, Segment::Reset),
            State::Connected if !socket.is_shut => self.push(id, Segment::End),
            State::Connecting => socket.outbox.clear(),
            _ => {}
        }
        if self.hosts[host].listeners.get(&bound) == Some(&id) {
            self.hosts[host].listeners.remove(&bound);
        }
        for waiting in backlog {
            self.push(waiting, Segment::Reset);
            self.release(waiting);
        }
        self.forget_if_done(id);
    }

    fn forget_if_done(&mut self, id: Id) {
        if self.socket(id).is_some_and(|socket| socket.outbox.is_empty()) && self.get(id).references == 0 {
            self.opens.remove(&id);
        }
    }
}

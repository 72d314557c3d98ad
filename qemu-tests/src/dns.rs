//! A DNS client of a few lines: one question, over UDP or TCP, and the parts of the answer that scenarios look at.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use hickory_proto::ProtoError;
use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RData, RecordType};

use crate::net::Namespace;

/// Each query has a socket of its own, so one id serves all.
const ID: u16 = 0x4f52;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Over {
    Udp,
    Tcp,
}

#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    #[error("cannot ask {server} over {over:?} for {name}")]
    Exchange {
        server: SocketAddr,
        over: Over,
        name: String,
        #[source]
        source: std::io::Error,
    },
    #[error("the answer to {name} is no answer: {bytes:?}")]
    Malformed { name: String, bytes: Vec<u8> },
}

/// Code and addresses of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// 0 is success, 2 a failure of the server, 3 no such name.
    pub code: u8,
    pub addresses: Vec<Ipv4Addr>,
}

/// Asks for the IPv4 addresses of `name` from inside the namespace.
pub fn resolve(
    network: &Namespace,
    server: SocketAddr,
    over: Over,
    name: &str,
    limit: Duration,
) -> Result<Answer, DnsError> {
    let failed = |source| DnsError::Exchange { server, over, name: name.to_owned(), source };
    let question = question(name).map_err(std::io::Error::other).map_err(failed)?;
    let exchange = || match over {
        Over::Udp => ask_udp(server, &question, limit),
        Over::Tcp => ask_tcp(server, &question, limit),
    };
    let bytes = network.run(exchange).map_err(failed)?;
    parse(&bytes).ok_or_else(|| DnsError::Malformed { name: name.to_owned(), bytes })
}

fn question(name: &str) -> Result<Vec<u8>, ProtoError> {
    let mut query = Message::new(ID, MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(Name::from_ascii(name)?, RecordType::A));
    query.to_vec()
}

fn ask_udp(server: SocketAddr, question: &[u8], limit: Duration) -> std::io::Result<Vec<u8>> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.set_read_timeout(Some(limit))?;
    socket.connect(server)?;
    socket.send(question)?;
    let mut buffer = vec![0; 4096];
    let length = socket.recv(&mut buffer)?;
    buffer.truncate(length);
    Ok(buffer)
}

fn ask_tcp(server: SocketAddr, question: &[u8], limit: Duration) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, limit)?;
    stream.set_read_timeout(Some(limit))?;
    let length = u16::try_from(question.len()).map_err(std::io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), question].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut bytes = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn parse(bytes: &[u8]) -> Option<Answer> {
    let Message { metadata, answers, .. } = Message::from_vec(bytes).ok()?;
    if metadata.id != ID || metadata.message_type != MessageType::Response {
        return None;
    }
    let addresses = answers.iter().filter_map(|record| match &record.data {
        RData::A(address) => Some(address.0),
        _ => None,
    });
    Some(Answer { code: metadata.response_code.low(), addresses: addresses.collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_taken_apart() {
        let mut bytes = question("a.bc").unwrap();
        bytes[2] |= 0x80;
        bytes[7] = 1;
        bytes.extend_from_slice(&[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 10, 0, 0, 9]);
        let answer = parse(&bytes).unwrap();
        assert_eq!(answer, Answer { code: 0, addresses: vec![Ipv4Addr::new(10, 0, 0, 9)] });
        assert_eq!(parse(&bytes[..bytes.len() - 1]), None);
        assert_eq!(parse(&question("a.bc").unwrap()), None, "a question is no answer");
    }
}

//! Sends one DNS query to one resolver (RFC 1035). The C library is not used, because it hides which resolver
//! failed, and its lookups cannot be cancelled.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::ProtoError;
use hickory_proto::op::{Header, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use hickory_proto::serialize::binary::BinDecodable as _;
use tokio::net::UdpSocket;

const TRIES: usize = 3;
const TRY_LIMIT: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    #[error("no response within {TRIES} s")]
    Timeout,
    #[error("no such name")]
    NoName,
    #[error("the resolver refuses or fails the query (RCODE {0})")]
    Failed(u8),
    #[error(transparent)]
    Network(#[from] io::Error),
}

/// Succeeds if `resolver` has an IPv4 address for `name`.
pub async fn look_up(resolver: SocketAddr, name: &str) -> Result<(), LookupError> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    socket.connect(resolver).await?;
    let id = socket.local_addr()?.port();
    let query = encode_query(id, name).map_err(|_| LookupError::NoName)?;
    let mut response = [0; 512];
    for _ in 0..TRIES {
        socket.send(&query).await?;
        let Ok(length) = tokio::time::timeout(TRY_LIMIT, socket.recv(&mut response)).await else { continue };
        // The header alone decides, so a truncated response counts too.
        let Ok(Header { metadata, counts }) = Header::from_bytes(&response[..length?]) else { continue };
        if metadata.id != id || metadata.message_type != MessageType::Response {
            continue;
        }
        return match metadata.response_code {
            ResponseCode::NoError if counts.answers > 0 => Ok(()),
            ResponseCode::NoError | ResponseCode::NXDomain => Err(LookupError::NoName),
            code => Err(LookupError::Failed(code.low())),
        };
    }
    Err(LookupError::Timeout)
}

fn encode_query(id: u16, name: &str) -> Result<Vec<u8>, ProtoError> {
    let mut query = Message::new(id, MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(Name::from_ascii(name)?, RecordType::A));
    query.to_vec()
}

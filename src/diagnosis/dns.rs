//! Sends one DNS query to one resolver (RFC 1035). The C library is not used, because it hides which resolver
//! failed, and its lookups cannot be cancelled.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tokio::net::UdpSocket;

const TRIES: usize = 3;
const TRY_LIMIT: Duration = Duration::from_secs(1);
const HEADER_BYTES: usize = 12;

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
    let id = socket.local_addr()?.port().to_be_bytes();
    // The header asks for recursion and announces one question.
    let mut query = [&id[..], &[1, 0, 0, 1, 0, 0, 0, 0, 0, 0]].concat();
    for label in name.split_terminator('.') {
        let length = u8::try_from(label.len()).ok().filter(|length| (1..64).contains(length));
        query.push(length.ok_or(LookupError::NoName)?);
        query.extend(label.as_bytes());
    }
    // The question ends with the root label, type A and class IN.
    query.extend([0, 0, 1, 0, 1]);
    let mut response = [0; 512];
    for _ in 0..TRIES {
        socket.send(&query).await?;
        let Ok(length) = tokio::time::timeout(TRY_LIMIT, socket.recv(&mut response)).await else { continue };
        if length? < HEADER_BYTES || response[..2] != id || response[2] & 0x80 == 0 {
            continue;
        }
        return match (response[3] & 0x0f, u16::from_be_bytes([response[6], response[7]])) {
            (0, 1..) => Ok(()),
            (0 | 3, _) => Err(LookupError::NoName),
            (code, _) => Err(LookupError::Failed(code)),
        };
    }
    Err(LookupError::Timeout)
}

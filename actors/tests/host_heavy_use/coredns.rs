//! Tests CoreDNS under load. Only the cluster's own names are queried, so that nothing is forwarded.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::service::{PATIENCE, Service, at};
use super::{all_at_once, alone, megabytes};

const NXDOMAIN: u8 = 3;

/// Queries `name` and returns the response code. It uses TCP, as a lost datagram would look like a failure.
fn response_code(stream: &mut TcpStream, name: &str) -> u8 {
    let mut message = vec![0, 0, 0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        message.push(label.len() as u8);
        message.extend(label.bytes());
    }
    message.extend([0, 0, 1, 0, 1]);
    message[1] = message.len() as u8 - 2;
    stream.write_all(&message).unwrap();
    let mut length = [0; 2];
    stream.read_exact(&mut length).unwrap();
    let mut answer = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut answer).unwrap();
    answer[3] & 0xf
}

#[test]
fn coredns_answers_all_clients() {
    let _alone = alone();
    let service = Service::start("coredns");
    service.step("queries", || {
        all_at_once("queries", |client| {
            let mut stream = TcpStream::connect(at(53)).unwrap();
            stream.set_read_timeout(Some(PATIENCE)).unwrap();
            // Send at most 100 queries, since CoreDNS closes a connection after 128.
            for query in 0..(megabytes() / 10).clamp(1, 100) {
                assert_eq!(
                    response_code(&mut stream, &format!("n{client}-{query}.orama.internal")),
                    NXDOMAIN
                );
            }
            true
        })
    });
}

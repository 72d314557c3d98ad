//! Answers one request with a forged reply, and records it. The simulation's lying node includes this file too.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{IpAddr, TcpStream};
use std::sync::Mutex;

use orama_protocol::routes::{self, Port, Route};

use super::PATIENCE;
use super::cases::Forgeries;

/// By sender, port and route: how often it was asked, and the last request as it arrived.
pub type Heard = BTreeMap<(IpAddr, u16, &'static str, &'static str), (usize, Vec<u8>)>;

pub fn answer(
    mut client: &TcpStream,
    (server, port): (Port, u16),
    forgeries: &Forgeries,
    heard: &Mutex<Heard>,
) -> Option<()> {
    client.set_read_timeout(Some(PATIENCE)).ok()?;
    let (mut reader, mut head) = (BufReader::new(client), String::new());
    while !head.ends_with("\r\n\r\n") {
        reader.read_line(&mut head).ok().filter(|count| *count > 0)?;
    }
    let lower = head.to_ascii_lowercase();
    let length = lower.lines().find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok());
    let mut request = head.clone().into_bytes();
    reader.take(length.unwrap_or(0)).read_to_end(&mut request).ok()?;

    let mut words = head.split([' ', '?']);
    let route: Option<&Route> = routes::find(server, words.next()?, words.next()?).ok();
    let body = route.map(|route| {
        let mut heard = heard.lock().unwrap();
        let entry = heard.entry((client.peer_addr().ok()?.ip(), port, route.method, route.path)).or_default();
        *entry = (entry.0 + 1, request);
        Some(forgeries.reply(route, entry.0))
    });
    let (status, body) = body.flatten().map_or(("404 Not Found", "{}".to_owned()), |body| ("200 OK", body));
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\nConnection: close\r\n");
    write!(client, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).ok()
}

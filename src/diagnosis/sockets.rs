//! Lists the node's TCP and UDP sockets from `/proc/net`. Addresses outside the mesh are hidden, because a
//! service's clients are private data. Connections that differ only in such an address or in an ephemeral
//! port are counted together.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use orama_firewall::FIRST_LOCAL_PORT;
use orama_protocol::diagnosis::Socket;

use super::Sources;

/// The maximum number of sockets that are read from one table.
const SOCKETS_MAX: usize = 50_000;
const TABLES: [(&str, &str); 4] = [("tcp", "tcp"), ("tcp6", "tcp"), ("udp", "udp"), ("udp6", "udp")];
/// The TCP states, numbered from 1 as in `include/net/tcp_states.h`.
const STATES: [&str; 11] = [
    "established",
    "syn-sent",
    "syn-recv",
    "fin-wait-1",
    "fin-wait-2",
    "time-wait",
    "close",
    "close-wait",
    "last-ack",
    "listen",
    "closing",
];

struct Row {
    protocol: &'static str,
    state: &'static str,
    local: SocketAddr,
    remote: SocketAddr,
    /// The socket's owner, or `None` if only the kernel holds it.
    uid: Option<u32>,
}

/// Returns the grouped sockets, with the listening ones first.
/// `of_services` are the tables of those with networks of their own, which may end at any time.
pub fn list(
    tables: &Path,
    of_services: &[PathBuf],
    sources: &Sources,
    notes: &mut Vec<String>,
) -> io::Result<Vec<Socket>> {
    let (mut rows, folders) =
        (Vec::new(), [tables].into_iter().chain(of_services.iter().map(PathBuf::as_path)));
    for (folder, (table, protocol)) in folders.flat_map(|folder| TABLES.map(|table| (folder, table))) {
        let mut lines = match File::open(folder.join(table)) {
            Ok(file) => BufReader::new(file).lines().skip(1),
            // A kernel without IPv6 has no `tcp6` or `udp6` table.
            Err(error) if error.kind() == io::ErrorKind::NotFound && table != protocol => continue,
            Err(_) if folder != tables => continue,
            Err(error) => return Err(error),
        };
        for line in lines.by_ref().take(SOCKETS_MAX) {
            rows.extend(parse(&line?, protocol));
        }
        if lines.next().is_some() {
            notes.push(format!("only the first {SOCKETS_MAX} {table} sockets were counted"));
        }
    }
    let listens = |row: &Row| row.state == "listen";
    let served: BTreeSet<_> =
        rows.iter().filter(|row| listens(row)).map(|row| (row.protocol, row.local.port())).collect();
    let mut counts = BTreeMap::new();
    for row in &rows {
        let show = |address: SocketAddr, is_served| match address.port() < FIRST_LOCAL_PORT || is_served {
            true => address.to_string(),
            false => format!("{}*", address.to_string().trim_end_matches(|c: char| c.is_ascii_digit())),
        };
        let remote = match row.remote.ip() {
            ip if ip.is_unspecified() => String::new(),
            ip if ip.is_loopback() => show(row.remote, false),
            IpAddr::V4(ip) if sources.mesh_network.contains(&ip) => show(row.remote, false),
            IpAddr::V4(_) | IpAddr::V6(_) => "outside".to_owned(),
        };
        let local = show(row.local, served.contains(&(row.protocol, row.local.port())));
        let service = row.uid.map(|uid| sources.service_of(uid)).unwrap_or_default();
        *counts.entry((!listens(row), row.protocol, service, local, remote, row.state)).or_insert(0) += 1;
    }
    let sockets = counts.into_iter().map(|((_, protocol, service, local, remote, state), count)| Socket {
        protocol: protocol.into(),
        state: state.into(),
        local,
        remote,
        service,
        count,
    });
    Ok(sockets.collect())
}

fn parse(line: &str, protocol: &'static str) -> Option<Row> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, remote, state, _, _, _, uid, _, inode, ..] = fields[..] else { return None };
    let state = match *STATES.get(usize::from_str_radix(state, 16).ok()?.checked_sub(1)?)? {
        "close" if protocol == "udp" => "listen",
        state => state,
    };
    let uid = uid.parse().ok().filter(|uid| *uid != 0 || inode != "0");
    Some(Row { protocol, state, local: address(local)?, remote: address(remote)?, uid })
}

/// The kernel prints an address as 32-bit words in its own byte order.
fn address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let word = |at: usize| Some(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let ip = match words.len() {
        8 => IpAddr::from(word(0)?),
        _ => IpAddr::from(<[u8; 16]>::try_from([word(0)?, word(8)?, word(16)?, word(24)?].concat()).ok()?),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_are_grouped_and_outside_addresses_are_hidden() {
        let folder = tempfile::tempdir().unwrap();
        let table = |name: &str, rows: &[(&str, &str, &str, u32, u32)]| {
            let row = |(local, remote, state, uid, inode): &(&str, &str, &str, u32, u32)| {
                format!(
                    "   0: {local} {remote} {state} 00000000:00000000 00:00000000 00000000  {uid}  0 {inode} 1\n"
                )
            };
            let text: String = std::iter::once("titles\n".into()).chain(rows.iter().map(row)).collect();
            std::fs::write(folder.path().join(name), text).unwrap();
        };
        table(
            "tcp",
            &[
                ("0200000A:1389", "077100CB:9C40", "01", 1001, 5),
                ("0200000A:1389", "087100CB:9C41", "01", 1001, 6),
                ("0200000A:9C42", "0300000A:1B59", "06", 0, 0),
                ("0200000A:270E", "00000000:0000", "0A", 0, 7),
            ],
        );
        let [mapped, foreign] =
            ["0000000000000000FFFF00000200000A:1389", "B80D0120000000000000000001000000:9C40"];
        table("tcp6", &[(mapped, foreign, "01", 1001, 8)]);
        table("udp", &[("00000000:CA6C", "00000000:0000", "07", 0, 0)]);
        let listed = list(folder.path(), &[], &Sources::with_rqlite(folder.path()), &mut Vec::new()).unwrap();
        let line = |s: &Socket| {
            format!("{} {} {} {} {} {}", s.protocol, s.state, s.local, s.remote, s.count, s.service)
        };
        assert_eq!(
            listed.iter().map(line).collect::<Vec<_>>(),
            [
                "tcp listen 10.0.0.2:9998  1 agent",
                "udp listen 0.0.0.0:51820  1 ",
                "tcp time-wait 10.0.0.2:* 10.0.0.3:7001 1 ",
                "tcp established 10.0.0.2:5001 outside 3 rqlite",
            ]
        );
    }
}

//! Chooses which of an application's ports gets the requests for its domain. Where the numbers do not tell, it asks.

use std::io::{self, IsTerminal as _, Write as _};

use crate::failure::{Exit, Failure};

const HTTP_PORT: u16 = 80;
/// These answer TLS, so they are never chosen for plain HTTP.
const TLS_PORTS: [u16; 2] = [443, 8443];
/// The usual ports of FTP, SSH, mail, DNS, LDAP, MQTT, MySQL, PostgreSQL, AMQP, Redis, Memcached and MongoDB.
const OTHER_PROTOCOLS: [u16; 20] = [
    21, 22, 25, 53, 110, 143, 389, 465, 587, 636, 993, 995, 1883, 2222, 3306, 5432, 5672, 6379, 11211, 27017,
];

/// Returns the ports that may speak HTTP.
fn candidates(ports: &[u16]) -> Vec<u16> {
    if ports.contains(&HTTP_PORT) {
        return vec![HTTP_PORT];
    }
    let plain = Vec::from_iter(ports.iter().copied().filter(|port| !TLS_PORTS.contains(port)));
    let likely = Vec::from_iter(plain.iter().copied().filter(|port| !OTHER_PROTOCOLS.contains(port)));
    if likely.is_empty() { plain } else { likely }
}

/// Returns `None` if no port can speak HTTP.
pub fn choose(name: &str, ports: &[u16]) -> Result<Option<u16>, Failure> {
    let candidates = candidates(ports);
    if candidates.len() <= 1 {
        return Ok(candidates.first().copied());
    }
    let list = Vec::from_iter(candidates.iter().map(u16::to_string)).join(", ");
    let unknown = || {
        Failure::new(Exit::Usage, format!("cannot tell which port of {name} speaks HTTP: it has {list}"))
            .next("name it with --port; nothing was changed")
    };
    if !io::stdin().is_terminal() {
        return Err(unknown());
    }
    let mut answer = String::new();
    write!(io::stderr(), "Which port of {name} speaks HTTP? [{list}] ")
        .and_then(|()| io::stdin().read_line(&mut answer))
        .map_err(|_| unknown())?;
    answer.trim().parse().ok().filter(|port| ports.contains(port)).map(Some).ok_or_else(unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_of_other_protocols_are_no_candidates() {
        for (ports, expected) in [
            (&[22, 3000][..], &[3000][..]),
            (&[80, 443, 2019], &[80]),
            (&[443, 8080], &[8080]),
            (&[22, 3000, 9090], &[3000, 9090]),
            (&[2222], &[2222]),
            (&[443], &[]),
        ] {
            assert_eq!(candidates(ports), expected);
        }
    }
}

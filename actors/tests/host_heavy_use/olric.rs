//! Tests Olric with far more data than it can keep, so that it must evict.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use super::service::{PATIENCE, Service, at};
use super::{CLIENTS, all_at_once, alone, megabytes};

const VALUE_BYTES: usize = 10_000;

fn connect() -> BufReader<TcpStream> {
    let stream = TcpStream::connect(at(3320)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    BufReader::new(stream)
}

/// Sends a command, and returns the value from the response, or else its first line.
fn ask(connection: &mut BufReader<TcpStream>, words: &[&str]) -> String {
    let parts: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    // A failed send is not an error yet, since a server that refuses the command responds without reading it.
    let sent = connection.get_mut().write_all(format!("*{}\r\n{parts}", words.len()).as_bytes());
    let mut lines = connection.lines().map(Result::unwrap);
    let first = lines.next().unwrap_or_else(|| panic!("no answer; sent {sent:?}"));
    if first.starts_with('$') { lines.next().unwrap() } else { first }
}

fn is_served(answer: &str) -> bool {
    assert!(answer == "+OK" || answer.contains("try again later"), "{answer}");
    answer == "+OK"
}

#[test]
fn olric_evicts_across_many_dmaps_and_keeps_a_lock() {
    let _alone = alone();
    let service = Service::start("olric");
    let mut own = connect();
    assert_eq!(ask(&mut own, &["DM.PUT", "locks", "one", "held", "NX"]), "+OK");
    // In total, write at least twice Olric's memory limit.
    let each = megabytes().max(540) as usize * 1_000_000 / VALUE_BYTES / CLIENTS;
    let value = "v".repeat(VALUE_BYTES);
    service.step("fill", || {
        all_at_once("puts", |client| {
            let (mut connection, dmap) = (connect(), format!("cache-{}", client % 50));
            let put = |key| {
                is_served(&ask(&mut connection, &["DM.PUT", &dmap, &format!("{client}-{key}"), &value]))
            };
            (0..each).map(put).filter(|served| *served).count() == each
        })
    });
    let large = "v".repeat(500_000);
    service.step("large values", || {
        all_at_once("large puts", |client| {
            is_served(&ask(&mut connect(), &["DM.PUT", "large", &client.to_string(), &large]))
        })
    });
    service.step("a command that is too large", || {
        assert_eq!(
            ask(&mut connect(), &["DM.PUT", "large", "key", &large.repeat(100)]),
            "-ERR command too large"
        );
    });
    assert_eq!(ask(&mut own, &["DM.GET", "locks", "one"]), "held");
    assert_eq!(ask(&mut own, &["DM.PUT", "cache-0", "newest", &value]), "+OK");
    assert_eq!(ask(&mut own, &["DM.GET", "cache-0", "newest"]), value);
}

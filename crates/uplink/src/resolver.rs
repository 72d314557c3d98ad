//! The resolver file: written whole or not at all, because services read it at any time.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

/// Resolvers that a C library looks at (MAXNS of resolv.h).
const MAX_NAMESERVERS: usize = 3;

/// Search domains are left out: what a name means must not depend on who runs the DHCP server.
pub(crate) fn text(dns: &[Ipv4Addr]) -> String {
    let mut text = String::from("# written by orama-agent\n");
    // What the C library assumes anyway. CoreDNS does not start without one, and the cluster's own names would be gone too.
    let dns = if dns.is_empty() { &[Ipv4Addr::LOCALHOST] } else { dns };
    for server in dns.iter().take(MAX_NAMESERVERS) {
        text.push_str(&format!("nameserver {server}\n"));
    }
    text
}

/// Creates the folder if it is missing.
pub(crate) fn write(path: &Path, dns: &[Ipv4Addr]) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    std::fs::create_dir_all(directory)?;
    orama_files::replace(path, text(dns).as_bytes(), 0o644)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_servers_at_most_and_the_file_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("run/resolv.conf");
        let servers: Vec<Ipv4Addr> = (1..=5).map(|last| Ipv4Addr::new(192, 0, 2, last)).collect();
        write(&path, &servers).unwrap();
        assert_eq!(
            std::fs::read_to_string(&path).unwrap(),
            "# written by orama-agent\nnameserver 192.0.2.1\nnameserver 192.0.2.2\nnameserver 192.0.2.3\n"
        );
        write(&path, &[]).unwrap();
        assert_eq!(
            std::fs::read_to_string(&path).unwrap(),
            "# written by orama-agent\nnameserver 127.0.0.1\n"
        );
        assert_eq!(std::fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    }
}

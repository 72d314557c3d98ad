//! Keeps the mesh intact on a host where other programs manage the network too. A firewall reload flushes our
//! nftables table, and a network manager that matches every interface removes our addresses.

use std::io;
use std::os::fd::AsFd;
use std::sync::{Mutex, PoisonError};

use ipnet::Ipv4Net;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use orama_firewall::confinement::Watch;

use crate::{Interface, confine};

/// How often the interface's addresses are checked.
const CHECK_EVERY_MILLISECONDS: u16 = 1000;

pub struct Upkeep {
    interface: String,
    watch: Watch,
}

impl Upkeep {
    /// Calls [`confine`], and begins to watch the table that it installs.
    pub fn start(interface: &str) -> io::Result<Self> {
        // The subscription comes first, so that no flush goes unnoticed.
        let watch = Watch::new(interface)?;
        confine(interface)?;
        Ok(Self { interface: interface.to_owned(), watch })
    }

    /// Restores what other programs remove, until `stop` is readable or closed. After an error the mesh may be
    /// exposed, so the caller must take the interface down.
    pub fn run(&self, tunnel: &Mutex<Interface>, addresses: &[Ipv4Net], stop: impl AsFd) -> io::Result<()> {
        loop {
            let mut waiting = [stop.as_fd(), self.watch.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
            match poll(&mut waiting, CHECK_EVERY_MILLISECONDS) {
                Err(Errno::EINTR) => continue,
                other => other?,
            };
            if waiting[0].any().unwrap_or(true) {
                return Ok(());
            }
            if self.watch.was_changed()? {
                confine(&self.interface)?;
                tracing::info!("restored the mesh's nftables table, which another program had changed");
            }
            if tunnel.lock().unwrap_or_else(PoisonError::into_inner).restore_addresses(addresses)? {
                tracing::warn!("restored {}, which another program had reconfigured", self.interface);
            }
        }
    }
}

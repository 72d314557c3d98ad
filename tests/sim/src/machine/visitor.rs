//! A client of the service `store` on this machine. It goes where the agent's directory leads, as the gateway and
//! the mesh name do.

use std::net::SocketAddrV4;
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_agent::wiring::RUN;
use orama_protocol::services::{DIRECTORY_FILE, Directory};

use super::Machine;
use crate::calls::{Visited, reply};
use crate::store::STORE;

/// For the connection, and again for the reply.
pub const VISIT_LIMIT: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(50);

pub fn directory_file() -> PathBuf {
    Path::new(RUN).join("gateway").join(DIRECTORY_FILE)
}

/// Where a directory with this content sends the store's connections.
pub fn serving_address(directory: &[u8]) -> Option<SocketAddrV4> {
    let listing = serde_json::from_slice::<Directory>(directory).ok()?.remove(STORE)?;
    Some(SocketAddrV4::new(*listing.nodes.first()?, *listing.ports.first()?))
}

impl Machine {
    /// Writes an item from this machine. Only one call may run at a time.
    pub async fn visit(&self, item: u64) -> Result<Visited, String> {
        self.agent().filter(|_| self.is_unlocked()).ok_or("the node is off or locked")?;
        if self.0.boot.borrow().visitor.is_none() {
            let visitor = self.0.host.exec(self.0.programs.guest(&["visitor"]));
            self.0.boot.borrow_mut().visitor = Some(visitor);
        }
        self.until_visitor_waits().await?;
        let (call, _) = self.0.boot.borrow_mut().visit.take().expect("it waits");
        reply(call, item);
        self.until_visitor_waits().await?;
        let last = self.0.boot.borrow_mut().visit.as_mut().and_then(|(_, last)| last.take());
        last.expect("the visitor reports each visit")
    }

    async fn until_visitor_waits(&self) -> Result<(), String> {
        while self.0.boot.borrow().visit.is_none() {
            if self.0.boot.borrow().visitor.as_ref().is_none_or(|visitor| visitor.exit().is_some()) {
                return Err("the node has lost power".into());
            }
            self.0.sim.sleep(LOOK_EVERY).await;
        }
        Ok(())
    }
}

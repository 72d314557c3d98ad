//! The node's network interfaces: link, IPv4 address, routes and resolver file, by DHCP or from configuration.
//! It also links the networks of deployed services. Owns nothing of the mesh (orama-mesh) and no firewall. Needs root, or CAP_NET_ADMIN and CAP_NET_RAW.
//!
//! ```no_run
//! # async fn example() {
//! let (task, mut status) = orama_uplink::bring_up(Default::default(), "/run/orama/names/resolv.conf".into());
//! tokio::spawn(task); // renews for ever; dropping it leaves the interface as it is
//! while status.changed().await.is_ok() {
//!     println!("{}", *status.borrow_and_update());
//! }
//! # }
//! ```

#![forbid(unsafe_code)]

mod card;
mod dhcp;
mod interfaces;
mod lease;
mod names;
mod netlink;
pub mod own_network;
mod packet;
mod resolver;
mod router;
mod task;
mod uplink;

pub use lease::{Lease, Route};
pub use names::{interface_for, pin_card};
pub use uplink::{Uplink, UplinkStatus, bring_up};

//! A WireGuard interface and its peers: keys, wg-quick text, the interface itself, and the control socket through which
//! an unprivileged gateway changes peers. It neither decides who may be a peer nor allocates addresses.
//! The interface and the control socket exist on Linux only. Their calls block, so make them from a blocking thread.

#![deny(unsafe_code)]

#[cfg(target_os = "linux")]
mod confine;
#[cfg(feature = "ureq")]
pub mod connector;
#[cfg(target_os = "linux")]
pub mod control;
#[cfg(target_os = "linux")]
mod interface;
mod key;
#[cfg(target_os = "linux")]
mod link;
mod outgoing;
#[cfg(target_os = "linux")]
mod upkeep;
#[cfg(target_os = "linux")]
mod userspace;
pub mod wgquick;

#[cfg(target_os = "linux")]
pub use confine::{confine, unconfine};
#[cfg(target_os = "linux")]
pub use interface::{
    Backend, DownError, Interface, InterfaceStatus, PeerError, PeerStatus, ReadError, UpError,
};
pub use key::{KeyError, PrivateKey, PublicKey, identity};
#[cfg(target_os = "linux")]
pub use link::set_mtu;
pub use outgoing::{away, interface_to, interface_with};
#[cfg(target_os = "linux")]
pub use upkeep::Upkeep;
pub use wgquick::{PeerConfig, WgConfig, WgQuickError};

/// A 1500-byte Ethernet payload less WireGuard's 80 bytes of overhead over IPv6; wg-quick's default.
pub const MTU_BYTES: u32 = 1420;

/// The largest packet that a node sends between providers. Azure fragments above it, and many networks drop fragments.
pub const PATH_BYTES: u32 = 1400;

/// The MTU of a node's mesh interface over an uplink with this MTU. WireGuard adds 60 bytes over IPv4.
pub const fn mtu_over(uplink_bytes: u32) -> u32 {
    (if uplink_bytes < PATH_BYTES { uplink_bytes } else { PATH_BYTES }).saturating_sub(60)
}

/// The network that contains every mesh address.
pub const MESH_NETWORK: ipnet::Ipv4Net = ipnet::Ipv4Net::new_assert(std::net::Ipv4Addr::new(10, 0, 0, 0), 24);

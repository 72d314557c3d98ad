//! Keeps the mesh's addresses off every other interface. Linux answers on any interface for any address that
//! it has, so a neighbour who routes a mesh address through the public one would reach what listens there.

use std::io;

use orama_firewall::confinement;

use crate::MESH_NETWORK;

const _: () = assert!(MESH_NETWORK.prefix_len() == 24);

/// From now on packets to the mesh's network are taken only from `interface` and from this machine itself. Holds for
/// interfaces that appear later, `interface` included; done again, it changes nothing.
pub fn confine(interface: &str) -> io::Result<()> {
    let [network @ .., _] = MESH_NETWORK.addr().octets();
    confinement::apply(interface, network)
}

/// Takes it back: this machine has no mesh any more.
pub fn unconfine(interface: &str) -> io::Result<()> {
    confinement::remove(interface)
}

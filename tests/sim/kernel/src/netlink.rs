//! The two netlink dumps behind `getifaddrs`: a host has `lo`, `eth0` and, while its mesh is up, `wg0`.

use std::net::Ipv4Addr;

use crate::descriptor::Id;
use crate::kernel::Kernel;
use crate::network::MESH_PREFIX;

/// A record whose first two bytes are its length, as attributes are.
fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [&(4 + value.len() as u16).to_le_bytes(), &kind.to_le_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

fn message(kind: u16, sequence: &[u8], body: &[u8]) -> Vec<u8> {
    let (length, flags) = ((16 + body.len() as u32).to_le_bytes(), (libc::NLM_F_MULTI as u16).to_le_bytes());
    [&length[..], &kind.to_le_bytes(), &flags, sequence, &1_u32.to_le_bytes(), body].concat()
}

impl Kernel {
    pub fn answer_netlink(&mut self, id: Id, request: &[u8]) {
        let (Some(kind), Some(sequence)) = (request.get(4), request.get(8..12)) else { return };
        let host = &self.hosts[self.opens[&id].host];
        let mut interfaces = vec![
            ("lo\0", libc::IFF_LOOPBACK, 8, vec![Ipv4Addr::LOCALHOST]),
            ("eth0\0", libc::IFF_BROADCAST, 32, vec![host.address]),
        ];
        interfaces.extend(
            host.mesh.iter().map(|it| ("wg0\0", libc::IFF_POINTOPOINT, MESH_PREFIX, it.addresses.clone())),
        );
        let mut reply = Vec::new();
        for (index, (name, flags, prefix, addresses)) in (1_i32..).zip(interfaces) {
            if u16::from(*kind) == libc::RTM_GETLINK {
                let head = [0, index, flags | libc::IFF_UP | libc::IFF_RUNNING, 0].map(i32::to_le_bytes);
                let body = [head.as_flattened(), &attribute(libc::IFLA_IFNAME, name.as_bytes())].concat();
                reply.extend(message(libc::RTM_NEWLINK, sequence, &body));
                continue;
            }
            for address in addresses {
                let head = [[libc::AF_INET as u8, prefix, 0, 0], index.to_le_bytes()];
                let body = [head.as_flattened(), &attribute(libc::IFA_ADDRESS, &address.octets())].concat();
                reply.extend(message(libc::RTM_NEWADDR, sequence, &body));
            }
        }
        reply.extend(message(libc::NLMSG_DONE as u16, sequence, &[0; 4]));
        self.socket(id).expect("the caller checked its kind").inbox.extend(reply);
    }
}

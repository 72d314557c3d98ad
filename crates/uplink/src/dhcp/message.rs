//! DHCP messages in Ethernet frames (RFC 2131, 2132, 3396 and 3442). Pure. Whole frames, because the kernel delivers
//! no datagram to an address that it does not have yet.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

pub(crate) type Mac = [u8; 6];

pub(crate) const CLIENT_PORT: u16 = 68;
const SERVER_PORT: u16 = 67;
pub(crate) const IPV4: u16 = 0x0800;
pub(crate) const UDP: u8 = 17;
pub(crate) const ETHERNET_BYTES: usize = 14;
const IP_BYTES: usize = 20;
const UDP_BYTES: usize = 8;
/// The fields before the options.
const FIXED_BYTES: usize = 236;
/// Relays may drop a shorter message (RFC 1542, section 2.1).
const MIN_BYTES: usize = 300;
/// What the server may send. It fits every provider's MTU, as fragments are not reassembled.
const REPLY_LIMIT_BYTES: u16 = 1280;
const COOKIE: [u8; 4] = [99, 130, 83, 99];

pub(crate) mod option {
    pub const PAD: u8 = 0;
    pub const MASK: u8 = 1;
    pub const ROUTERS: u8 = 3;
    pub const DNS: u8 = 6;
    pub const MTU: u8 = 26;
    pub const NTP: u8 = 42;
    pub const REQUESTED: u8 = 50;
    pub const LEASE_TIME: u8 = 51;
    pub const OVERLOAD: u8 = 52;
    pub const KIND: u8 = 53;
    pub const SERVER: u8 = 54;
    pub const PARAMETERS: u8 = 55;
    pub const REPLY_LIMIT: u8 = 57;
    pub const RENEWAL_TIME: u8 = 58;
    pub const REBINDING_TIME: u8 = 59;
    pub const ROUTES: u8 = 121;
    /// The number that Microsoft's servers use for [`ROUTES`].
    pub const MICROSOFT_ROUTES: u8 = 249;
    pub const END: u8 = 255;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Discover = 1,
    Offer = 2,
    Request = 3,
    Ack = 5,
    Nak = 6,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Server {
    pub address: Ipv4Addr,
    /// Its own, or that of the router that relayed its reply.
    pub mac: Mac,
}

/// The columns of table 5 of RFC 2131.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    Discover { former: Option<Ipv4Addr> },
    Select { address: Ipv4Addr, server: Ipv4Addr },
    Confirm { address: Ipv4Addr },
    Renew { address: Ipv4Addr, server: Server },
    Rebind { address: Ipv4Addr },
}

impl Question {
    /// Without a client identifier: providers and earlier releases know a machine by its MAC address.
    pub fn frame(self, mac: Mac, xid: u32, seconds: u16) -> Vec<u8> {
        use option::*;
        let (none, all) = (Ipv4Addr::UNSPECIFIED, Server { address: Ipv4Addr::BROADCAST, mac: [0xff; 6] });
        let (kind, own, to, requested, chosen) = match self {
            Self::Discover { former } => (Kind::Discover, none, all, former, None),
            Self::Select { address, server } => (Kind::Request, none, all, Some(address), Some(server)),
            Self::Confirm { address } => (Kind::Request, none, all, Some(address), None),
            Self::Renew { address, server } => (Kind::Request, address, server, None, None),
            Self::Rebind { address } => (Kind::Request, address, all, None, None),
        };
        let mut message = vec![0; FIXED_BYTES];
        // A request, from Ethernet.
        message[..3].copy_from_slice(&[1, 1, 6]);
        message[4..8].copy_from_slice(&xid.to_be_bytes());
        message[8..10].copy_from_slice(&seconds.to_be_bytes());
        message[12..16].copy_from_slice(&own.octets());
        message[28..34].copy_from_slice(&mac);
        message.extend(COOKIE);
        let mut put = |code, value: &[u8]| message.extend([&[code, value.len() as u8], value].concat());
        put(KIND, &[kind as u8]);
        for (code, address) in [(REQUESTED, requested), (SERVER, chosen)] {
            if let Some(address) = address {
                put(code, &address.octets());
            }
        }
        put(REPLY_LIMIT, &REPLY_LIMIT_BYTES.to_be_bytes());
        // RFC 3442 wants the routes before the routers.
        put(PARAMETERS, &[MASK, ROUTES, MICROSOFT_ROUTES, ROUTERS, DNS, MTU, NTP]);
        message.push(END);
        message.resize(message.len().max(MIN_BYTES), PAD);
        frame(mac, own, to, &message)
    }
}

fn frame(mac: Mac, own: Ipv4Addr, to: Server, message: &[u8]) -> Vec<u8> {
    let addresses = [own.octets(), to.address.octets()].concat();
    let length = (UDP_BYTES + message.len()) as u16;
    let mut udp = [CLIENT_PORT, SERVER_PORT, length, 0].map(u16::to_be_bytes).concat();
    udp.extend(message);
    let sum = checksum(&[&addresses[..], &[0, UDP], &length.to_be_bytes(), &udp].concat());
    // Zero would mean that there is none.
    udp[6..8].copy_from_slice(&if sum == 0 { u16::MAX } else { sum }.to_be_bytes());
    let [high, low] = (IP_BYTES as u16 + length).to_be_bytes();
    let mut ip = [&[0x45, 0, high, low, 0, 0, 0, 0, 64, UDP, 0, 0], &addresses[..]].concat();
    let sum = checksum(&ip);
    ip[10..12].copy_from_slice(&sum.to_be_bytes());
    [&to.mac[..], &mac, &IPV4.to_be_bytes(), &ip, &udp].concat()
}

/// RFC 1071.
fn checksum(bytes: &[u8]) -> u16 {
    !bytes.chunks(2).fold(0u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes([word[0], *word.get(1).unwrap_or(&0)]));
        sum + u16::from(carry)
    })
}

/// A server's message. An option with a malformed value counts as absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    pub kind: Kind,
    pub xid: u32,
    pub address: Ipv4Addr,
    pub server: Server,
    pub options: BTreeMap<u8, Vec<u8>>,
}

impl Reply {
    /// `None` for any frame that is not a reply to `mac`. Checksums are not verified: virtual cards leave them unfinished.
    pub fn parse(frame: &[u8], mac: Mac) -> Option<Self> {
        let ip = frame.get(ETHERNET_BYTES..)?;
        let udp = ip.get(4 * usize::from(ip.first()? & 0x0f)..)?;
        let message = udp.get(UDP_BYTES..usize::from(u16::from_be_bytes(array(udp, 4)?)))?;
        let is_reply = ip.get(9) == Some(&UDP)
            && array(udp, 2)? == CLIENT_PORT.to_be_bytes()
            && message.first() == Some(&2)
            && array(message, 28)? == mac
            && array(message, FIXED_BYTES)? == COOKIE;
        if !is_reply {
            return None;
        }
        let mut options = BTreeMap::new();
        read_options(&message[FIXED_BYTES + COOKIE.len()..], &mut options);
        let overload = options.get(&option::OVERLOAD).and_then(|value| value.first().copied()).unwrap_or(0);
        // The fields for a boot file and a server name.
        for (bit, field) in [(1, 108..FIXED_BYTES), (2, 44..108)] {
            if overload & bit != 0 {
                read_options(&message[field], &mut options);
            }
        }
        let code = *options.get(&option::KIND)?.first()?;
        let server = options.get(&option::SERVER).and_then(|value| array::<4>(value, 0)).or(array(ip, 12))?;
        Some(Self {
            kind: [Kind::Offer, Kind::Ack, Kind::Nak].into_iter().find(|kind| *kind as u8 == code)?,
            xid: u32::from_be_bytes(array(message, 4)?),
            address: array::<4>(message, 16)?.into(),
            server: Server { address: server.into(), mac: array(frame, 6)? },
            options,
        })
    }

    pub fn addresses(&self, code: u8) -> impl Iterator<Item = Ipv4Addr> {
        let value = self.options.get(&code).map_or(&[][..], Vec::as_slice);
        value.as_chunks::<4>().0.iter().map(|octets| Ipv4Addr::from(*octets))
    }

    pub fn seconds(&self, code: u8) -> Option<u32> {
        array(self.options.get(&code)?, 0).map(u32::from_be_bytes)
    }

    pub fn mtu(&self) -> Option<u16> {
        array(self.options.get(&option::MTU)?, 0).map(u16::from_be_bytes)
    }

    /// Classless static routes: destination and router.
    pub fn routes(&self) -> Option<Vec<(Ipv4Net, Ipv4Addr)>> {
        let value = self.options.get(&option::ROUTES).or(self.options.get(&option::MICROSOFT_ROUTES))?;
        let (mut rest, mut routes) = (value.as_slice(), Vec::new());
        while let Some((&prefix, tail)) = rest.split_first() {
            let (significant, tail) = tail.split_at_checked(usize::from(prefix).div_ceil(8))?;
            let mut destination = [0; 4];
            destination.get_mut(..significant.len())?.copy_from_slice(significant);
            let (router, tail) = tail.split_first_chunk::<4>()?;
            routes.push((Ipv4Net::new(destination.into(), prefix).ok()?.trunc(), Ipv4Addr::from(*router)));
            rest = tail;
        }
        (!routes.is_empty()).then_some(routes)
    }
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

/// Joins the parts of a repeated option, and stops at one that is cut off.
fn read_options(mut rest: &[u8], options: &mut BTreeMap<u8, Vec<u8>>) {
    loop {
        rest = match rest {
            [option::PAD, tail @ ..] => tail,
            [code, length, tail @ ..] if *code != option::END && usize::from(*length) <= tail.len() => {
                let (value, tail) = tail.split_at(usize::from(*length));
                options.entry(*code).or_default().extend(value);
                tail
            }
            _ => return,
        };
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    const MAC: Mac = [2, 0, 0, 0, 0, 7];
    pub const SERVER: Server = Server { address: Ipv4Addr::new(192, 0, 2, 1), mac: [2, 0, 0, 0, 0, 1] };
    pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 7);

    pub fn reply(kind: Kind, options: &[(u8, &[u8])]) -> Reply {
        let options = options.iter().map(|(code, value)| (*code, value.to_vec())).collect();
        Reply { kind, xid: 0, address: ADDRESS, server: SERVER, options }
    }

    /// An acknowledgement with these bytes as its options and in its field for a boot file.
    fn from_server(options: &[u8], file: &[u8]) -> Vec<u8> {
        let mut message = vec![0; FIXED_BYTES];
        message[0] = 2;
        message[16..20].copy_from_slice(&ADDRESS.octets());
        message[28..34].copy_from_slice(&MAC);
        message[108..108 + file.len()].copy_from_slice(file);
        message.extend([&COOKIE[..], &[option::KIND, 1, 5], options].concat());
        let mut frame = frame(SERVER.mac, SERVER.address, Server { address: ADDRESS, mac: MAC }, &message);
        frame[ETHERNET_BYTES + IP_BYTES..][..4].copy_from_slice(&[0, 67, 0, 68]);
        frame
    }

    #[test]
    fn options_may_be_padded_split_and_overloaded() {
        let frame = from_server(&[0, 0, 52, 1, 1, 6, 2, 9, 9, 255, 3, 4, 1, 1, 1, 1], &[6, 2, 9, 10, 26, 9]);
        let reply = Reply::parse(&frame, MAC).unwrap();
        assert_eq!((reply.kind, reply.address, reply.server), (Kind::Ack, ADDRESS, SERVER));
        assert_eq!(reply.addresses(option::DNS).collect::<Vec<_>>(), [Ipv4Addr::new(9, 9, 9, 10)]);
        assert_eq!(reply.addresses(option::ROUTERS).count(), 0, "it stands after the end");
        assert_eq!(Reply::parse(&frame, SERVER.mac), None, "it is another machine's");
    }

    #[test]
    fn a_malformed_option_hides_no_later_one() {
        // A host name that is not UTF-8 and an MTU of one byte come before an infinite lease time.
        let frame = from_server(&[12, 1, 0xff, 26, 1, 5, 51, 4, 0xff, 0xff, 0xff, 0xff], &[]);
        let reply = Reply::parse(&frame, MAC).unwrap();
        assert_eq!((reply.mtu(), reply.seconds(option::LEASE_TIME)), (None, Some(u32::MAX)));
    }

    #[test]
    fn no_damage_to_a_frame_causes_a_panic() {
        let frame = from_server(&[52, 1, 3, 121, 8, 24, 198, 51, 100, 192, 0, 2, 1, 51, 4, 0, 0, 1, 0], &[]);
        let mut parsed = 0;
        for at in 0..frame.len() {
            assert_eq!(Reply::parse(&frame[..at], MAC), None);
            for byte in [0, 1, 3, 33, 0x4f, 0xff] {
                let mut damaged = frame.clone();
                damaged[at] = byte;
                if let Some(reply) = Reply::parse(&damaged, MAC) {
                    parsed += 1;
                    assert!(crate::Lease::from_dhcp("eth0", &reply).routes.len() <= 1);
                }
            }
        }
        assert!(parsed > frame.len());
    }

    #[test]
    fn only_a_renewal_is_unicast_and_only_a_bound_client_names_its_address_as_its_own() {
        let (address, none, all) = (ADDRESS, [0; 4], [0xff; 4]);
        for (question, own, to, options) in [
            (Question::Discover { former: None }, none, all, vec![53, 55, 57]),
            (Question::Select { address, server: SERVER.address }, none, all, vec![50, 53, 54, 55, 57]),
            (Question::Confirm { address }, none, all, vec![50, 53, 55, 57]),
            (Question::Renew { address, server: SERVER }, address.octets(), [192, 0, 2, 1], vec![53, 55, 57]),
            (Question::Rebind { address }, address.octets(), all, vec![53, 55, 57]),
        ] {
            let frame = question.frame(MAC, 1, 0);
            let (ip, udp) = frame[ETHERNET_BYTES..].split_at(IP_BYTES);
            let (message, mut sent) = (&udp[UDP_BYTES..], BTreeMap::new());
            read_options(&message[FIXED_BYTES + COOKIE.len()..], &mut sent);
            assert_eq!((array(message, 12), array(ip, 16)), (Some(own), Some(to)), "{question:?}");
            assert_eq!(sent.into_keys().collect::<Vec<_>>(), options, "{question:?}");
            assert_eq!((checksum(ip), message.len()), (0, MIN_BYTES));
        }
    }
}

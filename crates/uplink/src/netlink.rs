//! Talks rtnetlink: lists and watches interfaces, sets links up, replaces addresses and routes. Decides nothing.

use std::net::Ipv4Addr;

use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use ipnet::Ipv4Net;
use rtnetlink::packet_route::link::{LinkAttribute, LinkFlags, LinkInfo, LinkLayerType, LinkMessage};
use rtnetlink::packet_route::route::{RouteMessage, RouteScope};
use rtnetlink::proto::NetlinkProtoError;
use rtnetlink::{Handle, LinkUnspec, MulticastGroup, RouteMessageBuilder};

use crate::interfaces::Interface;
use crate::lease::{Lease, Route};

const LIST_TRIES: u32 = 20;

/// What could not be done to the kernel's network state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NetlinkError {
    #[error("cannot open a netlink socket")]
    Socket(#[source] std::io::Error),
    #[error("cannot list interfaces")]
    List(#[source] rtnetlink::Error),
    #[error("cannot set {interface} up")]
    Up { interface: String, source: rtnetlink::Error },
    #[error("cannot set the MTU of {interface} to {mtu}")]
    Mtu { interface: String, mtu: u16, source: rtnetlink::Error },
    #[error("cannot put {address} on {interface}")]
    Address { interface: String, address: Ipv4Net, source: rtnetlink::Error },
    #[error("cannot add the route to {destination} on {interface}")]
    Route { interface: String, destination: Ipv4Net, source: rtnetlink::Error },
}

/// The kernel's notices that an interface came, went or changed.
pub(crate) struct LinkChanges(BoxStream<'static, ()>);

impl LinkChanges {
    /// On a socket of its own, where a notice cannot be taken for the reply to a request.
    pub fn open() -> Result<Self, NetlinkError> {
        let (connection, _, notices) =
            rtnetlink::new_multicast_connection(&[MulticastGroup::Link]).map_err(NetlinkError::Socket)?;
        tokio::spawn(connection);
        Ok(Self(notices.map(drop).fuse().boxed()))
    }

    /// Waits for one and takes all that have come. False if the socket is broken.
    pub async fn next(&mut self) -> bool {
        let is_open = self.0.next().await.is_some();
        while let Some(Some(())) = self.0.next().now_or_never() {}
        is_open
    }
}

pub(crate) struct Netlink(Handle);

impl Netlink {
    /// Opens a socket in the caller's network namespace and serves it from a task on the caller's runtime.
    pub fn open() -> Result<Self, NetlinkError> {
        let (connection, handle, _) = rtnetlink::new_connection().map_err(NetlinkError::Socket)?;
        tokio::spawn(connection);
        Ok(Self(handle))
    }

    /// The kernel marks a list as incomplete if an interface came or went meanwhile, as when a service starts. Each try has
    /// its own socket, because one that is still receiving a list refuses to begin another.
    pub async fn interfaces() -> Result<Vec<Interface>, NetlinkError> {
        let mut tries = 1..LIST_TRIES;
        loop {
            let links = Self::open()?.0.link().dump().execute();
            let links = links.filter(|link| std::future::ready(!is_malformed(link)));
            match links.map_ok(|message| describe(&message)).try_collect().await {
                Err(rtnetlink::Error::IncompleteDump) if tries.next().is_some() => {}
                listed => return listed.map_err(NetlinkError::List),
            }
        }
    }

    pub async fn set_up(&self, interface: &Interface) -> Result<(), NetlinkError> {
        let message = LinkUnspec::new_with_ifindex(interface.index).up().build();
        let request = self.0.link().set(message).execute();
        request.await.map_err(|source| NetlinkError::Up { interface: interface.name.clone(), source })
    }

    pub async fn set_mtu(&self, interface: &Interface, mtu: u16) -> Result<(), NetlinkError> {
        let message = LinkUnspec::new_with_ifindex(interface.index).mtu(mtu.into()).build();
        let request = self.0.link().set(message).execute();
        request.await.map_err(|source| NetlinkError::Mtu { interface: interface.name.clone(), mtu, source })
    }

    /// Puts a lease on its interface, where it may be already. Only the address and the default route are essential.
    pub async fn put(&self, index: u32, lease: &Lease) -> Result<(), NetlinkError> {
        let (interface, address) = (|| lease.interface.clone(), lease.address);
        let request =
            self.0.address().replace_ip(index, address.addr().into(), address.prefix_len()).execute();
        request.await.map_err(|source| NetlinkError::Address { interface: interface(), address, source })?;
        for route in &lease.routes {
            if let Err(source) = self.0.route().replace(message(index, route)).execute().await {
                let error =
                    NetlinkError::Route { interface: interface(), destination: route.destination, source };
                if route.is_default() {
                    return Err(error);
                }
                tracing::warn!("{}", orama_failure::chain(&error));
            }
        }
        Ok(())
    }

    /// Takes away what `old` has and `new` has not. Do this first: with an address, the kernel removes every later one
    /// of the same subnet. Best effort, as these may have gone with their interface already.
    pub async fn take_away(&self, index: u32, old: &Lease, new: Option<&Lease>) {
        let kept = new.map_or(&[][..], |new| &new.routes);
        for route in old.routes.iter().rev() {
            if kept.iter().all(|kept| kept.destination != route.destination)
                && let Err(error) = self.0.route().del(message(index, route)).execute().await
            {
                tracing::debug!(destination = %route.destination, %error, "old route was not there");
            }
        }
        if new.is_none_or(|new| new.address != old.address) {
            let request = self.0.address().del_ip(index, old.address.addr().into(), old.address.prefix_len());
            if let Err(error) = request.execute().await {
                tracing::debug!(address = %old.address, %error, "old address was not there");
            }
        }
    }
}

/// One interface that cannot be decoded must not keep the node off the others.
fn is_malformed(link: &Result<LinkMessage, rtnetlink::Error>) -> bool {
    let Err(rtnetlink::Error::NetlinkProtoError(NetlinkProtoError::MalformedMessage { error, .. })) = link
    else {
        return false;
    };
    tracing::warn!(%error, "ignoring an interface whose description cannot be decoded");
    true
}

fn describe(message: &LinkMessage) -> Interface {
    let mut interface = Interface {
        index: message.header.index,
        ethernet: message.header.link_layer_type == LinkLayerType::Ether,
        is_up: message.header.flags.contains(LinkFlags::Up),
        ..Interface::default()
    };
    for attribute in &message.attributes {
        match attribute {
            LinkAttribute::IfName(name) => interface.name.clone_from(name),
            LinkAttribute::Address(mac) => interface.mac = mac.as_slice().try_into().unwrap_or_default(),
            LinkAttribute::Mtu(mtu) => interface.mtu = u16::try_from(*mtu).unwrap_or(u16::MAX),
            LinkAttribute::Carrier(carrier) => interface.has_link = interface.is_up && *carrier,
            LinkAttribute::CarrierChanges(count) => interface.link_changes = *count,
            // Only drivers of software interfaces register a kind. The same question put to /sys/class/net would be
            // answered for the namespace that mounted it, not for ours.
            LinkAttribute::LinkInfo(info) => {
                interface.is_virtual |= info.iter().any(|info| matches!(info, LinkInfo::Kind(_)));
            }
            _ => {}
        }
    }
    interface
}

fn message(index: u32, route: &Route) -> RouteMessage {
    let destination = route.destination.trunc();
    let mut builder = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(destination.addr(), destination.prefix_len())
        .output_interface(index);
    builder = match route.via {
        Some(gateway) => builder.gateway(gateway),
        None => builder.scope(RouteScope::Link),
    };
    if route.on_link { builder.onlink().build() } else { builder.build() }
}

//! The network namespace of one service, and its veth pair to the node. `orama_firewall::networks` has the addresses, and
//! decides what passes. Both calls block.

use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd as _, OwnedFd};

use futures_util::TryStreamExt as _;
use nix::sched::{CloneFlags, unshare};
use orama_firewall::networks::{GATEWAY, GROUP, Side, instance_address, interface};
use rtnetlink::packet_route::link::{InfoData, InfoVeth};
use rtnetlink::packet_route::route::RouteScope;
use rtnetlink::{AddressMessageBuilder, Handle, LinkUnspec, LinkVeth, RouteMessageBuilder};

const INSIDE: &str = "eth0";
const LOOPBACK: u32 = 1;

/// Makes the node a router for these networks. Call it only once the packet filter has their rules.
pub fn prepare_node() -> io::Result<()> {
    on_own_thread(async || {
        let (node, block) = (connect()?, Ipv4Addr::new(GATEWAY.octets()[0], 0, 0, 0));
        node.address().replace_ip(LOOPBACK, GATEWAY.into(), 32).execute().await.map_err(io::Error::other)?;
        // A client needs a route to a name before NAT replaces it. The packet filter refuses what stays on this route.
        let route = RouteMessageBuilder::<Ipv4Addr>::new_static()
            .destination_prefix(block, 13)
            .output_interface(LOOPBACK);
        let route = route.scope(RouteScope::Link).pref_source(GATEWAY).build();
        node.route().replace(route).execute().await.map_err(io::Error::other)?;
        // NAT has few ports for each destination, and a closed connection would keep one for two minutes.
        fs::write("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_time_wait", "10")?;
        // Otherwise any stray segment would take an entry of the table.
        fs::write("/proc/sys/net/netfilter/nf_conntrack_tcp_loose", "0")?;
        fs::write("/proc/sys/net/ipv4/ip_forward", "1")
    })
}

/// Returns a new namespace for the service with this uid. It ends with its last descriptor, process and socket, and the
/// veth pair with it.
pub fn create(uid: u32, side: Side, mtu: u32) -> io::Result<OwnedFd> {
    on_own_thread(async || {
        let (node, name, address) = (connect()?, interface(uid, side), instance_address(uid, side));
        // The kernel may still be dismantling the last one, so either step may find nothing.
        if let Ok(old) = index_of(&node, &name).await {
            let _best_effort = node.link().del_ifindex(old).execute().await;
        }
        unshare(CloneFlags::CLONE_NEWNET)?;
        // Landlock's port lists hold for neither, and each namespace has its own settings. A kernel may lack MPTCP.
        for setting in ["/proc/sys/net/ipv4/tcp_fastopen", "/proc/sys/net/mptcp/enabled"] {
            if fs::exists(setting)? {
                fs::write(setting, "0")?;
            }
        }
        let (namespace, inside) = (File::open("/proc/thread-self/ns/net")?, connect()?);
        let link = async {
            let peer = LinkUnspec::new_with_name(INSIDE).mtu(mtu).setns_by_fd(namespace.as_raw_fd()).build();
            let pair = LinkVeth::new(&name, INSIDE).set_info_data(InfoData::Veth(vec![InfoVeth::Peer(peer)]));
            node.link().add(pair.mtu(mtu).link_group(GROUP).build()).execute().await?;
            set_up(&inside, LOOPBACK).await?;
            configure(&node, &name, [GATEWAY, address]).await?;
            configure(&inside, INSIDE, [address, GATEWAY]).await?;
            inside
                .route()
                .add(RouteMessageBuilder::<Ipv4Addr>::new_static().gateway(GATEWAY).build())
                .execute()
                .await
        };
        link.await.map(|()| namespace.into()).map_err(io::Error::other)
    })
}

async fn configure(handle: &Handle, name: &str, [own, peer]: [Ipv4Addr; 2]) -> Result<(), rtnetlink::Error> {
    let index = index_of(handle, name).await?;
    let address = AddressMessageBuilder::<Ipv4Addr>::new().ifindex(index).address(own, 32).peer(peer);
    handle.address().add(address.build()).execute().await?;
    set_up(handle, index).await
}

async fn set_up(handle: &Handle, index: u32) -> Result<(), rtnetlink::Error> {
    handle.link().set(LinkUnspec::new_with_ifindex(index).up().build()).execute().await
}

async fn index_of(handle: &Handle, name: &str) -> Result<u32, rtnetlink::Error> {
    let found = handle.link().dump().match_name(name).execute().try_next().await?;
    found.map(|link| link.header.index).ok_or(rtnetlink::Error::RequestFailed)
}

/// The socket stays in the namespace that the thread is in now.
fn connect() -> io::Result<Handle> {
    let (connection, handle, _) = rtnetlink::new_connection()?;
    tokio::spawn(connection);
    Ok(handle)
}

/// The thread may leave the node's namespace, and the caller may be inside a runtime.
fn on_own_thread<T: Send>(work: impl AsyncFnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    let run = || tokio::runtime::Builder::new_current_thread().enable_io().build()?.block_on(work());
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("network".into()).spawn_scoped(scope, run)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("a thread panicked")))
    })
}

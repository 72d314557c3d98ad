use orama_protocol::peers::Peer;

use super::*;

#[test]
fn only_peers_that_are_heard_where_the_callers_list_has_them_are_left_out() {
    let (listed, elsewhere) = ("192.0.2.1:51820", "198.51.100.1:51820");
    let peers = ["usual", "translated", "silent", "never", "moved"].map(|key| Peer {
        node_id: key.into(),
        wg_ip: String::new(),
        public_key: key.into(),
        endpoint: Some(listed.into()),
        guardian: true,
        leaving: false,
        node: true,
        admission: None,
    });
    let accepted = Accepted::of(&PeerList { peers: peers.into(), ..PeerList::default() });
    let (own, last) = (accepted.digest.clone(), LastList(Mutex::new(Arc::new(accepted))));
    let all = [
        ("usual", listed, Some(179)),
        ("translated", "192.0.2.1:40000", Some(1)),
        ("silent", listed, Some(180)),
        ("never", listed, None),
        ("moved", elsewhere, Some(1)),
        ("unlisted", listed, Some(1)),
    ];
    let shown = |last: &LastList, digest: &str| {
        let mut peers = Vec::from(all.map(|(key, endpoint, last_handshake_seconds)| WireguardPeerStatus {
            public_key: key.into(),
            endpoint: Some(endpoint.into()),
            allowed_ips: Vec::new(),
            last_handshake_seconds,
            rx_bytes: 0,
            tx_bytes: 0,
        }));
        last.retain_unusual(digest, &mut peers);
        Vec::from_iter(peers.into_iter().map(|peer| peer.public_key))
    };
    assert_eq!(shown(&last, &own), ["silent", "never", "moved", "unlisted"]);
    assert_eq!(shown(&last, &digest("another list")).len(), all.len());
    assert_eq!(shown(&LastList::default(), "").len(), all.len(), "after a reboot");
}

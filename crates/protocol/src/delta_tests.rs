use serde_json::json;

use super::*;
use crate::peers::{Dismissal, Peer, PeerList};

fn list(peers: impl Iterator<Item = u8>, revision: u64) -> String {
    let peer = |last: u8| Peer {
        node_id: format!("node-10.0.0.{last}"),
        wg_ip: format!("10.0.0.{last}"),
        public_key: format!("key {last}"),
        endpoint: Some(format!("[2001:db8::{last}]:51820")),
        guardian: true,
        leaving: false,
        node: true,
        admission: Some(digest(&last.to_string())),
    };
    let peers: Vec<Peer> = peers.map(peer).collect();
    let dismissal = |number: u8| Dismissal {
        node_id: format!("node-{number}"),
        public_key: "größe".into(),
        signature: digest("signature"),
    };
    let (dismissals, gone) = ((0..100).map(dismissal).collect(), vec!["node-1".into(); 100]);
    serde_json::to_string(&PeerList { revision, peers, dismissals, gone, ..PeerList::default() }).unwrap()
}

/// The length of the delta on the wire, after checking that it rebuilds the text.
fn length(earlier: &str, text: &str) -> usize {
    let sent = serde_json::to_string(&Outline::of(earlier).delta(text)).unwrap();
    assert!(serde_json::from_str::<PeerList>(&sent).is_err(), "a delta must not pass for a whole list");
    assert_eq!(serde_json::from_str::<Delta>(&sent).unwrap().apply(earlier).as_deref(), Some(text));
    sent.len()
}

#[test]
fn a_change_of_one_peer_has_the_same_length_in_any_cluster() {
    for last in [10, 250] {
        let all = list(1..=last, 7);
        for missing in [1, 5, last] {
            let others = list((1..=last).filter(|peer| *peer != missing), 8);
            assert!(length(&others, &all) < 800 && length(&all, &others) < 400, "{missing} of {last}");
        }
        assert!(length(&all, &all) < 120);
    }
}

#[test]
fn any_text_is_rebuilt_from_any_other() {
    let texts = ["", "{", "{{{]]", "]{a{a{b", "ä{ö]"];
    for (earlier, text) in texts.iter().flat_map(|earlier| texts.map(|text| (earlier, text))) {
        length(earlier, text);
    }
}

#[test]
fn a_delta_for_another_text_or_beyond_the_limit_is_rejected() {
    let delta = Outline::of(&list(1..9, 1)).delta(&list(1..10, 2));
    assert_eq!((delta.apply(&list(2..10, 1)), delta.apply("")), (None, None));
    let earlier = "x".repeat(BODY_LIMIT_BYTES / 2);
    let copied = |times: usize, range: [usize; 2]| {
        let delta = json!({ "digest": digest(&earlier.repeat(times)), "parts": vec![json!({ "copy": range }); times] });
        serde_json::from_value::<Delta>(delta).unwrap().apply(&earlier).is_some()
    };
    assert!(copied(2, [0, 1]));
    assert!(!copied(3, [0, 1]) && !copied(1, [1, 0]) && !copied(1, [0, usize::MAX]));
}

use orama_mesh::MESH_NETWORK;
use orama_protocol::Redacted;
use orama_protocol::enroll::ConfigPeer;

use super::*;

fn config(guardians: usize) -> NodeConfig {
    let host = PrivateKey::generate().public();
    let ips: Vec<String> = (1..=guardians).map(|index| format!("10.0.0.{}/32", 10 + index)).collect();
    NodeConfig {
        common_data: false,
        successions: None,
        admission: None,
        node_id: "node-10.0.0.4".into(),
        wireguard_config: format!(
            "[Interface]\nAddress = 10.0.0.4/24\nListenPort = 51820\n\n[Peer]\nPublicKey = {host}\n\
             Endpoint = 192.0.2.1:51820\nAllowedIPs = 10.0.0.1/32, {}\nPersistentKeepalive = 25\n",
            ips.join(", ")
        ),
        cluster_secret: Redacted::new("secret".into()),
        owner_public_key: None,
        peers: (1..=guardians)
            .map(|index| ConfigPeer {
                wg_ip: format!("10.0.0.{}", 10 + index),
                node_id: format!("node-10.0.0.{}", 10 + index),
                guardian: true,
                admission: None,
            })
            .collect(),
    }
}

fn own(key: &PrivateKey, port: u16) -> Own<'_> {
    Own { key, port, overlay: MESH_NETWORK, owner: Some(wallet(7).address()) }
}

fn wallet(number: u8) -> PublicKey {
    orama_wallet::SecretKey::from_bytes(&[number; 32]).unwrap().public_key()
}

fn guardians(checked: &Checked) -> &[Guardian] {
    match &checked.keeper {
        Keeper::Guardians(guardians) => guardians,
        Keeper::Wallet(_) => &[],
    }
}

#[test]
fn the_owners_wallet_keeps_the_key_while_there_are_too_few_guardians_and_nobody_elses_does() {
    let with = |number: u8| {
        let mut config = config(2);
        config.owner_public_key = Some(wallet(number).to_string());
        config
    };
    let key = PrivateKey::generate();
    let checked = check(&with(7), own(&key, 1)).unwrap_or_else(|error| panic!("{error}"));
    assert!(matches!(checked.keeper, Keeper::Wallet(owner) if owner == wallet(7)));
    let refused = |config: &NodeConfig, owner| {
        let Err(error) = check(config, Own { owner, ..own(&key, 1) }) else { panic!("accepted") };
        crate::describe(&error)
    };
    let named = Some(wallet(7).address());
    assert!(refused(&with(8), named).contains("names the owner 0x"), "{}", refused(&with(8), named));
    assert!(refused(&with(7), None).contains("names no owner"));
    let mut nonsense = with(7);
    nonsense.owner_public_key = Some("04".into());
    assert!(refused(&nonsense, named).contains("owner_public_key"));
    assert!(refused(&config(2), named).contains("2 guardians"));
    // With enough guardians, the key is split among them and not sealed to the wallet.
    let mut enough = config(3);
    enough.owner_public_key = Some(wallet(7).to_string());
    let checked = check(&enough, own(&key, 1)).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(guardians(&checked).len(), 3);
}

fn refuse(change: impl FnOnce(&mut NodeConfig), expect: &str) {
    let mut config = config(5);
    change(&mut config);
    match check(&config, own(&PrivateKey::generate(), 51820)) {
        Ok(_) => panic!("accepted, expected: {expect}"),
        Err(error) => {
            let text = crate::describe(&error);
            assert!(text.contains(expect), "`{text}` does not say `{expect}`");
        }
    }
}

#[test]
fn a_good_configuration_keeps_the_nodes_own_key() {
    let key = PrivateKey::generate();
    let checked = check(&config(5), own(&key, 1)).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(guardians(&checked).len(), 5);
    assert_eq!(checked.wireguard.private_key.unwrap().public(), key.public());
    assert_eq!(checked.wireguard.listen_port, Some(51820));
    assert_eq!(checked.address.to_string(), "10.0.0.4/24");
}

#[test]
fn every_fault_is_refused_by_name() {
    refuse(|config| config.node_id = "node-10.0.0.5".into(), "it must be `node-10.0.0.4`");
    refuse(|config| config.node_id = "node-10.0.0.4\u{1b}[2J".into(), "it must be `node-10.0.0.4`");
    refuse(|config| config.peers.truncate(2), "peers names 2 guardians");
    refuse(|config| config.peers[1].wg_ip = "10.0.0.11".into(), "peers[1]: 10.0.0.11 is named twice");
    refuse(|config| config.peers[1].node_id = "node-10.0.0.11".into(), "is named twice");
    refuse(|config| config.peers[2].wg_ip = "10.0.0.4".into(), "peers[2] is this node itself");
    refuse(|config| config.peers[2].wg_ip = "10.0.0.99".into(), "10.0.0.99 is not reached through any");
    refuse(|config| config.peers[0].wg_ip = "::1".into(), "peers[0].wg_ip `::1` is not an IPv4");
    refuse(|config| config.peers[0].node_id = "a b".into(), "peers[0].node_id `a b`");
    refuse(|config| config.cluster_secret = Redacted::new(String::new()), "cluster_secret has 0 bytes");
    refuse(|config| config.cluster_secret = Redacted::new("x".repeat(4097)), "cluster_secret has 4097");
    let wireguard = |from: &'static str, to: &'static str| {
        move |config: &mut NodeConfig| config.wireguard_config = config.wireguard_config.replace(from, to)
    };
    refuse(wireguard("Address = 10.0.0.4/24", "Address = 192.168.0.4/24"), "not inside the mesh 10.0.0.0/24");
    refuse(wireguard("Address = 10.0.0.4/24", "Address = 10.0.0.4/8"), "not inside the mesh");
    refuse(wireguard("Address = 10.0.0.4/24\n", ""), "names 0 addresses");
    refuse(wireguard("10.0.0.1/32", "10.0.0.4/32"), "claims this node's own address 10.0.0.4");
    refuse(wireguard("[Interface]", "[Interface]\nPostUp = reboot"), "wireguard_config");
    refuse(|config| config.wireguard_config = "[Interface]\nAddress = 10.0.0.4/24\n".into(), "names no peer");
    refuse(|config| config.wireguard_config = "x".repeat(300 * 1024), "wireguard_config");
}

#[test]
fn the_given_key_is_used_and_must_not_be_a_peers() {
    let given = PrivateKey::generate();
    let mut config = config(3);
    let line = format!("[Interface]\nPrivateKey = {}", given.to_base64().as_str());
    config.wireguard_config = config.wireguard_config.replace("[Interface]", &line);
    let checked = check(&config, own(&PrivateKey::generate(), 1)).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(checked.wireguard.private_key.unwrap().public(), given.public());
    config.wireguard_config +=
        &format!("\n[Peer]\nPublicKey = {}\nAllowedIPs = 10.0.0.77/32\n", given.public());
    assert!(matches!(check(&config, own(&PrivateKey::generate(), 1)), Err(ConfigProblem::OwnKey)));
}

#[test]
fn a_node_that_its_owner_admits_takes_no_peer_that_he_did_not() {
    let wallet = orama_wallet::SecretKey::from_bytes(&[7; 32]).unwrap();
    let (key, others) =
        (PrivateKey::generate(), [11, 12].map(|last| (last, PrivateKey::generate().public())));
    let cluster = others[0].1.to_string();
    let word = |last: u8, key: &orama_mesh::PublicKey| {
        let node = format!("node-10.0.0.{last}").parse().unwrap();
        let [wireguard, cluster] = [key.to_string(), cluster.clone()].map(|text| text.parse().unwrap());
        wallet.sign(&orama_wallet::statement::Admission { node, wireguard, cluster }.to_string()).to_string()
    };
    let mut config = config(2);
    config.owner_public_key = Some(wallet.public_key().to_string());
    config.wireguard_config = "[Interface]\nAddress = 10.0.0.4/24\n".into();
    for ((last, other), peer) in others.iter().zip(&mut config.peers) {
        config.wireguard_config += &format!("\n[Peer]\nPublicKey = {other}\nAllowedIPs = 10.0.0.{last}/32\n");
        peer.admission = Some(word(*last, other));
    }
    let admission = Admission { cluster: cluster.clone(), signature: word(4, &key.public()) };
    config.admission = Some(admission.clone());
    let checked = check(&config, own(&key, 1)).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(checked.cluster, Some(cluster.clone()));

    let refused = |change: &dyn Fn(&mut NodeConfig), expect: &str| {
        let mut changed = config.clone();
        change(&mut changed);
        let Err(error) = check(&changed, own(&key, 1)) else { panic!("accepted, expected: {expect}") };
        assert!(error.to_string().contains(expect), "{error}");
    };
    let another = Admission { signature: word(5, &key.public()), ..admission };
    refused(&|config| config.admission = Some(another.clone()), "did not admit it as node-10.0.0.4");
    refused(&|config| config.peers[1].admission = None, "did not admit the peer at 10.0.0.12/32");
    refused(&|config| drop(config.peers.pop()), "did not admit the peer at 10.0.0.12/32");
    let wider = |config: &mut NodeConfig| {
        config.wireguard_config =
            config.wireguard_config.replace("10.0.0.12/32", "10.0.0.12/32, 10.0.0.64/26");
    };
    refused(&wider, "did not admit the peer at 10.0.0.64/26");

    // The image's wallet has been replaced since it admitted the peers.
    let successor = orama_wallet::SecretKey::from_bytes(&[8; 32]).unwrap();
    let text = |last: u8, key: &orama_mesh::PublicKey| {
        let [wireguard, cluster] = [key.to_string(), cluster.clone()].map(|text| text.parse().unwrap());
        orama_wallet::statement::Admission {
            node: format!("node-10.0.0.{last}").parse().unwrap(),
            wireguard,
            cluster,
        }
        .to_string()
    };
    let (kept, seal_to) = (others.each_ref().map(|(last, key)| text(*last, key)), successor.public_key());
    let successions = |cluster: &str| {
        let holders = vec![orama_wallet::owner::Holder { wallet: seal_to.address(), seal_to }];
        let founder = Owner::from(wallet.public_key().address());
        let next = orama_wallet::owner::Succession::new(
            (&founder, cluster),
            (1, holders),
            kept.iter().map(String::as_str),
        )
        .unwrap();
        let owner = next.signed(&[wallet.sign(&next.text()), successor.sign(&next.text())]).unwrap();
        owner.successions().map(str::to_owned)
    };
    refused(&|config| config.successions = successions(&cluster), "did not admit it as node-10.0.0.4");
    refused(&|config| config.successions = successions(&key.public().to_string()), "another cluster");
    let signature = successor.sign(&text(4, &key.public())).to_string();
    let admission = Some(Admission { cluster: cluster.clone(), signature });
    let followed = NodeConfig { admission, successions: successions(&cluster), ..config.clone() };
    let checked = check(&followed, own(&key, 1)).unwrap_or_else(|error| panic!("{error}"));
    assert!(matches!(checked.keeper, Keeper::Wallet(key) if key == seal_to));

    let credentials =
        orama_config::grant::Credentials::for_worker("secret", &config.node_id, &BTreeSet::new());
    let credentials = credentials.unwrap().to_text();
    refused(&|config| config.cluster_secret = credentials.clone(), "not what a control-plane node gets");
    let of_worker = Admission { cluster, signature: "Ag".repeat(8) };
    refused(&|config| config.admission = Some(of_worker.clone()), "not what a worker node gets");
}

//! Enrollment, unlock and archives with a wallet that signs and cannot decrypt. Node and gateway are played.

use std::sync::{Arc, Mutex};

use orama_mesh::PrivateKey;
use orama_protocol::backup::{BACKUP_PATH, DUMP_FILE};
use orama_protocol::genesis::GenesisRequest;
use orama_wallet::keystore::Cost;
use orama_wallet::sealing::{PassphraseKey, Recipient, named_in};
use orama_wallet::{SecretKey, archive};

use crate::recovery::{INVITE, VOLUME, agent, answer, copy, gateway, node_address, owner, page, there};
use crate::support::{FakeGateway, Orama, Ran, error, fake_rw, ok};

const PASSPHRASE: &str = "correct horse battery staple";

fn machine(mood: &str) -> Orama {
    Orama::new().variable("FAKE_RW", mood)
}

/// With the passphrase on stdin.
fn run(orama: &Orama, line: &str, passphrase: &str) -> Ran {
    let words: Vec<&str> = line.split(' ').chain(["--rw", fake_rw(), "--passphrase-file", "-"]).collect();
    orama.run(&words, passphrase)
}

fn enroll(orama: &Orama, node: &PrivateKey, gateway: &FakeGateway, passphrase: &str) -> Ran {
    let (port, url) = (page(node, &owner()).address.port(), gateway.url());
    let line = format!(
        "node enroll --node-ip 127.0.0.1 --node-port {port} --gateway {url} --token {INVITE} --no-wait --recovery kept.toml"
    );
    run(orama, &line, passphrase)
}

/// Puts a key of the owner, quick to open, on this machine.
fn plant(orama: &Orama) -> PassphraseKey {
    let (secret, address) = (SecretKey::from_bytes(&[3; 32]).unwrap(), owner().public_key().address());
    let signature = owner().sign(&PassphraseKey::certificate(&address, &secret.public_key()));
    let text =
        PassphraseKey::write(&secret, (PASSPHRASE.as_bytes(), Cost::Cheap), (&address, &signature)).unwrap();
    orama.file(".config/orama/sealing-keys/planted.json", &text);
    PassphraseKey::parse(&text).unwrap()
}

#[test]
fn a_wallet_that_only_signs_enrolls_a_node_and_unlocks_it_from_another_machine() {
    let (node, address, first) = (PrivateKey::generate(), node_address(11), machine("signs-only"));
    let ran = enroll(&first, &node, &gateway(copy(&node), answer(address), there), PASSPHRASE);
    assert!(ran.code == 0 && ran.err.contains("the wallet cannot decrypt"), "{ran:?}");

    let second = machine("signs-only");
    std::fs::copy(first.folder.path().join("kept.toml"), second.folder.path().join("kept.toml")).unwrap();
    let requests = agent(address, VOLUME);
    let unlock = "node unlock --recovery kept.toml --node-ip 192.0.2.1 --tunnel never --no-wait";
    let ran = run(&second, unlock, &format!("\u{feff}{PASSPHRASE} \r\n"));
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(requests.lock().unwrap().last().unwrap().line, "POST /v1/agent/unlock");
}

#[test]
fn no_node_is_formatted_for_a_key_that_would_not_open() {
    let node = PrivateKey::generate();
    let sound = || gateway(copy(&node), answer(node_address(12)), there);
    for (mood, is_planted, passphrase, words) in [
        ("signs-only", false, "", "at least 16 characters"),
        ("symmetric", false, "too short", "at least 16 characters"),
        ("garbles", false, "", "to something else"),
        ("signs-only", true, "not the right passphrase", "cannot open the sealing key"),
    ] {
        let (orama, gateway) = (machine(mood), sound());
        if is_planted {
            plant(&orama);
        }
        let ran = enroll(&orama, &node, &gateway, passphrase);
        assert!(ran.code == 2 && ran.err.contains(words), "{mood}: {ran:?}");
        assert!(gateway.requests().iter().all(|request| request.line.starts_with("GET")), "{mood}");
    }
}

#[test]
fn genesis_names_the_sealing_key_only_for_a_wallet_that_needs_one() {
    let shown = serde_json::json!({
        "code": "7K3M9QXZ", "expires": "", "wireguard_public_key": PrivateKey::generate().public().to_string(),
        "genesis": { "one_time_key": "07".repeat(32), "owner": owner().public_key().address().to_string() },
    });
    let genesis = |orama: &Orama, passphrase: &str| {
        let (shown, named) = (shown.to_string(), Arc::new(Mutex::new(None)));
        let seen = Arc::clone(&named);
        let node = FakeGateway::start(move |request, _| {
            match serde_json::from_str::<GenesisRequest>(&request.body) {
                Ok(signed) => {
                    *seen.lock().unwrap() = Some(named_in(&signed.statement).1);
                    error(400, "the node refuses the statement")
                }
                Err(_) => ok(&shown),
            }
        });
        let line = format!("node enroll --genesis --node-ip 127.0.0.1 --node-port {}", node.address.port());
        let ran = run(orama, &line, passphrase);
        (*named.lock().unwrap(), ran.err)
    };
    assert_eq!(genesis(&machine(""), "").0, Some(None));
    let orama = machine("signs-only");
    assert_eq!(genesis(&orama, "").0, None, "the node was told something");
    let key = plant(&orama);
    let (named, said) = genesis(&orama, PASSPHRASE);
    assert_eq!(named, Some(Some(key.public_key())));
    assert!(said.contains("the node refuses the statement"), "{said}");
}

#[test]
fn an_archive_opens_with_nothing_but_the_passphrase() {
    let (recipient, orama) = (Recipient::Passphrase(plant(&Orama::new()).into()), machine("signs-only"));
    let files = archive::Files::from([("a.txt".to_owned(), "text".to_owned().into())]);
    orama.file("x.backup", &archive::seal_to(&recipient, &files).unwrap());
    let wrong = run(&orama, "unpack x.backup --into out", "another passphrase");
    assert!(wrong.code == 2 && wrong.err.contains("check its passphrase"), "{wrong:?}");
    let ran = run(&orama, "unpack x.backup --into out", PASSPHRASE);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(std::fs::read_to_string(orama.folder.path().join("out/a.txt")).unwrap(), "text");

    // Sealed as a node's header is: the key that came with the archive is on this machine now.
    let Recipient::Passphrase(key) = recipient else { unreachable!() };
    orama.file("y.backup", &archive::seal(&key.public_key(), &files).unwrap());
    let ran = run(&orama, "unpack y.backup --into again", PASSPHRASE);
    assert_eq!(ran.code, 0, "{ran:?}");
}

#[test]
fn a_key_that_may_not_choose_the_sealing_key_still_backs_up_a_registry_of_250_nodes() {
    let dump = serde_json::json!({ "schema": 1, "certificate": "", "tables": { "settings": [["a", "b".repeat(1 << 20)]] } })
        .to_string();
    let files = archive::Files::from([(DUMP_FILE.to_owned(), dump.into())]);
    let backup =
        serde_json::json!({ "at": "", "archive": archive::seal(&owner().public_key(), &files).unwrap() });
    let gateway = FakeGateway::start(move |request, _| match request.line.strip_prefix("POST ") {
        Some(BACKUP_PATH) => ok(&backup.to_string()),
        _ => error(403, "this needs the role own"),
    });
    let ran = machine("").at(&gateway, &["cluster", "backup", "--output", "x.backup", "--rw", fake_rw()]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let choice: serde_json::Value = serde_json::from_str(&gateway.requests()[0].body).unwrap();
    assert_eq!(choice["wallet"], owner().public_key().address().to_string());
}

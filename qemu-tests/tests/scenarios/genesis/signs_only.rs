//! A wallet that signs and cannot decrypt: it enrolls the node, opens the gateway's backup, and unlocks the node, also
//! on a machine that has only the recovery file. What it decides meanwhile survives a full disk and a power cut.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use nix::sys::stat::Mode;
use orama_protocol::statement::{AGENT_STATEMENT_PATH, AGENT_STATEMENTS_PATH, OwnerStatement};
use orama_wallet::SecretKey;
use qemu_tests::outcome::OrFail;
use qemu_tests::overlay::Overlay;
use qemu_tests::owned::OWNER;
use qemu_tests::scenario::{BOOT_LIMIT, PROVISION_LIMIT};

use super::owner::{Genesis, Ran};
use super::waits_for_its_owner;

#[test]
fn a_wallet_that_only_signs_enrolls_a_node_and_unlocks_it() {
    let mut genesis = Genesis::prepare("genesis-signs-only");
    let (program, passphrase) = (start_wallet(&genesis), genesis.path("password"));
    let wallet = ["--rw", &program, "--passphrase-file", &passphrase];
    genesis.machine.power_on().or_fail();
    genesis.machine.wait_for("orama: or, without a gateway", BOOT_LIMIT).or_fail();
    let enrolled = good(genesis.at_node(&[&["node", "enroll", "--genesis"], &wallet[..]].concat()));
    assert!(enrolled.errors.contains("the wallet cannot decrypt"), "{enrolled:?}");
    genesis.machine.wait_for("orama: key sealed to the owner's sealing key", PROVISION_LIMIT).or_fail();

    let (backup, unpacked) = (genesis.path("registry.backup"), genesis.path("unpacked"));
    good(genesis.run(&["cluster", "backup", "--registry-only", "--output", &backup]));
    good(genesis.run(&[&["unpack", &backup, "--into", &unpacked], &wallet[..]].concat()));

    let overlay = genesis.overlay();
    let inside = genesis.machine.inside();
    inside.fill_disk().or_fail();
    assert_eq!(decide(&overlay, 1), 200);
    inside.free_disk().or_fail();
    assert_eq!(decide(&overlay, 2), 200);
    genesis.machine.power_cut().or_fail();
    drop(overlay);

    waits_for_its_owner(&mut genesis);
    good(genesis.at_node(&[&["node", "unlock", "--genesis"], &wallet[..]].concat()));
    let overlay = genesis.overlay();
    let report = overlay.ask("GET", AGENT_STATEMENTS_PATH, None, "").or_fail().json();
    assert_eq!(report["settings"]["update_channel"], "channel-2", "{report}");
    assert_eq!(decide(&overlay, 1), 409);
    drop(overlay);

    genesis.machine.power_cut().or_fail();
    waits_for_its_owner(&mut genesis);
    fs::remove_dir_all(genesis.path("orama/sealing-keys")).or_fail();
    let recovery = enrolled.json["recovery"].as_str().expect("a recovery file");
    let unlocked =
        good(genesis.at_node(&[&["node", "unlock", "--recovery", recovery], &wallet[..]].concat()));
    assert_eq!(unlocked.json["phase"], "running");
}

#[track_caller]
fn good(ran: Ran) -> Ran {
    assert_eq!(ran.code, Some(0), "{ran:?}");
    ran
}

/// Sends settings straight to the node, and returns the HTTP status.
fn decide(overlay: &Overlay, sequence: u64) -> u16 {
    let mut statement = OwnerStatement {
        cluster: overlay.file.wireguard_public_key.clone(),
        kind: "settings".into(),
        sequence,
        body: format!("[update]\nchannel = \"channel-{sequence}\""),
        signatures: Vec::new(),
        secret_sha256: None,
        secret: None,
    };
    statement.signatures.push(SecretKey::from_bytes(&OWNER).or_fail().sign(&statement.text()).to_string());
    let body = serde_json::to_string(&statement).or_fail();
    overlay.ask("POST", AGENT_STATEMENT_PATH, None, &body).or_fail().status
}

/// Returns the wallet program: a script that has a thread of this test sign, through two pipes.
fn start_wallet(genesis: &Genesis) -> String {
    let [program, asked, signed] = ["rw", "rw-asked", "rw-signed"].map(|name| genesis.path(name));
    for pipe in [&asked, &signed] {
        nix::unistd::mkfifo(pipe.as_str(), Mode::S_IRUSR | Mode::S_IWUSR).or_fail();
    }
    let script = format!(
        "#!/bin/sh\n[ \"$1\" = sign ] || exit 2\nprintf %s \"$2\" > '{asked}'\nread -r line < '{signed}'\necho \"$line\"\n"
    );
    fs::write(&program, script).or_fail();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o700)).or_fail();
    std::thread::spawn(move || {
        let key = SecretKey::from_bytes(&OWNER).or_fail();
        while let Ok(text) = fs::read_to_string(&asked) {
            fs::write(&signed, format!("{}\n", key.sign(&text))).or_fail();
        }
    });
    program
}

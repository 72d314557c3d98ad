//! Header tokens, share envelopes and the agent's files of 9ed1074, in a real LUKS2 header.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_keyshare::{Envelope, ShareSeal, combine, digest, secret_name};
use orama_testing::releases::{OLDEST, hex};
use orama_volume::vault::Vault;
use orama_volume::{DataVolume, EarlyState, LuksVolume, MacKey, Probe, ProbeError, state_key, uuid_text};
use sha2::{Digest, Sha256};

use crate::fixture::{FileVolume, mac_key, programs, volume_key};

/// A fresh header with the UUID that the fixtures in this folder belong to, and these of them as its tokens.
fn header(folder: &str, tokens: &[&str]) -> FileVolume {
    let file = FileVolume::blank();
    file.volume.format(&volume_key(1)).unwrap();
    let uuid = OLDEST.text(&format!("{folder}/uuid"));
    file.cryptsetup(&["luksUUID", "--batch-mode", "--uuid", uuid.trim()], b"").unwrap();
    for (slot, name) in tokens.iter().enumerate() {
        let arguments = ["token", "import", "--token-id", &slot.to_string(), "--json-file", "-"];
        file.cryptsetup(&arguments, &OLDEST.bytes(&format!("{folder}/{name}"))).unwrap();
    }
    file
}

fn enrolled(file: &FileVolume, mac_key: &MacKey) -> EarlyState {
    let Probe::Enrolled { state, sealed } = file.volume.probe().unwrap() else { panic!("not enrolled") };
    sealed.verify(mac_key).unwrap();
    state
}

/// The private files inside the volume of the node.
fn vault() -> (Vault, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    OLDEST.copy("node/agent", &folder.path().join("agent"));
    (Vault::at(folder.path()), folder)
}

fn content(state: &EarlyState) -> Vec<String> {
    let (wireguard, custody) = (&state.wireguard, &state.custody);
    let mut lines = vec![
        format!("{} on volume {}", state.node_id, uuid_text(state.volume_uuid)),
        format!(
            "wireguard {} {} {}",
            wireguard.private_key.expose(),
            wireguard.address,
            wireguard.listen_port
        ),
        format!("gateway {} token {}", state.gateway_url, hex(&state.agent_token_sha256)),
        format!(
            "revision {} gone {:?} first {:?} cluster {:?}",
            state.peers_revision, state.gone, state.first, state.cluster
        ),
        format!("sealed key {:?}", state.sealed_key),
        format!("state key {:?}", state.state_key),
        format!("generation {} begun {}", custody.generation(), custody.begun()),
    ];
    lines.extend(wireguard.peers.iter().map(|it| {
        format!(
            "peer {} {:?} {:?} keepalive={} {:?} guardian={} leaving={} node={}",
            it.public_key,
            it.endpoint,
            it.allowed_ips,
            it.keepalive_seconds,
            it.node_id,
            it.guardian,
            it.leaving,
            it.node,
        )
    }));
    lines.extend(state.dismissed.iter().map(|it| format!("dismissed {} {}", it.node_id, it.public_key)));
    lines.extend(custody.stale().iter().map(|it| format!("stale {} {}", it.node_id, it.wg_ip)));
    if let Some(set) = custody.shares() {
        lines.push(format!("{} of {} shares", set.k(), set.n()));
        lines.extend(
            set.holders()
                .iter()
                .map(|it| format!("holder {} {} {} {}", it.x, it.node_id, it.wg_ip, hex(&it.digest.0))),
        );
    }
    lines
}

#[test]
fn the_early_state_and_the_files_in_the_volume_open() {
    let (vault, _folder) = vault();
    let state = enrolled(&header("node", &["token.json"]), &vault.mac_key().unwrap());
    assert_eq!(vault.agent_token().unwrap().sha256(), state.agent_token_sha256);
    let secret = format!("cluster secret {}", *vault.cluster_secret().unwrap());
    OLDEST.assert_content("early-state", &[content(&state), vec![secret]].concat());
}

#[test]
fn the_shares_held_for_others_open() {
    let file = header("node", &["token.json", "held.json"]);
    let (held, sealed) = file.volume.read_held().unwrap().unwrap();
    let (vault, _folder) = vault();
    sealed.verify(&vault.mac_key().unwrap()).unwrap();
    assert_eq!(held.operator_sha256(), Some(&vault.agent_token().unwrap().operator_sha256()));
    let mut lines =
        vec![format!("{} secrets", held.count().0), String::from_utf8(held.facts().into()).unwrap()];
    // The host guardian keeps shares of the same nodes.
    for name in OLDEST.names_in("guardians/1").into_iter().filter(|name| name != "facts") {
        let identity = base16ct::lower::decode_vec(&name).unwrap().try_into().unwrap();
        lines.extend(held.secrets_of(&identity).map(|(secret, it)| {
            format!("{name} {secret} {} {} {} {}", it.version, it.created_ns, it.updated_ns, hex(&it.share))
        }));
    }
    OLDEST.assert_content("held", &lines);
}

#[test]
fn the_share_envelopes_at_guardians_give_the_volume_key() {
    let state = enrolled(&header("node", &["token.json"]), &vault().0.mac_key().unwrap());
    let (set, private_key) = (state.custody.shares().unwrap(), state.wireguard.private_key.expose());
    let seal = ShareSeal::new(&STANDARD.decode(private_key).unwrap().try_into().unwrap(), state.volume_uuid);
    let (identity, name) =
        (hex(&Sha256::digest(private_key)), secret_name(state.volume_uuid, set.generation()));
    let shares = [1, 2, 3].map(|guardian| {
        let file = OLDEST.text(&format!("guardians/{guardian}/{identity}/{name}"));
        let bytes =
            STANDARD.decode(file.lines().find_map(|line| line.strip_prefix("share ")).unwrap()).unwrap();
        let envelope = Envelope::decode_sealed(&bytes, &seal).unwrap();
        assert_eq!((envelope.volume, &envelope.node_id), (state.volume_uuid, &state.node_id));
        assert_eq!((envelope.generation, envelope.threshold), (set.generation(), set.threshold()));
        assert!(set.holders().iter().any(|it| (it.x, it.digest.0) == (envelope.share.x(), digest(&bytes))));
        envelope.share
    });
    let key = combine(&shares, set.k()).unwrap();
    assert_eq!(hex(&Sha256::digest(key.expose())), OLDEST.text("node/key.sha256").trim());
}

/// That the TPM itself still gives this key back is tested in `src/tpm.rs`.
#[test]
fn an_early_state_sealed_to_a_tpm_opens_with_its_key() {
    let file = header("tpm", &["token.json"]);
    // As on another machine, which has seen neither the TPM nor the volume key.
    let volume = LuksVolume::new(file.device(), "/nowhere").with_programs(programs());
    assert!(matches!(volume.probe(), Err(ProbeError::Sealed(_))));
    assert_eq!(volume.state_key_for_owner().unwrap(), "5e".repeat(161));
    volume.unseal(state_key(&volume_key(1))).unwrap();
    OLDEST.assert_content("sealed-early-state", &content(&enrolled(&file, &mac_key(1))));
}

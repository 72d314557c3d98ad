//! docs/operate/owner.md, step by step: one wallet becomes two of three, the founder's is lost and replaced while a node is
//! off, and the new owner replaces a dead voter with machines whose image still names the founder.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;

use orama_protocol::statement::{AGENT_STATEMENT_PATH, OwnerStatement};
use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::operator::OperatorError;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::{OTHER, OWNER, OwnedCluster};
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::{Value, json};

const THIRD: [u8; 32] = [0x33; 32];
const FOURTH: [u8; 32] = [0x44; 32];
/// Two of the three wallets after the replacement.
const OWNERS: &[&str] = &["fourth", "other"];

fn address(key: [u8; 32]) -> String {
    SecretKey::from_bytes(&key).or_fail().public_key().address().to_string()
}

fn path(owned: &OwnedCluster, name: &str) -> String {
    owned.fleet.folder().join(name).display().to_string()
}

/// The first wallet runs the command, and the others are its cosigners.
fn signed_by(owned: &OwnedCluster, wallets: &[&str], arguments: &[&str]) -> Result<Value, OperatorError> {
    let (files, password) =
        (Vec::from_iter(wallets[1..].iter().map(|name| path(owned, name))), path(owned, "password"));
    let cosigners = files
        .iter()
        .flat_map(|file| ["--cosigner", file.as_str(), "--cosigner-password-file", password.as_str()]);
    owned.with_wallet_of(wallets[0], &Vec::from_iter(arguments.iter().copied().chain(cosigners)))
}

fn key_of(owned: &OwnedCluster, wallet: &str) -> Result<String, OperatorError> {
    Ok(owned.with_wallet_of(wallet, &["owner", "key"])?["key"].as_str().unwrap_or_default().to_owned())
}

/// One succession after which the wallet `owner` still signs alone: `other` is added, or removed again.
pub fn change_owner(owned: &OwnedCluster) -> Result<Value, OperatorError> {
    let shown: Value = owned.orama(&["owner", "show"])?;
    if shown["wallets"].as_array().is_some_and(|wallets| wallets.len() > 1) {
        return owned.with_wallet(&["owner", "remove", &address(OTHER), "--yes"]);
    }
    signed_by(owned, &["owner", "other"], &["owner", "add", &key_of(owned, "other")?, "--yes"])
}

#[test]
fn two_of_three_replace_a_lost_wallet_and_then_a_dead_voter() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "succession", Image::Small, 5).or_fail();
    let password = std::fs::read(path(&owned, "password")).or_fail();
    for (name, key) in [("third", THIRD), ("fourth", FOURTH)] {
        let keystore =
            Keystore::write(&SecretKey::from_bytes(&key).or_fail(), &password, Cost::Cheap).or_fail();
        std::fs::write(path(&owned, name), keystore).or_fail();
    }
    owned.fleet.start_enrolling(0..5).or_fail();
    owned.begins().or_fail();
    let ids = [1, 2].map(|machine| owned.joins(machine).or_fail());
    owned.lead_through(0..3);
    owned.wait_healthy(3);
    set_channel(&owned, &["owner"], "before").or_fail();

    let [other, third] = ["other", "third"].map(|wallet| key_of(&owned, wallet).or_fail());
    let add = ["owner", "add", &other, &third, "--threshold", "2", "--yes"];
    let refused = signed_by(&owned, &["owner", "other"], &add).expect_err("an added wallet has not signed");
    assert!(refused.message().contains(&address(THIRD)), "{refused}");
    let changed = signed_by(&owned, &["owner", "other", "third"], &add).or_fail();
    assert_eq!((&changed["threshold"], &changed["behind"]), (&json!(2), &json!([])), "{changed}");
    let refused = set_channel(&owned, &["owner"], "alone").expect_err("one of two");
    assert!(refused.message().contains("--cosigner"), "{refused}");
    keys_follow(&owned, "other");
    owned.told("two of three wallets own the cluster");

    std::fs::rename(path(&owned, "owner"), path(&owned, "stolen")).or_fail();
    owned.fleet.machine(2).power_cut().or_fail();
    owned.lead_through(0..2);
    owned.wait_report("a node that is down", |report| {
        report.degraded.is_none() && report.nodes.iter().any(|node| !node.reachable)
    });
    let replace = ["owner", "replace", &address(OWNER), &key_of(&owned, "fourth").or_fail(), "--yes"];
    let changed = signed_elsewhere(&owned, &artifacts, &replace);
    assert_eq!(
        (&changed["former"], &changed["behind"]),
        (&json!([address(OWNER)]), &json!([ids[1]])),
        "{changed}"
    );
    owned.told("the lost wallet is replaced, with signatures from other machines");

    // It has missed that, so it obeys the owner before.
    unlock(&mut owned, (2, &ids[1]), &["other", "third"]);
    owned.wait("the succession on every node", || match owned.orama::<Value>(&["owner", "show"]) {
        Ok(shown) if shown["behind"] == json!([]) => Ok(()),
        other => Err(other),
    });
    keys_follow(&owned, "fourth");
    the_former_owner_is_refused(&owned, &ids[1]);
    owned.fleet.machine(2).power_cut().or_fail();
    unlock(&mut owned, (2, &ids[1]), &["fourth", "third"]);
    owned.told("a node that was off has caught up, and the new wallet unlocks it");

    replace_the_first_voter(&mut owned);

    let url = format!("https://{}", owned.fleet.public_address(1));
    owned.access.clear();
    owned.orama::<Value>(&["env", "remove", "default"]).or_fail();
    owned.with_wallet_of("stolen", &["login", "--gateway", &url]).expect_err("a former owner");
    owned.with_wallet_of("fourth", &["login", "--gateway", &url]).or_fail();
    let verified: Value = owned.orama(&["audit", "verify", "--owner", &address(FOURTH)]).or_fail();
    assert_eq!(verified["witnesses"], 4, "{verified}");
    owned.told("the new wallet alone finds its cluster");

    demote_and_recover(&mut owned);
}

fn demote_and_recover(owned: &mut OwnedCluster) {
    let report = owned.wait_healthy(4);
    let id_of = |machine| {
        let public = owned.fleet.public_address(machine).to_string();
        report.nodes.iter().find(|node| node.public_ip == public).expect("a member").node_id.clone()
    };
    let [survivor, demoted] = [1, 4].map(id_of);
    assert!(report.nodes.iter().all(|node| !node.worker), "the invite was for a control-plane node");
    let done = signed_by(owned, OWNERS, &["node", "demote", &demoted, "--force", "--yes"]).or_fail();
    assert_eq!(done["rotation"]["epoch"], 1, "{done}");
    assert_eq!(owned.wait_healthy(4).nodes.iter().filter(|node| node.worker).count(), 1);
    owned.told("two wallets demoted a node and rotated the secret");

    owned.fleet.power_cut_of(&[2, 3]).or_fail();
    let recover = ["cluster", "recover", "--at", &file_of(owned, &survivor)];
    owned.wait("a plan", || owned.orama::<Value>(&[&recover[..], &["--dry-run"]].concat()));
    signed_by(owned, OWNERS, &[&recover[..], &["--yes", "--wait", "4m"]].concat()).or_fail();
    owned.wait_healthy(2);
    owned.told("two wallets recovered the cluster from one voter and a worker");
}

fn set_channel(owned: &OwnedCluster, wallets: &[&str], channel: &str) -> Result<Value, OperatorError> {
    let file = path(owned, "settings.toml");
    std::fs::write(&file, format!("[update]\nchannel = \"{channel}\"\n")).or_fail();
    signed_by(owned, wallets, &["config", "apply", &file, "--yes"])
}

fn keys_follow(owned: &OwnedCluster, wallet: &str) {
    owned.with_wallet_of(wallet, &["node", "export-recovery"]).or_fail();
    owned.with_wallet_of(wallet, &["cluster", "check"]).or_fail();
}

/// `other` runs the command. `third` and `fourth` sign what it asks for with `orama owner sign`.
fn signed_elsewhere(owned: &OwnedCluster, artifacts: &Artifacts, arguments: &[&str]) -> Value {
    let mut orama = owned.fleet.network().command(artifacts.program("orama").or_fail());
    orama.arg("--json").args(arguments).env_clear().env("XDG_CONFIG_HOME", owned.fleet.folder());
    orama.args(["--keystore", &path(owned, "other"), "--password-file", &path(owned, "password")]);
    orama.envs(owned.access.iter().map(|(name, value)| (*name, value)));
    let mut waiting =
        orama.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().or_fail();
    let (mut stdin, stderr) = (waiting.stdin.take().expect("a pipe"), waiting.stderr.take().expect("a pipe"));
    let mut wallets = ["fourth", "third"].into_iter();
    for line in BufReader::new(stderr).lines().map_while(Result::ok) {
        let request: Value = serde_json::from_str(&line).unwrap_or_default();
        let Some(hex) = request["sign"]["hex"].as_str() else {
            println!("{line}");
            continue;
        };
        let signed =
            owned.with_wallet_of(wallets.next().expect("two requests"), &["owner", "sign", hex, "--yes"]);
        writeln!(stdin, "{}", signed.or_fail()).or_fail();
    }
    let ran = waiting.wait_with_output().or_fail();
    assert!(ran.status.success() && wallets.next().is_none(), "{ran:?}");
    serde_json::from_slice(&ran.stdout).or_fail()
}

fn unlock(owned: &mut OwnedCluster, (index, node_id): (usize, &str), wallets: &[&str]) {
    let machine = owned.fleet.machine(index);
    machine.power_on().or_fail();
    machine.wait_for("orama: phase waiting-for-owner", PROVISION_LIMIT).or_fail();
    let (file, public) = (file_of(owned, node_id), owned.fleet.public_address(index).to_string());
    signed_by(
        owned,
        wallets,
        &["node", "unlock", "--recovery", &file, "--node-ip", &public, "--tunnel", "always"],
    )
    .or_fail();
    owned.wait_healthy(3);
}

fn file_of(owned: &OwnedCluster, node_id: &str) -> String {
    owned.file_of(node_id).expect("a recovery file").display().to_string()
}

/// By the node itself, whatever a gateway or the CLI would say.
fn the_former_owner_is_refused(owned: &OwnedCluster, node_id: &str) {
    let overlay = owned.overlay(node_id).or_fail();
    let held =
        overlay.ask("GET", orama_protocol::statement::AGENT_STATEMENTS_PATH, None, "").or_fail().json();
    for wallets in [&[OWNER][..], &[OWNER, OTHER], &[OTHER], &[OTHER, OTHER]] {
        let mut statement = OwnerStatement {
            cluster: held["cluster"].as_str().expect("a cluster id").to_owned(),
            kind: "settings".into(),
            sequence: 9,
            body: "[update]\nchannel = \"stolen\"".into(),
            signatures: Vec::new(),
            secret_sha256: None,
            secret: None,
        };
        let sign = |key| SecretKey::from_bytes(key).or_fail().sign(&statement.text()).to_string();
        statement.signatures = wallets.iter().map(sign).collect();
        let answer =
            overlay.ask("POST", AGENT_STATEMENT_PATH, None, &serde_json::to_string(&statement).or_fail());
        assert_eq!(answer.or_fail().status, 403);
    }
}

fn replace_the_first_voter(owned: &mut OwnedCluster) {
    owned.fleet.machine(0).power_cut().or_fail();
    owned.lead_through(1..3);
    let invite: Value = owned.orama(&["node", "invite"]).or_fail();
    let leave = ["node", "leave", "node-10.0.0.1", "--force", "--yes"];
    signed_by(owned, &["stolen", "other"], &leave).expect_err("a former owner");
    signed_by(owned, OWNERS, &leave).or_fail();
    owned.wait_healthy(2);

    let enroll = |owned: &OwnedCluster, machine: usize, invite: &Value, wallets: &[&str]| {
        let (public, token) =
            (owned.fleet.public_address(machine).to_string(), invite["token"].as_str().expect("a token"));
        signed_by(
            owned,
            wallets,
            &["node", "enroll", "--node-ip", &public, "--token", token, "--wait", "8m"],
        )
        .or_fail();
    };
    enroll(owned, 3, &invite, OWNERS);
    owned.wait_healthy(3);
    owned.wait("equal replicas on three nodes", || owned.orama::<Value>(&["cluster", "compare"]));
    owned.told("a dead voter is replaced");

    // The invite carries both signatures.
    let invite = signed_by(owned, OWNERS, &["node", "invite", "--signed", "--control-plane"]).or_fail();
    enroll(owned, 4, &invite, &["fourth"]);
    owned.wait_healthy(4);
    keys_follow(owned, "third");
    owned.wait("the founder's settings on the new nodes", || {
        let shown = owned.orama::<Value>(&["config", "status"]).map(|shown| shown.to_string());
        if shown.as_ref().is_ok_and(|shown| shown.matches("before").count() >= 4) {
            Ok(())
        } else {
            Err(shown)
        }
    });
    set_channel(owned, OWNERS, "after").or_fail();
    owned.told("an invite of two wallets enrolled a node, and settings reach all");
}

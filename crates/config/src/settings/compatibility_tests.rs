//! The settings on a node of release 0.6, after a deployment, a move, a rollback and a deployer's version.

use orama_policy::{Sets, stored_credential};
use orama_protocol::Redacted;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::statement::OwnerStatement;
use orama_testing::releases::{V0_6, compare};
use orama_wallet::{Address, Keystore};
use serde_json::json;

use super::deployers::Key;
use super::extension::{self, Parts};
use super::merged::Merged;
use super::{Document, declarations, records};
use crate::statement::Authority;

fn statement() -> OwnerStatement {
    let mut stored = V0_6.json("deployed/machine-2/agent/statements/settings.json");
    serde_json::from_value(stored["statement"].take()).unwrap()
}

fn settings() -> Document {
    Document::of(&statement()).unwrap()
}

fn owner() -> Address {
    Keystore::parse(&V0_6.bytes("deployed/wallet.json")).unwrap().address().unwrap()
}

#[test]
fn a_deployers_revision_verifies_and_has_every_version() {
    let statement = statement();
    assert!(Parts::of(&statement).is_extended());
    assert_eq!(Authority::owner(owner(), &statement.cluster).verify(&statement), Ok(()));
    assert_eq!(settings().lenient().1, Vec::<String>::new());
    let versions = json!(settings().deployments().unwrap()["shop"]);
    assert_eq!(compare("versions", &V0_6.json("expected/deployed.json")["versions"], &versions), Ok(()));
}

#[test]
fn a_deployers_key_keeps_its_token_and_signs_the_next_revision() {
    let key = Key::parse(&Redacted::new(V0_6.text("deployed/deployer.key"))).unwrap().unwrap();
    assert_eq!(key.owner, owner());
    let deployers = settings().deployers().unwrap();
    let deployer = &deployers["shop"]["ci"];
    assert_eq!(V0_6.json("expected/deployed.json")["deployers"][0]["address"], deployer.wallet);
    assert!(deployer.has_token(&key.token()));

    let next = extension::extend(&statement(), "shop", &settings().deployments().unwrap()["shop"], &key);
    assert_eq!(Authority::owner(owner(), &next.cluster).verify(&next), Ok(()));
}

#[test]
fn an_applications_first_record_has_all_that_the_settings_had() {
    let before = Merged::of([&statement()]).unwrap();
    assert_eq!(before.credentials_sha256, statement().sha256(), "a worker of release 0.6 asks for this");
    let after = before.document.with_credential("shop", "another", Some("value")).unwrap();
    let [part, rest] = &records::plan(&before, &after, true).unwrap()[..] else { panic!("two statements") };
    let settings = rest.draft(&before.cluster, before.sequence + 1, 0, &[0; 32]).unwrap();
    let record = part.draft(&before.cluster, 1, before.sequence, &[0; 32]).unwrap();
    for settings in [statement(), settings] {
        let changes = Merged::of([&settings, &record]).unwrap().document.changes(&after);
        assert_eq!(Vec::from_iter(changes.iter().map(|change| &change.key)), ["recorded.shop"]);
    }
}

#[test]
fn a_declaration_keeps_its_profile_and_its_approval() {
    let release = ReleaseProfile {
        sets: Sets::BUILTIN.iter().map(|&(name, text)| (name.to_owned(), text.to_owned())).collect(),
        signers: vec![owner().to_string()],
        threshold: 1,
        ..ReleaseProfile::default()
    };
    let all = settings().declarations().unwrap();
    let declared = all["shop"].within("shop", &release);
    let resolved = declarations::resolve(&declared, &statement().cluster).unwrap();
    assert_eq!(resolved.check_signatures(&declared, &all["shop"].signatures), Ok(()));
    let at_node = V0_6.json("deployed/machine-2/agent/profile-shop.json");
    assert_eq!(at_node["approval"], resolved.approval.to_string());
    assert_eq!(resolved.policy.tasks().len(), 2);
}

#[test]
fn a_moved_service_keeps_its_home() {
    let homes = settings().homes();
    let home = &homes["shop"];
    assert_eq!(V0_6.json("expected/deployed.json")["data_nodes"][0]["node_id"], home.node);
    assert_eq!(
        V0_6.json("deployed/machine-2/agent/serving.json")["services"]["shop"]["public_key"],
        home.key
    );
    assert_eq!(home.moved_from.as_deref(), Some("node-10.0.0.1"));
    assert_eq!(home.former_copy(), "aside-moved-5");
}

#[test]
fn text_and_binary_credentials_keep_their_values() {
    let credentials = settings().credentials();
    let values = credentials["shop"].as_ref().unwrap();
    assert_eq!(values.get("TOKEN"), Some("the credential of release 0.6"));
    assert_eq!(values.get("signing-key"), Some(stored_credential(&[0, 1, 0xfe, 0xff]).as_str()));
}

//! The stores and command lines of earlier releases, with today's guardian.

use orama_testing::command_line;
use orama_testing::releases::{OLDEST, SINCE_0_4};
use serde_json::Value;

use crate::client::{calling_from, folder, identity, start_with};
use crate::release::{TOKEN_SHA256, holds};

const PROGRAM: &str = env!("CARGO_BIN_EXE_vault-guardian");

#[test]
fn the_store_gives_back_every_share_and_remembers_its_owners() {
    let folder = folder();
    OLDEST.copy("guardians/1", folder.path());
    let guardian = start_with(folder.path(), |config| config.operator_sha256 = Some(TOKEN_SHA256.into()));
    let fields = |entry: &Value, names: &[&str]| {
        names.iter().map(|name| format!("{name}={}", entry[name])).collect::<Vec<_>>().join(" ")
    };
    let owners = holds(&guardian)["owners"].as_array().unwrap().clone();
    let mut lines: Vec<_> =
        owners.iter().map(|owner| fields(owner, &["owner", "present", "wg_ip"])).collect();
    for identity in OLDEST.names_in("guardians/1").into_iter().filter(|name| name != "facts") {
        let session = guardian.session(&identity);
        for listed in guardian.list(&session).body["secrets"].as_array().unwrap() {
            let secret = guardian.get(&session, listed["name"].as_str().unwrap());
            assert_eq!(secret.status, 200, "{}", secret.body);
            let secret = fields(&secret.body, &["name", "version", "created_ns", "updated_ns", "share"]);
            lines.push(format!("{identity} {secret}"));
        }
    }
    OLDEST.assert_content("guardian", &lines);
}

/// Two addresses have stored a share under one identity and name, so the second has a scoped identity.
#[test]
fn a_scoped_share_is_returned_to_the_address_that_stored_it() {
    for release in SINCE_0_4 {
        let folder = folder();
        release.copy("scoped-guardian", folder.path());
        let guardian = start_with(folder.path(), |_| {});
        let name = "luks-00112233445566778899aabbccddeeff-g1";
        for (host, share) in [(8, "first"), (9, "second")] {
            let read = || guardian.share(&guardian.session(&identity('a')), name);
            assert_eq!(calling_from([127, 0, 0, host].into(), read), share.as_bytes());
        }
    }
}

#[test]
fn no_command_or_flag_has_disappeared() {
    command_line::assert_nothing_disappeared("vault-guardian", PROGRAM);
    assert_eq!(command_line::exit_code(PROGRAM, &["serve", "--config", "/nonexistent"]), Some(1));
    assert_eq!(command_line::exit_code(PROGRAM, &["unknown"]), Some(2));
}

//! The archives, release folder and command line of earlier releases, with today's CLI.

use std::collections::BTreeSet;
use std::path::Path;

use orama_testing::command_line;
use orama_testing::releases::{
    OLDEST, PASSWORD, Release, SINCE_0_3, SINCE_0_4, SINCE_0_5, V0_4, V0_5, V0_6, compare, hex,
};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::support::{FakeGateway, Orama, error};

/// With the owner's wallet, which the environment names, and a copy of this fixture.
fn orama(release: Release, fixture: &str) -> Orama {
    let orama =
        Orama::new().variable("ORAMA_KEYSTORE", "wallet.json").variable("ORAMA_PASSWORD_FILE", "password");
    orama.file("password", PASSWORD);
    for name in ["wallet.json", fixture] {
        release.copy(name, &orama.folder.path().join(name));
    }
    orama
}

#[track_caller]
fn succeeds(orama: &Orama, arguments: &[&str]) -> Value {
    let ran = orama.run(&[&["--json"], arguments].concat(), "");
    assert_eq!(ran.code, 0, "{ran:?}");
    serde_json::from_str(&ran.out).unwrap()
}

fn checksum(file: &Path) -> String {
    hex(&Sha256::digest(std::fs::read(file).unwrap()))
}

#[test]
fn a_backup_and_a_bundle_unpack_to_the_same_files() {
    for (release, archive) in [
        (OLDEST, "cluster.backup"),
        (OLDEST, "support.bundle"),
        (V0_4, "cluster.backup"),
        (V0_5, "cluster.backup"),
        (V0_6, "cluster.backup"),
    ] {
        let orama = orama(release, archive);
        let answer = succeeds(&orama, &["unpack", archive, "--into", "files"]);
        let names = answer["files"].as_array().unwrap().iter().map(|name| name.as_str().unwrap());
        let sums =
            names.map(|name| format!("{}  {name}", checksum(&orama.folder.path().join("files").join(name))));
        release.assert_content(archive, &sums.collect::<Vec<_>>());
    }
}

/// The gateway's own tests read the registry that this leaves in the folder.
#[test]
fn a_backup_becomes_the_folder_of_a_gateway() {
    let orama = orama(OLDEST, "cluster.backup");
    succeeds(&orama, &["cluster", "restore", "cluster.backup", "--into", "new", "--yes"]);
    let (folder, expected) = (orama.folder.path().join("new"), OLDEST.text("expected/cluster.backup.txt"));
    for name in [orama_protocol::backup::DUMP_FILE, "gateway.crt", "gateway.key"] {
        assert!(expected.contains(&checksum(&folder.join(name))), "{name}");
    }
    let config: toml::Table = std::fs::read_to_string(folder.join("gateway.toml")).unwrap().parse().unwrap();
    let before: toml::Table = OLDEST.text("gateway/gateway.toml").parse().unwrap();
    for section in ["overlay", "mesh", "owner"] {
        assert_eq!(config[section], before[section]);
    }
}

/// `verify` does what a node does: it checks the signature, and follows every recipe to the release's root hash.
#[test]
fn the_release_folder_verifies_from_nothing_and_from_the_release_before() {
    for release in [OLDEST, V0_4, V0_5, V0_6] {
        let orama = orama(release, "releases");
        let owner = orama_wallet::Keystore::parse(&release.bytes("wallet.json")).unwrap().address().unwrap();
        // The tiny images of this fixture cannot boot.
        let verify = ["release", "verify", "releases", "--skip-checks", "--signer", &owner.to_string()];
        let verified = succeeds(&orama, &verify);
        let latest: Value = serde_json::from_str(&release.text("releases/v1/latest")).unwrap();
        assert_eq!((&verified["version"], &verified["sha256"]), (&"1.0.1".into(), &latest["sha256"]));
        let diff = succeeds(&orama, &["release", "diff", "releases", "1.0.0", "1.0.1"]);
        assert_eq!(diff["recipe"], true, "{diff}");
    }
}

#[test]
fn the_signed_manifest_still_covers_its_sbom() {
    for release in SINCE_0_4 {
        let orama = orama(release, "releases");
        let owner = orama_wallet::Keystore::parse(&release.bytes("wallet.json")).unwrap().address().unwrap();
        orama.file("releases/sbom/1.0.1.cdx.json", "{}");
        let ran = orama
            .run(&["release", "verify", "releases", "--skip-checks", "--signer", &owner.to_string()], "");
        assert!(ran.code == 1 && ran.err.contains("sbom/1.0.1.cdx.json"), "{ran:?}");
    }
}

#[test]
fn environments_keep_their_gateways_and_wallets() {
    for release in SINCE_0_4 {
        let orama = Orama::new();
        release.copy("config", &orama.folder.path().join(".config/orama"));
        let mut found = Vec::new();
        for environment in succeeds(&orama, &["env", "list"])["environments"].as_array().unwrap() {
            let fields = ["name", "gateway_url", "is_active"];
            found.push(fields.map(|field| environment[field].to_string()).join(" "));
        }
        release.assert_content("environments", &found);

        // The active environment has recorded an external signer, which the CLI asks for a signature.
        let signer = orama_wallet::Keystore::parse(&release.bytes("self-hosted/wallet.json"))
            .unwrap()
            .address()
            .unwrap();
        let ran = orama.run(&["--json", "wallet"], "");
        assert!(ran.err.contains(&format!(r#"{{"sign":{{"address":"{signer}""#)), "{ran:?}");
    }
}

/// With a copy of the backup of service data, and the owner's second wallet, which a succession added.
fn with_data_backup(release: Release) -> Orama {
    let orama = Orama::new().variable("ORAMA_KEYSTORE", "wallet").variable("ORAMA_PASSWORD_FILE", "password");
    orama.file("password", PASSWORD);
    release.copy("data.backup", &orama.folder.path().join("backup"));
    release.copy("self-hosted/successor.json", &orama.folder.path().join("wallet"));
    orama
}

#[test]
fn a_backup_gives_back_the_recovery_file_of_every_node() {
    for release in SINCE_0_5 {
        let orama = with_data_backup(release);
        succeeds(&orama, &["backup", "export-recovery", "--file", "backup"]);
        let saved = std::fs::read_dir(orama.folder.path().join(".config/orama/recovery")).unwrap();
        let saved = BTreeSet::from_iter(saved.map(|entry| checksum(&entry.unwrap().path())));
        let files =
            [1, 2].map(|number| checksum(&release.path(&format!("self-hosted/recovery-{number}.toml"))));
        assert_eq!(saved, files.into());
    }
}

#[test]
fn a_backup_does_not_bring_back_a_recovery_file_that_was_replaced() {
    let (orama, export) = (with_data_backup(V0_5), ["backup", "export-recovery", "--file", "backup"]);
    succeeds(&orama, &export);
    let folder = orama.folder.path().join(".config/orama/recovery");
    let file = std::fs::read_dir(folder).unwrap().next().unwrap().unwrap().path();
    std::fs::rename(&file, file.with_extension("before-20270101-000000")).unwrap();
    let ran = orama.run(&export, "");
    assert!(ran.code == 1 && ran.err.contains("was replaced since") && !file.exists(), "{ran:?}");
}

/// `verify` checks every signature and hash.
#[test]
fn a_backup_of_service_data_verifies() {
    for release in SINCE_0_3 {
        let (orama, verify) = (with_data_backup(release), ["backup", "verify", "--file", "backup"]);
        let (today, before) = (succeeds(&orama, &verify), release.text("expected/data.backup.json"));
        for (key, value) in serde_json::from_str::<Value>(&before).unwrap().as_object().unwrap() {
            assert_eq!(&today[key], value, "{key}");
        }
    }
}

#[test]
fn a_backup_with_an_image_and_files_verifies() {
    let orama = Orama::new().variable("ORAMA_KEYSTORE", "wallet").variable("ORAMA_PASSWORD_FILE", "password");
    orama.file("password", PASSWORD);
    V0_6.copy("deployed/data.backup", &orama.folder.path().join("backup"));
    V0_6.copy("deployed/wallet.json", &orama.folder.path().join("wallet"));
    let today = succeeds(&orama, &["backup", "verify", "--file", "backup"]);
    assert_eq!(compare("backup", &V0_6.json("expected/deployed.json")["backup"], &today), Ok(()));
}

#[test]
fn no_command_or_flag_has_disappeared() {
    command_line::assert_nothing_disappeared("orama", env!("CARGO_BIN_EXE_orama"));
}

#[test]
fn variables_and_exit_codes_keep_their_meaning() {
    let code = |status| {
        let gateway = FakeGateway::answering(error(status, "no"));
        let orama =
            Orama::new().variable("ORAMA_GATEWAY", gateway.url()).variable("ORAMA_API_KEY_FILE", "api.key");
        orama.run(&["node", "logs", "node-10.0.0.4"], "").code
    };
    assert_eq!([500, 502, 401, 404].map(code), [1, 3, 4, 5]);
    assert_eq!(Orama::new().run(&["node", "unknown"], "").code, 2);
}

//! Runs `orama node unseal` on a real LUKS2 header that is not sealed. The scenario `secure_boot` tests a header
//! that is sealed to a TPM.

use std::process::Command;

use crate::support::Orama;

#[test]
fn a_header_is_found_by_a_relative_path_as_in_the_runbook() {
    let orama = Orama::new();
    let mac = "0".repeat(64);
    let token = format!(r#"{{"type":"orama-node","keyslots":[],"version":1,"payload":"","mac":"{mac}"}}"#);
    orama.file("token", &token);
    orama.file("key", "any key");
    std::fs::File::create(orama.folder.path().join("header")).unwrap().set_len(20 << 20).unwrap();
    for words in [
        "luksFormat --batch-mode --pbkdf=pbkdf2 --pbkdf-force-iterations=1000 header key",
        "token import --json-file=token header",
    ] {
        let mut cryptsetup = Command::new("/usr/sbin/cryptsetup");
        let output = cryptsetup.args(words.split(' ')).current_dir(orama.folder.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let ran = orama.run(&["node", "unseal", "header"], "");
    assert!(ran.code == 1 && ran.err.contains("holds no early state that is sealed to a TPM"), "{ran:?}");
}

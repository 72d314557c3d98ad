//! The owner of a genesis node and one who would like to be: keystores and the `orama` command. No gateway and no cluster is anywhere.

use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;

use orama_protocol::genesis::{GENESIS_KEY_PATH, GenesisKey, UNLOCK_PATH};
use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::http::Answer;
use qemu_tests::net::Namespace;
use qemu_tests::outcome::OrFail;
use qemu_tests::overlay::Overlay;
use qemu_tests::owned::{OTHER, OWNER};
use qemu_tests::vm::Machine;

const PASSWORD: &str = "correct horse battery staple\n";

pub struct Genesis {
    // Dropped in this order.
    pub machine: Machine,
    network: Arc<Namespace>,
    program: PathBuf,
    folder: PathBuf,
}

/// How a run of the command ended.
#[derive(Debug)]
pub struct Ran {
    pub code: Option<i32>,
    pub json: serde_json::Value,
    pub errors: String,
}

impl Genesis {
    pub fn prepare(name: &str) -> Self {
        let artifacts = Artifacts::from_environment().or_fail();
        let folder = artifacts.run_folder(name).or_fail();
        let network = Arc::new(Namespace::create().or_fail());
        let image = artifacts.image(Image::Small).or_fail();
        let mut machine = Machine::new(Arc::clone(&network), &folder, &image).or_fail();
        machine.set_memory_mib(Image::Small.memory_mib());
        std::fs::write(folder.join("password"), PASSWORD).or_fail();
        for (name, key) in [("owner", OWNER), ("other", OTHER)] {
            let key = SecretKey::from_bytes(&key).or_fail();
            let text = Keystore::write(&key, PASSWORD.trim_end().as_bytes(), Cost::Cheap).or_fail();
            std::fs::write(folder.join(name), text).or_fail();
        }
        Self { machine, network, program: artifacts.program("orama").or_fail(), folder }
    }

    pub fn network(&self) -> &Namespace {
        &self.network
    }

    pub fn enroll(&self, keystore: &str) -> Ran {
        self.orama(&["node", "enroll", "--genesis"], keystore)
    }

    pub fn unlock(&self, keystore: &str) -> Ran {
        self.orama(&["node", "unlock", "--genesis"], keystore)
    }

    fn orama(&self, verb: &[&str], keystore: &str) -> Ran {
        self.at_node(
            &[verb, &["--keystore", &self.path(keystore), "--password-file", &self.path("password")]]
                .concat(),
        )
    }

    pub fn path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    pub fn at_node(&self, arguments: &[&str]) -> Ran {
        let address = self.machine.public_address().to_string();
        // The namespace is all of the owner's machine that there is: no interface of WireGuard in it.
        self.run(&[arguments, &["--node-ip", &address, "--tunnel", "always", "--wait", "4m"]].concat())
    }

    pub fn run(&self, arguments: &[&str]) -> Ran {
        let mut command = self.network.command(&self.program);
        command.arg("--json").args(arguments);
        command.env_clear().env("XDG_CONFIG_HOME", &self.folder).stdin(Stdio::null());
        let output = command.output().or_fail();
        Ran {
            code: output.status.code(),
            json: serde_json::from_slice(&output.stdout).unwrap_or_default(),
            errors: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Into the mesh, with the key of the node's owner.
    pub fn overlay(&self) -> Overlay {
        let file = self.folder.join("orama/nodes/node-10.0.0.1.toml");
        Overlay::join(Arc::clone(&self.network), &self.program, &file).or_fail()
    }
}

pub fn sealed_key(overlay: &Overlay) -> GenesisKey {
    let answer = overlay.ask("GET", GENESIS_KEY_PATH, None, "").or_fail();
    assert_eq!(answer.status, 200, "{}", answer.text());
    serde_json::from_slice(&answer.body).or_fail()
}

pub fn bring(overlay: &Overlay, body: &str) -> Answer {
    overlay.ask("POST", UNLOCK_PATH, None, body).or_fail()
}

pub fn phase(overlay: &Overlay) -> String {
    let status = overlay.ask("GET", "/v1/agent/status", None, "").or_fail().json();
    status["phase"].as_str().expect("a phase").to_owned()
}

use orama_policy::{Policy, Sets};

use super::*;
use crate::listing::FOLDERS;

const OLD_PROFILE: &str = include_str!("gateway-40d3915.toml");

struct Rig {
    folder: tempfile::TempDir,
    options: ImageOptions,
}

impl Rig {
    fn new() -> Self {
        let (folder, workspace) = (tempfile::tempdir().unwrap(), env!("CARGO_MANIFEST_DIR"));
        FOLDERS.iter().for_each(|name| fs::create_dir_all(folder.path().join(name)).unwrap());
        Self { options: ImageOptions::new(&Path::new(workspace).join("../.."), folder.path()), folder }
    }

    fn file(&self, name: &str, bytes: impl AsRef<[u8]>) -> Option<PathBuf> {
        let path = self.folder.path().join("given").join(name);
        fs::create_dir_all(path.with_file_name("")).and_then(|()| fs::write(&path, bytes)).unwrap();
        Some(path)
    }

    fn with_profile(text: impl AsRef<[u8]>) -> Self {
        let mut rig = Self::new();
        rig.options.policies = rig.file("policies/gateway.toml", text).map(|path| path.with_file_name(""));
        rig
    }

    /// Returns the notes.
    fn install(&self) -> Vec<String> {
        install(&self.options, self.folder.path()).unwrap();
        notes(&self.options, self.folder.path())
    }

    fn installed(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.folder.path().join("etc/orama").join(name)).ok()
    }
}

#[test]
fn the_shipped_profiles_need_no_gateway_toml() {
    let rig = Rig::new();
    rig.install();
    assert_eq!(rig.installed("gateway.toml"), None);
}

#[test]
fn an_image_from_other_policies_has_the_set_that_the_next_update_looks_for() {
    let rig = Rig::with_profile(OLD_PROFILE);
    rig.install();
    assert_eq!(rig.installed("policies/sets/container.toml").unwrap(), CONTAINER_SET);
    rig.file("policies/sets/container.toml", "# mine\n");
    rig.install();
    assert_eq!(rig.installed("policies/sets/container.toml").unwrap(), "# mine\n");
}

#[test]
fn the_old_gateway_profile_gets_its_configuration() {
    let mut rig = Rig::with_profile(OLD_PROFILE);
    assert_eq!(rig.install(), [""; 0]);
    assert_eq!(rig.installed("gateway.toml").unwrap(), DEFAULT_GATEWAY_TOML);
    rig.options.gateway_toml = rig.file("mine.toml", "[public]\n");
    rig.install();
    assert_eq!(rig.installed("gateway.toml").unwrap(), "[public]\n");
    assert_eq!(rig.installed("policies/gateway.toml").unwrap(), OLD_PROFILE);
}

#[test]
fn the_shipped_gateway_profile_is_pointed_at_a_given_configuration() {
    let mut rig = Rig::new();
    rig.options.gateway_toml = rig.file("mine.toml", "[public]\n");
    assert!(rig.install().last().unwrap().starts_with("--gateway-toml"));
    let text = rig.installed("policies/gateway.toml").unwrap();
    Policy::parse("gateway.toml", &text, &Sets::builtin()).unwrap();
    let profile: Table = text.parse().unwrap();
    assert_eq!(profile["arguments"][2].as_str(), Some(GATEWAY_TOML));
    assert!(profile["filesystem"]["readable"].as_array().unwrap().contains(&GATEWAY_TOML.into()));

    rig.options.gateway_toml = rig.file("broken.toml", "[public\n");
    assert!(matches!(install(&rig.options, rig.folder.path()), Err(ConfigurationError::Parse { .. })));
}

#[test]
fn any_other_missing_file_is_noted() {
    let notes = Rig::with_profile("arguments = ['--config=/etc/orama/mine.conf']\n").install();
    assert_eq!(notes, ["profile gateway.toml names /etc/orama/mine.conf, which is not in the image"]);
}

#[test]
fn files_saved_on_windows_are_installed_as_utf8() {
    let windows = |text: &str| -> Vec<u8> {
        format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    let mut rig = Rig::with_profile(windows(OLD_PROFILE));
    rig.options.agent_toml = rig.file("agent.toml", windows("[owner]\n"));
    rig.options.gateway_ca = rig.file("ca.pem", windows("-----\n"));
    rig.install();
    assert_eq!(rig.installed("policies/gateway.toml").unwrap(), OLD_PROFILE);
    assert_eq!(rig.installed("agent.toml").unwrap(), "[owner]\n");
    assert_eq!(rig.installed("gateway-ca.pem").unwrap(), "-----\n");
    assert!(crate::programs_of(&rig.options).unwrap().contains("orama-gateway"));
}

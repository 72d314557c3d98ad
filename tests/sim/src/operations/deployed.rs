//! docs/operate/deploy.md: versions of a container image, from the owner and from a deployer. The image only travels and is
//! verified; the program that runs is `echo`.

use orama_release::Hash;
use serde_json::json;

use super::{Operation, Operations, Subject};
use crate::cluster::HOME;
use crate::coverage::Kind;
use crate::image::ECHO_PROFILE;
use crate::ledger::Request;
use crate::operator::{Command, Ended};
use crate::schedule::Dice;

pub const SHOP: &str = "shop";
pub(super) const BY_KEY: &str = "a deployer deploys a version";

fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(1);
        builder.append_data(&mut header, path, *content).expect("it is in memory");
    }
    builder.into_inner().expect("it is in memory")
}

/// Returns an archive as `docker save` writes it. All versions share one file.
fn image(number: u64) -> Vec<u8> {
    let layer = tar(&[("lib/shared", &[7; 5000]), ("page", number.to_string().as_bytes())]);
    let rootfs = json!({ "type": "layers", "diff_ids": [format!("sha256:{}", Hash::of(&layer))] });
    let config =
        json!({ "architecture": "amd64", "os": "linux", "config": {}, "rootfs": rootfs }).to_string();
    let name = format!("{}.json", Hash::of(config.as_bytes()));
    let manifest = json!([{ "Config": name, "Layers": ["layer.tar"] }]).to_string();
    tar(&[("manifest.json", manifest.as_bytes()), (&name, config.as_bytes()), ("layer.tar", &layer)])
}

impl Operations {
    /// Returns the command that deploys a new image.
    fn next_image(&self) -> String {
        let (number, laptop) = (self.next_number(), self.world.cluster.laptop());
        laptop.write(&format!("{HOME}/shop-{number}.tar"), image(number));
        let profile =
            ECHO_PROFILE.replace("8000", "8003").replace("1100", "1103").replace("\"echo\"", "\"shop\"");
        let profile = profile.replace("data/echo", "data/shop") + "[root]\nimage = true\n";
        let profile = profile.replace("schedule = \"* * * * *\"", "before_version = true");
        laptop.write(&format!("{HOME}/shop.toml"), profile.as_bytes());
        format!("deploy {HOME}/shop-{number}.tar --name {SHOP} --profile {HOME}/shop.toml --yes")
    }

    /// The owner deploys a version, and at times a deployer the next one. That deployer stays in the settings.
    pub(super) async fn deploy(&self, dice: &mut Dice) -> Option<()> {
        let (_claim, settings) =
            (self.claim(Subject::Settings).await?, || Request::Settings { marker: String::new() });
        let has_no_node = |ended: &Ended| ended.error.contains("cannot read the release's profiles");
        let command = Command::new(self.next_image()).unless(has_no_node);
        self.count(Operation::Deploy, &self.operator.request(settings(), &command, dice).await)?;
        if dice.one_in(3) {
            return Some(());
        }
        let add = Command::new(format!("service deployer add {SHOP} ci --output {HOME}/ci.key --yes"));
        self.operator.request(settings(), &add, dice).await.is_ok().then_some(())?;
        let command = Command::new(format!("{} --api-key-file {HOME}/ci.key", self.next_image()));
        self.operator
            .request(settings(), &command, dice)
            .await
            .is_ok()
            .then(|| self.world.trace().coverage().reach(Kind::Recovery, BY_KEY))
    }
}

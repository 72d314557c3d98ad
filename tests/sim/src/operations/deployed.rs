//! docs/operate/deploy.md: versions of two container images at once, from the owner and from a deployer. An image only travels
//! and is verified; the program that runs is `echo`. The task before a bad version fails.

use std::time::Duration;

use futures_util::future::join;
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
pub const BLOG: &str = "blog";
/// The file `page` of a bad version begins with this.
pub const BAD: &str = "bad";
pub(super) const PATHS: [&str; 3] = [BY_KEY, WITHDRAWN, REPEATED];
const BY_KEY: &str = "a deployer deploys a version";
const WITHDRAWN: &str = "a bad version is withdrawn beside another deployment";
const REPEATED: &str = "a repeated deployment changes nothing";
const ISOLATION: &str = "applications disturb each other";
/// How long the operator waits for a quiet cluster, in which to watch one deployment.
const QUIET_LIMIT: Duration = Duration::from_secs(300);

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
fn image(page: &str) -> Vec<u8> {
    let layer = tar(&[("lib/shared", &[7; 5000]), ("page", page.as_bytes())]);
    let rootfs = json!({ "type": "layers", "diff_ids": [format!("sha256:{}", Hash::of(&layer))] });
    let config =
        json!({ "architecture": "amd64", "os": "linux", "config": {}, "rootfs": rootfs }).to_string();
    let name = format!("{}.json", Hash::of(config.as_bytes()));
    let manifest = json!([{ "Config": name, "Layers": ["layer.tar"] }]).to_string();
    tar(&[("manifest.json", manifest.as_bytes()), (&name, config.as_bytes()), ("layer.tar", &layer)])
}

impl Operations {
    /// Returns the command that deploys a new image, whose `page` begins with `mark`.
    fn next_image(&self, name: &str, mark: &str) -> String {
        let (number, laptop) = (self.next_number(), self.world.cluster.laptop());
        laptop.write(&format!("{HOME}/{name}-{number}.tar"), image(&format!("{mark}{number}")));
        let (port, uid) = if name == SHOP { ("8003", "1103") } else { ("8004", "1104") };
        let profile = ECHO_PROFILE.replace("8000", port).replace("1100", uid);
        let profile =
            profile.replace("\"echo\"", &format!("{name:?}")).replace("data/echo", &format!("data/{name}"));
        let profile =
            profile.replace("schedule = \"* * * * *\"", "before_version = true") + "[root]\nimage = true\n";
        laptop.write(&format!("{HOME}/{name}.toml"), profile.as_bytes());
        format!("deploy {HOME}/{name}-{number}.tar --name {name} --profile {HOME}/{name}.toml --yes")
    }

    pub(super) async fn deploy(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Settings).await?;
        let mut other_dice = Dice::new(dice.seed());
        let (shop, blog) = join(self.deploy_shop(dice), self.deploy_blog(&mut other_dice)).await;
        shop.and(blog)?;
        self.repeat_a_deployment(dice).await
    }

    async fn sends(&self, command: Command, dice: &mut Dice) -> Ended {
        self.operator.request(Request::Settings { marker: String::new() }, &command, dice).await
    }

    /// The owner deploys a version, and at times a deployer the next one. That deployer stays in the settings.
    async fn deploy_shop(&self, dice: &mut Dice) -> Option<()> {
        let command = Command::new(self.next_image(SHOP, "")).unless(has_no_node);
        self.count(Operation::Deploy, &self.sends(command, dice).await)?;
        if dice.one_in(3) {
            return Some(());
        }
        let add = Command::new(format!("service deployer add {SHOP} ci --output {HOME}/ci.key --yes"));
        self.sends(add, dice).await.is_ok().then_some(())?;
        let command = Command::new(format!("{} --api-key-file {HOME}/ci.key", self.next_image(SHOP, "")));
        self.sends(command, dice).await.is_ok().then(|| self.reach_path(BY_KEY))
    }

    /// At times a bad version comes first. Its command may be killed and not repeated, so the next one must replace it.
    async fn deploy_blog(&self, dice: &mut Dice) -> Option<()> {
        if !dice.one_in(3) {
            let ended = self.sends(Command::new(self.next_image(BLOG, BAD)).once(), dice).await;
            if ended.is_ok() {
                self.operator.fail("a failed version serves", "its deployment has succeeded".into());
            } else if ended.next.contains("it is withdrawn") {
                self.reach_path(WITHDRAWN);
            }
        }
        self.sends(Command::new(self.next_image(BLOG, "")).unless(has_no_node), dice)
            .await
            .is_ok()
            .then_some(())
    }

    /// If nothing else happens meanwhile, a deployment restarts only its own service, and its repetition nothing.
    async fn repeat_a_deployment(&self, dice: &mut Dice) -> Option<()> {
        let is_settled = || self.operator.is_quiet() && self.active.get() == 1;
        self.world.wait(QUIET_LIMIT, Duration::from_secs(1), is_settled).await.then_some(())?;
        let (began, requests) = (self.world.sim().now(), self.world.ledger.entries().len());
        let command = Command::new(self.next_image(BLOG, "")).unless(has_no_node);
        let before = self.processes(|name| name != BLOG);
        let first = self.sends(command.clone(), dice).await;
        let (others, own) = (self.processes(|name| name != BLOG), self.processes(|name| name == BLOG));
        let second = self.sends(command, dice).await;
        let is_alone = self.world.ledger.entries().len() == requests + 2 && self.active.get() == 1;
        if !is_alone || self.world.ledger.has_fault_since(began) || !first.is_ok() || !second.is_ok() {
            return Some(());
        }
        if before != others {
            self.operator.fail(ISOLATION, format!("deploying {BLOG} has changed {before:?} to {others:?}"));
        }
        if first.json["version"] != second.json["version"] || own != self.processes(|name| name == BLOG) {
            self.operator
                .fail("a repeated command has an effect", format!("{} and then {}", first.json, second.json));
        }
        self.reach_path(REPEATED);
        Some(())
    }

    /// Returns the name and process id of these services on every machine, without the runs of tasks.
    fn processes(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let services = self.world.in_use().into_iter().flat_map(|machine| machine.services());
        let wanted = services.filter(|(name, _)| !name.contains('@') && is_wanted(name));
        wanted.map(|(name, process)| format!("{name} {:?}", process.pid())).collect()
    }

    fn reach_path(&self, path: &'static str) {
        self.world.trace().coverage().reach(Kind::Recovery, path);
    }
}

fn has_no_node(ended: &Ended) -> bool {
    ended.error.contains("cannot read the release's profiles")
}

use orama_config::settings::Settings;
use orama_config::settings::services::Service;
use orama_policy::Sets;
use orama_volume::vault::Vault;
use tempfile::TempDir;

use super::*;
use crate::registry::ActorRegistry;
use crate::settings::{Setup, Shipped};
use crate::shared::state_file;

const APP: u32 = 2001;
const OTHER: u32 = 2002;

fn profile(name: &str, uid: u32, more: &str) -> String {
    format!("version = 1\nname = '{name}'\nbinary = '/app'\nuser.uid = {uid}\nseccomp.mode = 'audit'\n{more}")
}

fn shipped(text: &str) -> Shipped {
    let policy = Policy::parse("app.toml", text, &Sets::none()).unwrap();
    let release = ReleaseProfile { service: policy.name.clone(), text: text.into(), ..Default::default() };
    Shipped { policy: Arc::new(policy), release: Arc::new(release) }
}

fn volume() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    Vault::at(folder.path()).create().unwrap();
    folder
}

/// One boot of a node, up to its open volume.
struct Node {
    facts: Facts,
    ports: UnlistedPorts,
}

impl Node {
    /// Its release has the gateway and Olric beside these profiles.
    fn boot(volume: &TempDir, profiles: &[&str]) -> Self {
        let registry = ActorRegistry::default();
        let mut all = vec![shipped(&profile(GATEWAY, 1005, "")), shipped(&profile("olric", 1002, ""))];
        all.extend(profiles.iter().map(|text| shipped(text)));
        // Only the stored profiles are loaded. A settings actor would replace what a test publishes, whenever it runs.
        let state = Setup::new(&registry.facts, &registry.services, None, &all, volume.path()).state;
        registry.facts.on_volume_ready(move |facts| state.load(&facts.into()));
        registry.facts.set_volume_ready(true);
        Self { ports: UnlistedPorts::new(&registry.facts, volume.path()), facts: registry.facts.clone() }
    }

    /// Returns the services that the alarm names.
    fn alarming(&self) -> Option<String> {
        let alarm = self.facts.alarms.active().into_iter().find(|it| it.name == "unlisted-ports")?;
        Some(alarm.text.rsplit_once(": ")?.1.to_owned())
    }
}

#[test]
fn the_ports_are_those_of_the_shipped_profiles_which_all_keep_their_reach() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../policies");
    let policies = orama_policy::load_dir(&folder).unwrap().policies;
    for (name, ports) in WITHOUT_PASSWORD {
        let listens = policies.iter().find(|it| it.name == name).unwrap().client_ports();
        assert!(ports.iter().all(|port| listens.contains(port)), "{name}");
    }
    assert!(!policies.iter().any(lists_no_ports));
}

#[actix::test]
async fn a_new_node_refuses_the_ports_to_a_service_that_lists_none() {
    let volume = volume();
    let app = profile("app", APP, "");
    let listing = profile("listing", OTHER, "landlock.tcp_connect = [3320]");
    let offline = profile("offline", 2003, "namespaces.net = true");
    let mut node = Node::boot(&volume, &[&app, &listing, &offline]);
    node.facts.set_enrolled_now();
    assert_eq!(node.ports.refresh().await, [(APP, 3320)]);
    assert_eq!(node.alarming(), None);

    let mut node = Node::boot(&volume, &[&app, &profile("ipfs", 1003, "")]);
    assert_eq!(node.ports.refresh().await, [(APP, 3320), (APP, 5001), (APP, 8080)]);
}

#[actix::test]
async fn a_service_of_an_updated_node_keeps_the_ports_with_an_alarm_until_it_is_revised() {
    let volume = volume();
    let app = profile("app", APP, "");
    let mut node = Node::boot(&volume, &[&app]);
    assert_eq!(node.ports.refresh().await, []);
    assert_eq!(node.alarming().unwrap(), "app");
    assert!(!state_file::path(volume.path(), FILE.name).exists(), "a rollback may add services");
    node.facts.set_finalized(true);
    assert_eq!(node.ports.refresh().await, []);

    let mut node = Node::boot(&volume, &[&app, &profile("later", OTHER, "")]);
    assert_eq!(node.ports.refresh().await, [(OTHER, 3320)]);
    assert_eq!(node.alarming().unwrap(), "app");

    let mut node = Node::boot(&volume, &[&profile("app", APP, "cgroup.pids = 9")]);
    assert_eq!(node.ports.refresh().await, [(APP, 3320)]);
    assert_eq!(node.alarming(), None);
}

#[actix::test]
async fn a_revision_that_the_node_adopts_after_finalizing_keeps_the_ports_if_it_is_from_before() {
    let volume = volume();
    let app = profile("app", APP, "");
    let base = shipped(&app).release.sha256();
    let revision = |more| Service {
        base: Some(base.clone()),
        profile: Some(profile("app", APP, more)),
        ..Service::default()
    };
    let mut settings = Settings::default();
    settings.services.0.insert("app".into(), revision("description = 'before'"));
    let mut node = Node::boot(&volume, &[&app]);
    node.facts.set_settings(settings);
    node.facts.set_finalized(true);
    node.ports.refresh().await;

    for (more, refused) in [("description = 'before'", vec![]), ("description = 'after'", vec![(APP, 3320)])]
    {
        let stored = serde_json::json!({ "confirmed": revision(more) });
        std::fs::write(state_file::path(volume.path(), "profile-app.json"), stored.to_string()).unwrap();
        assert_eq!(Node::boot(&volume, &[&app]).ports.refresh().await, refused, "{more}");
    }
}

#[actix::test]
async fn a_service_without_ip_sockets_raises_no_alarm() {
    let volume = volume();
    let mut node = Node::boot(&volume, &[&profile("app", APP, "").replace("audit", "enforce")]);
    node.ports.refresh().await;
    assert_eq!(node.alarming(), None);
}

#[actix::test]
async fn a_damaged_record_opens_nothing_and_is_reported() {
    let volume = volume();
    std::fs::write(state_file::path(volume.path(), FILE.name), "{\"prof").unwrap();
    let mut node = Node::boot(&volume, &[&profile("app", APP, "")]);
    node.facts.set_finalized(true);
    assert_eq!(node.ports.refresh().await, [(APP, 3320)]);
    assert!(node.facts.alarms.active().iter().any(|it| it.text.contains(FILE.name)));
}

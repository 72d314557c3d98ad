//! Loads the profiles of this image's services. A service whose profile is invalid stays down and reports
//! why, and one bad file never affects another service.

use std::sync::Arc;

use orama_actors::service::ServicePlan;
use orama_actors::services::{RefusedService, Roster};
use orama_actors::settings::Shipped;
use orama_actors::shared::facts::Facts;
use orama_policy::{Loaded, Policy};
use orama_protocol::profiles::ReleaseProfile;
use orama_release::Trust;

/// Pairs each profile with what its revisions are verified against: its text, the syscall sets, and the
/// release signers in `trust`.
pub(crate) fn shipped(mut loaded: Loaded, trust: Option<&Trust>) -> Vec<Shipped> {
    let shipped = loaded.policies.into_iter().map(|policy| Shipped {
        release: Arc::new(ReleaseProfile {
            service: policy.name.clone(),
            text: loaded.texts.remove(&policy.name).unwrap_or_default(),
            sets: loaded.sets.clone(),
            signers: trust.iter().flat_map(|trust| &trust.signers).map(ToString::to_string).collect(),
            threshold: trust.map_or(0, |trust| trust.threshold),
        }),
        policy: Arc::new(policy),
    });
    shipped.collect()
}

/// Plans the services that have a valid profile, and raises an alarm for each invalid one.
pub(crate) fn of(loaded: &Loaded, facts: &Facts) -> (Vec<Arc<Policy>>, Roster) {
    let policies: Vec<Arc<Policy>> = loaded.policies.iter().cloned().map(Arc::new).collect();
    let refused = loaded.refused.iter().cloned().map(|refused| {
        facts
            .alarms
            .raise_until_reboot(&format!("service {}: policy refused: {}", refused.service, refused.reason));
        RefusedService { name: refused.service, reason: refused.reason }
    });
    let roster = Roster {
        refused: refused.collect(),
        plans: policies.iter().map(|policy| Arc::new(ServicePlan::from_policy(policy))).collect(),
    };
    (policies, roster)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use orama_actors::registry::ActorRegistry;
    use orama_actors::service::SandboxLauncher;
    use orama_actors::service::launch::LaunchThread;
    use orama_actors::services::{ServicesActor, supervise_services};
    use orama_actors::shared::ports::Console;
    use orama_actors::shared::supervise::{INTENSITY, supervise};
    use orama_protocol::agent::ServiceState;

    use super::*;

    struct Silent;

    impl Console for Silent {
        fn line(&self, _: &str) {}
    }

    fn profile(name: &str, uid: u32, more: &str) -> Vec<u8> {
        format!(
            "version = 1\nname = \"{name}\"\nbinary = \"/opt/orama/bin/{name}\"\n{more}\n[user]\nuid = {uid}\n\
             [seccomp]\nmode = \"enforce\"\nsets = [\"base\"]\n"
        )
        .into_bytes()
    }

    /// Returns one invalid profile of each kind: its name, its content, the position that its status must
    /// begin with, and words that the status must contain.
    fn bad() -> Vec<(&'static str, Vec<u8>, &'static str, &'static str)> {
        let deep = [b"x = ".as_slice(), &b"[".repeat(100_000)].concat();
        let cut = profile("cut", 2000, "")[..60].to_vec();
        vec![
            ("empty", Vec::new(), ":1:1: ", "empty"),
            ("huge", vec![b'#'; (1 << 20) + 1], ":1:1: ", "larger than"),
            ("nested", deep, ":1:", ""),
            ("latin", b"version = 1\nname = \"caf\xe9\"\n".to_vec(), ":2:12: ", "not UTF-8"),
            ("cut", cut, ":", ""),
            ("unknown", profile("unknown", 2001, "colour = \"red\""), ":4:1: ", "colour"),
            ("limits", profile("limits", 2002, "[cgroup]\npids = 0"), ":5:8: ", "pids"),
            (
                "relative",
                profile("relative", 2003, "[filesystem]\nwritable = [\"data\"]"),
                ":5:13: ",
                "must be absolute",
            ),
            ("escape", profile("escape", 2004, "[filesystem]\nwritable = [\"/a/../etc\"]"), ":5:13: ", ".."),
            ("root", profile("root", 0, ""), ":6:7: ", "uid"),
            ("twin", profile("rqlite", 2005, ""), ":2:1: ", "already taken by"),
            (
                "same-uid",
                profile("same-uid", 1001, ""),
                ":6:1: ",
                "uid 1001 is already taken by service `rqlite`",
            ),
            ("loop-a", profile("loop-a", 2006, "after = [\"loop-b\"]"), ":4:1: ", "cycle"),
            ("loop-b", profile("loop-b", 2007, "after = [\"loop-a\"]"), ":4:1: ", "cycle"),
            ("lonely", profile("lonely", 2008, "after = [\"rqlit\"]"), ":4:1: ", "rqlite"),
            (
                "no-set",
                {
                    let text = String::from_utf8(profile("no-set", 2009, "")).unwrap();
                    text.replace("base", "bass").into_bytes()
                },
                ":9:9: ",
                "bass",
            ),
        ]
    }

    #[actix_web::test]
    async fn every_kind_of_bad_file_takes_only_its_own_service_down() {
        let folder = tempfile::tempdir().unwrap();
        let shipped = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("policies");
        fs::create_dir(folder.path().join("sets")).unwrap();
        for place in ["", "sets"] {
            for entry in fs::read_dir(shipped.join(place)).unwrap() {
                let path = entry.unwrap().path();
                if path.is_file() {
                    fs::copy(&path, folder.path().join(place).join(path.file_name().unwrap())).unwrap();
                }
            }
        }
        for (name, content, _, _) in bad() {
            fs::write(folder.path().join(format!("{name}.toml")), content).unwrap();
        }
        fs::create_dir(folder.path().join("folder.toml")).unwrap();
        let registry = ActorRegistry::default();
        let (policies, roster) = of(&orama_policy::load_dir(folder.path()).unwrap(), &registry.facts);
        assert_eq!(roster.plans.len(), 8, "all that we ship load: {:?}", roster.refused);
        let launcher = SandboxLauncher::new(policies, registry.facts.clone(), folder.path().into()).unwrap();
        let launch = LaunchThread::start(Arc::new(launcher), folder.path()).unwrap();
        let console: Arc<dyn Console> = Arc::new(Silent);
        let links =
            supervise_services(&registry.restarts, registry.clone(), &roster, &launch, &console, |gave_up| {
                panic!("{gave_up}")
            });
        let (roster, owned) = (Arc::new(roster), registry.clone());
        drop(supervise(
            "services",
            &registry.services,
            &registry.restarts,
            INTENSITY,
            |_| (),
            move |_| ServicesActor::new(owned.clone(), &roster, launch.clone(), &links),
        ));
        while registry.facts.states.services().len() < 8 + bad().len() + 1 {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        let services = registry.facts.states.services();
        for (name, _, place, what) in bad() {
            let status = &services[name];
            let begin = format!("{}{place}", folder.path().join(format!("{name}.toml")).display());
            assert_eq!(status.state, ServiceState::Refused, "{name}");
            assert!(
                status.reason.starts_with(&begin),
                "{name}: {:?} does not begin with {begin}",
                status.reason
            );
            assert!(status.reason.contains(what), "{name}: {}", status.reason);
        }
        assert!(services["folder"].reason.contains("not a regular file"));
        for name in orama_protocol::agent::LOG_SERVICES.iter().filter(|name| **name != "agent") {
            assert_eq!(services[*name].state, ServiceState::Waiting, "{name}: {}", services[*name].reason);
        }
        let alarms = registry.facts.node.get().alarms;
        assert_eq!(alarms.iter().filter(|alarm| alarm.contains("policy refused")).count(), bad().len() + 1);
    }
}

//! `orama service`, against a gateway whose nodes judge the settings with the agent's own check.

use std::sync::Mutex;

use orama_config::settings::{Document, Settings};
use orama_config::statement::Authority;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::statement::{ClusterStatements, OwnerStatement};
use orama_wallet::{Address, SecretKey};
use serde_json::{Value, json};

use crate::support::{Answer, FakeGateway, Orama, Ran, error, fake_rw, ok};

const PROFILE: &str = "version = 1\nname = \"cache\"\nbinary = \"/opt/cache\"\nuser = { uid = 2001 }\n\
    [cgroup]\npids = 9\n[seccomp]\nmode = \"enforce\"\nsets = [\"own\"]\n";
const SET: &str = "version = 1\nname = \"own\"\n[[allow]]\nsyscalls = [\"read\"]\nwhy = \"input\"\n";
const NODES: [&str; 2] = ["node-10.0.0.1", "node-10.0.0.2"];

/// 0x11 is the owner, and 0x22 the wallet of `FAKE_RW=another`.
pub fn wallet(byte: u8) -> Address {
    SecretKey::from_bytes(&[byte; 32]).unwrap().public_key().address()
}

/// The first node has the label `eu`. A profile with the word `crashes` reverts on the second node and stops the first.
/// With the word `leaves`, the second node is removed after the delivery. All `signers` must sign.
fn cluster(signers: &[u8], silent: Value) -> FakeGateway {
    let release = ReleaseProfile {
        service: "cache".into(),
        text: PROFILE.into(),
        sets: [("own".into(), SET.into())].into(),
        signers: signers.iter().map(|byte| wallet(*byte).to_string()).collect(),
        threshold: signers.len() as u8,
    };
    cluster_of(release, silent)
}

pub fn cluster_of(release: ReleaseProfile, silent: Value) -> FakeGateway {
    let held = Mutex::new(None::<OwnerStatement>);
    FakeGateway::start(move |request, _| {
        let mut held = held.lock().unwrap();
        match request.line.split('?').next().unwrap() {
            "GET /v1/node/profile" => ok(&json!(release).to_string()),
            "GET /v1/node/refusals" => refusals(&request.line),
            "GET /v1/fleet/report" => report(),
            "POST /v1/cluster/statement" => {
                let statement: OwnerStatement = serde_json::from_str(&request.body).unwrap();
                if let Err(refusal) = Authority::owner(wallet(0x11), "id").verify(&statement) {
                    return error(refusal.status(), &refusal.to_string());
                }
                *held = Some(statement.clone());
                ok(&json!(state(held.as_ref(), &release, &silent).delivery(&statement)).to_string())
            }
            _ => {
                let mut state = state(held.as_ref(), &release, &silent);
                if json!(*held).to_string().contains("leaves") {
                    state.nodes.remove(NODES[1]);
                }
                ok(&json!(state).to_string())
            }
        }
    })
}

fn state(held: Option<&OwnerStatement>, release: &ReleaseProfile, silent: &Value) -> ClusterStatements {
    let settings = held.map_or_else(Settings::default, |it| Document::of(it).unwrap().strict().unwrap());
    let heads = held
        .map_or(json!({}), |it| json!({ "settings": { "sequence": it.sequence, "sha256": it.sha256() } }));
    let node = |id: &str| {
        let service = settings.service_on(id, "cache");
        let resolved = service.resolve(release, "id").unwrap();
        let change = match service.profile.as_ref().is_some_and(|text| text.contains("crashes")) {
            _ if resolved.check_signatures(release, &service.signatures).is_err() => "refused",
            true if id == NODES[1] => "reverted",
            true => "stopped",
            false => "done",
        };
        let cache = json!({
            "sequence": held.map_or(0, |it| it.sequence), "change": change, "run": service.run.unwrap_or(true),
            "mode": format!("{:?}", resolved.policy.seccomp.mode).to_lowercase(), "revision": resolved.revision,
            "base": release.sha256(), "detail": (change == "reverted").then_some("it exited"),
        });
        let progress = json!({ "sequence": held.map_or(0, |it| it.sequence), "network": "done" });
        json!({ "held": heads, "settings": { "network": "dhcp", "progress": progress }, "profiles": { "cache": cache } })
    };
    let state = json!({
        "cluster": "id", "owner": wallet(0x11).to_string(), "statements": Vec::from_iter(held),
        "nodes": { NODES[0]: node(NODES[0]), NODES[1]: node(NODES[1]) }, "silent": silent,
    });
    serde_json::from_value(state).unwrap()
}

pub fn report() -> Answer {
    let node = |id: &str, labels: &[&str]| {
        json!({
            "node_id": id, "labels": labels, "wg_ip": id.trim_start_matches("node-"), "public_ip": "192.0.2.1",
            "role": "agent", "reachable": true, "healthy": true, "phase": "running", "version": "2",
            "unhealthy_services": [], "detail": "", "profiles": { "cache": { "mode": "audit", "revision": "0123" } },
        })
    };
    ok(&json!({ "at": "2026-01-01T00:00:00Z", "nodes": [node(NODES[0], &["eu"]), node(NODES[1], &[])] })
        .to_string())
}

/// Both nodes saw `read` and `fsync`, and the second also `listen`. Their texts must not get into a patch.
fn refusals(request: &str) -> Answer {
    let numbers: &[u32] = if request.contains(NODES[1]) { &[0, 74, 50] } else { &[0, 74] };
    let refusal = |number: &u32| {
        json!({
            "service": "cache", "syscall": "ptrace", "number": number, "args": [3, 0, 0, 0, 0, 0], "call": "ptrace",
            "action": "ran", "count": 2, "first_seen": "", "last_seen": "", "patch": "ptrace",
        })
    };
    ok(&json!({ "refusals": numbers.iter().map(refusal).collect::<Vec<_>>() }).to_string())
}

fn read(orama: &Orama, gateway: &FakeGateway, command: &str) -> Ran {
    orama.at(gateway, &command.split(' ').collect::<Vec<_>>())
}

#[track_caller]
pub fn change(orama: &Orama, gateway: &FakeGateway, command: &str, code: i32) -> Ran {
    let ran = orama.at(gateway, &command.split(' ').chain(["--yes", "--rw", fake_rw()]).collect::<Vec<_>>());
    assert_eq!(ran.code, code, "{ran:?}");
    ran
}

pub fn submitted(gateway: &FakeGateway) -> usize {
    gateway.requests().iter().filter(|request| request.line == "POST /v1/cluster/statement").count()
}

/// One field of each node's status.
fn status(orama: &Orama, gateway: &FakeGateway, field: &str) -> [Value; 2] {
    let status: Value = serde_json::from_str(&read(orama, gateway, "--json service status").out).unwrap();
    NODES.map(|id| status["services"]["cache"][id][field].clone())
}

#[test]
fn a_rollout_does_not_wait_for_a_node_that_is_removed_meanwhile() {
    let (orama, gateway) = (Orama::new(), cluster(&[0x11], json!({})));
    orama.file("cache.toml", &format!("description = \"leaves\"\n{PROFILE}"));
    let ran = change(&orama, &gateway, "service apply cache.toml --approve", 0);
    assert!(
        ran.err.contains("node-10.0.0.1: cache runs") && !ran.err.contains("node-10.0.0.2: cache"),
        "{ran:?}"
    );
}

#[test]
fn the_refusals_of_all_nodes_become_one_patch_that_is_then_enforced() {
    let (orama, gateway) = (Orama::new(), cluster(&[0x11], json!({})));
    assert!(change(&orama, &gateway, "service mode cache audit", 4).err.contains("--approve"));
    assert!(change(&orama, &gateway, "service mode cache audit --dry-run", 0).err.contains("0 of the 1"));
    assert_eq!(submitted(&gateway), 0);
    change(&orama, &gateway, "service mode cache audit --approve", 0);
    assert_eq!(status(&orama, &gateway, "mode"), ["audit", "audit"]);

    let profile = read(&orama, &gateway, "service profile cache").out;
    assert_eq!(profile, PROFILE);
    orama.file("cache.toml", &profile);
    let patch = read(&orama, &gateway, "service refusals cache.toml").out;
    assert!(patch.contains("4 × fsync(") && patch.contains("2 × listen("), "{patch}");
    assert!(!patch.contains("ptrace") && !patch.contains("\"read\""), "{patch}");
    assert!(!read(&orama, &gateway, "service refusals cache.toml --label eu").out.contains("listen"));
    orama.file("cache.toml", &format!("\u{feff}{profile}{patch}").replace('\n', "\r\n"));
    assert_eq!(read(&orama, &gateway, "service refusals cache.toml").out, "");

    let ran = change(&orama, &gateway, "service apply cache.toml --approve", 0);
    assert!(ran.err.contains("+ system calls: listen") && !ran.err.contains("/opt/cache"), "{ran:?}");
    assert!(ran.err.contains("    +[[seccomp.allow]]"), "the text's diff is shown: {ran:?}");
    assert!(ran.err.contains("node-10.0.0.2: cache runs in enforce mode, revision "), "{ran:?}");
    orama.file("again.toml", &read(&orama, &gateway, "service profile cache").out);
    assert!(change(&orama, &gateway, "service apply again.toml", 0).out.starts_with("nothing changes"));
    assert_eq!(read(&orama, &gateway, "service profile cache --release").out, PROFILE);

    change(&orama, &gateway, "service reset cache", 0);
    assert!(!read(&orama, &gateway, "config get").out.contains("cache"));
}

#[test]
fn signers_on_other_machines_approve_exactly_one_profile() {
    let (orama, gateway) = (Orama::new(), cluster(&[0x11, 0x22], json!({})));
    let looser = PROFILE.replace("pids = 9", "pids = 10");
    let apply = "service apply cache.toml --approve --approvals request.json";
    orama.file("cache.toml", &looser);
    assert!(change(&orama, &gateway, apply, 4).err.contains("`orama service sign request.json`"));
    let request = std::fs::read_to_string(orama.folder.path().join("request.json")).unwrap();

    let signer = Orama::new().variable("FAKE_RW", "another");
    let sign = |text: &str| {
        let file = signer.file("request.json", text);
        let ran = signer.run(&["service", "sign", "request.json", "--yes", "--rw", fake_rw()], "");
        (ran, std::fs::read_to_string(file).unwrap())
    };
    assert_eq!(sign("{}").0.code, 2);
    assert_eq!(sign(&request.replace(&wallet(0x22).to_string(), &wallet(0x33).to_string())).0.code, 4);
    let stranger = wallet(0x44).to_string();
    let ran = signer.run(&["service", "sign", "request.json", "--yes", "--external-signer", &stranger], "");
    assert!(ran.err.contains("does not sign releases") && !ran.err.contains("signing:"), "{ran:?}");
    let (ran, signed) = sign(&request.replace('\n', "\r\n"));
    assert!(ran.err.contains("9 -> 10") && ran.out.contains("has enough signatures"), "{ran:?}");
    let file = orama.file("request.json", &signed);

    orama.file("cache.toml", &PROFILE.replace("pids = 9", "pids = 11"));
    assert!(change(&orama, &gateway, apply, 2).err.contains("for another profile"));
    assert_eq!((submitted(&gateway), std::fs::read_to_string(file).unwrap()), (0, signed));
    orama.file("cache.toml", &looser);
    change(&orama, &gateway, "service apply cache.toml --approvals request.json", 0);
    change(&orama, &gateway, "service mode cache audit --label eu", 4);
    assert_eq!(status(&orama, &gateway, "change"), ["done", "done"]);
}

#[test]
fn what_nodes_would_refuse_is_not_sent() {
    let (orama, gateway) = (Orama::new(), cluster(&[0x11], json!({})));
    for (text, code, why) in [
        (PROFILE.replace("2001", "2002"), 2, "publish a release"),
        (PROFILE.replace("\"own\"", "\"base\""), 2, "cache.toml:9:"),
        (PROFILE.replace("\"cache\"", "\"other\""), 5, "cannot find the service other"),
        ("name = \n".into(), 2, "cache.toml:1:"),
        (String::new(), 2, "cache.toml"),
    ] {
        orama.file("cache.toml", &text);
        let ran = change(&orama, &gateway, "service apply cache.toml", code);
        assert!(ran.err.contains(why), "{ran:?}");
    }
    change(&orama, &gateway, "service disable gateway", 2);
    orama.file("settings.toml", "services.cache.mode = 'audit'");
    change(&orama, &gateway, "config apply settings.toml", 4);
    assert_eq!(submitted(&gateway), 0);
}

#[test]
fn a_revert_names_its_node_and_can_be_tried_again() {
    let (orama, gateway) = (Orama::new(), cluster(&[0x11], json!({})));
    orama.file("cache.toml", &format!("{PROFILE}# crashes"));
    for attempts in 1..=2 {
        let ran = change(&orama, &gateway, "service apply cache.toml", 1);
        assert!(ran.err.contains("cannot roll out cache: node-10.0.0.2 reverted: it exited"), "{ran:?}");
        assert_eq!(submitted(&gateway), attempts);
    }
}

#[test]
fn a_label_overrides_the_cluster() {
    let (orama, gateway) = (Orama::new(), cluster(&[0x11], json!({})));
    change(&orama, &gateway, "service enable cache --label eu", 0);
    assert!(change(&orama, &gateway, "service disable cache", 0).err.contains("node-10.0.0.2: cache is off"));
    assert_eq!(status(&orama, &gateway, "run"), [true, false]);

    change(&orama, &gateway, "service mode cache audit --approve", 0);
    orama.file("cache.toml", &PROFILE.replace("pids = 9", "pids = 8"));
    change(&orama, &gateway, "service apply cache.toml --label eu", 0);
    assert_eq!(status(&orama, &gateway, "mode"), ["enforce", "audit"]);
    assert!(
        change(&orama, &gateway, "service reset cache", 0).err.contains("service reset cache --label eu")
    );
    assert_eq!(status(&orama, &gateway, "revision").map(|revision| revision.is_null()), [false, true]);
}

#[test]
fn status_shows_modes_and_a_node_that_is_off_leaves_commands_unfinished() {
    let (orama, gateway) = (Orama::new(), cluster(&[0x11], json!({ "node-10.0.0.3": "unreachable" })));
    assert!(read(&orama, &gateway, "status").out.contains("all healthy; cache: audit, revision 0123"));
    assert!(read(&orama, &gateway, "service status").out.ends_with("node-10.0.0.3: unreachable\n"));
    orama.file("cache.toml", PROFILE);
    let ran = read(&orama, &gateway, "service refusals cache.toml");
    assert!(ran.code == 6 && ran.out.contains("fsync") && ran.err.contains("node-10.0.0.3"), "{ran:?}");
    change(&orama, &gateway, "service mode cache audit --approve", 6);
    change(&orama, &gateway, "service mode cache audit --approve --node node-10.0.0.3", 3);
}

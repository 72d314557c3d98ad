use orama_wallet::SecretKey;

use super::*;
use crate::settings::{Document, Scope, Settings, Update};

const PROFILE: &str = "version = 1\nname = 'app'\nbinary = '/app'\nuser.uid = 2001\ncgroup.pids = 32\n\
                       seccomp.mode = 'enforce'\nseccomp.sets = ['base', 'files']\n";

fn key(byte: u8) -> SecretKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap()
}

fn release() -> ReleaseProfile {
    ReleaseProfile {
        service: "app".into(),
        text: PROFILE.into(),
        sets: Sets::BUILTIN.iter().map(|(name, text)| ((*name).into(), (*text).into())).collect(),
        signers: [1, 2, 3].map(|byte| key(byte).public_key().address().to_string()).into(),
        threshold: 2,
    }
}

fn revised(from: &str, to: &str) -> Service {
    let profile = Some(PROFILE.replace(from, to));
    Service { profile, base: Some(release().sha256()), ..Service::default() }
}

fn signed(service: &Service, signers: &[u8]) -> Vec<String> {
    let approval = service.resolve(&release(), "ours").unwrap().approval;
    signers.iter().map(|byte| key(*byte).sign(&approval.to_string()).to_string()).collect()
}

fn judge(
    service: &Service,
    release: &ReleaseProfile,
    cluster: &str,
    signatures: &[String],
) -> Result<(), String> {
    service.resolve(release, cluster)?.check_signatures(release, signatures)
}

#[test]
fn only_what_is_no_looser_passes_without_the_release_signers() {
    let mode = |mode| Service { mode: Some(mode), ..Service::default() };
    for (service, passes) in [
        (mode(Mode::Enforce), true),
        (revised(", 'files'", ""), true),
        (revised("32", "16"), true),
        (mode(Mode::Audit), false),
        (revised("'enforce'", "'audit'"), false),
        (revised("'files'", "'network'"), false),
        (revised("32", "33"), false),
        (revised("version", "firewall.public_tcp = [80]\nversion"), false),
        (revised("version", "arguments = ['--no-password']\nversion"), false),
        (revised("version", "environment.MODULE = '/tmp/x'\nversion"), false),
    ] {
        let resolved = service.resolve(&release(), "ours").unwrap();
        assert_eq!(resolved.check_signatures(&release(), &[]).is_ok(), passes, "{service:?}");
    }
}

#[test]
fn signatures_count_once_and_only_for_what_was_signed() {
    let (looser, ours) = (revised("32", "64"), release());
    let good = signed(&looser, &[1, 9, 3]);
    judge(&looser, &ours, "ours", &good).unwrap();
    let error = judge(&looser, &ours, "ours", &signed(&looser, &[1, 1, 9])).unwrap_err();
    assert!(error.contains("32 -> 64") && error.contains("1 of the 2 signatures"), "{error}");

    let mut other_set = release();
    other_set.sets.get_mut("files").unwrap().push_str("# changed\n");
    let audit = Service { mode: Some(Mode::Audit), ..looser.clone() };
    assert!(judge(&looser, &ours, "theirs", &good).is_err());
    assert!(judge(&revised("32", "65"), &ours, "ours", &good).is_err());
    assert!(judge(&audit, &ours, "ours", &good).is_err());
    assert!(judge(&looser, &other_set, "ours", &good).is_err());
    assert!(judge(&looser, &ReleaseProfile { threshold: 0, ..release() }, "ours", &good).is_err());
    judge(&looser, &ours, "ours", &signed(&audit, &[2, 3])).unwrap();
}

#[test]
fn a_revision_changes_no_identity_and_yields_to_another_release() {
    for (from, to, key) in [
        ("'app'", "'other'", "`name`"),
        ("/app", "/bin/other", "`binary`"),
        ("2001", "1001", "[user]"),
        ("version", "filesystem.writable = ['/opt/orama/.orama/data/rqlite']\nversion", "`writable`"),
    ] {
        let error = revised(from, to).resolve(&release(), "ours").unwrap_err();
        assert!(error.contains(key), "{error}");
    }
    let next = ReleaseProfile { text: PROFILE.replace("32", "8"), ..release() };
    let resolved = revised("32", "16").resolve(&next, "ours").unwrap();
    assert!(resolved.superseded && !resolved.needs_signers && resolved.revision.is_none());
    assert_eq!(resolved.policy.cgroup.pids, Some(8));
}

#[test]
fn settings_that_could_lock_the_cluster_are_refused_in_every_layer() {
    let revision = format!("profile = ''\nbase = '{}'", release().sha256());
    for (name, keys) in [
        ("gateway", "run = false"),
        ("registry", "run = false"),
        ("vault-guardian", "run = false"),
        ("vault-guardian", "mode = 'enforce'"),
        ("gateway", &revision),
        ("app", "profile = ''"),
        ("app", "mode = 'off'"),
        ("app", "enabled = false"),
        ("App", "run = true"),
    ] {
        for layer in ["", "label.eu.", "node.'node-10.0.0.2'."] {
            let text = format!("[{layer}services.{name}]\n{keys}");
            assert!(Settings::parse(&text).is_err(), "{text}");
        }
    }
    Settings::parse(&format!("[services.gateway]\nmode = 'Audit'\n[services.app]\n{revision}")).unwrap();
}

#[test]
fn layers_override_key_by_key_and_a_revision_survives_signing() {
    let text = portable(&format!("# 2 ×\tcall — seen\n{PROFILE}").replace('\n', "\r\n")).unwrap();
    assert_eq!(text, format!("# 2 x call ? seen\n{PROFILE}"));
    assert!(portable("why = 'a — b'").is_err());

    let cluster =
        Service { run: Some(false), signatures: vec!["a".into()], profile: Some(text), ..revised("", "") };
    let label = Service {
        run: Some(true),
        mode: Some(Mode::Audit),
        signatures: vec!["b".into()],
        ..Service::default()
    };
    let (eu, members) = (Scope::Label("eu".into()), [("eu".to_owned(), vec!["node-10.0.0.2".to_owned()])]);
    let document = Document::default().with_service(&Scope::Cluster, "app", &cluster).unwrap();
    let document = document.with_service(&eu, "app", &label).unwrap().with_members(members.into());
    let document = Document::of(&document.draft("ours", 1, &[0; 32]).unwrap()).unwrap();
    assert_eq!(document.service(&eu, "app"), label);

    let settings = document.strict().unwrap();
    let both = Service { profile: cluster.profile.clone(), base: cluster.base.clone(), ..label };
    let both = Service { signatures: vec!["b".into(), "a".into()], ..both };
    assert_eq!(settings.service_on("node-10.0.0.3", "app"), cluster);
    assert_eq!(settings.service_on("node-10.0.0.2", "app"), both);
    assert_eq!(settings.for_node("node-10.0.0.2", Update::default()).services.0["app"], both);
    assert!(document.with_service(&eu, "app", &Service::default()).unwrap().labels().is_empty());
}

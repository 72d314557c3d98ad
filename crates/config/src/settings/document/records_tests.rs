use std::collections::BTreeMap;

use orama_release::Hash;
use orama_wallet::SecretKey;

use super::*;
use crate::settings::declarations::Declaration;
use crate::settings::deployers::Key;
use crate::settings::deployments::with_version;
use crate::settings::extension::extend;
use crate::settings::homes::Home;
use crate::settings::services::Service;
use crate::settings::{Scope, SettingsError};
use crate::statement::{Authority, Taken};

/// The latest statement of each kind, as a gateway has them.
#[derive(Clone, Default)]
struct Held(BTreeMap<String, OwnerStatement>);

impl Held {
    fn merged(&self) -> Merged {
        Merged::of(self.0.values()).unwrap()
    }

    fn admit(&mut self, statement: OwnerStatement) {
        assert_eq!(Authority::Gateway.admit(&self.0, &statement), Ok(Taken::New), "{}", statement.kind);
        self.0.insert(statement.kind.clone(), statement);
    }

    /// Returns the kinds that it has signed, in their order.
    fn change(&mut self, may_record: bool, edit: impl FnOnce(Document) -> Document) -> Vec<String> {
        let before = self.merged();
        let after = edit(before.document.clone());
        let parts = plan(&before, &after, may_record).unwrap();
        for part in &parts {
            let sequence = |kind: &str| self.0.get(kind).map_or(0, |it| it.sequence);
            let draft = part.draft("ours", sequence(&part.kind()) + 1, sequence(Document::KIND), &[0; 32]);
            self.admit(draft.unwrap());
        }
        let differences = self.merged().document.changes(&after);
        assert!(
            differences.iter().all(|it| it.key.starts_with(INDEX) || it.key == declarations::TABLE),
            "{differences:?}"
        );
        parts.iter().map(Part::kind).collect()
    }
}

fn version(settings: &Document, name: &str, mark: &str) -> Document {
    let history = settings.deployments().unwrap().remove(name).unwrap_or_default();
    settings.with_versions(name, &with_version(&history, Hash::of(mark.as_bytes()), 0, mark)).unwrap()
}

fn declared(settings: &Document, name: &str, padding: usize) -> Result<Document, SettingsError> {
    let profile = format!("root.image = true\n# {}", "x".repeat(padding));
    settings.with_declaration(name, Some(Declaration::new(profile, Vec::new())))
}

fn deployed(settings: &Document, name: &str) -> Document {
    let settings = declared(settings, name, 0).unwrap().with_credential(name, "password", Some(name));
    version(&settings.unwrap(), name, "one")
}

fn with_home(settings: Document, name: &str) -> Document {
    settings.with_home(name, &Home::new("node-10.0.0.1".into(), "key".into(), 1))
}

#[test]
fn a_change_signs_only_the_statements_that_it_touches() {
    let mut held = Held::default();
    assert_eq!(held.change(true, |it| deployed(&it, "shop")), ["application.shop"]);
    assert_eq!(
        held.change(true, |it| with_home(deployed(&it, "shop-db"), "shop-db")),
        ["settings", "application.shop-db"]
    );
    assert_eq!(held.change(true, |it| version(&it, "shop", "two")), ["application.shop"]);
    let password = |it: Document| it.with_credential("shop-db", "password", Some("new")).unwrap();
    assert_eq!(held.change(true, password), ["application.shop-db"]);
    let service = |it: Document, service| it.with_service(&Scope::Cluster, "shop", &service).unwrap();
    let off = Service { run: Some(false), ..Service::default() };
    assert_eq!(held.change(true, |it| service(it, off.clone())), ["settings"]);
    let audited = Service { mode: Some(orama_policy::Mode::Audit), ..off };
    assert_eq!(held.change(true, |it| service(it, audited)), ["application.shop"]);
    assert_eq!(held.change(true, |it| it), [""; 0]);
    assert!(held.0["settings"].secret.is_none() && !held.0["application.shop"].body.contains("shop-db"));

    assert_eq!(
        held.change(true, |it| it.without_service("shop-db").unwrap()),
        ["application.shop-db", "settings"]
    );
    assert!(held.0["application.shop-db"].secret.is_none() && held.merged().awaited.is_empty());
    assert_eq!(held.change(true, |it| deployed(&it, "shop-db")), ["application.shop-db"]);
}

#[test]
fn an_application_stays_in_the_settings_until_it_changes_after_finalizing() {
    let mut held = Held::default();
    assert_eq!(held.change(false, |it| deployed(&deployed(&it, "shop"), "blog")), ["settings"]);
    assert!(!held.0["settings"].body.contains(INDEX), "release 0.6 refuses an unknown key");
    let earlier = Document::of(&held.0["settings"]).unwrap();
    assert_eq!(held.change(true, |it| version(&it, "shop", "two")), ["application.shop", "settings"]);
    let mut interrupted = held.clone();
    interrupted.0.insert("settings".into(), earlier.draft("ours", 1, &[0; 32]).unwrap());
    assert_eq!(interrupted.change(true, |it| it), ["settings"]);
    let settings = &held.0["settings"];
    assert!(settings.body.contains("deployment.blog") && !settings.body.contains("deployment.shop"));
    assert!(!settings.secret.as_ref().unwrap().expose().contains("shop"));

    let current = held.merged().document;
    assert_eq!(earlier.clone().with_records_of(&current).deployments(), current.deployments());
    let recorded = current.recorded();
    assert_eq!(earlier.writes_past_record(&earlier, &recorded), None);
    assert_eq!(
        version(&earlier, "shop", "lost").writes_past_record(&earlier, &recorded),
        Some("shop".into())
    );
    let listed = Document::of(&held.0["settings"]).unwrap();
    assert_eq!(listed.writes_past_record(&earlier, &recorded), None);
    assert!(earlier.writes_past_record(&listed, &recorded).is_some());
}

#[test]
fn a_removed_application_does_not_start_from_its_earlier_record() {
    let mut held = Held::default();
    held.change(true, |it| with_home(deployed(&it, "db"), "db"));
    let earlier = held.0["application.db"].clone();
    held.change(true, |it| it.without_service("db").unwrap());
    let merged = Merged::of([&held.0["settings"], &earlier]).unwrap();
    assert!(merged.awaited.contains("db") && merged.document.declarations().unwrap().is_empty());
}

#[test]
fn a_revert_keeps_the_placement_of_a_later_application() {
    let mut held = Held::default();
    let off = Service { run: Some(false), ..Service::default() };
    held.change(true, |it| deployed(&it, "shop").with_service(&Scope::Cluster, "shop", &off).unwrap());
    let current = held.merged().document;
    let reverted = Document::default().with_placements_since(&current).with_records_of(&current);
    assert_eq!(reverted.service(&Scope::Cluster, "shop"), off);
}

#[test]
fn an_application_is_awaited_while_one_of_its_two_statements_has_not_arrived() {
    let mut held = Held::default();
    held.change(true, |it| deployed(&it, "blog"));
    held.change(true, |it| with_home(deployed(&it, "db"), "db"));
    let without = |held: &Held, kind: &str| Merged::of(held.0.values().filter(|it| it.kind != kind)).unwrap();
    for (missing, awaited) in [("settings", "db"), ("application.blog", "blog")] {
        let merged = without(&held, missing);
        assert_eq!(Vec::from_iter(&merged.awaited), [awaited]);
        assert_eq!(merged.document.declarations().unwrap().len(), 1, "the other one is not affected");
        let refused = plan(&merged, &deployed(&merged.document, awaited), true).err();
        assert_eq!(refused, Some(PlanError::Awaited(awaited.into())));
    }
}

#[test]
fn a_record_changes_nothing_but_its_application() {
    let mut held = Held::default();
    held.change(true, |it| deployed(&deployed(&it, "shop"), "blog"));
    let before = held.merged().document;
    let foreign = "\n[services.shop]\nrun = false\n[services.blog]\nmode = 'audit'\n[update]\nchannel = 'x'";
    held.0.get_mut("application.shop").unwrap().body += foreign;
    assert_eq!(held.merged().document.changes(&before), []);
    held.0.get_mut("application.shop").unwrap().body += "\n[[deployment.shop]]\nfrom_the_future = 1";
    assert_eq!((held.merged().awaited.len(), held.merged().record_sequence("blog")), (1, 1));
}

#[test]
fn a_deployer_extends_the_record_and_keeps_working_after_the_first_one() {
    let key = Key::generate(SecretKey::generate().unwrap().public_key().address()).unwrap();
    let mut held = Held::default();
    held.change(false, |it| deployed(&it, "shop").with_deployer("shop", "ci", Some(key.deployer())).unwrap());
    for (kind, mark) in [("settings", "two"), ("application.shop", "three")] {
        let versions =
            version(&held.merged().document, "shop", mark).deployments().unwrap().remove("shop").unwrap();
        let base = &held.0[kind];
        held.admit(OwnerStatement { secret: base.secret.clone(), ..extend(base, "shop", &versions, &key) });
        held.change(true, |it| it.with_credential("shop", "password", Some(mark)).unwrap());
        assert_eq!(held.merged().document.deployments().unwrap()["shop"], versions);
    }
}

#[test]
fn the_largest_cluster_fits_and_a_limit_never_blocks_a_version() {
    let mut held = Held::default();
    let names = Vec::from_iter((0..50).map(|number| format!("SOME_VARIABLE_{number}")));
    let value = "v".repeat(60);
    for number in 0..declarations::DECLARATIONS_MAX {
        let name = format!("application-{number}");
        let one = version(&declared(&Document::default(), &name, 5000).unwrap(), &name, "one");
        let one = one.with_credentials(&name, names.iter().map(|it| (it.as_str(), Some(value.as_str()))));
        let part = Part { application: Some(name), content: one.unwrap() };
        held.admit(part.draft("ours", 1, 0, &[0; 32]).unwrap());
    }
    let password = |it: Document| it.with_credential("application-7", "one-more", Some("x")).unwrap();
    assert_eq!(held.change(true, password), ["application.application-7"]);
    let full = held.merged();
    assert!(declared(&full.document, "one-more", 0).unwrap_err().to_string().contains("more than 250"));

    let mut held = Held::default();
    let empty = held.merged();
    let too_long = declared(&empty.document, "shop", RECORD_LIMIT_BYTES).unwrap();
    assert_eq!(plan(&empty, &too_long, true).err(), Some(PlanError::Record("shop".into())));
    held.change(true, |it| declared(&it, "shop", RECORD_LIMIT_BYTES - 200).unwrap());
    for number in 0..6 {
        held.change(true, |it| version(&it, "shop", &format!("{number:080}")));
    }
}

#[test]
fn settings_that_release_0_6_must_read_keep_its_limit() {
    let add = |settings: Document, number| declared(&settings, &format!("app-{number}"), 0).unwrap();
    let many = (0..=UNRECORDED_MAX).fold(Document::default(), add);
    assert_eq!(plan(&Merged::default(), &many, false).err(), Some(PlanError::Unrecorded));
    assert_eq!(plan(&Merged::default(), &many, true).map(|parts| parts.len()), Ok(UNRECORDED_MAX + 1));
}

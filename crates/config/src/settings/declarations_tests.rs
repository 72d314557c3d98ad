use orama_wallet::SecretKey;

use super::*;
use crate::settings::homes::Home;
use crate::settings::{Document, Scope};

fn profile(name: &str, uid: u32, more: &str) -> ReleaseProfile {
    let text = format!(
        "version = 1\nname = '{name}'\nbinary = '/a'\nuser.uid = {uid}\nseccomp.mode = 'audit'\n{more}"
    );
    ReleaseProfile { service: name.into(), text, ..ReleaseProfile::default() }
}

fn writes(folder: &str) -> String {
    format!("filesystem.writable = ['/opt/orama/.orama/data{folder}']\n")
}

#[test]
fn an_approval_is_for_one_profile_in_one_cluster_and_outlasts_new_sets() {
    let signer = SecretKey::from_bytes(&[1; 32]).unwrap();
    let signers = vec![signer.public_key().address().to_string()];
    let declared = ReleaseProfile { signers, threshold: 1, ..profile("shop", 2001, "") };
    let signatures = [signer.sign(&resolve(&declared, "ours").unwrap().approval.to_string()).to_string()];
    let check = |it: &ReleaseProfile, cluster| resolve(it, cluster)?.check_signatures(it, &signatures);
    let sets = [("base".to_owned(), String::new())].into();
    assert_eq!(check(&ReleaseProfile { sets, ..declared.clone() }, "ours"), Ok(()));
    assert!(
        check(&declared, "theirs").unwrap_err().contains("is not part of the release, and has 0 of the 1")
    );
    assert!(
        check(&ReleaseProfile { text: profile("shop", 2002, "").text, ..declared.clone() }, "ours").is_err()
    );
    assert!(check(&ReleaseProfile { signers: Vec::new(), ..declared.clone() }, "ours").is_err());
    // The approval of a revision that changes nothing must not pass for that of the declaration.
    let revision = Service::default().resolve(&declared, "ours").unwrap().approval;
    assert_ne!(revision, resolve(&declared, "ours").unwrap().approval);
}

#[test]
fn a_declared_service_gets_nothing_that_belongs_to_another() {
    let own = writes("/shop");
    for (declared, why) in [
        (ReleaseProfile { service: "other".into(), ..profile("shop", 2001, "") }, "has the name shop"),
        (profile("registry", 2001, ""), "belongs to OramaOS"),
        (profile("agent", 2001, ""), "belongs to OramaOS"),
        (profile("shop", 2001, &format!("{own}cluster.join = ['--join']")), "[cluster]"),
        (profile("shop", 2001, &format!("{own}backup = {{ format = 'rqlite', port = 1 }}")), "over HTTP"),
        (profile("shop", 2001, "[root]"), "[root]"),
        (profile("shop", 2001, &writes("/rqlite")), "can write only to"),
        (profile("shop", 2001, &writes("")), "can write only to"),
    ] {
        let refused = resolve(&declared, "ours").unwrap_err();
        assert!(refused.contains(why), "{refused}");
    }
    let policy = |it: ReleaseProfile| Service::default().resolve(&it, "").unwrap().policy;
    let shop = resolve(&profile("shop", 2001, &format!("{own}after = ['db']")), "ours").unwrap().policy;
    let cache = policy(profile("cache", 2003, "after = ['shop']"));
    for (db, why) in [
        (profile("db", 2002, &writes("/shop-db")), None),
        (profile("db", 2001, ""), Some("db has the uid 2001")),
        (profile("db", 2002, &writes("/shop/db")), Some("db writes to its folder")),
        (profile("db", 2002, &writes("")), Some("db writes to its folder")),
        (profile("db", 2002, "after = ['cache']"), Some("`after` leads back to it")),
    ] {
        let refused = check_beside(&shop, &[&policy(db), &cache]).err();
        assert_eq!(refused, why.map(|why| format!("cannot declare shop: {why}")));
    }
}

#[test]
fn no_file_of_settings_shows_sets_or_removes_a_declaration() {
    let declaration = Declaration::new(profile("shop", 2001, "").text, vec!["signature".into()]);
    let stored = Document::default().with_declaration("shop", Some(declaration.clone())).unwrap();
    assert_eq!(stored.part(&Scope::Cluster).to_string(), "");
    assert!(stored.lenient().1.is_empty());
    for scope in [Scope::Cluster, Scope::Node("node-10.0.0.1".into())] {
        let applied = Document::parse_part("update.channel = 'beta'", &stored, &scope).unwrap();
        assert_eq!(applied.declarations(), Ok([("shop".to_owned(), declaration.clone())].into()));
        assert!(applied.draft("id", 1, &[1; 32]).unwrap().body.contains(TABLE));
    }
    let refused = Document::parse(&stored.to_string(), &stored).unwrap_err();
    assert!(refused.to_string().contains("orama service add"), "{refused}");
    assert!(Document::default().with_declaration("../a", Some(declaration)).is_err());
    let emptied = stored.without_service("shop").unwrap().draft("id", 1, &[1; 32]).unwrap();
    assert!(emptied.body.contains(TABLE), "the previous release's gateway needs the empty table");
}

#[test]
fn a_removed_service_leaves_nothing_in_the_settings_and_takes_nothing_else_along() {
    let tables = |name: &str| {
        format!(
            "services.{name}.run = false\nquotas.{name}.disk = '1GiB'\nlabel.eu.services.{name}.run = true\n\
             node.'node-10.0.0.1'.quotas.{name}.disk = '2GiB'\ncredentials.{name}.token = 'secret'\n"
        )
    };
    let finish = |text: String, names: &[&str]| {
        let mut document = Document::parse(&text, &Document::default()).unwrap();
        for name in names {
            document = document.with_home(name, &Home::new("node-10.0.0.1".into(), "key".into(), 0));
            document =
                document.with_declaration(name, Some(Declaration::new(String::new(), Vec::new()))).unwrap();
        }
        document.with_members([("eu".to_owned(), vec!["node-10.0.0.1".to_owned()])].into())
    };
    let only_shop = "node.'node-10.0.0.2'.services.shop.run = true\n";
    let both = finish(tables("shop") + &tables("db") + only_shop, &["shop", "db"]);
    assert_eq!(both.without_service("shop").unwrap().changes(&finish(tables("db"), &["db"])), []);
}

#[test]
fn an_earlier_revision_gets_the_placement_of_a_service_that_was_declared_since() {
    let parse = |text: &str| Document::parse(text, &Document::default()).unwrap();
    let declare = |settings: Document| {
        let declaration = Declaration::new(profile("shop", 2001, "").text, Vec::new());
        settings.with_declaration("shop", Some(declaration)).unwrap()
    };
    let placed = "services.shop.run = false\nlabel.eu.services.shop.run = true\n\
                  node.'node-10.0.0.2'.services.shop.run = true\n";
    let current = declare(parse(&format!("{placed}services.olric.run = false")));
    let changes = parse("").with_placements_since(&current).changes(&parse(placed));
    assert!(changes.is_empty(), "{changes:?}");
    // The placement of a service that the revision already had is reverted.
    let earlier = declare(parse(""));
    assert!(earlier.clone().with_placements_since(&current).changes(&earlier).is_empty());
}

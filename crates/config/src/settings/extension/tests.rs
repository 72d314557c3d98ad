use orama_protocol::Redacted;
use orama_release::Hash;
use orama_wallet::SecretKey;

use super::*;
use crate::settings::deployments::with_version;
use crate::settings::homes::Home;
use crate::statement::{Authority, Taken};

/// A cluster with the services `shop` and `blog`, each with one deployer.
struct Rig {
    owner: SecretKey,
    shop: Key,
    blog: Key,
    settings: Document,
}

/// Returns the history with the image `first`, and after it this one.
fn versions(image: &str) -> Vec<Version> {
    let earlier = if image == "first" { Vec::new() } else { versions("first") };
    with_version(&earlier, Hash::of(image.as_bytes()), 7, "a\"b")
}

impl Rig {
    fn new() -> Self {
        let owner = SecretKey::generate().unwrap();
        let [shop, blog] = [(); 2].map(|()| Key::generate(owner.public_key().address()).unwrap());
        let mut settings = Document::default().with_credential("shop", "password", Some("secret")).unwrap();
        for (service, key) in [("shop", &shop), ("blog", &blog)] {
            settings = settings.with_versions(service, &versions("first")).unwrap();
            settings = settings.with_deployer(service, "ci", Some(key.deployer())).unwrap();
        }
        Self { owner, shop, blog, settings }
    }

    fn sign(&self, settings: &Document, sequence: u64) -> OwnerStatement {
        let mut statement = settings.draft("ours", sequence, &[0; 32]).unwrap();
        statement.signatures = vec![self.owner.sign(&statement.text()).to_string()];
        statement
    }

    fn admit(&self, held: &OwnerStatement, offered: &OwnerStatement) -> Result<Taken, Refusal> {
        let held = BTreeMap::from([(held.kind.clone(), held.clone())]);
        Authority::owner(self.owner.public_key().address(), "ours").admit_without_secret(&held, offered)
    }
}

#[test]
fn deployers_change_their_own_versions_and_the_owner_takes_them_over() {
    let rig = Rig::new();
    let base = rig.sign(&rig.settings, 5);
    let one = extend(&base, "shop", &versions("two"), &rig.shop);
    let two = extend(&one, "blog", &versions("three"), &rig.blog);
    let last =
        OwnerStatement { secret: base.secret.clone(), ..extend(&two, "shop", &versions("four"), &rig.shop) };
    for (held, offered) in [(&base, &one), (&one, &two), (&two, &last), (&base, &last)] {
        assert_eq!(rig.admit(held, offered), Ok(Taken::New));
    }
    assert!(Parts::of(&two).changes_only(&Parts::of(&one), "blog"));
    assert!(!Parts::of(&two).changes_only(&Parts::of(&one), "shop"));
    let expected = rig.settings.with_versions("shop", &versions("four")).unwrap();
    let expected = expected.with_versions("blog", &versions("three")).unwrap();
    let read = Document::of(&last).unwrap();
    assert_eq!((last.sequence, read.changes(&expected)), (8, vec![]));
    let next = rig.sign(&read, 9);
    assert!(rig.admit(&last, &next) == Ok(Taken::New) && !Parts::of(&next).is_extended());
    assert_eq!(Document::of(&next).unwrap().changes(&expected), []);
}

#[test]
fn a_key_changes_nothing_else() {
    let (rig, new) = (Rig::new(), versions("two"));
    let base = rig.sign(&rig.settings, 5);
    let good = extend(&base, "shop", &new, &rig.shop);
    let edited = |from: &str, to: &str| {
        assert!(good.body.contains(from), "{from}");
        OwnerStatement { body: good.body.replacen(from, to, 1), ..good.clone() }
    };
    let other_base = rig.sign(&rig.settings.with_deployer("blog", "ci", None).unwrap(), 5);
    let long = Version { label: "x".repeat(81), ..new[1].clone() };
    let forged = Version { image: new[1].image, ..new[0].clone() };
    let refused = [
        extend(&base, "blog", &new, &rig.shop),
        extend(&base, "gateway", &new, &rig.shop),
        extend(&base, "shop", &[], &rig.shop),
        extend(&base, "shop", &[long], &rig.shop),
        extend(&base, "shop", &[forged], &rig.shop),
        extend(&base, "shop", &[Version { number: u32::MAX, ..new[1].clone() }], &rig.shop),
        extend(&base, "shop", &vec![new[0].clone(); 6], &rig.shop),
        signed(Parts::of(&base), 5 + REVISIONS_MAX + 1, ("shop", &new), &rig.shop),
        signed(Parts::of(&base), u64::MAX >> 1, ("shop", &new), &rig.shop),
        joined(Parts { base: Parts::of(&other_base).base, ..Parts::of(&good) }, 6),
        OwnerStatement { sequence: 7, ..good.clone() },
        OwnerStatement { signatures: Vec::new(), ..good.clone() },
        OwnerStatement { secret_sha256: None, ..good.clone() },
        OwnerStatement { body: format!("{}\n[update]\nchannel = 'x'", good.body), ..good.clone() },
        edited(&new[1].image.to_string(), &Hash::of(b"three").to_string()),
        edited(MARK, &format!("\n[update]\nchannel = 'x'{MARK}")),
    ];
    for (case, statement) in refused.iter().enumerate() {
        assert!(rig.admit(&base, statement).is_err(), "{case}");
    }
    let mut home = Home::new("node-10.0.0.1".into(), "key".into(), 1);
    home.moving_to = Some("node-10.0.0.2".into());
    let moving = rig.sign(&rig.settings.clone().with_home("db", &home), 6);
    assert!(rig.admit(&moving, &extend(&moving, "shop", &new, &rig.shop)).is_err());
}

#[test]
fn no_key_undoes_a_withdrawal_or_the_version_of_another() {
    let (rig, new) = (Rig::new(), versions("two"));
    let base = rig.sign(&rig.settings, 5);
    let ahead = |base: &OwnerStatement| signed(Parts::of(base), 99, ("shop", &new), &rig.shop);
    let withdrawn = rig.settings.with_deployer("shop", "ci", None).unwrap();
    let later = rig.sign(&withdrawn, 6);
    assert_eq!(rig.admit(&later, &ahead(&base)), Err(Refusal::Replay { found: 5, held: 6 }));
    assert_eq!(rig.admit(&later, &ahead(&later)), Err(Refusal::ForeignSignature));
    assert_eq!(rig.admit(&rig.sign(&withdrawn, 5), &ahead(&base)), Err(Refusal::Fork(5)));

    let first = extend(&base, "blog", &new, &rig.blog);
    let second = extend(&first, "blog", &versions("three"), &rig.blog);
    assert!(rig.admit(&second, &ahead(&base)).is_err() && rig.admit(&second, &ahead(&first)).is_err());
    assert_eq!(rig.admit(&second, &ahead(&second)), Ok(Taken::New));
}

#[test]
fn keys_go_with_the_last_version_of_their_service() {
    let settings = Rig::new().settings;
    for after in [settings.with_versions("shop", &[]), settings.without_service("shop")] {
        assert_eq!(Vec::from_iter(after.unwrap().deployers().unwrap().into_keys()), ["blog"]);
    }
    assert_eq!(Document::parse("", &settings).unwrap().deployers(), settings.deployers());
}

#[test]
fn a_key_is_read_back_and_its_token_does_not_contain_it() {
    let key = Rig::new().shop;
    let text = key.text().expose().to_owned();
    let parse = |text: &str| Key::parse(&Redacted::new(text.into())).map(|it| it.map(|it| it.deployer()));
    assert_eq!(parse(&format!("{text}\r\n")), Ok(Some(key.deployer())));
    assert!(parse(&text[..text.len() - 2]).is_err() && parse("0123").unwrap().is_none());
    assert!(key.deployer().has_token(&key.token()) && !key.deployer().has_token(&key.text()));
    assert!(!key.token().expose().contains(&text[text.len() - 16..]));
}

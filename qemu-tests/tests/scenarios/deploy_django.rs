//! Django and PostgreSQL, in images that are built like the official ones. A deployer's key changes the application and rolls
//! it back, and it has its rows after a power cut and an update.

use std::fs;
use std::process::Command;

use orama_testing::images::{Layer, archive};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::publisher::Publisher;
use qemu_tests::writer::Store as _;
use serde_json::{Value, json};

use crate::added_service::{SHIPPED, change};
use crate::deploy::{connect, version_of};
use crate::examples::kit::{self, NODE};

const POSTGRES: &str = "postgresql-15,bash,dash,coreutils";
const DJANGO: &str =
    "python3-django,python3-psycopg2,python3-gunicorn,python3-numpy,python3-pil,python3-botocore";
pub const PASSWORD: &str = "a pass'word";
const ACCOUNTS: &str = "root:x:0:0:root:/root:/bin/sh\n";

#[test]
fn django_and_postgres_are_deployed_and_keep_their_rows() {
    let artifacts = Artifacts::from_environment().or_fail();
    let published = artifacts.image(Image::Published).or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "deploy-django", Image::Published, 1).or_fail();
    let folder = owned.fleet.folder().to_owned();
    kit::link_packages("bookworm", DJANGO, &folder.join("shop"));
    // pip compiles what it installs.
    let libraries =
        ["python3.11", "python3/dist-packages/django"].map(|it| folder.join("shop/usr/lib").join(it));
    let compile = ["-m", "compileall", "-q", "--invalidation-mode", "unchecked-hash"];
    kit::output(Command::new("/usr/bin/python3").args(compile).args(libraries)).unwrap();
    kit::unpack(&folder, &SHIPPED);
    kit::boot_with_room(&mut owned, &published, &SHIPPED, 1, 3);
    let _server = Publisher::start(owned.fleet.network(), &artifacts, &folder).or_fail();
    let registry = kit::healthy(&owned, NODE, &[]).services["registry"].pid;

    deploy_postgres(&owned);
    save_django(&owned, "one");
    let more = "after = ['db']\nsecret_environment.DATABASE_PASSWORD = '${credential.password}'";
    deploy_first(&owned, "shop", more, "['db']");
    assert!(fs::metadata(folder.join("shop.tar")).or_fail().len() > 300_000_000);
    let (orama, documents) = connect(&owned, "shop");
    owned.wait("a row", || documents.write(1));

    let [key, image, profile] = ["ci.key", "shop.tar", "shop.toml"].map(|name| kit::path(&folder, name));
    change(&owned, &["deployer", "add", "shop", "ci", "--output", &key]);
    save_django(&owned, "two");
    let answer: Value = owned
        .orama(&["deploy", &image, "--name", "shop", "--profile", &profile, "--api-key-file", &key])
        .or_fail();
    owned.told(&format!("the change: {answer}"));
    assert!(answer["sent_bytes"].as_u64().is_some_and(|bytes| bytes < 2_000_000), "{answer}");
    assert_eq!(version_of(&owned, "shop"), "two");
    owned.orama::<Value>(&["service", "rollback", "shop", "--yes", "--api-key-file", &key]).or_fail();
    assert_eq!(version_of(&owned, "shop"), "one");
    owned.wait("another row", || documents.write(2));
    drop(orama);
    assert_eq!(kit::healthy(&owned, NODE, &[]).services["registry"].pid, registry);

    let machine = owned.fleet.machine(0);
    machine.power_cut().or_fail();
    machine.power_on().or_fail();
    crate::providers::unlock(&mut owned, 0, NODE);
    assert_has_its_rows(&owned);
    kit::update(&owned, &published, &SHIPPED);
    assert_has_its_rows(&owned);
}

fn assert_has_its_rows(owned: &OwnedCluster) {
    kit::healthy(owned, NODE, &[]);
    assert_eq!(version_of(owned, "shop"), "one");
    let (_orama, documents) = connect(owned, "shop");
    assert!([1, 2].into_iter().all(|item| owned.wait("an answer", || documents.has(item))));
}

fn save(owned: &OwnedCluster, name: &str, config: &Value, top: Layer) {
    let folder = owned.fleet.folder();
    let layers = [Layer::at(0).tree(&folder.join(name)).finish(), top.file("etc/passwd", ACCOUNTS).finish()];
    fs::write(folder.join(format!("{name}.tar")), archive(config, &layers)).or_fail();
}

/// Deploys PostgreSQL as the service `db`, with the table `items`. The files of its packages stay in the folder `db`.
pub fn deploy_postgres(owned: &OwnedCluster) {
    kit::link_packages("bookworm", POSTGRES, &owned.fleet.folder().join("db"));
    let config = json!({
        "Entrypoint": ["entry.sh"], "Cmd": ["postgres", "-c", "listen_addresses=*"], "StopSignal": "SIGINT",
        "Env": ["PATH=/usr/local/bin:/usr/lib/postgresql/15/bin:/usr/bin:/bin", "PGDATA=/var/lib/postgresql/data"],
        "ExposedPorts": { "5432/tcp": {} }, "Volumes": { "/var/lib/postgresql/data": {} },
    });
    let top = Layer::at(1_700_000_000)
        .program("usr/local/bin/entry.sh", include_str!("deploy/postgres.sh"))
        .link("var/run", "/run")
        .folder("run/postgresql")
        .folder("var/lib/postgresql/data");
    save(owned, "db", &config, top);
    deploy_first(owned, "db", "secret_environment.POSTGRES_PASSWORD = '${credential.password}'", "[]");
}

fn save_django(owned: &OwnedCluster, version: &str) {
    let config = json!({
        "Cmd": ["python3", "-m", "gunicorn", "--preload", "--timeout", "300", "--bind", "0.0.0.0:8000", "shop"],
        "WorkingDir": "/app", "ExposedPorts": { "8000/tcp": {} },
    });
    let source = include_str!("deploy/shop.py").replace("VERSION", version);
    save(owned, "shop", &config, Layer::at(1_700_000_000).file("app/shop.py", source));
}

/// Has the command write the profile, adds `more` and the services to reach, and deploys it with its password.
fn deploy_first(owned: &OwnedCluster, name: &str, more: &str, reach: &str) {
    let [image, profile, secret] = [&format!("{name}.tar"), &format!("{name}.toml"), "secret"]
        .map(|file| kit::path(owned.fleet.folder(), file));
    let deploy = ["deploy", &image, "--name", name, "--profile", &profile, "--yes"];
    owned.with_wallet(&[&deploy[..], &["--dry-run"]].concat()).or_fail();
    let text = fs::read_to_string(&profile).or_fail().replace("reach = []", &format!("reach = {reach}"));
    // An emulated machine takes minutes for `initdb`.
    let text = text.replace("readiness = { ", "readiness = { timeout_seconds = 600, ");
    fs::write(&profile, format!("{more}\n{text}")).or_fail();
    fs::write(&secret, PASSWORD).or_fail();
    change(owned, &["credential", name, "password", "--file", &secret]);
    let answer = owned.with_wallet(&deploy).or_fail();
    owned.told(&format!("{name}: {answer}"));
}

//! Backups in a real S3 server, and their files with the `age` program.

#[path = "host_bucket/certificates.rs"]
mod certificates;
#[path = "host_bucket/faults.rs"]
mod faults;
#[path = "host_bucket/minio.rs"]
mod minio;
#[path = "support/proxy.rs"]
mod proxy;
#[path = "support/s3.rs"]
mod s3;

use std::io::{ErrorKind, Read as _};
use std::process::Command;
use std::time::Duration;

use orama_backup::age::{self, Identity};
use orama_backup::testing::Cluster;
use orama_backup::{Bucket, Catalog, Retention, Sink as _, Source as _, prune};
use s3::S3;

const MIB: usize = 1 << 20;

fn start() -> (tempfile::TempDir, S3) {
    let folder = tempfile::tempdir().unwrap();
    let server = S3::on_loopback(folder.path());
    (folder, server)
}

fn bucket(settings: &str) -> Bucket {
    Bucket::new(&toml::from_str(settings).unwrap(), ureq::tls::RootCerts::PlatformVerifier, None).unwrap()
}

/// No two pieces are alike, so their order shows.
fn data(bytes: usize) -> Vec<u8> {
    let mut data = vec![0; bytes];
    data.chunks_mut(4096).enumerate().for_each(|(index, page)| page.fill((index % 251) as u8));
    data
}

#[test]
fn objects_of_every_size_come_back() {
    let (_folder, server) = start();
    let bucket = bucket(&server.settings());
    for size in [0, 1, 8 * MIB, 24 * MIB + 1] {
        let (key, data, mut read) = (format!("sizes/{size}"), data(size), Vec::new());
        bucket.put(&key, &mut &data[..]).unwrap();
        bucket.open(&key).unwrap().read_to_end(&mut read).unwrap();
        assert!(read == data && std::fs::read(server.file(&key)).unwrap() == data, "{size}");
    }
    assert_eq!(bucket.open("sizes/none").err().unwrap().kind(), ErrorKind::NotFound);
}

#[test]
fn age_opens_our_files_and_we_open_its() {
    let (folder, server) = start();
    let (cluster, path) = (Cluster::new(1, 1), |name| folder.path().join(name));
    let run = |command: &mut Command| {
        let output = command.output().expect("age: run `cargo xtask setup`");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    };
    std::fs::write(path("identity"), &*cluster.identity.expose_text()).unwrap();
    let open =
        |file| run(Command::new("age").args(["--decrypt", "--identity"]).arg(path("identity")).arg(file));
    for size in [0, 1, 65_536, 200_000] {
        let id = cluster.back_up(&bucket(&server.settings()), 0, &data(size), &["content"]).unwrap().id;
        assert!(open(server.file(&format!("backups/{id}/rqlite.age"))) == data(size), "{size}");

        let (identity, mut opened) = (Identity::generate().unwrap(), Vec::new());
        std::fs::write(path("plain"), data(size)).unwrap();
        let file = run(Command::new("age")
            .args(["--recipient", &cluster.identity.recipient().to_string()])
            .args(["--recipient", &identity.recipient().to_string()])
            .arg(path("plain")));
        age::decrypt(&identity, None, &file[..]).unwrap().read_to_end(&mut opened).unwrap();
        assert!(opened == data(size), "{size}");
    }
    assert_eq!(
        open(server.files(&format!("content/{}", cluster.id)).remove(0)),
        b"content",
        "it ignores the tag"
    );
}

#[test]
fn wrong_settings_give_a_clear_error_without_the_credentials() {
    let (_folder, server) = start();
    for (from, to, expected) in [
        (s3::SECRET, "backup-test-wrong", "check [backup] access_key_id, secret_access_key"),
        (s3::KEY_ID, "backup-test-unknown", "check [backup] access_key_id, secret_access_key"),
        ("bucket = \"bucket\"", "bucket = \"other\"", "create the bucket"),
    ] {
        let bucket = bucket(&server.settings().replace(from, to));
        for error in [Catalog::read(&bucket).err(), bucket.put("a", &mut &b"a"[..]).err()] {
            let error = error.expect(to).to_string();
            assert!(error.contains(expected) && !error.contains("backup-test"), "{error}");
        }
    }
    assert!(server.files("").is_empty());
}

#[test]
fn an_outage_leaves_no_backup() {
    let (_folder, server) = start();
    let (cluster, direct, database) = (Cluster::new(1, 1), bucket(&server.settings()), data(20 * MIB));
    let id = cluster.back_up(&direct, 0, &database, &["a"]).unwrap().id;
    let broken = proxy::bucket(server.address, |request| match request.has("partNumber=2") {
        true => Vec::new(),
        false => request.forward(),
    });
    let error =
        cluster.back_up(&broken.with_patience(Duration::ZERO), 1, &database, &["a"]).unwrap_err().to_string();
    assert!(
        error.contains("rqlite.age: cannot reach the bucket") && !error.contains("backup-test"),
        "{error}"
    );
    assert_eq!(Vec::from_iter(Catalog::read(&direct).unwrap().ids()), [&id]);
    assert!(cluster.read(&direct, &id).unwrap().0 == database);

    let mut fails = (&database[..]).chain(std::fs::File::open("/").unwrap());
    assert!(direct.put("partial", &mut fails).is_err() && !server.file("partial").exists());
}

#[test]
fn listings_of_several_pages_are_read_to_the_end() {
    let (_folder, server) = start();
    let (cluster, bucket) = (Cluster::new(1, 1), bucket(&server.settings()));
    std::fs::create_dir_all(server.file(&format!("content/{}", cluster.id))).unwrap();
    // These sort before the real ones, and fill two pages.
    for number in 0..2100 {
        std::fs::write(server.file(&format!("content/{}/0000-{number}", cluster.id)), "").unwrap();
    }
    cluster.back_up(&bucket, 0, b"old", &["kept", "dropped"]).unwrap();
    let contents = || {
        let mut files = server.files(&format!("content/{}", cluster.id));
        files.retain(|file| file.extension().is_some());
        Vec::from_iter(files.into_iter().map(|file| std::fs::read(file).unwrap()))
    };
    let before = contents();
    let id = cluster.back_up(&bucket, 1, b"new", &["kept"]).unwrap().id;
    assert!(before.iter().all(|file| contents().contains(file)), "it was uploaded again");

    let (of, retention) = ((&cluster.owner(), &*cluster.id), Retention { keep_last: 1, keep_days: 0 });
    let pruned = prune(&bucket, &mut |key| bucket.delete(key), of, retention, 2).unwrap();
    assert_eq!((pruned.backups.len(), pruned.content_objects), (1, 1));
    assert_eq!(bucket.versions_warning(), None);
    assert_eq!(cluster.read(&bucket, &id).unwrap(), (b"new".into(), vec!["kept".into()]));
}

//! Backups in a real S3 server, and their files with the `age` program.

#[path = "support/s3.rs"]
mod s3;

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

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

/// Relays to the server, but breaks each connection while the bytes sent so far are in `broken`.
fn relay(to: SocketAddr, broken: Range<usize>) -> SocketAddr {
    let (listener, sent) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(AtomicUsize::new(0)));
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut client in listener.incoming().map_while(Result::ok) {
            let (Ok(mut server), sent, broken) = (TcpStream::connect(to), sent.clone(), broken.clone())
            else {
                return;
            };
            let (mut from, mut back) = (server.try_clone().unwrap(), client.try_clone().unwrap());
            std::thread::spawn(move || std::io::copy(&mut from, &mut back));
            std::thread::spawn(move || {
                let mut buffer = vec![0; 64 * 1024];
                while let Ok(read @ 1..) = client.read(&mut buffer) {
                    let before = sent.fetch_add(read, Ordering::Relaxed);
                    let breaks = before < broken.end && before + read > broken.start;
                    if breaks || server.write_all(&buffer[..read]).is_err() {
                        break;
                    }
                }
                let _closed = (client.shutdown(Shutdown::Both), server.shutdown(Shutdown::Both));
            });
        }
    });
    address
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
fn an_upload_survives_a_broken_connection_and_an_outage_leaves_no_backup() {
    let (_folder, server) = start();
    let (cluster, direct, database) = (Cluster::new(1, 1), bucket(&server.settings()), data(20 * MIB));
    let through = |broken| {
        let relay = relay(server.address, broken).to_string();
        bucket(&server.settings().replace(&server.address.to_string(), &relay))
    };
    let id = cluster.back_up(&through(12 * MIB..12 * MIB + 1), 0, &database, &["a"]).unwrap().id;
    let error =
        cluster.back_up(&through(12 * MIB..usize::MAX), 1, &database, &["a"]).unwrap_err().to_string();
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
    assert_eq!(cluster.read(&bucket, &id).unwrap(), (b"new".into(), vec!["kept".into()]));
}

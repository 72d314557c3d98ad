//! Tests kubo and ipfs-cluster under load.

use std::fs::File;
use std::io::{self, Cursor, Read, Seek};

use serde_json::Value;

use super::http::{Counter, Request};
use super::service::{Service, TEMPORARY, at};
use super::{all_at_once, alone, megabytes};

const RPC: u16 = 5001;
const CLUSTER: u16 = 9094;

fn call(port: u16, path: &str) -> Request<'static> {
    Request::post(at(port), path, 0, io::empty())
}

fn upload<'a>(port: u16, path: &str, length: u64, content: impl Read + Send + 'a) -> Request<'a> {
    let head = "--edge\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\n";
    let tail = "\r\n--edge--\r\n";
    let body = Cursor::new(head).chain(content.take(length)).chain(Cursor::new(tail));
    let request = Request::post(at(port), path, length + (head.len() + tail.len()) as u64, body);
    request.header("Content-Type: multipart/form-data; boundary=edge")
}

fn random() -> File {
    File::open("/dev/urandom").unwrap()
}

fn is_served(request: Request<'_>, least_bytes: u64) -> bool {
    let mut answer = Counter::default();
    let status = request.try_send(&mut answer).unwrap();
    assert!(status == 503 || status == 200 && answer.0 >= least_bytes, "{status} with {} bytes", answer.0);
    status == 200
}

#[test]
fn ipfs_is_filled_overloaded_exported_collected_and_imported() {
    let _alone = alone();
    let (mut files, bytes) = (Service::start("ipfs"), megabytes() * 1_000_000);
    let mut pins = Service::start("ipfs-cluster");
    let added =
        files.step("fill", || upload(RPC, "/api/v0/add?pin=false&cid-version=1", bytes, random()).expect());
    let added: Value = serde_json::from_str(&added).unwrap();
    let name = added["Hash"].as_str().unwrap();
    let status = || Request::get(at(CLUSTER), &format!("/pins/{name}")).text().1;
    pins.wait("a peer to pin on", || call(CLUSTER, &format!("/pins/{name}")).text().0 == 200);
    pins.wait("the pin", || status().contains(r#""status":"pinned""#));

    let part = bytes / 250;
    files.step("uploads", || {
        all_at_once("adds", |_| is_served(upload(RPC, "/api/v0/add?pin=false", part, random()), 50))
    });
    files.step("downloads", || {
        all_at_once("reads", |client| {
            let request = match client % 2 {
                0 => call(RPC, &format!("/api/v0/cat?arg={name}&length={part}")),
                _ => {
                    Request::get(at(8080), &format!("/ipfs/{name}")).header(&format!("Range: bytes=0-{part}"))
                }
            };
            let mut answer = Counter::default();
            let status = request.try_send(&mut answer).unwrap();
            assert!(
                status == 503 || status / 100 == 2 && answer.0 >= part,
                "{status} with {} bytes",
                answer.0
            );
            status != 503
        })
    });
    pins.step("uploads", || {
        all_at_once("cluster adds", |_| is_served(upload(CLUSTER, "/add", part / 4, random()), 50))
    });
    pins.step("status", || all_at_once("status", |_| status().contains("pinned")));
    pins.restart();

    let mut car = tempfile::tempfile_in(TEMPORARY).unwrap();
    let export = format!("/api/v0/dag/export?arg={name}&offline=true");
    files.step("backup", || assert_eq!(call(RPC, &export).try_send(&mut car).unwrap(), 200));
    pins.kill();
    files.step("garbage collection", || {
        call(RPC, &format!("/api/v0/pin/rm?arg={name}")).expect();
        call(RPC, "/api/v0/repo/gc").expect();
        assert_eq!(call(RPC, &format!("/api/v0/block/stat?arg={name}&offline=true")).text().0, 500);
    });
    files.step("restore", || {
        let length = car.stream_position().unwrap();
        car.rewind().unwrap();
        upload(RPC, "/api/v0/dag/import", length, &car).expect();
    });
    files.restart();
    assert!(
        files.step("read", || is_served(call(RPC, &format!("/api/v0/cat?arg={name}&offline=true")), bytes))
    );
}

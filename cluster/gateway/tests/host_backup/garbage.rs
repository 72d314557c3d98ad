//! Backups and restores of content that kubo's garbage collector may delete.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::rig::{Cluster, Process, until};
use super::{content, text};

/// No node has its content.
const ABSENT: &str = "bafkreibm6jg3ux5qumhcn2b3flc3tyu6dmlb4xa7u5bf44yegnrjhc4yeq";

#[track_caller]
fn kubo(cluster: &Cluster, call: &str) -> String {
    cluster.post(2, &format!("5001/api/v0/{call}")).expect(call)
}

/// Returns the CID of what was stored.
fn upload(cluster: &Cluster, call: &str, content: impl AsRef<[u8]>) -> String {
    fs::write(cluster.path("file"), content).unwrap();
    let answer = cluster.http(2, &format!("5001/api/v0/{call}"), &["--form", "file=@file"]).expect(call);
    let answer: Value = serde_json::from_str(&answer).unwrap();
    text(answer.get("Hash").unwrap_or(&answer["Key"])).into()
}

fn pins(cluster: &Cluster) -> Value {
    serde_json::from_str(&kubo(cluster, "pin/ls")).unwrap()
}

async fn start() -> Cluster {
    let cluster = Cluster::start(1, &["ipfs", "ipfs-cluster"]).await;
    cluster.orama("backup init");
    cluster
}

#[actix_rt::test]
async fn every_kind_of_pin_is_restored_while_garbage_is_collected() {
    let cluster = start().await;
    let cids = [
        upload(&cluster, "add?chunker=size-4096", content("many blocks")),
        upload(&cluster, "add?hash=sha2-512", content("long hash")),
        upload(&cluster, "add?inline=true&cid-version=1", "inline"),
        upload(&cluster, "add?inline=true&inline-limit=128&cid-version=1", [b'x'; 128]),
        upload(&cluster, "add?pin=false", content("direct, with links")),
        upload(&cluster, "block/put", "direct and raw"),
        upload(&cluster, "block/put?allow-big-block=true", vec![7; 5 << 20]),
    ];
    for cid in &cids[4..] {
        kubo(&cluster, &format!("pin/add?recursive=false&arg={cid}"));
    }
    upload(&cluster, "add?pin-name=mine", "stays pinned");
    let before = pins(&cluster);
    cluster.orama("backup create --output all.tar");
    kubo(&cluster, &format!("pin/rm?arg={}", cids.join("&arg=")));
    kubo(&cluster, "repo/gc");

    let url = format!("http://{}:5001/api/v0/repo/gc?round=[1-20000]", cluster.ip(2));
    let mut curl = Command::new("curl");
    curl.args([
        "--silent",
        "--fail",
        "--fail-early",
        "--noproxy",
        "*",
        "--rate",
        "20/s",
        "--request",
        "POST",
        &url,
    ]);
    let mut collector = Process(curl.stdout(Stdio::null()).spawn().unwrap());
    cluster.orama("backup restore --all --file all.tar --yes");
    assert_eq!(cluster.orama("backup create --output again.tar")["pins_without_content"], 0);
    assert_eq!(collector.0.try_wait().unwrap(), None);
    assert_eq!(pins(&cluster), before);
    assert!(kubo(&cluster, "pin/ls?names=true").contains("\"mine\""));
    assert!(kubo(&cluster, &format!("cat?offline=true&arg={}", cids[0])) == content("many blocks"));
}

#[actix_rt::test]
async fn a_restore_makes_room_and_removes_the_anchor_of_an_interrupted_one() {
    let cluster = start().await;
    let oversized = upload(&cluster, "block/put?allow-big-block=true", vec![7; 5 << 20]);
    kubo(&cluster, &format!("pin/add?recursive=false&arg={oversized}"));
    let before = pins(&cluster);
    let orphan = upload(&cluster, "block/put", "imported before the gateway died");
    let orphan: Value =
        serde_json::from_str(&kubo(&cluster, &format!("cid/format?b=base16&arg={orphan}"))).unwrap();
    let label = base16ct::lower::encode_string(b"orama-restore");
    kubo(
        &cluster,
        &format!("pin/add?arg=f01710038826d{label}d82a582500{}", &text(&orphan["Formatted"])[1..]),
    );
    assert_eq!(cluster.orama("backup create --output all.tar")["pins"], 1);

    let garbage = cluster.add_file(2, "garbage", false);
    for (limit, stays) in [("60MB", true), ("6MB", false)] {
        kubo(&cluster, &format!("config?arg=Datastore.StorageMax&arg={limit}"));
        kubo(&cluster, &format!("pin/rm?arg={oversized}"));
        cluster.orama("backup restore --all --file all.tar --yes");
        assert_eq!(cluster.post(2, &format!("5001/api/v0/cat?offline=true&arg={garbage}")).is_some(), stays);
        // Cleans up now instead of in the gateway's next round.
        cluster.orama("backup cancel");
        until("the clean-up", || (pins(&cluster) == before).then_some(()));
    }
}

#[actix_rt::test]
async fn a_backup_has_what_kubo_has_not_pinned_or_is_incomplete() {
    let cluster = start().await;
    // As while a pin waits in the queue of ipfs-cluster.
    let queued = cluster.add_file(2, &content("queued"), false);
    super::pin(&cluster, &queued, "");
    kubo(&cluster, &format!("pin/rm?arg={queued}"));
    cluster.post(2, &format!("9094/pins/{ABSENT}")).unwrap();
    let backup = cluster.orama("backup create --output all.tar");
    assert!(backup["pins"] == 2 && backup["pins_without_content"] == 1, "{backup}");

    let blocks = kubo(&cluster, &format!("refs?arg={queued}"));
    let last: Value = serde_json::from_str(blocks.lines().last().unwrap()).unwrap();
    kubo(&cluster, &format!("block/rm?arg={}", text(&last["Ref"])));
    cluster.fails("backup create --output partial.tar", "lacks ipfs-cluster: the content of");

    kubo(&cluster, "repo/gc");
    cluster.orama("backup restore --all --file all.tar --yes");
    assert!(kubo(&cluster, &format!("cat?offline=true&arg={queued}")) == content("queued"));
}

#[actix_rt::test]
async fn a_restore_that_finds_the_disk_full_of_garbage_pins_nothing_and_the_next_one_fits() {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).expect("run as root: cargo xtask test host");
    let run = |line: &[&str]| assert!(Command::new(line[0]).args(&line[1..]).status().unwrap().success());
    run(&["mount", "--make-rprivate", "/"]);
    let cluster = start().await;
    let blocks = cluster.volumes.path().join("2/ipfs/blocks");
    run(&["mount", "-t", "tmpfs", "-o", "size=10M", "tmpfs", blocks.to_str().unwrap()]);
    fs::create_dir(blocks.join(".temp")).unwrap();
    // The empty directory, which every collection reads.
    upload(&cluster, "block/put", b"\n\x02\x08\x01");
    kubo(&cluster, "config?arg=Datastore.StorageMax&arg=10MiB");
    let chunks =
        |bytes: std::ops::Range<u8>| Vec::from_iter(bytes.map(|byte| vec![byte; 256 << 10])).concat();
    // 85 % of the disk, then garbage below the watermark.
    let cid = upload(&cluster, "add", chunks(0..34));
    let before = pins(&cluster);
    cluster.orama("backup create --output all.tar");
    kubo(&cluster, &format!("pin/rm?arg={cid}"));
    kubo(&cluster, "repo/gc");
    upload(&cluster, "add?pin=false", chunks(100..116));

    cluster.fails("backup restore --all --file all.tar --yes", "repeat the restore");
    assert_eq!(kubo(&cluster, "pin/ls?stream=true"), "");
    cluster.orama("backup restore --all --file all.tar --yes");
    assert_eq!(pins(&cluster), before);
    run(&["umount", "--lazy", blocks.to_str().unwrap()]);
}

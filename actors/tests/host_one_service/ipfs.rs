//! Tests that the nodes form one IPFS swarm with one set of pins. Content that is pinned at one node is kept
//! by three nodes, or by all.

use std::fs;
use std::io::Write as _;
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use orama_actors::service::probe::{self, Target};
use orama_policy::{Common, Probe, Readiness};
use serde_json::Value;

use super::cluster::{Cluster, SECRET, TEMPORARY};
use super::disk::{Disk, Keeps};
use super::program;

fn cluster(service: &'static str, module: &str, package: &str, tags: &str, network: u8) -> Cluster {
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../services").join(module);
    Cluster::new(
        service,
        program::built(&module, package, (false, tags), Path::new(TEMPORARY).join(service)),
        network,
    )
}

pub async fn post(address: Ipv4Addr, call: &str, body: Option<&str>) -> Option<String> {
    let client = awc::Client::builder().timeout(Duration::from_secs(10)).finish();
    let mut request = client.post(format!("http://{address}:{call}"));
    if body.is_some() {
        request = request.content_type("multipart/form-data; boundary=part");
    }
    let mut answer = request.send_body(body.unwrap_or_default().to_owned()).await.ok()?;
    let text = String::from_utf8(answer.body().await.ok()?.to_vec()).ok()?;
    answer.status().is_success().then_some(text)
}

/// Returns the clusters of kubo (files) and ipfs-cluster (pins).
pub fn clusters(network: u8) -> [Cluster; 2] {
    let package = "github.com/ipfs/kubo/cmd/ipfs";
    let files = cluster("ipfs", "ipfs", package, "osusergo,netgo,nofuse", network);
    let package = "github.com/ipfs-cluster/ipfs-cluster/cmd/ipfs-cluster-service";
    [files, cluster("ipfs-cluster", "ipfs-cluster", package, "osusergo,netgo", network)]
}

pub async fn join([files, pins]: [&Cluster; 2], node: u8, members: &[u8]) {
    for cluster in [files, pins] {
        cluster.set_members(members);
    }
    start_files(files, node).await;
    pins.start(node, None, &[]);
}

/// Shortens the ping interval, and with it the timeouts that ipfs-cluster counts in pings.
const QUICK: [(&str, &str); 1] = [("CLUSTER_MONITORPINGINTERVAL", "300ms")];

async fn start_files(files: &Cluster, node: u8) {
    files.start(node, None, &[]);
    let answers = async || {
        assert!(!files.has_exited(node), "ipfs does not start");
        post(files.ip(node), "5001/api/v0/id", None).await
    };
    files.wait("ipfs", answers).await;
}

pub async fn add(files: &Cluster, node: u8, content: &str) -> String {
    let part = format!(
        "--part\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\n{content}\r\n--part--\r\n"
    );
    let added = post(files.ip(node), "5001/api/v0/add?cid-version=1&pin=false", Some(&part)).await.unwrap();
    serde_json::from_str::<Value>(&added).unwrap()["Hash"].as_str().unwrap().to_owned()
}

pub async fn pin(pins: &Cluster, node: u8, name: &str, options: &str) -> Value {
    let call = format!("9094/pins/{name}?{options}");
    serde_json::from_str(&pins.wait("a pin", async || post(pins.ip(node), &call, None).await).await).unwrap()
}

async fn allocation(pins: &Cluster, node: u8, name: &str) -> Option<Value> {
    let url = format!("http://{}:9094/allocations/{name}", pins.ip(node));
    awc::Client::default().get(url).send().await.ok()?.json().await.ok()
}

pub async fn is_pinned(files: &Cluster, node: u8, name: &str) -> Option<String> {
    post(files.ip(node), &format!("5001/api/v0/pin/ls?arg={name}&type=recursive"), None).await
}

#[actix_rt::test]
async fn a_pin_grows_to_three_copies_and_gets_a_new_one_for_a_node_that_stays_away() {
    let [files, pins] = clusters(3);
    let join = async |node: u8| {
        [&files, &pins].iter().for_each(|cluster| cluster.set_members(&(1..=node).collect::<Vec<_>>()));
        start_files(&files, node).await;
        pins.start(node, None, &QUICK);
    };
    join(1).await;
    let name = add(&files, 1, "kept by three").await;
    assert_eq!(pin(&pins, 1, &name, "").await["replication_factor_max"], 3);
    // Each new node knows the earlier ones, but they were not configured with it.
    for node in [2, 3] {
        join(node).await;
        files.wait("a copy at a new node", async || is_pinned(&files, node, &name).await).await;
    }
    join(4).await;
    let known = async || allocation(&pins, 4, &name).await.filter(|pin| pin["allocations"][2].is_string());
    assert_eq!(pins.wait("the pin at the fourth node", known).await["allocations"][3], Value::Null);

    files.cut(1);
    pins.cut(1);
    files.wait("a copy in place of the lost one", async || is_pinned(&files, 4, &name).await).await;
    let read = post(files.ip(4), &format!("5001/api/v0/cat?offline=true&arg={name}"), None).await;
    assert_eq!(read.as_deref(), Some("kept by three"));
}

#[actix_rt::test]
async fn a_cluster_that_pins_everywhere_stays_so_and_converges_after_a_concurrent_unpin() {
    let [files, pins] = clusters(73);
    for node in [1, 2] {
        join([&files, &pins], node, &[1, 2]).await;
    }
    let name = add(&files, 1, "unpinned and pinned").await;
    // Pin on every node, which was the default in earlier releases.
    pin(&pins, 1, &name, "replication=-1").await;
    files.wait("a copy", async || is_pinned(&files, 2, &name).await).await;

    pins.stop(2);
    for _ in 0..3 {
        assert_eq!(pin(&pins, 1, &name, "name=removed").await["replication_factor_max"], -1);
    }
    let unpin = awc::Client::default().delete(format!("http://{}:9094/pins/{name}", pins.ip(1))).send().await;
    assert!(unpin.unwrap().status().is_success());
    files.wait("an unpin", async || is_pinned(&files, 1, &name).await.xor(Some(String::new()))).await;
    pins.stop(1);
    pins.start(2, None, &[]);
    pin(&pins, 2, &name, "name=kept").await;
    pins.start(1, None, &[]);
    for node in [1, 2] {
        let kept = async || allocation(&pins, node, &name).await.filter(|pin| pin["name"] == "kept");
        pins.wait("the surviving pin", kept).await;
        files.wait("its content", async || is_pinned(&files, node, &name).await).await;
    }
    assert_eq!(pin(&pins, 2, &add(&files, 2, "new").await, "").await["replication_factor_max"], -1);
}

#[actix_rt::test]
async fn ipfs_starts_after_a_power_cut_in_its_first_start_and_from_an_unfinished_init() {
    let [files, _] = clusters(35);
    let disk = Disk::new(&files, 1);
    // Leave an empty `config`, as an interrupted `init` of an earlier release could.
    let data = files.policy(1).data_dir().unwrap().clone();
    fs::create_dir_all(&data).unwrap();
    fs::write(data.join("config"), "").unwrap();
    for created in ["blocks/.temp", "datastore/CURRENT", "api"] {
        files.start(1, None, &[]);
        files.wait(created, async || data.join(created).exists().then_some(())).await;
        disk.cut_power(Keeps::Metadata);
    }
    start_files(&files, 1).await;
    add(&files, 1, "it works").await;
}

/// Waits until the readiness probe of the profile passes, or fails with these words.
async fn probe_says(cluster: &Cluster, failure: Option<&str>) {
    let policy = cluster.policy(1);
    let Readiness::Probe { probe: Probe::Http(url), .. } = &policy.readiness else { panic!("no HTTP probe") };
    let target = Target::Http(policy.expand(url, &cluster.variables(1, None)));
    let says = async || match (probe::check(&target, Duration::from_secs(5)).await, failure) {
        (Ok(()), None) => Some(()),
        (Err(error), Some(words)) => error.to_string().contains(words).then_some(()),
        (Ok(()), Some(_)) | (Err(_), None) => None,
    };
    cluster.wait(failure.unwrap_or("readiness"), says).await;
}

#[actix_rt::test]
async fn ipfs_and_its_cluster_are_not_ready_while_they_cannot_serve() {
    let [files, pins] = clusters(79);
    for (cluster, port, path) in [(&files, 5001, "/api/v0/add"), (&pins, 9094, "/add")] {
        cluster.set_members(&[1]);
        // This memory limit allows two uploads at once, so three stalled ones block all others.
        cluster.start(1, None, &[("GOMEMLIMIT", "64MiB")]);
        probe_says(cluster, None).await;
        let stall = |_| {
            let mut stream = TcpStream::connect((cluster.ip(1), port)).unwrap();
            let kind = "Content-Type: multipart/form-data; boundary=part";
            let head = format!("POST {path} HTTP/1.1\r\nHost: {}:{port}\r\n{kind}\r\n", cluster.ip(1));
            write!(stream, "{head}Content-Length: 1000\r\n\r\n").unwrap();
            stream
        };
        let stalled = [(); 3].map(stall);
        probe_says(cluster, Some("keep all others out")).await;
        drop(stalled);
        probe_says(cluster, None).await;
    }
    files.stop(1);
    probe_says(&pins, Some("cannot ask ipfs")).await;
    files.start(1, None, &[]);
    probe_says(&pins, None).await;
}

/// If the profile's files differed from those of `ipfs init`, it would relabel a repository of another
/// format, or write one that another release cannot open.
#[test]
fn the_ipfs_profile_writes_what_init_writes() {
    let [files, _] = clusters(37);
    let (policy, variables) = (files.policy(1), files.variables(1, None));
    let mut init = Command::new(files.program());
    init.args(["init", "--empty-repo", "--profile=test,announce-off"]).envs(policy.expand_env(&variables));
    assert!(init.output().unwrap().status.success());
    let common = Common::new(SECRET, Vec::new());
    let written: Vec<_> = policy.expand_files(&variables, &common).take(4).collect();
    for (path, text) in written {
        assert_eq!(fs::read_to_string(&path).unwrap(), *text, "{}", path.display());
    }
}

//! One swarm and one set of pins: what is pinned at one node is kept by all.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use super::cluster::{Cluster, TEMPORARY};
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

/// Of files, and of pins.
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
    files.start(node, None, &[]);
    files.wait("ipfs", async || post(files.ip(node), "5001/api/v0/id", None).await).await;
    pins.start(node, None, &[]);
}

#[actix_rt::test]
async fn a_pin_at_one_node_is_kept_by_all_and_by_who_comes_later() {
    let [files, pins] = clusters(3);
    let join = async |node: u8, members: &[u8]| join([&files, &pins], node, members).await;
    join(1, &[1]).await;
    join(2, &[1, 2]).await;
    let part = "--part\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\nkept by all\r\n--part--\r\n";
    let add = async || post(files.ip(1), "5001/api/v0/add?cid-version=1&pin=false", Some(part)).await;
    let added: serde_json::Value = serde_json::from_str(&files.wait("a file", add).await).unwrap();
    let name = added["Hash"].as_str().unwrap();
    pins.wait("a pin", async || post(pins.ip(1), &format!("9094/pins/{name}"), None).await).await;
    // The last one knows the others, and they do not know him.
    join(3, &[1, 2, 3]).await;
    for node in [2, 3] {
        let pinned = format!("5001/api/v0/pin/ls?arg={name}&type=recursive");
        files.wait("a pin at another node", async || post(files.ip(node), &pinned, None).await).await;
    }
    files.cut(1);
    let read = post(files.ip(3), &format!("5001/api/v0/cat?arg={name}"), None).await;
    assert_eq!(read.as_deref(), Some("kept by all"));
}

//! Tests a node's secrets on a real ext4 that loses power or fills up, and real services that get new
//! secrets.

use std::fs;
use std::path::PathBuf;

use orama_actors::shared::keyring as store;
use orama_config::grant::{self, Credentials, Keyring};
use orama_policy::ClusterSecret;
use orama_volume::vault::{AGENT_DIRECTORY, Vault};

use super::cluster::{Cluster, SECRET};
use super::disk::{Disk, Keeps};
use super::ipfs;

fn rotated() -> String {
    ClusterSecret::of(grant::fresh_secret(1).unwrap().expose()).following(SECRET).to_string()
}

#[test]
fn a_power_cut_or_a_full_disk_leaves_the_old_secrets_or_the_new() {
    let cluster = Cluster::new("secrets", PathBuf::new(), 249);
    let (disk, root, new) = (Disk::new(&cluster, 1), cluster.volume(1), rotated());
    fs::create_dir(root.join(AGENT_DIRECTORY)).unwrap();
    Vault::at(&root).write_cluster_secret(SECRET).unwrap();
    disk.sync();
    let key = store::node_key(&root).unwrap().public_key();
    disk.cut_power(Keeps::Nothing);
    assert_eq!(store::node_key(&root).unwrap().public_key(), key);

    let held = || {
        let Keyring { current, next } = store::load(&root).unwrap();
        (current.cluster_secret().unwrap().to_owned(), next.map(|next| next.epoch()))
    };
    let of = Credentials::of_cluster;
    let steps = [
        (Keyring { current: of(SECRET), next: Some(of(&new)) }, (SECRET.to_owned(), Some(1))),
        (Keyring { current: of(&new), next: None }, (new.clone(), None)),
    ];
    for (keyring, after) in steps {
        let before = held();
        disk.fill(0);
        // The filler's last write leaves a few blocks free, so fill those too.
        let mut crumbs = 0..;
        while fs::write(root.join(format!("crumb{}", crumbs.next().unwrap())), [0; 4096]).is_ok() {
            disk.sync();
        }
        assert!(store::save(&root, &keyring).is_err());
        disk.cut_power(Keeps::Metadata);
        assert_eq!(held(), before);
        disk.free();
        store::save(&root, &keyring).unwrap();
        disk.cut_power(Keeps::Nothing);
        assert_eq!(held(), after);
    }
}

#[actix_rt::test]
async fn a_pin_keeps_its_peer_through_a_rotation_and_the_swarm_forms_again() {
    let [files, pins] = ipfs::clusters(248);
    ipfs::join([&files, &pins], 1, &[1, 2]).await;
    let name = ipfs::add(&files, 1, "older than the secret").await;
    let holder = ipfs::pin(&pins, 1, &name, "replication=1").await["allocations"][0].clone();
    files.wait("the pin", async || ipfs::is_pinned(&files, 1, &name).await).await;

    let new = Credentials::of_cluster(&rotated());
    for cluster in [&pins, &files] {
        cluster.stop(1);
        [1, 2].iter().for_each(|node| store::provision(&cluster.volume(*node), &new).unwrap());
    }
    for node in [1, 2] {
        ipfs::join([&files, &pins], node, &[1, 2]).await;
    }
    let status = async || {
        let url = format!("http://{}:9094/pins/{name}", pins.ip(2));
        let all: serde_json::Value = awc::Client::default().get(url).send().await.ok()?.json().await.ok()?;
        (all["peer_map"][holder.as_str().unwrap()]["status"] == "pinned").then_some(())
    };
    pins.wait("the pin at its former peer id, seen from another node", status).await;
}

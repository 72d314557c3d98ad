use super::*;
use crate::testing::{Cluster, Memory};

const NOW: i64 = 1_800_000_000;
const ONE: Retention = Retention { keep_last: 1, keep_days: 0 };

fn run(store: &Memory, cluster: &Cluster, retention: Retention) -> Result<Pruned> {
    prune(store, &mut |key| store.delete(key), (&cluster.owner(), &cluster.id), retention, NOW)
}

fn days_ago(days: i64) -> i64 {
    NOW - days * DAY_SECONDS
}

#[test]
fn expired_backups_go_and_the_rest_stays_whole() {
    let (store, cluster, other) = (Memory::default(), Cluster::new(1, 1), Cluster::new(1, 2));
    let foreign = other.back_up(&store, days_ago(90), b"other", &["a"]).unwrap().id;
    let made = [(40, ["a", "b"]), (20, ["b", "c"]), (2, ["c", "d"]), (1, ["d", "e"])];
    let ids = made.map(|(days, pins)| cluster.back_up(&store, days_ago(days), b"rows", &pins).unwrap().id);

    let pruned = run(&store, &cluster, Retention { keep_last: 1, keep_days: 30 }).unwrap();
    assert_eq!(pruned, Pruned { backups: vec![ids[0].clone()], content_objects: 1 });
    assert_eq!(cluster.read(&store, &ids[1]).unwrap().1, ["b", "c"]);
    let pruned = run(&store, &cluster, Retention { keep_last: 2, keep_days: 0 }).unwrap();
    assert_eq!(pruned, Pruned { backups: vec![ids[1].clone()], content_objects: 1 });
    assert_eq!(cluster.read(&store, &ids[2]).unwrap().1, ["c", "d"]);
    assert_eq!(other.read(&store, &foreign).unwrap().1, ["a"]);
    assert_eq!(Catalog::read(&store).unwrap().folders.len(), 3);
}

#[test]
fn neither_incomplete_nor_forged_backups_displace_the_last_complete_one() {
    let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
    let good = cluster.back_up(&store, days_ago(50), b"rows", &["a"]).unwrap().id;
    let incomplete = [3, 2].map(|days| {
        let mut writer = cluster.writer(&store, days_ago(days));
        writer.gap("rqlite".into());
        writer.finish().unwrap().id
    });
    assert_eq!(run(&store, &cluster, ONE).unwrap().backups, incomplete[..1]);

    let forged = Cluster::new(9, 1).back_up(&store, days_ago(1), b"forged", &[]).unwrap().id;
    assert!(run(&store, &cluster, ONE).unwrap_err().to_string().contains(&forged));
    assert_eq!(cluster.read(&store, &good).unwrap().1, ["a"]);
}

#[test]
fn backups_without_a_service_do_not_displace_the_last_one_that_has_it() {
    let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
    let [old, last] =
        [60, 50].map(|days| cluster.back_up(&store, days_ago(days), b"rows", &["a"]).unwrap().id);
    let [earlier, _] = [3, 2].map(|days| {
        let mut writer = cluster.writer(&store, days_ago(days));
        writer.part("rqlite", "rqlite", &b"rows"[..]).unwrap();
        writer.finish().unwrap().id
    });
    assert_eq!(run(&store, &cluster, ONE).unwrap().backups, [earlier, old]);
    assert_eq!(cluster.read(&store, &last).unwrap().1, ["a"]);
}

#[test]
fn a_backup_expires_although_no_later_one_has_its_image() {
    let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
    let [old, _] = [(3, "image-a"), (2, "image-b")].map(|(days, image)| {
        let mut writer = cluster.writer(&store, days_ago(days));
        writer.part(image, IMAGE_FORMAT, &b"files"[..]).unwrap();
        writer.finish().unwrap().id
    });
    assert_eq!(run(&store, &cluster, ONE).unwrap().backups, [old]);
}

#[test]
fn an_emptied_list_of_references_deletes_no_content() {
    let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
    let id = cluster.back_up(&store, days_ago(1), b"rows", &["a"]).unwrap().id;
    store.objects().insert(backup_key(&id, "pins.refs"), Vec::new());
    assert!(run(&store, &cluster, ONE).unwrap_err().to_string().contains("was changed"));
    assert_eq!(store.objects().keys().filter_map(|key| content_name(key)).count(), 1);
}

#[test]
fn a_running_backup_keeps_its_content_and_an_abandoned_one_is_removed() {
    let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
    for (days, pin) in [(8, "abandoned"), (1, "running")] {
        let id = cluster.back_up(&store, days_ago(days), b"rows", &[pin]).unwrap().id;
        store.delete(&backup_key(&id, MANIFEST)).unwrap();
    }
    assert_eq!(run(&store, &cluster, ONE).unwrap().content_objects, 1);
    assert_eq!(Catalog::read(&store).unwrap().folders.len(), 1);
}

/// Pin "a" is unused, and its backup has expired.
fn with_unused_content() -> (Memory, Cluster) {
    let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
    cluster.back_up(&store, days_ago(30), b"rows", &["a"]).unwrap();
    cluster.back_up(&store, days_ago(20), b"rows", &[]).unwrap();
    (store, cluster)
}

#[test]
fn a_backup_before_any_step_of_pruning_fails_or_stays_whole() {
    let mut outcomes = BTreeSet::new();
    for step in 0.. {
        let (store, cluster) = with_unused_content();
        let (mut steps, mut concurrent) = (0, None);
        let mut delete = |key: &str| {
            if steps == step {
                concurrent = Some(cluster.back_up(&store, NOW, b"rows", &["a"]));
            }
            steps += 1;
            store.delete(key)
        };
        let pruned = prune(&store, &mut delete, (&cluster.owner(), &cluster.id), ONE, NOW);
        let Some(concurrent) = concurrent else { break };
        outcomes.insert((concurrent.is_ok(), pruned.is_ok()));
        let backup = concurrent.or_else(|_| cluster.back_up(&store, NOW + 1, b"rows", &["a"])).unwrap();
        assert_eq!(cluster.read(&store, &backup.id).unwrap().1, ["a"], "before step {step}");
    }
    assert_eq!(outcomes, [(true, false), (false, true)].into());
}

#[test]
fn a_killed_pruning_stops_only_backups_of_its_content_and_is_cleared() {
    let (store, cluster) = with_unused_content();
    let mut killed = false;
    let mut delete = |key: &str| {
        killed |= content_name(key).is_some();
        if killed { Err(ErrorKind::Interrupted.into()) } else { store.delete(key) }
    };
    prune(&store, &mut delete, (&cluster.owner(), &cluster.id), ONE, days_ago(7)).unwrap_err();
    cluster.back_up(&store, NOW, b"rows", &["b"]).unwrap();
    let error = cluster.back_up(&store, NOW + 1, b"rows", &["a"]).unwrap_err();
    assert!(error.to_string().contains("or delete pruning/"), "{error}");
    run(&store, &cluster, ONE).unwrap();
    cluster.back_up(&store, NOW + 2, b"rows", &["a"]).unwrap();
}

#[test]
fn a_key_that_may_not_delete_leaves_no_notice() {
    let (store, cluster) = with_unused_content();
    let first = Catalog::read(&store).unwrap().folders.into_keys().next().unwrap();
    store.objects().retain(|key, _| !key.contains(&first));
    let mut denied = |_: &str| Err(ErrorKind::PermissionDenied.into());
    prune(&store, &mut denied, (&cluster.owner(), &cluster.id), ONE, NOW).unwrap_err();
    cluster.back_up(&store, NOW, b"rows", &["a"]).unwrap();
}

use std::io::{Error, Read};

use super::*;
use crate::age::Identity;
use crate::pins::Pin;
use crate::testing::{Cluster, Memory};
use crate::{PutError, Retention, Sink, prune};

const HOUR: i64 = 3600;
const START: i64 = 1_800_000_000;
/// Each part, and the hours for which it is reused.
const PARTS: [(&str, i64); 4] = [("registry", 99), ("often", 1), ("seldom", 5), ("pins", 3)];

/// Every part holds the time of its export, and so does the one pin. A part in `failing` that is due leaves a gap.
fn back_up(sink: &dyn Sink, cluster: &Cluster, at: i64, failing: &str) -> Result<String> {
    let cause = |(PutError::Source(error) | PutError::Sink(error))| error;
    let (mut writer, text) = (cluster.writer(sink, at), at.to_string());
    let hours = BTreeMap::from(PARTS);
    writer.find_reusable(&cluster.owner().into(), |part, made| at - made < hours[&*part.name] * HOUR)?;
    for (name, _) in PARTS {
        if writer.reuse(name, None) {
            continue;
        }
        if name == failing {
            writer.gap(format!("{name}: its export failed"));
        }
        if name == "pins" {
            let (pin, mut content) = (Pin { cid: text.clone(), ..Pin::default() }, writer.begin_pins());
            content.add(&pin)?;
            writer.claim(name, &mut content, true)?;
            writer.content(&mut content, &pin, text.as_bytes()).map_err(cause)?;
            writer.end_pins(name, content, [Ok(pin)].into_iter()).map_err(cause)?;
        } else if name != failing {
            writer.part(name, "files", text.as_bytes()).map_err(cause)?;
        }
    }
    writer.finish().map(|summary| summary.id)
}

/// Reads all of a backup, and checks that each part is from the time that the backup claims for it.
fn verified(store: &Memory, cluster: &Cluster, id: &str) -> Backup {
    let backup = Backup::read(store, id, cluster.owner()).unwrap();
    for part in &backup.manifest.parts {
        let mut text =
            std::io::read_to_string(backup.open_part(store, &cluster.identity, part).unwrap()).unwrap();
        if part.name == "pins" {
            let list = std::mem::take(&mut text);
            let read = backup.for_each_pin(store, &cluster.identity, list.as_bytes(), |_, content| {
                content.unwrap().read_to_string(&mut text).map(drop)
            });
            read.unwrap();
        }
        assert_eq!(text, backup.part_time(part).to_string(), "{} of {id}", part.name);
    }
    backup.for_each_reference(store, &mut |_| {}).unwrap();
    backup
}

fn reused(store: &Memory, cluster: &Cluster, at: i64) -> Vec<String> {
    let backup = verified(store, cluster, &back_up(store, cluster, at, "").unwrap());
    let parts = backup.manifest.parts.iter().filter(|part| backup.part_time(part) != at);
    parts.map(|part| part.name.clone()).collect()
}

#[test]
fn a_reference_is_a_gap_only_for_the_previous_release() {
    let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
    let [first, _, third] = [0, 1, 2].map(|hour| back_up(&store, &cluster, START + hour * HOUR, "").unwrap());
    let backup = verified(&store, &cluster, &third);
    assert_eq!(
        backup.manifest.gaps,
        ["seldom", "pins"].map(|part| format!("{part}: stored in backup {first}"))
    );
    let summary = backup.summary();
    assert_eq!((summary.gaps.len(), summary.parts.len(), summary.pins), (0, 4, 1));
}

#[test]
fn only_whole_parts_under_the_same_key_are_reused() {
    let after = |failing: &str, lost: &str| {
        let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
        back_up(&store, &cluster, START, failing).unwrap();
        store.objects().retain(|key, _| !key.contains(lost));
        reused(&store, &cluster, START + 1)
    };
    assert_eq!(after("", "nothing"), ["often", "seldom", "pins"]);
    assert_eq!(after("often", "seldom.age"), ["pins"]);
    for (failing, lost) in [("pins", "nothing"), ("", "pins.refs"), ("", "content/")] {
        assert_eq!(after(failing, lost), ["often", "seldom"], "{failing} {lost}");
    }
    assert!(after("", "manifest").is_empty());

    let (store, mut cluster) = (Memory::default(), Cluster::new(1, 1));
    back_up(&store, &cluster, START, "").unwrap();
    cluster.identity = Identity::from_bytes(&[9; 32]);
    assert!(reused(&store, &cluster, START + 1).is_empty());
}

/// Fails every write after the first few, as a gateway that crashes makes no more.
struct Crashing<'a>(&'a Memory, std::cell::Cell<u64>);

impl Crashing<'_> {
    fn step(&self) -> Result<()> {
        self.1.set(self.1.get().checked_sub(1).ok_or_else(|| Error::other("crashed"))?);
        Ok(())
    }
}

impl Sink for Crashing<'_> {
    fn put(&self, key: &str, content: &mut (dyn Read + Send)) -> Result<()> {
        self.step().and_then(|()| self.0.put(key, content))
    }

    fn stored(&self) -> Option<&dyn Source> {
        Some(self.0)
    }
}

#[test]
fn under_any_schedule_and_crash_pruning_keeps_what_is_referred_to_and_no_more() {
    for seed in 1..=4_u64 {
        let mut state = seed;
        let mut below = |limit: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % limit
        };
        let (store, cluster, mut now) = (Memory::default(), Cluster::new(1, 1), START);
        let retention = Retention { keep_last: 1 + seed as u32 % 2, keep_days: 0 };
        // The times of the parts that were ever in a finished backup.
        let mut made = BTreeMap::<String, BTreeSet<i64>>::new();
        let kept = |store: &Memory| {
            Vec::from_iter(Catalog::read(store).unwrap().ids().map(|id| verified(store, &cluster, id)))
        };
        let note = |times: &mut BTreeMap<String, BTreeSet<i64>>, backup: &Backup| {
            for part in &backup.manifest.parts {
                times.entry(part.name.clone()).or_default().insert(backup.part_time(part));
            }
        };
        for _ in 0..16 {
            now += [300, HOUR, HOUR, 2 * HOUR][below(4) as usize];
            let failing = ["", "", "", "seldom", "pins"][below(5) as usize];
            if let Ok(id) = back_up(&Crashing(&store, below(20).into()), &cluster, now, failing) {
                note(&mut made, &verified(&store, &cluster, &id));
            }
            let crashing = Crashing(&store, below(12).into());
            let mut delete = |key: &str| crashing.step().and_then(|()| store.delete(key));
            let pruned = prune(&store, &mut delete, (&cluster.owner(), &cluster.id), retention, now);
            assert!(pruned.is_ok() || crashing.1.get() == 0, "seed {seed}: {pruned:?}");
            let mut left = BTreeMap::new();
            kept(&store).iter().for_each(|backup| note(&mut left, backup));
            for (name, times) in &made {
                let mut newest = times.iter().rev().take(retention.keep_last as usize);
                assert!(newest.all(|time| left[name].contains(time)), "seed {seed}: {name} was displaced");
            }
        }
        let later = now + 8 * 24 * HOUR;
        prune(&store, &mut |key| store.delete(key), (&cluster.owner(), &cluster.id), retention, later)
            .unwrap();
        let (backups, mut needed) = (kept(&store), BTreeSet::new());
        for backup @ Backup { manifest, .. } in &backups {
            let file = |name: &str, end| backup_key(manifest.folder_of(name), &format!("{name}.{end}"));
            needed.extend(manifest.parts.iter().map(|part| file(&part.name, "age")));
            needed.extend([file("pins", "refs"), file("manifest", "json")]);
            let mut content = |name| _ = needed.insert(crate::store::content_key(&cluster.id, name));
            backup.for_each_reference(&store, &mut content).unwrap();
        }
        assert_eq!(BTreeSet::from_iter(store.objects().keys().cloned()), needed, "seed {seed}");
        assert!(backups.len() <= 2 * PARTS.len() * retention.keep_last as usize, "seed {seed}");
    }
}

#[test]
fn an_expired_backup_keeps_only_its_reused_files_and_loses_them_with_the_last_reference() {
    let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
    let first = back_up(&store, &cluster, START, "").unwrap();
    let files_after = |hours: i64| {
        let (now, retention) = (START + hours * HOUR, Retention { keep_last: 1, keep_days: 0 });
        back_up(&store, &cluster, now, "").unwrap();
        prune(&store, &mut |key| store.delete(key), (&cluster.owner(), &cluster.id), retention, now).unwrap();
        Vec::from_iter(Catalog::read(&store).unwrap().folders.remove(&first).unwrap_or_default())
    };
    assert_eq!(files_after(1), ["pins.age", "pins.refs", "seldom.age"]);
    assert_eq!(files_after(3), ["seldom.age"]);
    assert!(files_after(5).is_empty());
}

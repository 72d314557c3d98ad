//! Tests the record of prepare steps on a disk that loses power or fills up. The tests write the files that a
//! step would.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use orama_sandbox::{DataCopies, StepRecord};

use super::cluster::Cluster;
use super::disk::{Disk, Keeps};

const LIMIT: Duration = Duration::from_secs(600);

struct Service<'a> {
    disk: Disk<'a>,
    data: PathBuf,
    /// The step's `unless_exists`.
    result: PathBuf,
    record: StepRecord,
}

impl Service<'_> {
    fn begin_step(&self) {
        self.record.begin(Some(&self.result), LIMIT).unwrap();
        fs::write(&self.result, "initialised").unwrap();
    }

    fn cut_power(&mut self, keeps: Keeps) {
        self.disk.cut_power(keeps);
        self.record = self.record.clone().after_reboot();
    }

    /// Runs the checks that precede a start, and returns whether the step must run.
    fn is_due(&self) -> bool {
        self.record.recover().unwrap();
        fs::create_dir_all(&self.data).unwrap();
        !self.result.exists() || self.record.is_unfinished(&self.result).unwrap()
    }

    fn folders_aside(&self) -> usize {
        fs::read_dir(self.data.parent().unwrap()).unwrap().count() - 1
    }
}

fn check(test: impl FnOnce(&mut Service<'_>) + Send) {
    // Use a new thread, because a cluster changes its thread's mounts and so each thread can have only one.
    std::thread::scope(|scope| drop(scope.spawn(|| check_in_this_thread(test))));
}

fn check_in_this_thread(test: impl FnOnce(&mut Service<'_>)) {
    let cluster = Cluster::new("steps", PathBuf::new(), 0);
    let (disk, data) = (Disk::new(&cluster, 1), cluster.volume(1).join("data/ledger"));
    fs::create_dir_all(&data).unwrap();
    test(&mut Service {
        disk,
        result: data.join("genesis"),
        record: StepRecord::of(vec![data.clone()]),
        data,
    });
}

#[test]
fn a_step_counts_only_once_its_result_survives_a_power_cut() {
    for keeps in [Keeps::Metadata, Keeps::Nothing] {
        check(|service| {
            service.begin_step();
            service.cut_power(keeps);
            let copies = usize::from(service.result.exists());
            assert!(service.is_due() && !service.result.exists(), "{keeps:?}");
            assert_eq!(service.folders_aside(), copies, "what an earlier boot wrote is never deleted");

            service.begin_step();
            service.record.finish(&service.result).unwrap();
            service.cut_power(keeps);
            assert!(!service.is_due());
            assert_eq!(fs::read_to_string(&service.result).unwrap(), "initialised");
        });
    }
}

#[test]
fn a_step_that_fails_on_a_full_disk_is_repeated_in_an_empty_folder() {
    check(|service| {
        service.begin_step();
        service.disk.fill(0);
        service.record.recover().unwrap();
        service.disk.free();
        assert!(service.is_due() && !service.result.exists());
        assert_eq!(service.folders_aside(), 0);
    });
}

#[test]
fn a_step_beside_existing_data_is_repeated_and_nothing_is_removed() {
    check(|service| {
        let (rows, other_step) = (service.data.join("rows"), service.data.join("index"));
        fs::write(&rows, "kept").unwrap();
        service.begin_step();
        service.disk.sync();
        service.cut_power(Keeps::Nothing);
        assert!(service.is_due());
        service.record.begin(Some(&other_step), LIMIT).unwrap();
        service.record.finish(&other_step).unwrap();
        assert!(service.is_due() && service.result.exists());
        assert_eq!(fs::read_to_string(rows).unwrap(), "kept");

        let copies = DataCopies::of(vec![service.data.clone()]);
        copies.switch(None, "aside-1").and_then(|()| copies.switch(Some("aside-1"), "aside-2")).unwrap();
        assert!(service.is_due(), "the record moves with the data");
    });
}

#[test]
fn data_of_a_release_without_the_record_is_never_initialised_again() {
    check(|service| {
        fs::write(&service.result, "by an earlier release").unwrap();
        assert!(!service.is_due());
    });
    check(|service| {
        service.begin_step();
        service.record.end(SystemTime::now() - LIMIT).unwrap();
        // The step has failed. The node is rolled back, and that release runs the service.
        let rows = service.data.join("rows");
        File::create(&rows).unwrap();
        service.record = service.record.clone().after_reboot();
        assert!(!service.is_due() && rows.exists());
    });
}

#[test]
fn a_release_that_lists_the_folders_in_another_order_finds_the_record() {
    check(|service| {
        let cache = service.data.with_file_name("cache");
        fs::create_dir(&cache).unwrap();
        service.record = StepRecord::of(vec![service.data.clone(), cache.clone()]);
        service.begin_step();
        service.record = StepRecord::of(vec![cache, service.data.clone()]).after_reboot();
        assert!(service.is_due() && !service.result.exists());
    });
}

#[test]
fn a_partial_result_with_a_future_date_is_set_aside_and_the_owner_can_bring_it_back() {
    check(|service| {
        service.begin_step();
        File::open(&service.result).unwrap().set_modified(SystemTime::now() + 2 * LIMIT).unwrap();
        service.record = service.record.clone().after_reboot();
        assert!(service.is_due() && !service.result.exists());

        let copies = DataCopies::of(vec![service.data.clone()]);
        copies.switch(copies.list().unwrap().first().map(String::as_str), "aside-1").unwrap();
        assert!(!service.is_due());
    });
}

#[test]
fn a_step_that_wrote_nothing_leaves_no_copy() {
    check(|service| {
        service.record.begin(Some(&service.result), LIMIT).unwrap();
        service.record = service.record.clone().after_reboot();
        assert!(service.is_due());
        assert_eq!(service.folders_aside(), 0);
    });
}

//! The copy across restarts, withdrawals, a damaged file and a disk that takes no more.

use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use orama_protocol::gateway::OperatorRole;

use super::*;
use crate::clients::sql::sqlite::Sqlite;
use crate::clients::sql::{Row, Sql, Statement};
use crate::registry::{Operator, enroll_for_test};

const NOW: i64 = 1_800_000_000;

fn open(folder: &Path) -> Standby {
    Standby::open(Registry::new(Box::new(Sqlite::in_memory())).unwrap(), folder, None)
}

/// With one node and the keys `ada` and `bob`.
fn filled(sql: Arc<dyn Sql>) -> Registry {
    let registry = Registry::new(Box::new(sql)).unwrap();
    registry.set_first_key("first").unwrap();
    enroll_for_test(&registry, "node-10.0.0.2", Ipv4Addr::new(10, 0, 0, 2));
    for name in ["ada", "bob"] {
        let operator = Operator { name: name.into(), role: OperatorRole::Read };
        registry.add_operator_key(name, &operator, "first", 0).unwrap().unwrap();
    }
    registry
}

fn accepts(standby: &Standby, key: &str) -> bool {
    standby.copy.operator(key).unwrap().is_some()
}

#[test]
fn the_copy_survives_a_restart_follows_withdrawals_and_ages() {
    let (folder, registry) = (tempfile::tempdir().unwrap(), filled(Arc::new(Sqlite::in_memory())));
    let standby = open(folder.path());
    assert!(!standby.is_usable() && !accepts(&standby, "first"));
    assert!(standby.refresh(&registry, NOW).unwrap() && !standby.refresh(&registry, NOW + 1).unwrap());
    registry.withdraw_operator_key("bob").unwrap().unwrap();
    assert!(standby.refresh(&registry, NOW + 2).unwrap());
    assert_eq!(folder.path().join(FILE).metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let week = TRUSTED_DAYS * 86_400;
    for standby in [&standby, &open(folder.path())] {
        assert_eq!(["first", "ada", "bob"].map(|key| accepts(standby, key)), [true, true, false]);
        assert_eq!(standby.copy.nodes().unwrap()[0].node_id, "node-10.0.0.2");
        assert!(standby.is_usable() && !standby.is_outdated(NOW + week));
        assert!(standby.is_outdated(NOW + week + 3));
    }
    standby.refresh(&registry, NOW + week).unwrap();
    assert!(!open(folder.path()).is_outdated(NOW + 2 * week), "an unchanged copy stays current");
}

#[actix_web::test]
async fn a_request_waits_for_the_first_refresh_but_not_in_a_later_outage() {
    use futures_util::FutureExt as _;
    let folder = tempfile::tempdir().unwrap();
    let mut standby = open(folder.path());
    // The limit must not pass during the test, however slow the machine is.
    standby.opened += Duration::from_secs(3600);
    assert!(standby.first_refresh().now_or_never().is_none());
    standby.set_outage(false);
    assert!(standby.first_refresh().now_or_never().is_some());
    standby.set_outage(true);
    standby.opened = Instant::now() - FIRST_REFRESH_LIMIT;
    standby.first_refresh().await;
}

/// A leader, and a replica that gets none of its writes.
struct Lagging(Arc<dyn Sql>, Arc<dyn Sql>);

impl Sql for Lagging {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        self.0.execute(statements)
    }
    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.0.query(statement)
    }
    fn query_stale(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.1.query(statement)
    }
}

#[test]
fn a_replica_that_is_behind_brings_no_key_back() {
    let (folder, replica) = (tempfile::tempdir().unwrap(), Arc::new(Sqlite::in_memory()));
    filled(replica.clone());
    let registry = filled(Arc::new(Lagging(Arc::new(Sqlite::in_memory()), replica)));
    registry.withdraw_operator_key("bob").unwrap().unwrap();
    let standby = open(folder.path());
    for now in [NOW, NOW + 3] {
        standby.refresh(&registry, now).unwrap();
        assert!(accepts(&standby, "ada") && !accepts(&standby, "bob"));
    }
}

#[test]
fn catching_up_saves_what_the_replica_lacks_or_fails() {
    let (folder, replica) = (tempfile::tempdir().unwrap(), Arc::new(Sqlite::in_memory()));
    filled(replica.clone());
    let registry = filled(Arc::new(Lagging(Arc::new(Sqlite::in_memory()), replica)));
    let standby = open(folder.path());
    standby.refresh(&registry, now()).unwrap();
    enroll_for_test(&registry, "node-10.0.0.3", Ipv4Addr::new(10, 0, 0, 3));
    standby.catch_up(&registry).unwrap();
    assert_eq!(open(folder.path()).copy.nodes().unwrap().len(), 2);

    std::fs::remove_file(folder.path().join(FILE)).unwrap();
    std::fs::create_dir(folder.path().join(FILE)).unwrap();
    enroll_for_test(&registry, "node-10.0.0.4", Ipv4Addr::new(10, 0, 0, 4));
    assert!(standby.catch_up(&registry).unwrap_err().to_string().contains(FILE));
}

#[test]
fn a_truncated_file_lets_nobody_in_and_is_replaced() {
    let (folder, registry) = (tempfile::tempdir().unwrap(), filled(Arc::new(Sqlite::in_memory())));
    open(folder.path()).refresh(&registry, NOW).unwrap();
    let (path, whole) = (folder.path().join(FILE), std::fs::read(folder.path().join(FILE)).unwrap());
    for length in [0, 1, whole.len() / 2, whole.len() - 1] {
        std::fs::write(&path, &whole[..length]).unwrap();
        let standby = open(folder.path());
        assert!(!standby.is_usable() && !accepts(&standby, "ada"), "{length}");
        standby.refresh(&registry, NOW).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), whole);
    }
}

/// Counts the rows that the leader returns.
struct Counting(Sqlite, AtomicUsize);

impl Sql for Counting {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        self.0.execute(statements)
    }
    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.0.query(statement).inspect(|rows| _ = self.1.fetch_add(rows.len(), Relaxed))
    }
    fn query_stale(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.0.query(statement)
    }
}

#[test]
fn a_join_reads_only_the_new_row_from_the_leader() {
    let (folder, sql) = (tempfile::tempdir().unwrap(), Arc::new(Counting(Sqlite::in_memory(), 0.into())));
    let (registry, standby) = (filled(sql.clone()), open(folder.path()));
    for last in 3..20 {
        standby.refresh(&registry, NOW).unwrap();
        enroll_for_test(&registry, &format!("node-10.0.0.{last}"), Ipv4Addr::new(10, 0, 0, last));
    }
    sql.1.store(0, Relaxed);
    assert!(standby.refresh(&registry, NOW).unwrap());
    assert_eq!((sql.1.load(Relaxed), standby.copy.nodes().unwrap().len()), (1, 18));
}

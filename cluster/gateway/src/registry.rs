//! Typed reads and writes of everything the gateway stores, and the schema. Owns the SQL; `clients::sql` only runs it.
//! Each file with SQL is one [`subject`], and a controller can call only the subjects that it was granted.
//! All calls block: async code reaches them through `Blocking`.

mod admissions;
mod alarms;
mod audit;
mod backup;
mod batch;
mod beginning;
mod blocking;
mod cluster;
mod compact;
pub(crate) mod copy;
mod excerpt;
mod fence;
mod handouts;
pub(crate) mod invite;
mod invites;
mod labels;
mod leader;
mod membership;
pub(crate) mod migrate;
mod node_keys;
mod nodes;
mod operators;
mod owner;
pub(crate) mod prefetch;
mod previous_release;
mod records;
mod recovery_copies;
mod request;
mod restored;
mod retrying;
mod revocations;
mod roles;
mod rotation;
pub(crate) mod schema;
mod seal;
mod sealing_key;
mod signed_invites;
pub(crate) mod sites;
mod statements;
pub(crate) mod subject;
pub(crate) mod tasks;
mod updates;

pub use membership::Leave;
pub use nodes::NodeKey;
pub use rotation::Handover;
pub use seal::Seal;
pub use updates::Outcome;

pub(crate) use admissions::Admissions;
pub(crate) use alarms::AlarmTarget;
pub(crate) use backup::RestoreError;
pub(crate) use batch::Batch;
pub(crate) use blocking::Blocking;
pub(crate) use excerpt::Excerpt;
pub(crate) use fence::Fence;
pub(crate) use labels::LabelsRefused;
pub(crate) use leader::LeaderLease;
pub(crate) use membership::{Custodies, Leaving, only_data_record};
pub(crate) use node_keys::Scope;
pub(crate) use nodes::Failure;
pub(crate) use operators::{KeyRefused, Operator};
pub(crate) use retrying::Retrying;
pub(crate) use revocations::{Owners, Revocation};
pub(crate) use roles::{is_placed, may_run};
pub(crate) use rotation::Rotated;
pub(crate) use signed_invites::StoredInvite;
pub(crate) use statements::REVISION;
pub(crate) use subject::{Has, grant};
pub(crate) use updates::{Lease, Rollout};

use std::marker::PhantomData;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::clients::sql::{Sql, SqlError, Statement, Value};
pub use crate::node::{Node, Role};

/// A handle to the store. It has the methods of the subjects that `Tables` [`Has`], which by default are all.
pub struct Registry<Tables = subject::All> {
    sql: Arc<dyn Sql>,
    /// Where others than gateways have a copy of the store.
    seal: Option<Arc<Seal>>,
    deciding: Arc<Mutex<()>>,
    tables: PhantomData<fn() -> Tables>,
}

impl Registry {
    /// Migrates the store first.
    pub fn new(sql: Box<dyn Sql>) -> Result<Self, SqlError> {
        migrate::migrate(&*sql)?;
        let registry = Self::migrated(sql);
        registry.begin_revisions(crate::clock::now())?;
        Ok(registry)
    }

    /// For a store that is, or will be, migrated through another handle.
    pub(crate) fn migrated(sql: Box<dyn Sql>) -> Self {
        Self { sql: sql.into(), seal: None, deciding: Arc::default(), tables: PhantomData }
    }

    /// Returns a handle to the same store for a controller, which gets only its own tables.
    pub(crate) fn limited<Tables>(&self) -> Arc<Registry<Tables>> {
        Arc::new(self.over(Arc::clone(&self.sql)))
    }
}

impl<Tables> Registry<Tables> {
    /// For a subject that builds on another. It is private, so that no controller can widen its handle.
    fn all(&self) -> Registry {
        self.over(Arc::clone(&self.sql))
    }

    /// Returns a handle with this one's seal and lock, whose calls go to `sql`.
    fn over<Other>(&self, sql: Arc<dyn Sql>) -> Registry<Other> {
        Registry { sql, seal: self.seal.clone(), deciding: Arc::clone(&self.deciding), tables: PhantomData }
    }

    /// Held from the checks of a statement, rotation or removal until its write, as each may exclude another and an
    /// enrollment. Only the leading gateway writes them. Blocks.
    pub(crate) fn deciding(&self) -> MutexGuard<'_, ()> {
        self.deciding.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[cfg(test)]
    pub(crate) fn is_deciding(&self) -> bool {
        self.deciding.try_lock().is_err()
    }

    /// Other hosts with a replica of the store, to ask when the configured one does not answer.
    pub(crate) fn set_spare_hosts(&self, hosts: &[std::net::Ipv4Addr]) {
        self.sql.set_spare_hosts(hosts);
    }

    /// Keeps the next call from going straight to a host that may be dead.
    pub(crate) fn distrust_host(&self, host: std::net::Ipv4Addr) {
        self.sql.distrust_host(host);
    }

    fn execute(&self, sql: &'static str, values: Vec<Value>) -> Result<usize, SqlError> {
        let changed = self.sql.execute(&[Statement { sql, values }])?;
        Ok(changed.into_iter().sum())
    }

    fn query(&self, sql: &'static str, values: Vec<Value>) -> Result<Vec<Vec<Value>>, SqlError> {
        self.sql.query(&Statement { sql, values })
    }

    fn set(&self, name: &str, value: &str) -> Result<(), SqlError> {
        self.execute(
            "INSERT INTO settings (name, value) VALUES (?, ?)
             ON CONFLICT (name) DO UPDATE SET value = excluded.value",
            vec![name.into(), value.into()],
        )?;
        Ok(())
    }

    fn setting(&self, name: &'static str) -> Result<Option<String>, SqlError> {
        self.all().record_text(name)
    }

    /// Reads every row with `read`, and fails at the first that it cannot read.
    fn select<T, C: FromIterator<T>>(
        &self,
        sql: &'static str,
        values: Vec<Value>,
        mut read: impl FnMut(&mut Cells) -> Result<T, SqlError>,
    ) -> Result<C, SqlError> {
        self.query(sql, values)?.into_iter().map(|row| read(&mut Cells::new(row))).collect()
    }
}

/// Takes a row apart, cell by cell, in the order of its SELECT.
struct Cells(std::vec::IntoIter<Value>);

impl Cells {
    fn new(row: Vec<Value>) -> Self {
        Self(row.into_iter())
    }

    fn optional_text(&mut self) -> Result<Option<String>, SqlError> {
        match self.0.next() {
            Some(Value::Text(text)) => Ok(Some(text)),
            Some(Value::Null) => Ok(None),
            Some(Value::Integer(_)) | None => {
                Err(SqlError::Failed("a cell that should be text is not".into()))
            }
        }
    }

    fn text(&mut self) -> Result<String, SqlError> {
        self.optional_text()?.ok_or_else(|| SqlError::Failed("a cell that should be text is NULL".into()))
    }

    fn optional_integer(&mut self) -> Result<Option<i64>, SqlError> {
        match self.0.next() {
            Some(Value::Integer(number)) => Ok(Some(number)),
            Some(Value::Null) => Ok(None),
            Some(Value::Text(_)) | None => {
                Err(SqlError::Failed("a cell that should be a number is not".into()))
            }
        }
    }

    fn integer(&mut self) -> Result<i64, SqlError> {
        self.optional_integer()?
            .ok_or_else(|| SqlError::Failed("a cell that should be a number is NULL".into()))
    }
}

#[cfg(test)]
pub(crate) fn for_test(folder: &std::path::Path) -> Registry {
    Registry::new(Box::new(crate::clients::sql::sqlite::Sqlite::open(&folder.join("gateway.db")).unwrap()))
        .unwrap()
}

/// As an enrollment leaves it.
#[cfg(test)]
pub(crate) fn enroll_for_test(registry: &Registry, node_id: &str, wg_ip: std::net::Ipv4Addr) {
    let invite = &format!("{node_id} after {}", registry.peers_revision().unwrap());
    registry.add_invite(invite, "test", i64::MAX, 0).unwrap();
    registry.reserve_invite(invite, "test", 0).unwrap().unwrap();
    let node = Node {
        node_id: node_id.into(),
        wg_ip,
        public_key: node_id.into(),
        public_ip: wg_ip,
        wg_port: 1,
        agent_token: None,
        confirmed_at: None,
        guardian: false,
        role: Role::Agent,
        phase: String::new(),
        detail: String::new(),
    };
    assert!(registry.enroll(&node, invite, "test", 1).unwrap());
    registry.confirm(node_id, 2).unwrap();
}

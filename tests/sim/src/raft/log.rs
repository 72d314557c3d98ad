//! Every Raft log of a simulation, as one tree: a log is the path from the root to its last entry.

use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::rc::Rc;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;

use super::sql::{Database, Statement};

/// Enough for the leaders, their followers and a few stale replicas. Any other is rebuilt from the log.
const DATABASES_KEPT: usize = 8;

pub type EntryId = usize;
/// The last entry of an empty log.
pub const ROOT: EntryId = 0;

#[derive(Clone, Copy)]
pub struct Server {
    pub address: SocketAddrV4,
    pub is_voter: bool,
}

/// By node id.
pub type Servers = BTreeMap<String, Server>;

pub enum Command {
    Nothing,
    /// Each replica hashes its database here.
    Check,
    Write {
        statements: Vec<Statement>,
        is_transaction: bool,
    },
    Add(String, Server),
    Remove(String),
    /// A bootstrap or a recovery.
    Begin(Servers),
}

impl Command {
    pub fn changes_servers(&self) -> bool {
        matches!(self, Self::Add(..) | Self::Remove(_))
    }
}

pub struct Entry {
    pub term: u64,
    pub index: u64,
    /// By the leader's clock.
    pub at: SystemTime,
    pub servers: Rc<Servers>,
    /// The latest [`Command::Begin`] up to here, which names the group.
    pub origin: EntryId,
    /// The latest [`Command::Check`] up to here.
    pub check: EntryId,
    parent: EntryId,
    command: Command,
    results: Vec<Value>,
}

pub struct Log {
    entries: Vec<Entry>,
    /// Each with the last entry that it has applied; the most recently used is last.
    databases: Vec<(EntryId, Database)>,
}

impl std::ops::Index<EntryId> for Log {
    type Output = Entry;

    fn index(&self, id: EntryId) -> &Entry {
        &self.entries[id]
    }
}

impl Log {
    pub fn new() -> Self {
        let root = Entry {
            term: 0,
            index: 0,
            at: UNIX_EPOCH,
            servers: Rc::default(),
            origin: ROOT,
            check: ROOT,
            parent: ROOT,
            command: Command::Nothing,
            results: Vec::new(),
        };
        Self { entries: vec![root], databases: Vec::new() }
    }

    pub fn append(&mut self, parent: EntryId, term: u64, at: SystemTime, command: Command) -> EntryId {
        let id = self.entries.len();
        let Entry { mut index, mut origin, mut check, .. } = self[parent];
        let mut servers = Rc::clone(&self[parent].servers);
        match &command {
            Command::Nothing | Command::Write { .. } => {}
            Command::Check => check = id,
            Command::Add(node, server) => drop(Rc::make_mut(&mut servers).insert(node.clone(), *server)),
            Command::Remove(node) => drop(Rc::make_mut(&mut servers).remove(node)),
            Command::Begin(first) => (servers, origin) = (Rc::new(first.clone()), id),
        }
        // A recovery makes a snapshot at the position where the log ends.
        index += u64::from(parent == ROOT || origin != id);
        self.entries.push(Entry {
            term,
            index,
            at,
            servers,
            origin,
            check,
            parent,
            command,
            results: vec![],
        });
        id
    }

    /// Whether the log that ends with `last` has this entry.
    pub fn contains(&self, mut last: EntryId, entry: EntryId) -> bool {
        while last > entry {
            last = self[last].parent;
        }
        last == entry
    }

    /// Of a committed write.
    pub fn results(&mut self, write: EntryId) -> Vec<Value> {
        if self[write].results.is_empty() {
            self.database(write);
        }
        self[write].results.clone()
    }

    pub fn read(&mut self, applied: EntryId, statements: &[Statement], now: SystemTime) -> Vec<Value> {
        let database = self.database(applied);
        statements.iter().map(|statement| database.read(statement, now)).collect()
    }

    fn database(&mut self, applied: EntryId) -> &Database {
        let (mut missing, mut entry) = (Vec::new(), applied);
        let mut database = loop {
            match self.databases.iter().position(|(at, _)| *at == entry) {
                Some(place) => break self.databases.remove(place).1,
                None if entry == ROOT => break Database::new(),
                None => missing.push(entry),
            }
            entry = self[entry].parent;
        };
        for id in missing.into_iter().rev() {
            let entry = &mut self.entries[id];
            if let Command::Write { statements, is_transaction } = &entry.command {
                entry.results = database.write(statements, *is_transaction, entry.at);
            }
        }
        if self.databases.len() == DATABASES_KEPT {
            self.databases.remove(0);
        }
        self.databases.push((applied, database));
        &self.databases[self.databases.len() - 1].1
    }
}

//! The registry as rows for a backup, and back: into an empty registry, over a damaged one, or into another cluster's.

mod times;
mod upgrade;

use std::sync::Arc;

use orama_config::settings::Document;
use orama_policy::ClusterSecret;
use orama_protocol::Redacted;
use orama_protocol::backup::{Backup, CREDENTIALS_TABLE, Cell, Dump, FIRST_SECRET_TABLE};
use orama_protocol::gateway::AlarmForm;
use orama_protocol::statement::Body as _;

use super::rotation::ROTATED;
use super::schema::MIGRATIONS;
use super::subject::{self, Has};
use super::{AlarmTarget, Cells, Registry};
use crate::clients::sql::{Sql, SqlError, Statement, Value, default_if_damaged};

macro_rules! tables {
    ($($name:ident $places:literal,)+) => {
        &[$((
            stringify!($name),
            concat!("SELECT * FROM ", stringify!($name)),
            concat!("INSERT OR REPLACE INTO ", stringify!($name), " VALUES (", $places, ")"),
        )),+]
    };
}

/// Name, and how it is read and written. The test below names those that are left out.
const TABLES: &[(&str, &str, &str)] = tables! {
    admissions "?, ?",
    alarm_targets "?, ?, ?",
    dismissals "?, ?, ?, ?",
    expelled "?, ?",
    former_guardians "?, ?",
    former_nodes "?, ?, ?",
    node_labels "?, ?",
    node_names "?, ?",
    operator_keys "?, ?, ?, ?, ?",
    operator_wallets "?, ?, ?",
    operators "?",
    owners "?, ?",
    revocations "?, ?, ?",
    settings "?, ?",
    update_rollout "?, ?, ?",
    update_stops "?, ?, ?, ?",
    wireguard_peers "?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?",
};

/// Rows of `settings` that a backup overwrites. All others are records, such as the owner's latest statements, which
/// must not go back in time: a backup only fills in those that are missing or unreadable.
const OVERWRITTEN: [&str; 12] = [
    "admin_key_sha256",
    "certificate_signature",
    "cluster",
    "cluster_id",
    "cluster_name",
    "cluster_name_configured",
    "cluster_secret",
    "common_data_begins",
    "last_seen",
    "mesh_endpoint",
    "owner_public_key",
    "public_certificate",
];
/// Records of work that was under way.
const NOT_RESTORED: [&str; 3] = ["disruption_leases", "handover", "restore"];
/// In the dump of a sealed registry: the alarm targets as another cluster can read them.
const OPENED_TARGETS: &str = "alarm_targets_opened";

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("cannot restore: this registry knows nodes; if it is damaged, replace it with `--replace`")]
    InUse,
    #[error(
        "cannot restore: the backup is from another cluster; take over its alarm targets with `--new-cluster`"
    )]
    Foreign,
    #[error(transparent)]
    Store(#[from] SqlError),
}

fn cell(value: Value) -> Option<Cell> {
    match value {
        Value::Null => None,
        Value::Integer(number) => Some(Cell::Integer(number)),
        Value::Text(text) => Some(Cell::Text(Redacted::new(text))),
    }
}

fn values(row: &[Option<Cell>]) -> Vec<Value> {
    let value = |cell: &Option<Cell>| match cell {
        None => Value::Null,
        Some(Cell::Integer(number)) => (*number).into(),
        Some(Cell::Text(text)) => text.expose().into(),
    };
    row.iter().map(value).collect()
}

fn rows<'a>(dump: &'a Dump, table: &str) -> impl Iterator<Item = Vec<Value>> + use<'a> {
    dump.tables.get(table).into_iter().flatten().map(|row| values(row))
}

fn plain(sql: &'static str) -> Statement {
    Statement { sql, values: vec![] }
}

impl Registry {
    /// A store in memory with the dump's rows, in today's schema.
    pub(crate) fn load(dump: &Dump) -> Result<Arc<dyn Sql>, SqlError> {
        Ok(Arc::new(upgrade::load(dump)?))
    }

    /// Fails if the dump could not be restored into any registry.
    pub(crate) fn rehearse(dump: &Dump) -> Result<(), RestoreError> {
        Ok(upgrade::to_current(dump).map(drop)?)
    }
}

impl<Tables: Has<subject::Backup>> Registry<Tables> {
    pub fn dump(&self, certificate: String) -> Result<Dump, SqlError> {
        // There is no transaction around several queries.
        for _ in 0..3 {
            let before = self.all().peers_revision()?;
            let mut dump = self.read_tables(certificate.clone())?;
            if self.seal.is_some() {
                let row = |AlarmTarget { name, form, url }: AlarmTarget| {
                    [&*name, form.name(), url.expose()].map(|text| cell(text.into())).into()
                };
                dump.tables.insert(
                    OPENED_TARGETS.into(),
                    self.all().alarm_targets()?.into_iter().map(row).collect(),
                );
            }
            self.add_credentials(&mut dump)?;
            if self.all().peers_revision()? == before {
                return Ok(dump);
            }
        }
        Err(SqlError::Unavailable { why: "nodes keep joining or leaving".into(), may_be_written: false })
    }

    fn add_credentials(&self, dump: &mut Dump) -> Result<(), SqlError> {
        let settings = match self.all().merged_settings() {
            // One damaged record must not cost the settings' own credentials too.
            Err(SqlError::Failed(why)) => {
                tracing::warn!("the backup lacks the credentials of the applications' records: {why}");
                let settings = default_if_damaged(self.all().statement(Document::KIND))?;
                settings.and_then(|statement| Document::of(&statement).ok()).unwrap_or_default()
            }
            merged => merged?.document,
        };
        for (service, values) in settings.credentials() {
            for (name, value) in values.unwrap_or_default().iter() {
                let row = [&*service, name, value].map(|text| cell(text.into())).into();
                dump.tables.entry(CREDENTIALS_TABLE.into()).or_default().push(row);
            }
        }
        let secret = default_if_damaged(self.all().cluster_secret().map(Some))?;
        if let Some(first) = secret.as_ref().and_then(|secret| ClusterSecret::of(secret.expose()).in_epoch(0))
        {
            dump.tables.insert(FIRST_SECRET_TABLE.into(), vec![vec![cell(first.current().into())]]);
        }
        Ok(())
    }

    fn read_tables(&self, certificate: String) -> Result<Dump, SqlError> {
        let table = |&(name, select, _): &(&str, _, _)| {
            let rows = self.query(select, vec![])?.into_iter();
            Ok((name.to_owned(), rows.map(|row| row.into_iter().map(cell).collect()).collect()))
        };
        let tables = TABLES.iter().map(table).collect::<Result<_, SqlError>>()?;
        Ok(Dump { schema: MIGRATIONS.len(), certificate, tables })
    }

    /// Whether the dump is of this cluster. The certificate's key seals the rows of a self-hosted one; an external
    /// gateway may have renewed its certificate.
    pub(crate) fn check_own(&self, dump: &Dump, certificate: &str) -> Result<(), RestoreError> {
        let id = self.setting("cluster_id")?.filter(|_| self.seal.is_none());
        let same_id = id
            .is_some_and(|id| rows(dump, "settings").any(|row| row == ["cluster_id", &*id].map(Value::from)));
        if dump.certificate == certificate || same_id { Ok(()) } else { Err(RestoreError::Foreign) }
    }

    /// Whether the rows by which the owner's statements are verified are gone or unreadable.
    pub(crate) fn has_lost_owner(&self, dump: &Dump) -> Result<bool, SqlError> {
        if self.setting("cluster")?.is_none() {
            // An external gateway does without this row.
            let had_one = rows(dump, "settings").any(|row| row.first() == Some(&Value::from("cluster")));
            return Ok(self.seal.is_some() && had_one);
        }
        // Tells a store that fails from a row that does not open.
        self.setting("owner_public_key")?;
        match self.all().owner(None) {
            Err(SqlError::Failed(_)) => Ok(true),
            owner => Ok(owner?.is_none()),
        }
    }

    /// Into a registry without nodes. Whole or not at all.
    pub fn restore(&self, dump: &Dump) -> Result<(), RestoreError> {
        let first = [
            // A newer backup replaces one that has not led the cluster yet.
            "DELETE FROM wireguard_peers WHERE EXISTS (SELECT 1 FROM settings WHERE name = 'restored')",
            // With any node this row is there twice, and nothing is written.
            "INSERT INTO peers_revision SELECT 1, 0 FROM wireguard_peers WHERE role = 'agent'",
        ];
        match self.write(dump, &first) {
            Err(SqlError::Constraint(why)) if why.contains("peers_revision") => Err(RestoreError::InUse),
            written => Ok(written?),
        }
    }

    /// Over whatever it holds. Revocations and dismissals since the backup stay. Whole or not at all.
    pub(crate) fn replace(&self, dump: &Dump) -> Result<(), RestoreError> {
        let first = [
            "DELETE FROM wireguard_peers",
            // After the triggers of the statement before.
            "DELETE FROM former_nodes",
            "DELETE FROM admissions",
            "DELETE FROM alarm_targets",
            "DELETE FROM custody_seen",
            "DELETE FROM node_labels",
            "DELETE FROM node_names",
            "DELETE FROM operators",
        ];
        Ok(self.write(dump, &first)?)
    }

    fn write(&self, dump: &Dump, first: &[&'static str]) -> Result<(), SqlError> {
        let dump = upgrade::to_current(dump)?;
        let credentials =
            ["DELETE FROM invite_tokens", "DELETE FROM operator_keys", "DELETE FROM operator_wallets"];
        let mut statements: Vec<_> = first.iter().copied().chain(credentials).map(plain).collect();
        for &(table, _, insert) in TABLES {
            for values in rows(&dump, table) {
                let sql = match values.first().filter(|_| table == "settings") {
                    Some(Value::Text(name)) if NOT_RESTORED.contains(&&**name) => continue,
                    Some(Value::Text(name)) if !OVERWRITTEN.contains(&&**name) => {
                        "INSERT OR REPLACE INTO settings SELECT ?1, ?2
                         WHERE NOT EXISTS (SELECT 1 FROM settings WHERE name = ?1 AND json_valid(value))"
                    }
                    Some(_) | None => insert,
                };
                statements.push(Statement { sql, values });
            }
        }
        for row in rows(&dump, "settings") {
            if let [Value::Text(name), Value::Text(text)] = &row[..]
                && name == ROTATED
            {
                statements.extend(self.all().falling_behind(text)?);
            }
        }
        statements.extend([
            plain(super::tasks::MARK_RESTORED),
            plain("DELETE FROM wireguard_peers WHERE public_key IN (SELECT public_key FROM expelled)"),
            plain("INSERT OR REPLACE INTO settings VALUES ('restored', 'the nodes were not asked yet')"),
        ]);
        self.sql.execute(&statements).map(drop)
    }

    /// Adds what is of use to another cluster: stopped releases and alarm targets. Returns how many of the targets it
    /// has now, and how many the dump has; those of an older, sealed dump cannot be read.
    pub(crate) fn take_over(&self, dump: &Dump) -> Result<(usize, usize), RestoreError> {
        let current = upgrade::to_current(dump)?;
        let stops = rows(&current, "update_stops");
        let stop =
            |values| Statement { sql: "INSERT OR IGNORE INTO update_stops VALUES (?, ?, ?, ?)", values };
        self.sql.execute(&stops.map(stop).collect::<Vec<_>>())?;

        let (own, mut taken) = (self.all().alarm_targets()?, 0);
        let source = if dump.tables.contains_key(OPENED_TARGETS) {
            rows(dump, OPENED_TARGETS)
        } else {
            rows(&current, "alarm_targets")
        };
        for row in source {
            let mut cells = Cells::new(row);
            let (name, form, url) = (cells.text()?, cells.text()?, Redacted::new(cells.text()?));
            let form = AlarmForm::ALL.into_iter().find(|known| known.name() == form);
            let Some(form) = form.filter(|_| url.expose().contains("://")) else { continue };
            let target = AlarmTarget { name, form, url };
            if own.iter().any(|known| known.name == target.name) || self.all().put_alarm_target(&target)? {
                taken += 1;
            }
        }
        Ok((taken, rows(&current, "alarm_targets").count()))
    }

    /// With the release that it was made before.
    pub(crate) fn update_backup(&self) -> Result<Option<(String, Backup)>, SqlError> {
        let Some(row) = self.query("SELECT release, at, archive FROM update_backup", vec![])?.pop() else {
            return Ok(None);
        };
        let mut cells = Cells::new(row);
        Ok(Some((cells.text()?, Backup { at: cells.text()?, archive: cells.text()? })))
    }

    pub(crate) fn set_update_backup(
        &self,
        release: &str,
        Backup { at, archive }: &Backup,
    ) -> Result<(), SqlError> {
        self.execute(
            "INSERT OR REPLACE INTO update_backup VALUES (1, ?, ?, ?)",
            [release, at, archive].map(Value::from).into(),
        )
        .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

    use super::super::{Seal, enroll_for_test, for_test};
    use super::*;

    fn sealed(folder: &tempfile::TempDir, key: u8) -> Registry {
        for_test(folder.path())
            .sealed(Seal::of(&PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(vec![key; 32]))))
    }

    fn ids(registry: &Registry) -> Vec<String> {
        registry.nodes().unwrap().into_iter().map(|node| node.node_id).collect()
    }

    #[test]
    fn a_damaged_registry_is_replaced_but_revocations_and_records_do_not_go_back() {
        let folder = tempfile::tempdir().unwrap();
        let registry = sealed(&folder, 1);
        for (id, last) in [("a", 2), ("b", 3), ("stolen", 4)] {
            enroll_for_test(&registry, id, [10, 0, 0, last].into());
        }
        for name in ["statement:settings", "garbled", "disruption_leases"] {
            registry.set_record(name, &1).unwrap();
        }
        let dump = registry.dump("own".into()).unwrap();
        registry.set_record("statement:settings", &2).unwrap();
        for damage in [
            "DELETE FROM wireguard_peers WHERE node_id IN ('a', 'stolen')",
            "INSERT INTO expelled VALUES ('stolen', 1)",
            "UPDATE wireguard_peers SET wg_ip = 'nonsense', node_id = 'nonsense'",
            "UPDATE settings SET value = '{' WHERE name = 'garbled'",
            "DELETE FROM settings WHERE name = 'disruption_leases'",
        ] {
            registry.execute(damage, vec![]).unwrap();
        }
        assert!(registry.nodes().is_err());
        assert!(matches!(registry.restore(&dump), Err(RestoreError::InUse)));

        registry.replace(&dump).unwrap();
        assert_eq!(
            (ids(&registry), registry.gone().unwrap()),
            (vec!["a".into(), "b".into()], vec!["stolen".into()])
        );
        let record = |name| registry.record::<u8>(name).unwrap();
        assert_eq!(
            ["statement:settings", "garbled", "disruption_leases"].map(record),
            [Some(2), Some(1), None]
        );
        assert!(registry.restored().unwrap().is_some());
    }

    #[test]
    fn a_lost_owner_is_noticed_and_comes_back() {
        let folder = tempfile::tempdir().unwrap();
        let registry = sealed(&folder, 1);
        let (node, owner) = (super::super::Node::example(2), orama_wallet::SecretKey::generate().unwrap());
        registry.adopt(&node, &owner.public_key().to_string(), [10, 0, 0, 254].into(), None, 1).unwrap();
        assert!(!registry.has_lost_owner(&registry.dump("own".into()).unwrap()).unwrap());
        registry.execute("INSERT INTO settings VALUES ('cluster', 'first')", vec![]).unwrap();
        let dump = registry.dump("own".into()).unwrap();
        for damage in [
            "DELETE FROM settings WHERE name = 'owner_public_key'",
            "UPDATE settings SET value = 'garbled' WHERE name = 'owner_public_key'",
            "DELETE FROM settings WHERE name = 'cluster'",
        ] {
            registry.execute(damage, vec![]).unwrap();
            assert!(registry.has_lost_owner(&dump).unwrap(), "{damage}");
            registry.replace(&dump).unwrap();
            assert!(!registry.has_lost_owner(&dump).unwrap(), "{damage}");
        }
    }

    #[test]
    fn a_dump_that_does_not_fit_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let registry = sealed(&folder, 1);
        enroll_for_test(&registry, "a", [10, 0, 0, 2].into());
        let mut dump = registry.dump("own".into()).unwrap();
        dump.tables.get_mut("wireguard_peers").unwrap()[0].pop();
        assert!(registry.replace(&dump).is_err());
        dump.schema += 1;
        assert!(registry.replace(&dump).unwrap_err().to_string().contains("update the gateway"));
        assert_eq!((ids(&registry), registry.restored().unwrap()), (vec!["a".into()], None));
    }

    #[test]
    fn a_new_cluster_takes_the_alarm_targets_and_keeps_its_nodes_and_keys() {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (old, new) = (sealed(&folders[0], 1), sealed(&folders[1], 2));
        for (registry, name) in [(&old, "old"), (&new, "new")] {
            enroll_for_test(registry, name, [10, 0, 0, 2].into());
            registry.set_first_key(name).unwrap();
        }
        let url = Redacted::new("https://example.com/hook".into());
        old.put_alarm_target(&AlarmTarget { name: "pager".into(), form: AlarmForm::ALL[0], url }).unwrap();
        let mut dump = old.dump("old".into()).unwrap();
        assert!(matches!(new.check_own(&dump, "new"), Err(RestoreError::Foreign)));

        let opened = dump.tables.remove(OPENED_TARGETS).unwrap();
        assert_eq!(new.take_over(&dump).unwrap(), (0, 1), "as the previous release wrote it");
        dump.tables.insert(OPENED_TARGETS.into(), opened);
        assert_eq!(new.take_over(&dump).unwrap(), (1, 1));
        assert_eq!(new.alarm_targets().unwrap()[0].url.expose(), "https://example.com/hook");
        assert_eq!((ids(&new), new.restored().unwrap()), (vec!["new".into()], None));
        assert!(new.operator("new").unwrap().is_some() && new.operator("old").unwrap().is_none());
    }

    /// What a gateway learns anew, what must not come back (invites), and the audit log, which the command exports.
    const LEFT_OUT: &str = "alarms_told audit custody_seen enrollment_failures gateway_turn invite_tokens peers_revision \
        revocations_told schema_version update_backup update_heard update_leases write_receipts";

    #[test]
    fn no_table_and_no_column_is_forgotten() {
        let folder = tempfile::tempdir().unwrap();
        let sql = "SELECT name, (SELECT COUNT(*) FROM pragma_table_info(t.name)) FROM sqlite_master t WHERE type = 'table'";
        for row in super::super::for_test(folder.path()).query(sql, vec![]).unwrap() {
            let [Value::Text(name), Value::Integer(columns)] = &row[..] else { panic!("{row:?}") };
            let places =
                TABLES.iter().find(|table| table.0 == name).map(|table| table.2.matches('?').count() as i64);
            assert_eq!(places, LEFT_OUT.split(' ').all(|other| other != name).then_some(*columns), "{name}");
        }
    }
}

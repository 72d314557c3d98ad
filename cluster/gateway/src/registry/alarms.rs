//! Alarm targets, the heartbeat URL, and which problems each was notified of.

use std::collections::BTreeMap;

use orama_protocol::Redacted;
use orama_protocol::gateway::AlarmForm;
use orama_protocol::troubles::{Kind, Troubles};

use super::subject::{self, Has};
use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Statement};

/// More would be a mistake, and each costs time.
const TARGETS_MAX: i64 = 10;
/// As the time at which a trouble was told: it is never due again.
const ACKNOWLEDGED: i64 = 1 << 40;
/// The row of `settings` with the heartbeat URL. As a target's name it is invalid, so `alarms_told` can have it too.
const HEARTBEAT: &str = "heartbeat url";

#[derive(Clone, Debug)]
pub struct AlarmTarget {
    pub name: String,
    pub form: AlarmForm,
    /// There are secrets in it, as a rule.
    pub url: Redacted,
}

impl<Tables: Has<subject::Alarms>> Registry<Tables> {
    pub fn alarm_targets(&self) -> Result<Vec<AlarmTarget>, SqlError> {
        let rows = self.query("SELECT name, form, url FROM alarm_targets ORDER BY name", vec![])?;
        let target = |row| {
            let mut cells = Cells::new(row);
            let (name, form) = (cells.text()?, cells.text()?);
            let form = AlarmForm::ALL.into_iter().find(|known| known.name() == form);
            let form = form.ok_or_else(|| SqlError::Failed(format!("{name} has an unknown format")))?;
            Ok(AlarmTarget { url: self.reveal(&url_of(&name), cells.text()?)?, name, form })
        };
        let skipped = |error: &SqlError| tracing::error!(%error, "an alarm target is skipped: add it again");
        Ok(rows.into_iter().flat_map(|row| target(row).inspect_err(skipped)).collect())
    }

    /// Replaces the one of this name; false when there are too many.
    pub(crate) fn put_alarm_target(&self, target: &AlarmTarget) -> Result<bool, SqlError> {
        let AlarmTarget { name, form, url } = target;
        let changed = self.execute(
            "INSERT INTO alarm_targets (name, form, url) SELECT ?1, ?2, ?3
             WHERE (SELECT COUNT(*) FROM alarm_targets WHERE name <> ?1) < ?4
             ON CONFLICT (name) DO UPDATE SET form = excluded.form, url = excluded.url",
            vec![
                name.as_str().into(),
                form.name().into(),
                self.conceal(&url_of(name), url)?.as_str().into(),
                TARGETS_MAX.into(),
            ],
        )?;
        Ok(changed == 1)
    }

    /// False when there is none of this name.
    pub(crate) fn remove_alarm_target(&self, name: &str) -> Result<bool, SqlError> {
        Ok(self.execute("DELETE FROM alarm_targets WHERE name = ?", vec![name.into()])? == 1)
    }

    pub(crate) fn heartbeat_url(&self) -> Result<Option<Redacted>, SqlError> {
        self.setting(HEARTBEAT)?.map(|stored| self.reveal("the heartbeat URL", stored)).transpose()
    }

    pub(crate) fn set_heartbeat_url(&self, url: &Redacted) -> Result<(), SqlError> {
        self.set(HEARTBEAT, &self.conceal("the heartbeat URL", url)?)
    }

    /// False when there is none.
    pub(crate) fn remove_heartbeat_url(&self) -> Result<bool, SqlError> {
        self.execute("DELETE FROM alarms_told WHERE target = ?", vec![HEARTBEAT.into()])?;
        Ok(self.execute("DELETE FROM settings WHERE name = ?", vec![HEARTBEAT.into()])? == 1)
    }

    /// The problems that were due while a heartbeat URL was set, as [`Self::told_troubles`] has them for a target.
    pub(crate) fn heartbeat_troubles(&self) -> Result<BTreeMap<(Kind, String), i64>, SqlError> {
        self.told_troubles(HEARTBEAT)
    }

    pub(crate) fn note_heartbeat_troubles(
        &self,
        news: &Troubles,
        over: &Troubles,
        now: i64,
    ) -> Result<(), SqlError> {
        self.tell_troubles(HEARTBEAT, news, over, now)
    }

    /// Those of them that no operator has acknowledged and no target has received.
    pub(crate) fn unheard_troubles(&self) -> Result<Troubles, SqlError> {
        let mut unheard = self.heartbeat_troubles()?;
        unheard.retain(|_, at| *at != ACKNOWLEDGED);
        if !unheard.is_empty() {
            for target in self.alarm_targets()? {
                let told = self.told_troubles(&target.name)?;
                unheard.retain(|trouble, _| !told.contains_key(trouble));
            }
        }
        Ok(unheard.into_keys().collect())
    }

    /// When each was told last.
    pub fn told_troubles(&self, target: &str) -> Result<BTreeMap<(Kind, String), i64>, SqlError> {
        let rows = self
            .query("SELECT kind, subject, told_at FROM alarms_told WHERE target = ?", vec![target.into()])?;
        let told = rows.into_iter().map(|row| {
            let mut cells = Cells::new(row);
            let (kind, subject, at) = (cells.text()?, cells.text()?, cells.integer()?);
            // None: of a later release.
            let kind = Kind::ALL.into_iter().find(|known| known.name() == kind);
            Ok(kind.map(|kind| ((kind, subject), at)))
        });
        told.filter_map(Result::transpose).collect()
    }

    /// Only what was told: nobody has seen the rest.
    pub(crate) fn acknowledge_troubles(&self) -> Result<(), SqlError> {
        self.execute("UPDATE alarms_told SET told_at = ?", vec![ACKNOWLEDGED.into()]).map(drop)
    }

    pub(crate) fn tell_troubles(
        &self,
        target: &str,
        news: &Troubles,
        over: &Troubles,
        now: i64,
    ) -> Result<(), SqlError> {
        let told = news.iter().map(|(kind, subject)| Statement {
            sql: "INSERT OR REPLACE INTO alarms_told (target, kind, subject, told_at) VALUES (?, ?, ?, ?)",
            values: vec![target.into(), kind.name().into(), subject.as_str().into(), now.into()],
        });
        let over = over.iter().map(|(kind, subject)| Statement {
            sql: "DELETE FROM alarms_told WHERE target = ? AND kind = ? AND subject = ?",
            values: vec![target.into(), kind.name().into(), subject.as_str().into()],
        });
        self.sql.execute(&told.chain(over).collect::<Vec<_>>())?;
        Ok(())
    }
}

fn url_of(name: &str) -> String {
    format!("the address for alarms called {name}")
}

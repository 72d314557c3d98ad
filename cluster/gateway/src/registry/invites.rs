//! Invites in the store. Every change is one conditional statement, so two operators can race safely.

use orama_protocol::gateway::{INVITE_ID_CHARS, Invite as Shown};

use super::invite::{Holder, Invite, RESERVATION_SECONDS, Unusable};
use super::subject::{self, Has};
use super::{Cells, Node, NodeKey, Registry};
use crate::clients::sql::{SqlError, Value};
use crate::clock::rfc3339;

/// Invites are forgotten this long after they expired, seconds; until then their holder is told what happened.
const FORGET_AFTER_SECONDS: i64 = 90 * 24 * 3600;

impl<Tables: Has<subject::Invites>> Registry<Tables> {
    /// `digest` is the lowercase hex SHA-256 of the token text.
    pub fn add_invite(
        &self,
        digest: &str,
        created_by: &str,
        expires_at: i64,
        now: i64,
    ) -> Result<(), SqlError> {
        self.execute(
            "DELETE FROM invite_tokens WHERE expires_at < ?",
            vec![(now - FORGET_AFTER_SECONDS).into()],
        )?;
        self.execute(
            "INSERT INTO invite_tokens (token, created_by, expires_at) VALUES (?, ?, ?)",
            vec![digest.into(), created_by.into(), expires_at.into()],
        )?;
        Ok(())
    }

    /// Those that are neither used nor expired, the next to expire first.
    pub fn open_invites(&self, now: i64) -> Result<Vec<Shown>, SqlError> {
        let sql = "SELECT token, created_by, expires_at FROM invite_tokens
                   WHERE used_at IS NULL AND expires_at > ? ORDER BY expires_at LIMIT 1000";
        self.select(sql, vec![now.into()], |cells| {
            let id = cells.text()?.chars().take(INVITE_ID_CHARS).collect();
            Ok(Shown { id, created_by: cells.text()?, expires: rfc3339(cells.integer()?) })
        })
    }

    /// Forgets an invite that nobody has used and nobody is using. `id` is the beginning of its digest.
    pub(crate) fn withdraw_invite(&self, id: &str, now: i64) -> Result<Result<(), Unusable>, SqlError> {
        let digits = INVITE_ID_CHARS as i64;
        let changed = self.execute(
            "DELETE FROM invite_tokens WHERE substr(token, 1, ?1) = ?2
               AND used_at IS NULL AND (reserved_until IS NULL OR reserved_until <= ?3)",
            vec![digits.into(), id.into(), now.into()],
        )?;
        if changed > 0 {
            return Ok(Ok(()));
        }
        let rows = self.query(
            "SELECT used_at FROM invite_tokens WHERE substr(token, 1, ?) = ?",
            vec![digits.into(), id.into()],
        )?;
        let Some(row) = rows.into_iter().next() else { return Ok(Err(Unusable::Unknown)) };
        let used = Cells::new(row).optional_integer()?.is_some();
        Ok(Err(if used { Unusable::Used } else { Unusable::Reserved }))
    }

    /// Whether the invite could be used now. Changes nothing.
    pub fn check_invite(&self, digest: &str, now: i64) -> Result<Result<(), Unusable>, SqlError> {
        let rows = self.query(
            "SELECT expires_at, used_at, reserved_until FROM invite_tokens WHERE token = ?",
            vec![digest.into()],
        )?;
        let Some(row) = rows.into_iter().next() else { return Ok(Err(Unusable::Unknown)) };
        let mut cells = Cells::new(row);
        let invite = Invite {
            expires_at: cells.integer()?,
            used_at: cells.optional_integer()?,
            reserved_until: cells.optional_integer()?,
        };
        Ok(invite.check(now))
    }

    /// Holds the invite for `attempt`; of two callers exactly one succeeds.
    pub fn reserve_invite(
        &self,
        digest: &str,
        attempt: &str,
        now: i64,
    ) -> Result<Result<(), Unusable>, SqlError> {
        let changed = self.execute(
            "UPDATE invite_tokens SET reserved_by = ?1, reserved_until = ?2
             WHERE token = ?3 AND used_at IS NULL AND expires_at > ?4
               AND (reserved_until IS NULL OR reserved_until <= ?4)",
            vec![attempt.into(), (now + RESERVATION_SECONDS).into(), digest.into(), now.into()],
        )?;
        if changed == 1 {
            return Ok(Ok(()));
        }
        // Between the two statements the other attempt may have given it back: say "reserved", which was true.
        Ok(Err(self.check_invite(digest, now)?.err().unwrap_or(Unusable::Reserved)))
    }

    /// Reserves the invite in place of any earlier attempt, which can then no longer spend it.
    pub(crate) fn take_invite(
        &self,
        digest: &str,
        holder: &Holder,
        now: i64,
    ) -> Result<Result<(), Unusable>, SqlError> {
        let changed = self.execute(
            "UPDATE invite_tokens SET reserved_by = ?, reserved_until = ? WHERE token = ? AND used_at IS NULL",
            vec![Value::Text(holder.to_string()), (now + RESERVATION_SECONDS).into(), digest.into()],
        )?;
        Ok(if changed == 1 { Ok(()) } else { Err(Unusable::Used) })
    }

    /// The attempt that spent the invite, and its node unless that has failed, left or is being removed.
    pub(crate) fn spent_invite(&self, digest: &str) -> Result<Option<(Holder, Option<Node>)>, SqlError> {
        let mut rows = self.query(
            "SELECT coalesce(reserved_by, ''), (SELECT node_id FROM wireguard_peers
               WHERE instr(reserved_by, public_key || ' ') = 1 AND role = 'agent' AND leaving_at IS NULL
                 AND public_key NOT IN (SELECT public_key FROM expelled))
             FROM invite_tokens WHERE token = ? AND used_at IS NOT NULL",
            vec![digest.into()],
        )?;
        let Some(mut cells) = rows.pop().map(Cells::new) else { return Ok(None) };
        let Some(holder) = Holder::parse(&cells.text()?) else { return Ok(None) };
        let node = cells.optional_text()?.map(|node_id| self.all().node(&NodeKey::Id(node_id)));
        Ok(Some((holder, node.transpose()?.flatten())))
    }

    /// Like [`Self::check_invite`], but until it expires an invite may be reserved, or spent on a member, which is returned.
    pub(crate) fn resumable_invite(
        &self,
        digest: &str,
        now: i64,
    ) -> Result<Result<Option<(Holder, Node)>, Unusable>, SqlError> {
        let unexpired = "SELECT 1 FROM invite_tokens WHERE token = ? AND expires_at > ?";
        Ok(match self.check_invite(digest, now)? {
            Ok(()) | Err(Unusable::Reserved) => Ok(None),
            Err(Unusable::Used) if !self.query(unexpired, vec![digest.into(), now.into()])?.is_empty() => {
                let member = self.spent_invite(digest)?.and_then(|(holder, node)| Some((holder, node?)));
                member.map(Some).ok_or(Unusable::Used)
            }
            Err(why) => Err(why),
        })
    }

    /// Why the node that this invite admitted failed to provision.
    pub(crate) fn failure_of_invite(&self, digest: &str) -> Result<Option<String>, SqlError> {
        let sql = "SELECT reason FROM enrollment_failures JOIN invite_tokens ON public_ip = used_by_ip
                   WHERE token = ? AND failed_at >= used_at ORDER BY id DESC LIMIT 1";
        self.query(sql, vec![digest.into()])?.pop().map(|row| Cells::new(row).text()).transpose()
    }

    /// Gives the invite back, if `attempt` still holds it and nothing was enrolled with it.
    pub fn release_invite(&self, digest: &str, attempt: &str) -> Result<(), SqlError> {
        self.execute(
            "UPDATE invite_tokens SET reserved_by = NULL, reserved_until = NULL
             WHERE token = ? AND reserved_by = ? AND used_at IS NULL",
            vec![digest.into(), attempt.into()],
        )?;
        Ok(())
    }

    /// Undoes the spending by `attempt`: only for a node that was certainly never told that it is enrolled.
    pub(crate) fn unspend_invite(&self, digest: &str, attempt: &str) -> Result<(), SqlError> {
        self.execute(
            "UPDATE invite_tokens SET used_at = NULL, used_by_ip = NULL, reserved_by = NULL, reserved_until = NULL
             WHERE token = ? AND reserved_by = ?",
            vec![Value::from(digest), attempt.into()],
        )?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::for_test;
    use super::*;

    #[test]
    fn a_reservation_excludes_others_until_it_is_released_or_runs_out() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        registry.add_invite("d", "op", 1000, 0).unwrap();
        assert_eq!(registry.reserve_invite("d", "one", 1).unwrap(), Ok(()));
        assert_eq!(registry.reserve_invite("d", "two", 1).unwrap(), Err(Unusable::Reserved));
        registry.release_invite("d", "two").unwrap();
        assert_eq!(registry.check_invite("d", 1).unwrap(), Err(Unusable::Reserved), "not theirs to release");
        registry.release_invite("d", "one").unwrap();
        assert_eq!(registry.reserve_invite("d", "two", 2).unwrap(), Ok(()));
        assert_eq!(registry.reserve_invite("d", "three", 2 + RESERVATION_SECONDS).unwrap(), Ok(()));
        assert_eq!(registry.reserve_invite("d", "late", 1000).unwrap(), Err(Unusable::Expired));
        assert_eq!(registry.reserve_invite("nothing", "x", 1).unwrap(), Err(Unusable::Unknown));
    }

    #[test]
    fn an_invite_is_listed_and_withdrawn_until_somebody_uses_it() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        let digest = |letter: &str| letter.repeat(64);
        for (letter, expires) in [("a", 300), ("b", 200), ("c", 100)] {
            registry.add_invite(&digest(letter), "op", expires, 0).unwrap();
        }
        let ids = |now| -> Vec<String> {
            registry.open_invites(now).unwrap().into_iter().map(|invite| invite.id).collect()
        };
        let (a, b) = ("a".repeat(INVITE_ID_CHARS), "b".repeat(INVITE_ID_CHARS));
        assert_eq!(ids(100), [b.clone(), a.clone()]);
        registry.reserve_invite(&digest("a"), "one", 100).unwrap().unwrap();
        assert_eq!(registry.withdraw_invite(&a, 101).unwrap(), Err(Unusable::Reserved));
        assert_eq!(registry.withdraw_invite(&b, 101).unwrap(), Ok(()));
        assert_eq!(registry.check_invite(&digest("b"), 101).unwrap(), Err(Unusable::Unknown));
        for nobody in [b.as_str(), "", "%", &digest("a")] {
            assert_eq!(registry.withdraw_invite(nobody, 101).unwrap(), Err(Unusable::Unknown), "{nobody}");
        }
        assert_eq!(ids(101), [a]);
    }

    #[test]
    fn of_many_racing_threads_one_wins() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        registry.add_invite("d", "op", 1000, 0).unwrap();
        let wins = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..8)
                .map(|number| {
                    let registry = &registry;
                    scope.spawn(move || registry.reserve_invite("d", &number.to_string(), 1).unwrap().is_ok())
                })
                .collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).filter(|won| *won).count()
        });
        assert_eq!(wins, 1);
    }
}

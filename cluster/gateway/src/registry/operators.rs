//! Whose keys open the operators' routes, and how far. A key is kept as its digest; the first one, which the gateway made or was given, is a
//! setting, and goes by the name [`FIRST`].

use orama_protocol::gateway::{OperatorKey, OperatorRole, OperatorWallet};

use super::subject::{self, Has};
use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Value};
use crate::clock::rfc3339;
use crate::token::same_digest;

/// Name of the key that every gateway begins with.
pub const FIRST: &str = "first";
/// Keys beside the first, and wallets beside the owner's.
const KEYS_MAX: i64 = 100;

/// Who calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operator {
    pub name: String,
    pub role: OperatorRole,
}

/// Why a key was not made or not withdrawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyRefused {
    #[error("a key with this name already exists")]
    Taken,
    #[error("there are {KEYS_MAX} keys: withdraw unused ones")]
    TooMany,
    #[error("there is no key with this name")]
    Unknown,
    #[error("cannot withdraw the last key with the role own: create another one first")]
    Last,
}

impl<Tables: Has<subject::Operators>> Registry<Tables> {
    /// Once there was a first key: what is stored of it, which is nothing when it was withdrawn.
    pub fn first_key(&self) -> Result<Option<String>, SqlError> {
        self.setting("admin_key_sha256")
    }

    /// By its digest.
    pub fn set_first_key(&self, digest: &str) -> Result<(), SqlError> {
        self.set("admin_key_sha256", &self.bound(FIRST, digest))
    }

    /// Who has the key with this digest.
    pub fn operator(&self, digest: &str) -> Result<Option<Operator>, SqlError> {
        let bound = self.bound(FIRST, digest);
        if self.first_key()?.is_some_and(|first| !first.is_empty() && same_digest(&first, &bound)) {
            return Ok(Some(Operator { name: FIRST.into(), role: OperatorRole::Own }));
        }
        let each = OperatorRole::ALL.into_iter();
        let stored =
            each.flat_map(|role| [role.name().into(), self.bound(role.name(), digest).as_str().into()]);
        let rows = self.query(
            "SELECT name, role FROM operator_keys
             WHERE (role, digest) IN (VALUES (?, ?), (?, ?), (?, ?))",
            stored.collect(),
        )?;
        let operator = |row| {
            let mut cells = Cells::new(row);
            Ok(Operator { name: cells.text()?, role: role(&cells.text()?)? })
        };
        rows.into_iter().next().map(operator).transpose()
    }

    pub(crate) fn add_operator_key(
        &self,
        digest: &str,
        operator: &Operator,
        made_by: &str,
        now: i64,
    ) -> Result<Result<(), KeyRefused>, SqlError> {
        let Operator { name, role } = operator;
        if name == FIRST {
            return Ok(Err(KeyRefused::Taken));
        }
        let changed = self.execute(
            "INSERT INTO operator_keys (digest, name, role, made_by, made_at) SELECT ?, ?, ?, ?, ?
             WHERE (SELECT COUNT(*) FROM operator_keys) < ? ON CONFLICT (name) DO NOTHING",
            vec![
                self.bound(role.name(), digest).as_str().into(),
                name.as_str().into(),
                role.name().into(),
                made_by.into(),
                now.into(),
                KEYS_MAX.into(),
            ],
        )?;
        let taken = || self.operator_keys().map(|keys| keys.iter().any(|key| key.name == *name));
        Ok(match changed {
            0 if taken()? => Err(KeyRefused::Taken),
            0 => Err(KeyRefused::TooMany),
            _ => Ok(()),
        })
    }

    /// All, the first one first.
    pub fn operator_keys(&self) -> Result<Vec<OperatorKey>, SqlError> {
        let first = self.first_key()?.filter(|stored| !stored.is_empty()).map(|_| OperatorKey {
            name: FIRST.into(),
            role: OperatorRole::Own,
            made_by: String::new(),
            made_at: String::new(),
            nodes: Vec::new(),
        });
        let rows =
            self.query("SELECT name, role, made_by, made_at FROM operator_keys ORDER BY name", vec![])?;
        let key = |row| {
            let mut cells = Cells::new(row);
            Ok(OperatorKey {
                name: cells.text()?,
                role: role(&cells.text()?)?,
                made_by: cells.text()?,
                made_at: rfc3339(cells.integer()?),
                nodes: Vec::new(),
            })
        };
        first.into_iter().map(Ok).chain(rows.into_iter().map(key)).collect()
    }

    /// As they are stored: a row counts only when the owner's signature is in it.
    pub fn operator_wallets(&self) -> Result<Vec<OperatorWallet>, SqlError> {
        let sql = "SELECT address, role, signature FROM operator_wallets ORDER BY address";
        self.select(sql, vec![], |cells| {
            Ok(OperatorWallet {
                address: cells.text()?,
                role: role(&cells.text()?)?,
                signature: cells.text()?,
            })
        })
    }

    /// False when there are too many.
    pub fn put_operator_wallet(&self, wallet: &OperatorWallet) -> Result<bool, SqlError> {
        let OperatorWallet { address, role, signature } = wallet;
        let changed = self.execute(
            "INSERT OR REPLACE INTO operator_wallets (address, role, signature) SELECT ?1, ?2, ?3
             WHERE (SELECT COUNT(*) FROM operator_wallets WHERE address <> ?1) < ?4",
            vec![address.as_str().into(), role.name().into(), signature.as_str().into(), KEYS_MAX.into()],
        )?;
        Ok(changed > 0)
    }

    /// False when there is none.
    pub(crate) fn withdraw_operator_wallet(&self, address: &str) -> Result<bool, SqlError> {
        Ok(self.execute("DELETE FROM operator_wallets WHERE address = ?", vec![address.into()])? > 0)
    }

    /// It opens nothing from then on. One key that may do everything always stays.
    pub(crate) fn withdraw_operator_key(&self, name: &str) -> Result<Result<(), KeyRefused>, SqlError> {
        let (others, values): (&'static str, Vec<Value>) = match name {
            // An empty text is nobody's digest, and stands there so that no new first key is made.
            FIRST => (
                "UPDATE settings SET value = '' WHERE name = 'admin_key_sha256' AND value <> ''
                   AND EXISTS (SELECT 1 FROM operator_keys WHERE role = 'own')",
                vec![],
            ),
            _ => (
                "DELETE FROM operator_keys WHERE name = ?1 AND (role <> 'own'
                   OR EXISTS (SELECT 1 FROM operator_keys WHERE role = 'own' AND name <> ?1)
                   OR EXISTS (SELECT 1 FROM settings WHERE name = 'admin_key_sha256' AND value <> ''))",
                vec![name.into()],
            ),
        };
        if self.execute(others, values)? > 0 {
            return Ok(Ok(()));
        }
        let known = self.operator_keys()?.iter().any(|key| key.name == name);
        Ok(Err(if known { KeyRefused::Last } else { KeyRefused::Unknown }))
    }
}

fn role(name: &str) -> Result<OperatorRole, SqlError> {
    OperatorRole::ALL
        .into_iter()
        .find(|role| role.name() == name)
        .ok_or_else(|| SqlError::Failed(format!("{name:?} is not an operator role")))
}

#[cfg(test)]
mod tests {
    use super::super::for_test;
    use super::*;

    #[test]
    fn keys_have_a_role_and_one_that_may_do_everything_stays() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        let first = crate::token::digest(&orama_protocol::Redacted::new("first key".into()));
        registry.set_first_key(&first).unwrap();
        let add = |name: &str, role: OperatorRole| {
            let operator = Operator { name: name.into(), role };
            registry.add_operator_key(&format!("digest of {name}"), &operator, FIRST, 0).unwrap()
        };
        assert_eq!(add("grafana", OperatorRole::Read), Ok(()));
        assert_eq!(add("grafana", OperatorRole::Own), Err(KeyRefused::Taken));
        let who =
            |digest: &str| registry.operator(digest).unwrap().map(|operator| (operator.name, operator.role));
        assert_eq!(who(&first), Some((FIRST.into(), OperatorRole::Own)));
        assert_eq!(who("digest of grafana"), Some(("grafana".into(), OperatorRole::Read)));
        assert_eq!(who("digest of nobody"), None);
        assert_eq!(registry.withdraw_operator_key(FIRST).unwrap(), Err(KeyRefused::Last));
        assert_eq!(add("ada", OperatorRole::Own), Ok(()));
        assert_eq!(registry.withdraw_operator_key(FIRST).unwrap(), Ok(()));
        assert_eq!((who(&first), who("")), (None, None));
        assert_eq!(registry.withdraw_operator_key(FIRST).unwrap(), Err(KeyRefused::Unknown));
        assert_eq!(registry.withdraw_operator_key("ada").unwrap(), Err(KeyRefused::Last));
        assert_eq!(registry.withdraw_operator_key("grafana").unwrap(), Ok(()));
        let names: Vec<_> = registry.operator_keys().unwrap().into_iter().map(|key| key.name).collect();
        assert_eq!(names, ["ada"]);
        for number in 1..KEYS_MAX {
            assert_eq!(add(&number.to_string(), OperatorRole::Read), Ok(()));
        }
        assert_eq!(add("one more", OperatorRole::Read), Err(KeyRefused::TooMany));
    }
}

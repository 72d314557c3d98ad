//! The records of a rotation of the cluster secret, and the list of everything that is sealed under the old one.

use std::collections::{BTreeMap, BTreeSet};

use orama_config::statement;
use orama_policy::ClusterSecret;
use orama_protocol::Redacted;
use orama_protocol::roles::Roles;
use orama_protocol::rotate::{RotationRequest, TrustedDisks};
use orama_protocol::rotation::Rotation;
use orama_protocol::statement::{Body as _, OwnerStatement};
use serde::{Deserialize, Serialize};

use super::subject::{self, Has};
use super::{Leave, Node, Registry, Role, beginning, owner};
use crate::clients::sql::{SqlError, Statement};
use crate::clock::now;

const HANDOVER: &str = "handover";
pub(super) const ROTATED: &str = "rotated";
/// By node id, the latest secret epoch that a removed or demoted node may know.
const EXPOSED: &str = "exposed";

/// Exists from the owner's request until the registry is resealed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Handover {
    pub rotation: Rotation,
    pub request: RotationRequest,
}

/// What the last rotation left.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Rotated {
    pub epoch: u64,
    /// WireGuard keys of the nodes whose stored agent token is still of an earlier epoch.
    pub behind: BTreeSet<String>,
    pub withdrawn: Vec<String>,
    /// The registry had lost the owner's request, and so lacks the signatures of the certificate and the backup key.
    pub is_unsigned: bool,
}

impl<Tables: Has<subject::Rotation>> Registry<Tables> {
    pub(crate) fn handover(&self) -> Result<Option<Handover>, SqlError> {
        self.all().record(HANDOVER)
    }

    pub fn rotated(&self) -> Result<Rotated, SqlError> {
        Ok(self.all().record(ROTATED)?.unwrap_or_default())
    }

    /// Stores it together with its statement. False if another rotation is under way.
    pub fn begin_rotation(&self, handover: &Handover) -> Result<bool, SqlError> {
        let text = serde_json::to_string(handover).expect("wire types are JSON");
        let values = vec![HANDOVER.into(), text.as_str().into()];
        let only_one = Statement { sql: "INSERT INTO settings VALUES (?, ?)", values };
        match self.sql.execute(&[only_one, self.all().storing(&handover.request.statement)?]) {
            Err(SqlError::Constraint(_)) => Ok(false),
            written => written.map(|_| true),
        }
    }

    /// Ids of the removed and demoted nodes that may know the current secret.
    pub(crate) fn exposed(&self) -> Result<Vec<String>, SqlError> {
        let mut exposed: BTreeMap<String, u64> = self.all().record(EXPOSED)?.unwrap_or_default();
        let current = self.rotated()?.epoch;
        exposed.retain(|_, epoch| *epoch >= current);
        Ok(exposed.into_keys().collect())
    }

    /// The node keeps what it knows, including the secret of a rotation that is under way.
    pub(crate) fn note_exposure(&self, node_id: &str) -> Result<(), SqlError> {
        let current = self.rotated()?.epoch;
        let known = self.handover()?.map_or(current, |handover| handover.rotation.epoch);
        let add = |exposed: Option<BTreeMap<String, u64>>| {
            let mut exposed = exposed.unwrap_or_default();
            exposed.retain(|_, epoch| *epoch >= current);
            exposed.insert(node_id.to_owned(), known);
            exposed
        };
        self.all().update_record(EXPOSED, add).map(drop)
    }

    /// Before a leaving node's row is deleted: until then a rotation includes it. Nothing proves that it erased its secrets.
    pub(super) fn note_departure(&self, node_id: &str) -> Result<(), SqlError> {
        // A revocation has been noted when it began.
        let leaves = self.all().leaving()?.get(node_id).is_some_and(|it| it.how != Leave::Revoked);
        let is_node = self.all().nodes()?.iter().any(|it| it.node_id == node_id && it.role == Role::Agent);
        if leaves && is_node && !self.all().workers()?.contains(node_id) {
            self.note_exposure(node_id)
        } else {
            Ok(())
        }
    }

    /// Enrolled nodes, except those that are being revoked or forced out.
    pub(crate) fn staying(&self) -> Result<Vec<Node>, SqlError> {
        let (mut nodes, leaving) = (self.all().nodes()?, self.all().leaving()?);
        let stays = |node: &Node| leaving.get(&node.node_id).is_none_or(|it| it.how == Leave::Orderly);
        nodes.retain(|node| node.role == Role::Agent && stays(node));
        Ok(nodes)
    }

    /// Before the statement is stored, so that a crash loses no warning.
    pub(super) fn note_demotions(&self, new: &OwnerStatement) -> Result<(), SqlError> {
        let Ok(new) = statement::body::<Roles>(new) else { return Ok(()) };
        let old = self.all().statement(Roles::KIND)?.and_then(|old| statement::body::<Roles>(&old).ok());
        let old = old.unwrap_or_default();
        let mut demoted = new
            .nodes
            .iter()
            .filter(|(id, entry)| entry.role.is_worker() && old.nodes.get(*id) != Some(*entry));
        demoted.try_for_each(|(id, _)| self.note_exposure(id))
    }

    /// Takes the trusted nodes off the list of those that make a rotation due. A later revocation adds one
    /// again. This runs before the statement is stored, because a retry skips a stored statement.
    pub(super) fn note_trusted_disks(&self, signed: &OwnerStatement) -> Result<(), SqlError> {
        let Ok(trusted) = statement::body::<TrustedDisks>(signed) else { return Ok(()) };
        let without = |exposed: Option<BTreeMap<String, u64>>| {
            let mut exposed = exposed.unwrap_or_default();
            exposed.retain(|node_id, epoch| *epoch > trusted.epoch || !trusted.nodes.contains(node_id));
            exposed
        };
        self.all().update_record(EXPOSED, without).map(drop)
    }

    /// The node has shown that its token is this one now.
    pub(crate) fn catch_up(&self, node: &Node) -> Result<(), SqlError> {
        self.store_token(node)?;
        let without = |rotated: Option<Rotated>| {
            let mut rotated = rotated.unwrap_or_default();
            rotated.behind.remove(&node.public_key);
            rotated
        };
        self.all().update_record(ROTATED, without).map(drop)
    }

    /// For the transaction of a restore, which brings back the old tokens of the nodes that were behind in `restored`.
    pub(super) fn falling_behind(&self, restored: &str) -> Result<Option<Statement>, SqlError> {
        let parse = |text: &str| serde_json::from_str::<Rotated>(text).ok();
        let live = self.all().record_text(ROTATED)?.as_deref().and_then(parse);
        Ok(live.zip(parse(restored)).map(|(mut live, restored)| {
            live.behind.extend(restored.behind);
            let text = serde_json::to_string(&live).expect("wire types are JSON");
            Statement {
                sql: "INSERT OR REPLACE INTO settings VALUES (?, ?)",
                values: vec![ROTATED.into(), text.as_str().into()],
            }
        }))
    }

    fn store_token(&self, node: &Node) -> Result<(), SqlError> {
        let values = vec![
            self.all().concealed_token(node)?,
            node.node_id.as_str().into(),
            node.public_key.as_str().into(),
        ];
        self.execute(
            "UPDATE wireguard_peers SET agent_token = ? WHERE node_id = ? AND public_key = ?",
            values,
        )
        .map(drop)
    }

    /// What a rotation withdraws, since a holder of the old secret may have made or copied it.
    pub(crate) fn credentials(&self) -> Result<Vec<String>, SqlError> {
        let keys = self.all().operator_keys()?.into_iter().map(|key| format!("API key {}", key.name));
        let wallets =
            self.all().operator_wallets()?.into_iter().map(|row| format!("operator wallet {}", row.address));
        let invites =
            self.all().open_invites(now())?.into_iter().map(|invite| format!("invite {}", invite.id));
        Ok(keys.chain(wallets).chain(invites).collect())
    }

    /// Writes through `new` what this registry, which has the old seal, holds sealed. `new` must be on a batch, which
    /// fails with a constraint error if another gateway was quicker. `request` is that of the rotation to `secret`.
    pub(crate) fn reseal(
        &self,
        new: &Registry,
        secret: &Redacted,
        request: Option<&RotationRequest>,
    ) -> Result<(), SqlError> {
        let sealed_secret = self.setting("cluster_secret")?.unwrap_or_default();
        let old = self.reveal(beginning::SECRET, sealed_secret.clone())?;
        new.execute(
            "INSERT INTO settings SELECT 'only once', NULL
             WHERE NOT EXISTS (SELECT 1 FROM settings WHERE name = 'cluster_secret' AND value = ?)",
            vec![sealed_secret.as_str().into()],
        )?;
        new.remove_record(HANDOVER)?;
        let secret = ClusterSecret::of(secret.expose());
        let text = Redacted::new(std::mem::take(&mut *secret.following(old.expose())));
        new.set("cluster_secret", &new.conceal(beginning::SECRET, &text)?)?;
        match request {
            Some(request) => new.set_certificate_signature(&request.certificate_signature)?,
            None => drop(new.execute("DELETE FROM settings WHERE name = 'certificate_signature'", vec![])?),
        }
        if let Some(key) = self.all().owner_public_key()? {
            new.set("owner_public_key", &new.conceal(owner::OWNER, &Redacted::new(key))?)?;
        }
        // Each node keeps its token until it has switched.
        let nodes = self.all().nodes()?;
        nodes.iter().try_for_each(|node| new.store_token(node))?;
        for (node_id, token) in self.all().guardian_tokens()? {
            new.set_guardian_token(&node_id, &token)?;
        }
        for target in self.all().alarm_targets()? {
            new.put_alarm_target(&target)?;
        }
        if let Some(url) = self.all().heartbeat_url()? {
            new.set_heartbeat_url(&url)?;
        }
        let held = self.all().statements()?;
        let is_latest =
            |key: &&OwnerStatement| held.get(&key.kind).is_none_or(|old| old.sequence < key.sequence);
        let sealed = held.values().filter(|statement| statement.secret.is_some());
        for statement in sealed.chain(request.and_then(|it| it.backup_key.as_ref()).filter(is_latest)) {
            new.sql.execute(&[new.storing(statement)?])?;
        }
        for withdraw in [
            "DELETE FROM operator_keys",
            "DELETE FROM operator_wallets",
            "DELETE FROM settings WHERE name LIKE 'key-nodes:%'",
            "DELETE FROM invite_tokens WHERE used_at IS NULL",
        ] {
            new.execute(withdraw, vec![])?;
        }
        let rotated = Rotated {
            epoch: secret.epoch(),
            behind: nodes.into_iter().filter(|it| it.role == Role::Agent).map(|it| it.public_key).collect(),
            withdrawn: self.credentials()?,
            is_unsigned: request.is_none(),
        };
        new.set_record(ROTATED, &rotated)
    }
}

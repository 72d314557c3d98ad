//! What the gateway knows of the cluster's owner, since it adopted the node that the owner's wallet enrolled.

use std::net::Ipv4Addr;

use orama_protocol::Redacted;
use orama_wallet::PublicKey;
use orama_wallet::owner::Owner;

use super::subject::{self, Has};
use super::{Cells, Node, Registry, beginning};
use crate::clients::sql::{SqlError, Statement};

/// Who may sign in with his wallet.
pub(super) const OWNER: &str = "the owner's public key";

impl<Tables: Has<subject::Owner>> Registry<Tables> {
    /// The wallet's secp256k1 key in hex.
    pub fn owner_public_key(&self) -> Result<Option<String>, SqlError> {
        let stored = self.setting("owner_public_key")?;
        stored.map(|key| Ok(self.reveal(OWNER, key)?.expose().to_owned())).transpose()
    }

    /// The founder's wallet: the one in the configuration, or else the one that came with the first adopted node.
    pub fn owner(&self, configured: Option<PublicKey>) -> Result<Option<PublicKey>, SqlError> {
        Ok(configured.or(self.owner_public_key()?.and_then(|key| key.parse().ok())))
    }

    /// The founder, or whom the stored successions lead to.
    pub(crate) fn current_owner(&self, configured: Option<PublicKey>) -> Result<Option<Owner>, SqlError> {
        let Some(founder) = self.owner(configured)?.map(|key| key.address()) else { return Ok(None) };
        // Damaged successions are left out, like any statement, so that the nodes' copy can replace them.
        Ok(Some(Owner::of(founder, self.all().successions()?.as_deref()).unwrap_or_else(|_| founder.into())))
    }

    /// The owner's signature over the gateways' certificate.
    pub fn certificate_signature(&self) -> Result<Option<String>, SqlError> {
        self.setting("certificate_signature")
    }

    pub fn set_certificate_signature(&self, signature: &str) -> Result<(), SqlError> {
        self.set("certificate_signature", signature)
    }

    /// With its key, sealed by the certificate resolver.
    pub fn public_certificate(&self) -> Result<Option<String>, SqlError> {
        self.setting("public_certificate")
    }

    pub(crate) fn set_public_certificate(&self, text: &str) -> Result<(), SqlError> {
        self.set("public_certificate", text)
    }

    /// Overlay addresses of owners' machines: no node gets one.
    pub fn operator_addresses(&self) -> Result<Vec<Ipv4Addr>, SqlError> {
        let rows = self.query("SELECT wg_ip FROM operators", vec![])?;
        let bad = || SqlError::Failed("cannot read an operator's mesh address: invalid address".into());
        rows.into_iter().map(|row| Cells::new(row).text()?.parse().map_err(|_| bad())).collect()
    }

    /// Stores an enrolled node with its owner, or changes its endpoint and token. A constraint error means that its
    /// address was taken meanwhile.
    pub fn adopt(
        &self,
        node: &Node,
        owner: &str,
        operator: Ipv4Addr,
        cluster_secret: Option<&Redacted>,
        now: i64,
    ) -> Result<(), SqlError> {
        let token = self.all().concealed_token(node)?;
        let owner = self.conceal(OWNER, &Redacted::new(owner.to_owned()))?;
        let secret = cluster_secret.map(|secret| self.conceal(beginning::SECRET, secret)).transpose()?;
        let mut statements = vec![
            Statement {
                sql:
                    "INSERT INTO wireguard_peers (node_id, wg_ip, public_key, public_ip, wg_port, agent_token,
                                                   confirmed_at, guardian, role, phase)
                      VALUES (?, ?, ?, ?, ?, ?, ?, 0, 'agent', 'enrolled')
                      ON CONFLICT (node_id) DO UPDATE SET public_ip = excluded.public_ip,
                        wg_port = excluded.wg_port, agent_token = excluded.agent_token
                      WHERE role = 'agent' AND public_key = excluded.public_key AND wg_ip = excluded.wg_ip",
                values: vec![
                    node.node_id.as_str().into(),
                    node.wg_ip.to_string().as_str().into(),
                    node.public_key.as_str().into(),
                    node.public_ip.to_string().as_str().into(),
                    i64::from(node.wg_port).into(),
                    token,
                    now.into(),
                ],
            },
            Statement {
                sql: "INSERT INTO settings (name, value) VALUES ('owner_public_key', ?)
                      ON CONFLICT (name) DO NOTHING",
                values: vec![owner.as_str().into()],
            },
            Statement {
                sql: "INSERT INTO operators (wg_ip) VALUES (?) ON CONFLICT (wg_ip) DO NOTHING",
                values: vec![operator.to_string().as_str().into()],
            },
            beginning::begin_with(&node.node_id),
        ];
        statements.extend(secret.map(|secret| beginning::secret_of_first(&node.node_id, &secret)));
        self.sql.execute(&statements)?;
        Ok(())
    }
}

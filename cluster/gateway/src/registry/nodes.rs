//! Nodes and peers in the store.

use std::net::{Ipv4Addr, SocketAddrV4};

use super::invite::Holder;
use super::subject::{self, Has};
use super::{Cells, Registry, beginning};
use crate::clients::sql::{SqlError, Statement, Value};
use crate::node::{Node, Role};

/// Failed enrollments that are kept for the report, newest first.
const FAILURES_KEPT: i64 = 20;
/// Longest detail or reason kept, characters: it comes from a node.
const DETAIL_LIMIT_CHARS: usize = 300;

/// How a caller names a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeKey {
    Id(String),
    Address(Ipv4Addr),
}

impl std::fmt::Display for NodeKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            NodeKey::Id(id) => f.write_str(id),
            NodeKey::Address(address) => address.fmt(f),
        }
    }
}

/// An enrollment that failed after the node was registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub node_id: String,
    pub wg_ip: String,
    pub public_ip: String,
    pub failed_at: i64,
    pub reason: String,
}

impl<Tables: Has<subject::Nodes>> Registry<Tables> {
    /// All nodes and peers, by address.
    pub fn nodes(&self) -> Result<Vec<Node>, SqlError> {
        let rows = self.query(
            "SELECT node_id, wg_ip, public_key, public_ip, wg_port, agent_token, confirmed_at, guardian, role,
                    phase, detail FROM wireguard_peers",
            vec![],
        )?;
        let mut nodes: Vec<Node> =
            rows.into_iter().map(|row| self.read_node(row)).collect::<Result<_, _>>()?;
        nodes.sort_by_key(|node| node.wg_ip);
        Ok(nodes)
    }

    pub fn node(&self, key: &NodeKey) -> Result<Option<Node>, SqlError> {
        let (id, address) = match key {
            NodeKey::Id(id) => (id.as_str().into(), Value::Null),
            NodeKey::Address(address) => (Value::Null, Value::Text(address.to_string())),
        };
        let sql = "SELECT node_id, wg_ip, public_key, public_ip, wg_port, agent_token, confirmed_at, guardian, role,
                          phase, detail FROM wireguard_peers WHERE node_id = ? OR wg_ip = ?";
        self.query(sql, vec![id, address])?.pop().map(|row| self.read_node(row)).transpose()
    }

    /// An enrolled node that has left, unless somebody has its id or key again. Of the rest nothing is remembered.
    pub fn former_node(&self, node_id: &str) -> Result<Option<Node>, SqlError> {
        let rows = self.query(
            "SELECT node_id, wg_ip, public_key, '0.0.0.0', 0, NULL, NULL, 0, 'agent', 'left', ''
             FROM former_nodes AS former WHERE node_id = ? AND NOT EXISTS
               (SELECT 1 FROM wireguard_peers AS now
                WHERE now.node_id = former.node_id OR now.public_key = former.public_key)",
            vec![node_id.into()],
        )?;
        rows.into_iter().next().map(|row| self.read_node(row)).transpose()
    }

    /// Records a machine that has no row as one that has left. An id that is known keeps its machine.
    pub(crate) fn add_former(&self, node: &Node) -> Result<(), SqlError> {
        let sql = "INSERT OR IGNORE INTO former_nodes (node_id, wg_ip, public_key)
                   SELECT ?1, ?2, ?3 WHERE NOT EXISTS (SELECT 1 FROM wireguard_peers WHERE node_id = ?1)";
        let values = [&node.node_id, &node.wg_ip.to_string(), &node.public_key];
        self.execute(sql, values.map(|text| text.as_str().into()).into()).map(drop)
    }

    /// Adds or replaces a host that exists without enrollment; an enrolled node is never replaced (false).
    pub fn put_peer(&self, peer: &Node) -> Result<bool, SqlError> {
        let changed = self.execute(
            "INSERT INTO wireguard_peers (node_id, wg_ip, public_key, public_ip, wg_port, guardian, role, phase)
             VALUES (?, ?, ?, ?, ?, ?, 'peer', 'peer')
             ON CONFLICT (node_id) DO UPDATE SET wg_ip = excluded.wg_ip, public_key = excluded.public_key,
               public_ip = excluded.public_ip, wg_port = excluded.wg_port, guardian = excluded.guardian
             WHERE role = 'peer'",
            vec![
                peer.node_id.as_str().into(),
                peer.wg_ip.to_string().as_str().into(),
                peer.public_key.as_str().into(),
                peer.public_ip.to_string().as_str().into(),
                i64::from(peer.wg_port).into(),
                i64::from(peer.guardian).into(),
            ],
        )?;
        Ok(changed == 1)
    }

    /// The node or host is at another public address now; none: there is nobody of this id.
    pub fn set_endpoint(&self, node_id: &str, endpoint: SocketAddrV4) -> Result<Option<Node>, SqlError> {
        self.execute(
            "UPDATE wireguard_peers SET public_ip = ?, wg_port = ? WHERE node_id = ?",
            vec![
                endpoint.ip().to_string().as_str().into(),
                i64::from(endpoint.port()).into(),
                node_id.into(),
            ],
        )?;
        self.node(&NodeKey::Id(node_id.to_owned()))
    }

    /// Stores the node and spends the invite in one transaction; false when the invite is not `attempt`'s any
    /// more. A constraint error means that the id or address was taken meanwhile.
    pub fn enroll(&self, node: &Node, digest: &str, attempt: &str, now: i64) -> Result<bool, SqlError> {
        let token = self.concealed_token(node)?;
        let changed = self.sql.execute(&[
            Statement {
                sql: "INSERT INTO wireguard_peers
                        (node_id, wg_ip, public_key, public_ip, wg_port, agent_token, guardian, role, phase)
                      SELECT ?, ?, ?, ?, ?, ?, ?, 'agent', 'enrolling'
                      WHERE EXISTS (SELECT 1 FROM invite_tokens
                                    WHERE token = ? AND reserved_by = ? AND used_at IS NULL)",
                values: vec![
                    node.node_id.as_str().into(),
                    node.wg_ip.to_string().as_str().into(),
                    node.public_key.as_str().into(),
                    node.public_ip.to_string().as_str().into(),
                    i64::from(node.wg_port).into(),
                    token,
                    i64::from(node.guardian).into(),
                    digest.into(),
                    attempt.into(),
                ],
            },
            Statement {
                sql: "UPDATE invite_tokens SET used_at = ?, used_by_ip = ?
                      WHERE token = ? AND reserved_by = ? AND used_at IS NULL",
                values: vec![
                    now.into(),
                    node.public_ip.to_string().as_str().into(),
                    digest.into(),
                    attempt.into(),
                ],
            },
            // An invite that was spent on this machine before cannot resume this enrollment.
            Statement {
                sql: "UPDATE invite_tokens SET reserved_by = NULL
                      WHERE token <> ? AND used_at IS NOT NULL AND instr(reserved_by, ? || ' ') = 1",
                values: vec![digest.into(), node.public_key.as_str().into()],
            },
            forget_uncommitted_key(node, digest),
        ])?;
        Ok(changed.starts_with(&[1, 1]))
    }

    /// A registered node has begun again, with a new agent token. False if it was confirmed or removed meanwhile.
    pub(crate) fn enroll_again(&self, node: &Node, digest: &str, holder: &Holder) -> Result<bool, SqlError> {
        let key = || Value::from(node.public_key.as_str());
        let changed = self.sql.execute(&[
            Statement {
                sql: "UPDATE wireguard_peers SET agent_token = ?, detail = ''
                      WHERE node_id = ? AND public_key = ? AND confirmed_at IS NULL AND leaving_at IS NULL",
                values: vec![self.concealed_token(node)?, node.node_id.as_str().into(), key()],
            },
            Statement {
                sql: "UPDATE invite_tokens SET reserved_by = ? WHERE token = ?
                      AND EXISTS (SELECT 1 FROM wireguard_peers WHERE public_key = ? AND confirmed_at IS NULL)",
                values: vec![Value::Text(holder.to_string()), digest.into(), key()],
            },
            forget_uncommitted_key(node, digest),
        ])?;
        Ok(changed.starts_with(&[1, 1]))
    }

    /// The last step of a node that is still enrolling, for the report.
    pub fn record_step(&self, node_id: &str, step: &str) -> Result<(), SqlError> {
        self.execute(
            "UPDATE wireguard_peers SET detail = ? WHERE node_id = ? AND confirmed_at IS NULL AND role = 'agent'",
            vec![printable(step).as_str().into(), node_id.into()],
        )?;
        Ok(())
    }

    /// The node made its volume and stored its shares.
    pub fn confirm(&self, node_id: &str, now: i64) -> Result<(), SqlError> {
        self.sql.execute(&[
            Statement {
                sql: "UPDATE wireguard_peers SET confirmed_at = ?, phase = 'enrolled', detail = ''
                      WHERE node_id = ? AND confirmed_at IS NULL AND role = 'agent'",
                values: vec![now.into(), node_id.into()],
            },
            beginning::begin_with(node_id),
            // Until now a second attempt could need its signed invite.
            Statement {
                sql: "DELETE FROM settings WHERE name = 'invite:' || ?",
                values: vec![node_id.into()],
            },
            // With a new invite, the machine may have got another id.
            Statement {
                sql: "DELETE FROM enrollment_failures
                      WHERE node_id = ? OR public_ip IN (SELECT public_ip FROM wireguard_peers WHERE node_id = ?)",
                values: vec![node_id.into(), node_id.into()],
            },
        ])?;
        Ok(())
    }

    /// Takes a failed enrollment out of the report.
    pub(crate) fn forget_failure(&self, node_id: &str) -> Result<(), SqlError> {
        self.execute("DELETE FROM enrollment_failures WHERE node_id = ?", vec![node_id.into()]).map(drop)
    }

    /// Removes a node that failed to provision and keeps the reason; false when it was confirmed or gone.
    pub fn fail_enrollment(&self, node_id: &str, reason: &str, now: i64) -> Result<bool, SqlError> {
        let changed = self.sql.execute(&[
            Statement {
                sql: "INSERT INTO enrollment_failures (node_id, wg_ip, public_ip, failed_at, reason)
                      SELECT node_id, wg_ip, public_ip, ?, ? FROM wireguard_peers
                      WHERE node_id = ? AND role = 'agent' AND confirmed_at IS NULL",
                values: vec![now.into(), printable(reason).as_str().into(), node_id.into()],
            },
            Statement {
                sql: "DELETE FROM wireguard_peers WHERE node_id = ? AND role = 'agent' AND confirmed_at IS NULL",
                values: vec![node_id.into()],
            },
            Statement {
                sql: "DELETE FROM enrollment_failures WHERE id NOT IN
                        (SELECT id FROM enrollment_failures ORDER BY id DESC LIMIT ?)",
                values: vec![FAILURES_KEPT.into()],
            },
        ])?;
        Ok(changed[1] == 1)
    }

    pub fn failures(&self) -> Result<Vec<Failure>, SqlError> {
        let sql =
            "SELECT node_id, wg_ip, public_ip, failed_at, reason FROM enrollment_failures ORDER BY id DESC";
        self.select(sql, vec![], |cells| {
            Ok(Failure {
                node_id: cells.text()?,
                wg_ip: cells.text()?,
                public_ip: cells.text()?,
                failed_at: cells.integer()?,
                reason: cells.text()?,
            })
        })
    }

    /// Forgets an enrolled node.
    pub fn remove_agent(&self, node_id: &str) -> Result<(), SqlError> {
        let sql = "DELETE FROM wireguard_peers WHERE node_id = ? AND role = 'agent'";
        self.execute(sql, vec![node_id.into()])?;
        Ok(())
    }

    pub(super) fn concealed_token(&self, node: &Node) -> Result<Value, SqlError> {
        let Some(token) = &node.agent_token else { return Ok(Value::Null) };
        Ok(Value::Text(self.conceal(&token_of(&node.node_id, node.wg_ip, &node.public_key), token)?))
    }

    fn read_node(&self, row: Vec<Value>) -> Result<Node, SqlError> {
        let mut cells = Cells::new(row);
        let node_id = cells.text()?;
        let bad = |what: &str| SqlError::Failed(format!("the row of {node_id} has an unreadable {what}"));
        let wg_ip = cells.text()?.parse().map_err(|_| bad("wg_ip"))?;
        let public_key = cells.text()?;
        let public_ip = cells.text()?.parse().map_err(|_| bad("public_ip"))?;
        let wg_port = u16::try_from(cells.integer()?).map_err(|_| bad("wg_port"))?;
        let token = cells.optional_text()?;
        let token = token.map(|token| self.reveal(&token_of(&node_id, wg_ip, &public_key), token));
        Ok(Node {
            wg_ip,
            public_key,
            public_ip,
            wg_port,
            agent_token: token.transpose()?,
            confirmed_at: cells.optional_integer()?,
            guardian: cells.integer()? != 0,
            role: if cells.text()? == "agent" { Role::Agent } else { Role::Peer },
            phase: cells.text()?,
            detail: cells.text()?,
            node_id,
        })
    }
}

/// A recovery key from an earlier attempt is for a volume that the node is about to format again.
fn forget_uncommitted_key(node: &Node, digest: &str) -> Statement {
    Statement {
        sql: "DELETE FROM settings WHERE name IN ('recovery:' || ?1, 'handout:' || ?2)
              AND EXISTS (SELECT 1 FROM wireguard_peers WHERE public_key = ?1 AND confirmed_at IS NULL)",
        values: vec![node.public_key.as_str().into(), digest.into()],
    }
}

/// It is sent to this address, and to who has this key.
fn token_of(node_id: &str, wg_ip: Ipv4Addr, public_key: &str) -> String {
    format!("the agent token of {node_id} at {wg_ip} with the key {public_key}")
}

/// Text from a node as it may be shown to an operator: no control characters, bounded.
fn printable(text: &str) -> String {
    crate::clients::status::printable(text, DETAIL_LIMIT_CHARS)
}

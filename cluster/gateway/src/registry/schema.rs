//! The tables, as a list of migrations. A published migration is never edited; add one. A program refuses a store with
//! more migrations than it knows: what an older one may leave alone is an addition instead, so that there is a way back.
//! Times are seconds since the epoch; an unset time is NULL.

pub const MIGRATIONS: &[&[&str]] = &[
    &[
        "CREATE TABLE settings (name TEXT PRIMARY KEY, value TEXT NOT NULL)",
        // token: lowercase hex SHA-256 of the token text. An invite is free, reserved (until reserved_until, by one
        // attempt) or used.
        "CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    )",
        // role: agent (an enrolled node) or peer (a host that exists without enrollment).
        "CREATE TABLE wireguard_peers (
        node_id TEXT PRIMARY KEY,
        wg_ip TEXT NOT NULL UNIQUE,
        public_key TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        wg_port INTEGER NOT NULL,
        agent_token TEXT,
        confirmed_at INTEGER,
        guardian INTEGER NOT NULL DEFAULT 0 CHECK (guardian IN (0, 1)),
        role TEXT NOT NULL CHECK (role IN ('agent', 'peer')),
        phase TEXT NOT NULL,
        detail TEXT NOT NULL DEFAULT ''
    )",
        "CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    )",
    ],
    &[
        // A node that leaves: since when, from which revision on the others are told so, and whether nobody waits for
        // the shares that it keeps.
        "ALTER TABLE wireguard_peers ADD COLUMN leaving_at INTEGER",
        "ALTER TABLE wireguard_peers ADD COLUMN leaving_revision INTEGER",
        "ALTER TABLE wireguard_peers ADD COLUMN leaving_forced INTEGER NOT NULL DEFAULT 0",
        // Of the list of peers that every node is told. Triggers raise it, so that no change can forget to.
        "CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL)",
        "INSERT INTO peers_revision (row, revision) VALUES (1, 0)",
        "CREATE TRIGGER peer_added AFTER INSERT ON wireguard_peers
     BEGIN UPDATE peers_revision SET revision = revision + 1; END",
        "CREATE TRIGGER peer_changed
     AFTER UPDATE OF wg_ip, public_key, public_ip, wg_port, guardian, role, leaving_at ON wireguard_peers
     WHEN old.wg_ip IS NOT new.wg_ip OR old.public_key IS NOT new.public_key
       OR old.public_ip IS NOT new.public_ip OR old.wg_port IS NOT new.wg_port
       OR old.guardian IS NOT new.guardian OR old.role IS NOT new.role
       OR (old.leaving_at IS NULL) IS NOT (new.leaving_at IS NULL)
     BEGIN UPDATE peers_revision SET revision = revision + 1; END",
        // custody: JSON, as the node's status had it last.
        "CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL)",
        "CREATE TRIGGER peer_removed AFTER DELETE ON wireguard_peers
     BEGIN
       UPDATE peers_revision SET revision = revision + 1;
       DELETE FROM custody_seen WHERE node_id = old.node_id;
     END",
    ],
    &[
        // Overlay addresses of owners' machines: no node gets one.
        "CREATE TABLE operators (wg_ip TEXT PRIMARY KEY)",
    ],
    &[
        // Of the guardian of a host without enrollment; a node's follows from its agent token.
        "ALTER TABLE wireguard_peers ADD COLUMN guardian_token TEXT",
        // owner: as guardians name it. A guardian that comes later is told of those that `compact` keeps.
        "CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL)",
        "CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian))",
        // Who comes back under an old id may have lost what it was told.
        "CREATE TRIGGER guardian_removed AFTER DELETE ON wireguard_peers
     BEGIN DELETE FROM revocations_told WHERE guardian = old.node_id; END",
    ],
    &[
        // Addresses of nodes that left and had a guardian. No node gets one again soon.
        "CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL)",
    ],
    &[
        // WireGuard keys of revoked nodes. Every node drops them at once, whatever share they keep.
        "CREATE TABLE expelled (public_key TEXT PRIMARY KEY, expelled_at INTEGER NOT NULL)",
        "CREATE TRIGGER peer_expelled AFTER INSERT ON expelled
     BEGIN UPDATE peers_revision SET revision = revision + 1; END",
    ],
];

/// Tables that a program which does not know them can ignore. They are made at each start where they are missing.
pub const ADDITIONS: &[&str] = &[
    // leases: rises with each lease, pause and stop; a lease is only taken by who has seen them all.
    "CREATE TABLE IF NOT EXISTS update_rollout (
        row INTEGER PRIMARY KEY CHECK (row = 1), leases INTEGER NOT NULL, paused INTEGER NOT NULL)",
    "INSERT OR IGNORE INTO update_rollout (row, leases, paused) VALUES (1, 0, 0)",
    // Nodes that were sent down for an update, each the last time. Until ended_at they count as down, also with an outcome.
    "CREATE TABLE IF NOT EXISTS update_leases (
        node_id TEXT PRIMARY KEY,
        release TEXT NOT NULL,
        version TEXT NOT NULL,
        taken_at INTEGER NOT NULL,
        ended_at INTEGER,
        outcome TEXT
    )",
    "CREATE TRIGGER IF NOT EXISTS update_lease_taken AFTER INSERT ON update_leases
     BEGIN UPDATE update_rollout SET leases = leases + 1; END",
    // What each node had ready last, and since when.
    "CREATE TABLE IF NOT EXISTS update_heard (
        node_id TEXT PRIMARY KEY, release TEXT NOT NULL, heard_at INTEGER NOT NULL)",
    // why: NULL when an operator had it go on.
    "CREATE TABLE IF NOT EXISTS update_stops (
        release TEXT PRIMARY KEY,
        version TEXT NOT NULL,
        stopped_at INTEGER NOT NULL,
        why TEXT
    )",
    "CREATE TRIGGER IF NOT EXISTS updated_node_removed AFTER DELETE ON wireguard_peers
     BEGIN
       DELETE FROM update_leases WHERE node_id = old.node_id;
       DELETE FROM update_heard WHERE node_id = old.node_id;
     END",
    // Data that no node has yet begins with the next one. Not with whoever gets the old one's id: it would begin beside the others.
    "CREATE TRIGGER IF NOT EXISTS beginning_node_removed AFTER DELETE ON wireguard_peers
     BEGIN
       UPDATE settings SET value = coalesce(
         (SELECT node_id FROM wireguard_peers WHERE role = 'agent' AND confirmed_at IS NOT NULL
          ORDER BY confirmed_at, node_id LIMIT 1), '')
       WHERE name = 'common_data_begins' AND value = old.node_id;
     END",
    // For who left before there was this trigger.
    "UPDATE settings SET value = coalesce(
       (SELECT node_id FROM wireguard_peers WHERE role = 'agent' AND confirmed_at IS NOT NULL
        ORDER BY confirmed_at, node_id LIMIT 1), '')
     WHERE name = 'common_data_begins' AND value NOT IN (SELECT node_id FROM wireguard_peers)",
    // Whom guardians name for the node with this WireGuard key.
    "CREATE TABLE IF NOT EXISTS owners (public_key TEXT PRIMARY KEY, owner TEXT NOT NULL UNIQUE)",
    // The leader lease: its holder, and the holder's heartbeat counter.
    "CREATE TABLE IF NOT EXISTS gateway_turn (
        row INTEGER PRIMARY KEY CHECK (row = 1), wg_ip TEXT NOT NULL, beat INTEGER NOT NULL)",
    // The owner's signature over the admission of whoever has this WireGuard key.
    "CREATE TABLE IF NOT EXISTS admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL)",
    "CREATE TRIGGER IF NOT EXISTS admitted_node_removed AFTER DELETE ON wireguard_peers
     BEGIN DELETE FROM admissions WHERE public_key = old.public_key; END",
    // The owner's signature that the node with this WireGuard key is one no more.
    "CREATE TABLE IF NOT EXISTS dismissals (
        public_key TEXT PRIMARY KEY, node_id TEXT NOT NULL, signature TEXT NOT NULL, dismissed_at INTEGER NOT NULL)",
    "CREATE TRIGGER IF NOT EXISTS node_dismissed AFTER INSERT ON dismissals
     BEGIN UPDATE peers_revision SET revision = revision + 1; END",
    // API keys of operators beside the first one.
    "CREATE TABLE IF NOT EXISTS operator_keys (
        digest TEXT PRIMARY KEY, name TEXT NOT NULL UNIQUE, role TEXT NOT NULL, made_by TEXT NOT NULL, made_at INTEGER NOT NULL)",
    // Wallets that may sign in beside the owner's, each with the owner's signature.
    "CREATE TABLE IF NOT EXISTS operator_wallets (address TEXT PRIMARY KEY, role TEXT NOT NULL, signature TEXT NOT NULL)",
    // Where alarms are told, and which were, each the last time.
    "CREATE TABLE IF NOT EXISTS alarm_targets (name TEXT PRIMARY KEY, form TEXT NOT NULL, url TEXT NOT NULL)",
    "CREATE TABLE IF NOT EXISTS alarms_told (
        target TEXT NOT NULL, kind TEXT NOT NULL, subject TEXT NOT NULL, told_at INTEGER NOT NULL, PRIMARY KEY (target, kind, subject))",
    "CREATE TRIGGER IF NOT EXISTS alarm_target_removed AFTER DELETE ON alarm_targets
     BEGIN DELETE FROM alarms_told WHERE target = old.name; END",
    // Separated by spaces. The next node with this id does not inherit them.
    "CREATE TABLE IF NOT EXISTS node_labels (node_id TEXT PRIMARY KEY, labels TEXT NOT NULL)",
    "CREATE TRIGGER IF NOT EXISTS labelled_node_removed AFTER DELETE ON wireguard_peers
     BEGIN DELETE FROM node_labels WHERE node_id = old.node_id; END",
    "CREATE TABLE IF NOT EXISTS node_names (node_id TEXT PRIMARY KEY, name TEXT UNIQUE)",
    "CREATE TRIGGER IF NOT EXISTS named_node_removed AFTER DELETE ON wireguard_peers
     BEGIN DELETE FROM node_names WHERE node_id = old.node_id; END",
    // As `orama_protocol::audit::Entry`.
    "CREATE TABLE IF NOT EXISTS audit (
        number INTEGER PRIMARY KEY, answers INTEGER NOT NULL, at TEXT NOT NULL, who TEXT NOT NULL, origin TEXT NOT NULL,
        what TEXT NOT NULL, hash TEXT NOT NULL)",
    // The latest writes, so that none is applied twice. outcome: their row counts, or what attempts at a request share.
    "CREATE TABLE IF NOT EXISTS write_receipts (
        number INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, outcome TEXT NOT NULL)",
    // From before the first node was sent into this release.
    "CREATE TABLE IF NOT EXISTS update_backup (
        row INTEGER PRIMARY KEY CHECK (row = 1), release TEXT NOT NULL, at TEXT NOT NULL, archive TEXT NOT NULL)",
    // The last enrolled node of each id that left: it can still be revoked.
    "CREATE TABLE IF NOT EXISTS former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL)",
    "CREATE TRIGGER IF NOT EXISTS enrolled_node_removed AFTER DELETE ON wireguard_peers
     WHEN old.role = 'agent' AND old.confirmed_at IS NOT NULL
     BEGIN
       INSERT OR REPLACE INTO former_nodes (node_id, wg_ip, public_key)
       VALUES (old.node_id, old.wg_ip, old.public_key);
     END",
];

PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE schema_version (version INTEGER PRIMARY KEY);
INSERT INTO schema_version VALUES(1);
INSERT INTO schema_version VALUES(2);
INSERT INTO schema_version VALUES(3);
INSERT INTO schema_version VALUES(4);
INSERT INTO schema_version VALUES(5);
INSERT INTO schema_version VALUES(6);
CREATE TABLE settings (name TEXT PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO settings VALUES('admin_key_sha256','f352bcd64413e38564c20e5914e4ae9d5cf88e3145f49b812dff89e5a0f6c9dc');
CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    );
CREATE TABLE wireguard_peers (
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
    , leaving_at INTEGER, leaving_revision INTEGER, leaving_forced INTEGER NOT NULL DEFAULT 0, guardian_token TEXT);
INSERT INTO wireguard_peers VALUES('guardian-1','10.0.0.11','AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=','203.0.113.11',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'78d9e6916b1af89fd2f69ccba691fa2f4c0a465682d363ce5e9849a54317152d38b7da9a9a1361d3c4e387bb59a97d3dcd5a91021a2ebd9f64ae28e11a2644680927faaba780edafbf9ff5b149a2151ecff0cd4be944f070571d1cee');
CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    );
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
INSERT INTO peers_revision VALUES(1,1798231580);
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL);
CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian));
CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL);
CREATE TABLE expelled (public_key TEXT PRIMARY KEY, expelled_at INTEGER NOT NULL);
CREATE TABLE update_rollout (
        row INTEGER PRIMARY KEY CHECK (row = 1), leases INTEGER NOT NULL, paused INTEGER NOT NULL);
INSERT INTO update_rollout VALUES(1,0,0);
CREATE TABLE update_leases (
        node_id TEXT PRIMARY KEY,
        release TEXT NOT NULL,
        version TEXT NOT NULL,
        taken_at INTEGER NOT NULL,
        ended_at INTEGER,
        outcome TEXT
    );
CREATE TABLE update_heard (
        node_id TEXT PRIMARY KEY, release TEXT NOT NULL, heard_at INTEGER NOT NULL);
CREATE TABLE update_stops (
        release TEXT PRIMARY KEY,
        version TEXT NOT NULL,
        stopped_at INTEGER NOT NULL,
        why TEXT
    );
CREATE TABLE owners (public_key TEXT PRIMARY KEY, owner TEXT NOT NULL UNIQUE);
CREATE TABLE gateway_turn (
        row INTEGER PRIMARY KEY CHECK (row = 1), wg_ip TEXT NOT NULL, beat INTEGER NOT NULL);
CREATE TABLE admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL);
CREATE TABLE dismissals (
        public_key TEXT PRIMARY KEY, node_id TEXT NOT NULL, signature TEXT NOT NULL, dismissed_at INTEGER NOT NULL);
CREATE TABLE operator_keys (
        digest TEXT PRIMARY KEY, name TEXT NOT NULL UNIQUE, role TEXT NOT NULL, made_by TEXT NOT NULL, made_at INTEGER NOT NULL);
CREATE TABLE operator_wallets (address TEXT PRIMARY KEY, role TEXT NOT NULL, signature TEXT NOT NULL);
CREATE TABLE alarm_targets (name TEXT PRIMARY KEY, form TEXT NOT NULL, url TEXT NOT NULL);
CREATE TABLE alarms_told (
        target TEXT NOT NULL, kind TEXT NOT NULL, subject TEXT NOT NULL, told_at INTEGER NOT NULL, PRIMARY KEY (target, kind, subject));
CREATE TABLE node_labels (node_id TEXT PRIMARY KEY, labels TEXT NOT NULL);
CREATE TABLE node_names (node_id TEXT PRIMARY KEY, name TEXT UNIQUE);
CREATE TABLE audit (
        number INTEGER PRIMARY KEY, answers INTEGER NOT NULL, at TEXT NOT NULL, who TEXT NOT NULL, origin TEXT NOT NULL,
        what TEXT NOT NULL, hash TEXT NOT NULL);
CREATE TABLE update_backup (
        row INTEGER PRIMARY KEY CHECK (row = 1), release TEXT NOT NULL, at TEXT NOT NULL, archive TEXT NOT NULL);
CREATE TABLE former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL);
CREATE TRIGGER peer_added AFTER INSERT ON wireguard_peers
     BEGIN UPDATE peers_revision SET revision = revision + 1; END;
CREATE TRIGGER peer_changed
     AFTER UPDATE OF wg_ip, public_key, public_ip, wg_port, guardian, role, leaving_at ON wireguard_peers
     WHEN old.wg_ip IS NOT new.wg_ip OR old.public_key IS NOT new.public_key
       OR old.public_ip IS NOT new.public_ip OR old.wg_port IS NOT new.wg_port
       OR old.guardian IS NOT new.guardian OR old.role IS NOT new.role
       OR (old.leaving_at IS NULL) IS NOT (new.leaving_at IS NULL)
     BEGIN UPDATE peers_revision SET revision = revision + 1; END;
CREATE TRIGGER peer_removed AFTER DELETE ON wireguard_peers
     BEGIN
       UPDATE peers_revision SET revision = revision + 1;
       DELETE FROM custody_seen WHERE node_id = old.node_id;
     END;
CREATE TRIGGER guardian_removed AFTER DELETE ON wireguard_peers
     BEGIN DELETE FROM revocations_told WHERE guardian = old.node_id; END;
CREATE TRIGGER peer_expelled AFTER INSERT ON expelled
     BEGIN UPDATE peers_revision SET revision = revision + 1; END;
CREATE TRIGGER update_lease_taken AFTER INSERT ON update_leases
     BEGIN UPDATE update_rollout SET leases = leases + 1; END;
CREATE TRIGGER updated_node_removed AFTER DELETE ON wireguard_peers
     BEGIN
       DELETE FROM update_leases WHERE node_id = old.node_id;
       DELETE FROM update_heard WHERE node_id = old.node_id;
     END;
CREATE TRIGGER beginning_node_removed AFTER DELETE ON wireguard_peers
     BEGIN
       UPDATE settings SET value = coalesce(
         (SELECT node_id FROM wireguard_peers WHERE role = 'agent' AND confirmed_at IS NOT NULL
          ORDER BY confirmed_at, node_id LIMIT 1), '')
       WHERE name = 'common_data_begins' AND value = old.node_id;
     END;
CREATE TRIGGER admitted_node_removed AFTER DELETE ON wireguard_peers
     BEGIN DELETE FROM admissions WHERE public_key = old.public_key; END;
CREATE TRIGGER node_dismissed AFTER INSERT ON dismissals
     BEGIN UPDATE peers_revision SET revision = revision + 1; END;
CREATE TRIGGER alarm_target_removed AFTER DELETE ON alarm_targets
     BEGIN DELETE FROM alarms_told WHERE target = old.name; END;
CREATE TRIGGER labelled_node_removed AFTER DELETE ON wireguard_peers
     BEGIN DELETE FROM node_labels WHERE node_id = old.node_id; END;
CREATE TRIGGER named_node_removed AFTER DELETE ON wireguard_peers
     BEGIN DELETE FROM node_names WHERE node_id = old.node_id; END;
CREATE TRIGGER enrolled_node_removed AFTER DELETE ON wireguard_peers
     WHEN old.role = 'agent' AND old.confirmed_at IS NOT NULL
     BEGIN
       INSERT OR REPLACE INTO former_nodes (node_id, wg_ip, public_key)
       VALUES (old.node_id, old.wg_ip, old.public_key);
     END;
COMMIT;

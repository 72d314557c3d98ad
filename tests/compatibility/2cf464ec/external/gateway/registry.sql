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
INSERT INTO settings VALUES('admin_key_sha256','0a0190509f3ab68e28bc24ff5ad143d08031f86c46897f76c6e02e5b3bde9dd3');
INSERT INTO settings VALUES('cluster_secret','9bbf500d9229de0ff8374088f55cd196fd0420d5aab30a2d1ebf705798269200');
INSERT INTO settings VALUES('cluster_id','7136432cef211a1a');
INSERT INTO settings VALUES('cluster_name','dev-117');
INSERT INTO settings VALUES('cluster_name_configured','dev-117');
INSERT INTO settings VALUES('mesh_endpoint','127.77.117.1:51820');
INSERT INTO settings VALUES('common_data_begins','node-127.77.117.2');
INSERT INTO settings VALUES('last_seen','{"node-127.77.117.2":1799457526,"node-127.77.117.3":1799457529,"node-127.77.117.4":1799457526}');
INSERT INTO settings VALUES('revision:00000000000000000001','{"at":"2027-01-09T01:17:46Z","statement":{"cluster":"7136432cef211a1a","kind":"settings","sequence":1,"body":"[finalize]\nautomatic = false\n\n[label.eu.time]\nservers = []\n\n[members]\neu = [\"node-127.77.117.2\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["645ba3a1e02f4cc1b4e31be7f0ad168fce950d6434da3a1a0a878df58760924756d03ddb52822dc9c3d1061724adee6986bd1a62c03efd3e53d75915ced9193d1b"]}}');
INSERT INTO settings VALUES('statement:settings','{"body":"[finalize]\nautomatic = false\n\n[label.eu.time]\nservers = []\n\n[members]\neu = [\"node-127.77.117.2\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","cluster":"7136432cef211a1a","kind":"settings","sequence":1,"signatures":["645ba3a1e02f4cc1b4e31be7f0ad168fce950d6434da3a1a0a878df58760924756d03ddb52822dc9c3d1061724adee6986bd1a62c03efd3e53d75915ced9193d1b"]}');
INSERT INTO settings VALUES('ever_finalized','true');
INSERT INTO settings VALUES('finalization','{"version":"0.6.0~dev","finalized":true}');
INSERT INTO settings VALUES('statement:backup-key','{"body":"cluster_id = \"7136432cef211a1a\"\nrecipient = \"age1d34nenz553x2qq4m0n2zhqy5n3g5mw0cjfdeug4z2ykjmka4g5xq5rdqz2\"\nsigner = \"0xcb91bC7CadC244713541560aD6f6D84A1366F82c\"\nsealed_identity = \"04c137b245851ebcdfd4f6c0a73d2aea2bc818c7ae18d9ec36d057ac9c957cbf2dfac9ffc9aea5af096f06c1c2ed80b1d35f8cc6af75286a2cca6c9e1cd0eb20c05b37d873d2f52298bf743909ddd3b3fb55c1e99beda6231822f76ec08bdcae7f3283e41c026603432befcf3b4002dec0f4e32159d2a75574cc67f3205971387400a106531e2ff79dc29cc0eda5b0f9976bb5221a45874eef2725ae4b8f3b97bf\"","cluster":"7136432cef211a1a","kind":"backup-key","sequence":1,"signatures":["c1bdfce5077d2b4df0eb9895051ab373d3d04acadba324d0c64ea1fc0c9de0822db191137b959b0f13f6d2c4bc348f061ab342622b0582443baff9bb3524f4621c"]}');
INSERT INTO settings VALUES('exposed','{"node-127.77.117.5":0}');
INSERT INTO settings VALUES('backup_recovery_files','{"/MPaA85k1l3E3/BBdh9MkSEDaTKhtQthqFQ+Z9oPAGA=":null,"HaclBXSDXjO60bleWFUoKIE2nSMMs6ArYiYbYIiSK1A=":null,"xEovo5dmg/rcBtyfClUg1bflqP55O43jH+KU6wVm1AY=":null}');
CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    );
INSERT INTO invite_tokens VALUES('78ac8cd970ce64eab9d22d3365bcc87db7b8611310ed980e2d0d3cbd9d9d5a45','',1799543860,1799457460,'127.78.117.1','HaclBXSDXjO60bleWFUoKIE2nSMMs6ArYiYbYIiSK1A= TSKM9WX8  21537c00f98bf718aa8a8e9504cf64a9c3f942259525b94fb503bfdc86b9ec91',1799457640);
INSERT INTO invite_tokens VALUES('b22891f14bca339b57cadf823dcfd34e618e0a690d2ec1aac9593ef790bdf6b5','',1799543861,1799457461,'127.78.117.2','xEovo5dmg/rcBtyfClUg1bflqP55O43jH+KU6wVm1AY= 75PQD2KH  ab070a773d74d6b009720a624c1c2cfff5aa95f85e52e255ac03a072f7097571',1799457641);
INSERT INTO invite_tokens VALUES('c8a3f6a4092412dc2edce65636b782ea0a5c9bad66a374e9f089b55ea964e0af','',1799543863,1799457463,'127.78.117.3','/MPaA85k1l3E3/BBdh9MkSEDaTKhtQthqFQ+Z9oPAGA= R0H8FZV7  96055fe2794da1ad8d86667d9d76b5dab3f799c2f4e0860d63857d7fa83e9f14',1799457643);
INSERT INTO invite_tokens VALUES('9ba267e07176b980e3e15225872499bf4b975d610be0b857dcb23a8311c863ce','',1799543864,1799457464,'127.78.117.4','l8VjQr4kQpKbr/vC8ha3xGRbPYf82grUvf/DZ2tKN2M= 0YQW78NJ  a3c0a0cda3ff4158ab1a6df7a1753ba6e7e164e5b88beffcb1749ddc6c68d1bc',1799457644);
INSERT INTO invite_tokens VALUES('311b62ab7f8da9eb067c51cc4a940bfed721e271de95adb56fadd953d869a0ba','',1799543866,NULL,NULL,NULL,NULL);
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
INSERT INTO wireguard_peers VALUES('node-127.77.117.201','127.77.117.201','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.117.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'03505f4c60d288826dce9bd20eee66cc175822afb39441d644f48e9dcba42a36');
INSERT INTO wireguard_peers VALUES('node-127.77.117.202','127.77.117.202','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.117.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'03505f4c60d288826dce9bd20eee66cc175822afb39441d644f48e9dcba42a36');
INSERT INTO wireguard_peers VALUES('node-127.77.117.203','127.77.117.203','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.117.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'03505f4c60d288826dce9bd20eee66cc175822afb39441d644f48e9dcba42a36');
INSERT INTO wireguard_peers VALUES('node-127.77.117.204','127.77.117.204','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.117.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'03505f4c60d288826dce9bd20eee66cc175822afb39441d644f48e9dcba42a36');
INSERT INTO wireguard_peers VALUES('node-127.77.117.205','127.77.117.205','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.117.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'03505f4c60d288826dce9bd20eee66cc175822afb39441d644f48e9dcba42a36');
INSERT INTO wireguard_peers VALUES('node-127.77.117.2','127.77.117.2','HaclBXSDXjO60bleWFUoKIE2nSMMs6ArYiYbYIiSK1A=','127.78.117.1',51820,'7dfa3492db814fd74e0aae7d01146455f3bbc673a3222776adab5b2078de65fa',1799457460,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-127.77.117.3','127.77.117.3','xEovo5dmg/rcBtyfClUg1bflqP55O43jH+KU6wVm1AY=','127.78.117.2',51820,'baf625bfcc09ad746e695d13e1c9c75d88ece66337bb84cb554c67007537e123',1799457461,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-127.77.117.4','127.77.117.4','/MPaA85k1l3E3/BBdh9MkSEDaTKhtQthqFQ+Z9oPAGA=','127.78.117.3',51820,'9446170acd8b579fb96eb5e3b638a3410e0fcbcdb11e688aa84663b53226970a',1799457463,1,'agent','enrolled','',NULL,NULL,0,NULL);
CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    );
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
INSERT INTO peers_revision VALUES(1,1799457478);
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
INSERT INTO custody_seen VALUES('node-127.77.117.2',1799457468,'{"keeper":"guardians","generation":5,"begun":5,"k":3,"n":7,"holders":[{"node_id":"node-127.77.117.3","wg_ip":"127.77.117.3"},{"node_id":"node-127.77.117.4","wg_ip":"127.77.117.4"},{"node_id":"node-127.77.117.201","wg_ip":"127.77.117.201"},{"node_id":"node-127.77.117.202","wg_ip":"127.77.117.202"},{"node_id":"node-127.77.117.203","wg_ip":"127.77.117.203"},{"node_id":"node-127.77.117.204","wg_ip":"127.77.117.204"},{"node_id":"node-127.77.117.205","wg_ip":"127.77.117.205"}],"state":"sweeping","why":null,"next_try_seconds":null,"stale":8}');
INSERT INTO custody_seen VALUES('node-127.77.117.3',1799457468,'{"keeper":"guardians","generation":5,"begun":5,"k":3,"n":7,"holders":[{"node_id":"node-127.77.117.2","wg_ip":"127.77.117.2"},{"node_id":"node-127.77.117.4","wg_ip":"127.77.117.4"},{"node_id":"node-127.77.117.201","wg_ip":"127.77.117.201"},{"node_id":"node-127.77.117.202","wg_ip":"127.77.117.202"},{"node_id":"node-127.77.117.203","wg_ip":"127.77.117.203"},{"node_id":"node-127.77.117.204","wg_ip":"127.77.117.204"},{"node_id":"node-127.77.117.205","wg_ip":"127.77.117.205"}],"state":"sweeping","why":null,"next_try_seconds":null,"stale":8}');
INSERT INTO custody_seen VALUES('node-127.77.117.4',1799457468,'{"keeper":"guardians","generation":4,"begun":4,"k":3,"n":7,"holders":[{"node_id":"node-127.77.117.2","wg_ip":"127.77.117.2"},{"node_id":"node-127.77.117.3","wg_ip":"127.77.117.3"},{"node_id":"node-127.77.117.201","wg_ip":"127.77.117.201"},{"node_id":"node-127.77.117.202","wg_ip":"127.77.117.202"},{"node_id":"node-127.77.117.203","wg_ip":"127.77.117.203"},{"node_id":"node-127.77.117.204","wg_ip":"127.77.117.204"},{"node_id":"node-127.77.117.205","wg_ip":"127.77.117.205"}],"state":"sweeping","why":null,"next_try_seconds":null,"stale":8}');
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL);
INSERT INTO revocations VALUES('a86a3a138f92a09aa719435e85f4680c6d3291c3c5eef23d9da02edafa2ed179','node-127.77.117.5',1799457466);
CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian));
INSERT INTO revocations_told VALUES('a86a3a138f92a09aa719435e85f4680c6d3291c3c5eef23d9da02edafa2ed179','node-127.77.117.2');
INSERT INTO revocations_told VALUES('a86a3a138f92a09aa719435e85f4680c6d3291c3c5eef23d9da02edafa2ed179','node-127.77.117.201');
INSERT INTO revocations_told VALUES('a86a3a138f92a09aa719435e85f4680c6d3291c3c5eef23d9da02edafa2ed179','node-127.77.117.202');
INSERT INTO revocations_told VALUES('a86a3a138f92a09aa719435e85f4680c6d3291c3c5eef23d9da02edafa2ed179','node-127.77.117.203');
INSERT INTO revocations_told VALUES('a86a3a138f92a09aa719435e85f4680c6d3291c3c5eef23d9da02edafa2ed179','node-127.77.117.204');
INSERT INTO revocations_told VALUES('a86a3a138f92a09aa719435e85f4680c6d3291c3c5eef23d9da02edafa2ed179','node-127.77.117.205');
INSERT INTO revocations_told VALUES('a86a3a138f92a09aa719435e85f4680c6d3291c3c5eef23d9da02edafa2ed179','node-127.77.117.3');
INSERT INTO revocations_told VALUES('a86a3a138f92a09aa719435e85f4680c6d3291c3c5eef23d9da02edafa2ed179','node-127.77.117.4');
CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL);
INSERT INTO former_guardians VALUES('127.77.117.5',1799457466);
CREATE TABLE expelled (public_key TEXT PRIMARY KEY, expelled_at INTEGER NOT NULL);
INSERT INTO expelled VALUES('l8VjQr4kQpKbr/vC8ha3xGRbPYf82grUvf/DZ2tKN2M=',1799457466);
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
INSERT INTO owners VALUES('HaclBXSDXjO60bleWFUoKIE2nSMMs6ArYiYbYIiSK1A=','97a4be8286c1376d534bd4268a66f448b5aeae26adf91ecdce74905b19c0f69c');
INSERT INTO owners VALUES('xEovo5dmg/rcBtyfClUg1bflqP55O43jH+KU6wVm1AY=','2d2a027f4030b48fcefff2676a9886319adaacd4ceb60312ae3f2990e7b655f2');
INSERT INTO owners VALUES('/MPaA85k1l3E3/BBdh9MkSEDaTKhtQthqFQ+Z9oPAGA=','68b565923c6fe2c003afd6e725530d6936b6d6f2c864b439f22d2a7bc5049172');
CREATE TABLE gateway_turn (
        row INTEGER PRIMARY KEY CHECK (row = 1), wg_ip TEXT NOT NULL, beat INTEGER NOT NULL);
CREATE TABLE admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL);
CREATE TABLE dismissals (
        public_key TEXT PRIMARY KEY, node_id TEXT NOT NULL, signature TEXT NOT NULL, dismissed_at INTEGER NOT NULL);
CREATE TABLE operator_keys (
        digest TEXT PRIMARY KEY, name TEXT NOT NULL UNIQUE, role TEXT NOT NULL, made_by TEXT NOT NULL, made_at INTEGER NOT NULL);
INSERT INTO operator_keys VALUES('00a26abae58aadcc91e3f815ef476f0309f1e1ab0bb6ca68e245f9042f504459','reader','read','first',1799457466);
CREATE TABLE operator_wallets (address TEXT PRIMARY KEY, role TEXT NOT NULL, signature TEXT NOT NULL);
CREATE TABLE alarm_targets (name TEXT PRIMARY KEY, form TEXT NOT NULL, url TEXT NOT NULL);
INSERT INTO alarm_targets VALUES('team','json','http://127.0.0.1:1/hook');
CREATE TABLE alarms_told (
        target TEXT NOT NULL, kind TEXT NOT NULL, subject TEXT NOT NULL, told_at INTEGER NOT NULL, PRIMARY KEY (target, kind, subject));
CREATE TABLE node_labels (node_id TEXT PRIMARY KEY, labels TEXT NOT NULL);
INSERT INTO node_labels VALUES('node-127.77.117.2','eu');
CREATE TABLE node_names (node_id TEXT PRIMARY KEY, name TEXT UNIQUE);
INSERT INTO node_names VALUES('node-127.77.117.2','berlin');
CREATE TABLE audit (
        number INTEGER PRIMARY KEY, answers INTEGER NOT NULL, at TEXT NOT NULL, who TEXT NOT NULL, origin TEXT NOT NULL,
        what TEXT NOT NULL, hash TEXT NOT NULL);
INSERT INTO audit VALUES(1,0,'2027-01-09T01:17:40Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','a62dd5f1593e70e41912532ba66d0a23549d2816d27ed3e8cee320761f8fe6d1');
INSERT INTO audit VALUES(2,1,'2027-01-09T01:17:40Z','','','200 OK','69aa30b6642a445b31272f717a828fd4cbfd9a0c800f400f4a050098dfd0e3a4');
INSERT INTO audit VALUES(3,0,'2027-01-09T01:17:40Z','invite 78ac8cd970ce','127.0.0.1','/v1/node/enroll node_ip="127.78.117.1"','44cda015ddbd72d2f662d393d5eb6fc371b0389f69b65a7084e1539740a24e92');
INSERT INTO audit VALUES(4,3,'2027-01-09T01:17:40Z','','','200 OK','56f7a265cc02cc0693b00a76569aa8daf9a44bed44cad2be2031d37e021b8637');
INSERT INTO audit VALUES(5,0,'2027-01-09T01:17:41Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','78218671790f381f3d69a2b6a4a8f7b2d56de14f0807140ba2f8d597402e8ea1');
INSERT INTO audit VALUES(6,5,'2027-01-09T01:17:41Z','','','200 OK','eb37eab0ac12379f4221ef7082da15a55518fe0237ba22be82f5664da4f01327');
INSERT INTO audit VALUES(7,0,'2027-01-09T01:17:41Z','invite b22891f14bca','127.0.0.1','/v1/node/enroll node_ip="127.78.117.2"','314686bb30a040232abc39d318819a914f879add089edca583d28cf95e3f30cc');
INSERT INTO audit VALUES(8,7,'2027-01-09T01:17:41Z','','','200 OK','d72e94dbdf5183baf8db6b730d53bd4bdb74ff8e50c2dc52cbbbb769b65934f9');
INSERT INTO audit VALUES(9,0,'2027-01-09T01:17:43Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','b5f6c83e9a4b156d2197177a89c6bfea2a583cdbb8bfb4deb69b8aab26d69ec6');
INSERT INTO audit VALUES(10,9,'2027-01-09T01:17:43Z','','','200 OK','8e989f21335e01cb3055dab43d905cdfae41399c4c76af534efea35cf26ace57');
INSERT INTO audit VALUES(11,0,'2027-01-09T01:17:43Z','invite c8a3f6a40924','127.0.0.1','/v1/node/enroll node_ip="127.78.117.3"','6702a6e44e9faa46190aa56920f011dd7666736b4bddbf3c63a73c51a9913ab1');
INSERT INTO audit VALUES(12,11,'2027-01-09T01:17:43Z','','','200 OK','f2de9fc69665ec9de859ca79cad863cca6c68a0b7723a967617f6a22926cfe9c');
INSERT INTO audit VALUES(13,0,'2027-01-09T01:17:44Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','f202f17a0344e41fd5ad5f0d5dee9bcbb65ba2cb5226c65d259a0c6cf9c82310');
INSERT INTO audit VALUES(14,13,'2027-01-09T01:17:44Z','','','200 OK','8115f7761af9bf2ea9b3b8c56a7bcf727f6a7888216c74771abe5afc164d647c');
INSERT INTO audit VALUES(15,0,'2027-01-09T01:17:44Z','invite 9ba267e07176','127.0.0.1','/v1/node/enroll node_ip="127.78.117.4"','86cd2a87953579577fbb6a5cb30c7d1d84b830b2326a93b046a72e9ef6183e41');
INSERT INTO audit VALUES(16,15,'2027-01-09T01:17:44Z','','','200 OK','a6e1ba4b9788005cee1ea058a34ae5f2d4f3d47240e3f21cd65fef732d409659');
INSERT INTO audit VALUES(17,0,'2027-01-09T01:17:45Z','first','127.0.0.1','/v1/node/name node_id="node-127.77.117.2" name="berlin"','1fdd75e0b75c1256f0d5aed7542bdf7b7f8a4d83204ee4e959f0ffdefb5a0fb0');
INSERT INTO audit VALUES(18,17,'2027-01-09T01:17:45Z','','','200 OK','28ce976b2c8e01ec42ed9dd293cd9234cc2f5501ed720c86cc996d17a0959db6');
INSERT INTO audit VALUES(19,0,'2027-01-09T01:17:46Z','first','127.0.0.1','/v1/node/label/change node_id="node-127.77.117.2" add=["eu"] remove=[]','1334c8e8cfb7915e664095862b2439b15fcd362eb475a6f58a0280ac2ed7e8f6');
INSERT INTO audit VALUES(20,19,'2027-01-09T01:17:46Z','','','200 OK','a65adb0a24ec9bc828bcbfb5837e8de72bc435428f07d61c942fe30189c31999');
INSERT INTO audit VALUES(21,0,'2027-01-09T01:17:46Z','first','127.0.0.1','/v1/cluster/statements/secrets','e46a3a8a489b67a81c7b4090b6bfb7ef9fc77abd88395ed924f16672ac922a8e');
INSERT INTO audit VALUES(22,21,'2027-01-09T01:17:46Z','','','200 OK','bb42e834d03f6ea95ec62df70b404db65ee05a6b20a5d0902bb02a1728644f4e');
INSERT INTO audit VALUES(23,0,'2027-01-09T01:17:46Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=1','6741ae7384abb516a3902432d2e466e1bbefaec55a4b7a1c99c0b55d31989b1a');
INSERT INTO audit VALUES(24,23,'2027-01-09T01:17:46Z','','','200 OK','a81aef2acda92a128e79883d57b135aa05b46e10c879c4687ed98a67682094b4');
INSERT INTO audit VALUES(25,0,'2027-01-09T01:17:46Z','first','127.0.0.1','/v1/operator/key name="reader" role="read"','7dcbd81de3f5ee559fef25e89d04452d3fce8b7f0fe58a6bb5ec5b73ac99007b');
INSERT INTO audit VALUES(26,25,'2027-01-09T01:17:46Z','','','200 OK','5961bf31ed3c4d636f4f50d5c887d7b086ef0d1b2844aaaae63e091a3246166e');
INSERT INTO audit VALUES(27,0,'2027-01-09T01:17:46Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=1','a7a39de67b33a29ea1d4efd8982d284b3f50631c0b6d18ce6b4a601bebc08d6b');
INSERT INTO audit VALUES(28,27,'2027-01-09T01:17:46Z','','','200 OK','24c1c88e4e3042f64d4aec43c0e5a97e4774a978d88e1a3b8f9d8e8e0e4c4906');
INSERT INTO audit VALUES(29,0,'2027-01-09T01:17:46Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.117.5"','0651aa553271321786f724ec5d0c6f7663299f125db577d6dca9cc10345ed4ba');
INSERT INTO audit VALUES(30,29,'2027-01-09T01:17:46Z','','','200 OK','7ebb22402f0e606b1adb33be0d29e3b2bdb738884ea49e5040bba9de700e14d3');
INSERT INTO audit VALUES(31,0,'2027-01-09T01:17:46Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','d5c1d896a7ca415dad0fdddc962c0a29b8314f2bd3709bf7ba2a75a9047f55d0');
INSERT INTO audit VALUES(32,31,'2027-01-09T01:17:46Z','','','200 OK','cde88e53466e70bb24ac891e5e9350d74a66e13fda0522a29dcc58f09186468a');
INSERT INTO audit VALUES(33,0,'2027-01-09T01:17:46Z','first','127.0.0.1','/v1/alarms/target name="team" form="json"','91b6bce0490842444e1f2fed1b88062beb0aab7b6fb7948b3958779cf41bc88e');
INSERT INTO audit VALUES(34,33,'2027-01-09T01:17:46Z','','','200 OK','c429380b1a613890833b05341d212758180722624947b1639a521c2166e43d0c');
INSERT INTO audit VALUES(35,0,'2027-01-09T01:18:27Z','first','127.0.0.1','/v1/cluster/backup before_update=false','a74f19580a3da9518f02f1f82db6a0fe6de3d828347efaf89c1eed9340dcce6f');
INSERT INTO audit VALUES(36,35,'2027-01-09T01:18:27Z','','','200 OK','87a1191c27bf36b32dc30ce86ea491b2db1802c3b81ac84994bfbefff2a73dcd');
INSERT INTO audit VALUES(37,0,'2027-01-09T01:18:55Z','first','127.0.0.1','/v1/cluster/secret service="vault-guardian"','fd1f34255e38aeed14dab9b8fd4dddecbaf6724576f989fe2ab142c92afa31d9');
INSERT INTO audit VALUES(38,37,'2027-01-09T01:18:55Z','','','200 OK','67256c54a1e7a5a36bf873acdd2a2572917a79a4503f76a4925b130c15d94521');
CREATE TABLE write_receipts (
        number INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, outcome TEXT NOT NULL);
INSERT INTO write_receipts VALUES(1,'9f7dad3a683c09453b9da2f2f6e6f1de','1 ');
INSERT INTO write_receipts VALUES(2,'a17105dd7403b40738e7ef545aee38ae','1 ');
INSERT INTO write_receipts VALUES(3,'f3371a083b3c801daa5d375132447260','1 ');
INSERT INTO write_receipts VALUES(4,'915af32816fe6578a526e8d39a164120','1 ');
INSERT INTO write_receipts VALUES(5,'8e1300bf3e5382383f4206426b057b47','1 ');
INSERT INTO write_receipts VALUES(6,'577a6a24b52ef24035ad5c53942eaa72','1 ');
INSERT INTO write_receipts VALUES(7,'714e3e8dee73a42e90095498e82b9ccf','1 ');
INSERT INTO write_receipts VALUES(8,'5ec41f1ce5249eeaa0feeee94c5a6e67','1 ');
INSERT INTO write_receipts VALUES(9,'c13b32e27bfbfcfd9e10477366471ba9','1 ');
INSERT INTO write_receipts VALUES(10,'55a1abefc43b65e4bb9f038feadbdad0','1 ');
INSERT INTO write_receipts VALUES(11,'2eeee5f4b930ed28d31e1ccf9c203662','1 0 ');
INSERT INTO write_receipts VALUES(12,'6760222e2be82d13fe215304f88d04e0','1 ');
INSERT INTO write_receipts VALUES(13,'821e3a8a278c87a6ce89903b763f154f','["b48dfd240dce20213513572562b3ee069678601f2eb9f297cdece08a607e5b68",1799457460]');
INSERT INTO write_receipts VALUES(14,'2dbe9e57f67f72b998ec1120b92e9ea1 0','0 ');
INSERT INTO write_receipts VALUES(15,'70f0227c6ba5b9ee7696f956e5506571 0','1 ');
INSERT INTO write_receipts VALUES(16,'bb05108760314932c94cd920976ebc28','1 0 ');
INSERT INTO write_receipts VALUES(17,'79ede56dfa8f5fbab68d59ad6f04033f','1 0 ');
INSERT INTO write_receipts VALUES(18,'eab11b15aaffeb63baee2d41c179568d','1 ');
INSERT INTO write_receipts VALUES(19,'6b54d31119ba15ab23db07c93f47397a','1 1 0 0 ');
INSERT INTO write_receipts VALUES(20,'a230bbce1680372e953542272b49e2b0','1 0 ');
INSERT INTO write_receipts VALUES(21,'aecee4ee655dcee28b590265e40d5278','1 ');
INSERT INTO write_receipts VALUES(22,'e521698120bec3eced2002c2eece282d','1 ');
INSERT INTO write_receipts VALUES(23,'6945ec3622e9a7fbdc4c878f89cf8f79','1 ');
INSERT INTO write_receipts VALUES(24,'8b1a14f01a28418882191f519c35ac6a','1 ');
INSERT INTO write_receipts VALUES(25,'06b3a7e0da170c9136700a96e519f3e0','1 ');
INSERT INTO write_receipts VALUES(26,'9c94fab2c81187f592a2572acc70f4b2','1 ');
INSERT INTO write_receipts VALUES(27,'5531b1554f40f81ad7592d092f40a745','1 ');
INSERT INTO write_receipts VALUES(28,'6c59972d7fe53cd3ef1b7c2f3d95cf97','1 ');
INSERT INTO write_receipts VALUES(29,'e69171b56db7d2bcfc617da7830301d8','1 1 0 0 ');
INSERT INTO write_receipts VALUES(30,'6ab49b0a44dd726954a9b5b145632a57','1 ');
INSERT INTO write_receipts VALUES(31,'4c7150dcfd7ed5a77f64d74bf2c341e6','1 ');
INSERT INTO write_receipts VALUES(32,'279b0bb4ac733c30f2cb6dc3989508ee','1 ');
INSERT INTO write_receipts VALUES(33,'ea09b9208be4edc7073636520ff837a9','1 0 ');
INSERT INTO write_receipts VALUES(34,'68f9ef8c0020c91d6115d19fb8663627','1 ');
INSERT INTO write_receipts VALUES(35,'5f8f49c292058d4f65c4cca1838b1a21','["fde96c494ff3592aae6718f84d1aaeba54705e317b73a87655294d70702c83aa",1799457461]');
INSERT INTO write_receipts VALUES(36,'a76fd3e471508326ee43883ae8c1936d 0','0 ');
INSERT INTO write_receipts VALUES(37,'62609d2fe90794546072c13669cc0e4c 0','1 ');
INSERT INTO write_receipts VALUES(38,'4ca0206fb1bda6c5e0e54587f328b65f','1 0 ');
INSERT INTO write_receipts VALUES(39,'e8dda53dc29c29165db23ba13656ac2a','1 0 ');
INSERT INTO write_receipts VALUES(40,'b43e7ddbc4f6e48a12b3a2db0d63f543','1 ');
INSERT INTO write_receipts VALUES(41,'92931997dee8b8710987c54e32b7d763','1 1 0 0 ');
INSERT INTO write_receipts VALUES(42,'c02a44efb93175fed8a8dca91d532032','1 0 ');
INSERT INTO write_receipts VALUES(43,'6d717c15fdd5698cfa3277ad7b37a9cb','1 ');
INSERT INTO write_receipts VALUES(44,'cfc89d50bbd37eeaaa9f2e8013d7119d','1 ');
INSERT INTO write_receipts VALUES(45,'9bb0753132375a3742ba49f1ffd5d1a4','1 ');
INSERT INTO write_receipts VALUES(46,'8fedd97862a9e0812132eddd222eb670','1 ');
INSERT INTO write_receipts VALUES(47,'184e5e3f57433930eab4b58244f1bf87','1 ');
INSERT INTO write_receipts VALUES(48,'6566458cff99dd6638f8ca6d32a75229','1 ');
INSERT INTO write_receipts VALUES(49,'88ef2d5537069620c3b939e651f69ba6','1 ');
INSERT INTO write_receipts VALUES(50,'9cd1cf27e3893a3a88b964f50d96598c','1 ');
INSERT INTO write_receipts VALUES(51,'755ae4137998814cf808727502951afd','1 0 0 0 ');
INSERT INTO write_receipts VALUES(52,'2373711045362340a461ebebdd919c9d','1 ');
INSERT INTO write_receipts VALUES(53,'efce20b6ba4acbfd9e80a07dc4a0bbe4','1 ');
INSERT INTO write_receipts VALUES(54,'a960b5f89af8d7dae0b7fec8f665a832','1 ');
INSERT INTO write_receipts VALUES(55,'851bb2ef7e7b1e8637fcfed4c1aed83e','1 0 ');
INSERT INTO write_receipts VALUES(56,'a794d60380a4f23e042090005f06cbe2','1 ');
INSERT INTO write_receipts VALUES(57,'12278de0a7024da15facd1d0b5f33e91','["ec2ac13ba9c95a70d790138a324d92544f8cf952a5674d85ba17fb77ef913fbc",1799457463]');
INSERT INTO write_receipts VALUES(58,'dbd67f7b53bf86b4337bd6884602e143 0','0 ');
INSERT INTO write_receipts VALUES(59,'c031c3fec49f8bde078dd099cc91aa21 0','1 ');
INSERT INTO write_receipts VALUES(60,'c9720aa2e9a6e3c88feb9d6a2245e4aa','1 0 ');
INSERT INTO write_receipts VALUES(61,'85696a805f54c3a233e0617b4e108531','1 0 ');
INSERT INTO write_receipts VALUES(62,'2c4352c18d96153a05b32f4513d9fe7b','1 ');
INSERT INTO write_receipts VALUES(63,'9dfbc6f667fb55cab6a250f81c579173','1 1 0 0 ');
INSERT INTO write_receipts VALUES(64,'0af14f9c8f875969e3f748869a9c2bb4','1 0 ');
INSERT INTO write_receipts VALUES(65,'da0fdffae12181d43496a01a675cab31','1 ');
INSERT INTO write_receipts VALUES(66,'2d76be32fe9722e7851dd0581de5b912','1 ');
INSERT INTO write_receipts VALUES(67,'dc4436f52b815411ed50086684621bcb','1 ');
INSERT INTO write_receipts VALUES(68,'37ad819d9c8030ddc2966d57fd2e9b8f','1 ');
INSERT INTO write_receipts VALUES(69,'06ccbcad8a58b1a63df0839101854a7e','1 ');
INSERT INTO write_receipts VALUES(70,'25d85d1a59929fd8fae86de72f15e669','1 ');
INSERT INTO write_receipts VALUES(71,'3bf16fbfa6866b867731b4ac4dc247c9','1 ');
INSERT INTO write_receipts VALUES(72,'ccd08dea21f3b9fb5c13d28548ca2d47','1 ');
INSERT INTO write_receipts VALUES(73,'4594b4a4c5040ef96f981f8610931d7e','1 ');
INSERT INTO write_receipts VALUES(74,'14b00c699cd99d320c29e0aaebcf760a','1 0 0 0 ');
INSERT INTO write_receipts VALUES(75,'5eb66fe61ae0705c61f3724eacc194e6','1 ');
INSERT INTO write_receipts VALUES(76,'37417121ffc29e8c50f2ad10f187582c','1 ');
INSERT INTO write_receipts VALUES(77,'b4bc25a08d30ce1c14f3108a17d37a3c','1 ');
INSERT INTO write_receipts VALUES(78,'2a5bd083d12bf014654e564623ec452e','1 0 ');
INSERT INTO write_receipts VALUES(79,'dfba68c5cc7b3c4bd50cfae18e529170','1 ');
INSERT INTO write_receipts VALUES(80,'913108685af926b533ec0f283a734e61','["0833fac30ada57944ee7fcb51f6a77a719f60f57302818582e2e8485689b7ee6",1799457464]');
INSERT INTO write_receipts VALUES(81,'813fff5368dc0b83df9068af02a77d3a 0','0 ');
INSERT INTO write_receipts VALUES(82,'f8bfaeeaa7266c8829a80b1125e06a21 0','1 ');
INSERT INTO write_receipts VALUES(83,'559530131a1499d6babdb66e01de0baf','1 0 ');
INSERT INTO write_receipts VALUES(84,'8c71df8c71094b283a1cb3cbf0170281','1 0 ');
INSERT INTO write_receipts VALUES(85,'678e7fa423b2781466870c523e8280b3','1 ');
INSERT INTO write_receipts VALUES(86,'dcc62b1306fce59219979306d885b028','1 1 0 0 ');
INSERT INTO write_receipts VALUES(87,'3abca9c24abc1fca241edfcf0c571113','1 0 ');
INSERT INTO write_receipts VALUES(88,'2577d5429afe28128330ecfab7ef6d06','1 ');
INSERT INTO write_receipts VALUES(89,'77e81deb083a8f613d5c06c0a59f5d25','1 ');
INSERT INTO write_receipts VALUES(90,'e8ece1d32b024ff162060990e238bfdb','1 ');
INSERT INTO write_receipts VALUES(91,'fc0e37a6e98f4f46a85174cf9c23805f','1 ');
INSERT INTO write_receipts VALUES(92,'17a0ce687a2474cf6b495612dc705817','1 ');
INSERT INTO write_receipts VALUES(93,'7ec76ff87aeb61a43bb43a74c05f60f9','1 ');
INSERT INTO write_receipts VALUES(94,'8c839b67d2cdfb5d997a518ef15b0533','1 ');
INSERT INTO write_receipts VALUES(95,'7a8ab1fb41920c5fafc35046eb6bebd9','1 ');
INSERT INTO write_receipts VALUES(96,'d94199c2405cee498a847aac62092e3b','1 ');
INSERT INTO write_receipts VALUES(97,'a8fd24f40d48fdc49f0c0fe197ff8a3a','1 ');
INSERT INTO write_receipts VALUES(98,'8593c7cb4ed613fac92baaa0d8e0b8a8','1 0 0 0 ');
INSERT INTO write_receipts VALUES(99,'697ff940bf83bbc8861de9e79afa8f89','1 ');
INSERT INTO write_receipts VALUES(100,'8c4ea621911724cbb7ff28ae94a9e410','1 ');
INSERT INTO write_receipts VALUES(101,'687d23d5160e06cea43fc039634bd9e6','1 ');
INSERT INTO write_receipts VALUES(102,'5046adc84ba77bfe547478d0b6785b99','1 0 ');
INSERT INTO write_receipts VALUES(103,'272bf0a2b1b13d655db24685e4dd5f88','1 ');
INSERT INTO write_receipts VALUES(104,'919d2d1c6fae7ca701bbfe5327d59bd1','1 0 ');
INSERT INTO write_receipts VALUES(105,'54721233b8844699408d05e17f651b7f','1 0 ');
INSERT INTO write_receipts VALUES(106,'0c20976e1b2c3a680199bdb11c7427a6','1 ');
INSERT INTO write_receipts VALUES(107,'8062913205f885c1968f7f589c3ac242','1 0 ');
INSERT INTO write_receipts VALUES(108,'e2b068da9eca2f2fcb29b66bd8088780','1 0 ');
INSERT INTO write_receipts VALUES(109,'9e2275bc9135b597c3f679bacf22c0d0','1 0 ');
INSERT INTO write_receipts VALUES(110,'bb59b3c8bf052135bfee57b72f9faf8f','1 0 ');
INSERT INTO write_receipts VALUES(111,'9e3ca28402d60f36a1760ee0d875531c','1 ');
INSERT INTO write_receipts VALUES(112,'5c1cac9972104bcf83452e56e84306fd','1 ');
INSERT INTO write_receipts VALUES(113,'aa63e0df673df5ee449b4783905fa003','1 0 ');
INSERT INTO write_receipts VALUES(114,'0f9958d29f5522dc33764914f4a2a6fd','1 ');
INSERT INTO write_receipts VALUES(115,'5374ceae849332bf3c02bd5d30194952','1 ');
INSERT INTO write_receipts VALUES(116,'667ac0761d32e3beb49174a36de54685','1 0 ');
INSERT INTO write_receipts VALUES(117,'473597d2ef4b33e3989a0cf812d8b0eb','1 ');
INSERT INTO write_receipts VALUES(118,'b1d8bce680450a1ddc4a120a3ea86cb0','["72dfc66dc2d6206e3f4434329ebaa3759e6806b317ed24a1c588e8868d44d409",1799457466]');
INSERT INTO write_receipts VALUES(119,'3b04adca9e1da9932559ef7c48addd4f 0','0 ');
INSERT INTO write_receipts VALUES(120,'50b61c8e9b15599e044c452c0d8a0b27 0','1 ');
INSERT INTO write_receipts VALUES(121,'92844d1ddbc217fe83151f03514fa6df','1 0 ');
INSERT INTO write_receipts VALUES(122,'e9f82dab86ad9f88cbe2130911df2adf','1 0 ');
INSERT INTO write_receipts VALUES(123,'e9e90e8805c0c59346ab76923deadc87','1 ');
INSERT INTO write_receipts VALUES(124,'3c9a32f82c06ea59aa2a0360bb160619','1 0 ');
INSERT INTO write_receipts VALUES(125,'6d795dfe7f4fe87e43a934ac00d053c3','1 0 ');
INSERT INTO write_receipts VALUES(126,'a4299c0cd4fc01c4aa350c255d15c9ca','0 ');
INSERT INTO write_receipts VALUES(127,'8369c6977dae521c701c4f826ba650fc','1 ');
INSERT INTO write_receipts VALUES(128,'349c4f20a453422c0d50208caeaac57e','1 1 1 ');
INSERT INTO write_receipts VALUES(129,'7c1464b2f3814efed0d7286bdb7bb066','1 ');
INSERT INTO write_receipts VALUES(130,'2008b58c82fbb0e93cf0703c0d671768','1 ');
INSERT INTO write_receipts VALUES(131,'426e0a694ead43c716b231874c1d1d15','1 ');
INSERT INTO write_receipts VALUES(132,'3c2df587b13a435d4b58483d292f5315','1 ');
INSERT INTO write_receipts VALUES(133,'3147aa981e67e5bb5623a6428b9fe1e1','1 1 1 1 1 1 1 1 ');
INSERT INTO write_receipts VALUES(134,'e380065e57a909a8bf1b7604ba25bceb','1 0 0 1 ');
INSERT INTO write_receipts VALUES(135,'7852b3fc6cdb78f30574409a3f71654a','0 0 0 0 0 ');
INSERT INTO write_receipts VALUES(136,'fce55077163278209364b268cff61a4e','1 ');
INSERT INTO write_receipts VALUES(137,'c2be36c64071ec4e7cb9c0a0accb5716','1 ');
INSERT INTO write_receipts VALUES(138,'70912a61f4bb801823760966050c7658','1 ');
INSERT INTO write_receipts VALUES(139,'ebd438b96bb92d5b19ddade236a9e0e7','1 0 ');
INSERT INTO write_receipts VALUES(140,'8040f61b171492060882d91e8c1b85c4','1 0 ');
INSERT INTO write_receipts VALUES(141,'a566400cd976aa56e9a5fe85b65f67a8','1 ');
INSERT INTO write_receipts VALUES(142,'5f778c1817d84144fff5363abb9d708b','["cb8ef515d154b3d605c8271e7f2c471bc03b5ed7c287a3a37237456b6f784243",1799457466]');
INSERT INTO write_receipts VALUES(143,'4464bdce1a66f43068b7ebfe1a5326d6 0','0 ');
INSERT INTO write_receipts VALUES(144,'5ed17065c6285b8368f28bd387732ca2 0','1 ');
INSERT INTO write_receipts VALUES(145,'a07c7c62e160ce61abcaa6f169c1ea3b','1 0 ');
INSERT INTO write_receipts VALUES(146,'4fbedf282e5c80c910c368c7b54983ba','1 0 ');
INSERT INTO write_receipts VALUES(147,'2d6b9258bb28cb97e88e4f12da59c4aa','1 ');
INSERT INTO write_receipts VALUES(148,'4db3fc502bfed5b9ac24126b8775e867','1 0 ');
INSERT INTO write_receipts VALUES(149,'4c94142fc069793e8523de73f388269b','1 ');
INSERT INTO write_receipts VALUES(150,'a873b61ad6a5767bcb08d0382cbbfb9a','1 ');
INSERT INTO write_receipts VALUES(151,'7518ba9417c808c5755ed8967680ac9d','1 ');
INSERT INTO write_receipts VALUES(152,'5c07a6e58ee3c05b69a7d3524db498d2','1 ');
INSERT INTO write_receipts VALUES(153,'8c97dc308b1eb0161772648209c1601d','1 ');
INSERT INTO write_receipts VALUES(154,'8d79741ff0de2a487d40d7c8a13f1237','1 ');
INSERT INTO write_receipts VALUES(155,'b12675bf0e605d67b8e6961f1cafb216','1 ');
INSERT INTO write_receipts VALUES(156,'9889c0f44070c7679c30d968ac024381','1 ');
INSERT INTO write_receipts VALUES(157,'896f225a72283253250e4a9a4289996a','1 0 ');
INSERT INTO write_receipts VALUES(158,'54f2c8e9818f92b4d544f9679c61db6d','1 0 ');
INSERT INTO write_receipts VALUES(159,'41887f920f78dd5bef20865a2659764a','1 ');
INSERT INTO write_receipts VALUES(160,'b1ac64c8d03a67ce8ade3aba8dc3a9aa','1 0 ');
INSERT INTO write_receipts VALUES(161,'72cc80003cb0b83fced88780a05004cd','1 0 ');
CREATE TABLE update_backup (
        row INTEGER PRIMARY KEY CHECK (row = 1), release TEXT NOT NULL, at TEXT NOT NULL, archive TEXT NOT NULL);
CREATE TABLE former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL);
INSERT INTO former_nodes VALUES('node-127.77.117.5','127.77.117.5','l8VjQr4kQpKbr/vC8ha3xGRbPYf82grUvf/DZ2tKN2M=');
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

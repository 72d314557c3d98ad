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
INSERT INTO settings VALUES('admin_key_sha256','1918b900735df557b0d034c858cbc08ccc9321cad2b08e341515136da407c12d');
INSERT INTO settings VALUES('cluster_secret','dec094e08bd4ddb2bb8358795305e2fb9f9a130eb00611324fbb44cf1e2b67bc');
INSERT INTO settings VALUES('mesh_endpoint','127.77.0.1:51820');
INSERT INTO settings VALUES('common_data_begins','node-127.77.0.2');
INSERT INTO settings VALUES('certificate_signature','f94f687c316a6ac052e48f66a3d37757c57eb9fe1b3f649166a58a5f783056935dd9d541e08d0a9eb6196f4d1b7d2c5e3e798c6428b1a99e470b09b612433fb41c');
CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    );
INSERT INTO invite_tokens VALUES('f6cf9f1a0ca3b6d3fc9600dd4e175511e90d1a5134c4ca966f19c7a26ab34abf','',1798317819,1798231419,'127.78.0.1','feeadab430a1b73cad8865b10292b2f5c73f7e1a0326ab2b6f69c6b9283856bd',1798231509);
INSERT INTO invite_tokens VALUES('89c1fc58ce46a2dd582b6a95b2284da22d6ce07b2b4421e2b7391578c171c200','',1798317821,1798231421,'127.78.0.2','c4f46d51563fbd5d5f9a71d0d4a1872b66a5220373230915e910e826ce70e242',1798231511);
INSERT INTO invite_tokens VALUES('3023748a5c8625548b41eda93bb6358e3e19a8d449b27189d793e417aaee365b','',1798317824,1798231424,'127.78.0.3','c450603b70bdffd950ada72a88ed002b2a64ad567e9f6b3e9cd82ebfefa5989b',1798231514);
INSERT INTO invite_tokens VALUES('7576020e7d26e0bfa61c0706e8d9d4337433dac87ffbca0eb37c402ef9a314d8','operator',1798317827,1798231430,'127.78.0.4','43b3bede34dda7bf3b356a095574f69b6431252fe08f99d9c0e8764e8b29dd90',1798231520);
INSERT INTO invite_tokens VALUES('9146ab1124b1018b88a48efeab67388ceaf3546506ec497010c4baa60bdf94b9','operator',1798317838,NULL,NULL,NULL,NULL);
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
INSERT INTO wireguard_peers VALUES('node-127.77.0.201','127.77.0.201','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.0.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'87f0ea6099c59195d61b9e8e205fe2ba665356adb3f295b5f90d7a5dc07fa836');
INSERT INTO wireguard_peers VALUES('node-127.77.0.202','127.77.0.202','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.0.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'87f0ea6099c59195d61b9e8e205fe2ba665356adb3f295b5f90d7a5dc07fa836');
INSERT INTO wireguard_peers VALUES('node-127.77.0.203','127.77.0.203','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.0.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'87f0ea6099c59195d61b9e8e205fe2ba665356adb3f295b5f90d7a5dc07fa836');
INSERT INTO wireguard_peers VALUES('node-127.77.0.204','127.77.0.204','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.0.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'87f0ea6099c59195d61b9e8e205fe2ba665356adb3f295b5f90d7a5dc07fa836');
INSERT INTO wireguard_peers VALUES('node-127.77.0.205','127.77.0.205','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.0.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'87f0ea6099c59195d61b9e8e205fe2ba665356adb3f295b5f90d7a5dc07fa836');
INSERT INTO wireguard_peers VALUES('node-127.77.0.2','127.77.0.2','8drUzFAdf6qCJhMqC52O19g/cEX7SOs0gFCQQXoe0jU=','127.78.0.1',51820,'320fea7c9844a2cee3cea3b2089205cf50e607f7acf08805284735c932b1599a',1798231419,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-127.77.0.3','127.77.0.3','3cM60mxjB4LcPpuPvnrb4g8pNvv8YDrJYL0eKd5b8lo=','127.78.0.2',51820,'fce55d0a6c783aec91ab115b4ad9dbd6be6fa42848edc895c8a61b3b2176d387',1798231422,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-127.77.0.5','127.77.0.5','psQRVbcRoxKQL33hfv7xvzdzhC9vKNFMdcWW2qvnBDg=','127.78.0.4',51820,'7a47ee24de0702db7b3878061f4113c4f8b18e478bc8455736f04bcb059e6bbe',1798231430,1,'agent','enrolled','',NULL,NULL,0,NULL);
CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    );
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
INSERT INTO peers_revision VALUES(1,1798231436);
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
INSERT INTO custody_seen VALUES('node-127.77.0.2',1798231439,'{"keeper":"guardians","generation":5,"begun":5,"k":3,"n":7,"holders":[{"node_id":"node-127.77.0.3","wg_ip":"127.77.0.3"},{"node_id":"node-127.77.0.5","wg_ip":"127.77.0.5"},{"node_id":"node-127.77.0.201","wg_ip":"127.77.0.201"},{"node_id":"node-127.77.0.202","wg_ip":"127.77.0.202"},{"node_id":"node-127.77.0.203","wg_ip":"127.77.0.203"},{"node_id":"node-127.77.0.204","wg_ip":"127.77.0.204"},{"node_id":"node-127.77.0.205","wg_ip":"127.77.0.205"}],"state":"sweeping","why":null,"next_try_seconds":null,"stale":8}');
INSERT INTO custody_seen VALUES('node-127.77.0.3',1798231439,'{"keeper":"guardians","generation":5,"begun":5,"k":3,"n":7,"holders":[{"node_id":"node-127.77.0.2","wg_ip":"127.77.0.2"},{"node_id":"node-127.77.0.5","wg_ip":"127.77.0.5"},{"node_id":"node-127.77.0.201","wg_ip":"127.77.0.201"},{"node_id":"node-127.77.0.202","wg_ip":"127.77.0.202"},{"node_id":"node-127.77.0.203","wg_ip":"127.77.0.203"},{"node_id":"node-127.77.0.204","wg_ip":"127.77.0.204"},{"node_id":"node-127.77.0.205","wg_ip":"127.77.0.205"}],"state":"sweeping","why":null,"next_try_seconds":null,"stale":8}');
INSERT INTO custody_seen VALUES('node-127.77.0.5',1798231439,'{"keeper":"guardians","generation":3,"begun":3,"k":3,"n":7,"holders":[{"node_id":"node-127.77.0.2","wg_ip":"127.77.0.2"},{"node_id":"node-127.77.0.3","wg_ip":"127.77.0.3"},{"node_id":"node-127.77.0.201","wg_ip":"127.77.0.201"},{"node_id":"node-127.77.0.202","wg_ip":"127.77.0.202"},{"node_id":"node-127.77.0.203","wg_ip":"127.77.0.203"},{"node_id":"node-127.77.0.204","wg_ip":"127.77.0.204"},{"node_id":"node-127.77.0.205","wg_ip":"127.77.0.205"}],"state":"sweeping","why":null,"next_try_seconds":null,"stale":8}');
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL);
INSERT INTO revocations VALUES('6cb24a8c83d0c0158b19e61aba4c13859632168f5660a93a21c123efc2179f7c','node-127.77.0.4',1798231438);
CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian));
INSERT INTO revocations_told VALUES('6cb24a8c83d0c0158b19e61aba4c13859632168f5660a93a21c123efc2179f7c','node-127.77.0.2');
INSERT INTO revocations_told VALUES('6cb24a8c83d0c0158b19e61aba4c13859632168f5660a93a21c123efc2179f7c','node-127.77.0.201');
INSERT INTO revocations_told VALUES('6cb24a8c83d0c0158b19e61aba4c13859632168f5660a93a21c123efc2179f7c','node-127.77.0.202');
INSERT INTO revocations_told VALUES('6cb24a8c83d0c0158b19e61aba4c13859632168f5660a93a21c123efc2179f7c','node-127.77.0.203');
INSERT INTO revocations_told VALUES('6cb24a8c83d0c0158b19e61aba4c13859632168f5660a93a21c123efc2179f7c','node-127.77.0.204');
INSERT INTO revocations_told VALUES('6cb24a8c83d0c0158b19e61aba4c13859632168f5660a93a21c123efc2179f7c','node-127.77.0.205');
INSERT INTO revocations_told VALUES('6cb24a8c83d0c0158b19e61aba4c13859632168f5660a93a21c123efc2179f7c','node-127.77.0.3');
INSERT INTO revocations_told VALUES('6cb24a8c83d0c0158b19e61aba4c13859632168f5660a93a21c123efc2179f7c','node-127.77.0.5');
CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL);
INSERT INTO former_guardians VALUES('127.77.0.4',1798231438);
CREATE TABLE expelled (public_key TEXT PRIMARY KEY, expelled_at INTEGER NOT NULL);
INSERT INTO expelled VALUES('xABLJM4dXvcV9XFtCL8GXbc862H01wJF3qEqObnRc1w=',1798231438);
CREATE TABLE update_rollout (
        row INTEGER PRIMARY KEY CHECK (row = 1), leases INTEGER NOT NULL, paused INTEGER NOT NULL);
INSERT INTO update_rollout VALUES(1,1,1);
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
INSERT INTO owners VALUES('8drUzFAdf6qCJhMqC52O19g/cEX7SOs0gFCQQXoe0jU=','98e6f7cbc5d0d647249e0a4c392f3998c5e28f768f2ef105b019fb58d4093c22');
INSERT INTO owners VALUES('3cM60mxjB4LcPpuPvnrb4g8pNvv8YDrJYL0eKd5b8lo=','ec316680a3b4430a7f313fab4a9a6208c19e3a5ce93a17a4165d675f465f12e1');
INSERT INTO owners VALUES('xABLJM4dXvcV9XFtCL8GXbc862H01wJF3qEqObnRc1w=','6cb24a8c83d0c0158b19e61aba4c13859632168f5660a93a21c123efc2179f7c');
INSERT INTO owners VALUES('psQRVbcRoxKQL33hfv7xvzdzhC9vKNFMdcWW2qvnBDg=','f8aa08b12ab65850973e3d5f41ce6ab64761848fcd4323326d55a45a0fa12be0');
CREATE TABLE gateway_turn (
        row INTEGER PRIMARY KEY CHECK (row = 1), wg_ip TEXT NOT NULL, beat INTEGER NOT NULL);
CREATE TABLE admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL);
CREATE TABLE dismissals (
        public_key TEXT PRIMARY KEY, node_id TEXT NOT NULL, signature TEXT NOT NULL, dismissed_at INTEGER NOT NULL);
CREATE TABLE operator_keys (
        digest TEXT PRIMARY KEY, name TEXT NOT NULL UNIQUE, role TEXT NOT NULL, made_by TEXT NOT NULL, made_at INTEGER NOT NULL);
INSERT INTO operator_keys VALUES('e527b0cf0e3c41940a47ebe76bb3ef3586d786d7f80f800d9284a3427502ed63','dashboard','read','first',1798231438);
CREATE TABLE operator_wallets (address TEXT PRIMARY KEY, role TEXT NOT NULL, signature TEXT NOT NULL);
INSERT INTO operator_wallets VALUES('0x1563915e194D8CfBA1943570603F7606A3115508','operate','007fdf4cebe60f30fc146ddddeaa6e5520c72edd8c6f0782a7bec5a914b3808d6fec5f2b418d7283fdddf8b8b105b85ed45d069e7e32d70686714a5c404239ef1b');
CREATE TABLE alarm_targets (name TEXT PRIMARY KEY, form TEXT NOT NULL, url TEXT NOT NULL);
INSERT INTO alarm_targets VALUES('chat','slack','http://127.0.0.1:9/hook');
CREATE TABLE alarms_told (
        target TEXT NOT NULL, kind TEXT NOT NULL, subject TEXT NOT NULL, told_at INTEGER NOT NULL, PRIMARY KEY (target, kind, subject));
CREATE TABLE node_labels (node_id TEXT PRIMARY KEY, labels TEXT NOT NULL);
INSERT INTO node_labels VALUES('node-127.77.0.2','eu rack-1');
INSERT INTO node_labels VALUES('node-127.77.0.3','eu rack-1');
CREATE TABLE node_names (node_id TEXT PRIMARY KEY, name TEXT UNIQUE);
INSERT INTO node_names VALUES('node-127.77.0.2','alpha');
CREATE TABLE audit (
        number INTEGER PRIMARY KEY, answers INTEGER NOT NULL, at TEXT NOT NULL, who TEXT NOT NULL, origin TEXT NOT NULL,
        what TEXT NOT NULL, hash TEXT NOT NULL);
INSERT INTO audit VALUES(1,0,'2026-12-25T20:43:39Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','dd6ed9e5b6cd52b2629b21d599dde9cd3a9f8cc384f064704336936114f7b7cb');
INSERT INTO audit VALUES(2,1,'2026-12-25T20:43:39Z','','','200 OK','0651c1856a884096427c91a86fc1b1975c6c55e62428f84146a59823c15a2921');
INSERT INTO audit VALUES(3,0,'2026-12-25T20:43:39Z','invite f6cf9f1a0ca3','127.0.0.1','/v1/node/enroll node_ip="127.78.0.1"','bcc24cc49448a94b6f03ef5af2bb8f483506cd711c0021908ffa0cd9e1cb595b');
INSERT INTO audit VALUES(4,3,'2026-12-25T20:43:39Z','','','200 OK','75291a3d0955e5e67897161b1dacee5a6a95fb2ac02a1cbf522cf9cbdda0e068');
INSERT INTO audit VALUES(5,0,'2026-12-25T20:43:41Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','b5e5889f13aef1189d59190689dbeffbdaf48af7c56e8f5c1a99f7e77b3d5be9');
INSERT INTO audit VALUES(6,5,'2026-12-25T20:43:41Z','','','200 OK','6df290dd894c69852c77b89ea190fb2f6877c4765b60ce32cbf47fb819c1dbff');
INSERT INTO audit VALUES(7,0,'2026-12-25T20:43:41Z','invite 89c1fc58ce46','127.0.0.1','/v1/node/enroll node_ip="127.78.0.2"','d1775bcda8c906bd700793ab04a5ed3d51f84dcf39b7b48efe50c425c982944e');
INSERT INTO audit VALUES(8,7,'2026-12-25T20:43:41Z','','','200 OK','701743b3cbf7e97fa5577d0ea218ddf8e58d8bc4dbfbeaaa2cf554b1aa1a37b7');
INSERT INTO audit VALUES(9,0,'2026-12-25T20:43:44Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','fa3fdd75597653725f5eae852a2a8e2509c2db68c2aa526d79ba67ef3640b0aa');
INSERT INTO audit VALUES(10,9,'2026-12-25T20:43:44Z','','','200 OK','c4a6e3397b0eb66db03eb0e4d24c1a8875f3977c113af6c531fa24e9cb96a5e1');
INSERT INTO audit VALUES(11,0,'2026-12-25T20:43:44Z','invite 3023748a5c86','127.0.0.1','/v1/node/enroll node_ip="127.78.0.3"','b30735b4f7536b7e0cd34a756d476edfc9e6161878f78258698645c11e4eb54f');
INSERT INTO audit VALUES(12,11,'2026-12-25T20:43:44Z','','','200 OK','4ad2bb7e0d90686ae8ddfc0f12d63aa9600c6998a01abe35208bcfb949436093');
INSERT INTO audit VALUES(13,0,'2026-12-25T20:43:47Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','734ca1f5145e666a0bc407d98e6697e50e319a007c979ddec359177d7ab68046');
INSERT INTO audit VALUES(14,13,'2026-12-25T20:43:47Z','','','200 OK','d30bab525fa7da3b582634c6469a6ab9ae4e6c8efc71c6c1cdba91506abe33b4');
INSERT INTO audit VALUES(15,0,'2026-12-25T20:43:50Z','invite 7576020e7d26','127.0.0.1','/v1/node/enroll node_ip="127.78.0.4"','77c2d87c2f32c548b259f77e27893679af141f6106e5f83d9a320978862a2f8a');
INSERT INTO audit VALUES(16,15,'2026-12-25T20:43:50Z','','','200 OK','a054a216fc550472623d59cb85ea95566e4c373bbb6bcf48d5f3cabdfbf7fe95');
INSERT INTO audit VALUES(17,0,'2026-12-25T20:43:57Z','first','127.0.0.1','/v1/node/name node_id="node-127.77.0.2" name="alpha"','a4c5cc9e386a03a3ae9ef9095c32afa7dbfbf0c26115f363bde30ab1ba07c472');
INSERT INTO audit VALUES(18,17,'2026-12-25T20:43:57Z','','','200 OK','da0e3d99defa26e08798de0205d16e406f8303b8392066b81159c2cf5ae63a40');
INSERT INTO audit VALUES(19,0,'2026-12-25T20:43:58Z','first','127.0.0.1','/v1/node/label node_id="node-127.77.0.2" labels=["eu","rack-1"]','a183bd9d8e0df322196720deffa902d0acd206f210d92c585188ae7ae161408a');
INSERT INTO audit VALUES(20,19,'2026-12-25T20:43:58Z','','','200 OK','10204d33ecefbf73bbe3676007d3ad04ce62647f0e632e175868fc90b9334f3f');
INSERT INTO audit VALUES(21,0,'2026-12-25T20:43:58Z','first','127.0.0.1','/v1/node/label node_id="node-127.77.0.3" labels=["eu","rack-1"]','a044a6fad2edffb102901b0040db7dc0aed96d1908a45145febf143a0b7e0dbc');
INSERT INTO audit VALUES(22,21,'2026-12-25T20:43:58Z','','','200 OK','7f57b72d0e41b8335f47e27b0cd15ec0936ac335c00a0a9066a3b6d2b8153110');
INSERT INTO audit VALUES(23,0,'2026-12-25T20:43:58Z','first','127.0.0.1','/v1/operator/key name="dashboard" role="read"','b5cd7556fba7dd84e0fc28b670621909ed09dfd9286ca5077e249f4281cf3ca4');
INSERT INTO audit VALUES(24,23,'2026-12-25T20:43:58Z','','','200 OK','5ce4a46f94edde09d62825d4e705e945266c11f05a52493ada61d66c79ab4772');
INSERT INTO audit VALUES(25,0,'2026-12-25T20:43:58Z','wallet 0xEaF5e9cFD6Ecba2606Aaa541eA4c6EF423F67cB1','127.0.0.1','/v1/cluster/certificate','6c66bb10926cdc4a259d86db68337c7cf7867b57304d6637dbf324c761dd2f36');
INSERT INTO audit VALUES(26,25,'2026-12-25T20:43:58Z','','','200 OK','5faac51f598b9291135c6e5c9bbc2d119f8c632e792c1c976731a3322b582be6');
INSERT INTO audit VALUES(27,0,'2026-12-25T20:43:58Z','first','127.0.0.1','/v1/operator/wallet address="0x1563915e194D8CfBA1943570603F7606A3115508" role="operate"','17e71b75b8becefbfeed2f309226618daa2cfa291c33dbc1f119fda218f11aab');
INSERT INTO audit VALUES(28,27,'2026-12-25T20:43:58Z','','','200 OK','ee0d89a7073d483c98b7bf33c271583fa62eb2e34076b167759552f0d3da05db');
INSERT INTO audit VALUES(29,0,'2026-12-25T20:43:58Z','first','127.0.0.1','/v1/alarms/target name="chat" form="slack"','423abfb090b45d1b5d330eacd1c188f1491e31f52972b2dc7ce6e3ee8707286f');
INSERT INTO audit VALUES(30,29,'2026-12-25T20:43:58Z','','','200 OK','60900b5ff0d18ae3ad6a8fb375e924edfb82983d73d1b277516412efd7c55af2');
INSERT INTO audit VALUES(31,0,'2026-12-25T20:43:58Z','first','127.0.0.1','/v1/fleet/update order="pause"','6941fac2f9fe96c65c6d6f9dc652cb7a9dbcd830e437912c21726725411c08cb');
INSERT INTO audit VALUES(32,31,'2026-12-25T20:43:58Z','','','200 OK','fdb9d3b508b5330de02e84f59a013b2c6f986a533bb3c2c4121318f56064275b');
INSERT INTO audit VALUES(33,0,'2026-12-25T20:43:58Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.0.4"','73bf4d46426d3060d61fd627b14b140442fc8eecf6f0d8c417d9f6ae1a40d72b');
INSERT INTO audit VALUES(34,33,'2026-12-25T20:43:58Z','','','200 OK','68e4e89e3448a3ccc9216e5bb770b40c151053662670a89f453646938cb9aa8b');
INSERT INTO audit VALUES(35,0,'2026-12-25T20:43:58Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','23ee71a88ec1b0b36430a5a24afc6f93947003793b8dc9ef981c336af85d14a5');
INSERT INTO audit VALUES(36,35,'2026-12-25T20:43:58Z','','','200 OK','b8104edeedbcd1bfbff9f05334454099a164b5f878999b3d1dd65c4a2035f121');
INSERT INTO audit VALUES(37,0,'2026-12-25T20:44:14Z','first','127.0.0.1','/v1/cluster/backup before_update=false','c41214da3f765dcdf02b92df95b87b63f91569ff225a73ca71c6d8f78ad28db7');
INSERT INTO audit VALUES(38,37,'2026-12-25T20:44:14Z','','','200 OK','330592f7985138ca26007a654930241273f89d2ab1165ceb1dfb8d1644d79fa7');
CREATE TABLE update_backup (
        row INTEGER PRIMARY KEY CHECK (row = 1), release TEXT NOT NULL, at TEXT NOT NULL, archive TEXT NOT NULL);
CREATE TABLE former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL);
INSERT INTO former_nodes VALUES('node-127.77.0.4','127.77.0.4','xABLJM4dXvcV9XFtCL8GXbc862H01wJF3qEqObnRc1w=');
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

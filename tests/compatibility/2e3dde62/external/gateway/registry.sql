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
INSERT INTO settings VALUES('admin_key_sha256','2e39a1b43fd58fdaabca9f8aa1c7a8a1bb4b7acdedc00c16dd88cbe4e8b7280f');
INSERT INTO settings VALUES('cluster_secret','df953b0ec410a74761409c1b0e9572b98175495182d3fc571275f8c34b752f1c');
INSERT INTO settings VALUES('cluster_id','3b1a47af14035caa');
INSERT INTO settings VALUES('cluster_name','dev-113');
INSERT INTO settings VALUES('cluster_name_configured','dev-113');
INSERT INTO settings VALUES('mesh_endpoint','127.77.113.1:51820');
INSERT INTO settings VALUES('common_data_begins','node-127.77.113.2');
INSERT INTO settings VALUES('last_seen','{"node-127.77.113.2":1798632914,"node-127.77.113.3":1798632929,"node-127.77.113.4":1798632915}');
INSERT INTO settings VALUES('revision:00000000000000000001','{"at":"2026-12-30T12:11:22Z","statement":{"cluster":"3b1a47af14035caa","kind":"settings","sequence":1,"body":"[finalize]\nautomatic = false\n\n[label.eu.time]\nservers = []\n\n[members]\neu = [\"node-127.77.113.2\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["dd948d278463db784c26908bdac97a6248c8561f6601334d048f773a8264a01d6a06e3860e9ae829269e8b3663df653038ac8071f1a27c4e682c7528eb69d0581b"]}}');
INSERT INTO settings VALUES('statement:settings','{"body":"[finalize]\nautomatic = false\n\n[label.eu.time]\nservers = []\n\n[members]\neu = [\"node-127.77.113.2\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","cluster":"3b1a47af14035caa","kind":"settings","sequence":1,"signatures":["dd948d278463db784c26908bdac97a6248c8561f6601334d048f773a8264a01d6a06e3860e9ae829269e8b3663df653038ac8071f1a27c4e682c7528eb69d0581b"]}');
INSERT INTO settings VALUES('ever_finalized','true');
INSERT INTO settings VALUES('finalization','{"version":"0.4.0~dev","finalized":true}');
INSERT INTO settings VALUES('statement:backup-key','{"body":"cluster_id = \"3b1a47af14035caa\"\nrecipient = \"age12xuuxqd9tg2klpulk3k7z2scjue4hmf97al3t0epjuuqfhla7sxqphnyha\"\nsigner = \"0xB6cBdfAB7CA67F3380B417b2Af748e6143e752E9\"\nsealed_identity = \"04584173265239e8c3872d87c12aecb00564909d46816efba44bf6cfdcde7a7c0a8624c52e1f84d899f5c54de30eb24e84c990dbe95d4946a2d62c1d73b7a93629a0dba531427c227b9bd0f863370f39a5ec2c96f34eb7555c21e2a8d286162272db7b1b62c74f45affd74cc78a5e5f6b144811b97d4402307bb9b04f70e01d62039226681b0d8821d1632325666abac65d6045eca095e67eb442164ed69984c57\"","cluster":"3b1a47af14035caa","kind":"backup-key","sequence":1,"signatures":["32e001ec90fa94691ec43e51955316d8e4bbd33c1d6acab05dc3ad74e7bfe43c5e83bf8c8639cf4d6d63b5c55d53d13ac0da850279e0159b2e7c0bf4e49e6ac21c"]}');
INSERT INTO settings VALUES('exposed','{"node-127.77.113.5":0}');
CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    );
INSERT INTO invite_tokens VALUES('b92ac6c294a90cb3420001d4b7a3643b189a2efa6203f92dbf22b2197e101634','',1798719076,1798632676,'127.78.113.1','Col4zccKEY/F8ul3JgSQiRgZ9DfRd9gNo2rsFTg6Ww0= JVQ1ETQB  1125e1b136a7d6b55e98214f7e5002b4e99fd9956c279b0441070f7c0a6bcfe3',1798632856);
INSERT INTO invite_tokens VALUES('92b9ca630c9903e2d0903b5a8424bc513fcac8e392f50e28a6f5ff253be6ad47','',1798719077,1798632677,'127.78.113.2','xOKHt1UwsL8M0Iai9Chiu09BLkCmiHoT+QKV66N0J0A= TCBB58R2  6c351a002365c6f73a7df6fb663ba3481b1786577ed8eceaa8967f5925c8b077',1798632857);
INSERT INTO invite_tokens VALUES('b381060359dac66154c8e338374d3c1f46596794673deb7c35e5c6137ffebb57','',1798719079,1798632679,'127.78.113.3','uDVSK7GN33UHvlNmcHKe/uHURut2LnrJi4vk1Gt2eSs= D8WN0MA9  f19a4e7a0a351fc21bebf1746a814d06188cde8056bcfe1cd376b5af0b68646b',1798632859);
INSERT INTO invite_tokens VALUES('3ae8760ee1ce0d55dbcd4436b5f7eb3bc70231f1b8be74c315e2c9835664721d','',1798719080,1798632680,'127.78.113.4','4ObzRPDecIxTe9YhXkC+Freg8W2s5IYLjfHdbKmCmDI= M34CC9BR  a71e1beb07c89ce31df416c124bc46bddc5ecb40bdd35330ea5056b565756e4d',1798632860);
INSERT INTO invite_tokens VALUES('b18607a028162331c2faacbd9efacb1400fcfef79dd2447c7da5203fb13f5bfc','',1798719084,NULL,NULL,NULL,NULL);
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
INSERT INTO wireguard_peers VALUES('node-127.77.113.201','127.77.113.201','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.113.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'b5ecdf3f83f83912fc976fc7bab4590e45177aab4a35ccc97de0deeb35aa643d');
INSERT INTO wireguard_peers VALUES('node-127.77.113.202','127.77.113.202','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.113.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'b5ecdf3f83f83912fc976fc7bab4590e45177aab4a35ccc97de0deeb35aa643d');
INSERT INTO wireguard_peers VALUES('node-127.77.113.203','127.77.113.203','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.113.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'b5ecdf3f83f83912fc976fc7bab4590e45177aab4a35ccc97de0deeb35aa643d');
INSERT INTO wireguard_peers VALUES('node-127.77.113.204','127.77.113.204','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.113.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'b5ecdf3f83f83912fc976fc7bab4590e45177aab4a35ccc97de0deeb35aa643d');
INSERT INTO wireguard_peers VALUES('node-127.77.113.205','127.77.113.205','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.113.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'b5ecdf3f83f83912fc976fc7bab4590e45177aab4a35ccc97de0deeb35aa643d');
INSERT INTO wireguard_peers VALUES('node-127.77.113.2','127.77.113.2','Col4zccKEY/F8ul3JgSQiRgZ9DfRd9gNo2rsFTg6Ww0=','127.78.113.1',51820,'b89174bcd3a04a96c017f91e66b166254169dee1d5f809737aea01f835f11652',1798632676,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-127.77.113.3','127.77.113.3','xOKHt1UwsL8M0Iai9Chiu09BLkCmiHoT+QKV66N0J0A=','127.78.113.2',51820,'22a93369c1b486a676f112e7b3eb29d1539218c7efb6660358b9b684b438910e',1798632677,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-127.77.113.4','127.77.113.4','uDVSK7GN33UHvlNmcHKe/uHURut2LnrJi4vk1Gt2eSs=','127.78.113.3',51820,'2e13f0abcbba53e727353733694c0178ec0fd08d8cc3928e3dd69a08e4603823',1798632679,1,'agent','enrolled','',NULL,NULL,0,NULL);
CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    );
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
INSERT INTO peers_revision VALUES(1,1798632693);
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
INSERT INTO custody_seen VALUES('node-127.77.113.2',1798632807,'{"keeper":"guardians","generation":5,"begun":5,"k":3,"n":7,"holders":[{"node_id":"node-127.77.113.3","wg_ip":"127.77.113.3"},{"node_id":"node-127.77.113.4","wg_ip":"127.77.113.4"},{"node_id":"node-127.77.113.201","wg_ip":"127.77.113.201"},{"node_id":"node-127.77.113.202","wg_ip":"127.77.113.202"},{"node_id":"node-127.77.113.203","wg_ip":"127.77.113.203"},{"node_id":"node-127.77.113.204","wg_ip":"127.77.113.204"},{"node_id":"node-127.77.113.205","wg_ip":"127.77.113.205"}],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO custody_seen VALUES('node-127.77.113.3',1798632807,'{"keeper":"guardians","generation":5,"begun":5,"k":3,"n":7,"holders":[{"node_id":"node-127.77.113.2","wg_ip":"127.77.113.2"},{"node_id":"node-127.77.113.4","wg_ip":"127.77.113.4"},{"node_id":"node-127.77.113.201","wg_ip":"127.77.113.201"},{"node_id":"node-127.77.113.202","wg_ip":"127.77.113.202"},{"node_id":"node-127.77.113.203","wg_ip":"127.77.113.203"},{"node_id":"node-127.77.113.204","wg_ip":"127.77.113.204"},{"node_id":"node-127.77.113.205","wg_ip":"127.77.113.205"}],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO custody_seen VALUES('node-127.77.113.4',1798632807,'{"keeper":"guardians","generation":4,"begun":4,"k":3,"n":7,"holders":[{"node_id":"node-127.77.113.2","wg_ip":"127.77.113.2"},{"node_id":"node-127.77.113.3","wg_ip":"127.77.113.3"},{"node_id":"node-127.77.113.201","wg_ip":"127.77.113.201"},{"node_id":"node-127.77.113.202","wg_ip":"127.77.113.202"},{"node_id":"node-127.77.113.203","wg_ip":"127.77.113.203"},{"node_id":"node-127.77.113.204","wg_ip":"127.77.113.204"},{"node_id":"node-127.77.113.205","wg_ip":"127.77.113.205"}],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL);
INSERT INTO revocations VALUES('58c1439e2c5febc0017e7afd26b85c5139898c682fecf201ff7ea4ecbc879164','node-127.77.113.5',1798632683);
CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian));
INSERT INTO revocations_told VALUES('58c1439e2c5febc0017e7afd26b85c5139898c682fecf201ff7ea4ecbc879164','node-127.77.113.2');
INSERT INTO revocations_told VALUES('58c1439e2c5febc0017e7afd26b85c5139898c682fecf201ff7ea4ecbc879164','node-127.77.113.201');
INSERT INTO revocations_told VALUES('58c1439e2c5febc0017e7afd26b85c5139898c682fecf201ff7ea4ecbc879164','node-127.77.113.202');
INSERT INTO revocations_told VALUES('58c1439e2c5febc0017e7afd26b85c5139898c682fecf201ff7ea4ecbc879164','node-127.77.113.203');
INSERT INTO revocations_told VALUES('58c1439e2c5febc0017e7afd26b85c5139898c682fecf201ff7ea4ecbc879164','node-127.77.113.204');
INSERT INTO revocations_told VALUES('58c1439e2c5febc0017e7afd26b85c5139898c682fecf201ff7ea4ecbc879164','node-127.77.113.205');
INSERT INTO revocations_told VALUES('58c1439e2c5febc0017e7afd26b85c5139898c682fecf201ff7ea4ecbc879164','node-127.77.113.3');
INSERT INTO revocations_told VALUES('58c1439e2c5febc0017e7afd26b85c5139898c682fecf201ff7ea4ecbc879164','node-127.77.113.4');
CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL);
INSERT INTO former_guardians VALUES('127.77.113.5',1798632683);
CREATE TABLE expelled (public_key TEXT PRIMARY KEY, expelled_at INTEGER NOT NULL);
INSERT INTO expelled VALUES('4ObzRPDecIxTe9YhXkC+Freg8W2s5IYLjfHdbKmCmDI=',1798632683);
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
INSERT INTO owners VALUES('Col4zccKEY/F8ul3JgSQiRgZ9DfRd9gNo2rsFTg6Ww0=','8a17aca546057d2ea63008c46d6f494b0fec52cd6f214ee12a8435bfc4d7f41f');
INSERT INTO owners VALUES('xOKHt1UwsL8M0Iai9Chiu09BLkCmiHoT+QKV66N0J0A=','d60850c5a0324df54f9abaae910fe8bb6dea86c29bf08766117a9d3e70f8e9fc');
INSERT INTO owners VALUES('uDVSK7GN33UHvlNmcHKe/uHURut2LnrJi4vk1Gt2eSs=','f8a79c6796a007ddb30ca785e36be3ed7d2ba6661c1dba58a2c5276691a0276f');
CREATE TABLE gateway_turn (
        row INTEGER PRIMARY KEY CHECK (row = 1), wg_ip TEXT NOT NULL, beat INTEGER NOT NULL);
CREATE TABLE admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL);
CREATE TABLE dismissals (
        public_key TEXT PRIMARY KEY, node_id TEXT NOT NULL, signature TEXT NOT NULL, dismissed_at INTEGER NOT NULL);
CREATE TABLE operator_keys (
        digest TEXT PRIMARY KEY, name TEXT NOT NULL UNIQUE, role TEXT NOT NULL, made_by TEXT NOT NULL, made_at INTEGER NOT NULL);
INSERT INTO operator_keys VALUES('3dd1bc8a1d51e9544b385fa1197af53e143d67e3b66b4ee9336ca7f713d4446e','reader','read','first',1798632683);
CREATE TABLE operator_wallets (address TEXT PRIMARY KEY, role TEXT NOT NULL, signature TEXT NOT NULL);
CREATE TABLE alarm_targets (name TEXT PRIMARY KEY, form TEXT NOT NULL, url TEXT NOT NULL);
INSERT INTO alarm_targets VALUES('team','json','http://127.0.0.1:1/hook');
CREATE TABLE alarms_told (
        target TEXT NOT NULL, kind TEXT NOT NULL, subject TEXT NOT NULL, told_at INTEGER NOT NULL, PRIMARY KEY (target, kind, subject));
CREATE TABLE node_labels (node_id TEXT PRIMARY KEY, labels TEXT NOT NULL);
INSERT INTO node_labels VALUES('node-127.77.113.2','eu');
CREATE TABLE node_names (node_id TEXT PRIMARY KEY, name TEXT UNIQUE);
INSERT INTO node_names VALUES('node-127.77.113.2','berlin');
CREATE TABLE audit (
        number INTEGER PRIMARY KEY, answers INTEGER NOT NULL, at TEXT NOT NULL, who TEXT NOT NULL, origin TEXT NOT NULL,
        what TEXT NOT NULL, hash TEXT NOT NULL);
INSERT INTO audit VALUES(1,0,'2026-12-30T12:11:16Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','45c6424bec90df0a0f1bc9b19612c852172ebd7d03c68fd3b190f24e3cc0b322');
INSERT INTO audit VALUES(2,1,'2026-12-30T12:11:16Z','','','200 OK','d91264e9420d81bf6bdbdfa87d6b03dbde683823734cc3d078153d0f8954c02b');
INSERT INTO audit VALUES(3,0,'2026-12-30T12:11:16Z','invite b92ac6c294a9','127.0.0.1','/v1/node/enroll node_ip="127.78.113.1"','c67b8266c137b19cdb2f59a4c0ff55e2c576dafaf0a5c8d3aab1574538e8a398');
INSERT INTO audit VALUES(4,3,'2026-12-30T12:11:16Z','','','200 OK','b0ca9e6b7cc038d68d37a8aa681536183f62aec8459be067a161a396849903b9');
INSERT INTO audit VALUES(5,0,'2026-12-30T12:11:17Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','2a91315f06d2cdc81022e4b519754135de19731ae395bcbf2be0845fe485b0d5');
INSERT INTO audit VALUES(6,5,'2026-12-30T12:11:17Z','','','200 OK','7064353501b323a931e03eba469fb0d75edcab9409d8bd54b73ab766b3f0b278');
INSERT INTO audit VALUES(7,0,'2026-12-30T12:11:17Z','invite 92b9ca630c99','127.0.0.1','/v1/node/enroll node_ip="127.78.113.2"','3abb4a319b555cae5a1402d88ac745ff152697e53b9e0e13788dfdae85a80b73');
INSERT INTO audit VALUES(8,7,'2026-12-30T12:11:17Z','','','200 OK','fa5d9cbbf2e15285a4452e398ebb826e6ed838363f4b962733385cf72e4105e4');
INSERT INTO audit VALUES(9,0,'2026-12-30T12:11:19Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','b9795d0322cd667f9aec2bf6eb908ed2fd869f4a9cb3b67660320f16a679a2e9');
INSERT INTO audit VALUES(10,9,'2026-12-30T12:11:19Z','','','200 OK','79dbb5f8faefb70b7f4111990e633d41858001ff843886e15969da967f673ddd');
INSERT INTO audit VALUES(11,0,'2026-12-30T12:11:19Z','invite b381060359da','127.0.0.1','/v1/node/enroll node_ip="127.78.113.3"','b96763f4ed14a2f00bef7b837fa1134ebc71ef695d9be503428b7ab330188735');
INSERT INTO audit VALUES(12,11,'2026-12-30T12:11:19Z','','','200 OK','6fda0ff01b409f01b79b416af814004fa33b7f747af279acddfb964584b03614');
INSERT INTO audit VALUES(13,0,'2026-12-30T12:11:20Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','8e62fbbe79be942ea59684ac9540b46d5a81b4cf9e6b5bfa666008ffa822352d');
INSERT INTO audit VALUES(14,13,'2026-12-30T12:11:20Z','','','200 OK','af5c73f0de2a397040f4667876f8c4038f22293080d96409b979a03f1a51e99e');
INSERT INTO audit VALUES(15,0,'2026-12-30T12:11:20Z','invite 3ae8760ee1ce','127.0.0.1','/v1/node/enroll node_ip="127.78.113.4"','0573e26582662229d03ee8272f332ef5172d816d4d8ba762cfeda29542e279a9');
INSERT INTO audit VALUES(16,15,'2026-12-30T12:11:20Z','','','200 OK','534e192110d5bf6157663ae13a584bf3e94a060b14db9c2bd2c48f1793dc90e4');
INSERT INTO audit VALUES(17,0,'2026-12-30T12:11:22Z','first','127.0.0.1','/v1/node/name node_id="node-127.77.113.2" name="berlin"','32bc4e1d528b7a3f06eb8a1d0f85e16773025310ae059305d22e48169ecf76da');
INSERT INTO audit VALUES(18,17,'2026-12-30T12:11:22Z','','','200 OK','96cf11d9fdf0fb98006f9af9a4a0787a29e5d5133decd7cf5fb656359033d4c9');
INSERT INTO audit VALUES(19,0,'2026-12-30T12:11:22Z','first','127.0.0.1','/v1/node/label/change node_id="node-127.77.113.2" add=["eu"] remove=[]','d32ce13890dd3d72a125690c67a624974dd54e9139232ab6b6d3a26036a51494');
INSERT INTO audit VALUES(20,19,'2026-12-30T12:11:22Z','','','200 OK','921af3fae672486de2f4249da144407fb48a38e442c8570ccd1c000db5fc83b7');
INSERT INTO audit VALUES(21,0,'2026-12-30T12:11:22Z','first','127.0.0.1','/v1/cluster/statements/secrets','f5c3ae4fbc558670539fe534629fb22c15e84b911d4d18bd4362b1abaebdb67f');
INSERT INTO audit VALUES(22,21,'2026-12-30T12:11:22Z','','','200 OK','08925163a3414cdcc04210e327ac103f5d625d6b730e928bf12c1499e8629dd4');
INSERT INTO audit VALUES(23,0,'2026-12-30T12:11:22Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=1','33d0207577219d479c0692247dfef5f33921a119d743d130a25a9c7fbaa8c89c');
INSERT INTO audit VALUES(24,23,'2026-12-30T12:11:22Z','','','200 OK','bc7cd796aef78f539ec33711548c1862a23d09a20f5999e6d5a97ced5a6621e2');
INSERT INTO audit VALUES(25,0,'2026-12-30T12:11:23Z','first','127.0.0.1','/v1/operator/key name="reader" role="read"','3bcb808ace5d4218e354c5096deb68091f905e3a8d5facad1a70d5abae0e12c1');
INSERT INTO audit VALUES(26,25,'2026-12-30T12:11:23Z','','','200 OK','8e12834bc0bf341cb7af34907abed1652c099964913dea70a7977e6b15e381dd');
INSERT INTO audit VALUES(27,0,'2026-12-30T12:11:23Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=1','b2f88cb9fc0c586bb2e2d7e63ce4a12996c6467243b5e979dd136cf167c3a414');
INSERT INTO audit VALUES(28,27,'2026-12-30T12:11:23Z','','','200 OK','90afbef0b6a13e97afdf30d710f52d2a6c36ef6aab3bf43ffa87e002fd66de2e');
INSERT INTO audit VALUES(29,0,'2026-12-30T12:11:23Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.113.5"','0b2cef3b2764fed4046b2a0eb84d96ee80b5c21276830595c359180443a9d7fc');
INSERT INTO audit VALUES(30,29,'2026-12-30T12:11:24Z','','','200 OK','cc27b21d8e468ecec932beeb78fa755d8115f6482b61add19cbb93c316fb953d');
INSERT INTO audit VALUES(31,0,'2026-12-30T12:11:24Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','544760350216e779f382f9c0c1dbef0473bfa71c471ba9b2ad595c1a46d7142e');
INSERT INTO audit VALUES(32,31,'2026-12-30T12:11:24Z','','','200 OK','65b75ed014ed33afb9f2de82c074da86e246b038a179454e2d5d9131e50afdf7');
INSERT INTO audit VALUES(33,0,'2026-12-30T12:15:11Z','first','127.0.0.1','/v1/alarms/target name="team" form="json"','88ad3aa4caccd262cbc1bfa293869c2080545f51bdc559e03abd56bea08cb5e4');
INSERT INTO audit VALUES(34,33,'2026-12-30T12:15:11Z','','','200 OK','ef1819373f3d735cf94e0ad7207b0bbcb52e94f23e31e5d24d5c7fff14d527a6');
INSERT INTO audit VALUES(35,0,'2026-12-30T12:15:11Z','first','127.0.0.1','/v1/cluster/backup before_update=false','e506784831701f58d6e5f18c69a521d4a36c88b79b04703544cb09f788c0378f');
INSERT INTO audit VALUES(36,35,'2026-12-30T12:15:11Z','','','200 OK','c8ce319db3bef10a1e8bf724dae4cb42173c204739a6003f455beda23a3640b6');
INSERT INTO audit VALUES(37,0,'2026-12-30T12:15:11Z','first','127.0.0.1','/v1/cluster/secret service="vault-guardian"','37822e83c510d07cfdeae8c1c27b99625d7cb92b2bccbbeb862fff195693c091');
INSERT INTO audit VALUES(38,37,'2026-12-30T12:15:11Z','','','200 OK','e66a0ba458c243be2ee7cdc9d0b38a849561efefe3ddcea486422e9d06c62975');
CREATE TABLE write_receipts (
        number INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, outcome TEXT NOT NULL);
INSERT INTO write_receipts VALUES(1,'a664323c230a1830a2e17beee547e598','1 ');
INSERT INTO write_receipts VALUES(2,'8fb315d31aa0d3ce485482c7300d5bb6','1 ');
INSERT INTO write_receipts VALUES(3,'18ce8309471507e7f352bcf54cfecb35','1 ');
INSERT INTO write_receipts VALUES(4,'105dd4b68003f64fd9d86ca9e12e691c','1 ');
INSERT INTO write_receipts VALUES(5,'cabc85b6370e2efff18774ae086dc128','1 ');
INSERT INTO write_receipts VALUES(6,'dce11443480eff10fd615823e14d855e','1 ');
INSERT INTO write_receipts VALUES(7,'e46caa936a92ac14db0f019625d7dadd','1 ');
INSERT INTO write_receipts VALUES(8,'0f5a111047496375ae16ef73409071a5','1 ');
INSERT INTO write_receipts VALUES(9,'8d0cf81a1bf735191bad37b033ea47b7','1 ');
INSERT INTO write_receipts VALUES(10,'fc973f0c0a5f255779ed7561632ac871','1 ');
INSERT INTO write_receipts VALUES(11,'c329a6396d23d5ebc71286640e37845b','1 0 ');
INSERT INTO write_receipts VALUES(12,'45e0ee381474e5cc735b6b6da4e84ea4','1 ');
INSERT INTO write_receipts VALUES(13,'d74d26ce8f1d792b5d6b39f0ae751702','["82f89ca9744ea7c9dad866fe18286c6af9913daa11cde59fc7ea6361057d7e1d",1798632676]');
INSERT INTO write_receipts VALUES(14,'facf29bb00bd9a5896bd72b9baf036b8 0','0 ');
INSERT INTO write_receipts VALUES(15,'a3f5280301b99bbc7c6cb924946489f4 0','1 ');
INSERT INTO write_receipts VALUES(16,'86912894ba7f96d5b1df1aeeed014db2','1 0 ');
INSERT INTO write_receipts VALUES(17,'db2d40b7848ed2b99724d1ca6d6b9fb0','1 0 ');
INSERT INTO write_receipts VALUES(18,'b91d33478916f7db6aa6bd9ba2ea759e','1 ');
INSERT INTO write_receipts VALUES(19,'3811e6e7fa4ae2c81857e8e0f5a76f9d','1 1 0 0 ');
INSERT INTO write_receipts VALUES(20,'7dea936aca67a71b90d0326d698b3188','1 0 ');
INSERT INTO write_receipts VALUES(21,'933d21d271fe13c891cfe0576d8983c8','1 ');
INSERT INTO write_receipts VALUES(22,'f630af412a29a7ff9edc6f2fb2739331','1 ');
INSERT INTO write_receipts VALUES(23,'a2855bfa4f4b10f3c4aa075139d58b7b','1 ');
INSERT INTO write_receipts VALUES(24,'076623bfdd0958bf154a3a07c7596212','1 ');
INSERT INTO write_receipts VALUES(25,'9eb907662a8ec73bb7276958c0c66508','1 ');
INSERT INTO write_receipts VALUES(26,'ea3d3b51af2febf52e65546c3dadaea1','1 ');
INSERT INTO write_receipts VALUES(27,'1211ba835f0ebd942db9b2004eacfc26','1 ');
INSERT INTO write_receipts VALUES(28,'cedc0c95aee18be2bc0b912b8267ed16','1 ');
INSERT INTO write_receipts VALUES(29,'59193ccdc9eb9e289860e7b6acc4e153','1 1 0 0 ');
INSERT INTO write_receipts VALUES(30,'eb5a86be8ccb5ab98ba5795b3f3316ec','1 ');
INSERT INTO write_receipts VALUES(31,'c4a63c0b240ef57a0701f0fe461b9dbb','1 ');
INSERT INTO write_receipts VALUES(32,'9ca250abf615224716b29e641aef83db','1 ');
INSERT INTO write_receipts VALUES(33,'7579433c388d4463431c5a085aa8a3b8','1 0 ');
INSERT INTO write_receipts VALUES(34,'f5a8322d8ac9765e042d7896eb2dc216','1 ');
INSERT INTO write_receipts VALUES(35,'d9800d333a2869677811e371eabb64e6','["5ef9959016f17ee1c627053978da7fb9e9c7d7fa54b394fc5bb3d3a95fd6b766",1798632677]');
INSERT INTO write_receipts VALUES(36,'48e4c223e8dc9071e69e40040843e000 0','0 ');
INSERT INTO write_receipts VALUES(37,'bdfc45bc5764d68f4a03e9cd76c77b6a 0','1 ');
INSERT INTO write_receipts VALUES(38,'346f9a02216434630f8ddbef010be0ca','1 0 ');
INSERT INTO write_receipts VALUES(39,'9ce89405734ec80e6a06897be10d352b','1 0 ');
INSERT INTO write_receipts VALUES(40,'532262a476d7a8678a3eb0946adb98dd','1 ');
INSERT INTO write_receipts VALUES(41,'4b5442314840040e90c227bd35e82048','1 1 0 0 ');
INSERT INTO write_receipts VALUES(42,'6891e78f8d9f1f92a0a572890a417ca1','1 0 ');
INSERT INTO write_receipts VALUES(43,'d1dd56573a6ab126620f46f7eb901e9a','1 ');
INSERT INTO write_receipts VALUES(44,'646bc65cfb57a18932b31f777e09e1b0','1 ');
INSERT INTO write_receipts VALUES(45,'407a8ac49f590b2c144b998114c428a4','1 ');
INSERT INTO write_receipts VALUES(46,'47e2175f4e20b26186fb9d8fd3255344','1 ');
INSERT INTO write_receipts VALUES(47,'96c9578291eefd9bea79774b3f1cf817','1 ');
INSERT INTO write_receipts VALUES(48,'0f0188598e08ad58841f68c732ba8eb4','1 ');
INSERT INTO write_receipts VALUES(49,'7df11c1dfad5be78ef9c13fee3528cc9','1 ');
INSERT INTO write_receipts VALUES(50,'fb55386f471c4f3ef10979d69dc47cda','1 ');
INSERT INTO write_receipts VALUES(51,'ddfd9f851d3d6394fdf487d708d8490e','1 0 0 0 ');
INSERT INTO write_receipts VALUES(52,'84d06941912bf3bb998c122156d5bff3','1 ');
INSERT INTO write_receipts VALUES(53,'8fa8e7f0514f09b86af0a6f0c6eba770','1 ');
INSERT INTO write_receipts VALUES(54,'3655ef10da04e10e5eed3a35072b1cd1','1 ');
INSERT INTO write_receipts VALUES(55,'52d3f56d49548b969189bbc23fee1f90','1 0 ');
INSERT INTO write_receipts VALUES(56,'e45cbef6e5922a6d4a81817f204f4a91','1 ');
INSERT INTO write_receipts VALUES(57,'42b011dda0d482d915d96092eed4608a','["8c1cc96d7561d92ce89d6a6733bdbc2c9ae55d95d88b0c2b7503504e573adf4e",1798632679]');
INSERT INTO write_receipts VALUES(58,'3e1576f7d52f9924432302b0b8713204 0','0 ');
INSERT INTO write_receipts VALUES(59,'b3d886f6ebb87fd7b29281c554814608 0','1 ');
INSERT INTO write_receipts VALUES(60,'1ebdcb02011b207313b1b52ee30cf06a','1 0 ');
INSERT INTO write_receipts VALUES(61,'efc7da879d0de8dfc722bd34c0bb3200','1 0 ');
INSERT INTO write_receipts VALUES(62,'d1ae0b5a9285417a101fdc745a66ff85','1 ');
INSERT INTO write_receipts VALUES(63,'468a0c76f2eb37d3fea05d5f4cde8391','1 1 0 0 ');
INSERT INTO write_receipts VALUES(64,'d87ed175328bdb93d7a9cbdbd4ababf8','1 0 ');
INSERT INTO write_receipts VALUES(65,'5de1729dca44ca9c66ca788c3d2a6150','1 ');
INSERT INTO write_receipts VALUES(66,'6c77e9c758e7c8a6fbca1a4f095a3bba','1 ');
INSERT INTO write_receipts VALUES(67,'5de211ee24067ed97cb6b42cd91b5534','1 ');
INSERT INTO write_receipts VALUES(68,'489ef1bc5184aabdcbebeded94d8fd37','1 ');
INSERT INTO write_receipts VALUES(69,'d1a3f28e94ec60eca23ad1bed0811e4b','1 ');
INSERT INTO write_receipts VALUES(70,'4cda8ba78a47b007a36523e7d9e30c04','1 ');
INSERT INTO write_receipts VALUES(71,'61d1df3b3181e9efe9410fa6d9498b57','1 ');
INSERT INTO write_receipts VALUES(72,'45912fc82a2cb86c71c4b74940b86d38','1 ');
INSERT INTO write_receipts VALUES(73,'31bc168f12fbd7c0c9969d817e230d60','1 ');
INSERT INTO write_receipts VALUES(74,'da08ba61999952ca3cac6058dc8294b3','1 0 0 0 ');
INSERT INTO write_receipts VALUES(75,'4493a8a4c6c83209ad5f3cdd1810107d','1 ');
INSERT INTO write_receipts VALUES(76,'b408b9e340ce7a7b8437571de036b045','1 0 ');
INSERT INTO write_receipts VALUES(77,'df1d453912704ab68942008146cc6935','1 ');
INSERT INTO write_receipts VALUES(78,'838fb8f7b310495e044d28953bb9a309','1 ');
INSERT INTO write_receipts VALUES(79,'de9163c501e1a35534eed68b017bfa71','["e49f71a3d061dcbd32f10094997c7ea376e0f29b47d72e8e74d54b81c5984a66",1798632680]');
INSERT INTO write_receipts VALUES(80,'f97ef4b88650526c820472e7972a8ad6','1 ');
INSERT INTO write_receipts VALUES(81,'dbdd7ff147212327ecc95c0c65eb03ca 0','0 ');
INSERT INTO write_receipts VALUES(82,'73ae9a2e2972a096c50b82df8260d2c2 0','1 ');
INSERT INTO write_receipts VALUES(83,'dbb5ceb7984740194c482e9a2ee8c3b1','1 0 ');
INSERT INTO write_receipts VALUES(84,'b50cddce93331d33496de9fdbc91300a','1 0 ');
INSERT INTO write_receipts VALUES(85,'0838658f7767623a667f233ac81f6fb7','1 ');
INSERT INTO write_receipts VALUES(86,'448d5d2452d151f57beeeed394c9114a','1 1 0 0 ');
INSERT INTO write_receipts VALUES(87,'64d833a9e1054b1aa603cecf7840e6d2','1 0 ');
INSERT INTO write_receipts VALUES(88,'70f8546503b539f399fc8f7ebd9ba30f','1 ');
INSERT INTO write_receipts VALUES(89,'77b7cd3631a2bb9d116fbf65e2639a39','1 ');
INSERT INTO write_receipts VALUES(90,'22166d4b12338fd1fda7a6cb0e59569f','1 ');
INSERT INTO write_receipts VALUES(91,'24a69cb2dfeaaf6acffcf895f1d0b49a','1 ');
INSERT INTO write_receipts VALUES(92,'adf6c1ec01353ed095cd5600ad1c67fe','1 ');
INSERT INTO write_receipts VALUES(93,'a796ba597de8180efc66b7575561763b','1 ');
INSERT INTO write_receipts VALUES(94,'0b96246ede86fb3c33b0ab6e352cba1a','1 ');
INSERT INTO write_receipts VALUES(95,'d60fdec3fb45805769d84e6c6088be42','1 ');
INSERT INTO write_receipts VALUES(96,'0b8b0a6673d3fc24da9ac0f6d4c52c9b','1 ');
INSERT INTO write_receipts VALUES(97,'f0286e1cfb9b95683d8d85fc88a68321','1 ');
INSERT INTO write_receipts VALUES(98,'3a382acf86fc9b7da700a1b9b328c3c3','1 0 0 0 ');
INSERT INTO write_receipts VALUES(99,'3b46e5a8fa045470dd6c1931c0e1f903','1 ');
INSERT INTO write_receipts VALUES(100,'b84521156623b146da7daea344b7d7ec','1 ');
INSERT INTO write_receipts VALUES(101,'d58ad7b172603f9cfd2ce7b7d7290253','1 ');
INSERT INTO write_receipts VALUES(102,'326bb7933e42897a0fb17c29d336ef23','1 0 ');
INSERT INTO write_receipts VALUES(103,'fb2384a7c1b7fb478373369f640d640e','1 ');
INSERT INTO write_receipts VALUES(104,'5c69b0ab73b0132802790efb6604498d','1 0 ');
INSERT INTO write_receipts VALUES(105,'13755c83db17866be60952cad53e9aeb','1 ');
INSERT INTO write_receipts VALUES(106,'caf0b503a14c597230fd93d68395bc22','1 ');
INSERT INTO write_receipts VALUES(107,'0d76f25ef0514c6ee379e1d410033bf2','1 0 ');
INSERT INTO write_receipts VALUES(108,'0b3b2f7f091413112ec54311d73bd3cb','1 ');
INSERT INTO write_receipts VALUES(109,'51f165aa3697320de6b2be781da0609d','1 0 ');
INSERT INTO write_receipts VALUES(110,'dad7193546443a8820db33a2d603213a','1 0 ');
INSERT INTO write_receipts VALUES(111,'95783c64a0a7ce511a3394504603ae95','1 0 ');
INSERT INTO write_receipts VALUES(112,'0c283726772fb94ac9fd8936b27826de','1 0 ');
INSERT INTO write_receipts VALUES(113,'e95eea1cb0463ec65e200bfe6cba5e97','1 ');
INSERT INTO write_receipts VALUES(114,'9b9a4030994e52bda1d7905a778b86aa','1 ');
INSERT INTO write_receipts VALUES(115,'be066e639863760628c1b79229065d8b','1 0 ');
INSERT INTO write_receipts VALUES(116,'2a4a26a2fb052a73f67680f3ec54f351','1 ');
INSERT INTO write_receipts VALUES(117,'e9cb0d56335baeec9f561172cf349a9b','1 ');
INSERT INTO write_receipts VALUES(118,'c49ebd8671995a055045a1aef9450fe3','1 0 ');
INSERT INTO write_receipts VALUES(119,'d7d0debe1d84a00d83ee6682e43a0db1','1 ');
INSERT INTO write_receipts VALUES(120,'9b2770439575af7364946b9fa3d17497','["c6c87f3aefbd24f7b87eb9bffa0816ca873dc9b2f5aea441aed0ba9bde1564bf",1798632683]');
INSERT INTO write_receipts VALUES(121,'d7500df79fe8c406aaeecec2b3e14b6d 0','0 ');
INSERT INTO write_receipts VALUES(122,'b5172b519566685e16303464822c45fb 0','1 ');
INSERT INTO write_receipts VALUES(123,'4fbf809ac906d1f7abe1c34c31a405be','1 ');
INSERT INTO write_receipts VALUES(124,'ce7637ba300124415e12a0d11e00daeb','1 0 ');
INSERT INTO write_receipts VALUES(125,'442aa09dae5ec758a9331132238b748d','1 ');
INSERT INTO write_receipts VALUES(126,'a604588d9d5439caec19e8f2eb76cf6d','1 0 ');
INSERT INTO write_receipts VALUES(127,'71bb69b56bc57f0e536c17a0be4d6436','1 ');
INSERT INTO write_receipts VALUES(128,'12b3a9f9b51d2e1f1cf0b04ae6f1c0f3','1 ');
INSERT INTO write_receipts VALUES(129,'b40e648237aa13bc32b639045d94101d','1 0 ');
INSERT INTO write_receipts VALUES(130,'877067d388fb039508fbb496f814f621','1 0 ');
INSERT INTO write_receipts VALUES(131,'736117f41b1b0749a3541a77bf95fb9a','0 ');
INSERT INTO write_receipts VALUES(132,'ea89fd4e255c91e2b2b2a88d6ecce71a','1 ');
INSERT INTO write_receipts VALUES(133,'f2bf9f848849a0c1363fce81c0752de5','1 1 1 ');
INSERT INTO write_receipts VALUES(134,'cb78a2c6e865e5a87c58b80b96d9f910','1 ');
INSERT INTO write_receipts VALUES(135,'48ce620962a4e857aa6221d127a19cd2','1 1 1 1 1 1 1 1 ');
INSERT INTO write_receipts VALUES(136,'79d9bbfc5a11afa4ee0fd796c7a4c8e9','1 0 1 ');
INSERT INTO write_receipts VALUES(137,'85a49eb8cd2705459e2494079b562f71','0 0 0 0 ');
INSERT INTO write_receipts VALUES(138,'728998cf23da03ded453f089b719e3d1','1 ');
INSERT INTO write_receipts VALUES(139,'46587c7aab199c36ca3675489a8816b1','1 ');
INSERT INTO write_receipts VALUES(140,'68e20e58b1b09993a79a0b0d13c54028','1 ');
INSERT INTO write_receipts VALUES(141,'95c9375c0310be1884b85e4e5052d68a','1 0 ');
INSERT INTO write_receipts VALUES(142,'cdb1c8950636e51aef0eab6aa5f3ca27','1 0 ');
INSERT INTO write_receipts VALUES(143,'b407eea11b824c886c42169d6aeb1536','1 ');
INSERT INTO write_receipts VALUES(144,'8900038a3bbf753aaa3433c318c7928e','["ed9ab0a67508ce8f8dbac482b62ba12008fcb16bf1709e0c966f3a9e5ae1968d",1798632684]');
INSERT INTO write_receipts VALUES(145,'feb8ffa775faaae4f5e5da042b6d32bb 0','0 ');
INSERT INTO write_receipts VALUES(146,'51af4dc7686a26387bfd0ded5f5b6cbd 0','1 ');
INSERT INTO write_receipts VALUES(147,'fa44fbd780fcc266de91e22a1e467a8d','1 0 ');
INSERT INTO write_receipts VALUES(148,'4cb81d4891e3d4347b67fe754d6f1bed','1 ');
INSERT INTO write_receipts VALUES(149,'9b452d45dd36381e97d3fa53367df3e1','1 ');
INSERT INTO write_receipts VALUES(150,'4827b0bf61139df4677401fb8e34851d','1 ');
INSERT INTO write_receipts VALUES(151,'890cac77966ec8d71662571071610096','1 ');
INSERT INTO write_receipts VALUES(152,'7087ec4e84f0533663df93c47f77152f','1 ');
INSERT INTO write_receipts VALUES(153,'28e9e4cf4c6a120f13cef90c80d02cbd','1 ');
INSERT INTO write_receipts VALUES(154,'827b117fceda66d462f2df5e2bf0c30e','1 ');
INSERT INTO write_receipts VALUES(155,'affe7986b0fbd73ea1631d157581af80','1 ');
INSERT INTO write_receipts VALUES(156,'9a9209a66d51bd2c2848d05eaf4322d4','1 ');
INSERT INTO write_receipts VALUES(157,'c442656696ed99c16d6a986f3dc964ae','1 ');
INSERT INTO write_receipts VALUES(158,'866ced9d1bd0380fb50b3de5b515c132','1 ');
INSERT INTO write_receipts VALUES(159,'50b5a99b41c6892521bf217bbe636345','1 ');
INSERT INTO write_receipts VALUES(160,'e0849ba2fe8286711751863435985e40','1 ');
INSERT INTO write_receipts VALUES(161,'af7e81e6d32cbc28b7e3934eda591d44','1 0 ');
INSERT INTO write_receipts VALUES(162,'69c950bd34a324635b64717f1fc78efc','1 ');
INSERT INTO write_receipts VALUES(163,'cc80f00039bb2e369fa6a92eadb94531','1 0 ');
INSERT INTO write_receipts VALUES(164,'5dbd32667c233b9d4b6d717c698d4641','1 0 ');
INSERT INTO write_receipts VALUES(165,'86928f512600336e02c8d1a64f0f1e50','1 0 ');
INSERT INTO write_receipts VALUES(166,'193915b953702997cf239dbbae13856f','1 0 ');
INSERT INTO write_receipts VALUES(167,'7a4d5c151cb558c28d0b606c846519c9','1 0 ');
INSERT INTO write_receipts VALUES(168,'b807b048e0a7a0d6905864fc4930c5e0','1 ');
CREATE TABLE update_backup (
        row INTEGER PRIMARY KEY CHECK (row = 1), release TEXT NOT NULL, at TEXT NOT NULL, archive TEXT NOT NULL);
CREATE TABLE former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL);
INSERT INTO former_nodes VALUES('node-127.77.113.5','127.77.113.5','4ObzRPDecIxTe9YhXkC+Freg8W2s5IYLjfHdbKmCmDI=');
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

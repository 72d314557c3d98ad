BEGIN TRANSACTION;
CREATE TABLE admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL);
CREATE TABLE alarm_targets (name TEXT PRIMARY KEY, form TEXT NOT NULL, url TEXT NOT NULL);
INSERT INTO "alarm_targets" VALUES('team','json','http://127.0.0.1:1/hook');
CREATE TABLE alarms_told (
        target TEXT NOT NULL, kind TEXT NOT NULL, subject TEXT NOT NULL, told_at INTEGER NOT NULL, PRIMARY KEY (target, kind, subject));
CREATE TABLE audit (
        number INTEGER PRIMARY KEY, answers INTEGER NOT NULL, at TEXT NOT NULL, who TEXT NOT NULL, origin TEXT NOT NULL,
        what TEXT NOT NULL, hash TEXT NOT NULL);
INSERT INTO "audit" VALUES(1,0,'2026-12-28T23:43:04Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','bbe6fffd91106dc7c3b698fc0fd5e4337c6bc040aea403beab0528530633a638');
INSERT INTO "audit" VALUES(2,1,'2026-12-28T23:43:04Z','','','200 OK','f72a19dfaced9813344f847f2e05b4d2ed6b40e8c4134a956bacfb5c116b6082');
INSERT INTO "audit" VALUES(3,0,'2026-12-28T23:43:04Z','invite 974c506901e0','127.0.0.1','/v1/node/enroll node_ip="127.78.111.1"','0defe8e49f9395436560e8ef2a87d309532f1448c2463bb1f89ed77bbb958315');
INSERT INTO "audit" VALUES(4,3,'2026-12-28T23:43:04Z','','','200 OK','0a678830bc9a300cbabcaaf74f6c13a620890f95b05dfe7046c1bbf051e59981');
INSERT INTO "audit" VALUES(5,0,'2026-12-28T23:43:06Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','d0475aa07745dcdef68d60cb93054e2fe5e2e88542deed76cf6a689dedc3cd4e');
INSERT INTO "audit" VALUES(6,5,'2026-12-28T23:43:07Z','','','200 OK','0aaa89499d9ffbe48b4f2bee96c6cea42d61d063371847e9c727a5bb3bea38ea');
INSERT INTO "audit" VALUES(7,0,'2026-12-28T23:43:07Z','invite 5ba40ca369a6','127.0.0.1','/v1/node/enroll node_ip="127.78.111.2"','0db9ea83ea3e61065dac0802b945b260915cb69d4feb56bf52a962ddc18c5608');
INSERT INTO "audit" VALUES(8,7,'2026-12-28T23:43:07Z','','','200 OK','a29bd31d17d5437dccf6e3e204fafcdbef7190e2300b2ae2d4bae3ea4b8d4d7f');
INSERT INTO "audit" VALUES(9,0,'2026-12-28T23:43:09Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','33315d3345e90e0af82b0bb0955b326ba42b41311c4ba92f6361fc7012fe1f77');
INSERT INTO "audit" VALUES(10,9,'2026-12-28T23:43:09Z','','','200 OK','af893a739c5ce65bfd385c28b82c1ee855dab6c34c713aa7f92fed2135474464');
INSERT INTO "audit" VALUES(11,0,'2026-12-28T23:43:10Z','invite b7fe16176b73','127.0.0.1','/v1/node/enroll node_ip="127.78.111.3"','9bc25a4b0f8d81e9bc8b7d6dce2a98833d4a9c2157610b767d69f5f4a5f4a72e');
INSERT INTO "audit" VALUES(12,11,'2026-12-28T23:43:10Z','','','200 OK','32d230e21f8dc01ed9550991d3d6f8ae68a8a68244b1cd9e3b78f80eee133c6e');
INSERT INTO "audit" VALUES(13,0,'2026-12-28T23:43:12Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','8991153046e676b08e2f278458e58275ce28cc51a9d7676537cf2db3904e8b04');
INSERT INTO "audit" VALUES(14,13,'2026-12-28T23:43:12Z','','','200 OK','fade3a2a0ab72b1c82cc80a621c6d57c2b4e44a6ffb31df92afd737e0726cd92');
INSERT INTO "audit" VALUES(15,0,'2026-12-28T23:43:12Z','invite 09c2b6d8ea60','127.0.0.1','/v1/node/enroll node_ip="127.78.111.4"','93df95ac5b3dd49a87e20d0497f16b081b317ce17eb92986939f1ce14008873e');
INSERT INTO "audit" VALUES(16,15,'2026-12-28T23:43:12Z','','','200 OK','0437f57cbee9134f49cbd65bdc128365d7f62095a97d57929e814d7617fe2b8e');
INSERT INTO "audit" VALUES(17,0,'2026-12-28T23:43:14Z','first','127.0.0.1','/v1/node/name node_id="node-127.77.111.2" name="berlin"','86982f8b87c000f01bd9635fb5d6d82a0fdd03400ea51d244defc4f5b5ead9ef');
INSERT INTO "audit" VALUES(18,17,'2026-12-28T23:43:14Z','','','200 OK','648f4918614a28ab51895daaf8b0d600162fed98471623186ed076a416b33d87');
INSERT INTO "audit" VALUES(19,0,'2026-12-28T23:43:14Z','first','127.0.0.1','/v1/node/label/change node_id="node-127.77.111.2" add=["eu"] remove=[]','fc6b133b5843fd175a53e94fcb0f47b6a7ea5710f29ce110a7efbdf4954b0c8e');
INSERT INTO "audit" VALUES(20,19,'2026-12-28T23:43:14Z','','','200 OK','d776e3d4340760e20752fb2a60a57942d83744499e6167f64c2c27b4170f758f');
INSERT INTO "audit" VALUES(21,0,'2026-12-28T23:43:14Z','first','127.0.0.1','/v1/cluster/statements/secrets','7433efb375e9b73d7a362d70cd55927846e7870f03fdd5e7bc49d476431b368f');
INSERT INTO "audit" VALUES(22,21,'2026-12-28T23:43:14Z','','','200 OK','9fa629ff22197223d656e40bee57ed550f1473747fddff92a0136c4ad949c5c2');
INSERT INTO "audit" VALUES(23,0,'2026-12-28T23:43:14Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=1','bb11b6778556f1e49f727d56811b60cc2bb26be1f77f6195e92b2acfe5e16c05');
INSERT INTO "audit" VALUES(24,23,'2026-12-28T23:43:15Z','','','200 OK','536bf93c1f41f20cd22808764f1137140b49f3f967d40c8b8fc46269b13bb1fe');
INSERT INTO "audit" VALUES(25,0,'2026-12-28T23:43:15Z','first','127.0.0.1','/v1/operator/key name="reader" role="read"','02699f88f7f65e2c06280439185e373cfbc9d27f0882925a24ede0a65ab64da2');
INSERT INTO "audit" VALUES(26,25,'2026-12-28T23:43:15Z','','','200 OK','118a95d47c3ffb27c0df6d880dc385071925f72e518caad640ac9cdef4c62d57');
INSERT INTO "audit" VALUES(27,0,'2026-12-28T23:43:15Z','first','127.0.0.1','/v1/alarms/target name="team" form="json"','225b5347a5e64f0f105486f1e32c6e73ad9e34f81eb5b96738bc83b48de1cbb0');
INSERT INTO "audit" VALUES(28,27,'2026-12-28T23:43:15Z','','','200 OK','d5dd8750ffa1917fe8df3b0d57fb97e1707f95ce99ead46bfa2125666df26f85');
INSERT INTO "audit" VALUES(29,0,'2026-12-28T23:43:15Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=1','075072ddb7b25de66139b18221f160b9c6335fc01bd7f09f6f10fb3e617f083a');
INSERT INTO "audit" VALUES(30,29,'2026-12-28T23:43:15Z','','','200 OK','645787d4d89c4ff5d6acc6478cb3383613d8e0e8403286577e47127c85adb8ab');
INSERT INTO "audit" VALUES(31,0,'2026-12-28T23:43:15Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.111.5"','14498fd03fe14012369d3d026a97b3288389ddf3a584dc39e5ddfa6a64699c74');
INSERT INTO "audit" VALUES(32,31,'2026-12-28T23:43:15Z','','','200 OK','8fe2295aee395c9a770cf827e6e1830c3f11ec099868dd609d059b496992eaa8');
INSERT INTO "audit" VALUES(33,0,'2026-12-28T23:43:15Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','07e93dc07ba63b6414d86295bb33ec75e351aeb825b789953fd96c295bb0d1c5');
INSERT INTO "audit" VALUES(34,33,'2026-12-28T23:43:15Z','','','200 OK','1be8cb2313d1f93a78652c3ee0ee1ec7231f13e48901b330d8077ef82c118b15');
INSERT INTO "audit" VALUES(35,0,'2026-12-28T23:43:45Z','first','127.0.0.1','/v1/cluster/secret service="vault-guardian"','6cfc45b3e4fa0005ca7a06cedbfba66dc90cf0fd0051302127f841fa2b1fbd98');
INSERT INTO "audit" VALUES(36,35,'2026-12-28T23:43:45Z','','','200 OK','1d21ecea38a2ea7868b30d54186662bf825990802a7d421924a35d7832a9a5c6');
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
INSERT INTO "custody_seen" VALUES('node-127.77.111.2',1798501396,'{"keeper":"guardians","generation":5,"begun":5,"k":3,"n":7,"holders":[{"node_id":"node-127.77.111.3","wg_ip":"127.77.111.3"},{"node_id":"node-127.77.111.4","wg_ip":"127.77.111.4"},{"node_id":"node-127.77.111.201","wg_ip":"127.77.111.201"},{"node_id":"node-127.77.111.202","wg_ip":"127.77.111.202"},{"node_id":"node-127.77.111.203","wg_ip":"127.77.111.203"},{"node_id":"node-127.77.111.204","wg_ip":"127.77.111.204"},{"node_id":"node-127.77.111.205","wg_ip":"127.77.111.205"}],"state":"sweeping","why":null,"next_try_seconds":null,"stale":8}');
INSERT INTO "custody_seen" VALUES('node-127.77.111.3',1798501396,'{"keeper":"guardians","generation":5,"begun":5,"k":3,"n":7,"holders":[{"node_id":"node-127.77.111.2","wg_ip":"127.77.111.2"},{"node_id":"node-127.77.111.4","wg_ip":"127.77.111.4"},{"node_id":"node-127.77.111.201","wg_ip":"127.77.111.201"},{"node_id":"node-127.77.111.202","wg_ip":"127.77.111.202"},{"node_id":"node-127.77.111.203","wg_ip":"127.77.111.203"},{"node_id":"node-127.77.111.204","wg_ip":"127.77.111.204"},{"node_id":"node-127.77.111.205","wg_ip":"127.77.111.205"}],"state":"sweeping","why":null,"next_try_seconds":null,"stale":8}');
INSERT INTO "custody_seen" VALUES('node-127.77.111.4',1798501396,'{"keeper":"guardians","generation":4,"begun":4,"k":3,"n":7,"holders":[{"node_id":"node-127.77.111.2","wg_ip":"127.77.111.2"},{"node_id":"node-127.77.111.3","wg_ip":"127.77.111.3"},{"node_id":"node-127.77.111.201","wg_ip":"127.77.111.201"},{"node_id":"node-127.77.111.202","wg_ip":"127.77.111.202"},{"node_id":"node-127.77.111.203","wg_ip":"127.77.111.203"},{"node_id":"node-127.77.111.204","wg_ip":"127.77.111.204"},{"node_id":"node-127.77.111.205","wg_ip":"127.77.111.205"}],"state":"sweeping","why":null,"next_try_seconds":null,"stale":8}');
CREATE TABLE dismissals (
        public_key TEXT PRIMARY KEY, node_id TEXT NOT NULL, signature TEXT NOT NULL, dismissed_at INTEGER NOT NULL);
CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    );
CREATE TABLE expelled (public_key TEXT PRIMARY KEY, expelled_at INTEGER NOT NULL);
INSERT INTO "expelled" VALUES('8nm/fiy+61cYptk6xGxh639Koro9L9kiXVVmG63idhU=',1798501395);
CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL);
INSERT INTO "former_guardians" VALUES('127.77.111.5',1798501395);
CREATE TABLE former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL);
INSERT INTO "former_nodes" VALUES('node-127.77.111.5','127.77.111.5','8nm/fiy+61cYptk6xGxh639Koro9L9kiXVVmG63idhU=');
CREATE TABLE gateway_turn (
        row INTEGER PRIMARY KEY CHECK (row = 1), wg_ip TEXT NOT NULL, beat INTEGER NOT NULL);
CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    );
INSERT INTO "invite_tokens" VALUES('974c506901e0438e7242ae7042b569444f82587bf3b0f5fdd8494cee21b671f0','',1798587784,1798501384,'127.78.111.1','b4abb6db7da84cc39b29a222a9e0c84f5790a09754cf6fd05eb3bd7bfffe7134',1798501474);
INSERT INTO "invite_tokens" VALUES('5ba40ca369a67381028fe534e4c3cf960d97f6f54432241487047b4f5d288240','',1798587786,1798501387,'127.78.111.2','295f3101301a9ec1684df1170d3bd8afa0aa2eabd2eeb9a04e98dbb3c4a4d10f',1798501477);
INSERT INTO "invite_tokens" VALUES('b7fe16176b733a60207e5cc0bc98fc4b8484100712fe37c5af1cdcde6649eef5','',1798587789,1798501390,'127.78.111.3','93df0d7bb86971df0610181e0c512bd80e8a7ee1a1f9c8389cd8b4f64322919d',1798501480);
INSERT INTO "invite_tokens" VALUES('09c2b6d8ea603725ae74bf43c9c695dfb787c186bd156a1eff4451d87aed592e','',1798587792,1798501392,'127.78.111.4','461b3796568adce9ea41e34d7c5e917278f1e2516a17748e1c86e21f6526007b',1798501482);
INSERT INTO "invite_tokens" VALUES('ee2d1053ed277acfb93fdbee2e7901603e4e3a186abb41c75fc01751158d382b','',1798587795,NULL,NULL,NULL,NULL);
CREATE TABLE node_labels (node_id TEXT PRIMARY KEY, labels TEXT NOT NULL);
INSERT INTO "node_labels" VALUES('node-127.77.111.2','eu');
CREATE TABLE node_names (node_id TEXT PRIMARY KEY, name TEXT UNIQUE);
INSERT INTO "node_names" VALUES('node-127.77.111.2','berlin');
CREATE TABLE operator_keys (
        digest TEXT PRIMARY KEY, name TEXT NOT NULL UNIQUE, role TEXT NOT NULL, made_by TEXT NOT NULL, made_at INTEGER NOT NULL);
INSERT INTO "operator_keys" VALUES('1db7e9fdf9a5924a8f1a0cda6d5561a38358ab82327719725683d13bdee2451b','reader','read','first',1798501395);
CREATE TABLE operator_wallets (address TEXT PRIMARY KEY, role TEXT NOT NULL, signature TEXT NOT NULL);
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
CREATE TABLE owners (public_key TEXT PRIMARY KEY, owner TEXT NOT NULL UNIQUE);
INSERT INTO "owners" VALUES('dkpl1KfcfANta6LfP2DsDstNHhrghUST43YXqrF5sEU=','8b395d5a09aa1501fa6f53e17f65fd3cd7622ba3336984ea7c41cce80b1c1e4a');
INSERT INTO "owners" VALUES('yp+IdNpCz+dl5s9Oh7FAv4OVqsC44HS8MtimxJpxRHA=','6aa2dddc75a48744629b0193a12f81c15de605f7125b680b04c97529e9151015');
INSERT INTO "owners" VALUES('ZVafw8lz3xpKfn6VsKQ/tkk4xQyIvquvISEj6mLUs0s=','8994a6abc9d73c6c11c639344ec550c8bfa881abf0f9934d0dcf70a83587e984');
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
INSERT INTO "peers_revision" VALUES(1,1798501402);
CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL);
INSERT INTO "revocations" VALUES('6b4d51dc6ec89c07bf0914c953ad9cfb5c979c127a031aff1b54549546447739','node-127.77.111.5',1798501395);
CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian));
INSERT INTO "revocations_told" VALUES('6b4d51dc6ec89c07bf0914c953ad9cfb5c979c127a031aff1b54549546447739','node-127.77.111.2');
INSERT INTO "revocations_told" VALUES('6b4d51dc6ec89c07bf0914c953ad9cfb5c979c127a031aff1b54549546447739','node-127.77.111.201');
INSERT INTO "revocations_told" VALUES('6b4d51dc6ec89c07bf0914c953ad9cfb5c979c127a031aff1b54549546447739','node-127.77.111.202');
INSERT INTO "revocations_told" VALUES('6b4d51dc6ec89c07bf0914c953ad9cfb5c979c127a031aff1b54549546447739','node-127.77.111.203');
INSERT INTO "revocations_told" VALUES('6b4d51dc6ec89c07bf0914c953ad9cfb5c979c127a031aff1b54549546447739','node-127.77.111.204');
INSERT INTO "revocations_told" VALUES('6b4d51dc6ec89c07bf0914c953ad9cfb5c979c127a031aff1b54549546447739','node-127.77.111.205');
INSERT INTO "revocations_told" VALUES('6b4d51dc6ec89c07bf0914c953ad9cfb5c979c127a031aff1b54549546447739','node-127.77.111.3');
INSERT INTO "revocations_told" VALUES('6b4d51dc6ec89c07bf0914c953ad9cfb5c979c127a031aff1b54549546447739','node-127.77.111.4');
CREATE TABLE schema_version (version INTEGER PRIMARY KEY);
INSERT INTO "schema_version" VALUES(1);
INSERT INTO "schema_version" VALUES(2);
INSERT INTO "schema_version" VALUES(3);
INSERT INTO "schema_version" VALUES(4);
INSERT INTO "schema_version" VALUES(5);
INSERT INTO "schema_version" VALUES(6);
CREATE TABLE settings (name TEXT PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO "settings" VALUES('admin_key_sha256','01c610a50ea83876d18aecea43e6d5711468ca3c80ac9ddc7a82ba74a6cf8763');
INSERT INTO "settings" VALUES('cluster_secret','b5a83a1a92ee46a36375c9765cb34c1e8d3ad4cb69c547a7600c78dacc0354f9');
INSERT INTO "settings" VALUES('cluster_id','e0c2d9d47811729c');
INSERT INTO "settings" VALUES('cluster_name','dev-111');
INSERT INTO "settings" VALUES('cluster_name_configured','dev-111');
INSERT INTO "settings" VALUES('mesh_endpoint','127.77.111.1:51820');
INSERT INTO "settings" VALUES('common_data_begins','node-127.77.111.2');
INSERT INTO "settings" VALUES('last_seen','{"node-127.77.111.2":1798501384}');
INSERT INTO "settings" VALUES('revision:00000000000000000001','{"at":"2026-12-28T23:43:14Z","statement":{"cluster":"e0c2d9d47811729c","kind":"settings","sequence":1,"body":"[finalize]\nautomatic = false\n\n[label.eu.time]\nservers = []\n\n[members]\neu = [\"node-127.77.111.2\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["b34ce450211579332cc0c78f1a9890be8f5b60720bfa04030b38f8618417670f2be31c62fe4fac833a71a08502c4c37ff6bf7455ea38db11baccbe691aefb37a1c"]}}');
INSERT INTO "settings" VALUES('statement:settings','{"body":"[finalize]\nautomatic = false\n\n[label.eu.time]\nservers = []\n\n[members]\neu = [\"node-127.77.111.2\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","cluster":"e0c2d9d47811729c","kind":"settings","sequence":1,"signatures":["b34ce450211579332cc0c78f1a9890be8f5b60720bfa04030b38f8618417670f2be31c62fe4fac833a71a08502c4c37ff6bf7455ea38db11baccbe691aefb37a1c"]}');
INSERT INTO "settings" VALUES('ever_finalized','true');
INSERT INTO "settings" VALUES('finalization','{"version":"0.1.0~dev","finalized":true}');
INSERT INTO "settings" VALUES('statement:backup-key','{"body":"cluster_id = \"e0c2d9d47811729c\"\nrecipient = \"age1cw7ds8ydflut7pv759w7u595h9h6j0c4qxk45069hrzw8tg3dd5s5lwrnd\"\nsigner = \"0x215b800C210F15DBb6410F6027ea1b4709b904c6\"\nsealed_identity = \"048117d0faa69399447feb68b0ec59196cf622f53fb5516a84b7ce9e5a0e194a111f3a3021e4156db45fc668fe8cde0c5c0af00a144ef3fd9227dff4b6e772f349e03d059234ac31aa25c4af41c208f33af42c9e710cf1ac2fe27827456f74aa9146d11bec10f0c14ee6884f672ee63f9419e9d51fcfc1df0edf49cd760cf414058a169fbf78ea0a79b2cc3f5aaae0fda99ac34acfb31ab1115de455d304aaf380\"","cluster":"e0c2d9d47811729c","kind":"backup-key","sequence":1,"signatures":["d4b83f12b0a20596a74b429d5064d8eb9fbe3bbcd6c8d4911a5987e8c0f1bbe6517f388610fbb5023853e57fe55d2c458ed290f08a001bcb3b7015a7459c930b1c"]}');
INSERT INTO "settings" VALUES('exposed','{"node-127.77.111.5":0}');
CREATE TABLE update_backup (
        row INTEGER PRIMARY KEY CHECK (row = 1), release TEXT NOT NULL, at TEXT NOT NULL, archive TEXT NOT NULL);
CREATE TABLE update_heard (
        node_id TEXT PRIMARY KEY, release TEXT NOT NULL, heard_at INTEGER NOT NULL);
CREATE TABLE update_leases (
        node_id TEXT PRIMARY KEY,
        release TEXT NOT NULL,
        version TEXT NOT NULL,
        taken_at INTEGER NOT NULL,
        ended_at INTEGER,
        outcome TEXT
    );
CREATE TABLE update_rollout (
        row INTEGER PRIMARY KEY CHECK (row = 1), leases INTEGER NOT NULL, paused INTEGER NOT NULL);
INSERT INTO "update_rollout" VALUES(1,0,0);
CREATE TABLE update_stops (
        release TEXT PRIMARY KEY,
        version TEXT NOT NULL,
        stopped_at INTEGER NOT NULL,
        why TEXT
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
INSERT INTO "wireguard_peers" VALUES('node-127.77.111.201','127.77.111.201','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.111.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'f7c023fcb9c42d59b279ab4c01383542a1a4718b4026d65db87b7e4ea7268cd0');
INSERT INTO "wireguard_peers" VALUES('node-127.77.111.202','127.77.111.202','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.111.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'f7c023fcb9c42d59b279ab4c01383542a1a4718b4026d65db87b7e4ea7268cd0');
INSERT INTO "wireguard_peers" VALUES('node-127.77.111.203','127.77.111.203','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.111.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'f7c023fcb9c42d59b279ab4c01383542a1a4718b4026d65db87b7e4ea7268cd0');
INSERT INTO "wireguard_peers" VALUES('node-127.77.111.204','127.77.111.204','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.111.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'f7c023fcb9c42d59b279ab4c01383542a1a4718b4026d65db87b7e4ea7268cd0');
INSERT INTO "wireguard_peers" VALUES('node-127.77.111.205','127.77.111.205','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.111.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'f7c023fcb9c42d59b279ab4c01383542a1a4718b4026d65db87b7e4ea7268cd0');
INSERT INTO "wireguard_peers" VALUES('node-127.77.111.2','127.77.111.2','dkpl1KfcfANta6LfP2DsDstNHhrghUST43YXqrF5sEU=','127.78.111.1',51820,'14153e5b1bc984103ba02a21de3a4ee9eb4eb32be5dee8f2a8ddf75fc358100d',1798501384,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO "wireguard_peers" VALUES('node-127.77.111.3','127.77.111.3','yp+IdNpCz+dl5s9Oh7FAv4OVqsC44HS8MtimxJpxRHA=','127.78.111.2',51820,'e32a49edf9a80429e9571cb6c4a91e2ee37bd89aa35842ac243607c16b59a329',1798501387,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO "wireguard_peers" VALUES('node-127.77.111.4','127.77.111.4','ZVafw8lz3xpKfn6VsKQ/tkk4xQyIvquvISEj6mLUs0s=','127.78.111.3',51820,'e1f78e225f5da09031bc6c12e1238808eee477513f88816859c7e644269d6705',1798501390,1,'agent','enrolled','',NULL,NULL,0,NULL);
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

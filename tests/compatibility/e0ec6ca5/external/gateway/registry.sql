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
INSERT INTO settings VALUES('admin_key_sha256','30a3ccbc31f545ca3bdc8ad1d95c2172025336e091c81cb65c2f7454ff5b43fa');
INSERT INTO settings VALUES('cluster_secret','9eaee21a1a9327c3bcf6e488c46b757dd4b5688b02b36c8a76c888125ef0774c');
INSERT INTO settings VALUES('cluster_id','9b882c08147e96d7');
INSERT INTO settings VALUES('cluster_name','dev-115');
INSERT INTO settings VALUES('cluster_name_configured','dev-115');
INSERT INTO settings VALUES('mesh_endpoint','127.77.115.1:51820');
INSERT INTO settings VALUES('common_data_begins','node-127.77.115.2');
INSERT INTO settings VALUES('last_seen','{"node-127.77.115.2":1798947684,"node-127.77.115.3":1798947682,"node-127.77.115.4":1798947682}');
INSERT INTO settings VALUES('revision:00000000000000000001','{"at":"2027-01-03T03:39:21Z","statement":{"cluster":"9b882c08147e96d7","kind":"settings","sequence":1,"body":"[finalize]\nautomatic = false\n\n[label.eu.time]\nservers = []\n\n[members]\neu = [\"node-127.77.115.2\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["0565a2ce0bda80bf2759b1bd1ba30de6590a5285d7ff03f8ef5cd92f2ac465ae6081dc553008c18de3ac17bd54d5cbc41941eb8d396ac7c86f94892af8f2a81b1c"]}}');
INSERT INTO settings VALUES('statement:settings','{"body":"[finalize]\nautomatic = false\n\n[label.eu.time]\nservers = []\n\n[members]\neu = [\"node-127.77.115.2\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","cluster":"9b882c08147e96d7","kind":"settings","sequence":1,"signatures":["0565a2ce0bda80bf2759b1bd1ba30de6590a5285d7ff03f8ef5cd92f2ac465ae6081dc553008c18de3ac17bd54d5cbc41941eb8d396ac7c86f94892af8f2a81b1c"]}');
INSERT INTO settings VALUES('ever_finalized','true');
INSERT INTO settings VALUES('finalization','{"version":"0.5.0~dev","finalized":true}');
INSERT INTO settings VALUES('statement:backup-key','{"body":"cluster_id = \"9b882c08147e96d7\"\nrecipient = \"age1tc9al8k7u2fu3ru75krmap2arp62c49df4a5qxyzrjfq9ljykecskv7ehp\"\nsigner = \"0x1f9f1231676710112bC0Cbf8c6D485F1Bf156421\"\nsealed_identity = \"04b3c1e4ce644c225a2237ddb8e89d7220495b17fc6fd61c47a61e60b99596595903c7480f925ce0b2f724e4e8f459558660711758ca1d6eb3610c8ecebb10d1352938bf8bc7db8d59c3053492059aa6a73610b89d7416970e02ee4c258ea62d7d2300441711b8e6dae2d024e844c525867161e8798f50afe14b8fd48fa7776f731753ee8bdd2a390443b732517d9d3fb58503652f07900f6ea4e0dd5db4a9de38\"","cluster":"9b882c08147e96d7","kind":"backup-key","sequence":1,"signatures":["2ae8d067d7a2e823a198f6f2abbb9debcb37237fcde46bb046d7355c5c2505d304060b99202c9e4ed405d79ab983d40248878162a8c9165a5cd26bfd3cb6fb151c"]}');
INSERT INTO settings VALUES('exposed','{"node-127.77.115.5":0}');
CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    );
INSERT INTO invite_tokens VALUES('460da90de5eb53ec800c31753d0ecdf20e9a8b174d8c7cdf7d7c1d17cd2a0b2f','',1799033954,1798947554,'127.78.115.1','k4Cg5vUWCs6RCOvJwP6iIfuV4oO5mkIpb+KBaTE4Qgs= 139V9MF0  d01027a92db7217ba82becef1f8f186d1e26146ce6d3ac62dcf6d9832ee7315b',1798947734);
INSERT INTO invite_tokens VALUES('68b998c9d1cad9359b7cd167a21aee04f27427f5ac278a4fa689910663bf32db','',1799033955,1798947555,'127.78.115.2','iiDFarifRGWp/BRjT/lqLLWHc6CZuUWgeuC+wXcyVnU= EYV6DE3B  505f890ff8686fcb9f79cd5a59cea4fd898680bc8355abf9e93d92fb161835b9',1798947735);
INSERT INTO invite_tokens VALUES('28fad9cdcff22f26f3a048ae9aa595f575d4b0fd20571e271ee06f2848a290e9','',1799033957,1798947557,'127.78.115.3','hIGRjcTpRFenIBovwXZ1tGakJDLCSI2qnAUcDZ/t7no= 9JW4M5FR  12aab11d2423b450ba3d2fa519013f536d9f66c3d2c2dc419a240fc347a35a02',1798947737);
INSERT INTO invite_tokens VALUES('ad9f74a95b81107f75fbd5b5db868294e6a14116dad9bb422f36825834941672','',1799033958,1798947558,'127.78.115.4','DX1cTOI4Os01n68cf3Zk65wqnX3NXHawKcYG3fyDgww= HVC77A83  5b5761d3ae29f0771e89a0898eec5b2b9c0c77914199107a0d38513be6c8a5fd',1798947738);
INSERT INTO invite_tokens VALUES('ac4f55a7d4866eab02ea2ecfa06d121d09bc664fb616ac28ddce1fc09bdf3130','',1799033962,NULL,NULL,NULL,NULL);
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
INSERT INTO wireguard_peers VALUES('node-127.77.115.201','127.77.115.201','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.115.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'94ff3b15dbe9903a094e7202f262def6d1f3178968bb1df8075eb918f012a6bc');
INSERT INTO wireguard_peers VALUES('node-127.77.115.202','127.77.115.202','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.115.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'94ff3b15dbe9903a094e7202f262def6d1f3178968bb1df8075eb918f012a6bc');
INSERT INTO wireguard_peers VALUES('node-127.77.115.203','127.77.115.203','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.115.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'94ff3b15dbe9903a094e7202f262def6d1f3178968bb1df8075eb918f012a6bc');
INSERT INTO wireguard_peers VALUES('node-127.77.115.204','127.77.115.204','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.115.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'94ff3b15dbe9903a094e7202f262def6d1f3178968bb1df8075eb918f012a6bc');
INSERT INTO wireguard_peers VALUES('node-127.77.115.205','127.77.115.205','E75P6uryBMf9M1j8nAByGIHRdCeBKCJ+xnTzf3/pe20=','127.77.115.1',51820,NULL,NULL,1,'peer','peer','',NULL,NULL,0,'94ff3b15dbe9903a094e7202f262def6d1f3178968bb1df8075eb918f012a6bc');
INSERT INTO wireguard_peers VALUES('node-127.77.115.2','127.77.115.2','k4Cg5vUWCs6RCOvJwP6iIfuV4oO5mkIpb+KBaTE4Qgs=','127.78.115.1',51820,'22cf55c91a1f7d72a0c0baf7919c29a7cbe9a790a7b7c50025888885202febd0',1798947554,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-127.77.115.3','127.77.115.3','iiDFarifRGWp/BRjT/lqLLWHc6CZuUWgeuC+wXcyVnU=','127.78.115.2',51820,'dff35435b54ca8a896d83d5648feb0cedcc68a58d10f1d7376fc05922fc7227e',1798947555,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-127.77.115.4','127.77.115.4','hIGRjcTpRFenIBovwXZ1tGakJDLCSI2qnAUcDZ/t7no=','127.78.115.3',51820,'c8a6444f5fdb9e7bb1a0ca088cab4a28c693740dc663baecab74e197b90c4d71',1798947557,1,'agent','enrolled','',NULL,NULL,0,NULL);
CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    );
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
INSERT INTO peers_revision VALUES(1,1798947571);
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
INSERT INTO custody_seen VALUES('node-127.77.115.2',1798947684,'{"keeper":"guardians","generation":5,"begun":5,"k":3,"n":7,"holders":[{"node_id":"node-127.77.115.3","wg_ip":"127.77.115.3"},{"node_id":"node-127.77.115.4","wg_ip":"127.77.115.4"},{"node_id":"node-127.77.115.201","wg_ip":"127.77.115.201"},{"node_id":"node-127.77.115.202","wg_ip":"127.77.115.202"},{"node_id":"node-127.77.115.203","wg_ip":"127.77.115.203"},{"node_id":"node-127.77.115.204","wg_ip":"127.77.115.204"},{"node_id":"node-127.77.115.205","wg_ip":"127.77.115.205"}],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO custody_seen VALUES('node-127.77.115.3',1798947684,'{"keeper":"guardians","generation":5,"begun":5,"k":3,"n":7,"holders":[{"node_id":"node-127.77.115.2","wg_ip":"127.77.115.2"},{"node_id":"node-127.77.115.4","wg_ip":"127.77.115.4"},{"node_id":"node-127.77.115.201","wg_ip":"127.77.115.201"},{"node_id":"node-127.77.115.202","wg_ip":"127.77.115.202"},{"node_id":"node-127.77.115.203","wg_ip":"127.77.115.203"},{"node_id":"node-127.77.115.204","wg_ip":"127.77.115.204"},{"node_id":"node-127.77.115.205","wg_ip":"127.77.115.205"}],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO custody_seen VALUES('node-127.77.115.4',1798947684,'{"keeper":"guardians","generation":4,"begun":4,"k":3,"n":7,"holders":[{"node_id":"node-127.77.115.2","wg_ip":"127.77.115.2"},{"node_id":"node-127.77.115.3","wg_ip":"127.77.115.3"},{"node_id":"node-127.77.115.201","wg_ip":"127.77.115.201"},{"node_id":"node-127.77.115.202","wg_ip":"127.77.115.202"},{"node_id":"node-127.77.115.203","wg_ip":"127.77.115.203"},{"node_id":"node-127.77.115.204","wg_ip":"127.77.115.204"},{"node_id":"node-127.77.115.205","wg_ip":"127.77.115.205"}],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL);
INSERT INTO revocations VALUES('a0ceb9834f7fa301c16e180f5622f97e98a9b619af5d7f853dbd5c20d324beed','node-127.77.115.5',1798947561);
CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian));
INSERT INTO revocations_told VALUES('a0ceb9834f7fa301c16e180f5622f97e98a9b619af5d7f853dbd5c20d324beed','node-127.77.115.2');
INSERT INTO revocations_told VALUES('a0ceb9834f7fa301c16e180f5622f97e98a9b619af5d7f853dbd5c20d324beed','node-127.77.115.201');
INSERT INTO revocations_told VALUES('a0ceb9834f7fa301c16e180f5622f97e98a9b619af5d7f853dbd5c20d324beed','node-127.77.115.202');
INSERT INTO revocations_told VALUES('a0ceb9834f7fa301c16e180f5622f97e98a9b619af5d7f853dbd5c20d324beed','node-127.77.115.203');
INSERT INTO revocations_told VALUES('a0ceb9834f7fa301c16e180f5622f97e98a9b619af5d7f853dbd5c20d324beed','node-127.77.115.204');
INSERT INTO revocations_told VALUES('a0ceb9834f7fa301c16e180f5622f97e98a9b619af5d7f853dbd5c20d324beed','node-127.77.115.205');
INSERT INTO revocations_told VALUES('a0ceb9834f7fa301c16e180f5622f97e98a9b619af5d7f853dbd5c20d324beed','node-127.77.115.3');
INSERT INTO revocations_told VALUES('a0ceb9834f7fa301c16e180f5622f97e98a9b619af5d7f853dbd5c20d324beed','node-127.77.115.4');
CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL);
INSERT INTO former_guardians VALUES('127.77.115.5',1798947561);
CREATE TABLE expelled (public_key TEXT PRIMARY KEY, expelled_at INTEGER NOT NULL);
INSERT INTO expelled VALUES('DX1cTOI4Os01n68cf3Zk65wqnX3NXHawKcYG3fyDgww=',1798947561);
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
INSERT INTO owners VALUES('k4Cg5vUWCs6RCOvJwP6iIfuV4oO5mkIpb+KBaTE4Qgs=','4062ff5c8ba06a77b95d34e8672d21e2f65faa12f4b22ac7f45c79163d883cb0');
INSERT INTO owners VALUES('iiDFarifRGWp/BRjT/lqLLWHc6CZuUWgeuC+wXcyVnU=','3115fa1db521b877be094390e427425ec1e7e6d51d79adbab3c0a65a229efb8a');
INSERT INTO owners VALUES('hIGRjcTpRFenIBovwXZ1tGakJDLCSI2qnAUcDZ/t7no=','7ab38455b33eb9e774f7b818760684ea5c071f552b2869ef0a387b7501de35a7');
CREATE TABLE gateway_turn (
        row INTEGER PRIMARY KEY CHECK (row = 1), wg_ip TEXT NOT NULL, beat INTEGER NOT NULL);
CREATE TABLE admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL);
CREATE TABLE dismissals (
        public_key TEXT PRIMARY KEY, node_id TEXT NOT NULL, signature TEXT NOT NULL, dismissed_at INTEGER NOT NULL);
CREATE TABLE operator_keys (
        digest TEXT PRIMARY KEY, name TEXT NOT NULL UNIQUE, role TEXT NOT NULL, made_by TEXT NOT NULL, made_at INTEGER NOT NULL);
INSERT INTO operator_keys VALUES('9ceb47eeb109b690f2c207e7ed42fff963b83fae544c224601f0f2eb3bd2c425','reader','read','first',1798947561);
CREATE TABLE operator_wallets (address TEXT PRIMARY KEY, role TEXT NOT NULL, signature TEXT NOT NULL);
CREATE TABLE alarm_targets (name TEXT PRIMARY KEY, form TEXT NOT NULL, url TEXT NOT NULL);
INSERT INTO alarm_targets VALUES('team','json','http://127.0.0.1:1/hook');
CREATE TABLE alarms_told (
        target TEXT NOT NULL, kind TEXT NOT NULL, subject TEXT NOT NULL, told_at INTEGER NOT NULL, PRIMARY KEY (target, kind, subject));
CREATE TABLE node_labels (node_id TEXT PRIMARY KEY, labels TEXT NOT NULL);
INSERT INTO node_labels VALUES('node-127.77.115.2','eu');
CREATE TABLE node_names (node_id TEXT PRIMARY KEY, name TEXT UNIQUE);
INSERT INTO node_names VALUES('node-127.77.115.2','berlin');
CREATE TABLE audit (
        number INTEGER PRIMARY KEY, answers INTEGER NOT NULL, at TEXT NOT NULL, who TEXT NOT NULL, origin TEXT NOT NULL,
        what TEXT NOT NULL, hash TEXT NOT NULL);
INSERT INTO audit VALUES(1,0,'2027-01-03T03:39:14Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','b33726c5759c4ed1fc46023a13740d3b4ece055ddab041bb3987c34154991961');
INSERT INTO audit VALUES(2,1,'2027-01-03T03:39:14Z','','','200 OK','9ae99ef5c9c862974e0676f2c662e826c4afb564fa15548d1c367335f6509861');
INSERT INTO audit VALUES(3,0,'2027-01-03T03:39:14Z','invite 460da90de5eb','127.0.0.1','/v1/node/enroll node_ip="127.78.115.1"','4f06c76ffb758545c92eab48aeb30745c57220d0ff3468d3d57ff12a2f4c4ad0');
INSERT INTO audit VALUES(4,3,'2027-01-03T03:39:14Z','','','200 OK','1f51a4d05a9426054aa25b70439fe24b2df1508067da235a6ba2cb28d2c4c83e');
INSERT INTO audit VALUES(5,0,'2027-01-03T03:39:15Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','cfec34af3d3a9c9cd13e143194df8b3d844d7e648c3d4a25f949edff29d0c800');
INSERT INTO audit VALUES(6,5,'2027-01-03T03:39:15Z','','','200 OK','b99e8ec22830bedd576248e2aac1fd2a1b7d9b27f31002f9b4ce981e38c485c7');
INSERT INTO audit VALUES(7,0,'2027-01-03T03:39:15Z','invite 68b998c9d1ca','127.0.0.1','/v1/node/enroll node_ip="127.78.115.2"','e6706496dd2c35cef9ca22f207da3d3f21a0262651028efd4d021e5ba6db32e0');
INSERT INTO audit VALUES(8,7,'2027-01-03T03:39:15Z','','','200 OK','5931eca9c7208fdf0d88015ee96b4075fb733d96f63a248f4232ea397ad14d64');
INSERT INTO audit VALUES(9,0,'2027-01-03T03:39:17Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','75ca8623a5a52d7e433261d3ed398c5e7760a5d304593b133e4bf01210156f65');
INSERT INTO audit VALUES(10,9,'2027-01-03T03:39:17Z','','','200 OK','7cc68ae3f9d074775310b2e310b1a275a903bce1831d9509f035ef4bb4960755');
INSERT INTO audit VALUES(11,0,'2027-01-03T03:39:17Z','invite 28fad9cdcff2','127.0.0.1','/v1/node/enroll node_ip="127.78.115.3"','c7e8c95d7e4ac221b6dbde973672d398eb0bc96c89b001d9c30a31a8f40ac9dd');
INSERT INTO audit VALUES(12,11,'2027-01-03T03:39:17Z','','','200 OK','f90b69b36ef65b370bce9dbcc061558346b6e0a0f5593ed10ddde9a5186f78de');
INSERT INTO audit VALUES(13,0,'2027-01-03T03:39:18Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','9cd581e8e46472b3f08c0c6f837db74db07a98d2bba0c60be2803f0736616cfb');
INSERT INTO audit VALUES(14,13,'2027-01-03T03:39:18Z','','','200 OK','56bf5e0354cce17b8dffae317dd61541a2eda86444cb390c5be15008f34be85d');
INSERT INTO audit VALUES(15,0,'2027-01-03T03:39:18Z','invite ad9f74a95b81','127.0.0.1','/v1/node/enroll node_ip="127.78.115.4"','45b6edc5fffae57d28ddaf4efc73e43df5725b621b445cf2c10271f88818538c');
INSERT INTO audit VALUES(16,15,'2027-01-03T03:39:18Z','','','200 OK','3a000068a0169f3ce975adcd68cbd6740fef2176e1e1552661558114f385b9ae');
INSERT INTO audit VALUES(17,0,'2027-01-03T03:39:20Z','first','127.0.0.1','/v1/node/name node_id="node-127.77.115.2" name="berlin"','30bf06016d8b3646c9a185ca06c8dc31ae3f08750fe156ad8694c665ce5ca049');
INSERT INTO audit VALUES(18,17,'2027-01-03T03:39:20Z','','','200 OK','0d982d04d35ada3362a3a3fd9c8b3bc626cf1d69356b318d90c3d53b784fbb25');
INSERT INTO audit VALUES(19,0,'2027-01-03T03:39:20Z','first','127.0.0.1','/v1/node/label/change node_id="node-127.77.115.2" add=["eu"] remove=[]','fd294b00e12a062f6c95063dea8f8977e165babad73d39e7fbcf724767cec9d5');
INSERT INTO audit VALUES(20,19,'2027-01-03T03:39:20Z','','','200 OK','155adb92cd13f88db1191ae68dbef1ca03eb524ad08ef6e3ee6210ec74857613');
INSERT INTO audit VALUES(21,0,'2027-01-03T03:39:20Z','first','127.0.0.1','/v1/cluster/statements/secrets','679779bc3694729c327e8d3dd9be6ec30b8b9254d6ee4c5aec5fa3dcecef4c5c');
INSERT INTO audit VALUES(22,21,'2027-01-03T03:39:20Z','','','200 OK','2d9d692094734a25b7b4587df968c9b31574d9769f5ca15c4cdc0f7e2a9e384d');
INSERT INTO audit VALUES(23,0,'2027-01-03T03:39:20Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=1','c2ca51978610fb0b150392a82f469fe6a8a03eec520219b420180d16bfef7da3');
INSERT INTO audit VALUES(24,23,'2027-01-03T03:39:21Z','','','200 OK','37fb3bffbf76c3afeaaeca8828db086260de40164f93ceda7bc586104be992f9');
INSERT INTO audit VALUES(25,0,'2027-01-03T03:39:21Z','first','127.0.0.1','/v1/operator/key name="reader" role="read"','430f488c9dc345d1805262af7df2aa1b05dd76aaf2e07104fa01000e7096ccea');
INSERT INTO audit VALUES(26,25,'2027-01-03T03:39:21Z','','','200 OK','94bcfcc7c7ba51654342f6d63131415ad7234eb9c8385825d9a9a4a37c39649a');
INSERT INTO audit VALUES(27,0,'2027-01-03T03:39:21Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=1','e3faa80b124f9b573a008b0d09b973e25e3aca40d88827c5ce07e2d6117fc079');
INSERT INTO audit VALUES(28,27,'2027-01-03T03:39:21Z','','','200 OK','8fb6836b0e7078664a9bc25536ffd6fe29afc80f0c094753e5f41c825acc0955');
INSERT INTO audit VALUES(29,0,'2027-01-03T03:39:21Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.115.5"','88f888858c082941643b95ba21262ad485d007f4cab26ff80d4a15c5fac849f2');
INSERT INTO audit VALUES(30,29,'2027-01-03T03:39:22Z','','','200 OK','3cb044aa6ec5909a5309c8abb19c207e097911a04d6efbc5bb9c57a75b63cd8b');
INSERT INTO audit VALUES(31,0,'2027-01-03T03:39:22Z','first','127.0.0.1','/v1/node/invite expiry_seconds=86400','a85c8b3e8beeb0dd2c7fcf07550a703f8791cd696003a80e3ec5aa5ba8c9d345');
INSERT INTO audit VALUES(32,31,'2027-01-03T03:39:22Z','','','200 OK','ad69fbb9b337d0613b0354d95555e8603ce8c09f11f5e685706a6e977158b785');
INSERT INTO audit VALUES(33,0,'2027-01-03T03:39:22Z','first','127.0.0.1','/v1/alarms/target name="team" form="json"','74d3fa8c9b199eafaea17859139dd38d15657a9d3930918fd30464e836eb1b79');
INSERT INTO audit VALUES(34,33,'2027-01-03T03:39:22Z','','','200 OK','38c12fb825ddb7aa7a8bdae9fb12140cc19fcb3b17c9cb9da6b6ee672111a8d3');
INSERT INTO audit VALUES(35,0,'2027-01-03T03:41:17Z','first','127.0.0.1','/v1/cluster/backup before_update=false','f7195f9b5622f0bac4f7ade7a21fa1448cbcbe889ecf5536171e94304f84606a');
INSERT INTO audit VALUES(36,35,'2027-01-03T03:41:17Z','','','200 OK','d4b6eb28910cd0770554b89e63d99d3f486a0d91114488c25bfd5d896cf324c1');
INSERT INTO audit VALUES(37,0,'2027-01-03T03:41:18Z','first','127.0.0.1','/v1/cluster/secret service="vault-guardian"','91e217cd3c9b45f79f75026ac522808f8ed7e94d63666128c705ed45a64b4688');
INSERT INTO audit VALUES(38,37,'2027-01-03T03:41:18Z','','','200 OK','cb3b57064e0c1967ad36ebc6c235734927826fe79347f3a73eb9a17031737f6f');
CREATE TABLE write_receipts (
        number INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, outcome TEXT NOT NULL);
INSERT INTO write_receipts VALUES(1,'0388d47717243ce09ad29d7084172e4c','1 ');
INSERT INTO write_receipts VALUES(2,'3f05916f8d5e8e533b8f6827eb6fe42d','1 ');
INSERT INTO write_receipts VALUES(3,'91eb510b2375387e1be46fb679ed0787','1 ');
INSERT INTO write_receipts VALUES(4,'1a46901609179c5f7fa0fea9dda9d5d3','1 ');
INSERT INTO write_receipts VALUES(5,'7922dcc63f97608ef18e8374ebe64c25','1 ');
INSERT INTO write_receipts VALUES(6,'ffcb3523cce1112ce722f9d48bd82285','1 ');
INSERT INTO write_receipts VALUES(7,'6c2f8251433bcc628b6154dfa815c00d','1 ');
INSERT INTO write_receipts VALUES(8,'0e83eccf6c925185bf65747f82c1efdb','1 ');
INSERT INTO write_receipts VALUES(9,'97da03d420034bfb17cbc7405b4917ba','1 ');
INSERT INTO write_receipts VALUES(10,'f8f4ae30f678496828c9b61bc3be002d','1 ');
INSERT INTO write_receipts VALUES(11,'72c42028ff8f6aba567d7e04886c3a23','1 0 ');
INSERT INTO write_receipts VALUES(12,'547514cc2dd4f267d81d9f467e4ad699','1 ');
INSERT INTO write_receipts VALUES(13,'838a7d1ed13a4303e2646837567c0497','["145b067981f4102294d6ba9c61fdcf00fdeb2894e61ec117e0924ff4a1c0a979",1798947554]');
INSERT INTO write_receipts VALUES(14,'43ab03f2f6387e546d499259bbcf717c 0','0 ');
INSERT INTO write_receipts VALUES(15,'32b56c77b65428d73cbe468677aedc06 0','1 ');
INSERT INTO write_receipts VALUES(16,'1fb6e597490bf40ba40579957b61b210','1 0 ');
INSERT INTO write_receipts VALUES(17,'a96db28f93922d8b3d8e20085007f67a','1 0 ');
INSERT INTO write_receipts VALUES(18,'a0745cbcd2ead75eeb989bae5b9dc584','1 ');
INSERT INTO write_receipts VALUES(19,'4eefb2815416fe32555f27199da15a10','1 1 0 0 ');
INSERT INTO write_receipts VALUES(20,'28f738589f727460c88444fcf546368e','1 0 ');
INSERT INTO write_receipts VALUES(21,'30c8b85e4bb208fa0d2b55a1e5e6417c','1 ');
INSERT INTO write_receipts VALUES(22,'05655f5d49cefdd798bef36a1254140c','1 ');
INSERT INTO write_receipts VALUES(23,'3d74b3dba726b942a09fb50d78c52a61','1 ');
INSERT INTO write_receipts VALUES(24,'879e57816a1aefd92ea2f3d38944bd54','1 ');
INSERT INTO write_receipts VALUES(25,'4652cb4307f063f9b69b0ceb5b866541','1 ');
INSERT INTO write_receipts VALUES(26,'4476f4f20b7ccd27dd0b2c58fcfbe3fb','1 ');
INSERT INTO write_receipts VALUES(27,'0d2b792bf06e04e1f943f2eedc2b9312','1 ');
INSERT INTO write_receipts VALUES(28,'2c37cf51d204e8f6c470ca9506e48170','1 ');
INSERT INTO write_receipts VALUES(29,'6662744f6c2e01ac2b89171b8903410b','1 1 0 0 ');
INSERT INTO write_receipts VALUES(30,'3ae483487d694e6782c823e392376cb5','1 ');
INSERT INTO write_receipts VALUES(31,'847d4019760b8735247d778069c6317b','1 ');
INSERT INTO write_receipts VALUES(32,'c951dea1d8cd3716d0e3240f4755a15e','1 ');
INSERT INTO write_receipts VALUES(33,'55295e526304e44defa0160ded8a20e0','1 0 ');
INSERT INTO write_receipts VALUES(34,'e7c0af57eb4960a8ce65c6e8a6af86f5','1 ');
INSERT INTO write_receipts VALUES(35,'2a9749ae8022668cfd9d66c5082cfacb','["848881eba03583d5d8c212a3222e2002e757a14e295643f0dd06655e584d58d0",1798947555]');
INSERT INTO write_receipts VALUES(36,'e8a0a1b011c1e18e7ed2e5e19d21458e 0','0 ');
INSERT INTO write_receipts VALUES(37,'ed3b403e46291cff2ad871cd7b505a5c 0','1 ');
INSERT INTO write_receipts VALUES(38,'5ddce5c86b5babdde8fb9b7c292404a3','1 0 ');
INSERT INTO write_receipts VALUES(39,'d0101f9ee19e9560f62d46bf12f0bd4a','1 0 ');
INSERT INTO write_receipts VALUES(40,'1e6d3191a7d08a834304bd460d2c4b89','1 ');
INSERT INTO write_receipts VALUES(41,'2caebd8b0d42e19f8b1cc6cb49010c81','1 1 0 0 ');
INSERT INTO write_receipts VALUES(42,'3ee4763716f1180f1b0a979a1db197a6','1 0 ');
INSERT INTO write_receipts VALUES(43,'2947338365f45d34f5b4591bc8ed014b','1 ');
INSERT INTO write_receipts VALUES(44,'b703230c80dd4045927511729ba487da','1 ');
INSERT INTO write_receipts VALUES(45,'7b5c1054f23b46c257945e857a3aa0d1','1 ');
INSERT INTO write_receipts VALUES(46,'87c781a6e1f247a61b638471c48e0bc9','1 ');
INSERT INTO write_receipts VALUES(47,'fb0312d3be91aed7ff6b31946c95edab','1 ');
INSERT INTO write_receipts VALUES(48,'1f3c2c89a68a1a718e931780d7128cdb','1 ');
INSERT INTO write_receipts VALUES(49,'8af0d412b21f6029d377b5dcef18c074','1 ');
INSERT INTO write_receipts VALUES(50,'6d617741e31e6fa3f827504e35fc06f4','1 ');
INSERT INTO write_receipts VALUES(51,'a98f3d98f16d8928bc9837573aa58e38','1 0 0 0 ');
INSERT INTO write_receipts VALUES(52,'d2258b36c1d830046e1304733bb817ca','1 ');
INSERT INTO write_receipts VALUES(53,'6480d4d0259152b08a263e86fb17bd3c','1 ');
INSERT INTO write_receipts VALUES(54,'0f133ed1ceffad6388f38e9bc0aa2864','1 0 ');
INSERT INTO write_receipts VALUES(55,'0eba944e266e46cbeb90bde65c39f67f','1 ');
INSERT INTO write_receipts VALUES(56,'35a8ca960d2791b274bfee94c3cd88dd','["81ab405158a0bd889a791e5af35d01187d0792c3d9992bf3d8fce5d968bb8a9f",1798947557]');
INSERT INTO write_receipts VALUES(57,'29ea37c8993b6eb3a819d7edf3316403 0','0 ');
INSERT INTO write_receipts VALUES(58,'3c5b78cdde9cdfaa821fbaaf53221900 0','1 ');
INSERT INTO write_receipts VALUES(59,'e472ddbbebd564875da7564703fb3018','1 0 ');
INSERT INTO write_receipts VALUES(60,'e9b15699d3f4b717eacd9f242f32f8db','1 0 ');
INSERT INTO write_receipts VALUES(61,'45fda656abfb9dce885b54eba38b6b50','1 ');
INSERT INTO write_receipts VALUES(62,'83a14eb16f8006d2b54cadd728894df8','1 1 0 0 ');
INSERT INTO write_receipts VALUES(63,'08b96b65d35a60c2c3762f20dde905e8','1 0 ');
INSERT INTO write_receipts VALUES(64,'15b91b789ac3569a99617a644c2d52e1','1 ');
INSERT INTO write_receipts VALUES(65,'cc5d002624d0ba6bc5d58117fdc3a73f','1 ');
INSERT INTO write_receipts VALUES(66,'3c4ad816b51e42113817e3caeba101b0','1 ');
INSERT INTO write_receipts VALUES(67,'55f6a874b2852293b2d3903696b19ce0','1 ');
INSERT INTO write_receipts VALUES(68,'414cab5218370ea58bc28abbfe86941a','1 ');
INSERT INTO write_receipts VALUES(69,'71beb48d51152a22b4fee483d8fc1432','1 ');
INSERT INTO write_receipts VALUES(70,'c2928f8dd35b4c951e93a6f4e8bd873d','1 ');
INSERT INTO write_receipts VALUES(71,'a679477772e78d30c5838e330d20891e','1 ');
INSERT INTO write_receipts VALUES(72,'4bdc99ce26893f6366f9a1c1ad4201dc','1 ');
INSERT INTO write_receipts VALUES(73,'f8d4f3f3cdd5894c09cb23fe7b08ef05','1 0 0 0 ');
INSERT INTO write_receipts VALUES(74,'79589d02ccce00b7e759471b3ecd4531','1 ');
INSERT INTO write_receipts VALUES(75,'1c34a6e0960269e319dc430948a713dd','1 ');
INSERT INTO write_receipts VALUES(76,'33f5cf598775140801536fd8eb59fa8c','1 ');
INSERT INTO write_receipts VALUES(77,'eaa75d26bb3d2fb4ba667bad0cc69b49','1 0 ');
INSERT INTO write_receipts VALUES(78,'0fe6d6253e8b33b0de6fd6a15d97d32c','1 ');
INSERT INTO write_receipts VALUES(79,'9507507be26c7ab4738d57a9a7db62ae','["409e901a56c335f990a2dd4f3fc8abb851cb06ca3842046a6e16a904890189f4",1798947558]');
INSERT INTO write_receipts VALUES(80,'8071a0c42b01b43a64e687b12203cf5b 0','0 ');
INSERT INTO write_receipts VALUES(81,'63492273ed6fa8e6295ac43214e92ed2 0','1 ');
INSERT INTO write_receipts VALUES(82,'a43f84f8811cc4e6853edc2271d70757','1 0 ');
INSERT INTO write_receipts VALUES(83,'d8ab1aa59a3aca7e717801fcb42279ef','1 0 ');
INSERT INTO write_receipts VALUES(84,'969b620993462a714efc4512017c9dde','1 ');
INSERT INTO write_receipts VALUES(85,'5dc98e9d5c1a7d38c21da745e90232c9','1 1 0 0 ');
INSERT INTO write_receipts VALUES(86,'e29e955d35b6ebeddf0a140323c45a02','1 0 ');
INSERT INTO write_receipts VALUES(87,'5db8dfecf839c6be2bf420fd225e2092','1 ');
INSERT INTO write_receipts VALUES(88,'63dd02b1bfe9da17e2471da24fdc663c','1 ');
INSERT INTO write_receipts VALUES(89,'f2dca62f05aa4d1313c9030e78523947','1 ');
INSERT INTO write_receipts VALUES(90,'0daf19f61dad855c8e3f6d37f000aa97','1 ');
INSERT INTO write_receipts VALUES(91,'9a053407f8891e2bdcc15944278f67ee','1 ');
INSERT INTO write_receipts VALUES(92,'8db252d8ed05a357e7df1ec7bfc501a8','1 ');
INSERT INTO write_receipts VALUES(93,'2ac466bfc63c90f422fa4e7f15ae9445','1 ');
INSERT INTO write_receipts VALUES(94,'b790a4bc2bbb6ac93061b12d720803e5','1 ');
INSERT INTO write_receipts VALUES(95,'42562bc7e173b9df0a39527a82fc8a73','1 ');
INSERT INTO write_receipts VALUES(96,'4f6f6fcb065b18d1ed306cf653a6eea5','1 ');
INSERT INTO write_receipts VALUES(97,'387f95eb0af725360ba5e10d401ccfdc','1 0 0 0 ');
INSERT INTO write_receipts VALUES(98,'275731f763b954e88bf9d2b95014813b','1 ');
INSERT INTO write_receipts VALUES(99,'118c29f0d9093048c849fb4759f8988f','1 0 ');
INSERT INTO write_receipts VALUES(100,'169474c6862ad0f6f01602f85b472950','1 ');
INSERT INTO write_receipts VALUES(101,'fe56eaa9ea8aaa339562b7053b1dab0d','1 0 ');
INSERT INTO write_receipts VALUES(102,'cbb7e02bf6a1a0d70b92ca5039fdbbf9','1 ');
INSERT INTO write_receipts VALUES(103,'ce7fc8ab4b1da7695a7c19d55d3322e9','1 ');
INSERT INTO write_receipts VALUES(104,'c4472182546a8508226c3ed0b94d3c81','1 0 ');
INSERT INTO write_receipts VALUES(105,'63ad704d4e67f1904beb211adf17d10e','1 ');
INSERT INTO write_receipts VALUES(106,'61906e7d8a7fc5a3fcbc9041200cad95','1 0 ');
INSERT INTO write_receipts VALUES(107,'5ccff4b89b9da57d35b590311c396d65','1 0 ');
INSERT INTO write_receipts VALUES(108,'f06be6353b6b195739622ccee5fe60ca','1 0 ');
INSERT INTO write_receipts VALUES(109,'5ffb062594241086f608433bf799962b','1 0 ');
INSERT INTO write_receipts VALUES(110,'ed4bfa25d07e2d946edff237c948904b','1 ');
INSERT INTO write_receipts VALUES(111,'b4c3a22acd7815383917c6d8ec895dad','1 ');
INSERT INTO write_receipts VALUES(112,'5076b238f2742721f75193657f8e541a','1 0 ');
INSERT INTO write_receipts VALUES(113,'b4523fdf48b81b280094614c13534750','1 ');
INSERT INTO write_receipts VALUES(114,'acb6a7610d238dcd01453a3139c2f2a2','1 ');
INSERT INTO write_receipts VALUES(115,'e1fd324c88a909644fc0bce2c63bc2b0','1 ');
INSERT INTO write_receipts VALUES(116,'2ddc13cec4ec0e98caf5e46be1323f94','1 0 ');
INSERT INTO write_receipts VALUES(117,'742a179de5d8f8d5cfda915470758656','1 ');
INSERT INTO write_receipts VALUES(118,'56cefb1cd7f7654c3a6e80989578b261','["83b8d8c112435ebf42e2686e156321746f6faf0705d9f0412580ec331962c510",1798947561]');
INSERT INTO write_receipts VALUES(119,'d4de107922b3e17162b65713dd906539 0','0 ');
INSERT INTO write_receipts VALUES(120,'bf88e29a7f76db2ccc96b9fc2a44c85e 0','1 ');
INSERT INTO write_receipts VALUES(121,'b13f4d03b8be566c377a521b446290d7','1 0 ');
INSERT INTO write_receipts VALUES(122,'53b957a5967d672c0dc3326fb23336d2','1 ');
INSERT INTO write_receipts VALUES(123,'368b020644f297fc83383fe76f728bc0','1 ');
INSERT INTO write_receipts VALUES(124,'0e0f105158efd8007303ff7e49db06b1','1 0 ');
INSERT INTO write_receipts VALUES(125,'8e02807e9fe5e76e99122762d1af3a0c','1 ');
INSERT INTO write_receipts VALUES(126,'762ad6560a0eb21d27b15e4b6d8d802d','1 0 ');
INSERT INTO write_receipts VALUES(127,'b5e2775352eb2e970160de25ec198601','1 0 ');
INSERT INTO write_receipts VALUES(128,'9451e4ac13583b939573b0a65c16c6e3','0 ');
INSERT INTO write_receipts VALUES(129,'a52ad282e0cccbf07f15d33d9737c9a2','1 ');
INSERT INTO write_receipts VALUES(130,'21f6f5c44967796996132ad5140a8753','1 1 1 ');
INSERT INTO write_receipts VALUES(131,'7efd01df55e7442a9be27734f63c153a','1 ');
INSERT INTO write_receipts VALUES(132,'17ba7b24da7c68692aeff443e7edf0fc','1 1 1 1 1 1 1 1 ');
INSERT INTO write_receipts VALUES(133,'c1b2c098c6e7f8afac63d26558e6cbd5','1 0 1 ');
INSERT INTO write_receipts VALUES(134,'e5b1be7bce7a09bc177afa14c207ae75','0 0 0 0 0 ');
INSERT INTO write_receipts VALUES(135,'8a90c2c1cef7c1ca3b4a14fb8f77e0b4','1 ');
INSERT INTO write_receipts VALUES(136,'50dbc7289e35f22cda153e5992297deb','1 ');
INSERT INTO write_receipts VALUES(137,'e1d070e9a3c7a6e3773c61b6c0c130b7','1 0 ');
INSERT INTO write_receipts VALUES(138,'258479b6ec8b82f20e84a336db0d545d','1 ');
INSERT INTO write_receipts VALUES(139,'ec9d241d0c19b5185cb0384d010624f8','1 0 ');
INSERT INTO write_receipts VALUES(140,'03f5838303b348f0689c81420d6bfda4','1 ');
INSERT INTO write_receipts VALUES(141,'14962c941c9c42bdea98ecbf1a2a1ec5','["b5337540162ce8711ffc36416dcf437facef270d972c7754170283caafada623",1798947562]');
INSERT INTO write_receipts VALUES(142,'5ea7c0f200d828e678742840e97b1805 0','0 ');
INSERT INTO write_receipts VALUES(143,'ab9abc693327dce543cf5c853624b9c9 0','1 ');
INSERT INTO write_receipts VALUES(144,'0d73d0c4d3dc7e2d8a9cfc26e7b6dc9d','1 0 ');
INSERT INTO write_receipts VALUES(145,'622f56ba8074fd5b63cadaddc63282d9','1 0 ');
INSERT INTO write_receipts VALUES(146,'c7fcd0feb54d9707df339573d6a20e11','1 ');
INSERT INTO write_receipts VALUES(147,'6e37a86ff23ae1e77552ceba76d89fb6','1 0 ');
INSERT INTO write_receipts VALUES(148,'c3936b087cba4d09115497c80bfbab2a','1 ');
INSERT INTO write_receipts VALUES(149,'e82c151813f92df36cc78aeb24b5fffb','1 ');
INSERT INTO write_receipts VALUES(150,'2788fb56b84a32dd7b0f06266c653bcf','1 ');
INSERT INTO write_receipts VALUES(151,'aab14b01f3917cda3e6304c56c74638c','1 ');
INSERT INTO write_receipts VALUES(152,'0efc9db55907e8d3e7bcf612b1b14f92','1 ');
INSERT INTO write_receipts VALUES(153,'c83e4b8d59460908ff49e306b763d7e4','1 ');
INSERT INTO write_receipts VALUES(154,'fcd4474c76bdd9b9a26c7c581db4005c','1 ');
INSERT INTO write_receipts VALUES(155,'376c22ddba3228cd9191ea93a89d430e','1 ');
INSERT INTO write_receipts VALUES(156,'e48569465b6051b639d9d7d8231edae6','1 0 ');
INSERT INTO write_receipts VALUES(157,'9b3fa2c1d988ef783f5aae24fa7cfdf9','1 0 ');
INSERT INTO write_receipts VALUES(158,'6c42263c1640a16668370c7b50e07d66','1 0 ');
INSERT INTO write_receipts VALUES(159,'90d33fbcceb44296b7ac99215b751431','1 0 ');
INSERT INTO write_receipts VALUES(160,'a1b0547349234d87aed5091bd11febd5','1 ');
INSERT INTO write_receipts VALUES(161,'e0034d6a9b0a54b8d924100bf7d9194c','1 ');
INSERT INTO write_receipts VALUES(162,'85a72565bdf12939675cfe1e083de82a','1 ');
INSERT INTO write_receipts VALUES(163,'91bf2d3432fdbad7ef3ba8db79c5e5e4','1 ');
CREATE TABLE update_backup (
        row INTEGER PRIMARY KEY CHECK (row = 1), release TEXT NOT NULL, at TEXT NOT NULL, archive TEXT NOT NULL);
CREATE TABLE former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL);
INSERT INTO former_nodes VALUES('node-127.77.115.5','127.77.115.5','DX1cTOI4Os01n68cf3Zk65wqnX3NXHawKcYG3fyDgww=');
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

PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE schema_version (version INTEGER PRIMARY KEY);
CREATE TABLE settings (name TEXT PRIMARY KEY, value TEXT NOT NULL);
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
CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    );
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL);
CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian));
CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL);
CREATE TABLE expelled (public_key TEXT PRIMARY KEY, expelled_at INTEGER NOT NULL);
CREATE TABLE update_rollout (
        row INTEGER PRIMARY KEY CHECK (row = 1), leases INTEGER NOT NULL, paused INTEGER NOT NULL);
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
CREATE TABLE write_receipts (
        number INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, outcome TEXT NOT NULL);
CREATE TABLE update_backup (
        row INTEGER PRIMARY KEY CHECK (row = 1), release TEXT NOT NULL, at TEXT NOT NULL, archive TEXT NOT NULL);
CREATE TABLE former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL);
INSERT INTO "admissions" VALUES('65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=','651f23319f1fb7538c5a214ec2158770393f3ddd59ec5d22b0e66c6c608db30557e8308313a8444fefaf2ca1da87e17ad9205186852048a23b8bd7ec831442281b');
INSERT INTO "admissions" VALUES('kuRxQqIjmD4pstXEd5WEi+MS/PP5GEkSEDXUv9wDmUA=','AuuS-ATRYao0JpcUqRyWD6pHKYh3pR8MjjM4bElEjxcShIJh7plEo5vtueUyCsPDnMgoUQBY6mLXuoRhZM1YtCxdLI38xMq5HQOEMUHZNGjk6DqLSahXFqoL1jXLN8Zo0G_SlNQMunMzM0-2SfrugFyP0d-aPFsh-CbKfXJ0ubk8zG_SHuIBAXMEpriPXFPvT48m-S4rNk0EaAZkvouhrtUVmTZhwA2PKTBfhpvzZ39Fh3vwWAuLhiXiXLsz5mqZZhB5p8e3Dlb5bAAAAABrOxWPbK78ZkoZAxT_EPxBURXefGmB8DtC5dGi2l8h6R2uDrUQvpgHgQdlFnNUfVvVZNBe1TLKfe7KmiXgKmJvKHVn4Rxub2RlLTEyNy43Ny4xMTYuMg.5f0f8b2643b5c83bff75bb3d9a6d840236c9977cc12384b5ecec8782baf726777441973e1997b0efa8e282dd460312d8486d3b7ee253d2a20e5465b55e93c69e1c.88c4de340b4ccf619ad7488739f749e99596b80313b57c8d670da8a17a5312fb4972ddb0350623d76cdc63efdf2866edb92ccfd776b384f9382223b34dcd79351c');
INSERT INTO "audit" VALUES(1,0,'2027-01-03T03:43:03Z','first','127.0.0.1','/v1/node/adopt node_id="node-127.77.116.1" wg_ip="127.77.116.1"','6475f08f98bb3e17152732b26799fe6e003889c146aa00d1768f93f7f439313a');
INSERT INTO "audit" VALUES(2,1,'2027-01-03T03:43:03Z','','','200 OK','e26c29a251e1ddf278bc0e4ee92d8e09a806ea2325550b482b33662169ed561c');
INSERT INTO "audit" VALUES(3,0,'2027-01-03T03:43:03Z','first','127.0.0.1','/v1/cluster/certificate','85f1fc0c6019a712a39fe9bf896b11d28604efcb55fd83cd7da60c9fa012272f');
INSERT INTO "audit" VALUES(4,3,'2027-01-03T03:43:03Z','','','200 OK','305c0a7783148ee22486828c7ed21ea45dc355681b0074478bc7bf624f52a5d2');
INSERT INTO "audit" VALUES(5,0,'2027-01-03T03:43:03Z','first','127.0.0.1','/v1/node/recovery/copies','6312dcc0a12e6a48f5db4e3c7eb4625a75d89108681b7076f73b7836d98fc34e');
INSERT INTO "audit" VALUES(6,5,'2027-01-03T03:43:03Z','','','200 OK','171c3e297e6fd585ea160113775337da1aea239f4d183b5edbc454c074b1e3b9');
INSERT INTO "audit" VALUES(7,0,'2027-01-03T03:43:03Z','first','127.0.0.1','/v1/cluster/name name="self"','028621be0803e5dbac410ee1311a49699f6ddece05f11d5fa14434949a26a791');
INSERT INTO "audit" VALUES(8,7,'2027-01-03T03:43:03Z','','','200 OK','015b0829430a939baaa8891cc32607cb5c7c8db6a5ecedc028590fe05d5ee192');
INSERT INTO "audit" VALUES(9,0,'2027-01-03T03:43:11Z','first','127.0.0.1','/v1/cluster/statements/secrets','af59d1e17479672e9fab9e1ea8a23f53d14a73feb4ba3c186ea1f0c48b898099');
INSERT INTO "audit" VALUES(10,9,'2027-01-03T03:43:11Z','','','200 OK','7c2f2981c82301a85a65a6832b2633dff6c504af833233c7b7f950319d4332fe');
INSERT INTO "audit" VALUES(11,0,'2027-01-03T03:43:12Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=1','40de43e3ee4cb87641b81e6a538ca5d9070d48390fdb07924d15d0e949cb3caa');
INSERT INTO "audit" VALUES(12,11,'2027-01-03T03:43:12Z','','','200 OK','d24b6b95938689ed102c2ca9a783e0cb8395bf1fc2ec76a542fcceb59a02906d');
INSERT INTO "audit" VALUES(13,0,'2027-01-03T03:43:12Z','first','127.0.0.1','/v1/cluster/statements/secrets','4f4b7cef2532e007e29cac1123ab3898e54f9f2b247f965d6322e992aed99725');
INSERT INTO "audit" VALUES(14,13,'2027-01-03T03:43:12Z','','','200 OK','118457fcef2a61847900b3b6a4ccc579af6b76eb14f3b4c943a8eed887c4915d');
INSERT INTO "audit" VALUES(15,0,'2027-01-03T03:43:12Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=2','768b0dcd7b2cb2a65601686244d86e46fdec7fc181585d3b09ea42d7d27902c6');
INSERT INTO "audit" VALUES(16,15,'2027-01-03T03:43:12Z','','','200 OK','a8233c0ba58d8ddf5c48abc6d232680647f8dfa6e07db8f301405217c45df356');
INSERT INTO "audit" VALUES(17,0,'2027-01-03T03:43:12Z','first','127.0.0.1','/v1/cluster/statements/secrets','972650dfe8c7ab15777e76085f91ead91584d8670591e952a29aff1549e646cf');
INSERT INTO "audit" VALUES(18,17,'2027-01-03T03:43:12Z','','','200 OK','762339a88139c46e7b60292bb58a42c2081e60f1c4281834ceac3c8ea160301a');
INSERT INTO "audit" VALUES(19,0,'2027-01-03T03:43:12Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=3','3c349d2eca43eae6e0e8190b74fd6fcb341ba330fadf433c55c61fa7cbf5df06');
INSERT INTO "audit" VALUES(20,19,'2027-01-03T03:43:12Z','','','200 OK','05c58a723315158d4f12575505239e8e2996ae69c4d9f4869e7e19f4eac3a491');
INSERT INTO "audit" VALUES(21,0,'2027-01-03T03:44:15Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=1','609d79cdd15d7c00ce3c0fa731222f5b171a998bc732fd6971f3acb8d1a6976d');
INSERT INTO "audit" VALUES(22,21,'2027-01-03T03:44:15Z','','','200 OK','a3e576e3d28868ec083ddabad2fd8b636a7199cfe8dd0bed33dccadf2a0d84fa');
INSERT INTO "audit" VALUES(23,0,'2027-01-03T03:44:15Z','first','127.0.0.1','/v1/node/invite/terms','ce355454cbee9f4c22cf8e5cb642a3a4377bce96256f8b612af652ce54e2daad');
INSERT INTO "audit" VALUES(24,23,'2027-01-03T03:44:15Z','','','200 OK','3b869987fbcf7e2477a300c1dc31736bc31f8e708698228ea905bd5c68da0b49');
INSERT INTO "audit" VALUES(25,0,'2027-01-03T03:44:15Z','first','127.0.0.1','/v1/node/invite/signed','9579c81c67e1f4192ac27401719a18590f0d8d249d48e1c09caa4bae738fd522');
INSERT INTO "audit" VALUES(26,25,'2027-01-03T03:44:15Z','','','200 OK','6df001cddf49837dcbd0dc25a74aa6d3646daf1d73c80d7c2758142bccdbd127');
INSERT INTO "audit" VALUES(27,0,'2027-01-03T03:44:15Z','invite ed8c13ea63b2','127.0.0.1','/v1/node/enroll node_ip="127.78.116.2"','9ae3d65de62aabec7e0324406158b5ffd968b328caa7c79a760783a8953b2682');
INSERT INTO "audit" VALUES(28,27,'2027-01-03T03:44:15Z','','','404 Not Found: no node is waiting with this code','5738922a7c077cd95dacfb60eed9470d855b28d5ffe276005972d1704a8334e3');
INSERT INTO "audit" VALUES(29,0,'2027-01-03T03:44:16Z','invite ed8c13ea63b2','127.0.0.1','/v1/node/enroll node_ip="127.78.116.2"','f836a589776dbae7ed4fd5213847aea2304821ddd97f4ed6126f0696fe424be9');
INSERT INTO "audit" VALUES(30,29,'2027-01-03T03:44:17Z','','','200 OK','0eb8db8368e0bd8ecc9a0da90114e8c15615104d225dcc05d82c0541f6e54b39');
INSERT INTO "audit" VALUES(31,0,'2027-01-03T03:44:18Z','first','127.0.0.1','/v1/node/recovery/exported','f7802b1a456076cb84c00c0ca1b138570eb00703af9bfd1579a25180c6fe0b53');
INSERT INTO "audit" VALUES(32,31,'2027-01-03T03:44:18Z','','','200 OK','87c3412e0535a01edab81fb2282d7a47100bafc89504a340e6a8764efdc40d23');
INSERT INTO "audit" VALUES(33,0,'2027-01-03T03:44:23Z','first','127.0.0.1','/v1/node/recovery/copies','e3573f6d48c4a71e1c9ef268294accd31e18db878eea232550a7cc3572868187');
INSERT INTO "audit" VALUES(34,33,'2027-01-03T03:44:23Z','','','200 OK','24981383f3844b9e633d4ac202f2ed5d93bcef14fc85697a57f31af8d57ea487');
INSERT INTO "audit" VALUES(35,0,'2027-01-03T03:44:23Z','first','127.0.0.1','/v1/node/invite/terms','e1fc58e14ab2804ac6acfc4abed9a5d7141e8af972c9da985968784e521b6da0');
INSERT INTO "audit" VALUES(36,35,'2027-01-03T03:44:23Z','','','200 OK','24a39fdaa8e2c56a489dcc7fdda8be5e0f8d3cb959d047480b0fa5bd94d2601c');
INSERT INTO "audit" VALUES(37,0,'2027-01-03T03:44:23Z','first','127.0.0.1','/v1/node/invite/signed','6371212e50f6d424747b17d5462b1235e36279c28287cae94eb4bef8c44f28fc');
INSERT INTO "audit" VALUES(38,37,'2027-01-03T03:44:23Z','','','200 OK','ebd39be8282b6e777d6cb9dee042e72fb92e3eb21cce5c3e02167ff190b673af');
INSERT INTO "audit" VALUES(39,0,'2027-01-03T03:44:23Z','invite 78f46d9cc570','127.0.0.1','/v1/node/enroll node_ip="127.78.116.3"','8894b1ebeb0aa01657631cde29378415461ebc432b6838ecf7d9b3828e20328f');
INSERT INTO "audit" VALUES(40,39,'2027-01-03T03:44:23Z','','','404 Not Found: no node is waiting with this code','b8fc9fc33ed9c78c0ead6963554907a1cef23c2a0e7e3c0f05bc5c132a70010a');
INSERT INTO "audit" VALUES(41,0,'2027-01-03T03:44:24Z','invite 78f46d9cc570','127.0.0.1','/v1/node/enroll node_ip="127.78.116.3"','2b09fecdc298a18c8ade86f09185fa30e03df30512d51eb0c56eb81d4f2444ea');
INSERT INTO "audit" VALUES(42,41,'2027-01-03T03:44:24Z','','','200 OK','190e6199187540e151e8ed3c7e6c9e4c74fe50aa78c48190913253336f1a4745');
INSERT INTO "audit" VALUES(43,0,'2027-01-03T03:44:27Z','first','127.0.0.1','/v1/node/recovery/exported','3d1078f5c4f7b6cf0deda16499c1a15a5f89d2058560ae548336059e08aa6616');
INSERT INTO "audit" VALUES(44,43,'2027-01-03T03:44:27Z','','','200 OK','9119a87bd5842289a4323b22ca3c1e90b5462c48ea84501f1a7d133629827fd0');
INSERT INTO "audit" VALUES(45,0,'2027-01-03T03:45:27Z','first','127.0.0.1','/v1/node/recovery/copies','2bad1130967aa57d1d986bfe333b5546a30f1453605206f9bf2715d623d0d8a9');
INSERT INTO "audit" VALUES(46,45,'2027-01-03T03:45:27Z','','','200 OK','3e0e1180b5a8bd4744e6c3d684071f51d4fff0081d8b977153f7af5efaf4d59a');
INSERT INTO "audit" VALUES(47,0,'2027-01-03T03:45:33Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.116.3"','a3705c5ecdf3988e7e468e037d44908f9a560ba82b2a9a96b3b21c79fbfb8ee8');
INSERT INTO "audit" VALUES(48,47,'2027-01-03T03:45:33Z','','','403 Forbidden: cannot remove node-127.77.116.3: the owner''s signature is missing; the cluster''s owner must sign the text of GET /v1/node/dismissal','602a29ccfb50d12103f3ed1da1f46391377ed5b705fba9ff3d3256918b86d8ef');
INSERT INTO "audit" VALUES(49,0,'2027-01-03T03:45:33Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.116.3"','9df58038f2d187edc1d356eb201b9feff211b4e0098881f2fe10f67b0d5a78a6');
INSERT INTO "audit" VALUES(50,49,'2027-01-03T03:45:33Z','','','200 OK','c951759b3893ed35156eff83a3d3fbf1c8db329bbf6bc3b46f76e2408de67905');
INSERT INTO "audit" VALUES(51,0,'2027-01-03T03:45:33Z','first','127.0.0.1','/v1/cluster/statements/secrets','e6a57bd29b6da3724d8362f65ea8107b6dc9215a48316bfe5d6ea515f821cdb3');
INSERT INTO "audit" VALUES(52,51,'2027-01-03T03:45:33Z','','','200 OK','1adc04be18fd20008577a05362c1511d4700285369b3d088d17749885a34646f');
INSERT INTO "audit" VALUES(53,0,'2027-01-03T03:45:33Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=4','168f984d3afc0f68987ef7f7eb9dded077512e75e363f2593db9e4528045204c');
INSERT INTO "audit" VALUES(54,53,'2027-01-03T03:45:33Z','','','200 OK','e20cf3c7296465557e005f88bd5ba87c83910c67ecd7bda579b95def7fb97521');
INSERT INTO "audit" VALUES(55,0,'2027-01-03T03:45:54Z','first','127.0.0.1','/v1/cluster/statement kind="trusted-disks" sequence=1','0f9aa64ee3940656a03e397210aef05ce95740a4048b93ba9d585b1c4f6d22e1');
INSERT INTO "audit" VALUES(56,55,'2027-01-03T03:45:54Z','','','200 OK','70643812e2300343fba2cd25c153c1ea0e03a1c5cefc2e41c1eee29b8f1e5282');
INSERT INTO "audit" VALUES(57,0,'2027-01-03T03:46:01Z','first','127.0.0.1','/v1/cluster/statements/secrets','a9d9baa933701e70394301d150d916cad7241c9b4843927264d3aae9932afe17');
INSERT INTO "audit" VALUES(58,57,'2027-01-03T03:46:01Z','','','200 OK','7aa7c563f823f2b6dcb8f61a919a10fb257be2f313627133b720a9fac13111cb');
INSERT INTO "audit" VALUES(59,0,'2027-01-03T03:46:01Z','first','127.0.0.1','/v1/cluster/rotation','4228f0169cb25c6a606a0d6e604991ad07ad02ca80110330e6fb4f9249ce813e');
INSERT INTO "audit" VALUES(60,59,'2027-01-03T03:46:01Z','','','200 OK','adf4990e74fa9362d4935f572ed5673fd038b22b29462cfa2e8bb0afdb8efedd');
INSERT INTO "audit" VALUES(61,0,'2027-01-03T03:46:14Z','first','127.0.0.1','/v1/cluster/statements/secrets','88c3c5197bc9e238070f5ac48b6fa6ed91e37a1bf66a73e1c2a8e2047b8cb3e8');
INSERT INTO "audit" VALUES(62,61,'2027-01-03T03:46:14Z','','','200 OK','ba52439da66acbe9d5e7a395a6a01c3ad8192b735d25ce7bcc3b782d1194cf13');
INSERT INTO "audit" VALUES(63,0,'2027-01-03T03:46:14Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=5','3d3a15681f7f5749a0bef98227bdde1860870fa3d038663e86aa5bb1ef0d211a');
INSERT INTO "audit" VALUES(64,63,'2027-01-03T03:46:14Z','','','200 OK','458668f89edc88bc5524d06f74156dead17753c6c475982ee6bbdb1fb35013a8');
INSERT INTO "audit" VALUES(65,0,'2027-01-03T03:48:24Z','first','127.0.0.1','/v1/cluster/statement kind="service-data" sequence=1','463cf0a77fba474fb927339cd2194293f0824ca93d6cf1c44adb96c9c50eb15b');
INSERT INTO "audit" VALUES(66,65,'2027-01-03T03:48:24Z','','','200 OK','13c8bed23a16ba91e3a2225e2d17dae850600241b04585e4029a8fa44ebac0e8');
INSERT INTO "audit" VALUES(67,0,'2027-01-03T03:48:54Z','first','127.0.0.1','/v1/cluster/statement kind="owner" sequence=1','aa4a8391032a728d8e80a647dc281bc804d05a2dfdd34fd702b8a906acaf5ce1');
INSERT INTO "audit" VALUES(68,67,'2027-01-03T03:48:54Z','','','200 OK','a848fe16927a75efbed3fc9f6a43a4da17f4629070c2f3c56596496be652620a');
INSERT INTO "audit" VALUES(69,0,'2027-01-03T03:48:55Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.116.1','f5ea358537bbe89238bf70268ab394a5255224887d292ca73a7b9c85dc441177');
INSERT INTO "audit" VALUES(70,69,'2027-01-03T03:48:55Z','','','503 Service Unavailable: the node has no key for owner 1 yet','886bf963a2de8313c6fa5c0c9bde8c9d13d45e4128857b50c83c3bb1a374e1db');
INSERT INTO "audit" VALUES(71,0,'2027-01-03T03:48:56Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.116.1','bd0841db2d926f6889331a03702bac7887a1bcd7be0a76ddd22abc6b81228665');
INSERT INTO "audit" VALUES(72,71,'2027-01-03T03:48:56Z','','','200 OK','9b14275ae7c5c82cc281cac2115cd6582e68aad7a1c50e562c7a1e3a8e3a8960');
INSERT INTO "audit" VALUES(73,0,'2027-01-03T03:48:56Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.116.1','5d41eb04e98f710ca4d67f0f986ce9a5e73d1261097c781fcc80385dc13b333e');
INSERT INTO "audit" VALUES(74,73,'2027-01-03T03:48:56Z','','','200 OK','d3cde69365fd59192e683cb5cf355e6e7225fa2f7298dc236471f2fa40f8c347');
INSERT INTO "audit" VALUES(75,0,'2027-01-03T03:48:56Z','first','127.0.0.1','/v1/node/recovery/exported','d8b57836e19f755d4adbd9bc62c63e45c161b4c8a296da10ed9f5119a917b60c');
INSERT INTO "audit" VALUES(76,75,'2027-01-03T03:48:56Z','','','200 OK','504a973ee6eb74af50ea123eda7b5ab1305b546021f74ac1b6ac0c6632dc1502');
INSERT INTO "audit" VALUES(77,0,'2027-01-03T03:48:56Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.116.2','b0e28c528ae3edd95e073ef547178ca0bf790716901ea414f687959091f020e9');
INSERT INTO "audit" VALUES(78,77,'2027-01-03T03:48:56Z','','','503 Service Unavailable: the node has no key for owner 1 yet','d0aba97bc8b0725a63f5e6951d2390b36f2538f37ca687bea016bdbcf6debd6c');
INSERT INTO "audit" VALUES(79,0,'2027-01-03T03:48:57Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.116.2','7256320a2e3d9e0c465c7d3fcb410fdaadaa695cc26cdf900050114353a9a4ef');
INSERT INTO "audit" VALUES(80,79,'2027-01-03T03:48:57Z','','','200 OK','3ed6ac96c25b1c4b4d5d3da6971c138fa6eef58580685098ce5df0215bd0278e');
INSERT INTO "audit" VALUES(81,0,'2027-01-03T03:48:57Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.116.2','b03deb280418badfc3de4be451a7cb4e0b5cd6ab1632dc51f34396d4972c44d5');
INSERT INTO "audit" VALUES(82,81,'2027-01-03T03:48:57Z','','','200 OK','83a301889ad6123d8eabc282e557f703df364e54da2c8721ece38b488c3d3d38');
INSERT INTO "audit" VALUES(83,0,'2027-01-03T03:48:57Z','first','127.0.0.1','/v1/node/recovery/exported','d2c55fc2cf13e83920759bdaa4483713ac00535764e61d0dcd105c1d44e3c304');
INSERT INTO "audit" VALUES(84,83,'2027-01-03T03:48:58Z','','','200 OK','9a29cc84efe90b5498a758a9783edae873320bb8a76763e4e71f9e0d257604bb');
INSERT INTO "audit" VALUES(85,0,'2027-01-03T03:48:58Z','first','127.0.0.1','/v1/node/recovery/copies','677bfbade3b95a76dff6eb3fbf4c39fd1acbff1a72b1714aed992309a1fae2df');
INSERT INTO "audit" VALUES(86,85,'2027-01-03T03:48:58Z','','','200 OK','35a452d468f8c01292d8a7f32975c4c7436f79814def62537093db03f86ce312');
INSERT INTO "audit" VALUES(87,0,'2027-01-03T03:48:58Z','first','127.0.0.1','/v1/node/recovery/copies','05a5e7e569834d3adc1f4647809b596c511a43b4057f8242d2edd606d41bc597');
INSERT INTO "audit" VALUES(88,87,'2027-01-03T03:48:58Z','','','200 OK','96cfa6968a5c132d17259f42d1c47815697420bbd4ff438293e0648d2fb39974');
INSERT INTO "audit" VALUES(89,0,'2027-01-03T03:48:58Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=3','d4c896f0666e34077841540b77e9b980cc74681238b92102e7257b46c325876f');
INSERT INTO "audit" VALUES(90,89,'2027-01-03T03:48:58Z','','','200 OK','80822aaa2493a73a8e71f3541854670c1b371b59acddd0ab395ecbed93a07d56');
INSERT INTO "audit" VALUES(91,0,'2027-01-03T03:49:14Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.116.1','e6ce19a259e55f364144e13693ef96cd4f7552d73e0d2655e73cfcf3b102ac1b');
INSERT INTO "audit" VALUES(92,91,'2027-01-03T03:49:14Z','','','200 OK','bbfb3719f130f04bb692e841a284589afe5e7af8a463a5e75cfd4ed5ceed16a5');
INSERT INTO "audit" VALUES(93,0,'2027-01-03T03:49:14Z','first','127.0.0.1','/v1/node/recovery/exported','e3b55cb4d106a4515e091e5a5fd88ca1ebafeea5210c4b793e5976210445edbb');
INSERT INTO "audit" VALUES(94,93,'2027-01-03T03:49:14Z','','','200 OK','7fdbff35c0703a843010a2ef561d6218c04d2e3ea1c4b3ad633eac906436e43f');
INSERT INTO "audit" VALUES(95,0,'2027-01-03T03:49:14Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.116.2','7ebe728fc5e394be9ed24fab94c2adcb6e6232adfaf6ad14dbae1b3f3838ec57');
INSERT INTO "audit" VALUES(96,95,'2027-01-03T03:49:14Z','','','200 OK','87b1a8b5b9838f7fc4775a915714b80c7d628097d4f7ce6e79669cb5c9678431');
INSERT INTO "audit" VALUES(97,0,'2027-01-03T03:49:14Z','first','127.0.0.1','/v1/node/recovery/exported','cd6ef2d54fb6b4075c528c03cdebd3284b4b1c8d3e60308b424d0537a3178660');
INSERT INTO "audit" VALUES(98,97,'2027-01-03T03:49:14Z','','','200 OK','faab3bd457bb31c23b387a87a646210e97c31633b675751906bdcc362ba4511b');
INSERT INTO "audit" VALUES(99,0,'2027-01-03T03:49:14Z','first','127.0.0.1','/v1/backup/create','11a5958f7455ef9737406292e1106731816405acea68e3e9cdc3a8b34a64bf3d');
INSERT INTO "audit" VALUES(100,99,'2027-01-03T03:49:14Z','','','200 OK','fc43242468740a6e88bdb2ef07e5e04f6d3907dbeec11c42c2e640965dbcc40b');
INSERT INTO "audit" VALUES(101,0,'2027-01-03T03:49:15Z','first','127.0.0.1','/v1/node/invite/terms','6f9e08afc991fcca98893305a255ae4e028c4b520ae424aef8cc61199dec3c3c');
INSERT INTO "audit" VALUES(102,101,'2027-01-03T03:49:15Z','','','200 OK','2f3d58659978dab8e8e1a89eff226541963577651f4f9a06f61acbe873b3c13c');
INSERT INTO "audit" VALUES(103,0,'2027-01-03T03:49:15Z','first','127.0.0.1','/v1/node/invite/signed','1a0a6facdef98ed92298f0d490a3f94bc88977c89834d6390c616f3ceda813a6');
INSERT INTO "audit" VALUES(104,103,'2027-01-03T03:49:15Z','','','200 OK','8a50d1976328c6cdfb8defa2ace2807d6d85c748772e2803aa9be2e8b357e6e2');
INSERT INTO "custody_seen" VALUES('node-127.77.116.1',1798947969,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO "custody_seen" VALUES('node-127.77.116.2',1798947969,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO "dismissals" VALUES('2qrsE2EjdilBNWopBhf44ZBgCkut+Vxjfb1KMopalAw=','node-127.77.116.3','f6b040d24fd342df5084e32b33e63d13db4ae3e2d9e169f78bedd91067d955fa0b84cb37a40586262cef8b5b983730fcffe2db0191a3a62141470c1e445a1e6f1c',1798947933);
INSERT INTO "expelled" VALUES('2qrsE2EjdilBNWopBhf44ZBgCkut+Vxjfb1KMopalAw=',1798947933);
INSERT INTO "former_guardians" VALUES('127.77.116.3',1798947933);
INSERT INTO "former_nodes" VALUES('node-127.77.116.3','127.77.116.3','2qrsE2EjdilBNWopBhf44ZBgCkut+Vxjfb1KMopalAw=');
INSERT INTO "gateway_turn" VALUES(1,'127.77.116.1',131);
INSERT INTO "invite_tokens" VALUES('ed8c13ea63b2c74d5f954da9cc2db9446070dedc3a70c75e710e5f497f1a11d7','',1799034255,1798947857,'127.78.116.2','kuRxQqIjmD4pstXEd5WEi+MS/PP5GEkSEDXUv9wDmUA= 8ZBJ34T0  a91f32e307ca42593a283363ef22a8e105af19d8284c7d8b7fcbf0f1771f1147',1798948036);
INSERT INTO "invite_tokens" VALUES('78f46d9cc5708546091bd8bf1d0e93873cc67f9d9502b1658d217defebaf11b1','',1799034263,1798947864,'127.78.116.3','2qrsE2EjdilBNWopBhf44ZBgCkut+Vxjfb1KMopalAw= PVPHDDJD  1eda27c77366e1bb385a0177e09043ef4c3ab4dfc11b3428f6e11ac5cd3634ba',1798948044);
INSERT INTO "invite_tokens" VALUES('eb7cd0e8089b5366e52293ed3a81c9ed89a3974ca42d892f38bc7c7c666f7dfe','',1799034555,NULL,NULL,NULL,NULL);
INSERT INTO "operators" VALUES('127.77.116.254');
INSERT INTO "peers_revision" VALUES(1,1798947731);
INSERT INTO "schema_version" VALUES(1);
INSERT INTO "schema_version" VALUES(2);
INSERT INTO "schema_version" VALUES(3);
INSERT INTO "schema_version" VALUES(4);
INSERT INTO "schema_version" VALUES(5);
INSERT INTO "schema_version" VALUES(6);
INSERT INTO "settings" VALUES('admin_key_sha256','53cf521de213bd683352f860b75ef39bc184aa47f6bb26906e03cb961bafc6bb');
INSERT INTO "settings" VALUES('cluster_secret','4ee35cb9132d7febfe842d387dc8eac409e8a1b84580bd1949dc104116bafe0a5f6a8fc46f0430d1e189f66a84bd710f962550aeabd8b981ab60f98372248978041fdbc529f6a782a6e5ba98a6205080e77e7c47012e2df39331263279ca45217edba7de3f1bf521d2ddf2e06e87a6af4bd1243673af8aba94a919f860c537989a1db12730e00f3052e86ed7b2ec37c8b340ca739a5aebfc751e3b7ad5b14852b669f9913d');
INSERT INTO "settings" VALUES('cluster_id','bf36704197f58b7c');
INSERT INTO "settings" VALUES('cluster','65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=');
INSERT INTO "settings" VALUES('owner_public_key','174d4b610468b9cce81cdc2b12ec24e16a3a00586318d0766939246ac1683d3dcf85cad565835d33bfbe0b70698a86bf76297fb3cee293fb74f483a3701497adbb74986a9903d7b204fa8f788e0ba3bd919e9c4649e4207ae6c125ef2c351359fba7edd3dfea1abd641a301b57359814865d1a7223f29e341d72d0ba6227e8c700ff07a1aaef4487c78b50ba13d8ca4a4867208f67c9494a92b91fd324e4');
INSERT INTO "settings" VALUES('common_data_begins','node-127.77.116.1');
INSERT INTO "settings" VALUES('last_seen','{"node-127.77.116.1":1798948213,"node-127.77.116.2":1798948207}');
INSERT INTO "settings" VALUES('certificate_signature','aa9050e19a00871a7d769d3fa6175ea36957ca8ad70de9843876ca946215da0a71884233610483a1d4ac49a751b04bf881708a06a81925a756a73da8ded615591b');
INSERT INTO "settings" VALUES('cluster_name','self');
INSERT INTO "settings" VALUES('revision:00000000000000000001','{"at":"2027-01-03T03:43:12Z","statement":{"cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"settings","sequence":1,"body":"[credentials.app]\ntoken = \"<secret>\"","signatures":["72e0f3fb26a8e819b42d3ebd07750ac3c475c12c9535f7f60ee19051918ea27c1e971bf67ef08faad761da21f1f79b275a40aa61cc3bddfe7e6b33a41cb99a4f1c"],"secret_sha256":"c8dcd8e7fea1a4d12a2bfc1b01a8bf736ed70bcf85fabbddc02eac56f1ebeb14"}}');
INSERT INTO "settings" VALUES('ever_finalized','true');
INSERT INTO "settings" VALUES('finalization','{"version":"0.5.0~dev","finalized":true}');
INSERT INTO "settings" VALUES('revision:00000000000000000002','{"at":"2027-01-03T03:43:12Z","statement":{"cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"settings","sequence":2,"body":"[credentials.app]\ntoken = \"<secret>\"\n\n[label.site1.update]\nminimum_age_hours = 1\nwindow = \"sun 02:00-04:00\"\n\n[label.site10.update]\nminimum_age_hours = 10\nwindow = \"sun 02:00-04:00\"\n\n[label.site11.update]\nminimum_age_hours = 11\nwindow = \"sun 02:00-04:00\"\n\n[label.site12.update]\nminimum_age_hours = 12\nwindow = \"sun 02:00-04:00\"\n\n[label.site13.update]\nminimum_age_hours = 13\nwindow = \"sun 02:00-04:00\"\n\n[label.site14.update]\nminimum_age_hours = 14\nwindow = \"sun 02:00-04:00\"\n\n[label.site2.update]\nminimum_age_hours = 2\nwindow = \"sun 02:00-04:00\"\n\n[label.site3.update]\nminimum_age_hours = 3\nwindow = \"sun 02:00-04:00\"\n\n[label.site4.update]\nminimum_age_hours = 4\nwindow = \"sun 02:00-04:00\"\n\n[label.site5.update]\nminimum_age_hours = 5\nwindow = \"sun 02:00-04:00\"\n\n[label.site6.update]\nminimum_age_hours = 6\nwindow = \"sun 02:00-04:00\"\n\n[label.site7.update]\nminimum_age_hours = 7\nwindow = \"sun 02:00-04:00\"\n\n[label.site8.update]\nminimum_age_hours = 8\nwindow = \"sun 02:00-04:00\"\n\n[label.site9.update]\nminimum_age_hours = 9\nwindow = \"sun 02:00-04:00\"\n\n[members]\nsite1 = []\nsite10 = []\nsite11 = []\nsite12 = []\nsite13 = []\nsite14 = []\nsite2 = []\nsite3 = []\nsite4 = []\nsite5 = []\nsite6 = []\nsite7 = []\nsite8 = []\nsite9 = []\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["2c7ac9f395e44836391acb4e634fc01765bef814c5382f6664954ac3210556087125f0fd25c608442da39e1f6461abdda87cc74cba074f58f1d3285e6f4d6e521c"],"secret_sha256":"fd1c79b42720018a8758c0fe978c52098237de2b7e7d43545dd334fe53d148c1"}}');
INSERT INTO "settings" VALUES('revision:00000000000000000003','{"at":"2027-01-03T03:43:12Z","statement":{"cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"settings","sequence":3,"body":"[credentials.app]\ntoken = \"<secret>\"\n\n[label.site1.update]\nminimum_age_hours = 1\nwindow = \"sun 02:00-04:00\"\n\n[label.site10.update]\nminimum_age_hours = 10\nwindow = \"sun 02:00-04:00\"\n\n[label.site11.update]\nminimum_age_hours = 11\nwindow = \"sun 02:00-04:00\"\n\n[label.site12.update]\nminimum_age_hours = 12\nwindow = \"sun 02:00-04:00\"\n\n[label.site13.update]\nminimum_age_hours = 13\nwindow = \"sun 02:00-04:00\"\n\n[label.site14.update]\nminimum_age_hours = 14\nwindow = \"sun 02:00-04:00\"\n\n[label.site2.update]\nminimum_age_hours = 2\nwindow = \"sun 02:00-04:00\"\n\n[label.site3.update]\nminimum_age_hours = 3\nwindow = \"sun 02:00-04:00\"\n\n[label.site4.update]\nminimum_age_hours = 4\nwindow = \"sun 02:00-04:00\"\n\n[label.site5.update]\nminimum_age_hours = 5\nwindow = \"sun 02:00-04:00\"\n\n[label.site6.update]\nminimum_age_hours = 6\nwindow = \"sun 02:00-04:00\"\n\n[label.site7.update]\nminimum_age_hours = 7\nwindow = \"sun 02:00-04:00\"\n\n[label.site8.update]\nminimum_age_hours = 8\nwindow = \"sun 02:00-04:00\"\n\n[label.site9.update]\nminimum_age_hours = 9\nwindow = \"sun 02:00-04:00\"\n\n[members]\nsite1 = []\nsite10 = []\nsite11 = []\nsite12 = []\nsite13 = []\nsite14 = []\nsite2 = []\nsite3 = []\nsite4 = []\nsite5 = []\nsite6 = []\nsite7 = []\nsite8 = []\nsite9 = []\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"2d8168e28811a1c89b0002fcacd295e7002f18a6e01db4e3a697725a37bc771135391f2ec616bd7c22726680a247bf24d28d810f308811440ef87dcfff3ff8021c\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["006351431fae7c445261074fdaa87f989998f8af9e0a2f0ac0f3e09171c1bba861c72b64352372ebb4b36175ae9b3d5216c95a4eed26e96809e5023054696e7d1b"],"secret_sha256":"c532e4780a78bc9efd82db1079bdd1c02b30c508259629439ed0b86981dbfbe0"}}');
INSERT INTO "settings" VALUES('handout:ed8c13ea63b2c74d5f954da9cc2db9446070dedc3a70c75e710e5f497f1a11d7','{"answer":"","kept_at":1798947857}');
INSERT INTO "settings" VALUES('handout:78f46d9cc5708546091bd8bf1d0e93873cc67f9d9502b1658d217defebaf11b1','{"answer":"","kept_at":1798947865}');
INSERT INTO "settings" VALUES('revision:00000000000000000004','{"at":"2027-01-03T03:45:33Z","statement":{"cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"settings","sequence":4,"body":"[credentials.app]\ntoken = \"<secret>\"\n\n[label.site1.update]\nminimum_age_hours = 1\nwindow = \"sun 02:00-04:00\"\n\n[label.site10.update]\nminimum_age_hours = 10\nwindow = \"sun 02:00-04:00\"\n\n[label.site11.update]\nminimum_age_hours = 11\nwindow = \"sun 02:00-04:00\"\n\n[label.site12.update]\nminimum_age_hours = 12\nwindow = \"sun 02:00-04:00\"\n\n[label.site13.update]\nminimum_age_hours = 13\nwindow = \"sun 02:00-04:00\"\n\n[label.site14.update]\nminimum_age_hours = 14\nwindow = \"sun 02:00-04:00\"\n\n[label.site2.update]\nminimum_age_hours = 2\nwindow = \"sun 02:00-04:00\"\n\n[label.site3.update]\nminimum_age_hours = 3\nwindow = \"sun 02:00-04:00\"\n\n[label.site4.update]\nminimum_age_hours = 4\nwindow = \"sun 02:00-04:00\"\n\n[label.site5.update]\nminimum_age_hours = 5\nwindow = \"sun 02:00-04:00\"\n\n[label.site6.update]\nminimum_age_hours = 6\nwindow = \"sun 02:00-04:00\"\n\n[label.site7.update]\nminimum_age_hours = 7\nwindow = \"sun 02:00-04:00\"\n\n[label.site8.update]\nminimum_age_hours = 8\nwindow = \"sun 02:00-04:00\"\n\n[label.site9.update]\nminimum_age_hours = 9\nwindow = \"sun 02:00-04:00\"\n\n[members]\nsite1 = []\nsite10 = []\nsite11 = []\nsite12 = []\nsite13 = []\nsite14 = []\nsite2 = []\nsite3 = []\nsite4 = []\nsite5 = []\nsite6 = []\nsite7 = []\nsite8 = []\nsite9 = []\n\n[node.\"node-127.77.116.2\".services.app]\nrun = true\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"2d8168e28811a1c89b0002fcacd295e7002f18a6e01db4e3a697725a37bc771135391f2ec616bd7c22726680a247bf24d28d810f308811440ef87dcfff3ff8021c\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["1dc9f8b8ed443b34ee212a8d0ccfac065b2cdb2835f1242ed74ad87cef74a9e54b33486a440a5c496de192343a12fef27004cfef5f8d5700204b3e20e41975901c"],"secret_sha256":"7e866219f43860debd33c8f004084afc3eb88d7ce9719f2f1cb659bb5299ceca"}}');
INSERT INTO "settings" VALUES('exposed','{}');
INSERT INTO "settings" VALUES('statement:trusted-disks','{"body":"epoch = 0\nnodes = [\"node-127.77.116.3\"]","cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"trusted-disks","sequence":1,"signatures":["6a34257c971c5e08010354a8331b3a248050ff44dfc82cfcc291d189f56207c638910696e72c99a572a5d2f9435cd6f0d9859d7f5c894a0f95a65fd976bca8281c"]}');
INSERT INTO "settings" VALUES('statement:rotation','{"body":"epoch = 1\nissuer = \"0xA0FD13bad62bDeA2BfD6C34AC17f9a5eDa650cE2\"\nearlier = [\"0xa38bc2495E56E0eBA2dd31Ea6B35Df6025D0dcbA\"]\ncertificate = \"4c815276aafc155b9a147c08fdd57bc0fa26172f9b45ec253f26c220b1d7ee03\"\nreplaces = [\"03843141d93468e4e83a8b49a85716aa0bd635cb37c668d06fd294d40cba7333\"]\n\n[after]\nsettings = 4\n\n[nodes]\n\"node-127.77.116.1\" = \"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=\"\n\"node-127.77.116.2\" = \"kuRxQqIjmD4pstXEd5WEi+MS/PP5GEkSEDXUv9wDmUA=\"","cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"rotation","sequence":1,"signatures":["c62b3b9a67ba484e83425eb53fb22a775823affec4a1b414884692356c0cf5600f1b6e753dd43c2d84f1ac5bb338c748645599363ea23460c9d8e95c1e3d270a1c"]}');
INSERT INTO "settings" VALUES('rotated','{"epoch":1,"behind":[],"withdrawn":["API key first"],"is_unsigned":false}');
INSERT INTO "settings" VALUES('revision:00000000000000000005','{"at":"2027-01-03T03:46:14Z","statement":{"cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"settings","sequence":5,"body":"[credentials.app]\ntoken = \"<secret>\"\n\n[label.site1.update]\nminimum_age_hours = 1\nwindow = \"sun 02:00-04:00\"\n\n[label.site10.update]\nminimum_age_hours = 10\nwindow = \"sun 02:00-04:00\"\n\n[label.site11.update]\nminimum_age_hours = 11\nwindow = \"sun 02:00-04:00\"\n\n[label.site12.update]\nminimum_age_hours = 12\nwindow = \"sun 02:00-04:00\"\n\n[label.site13.update]\nminimum_age_hours = 13\nwindow = \"sun 02:00-04:00\"\n\n[label.site14.update]\nminimum_age_hours = 14\nwindow = \"sun 02:00-04:00\"\n\n[label.site2.update]\nminimum_age_hours = 2\nwindow = \"sun 02:00-04:00\"\n\n[label.site3.update]\nminimum_age_hours = 3\nwindow = \"sun 02:00-04:00\"\n\n[label.site4.update]\nminimum_age_hours = 4\nwindow = \"sun 02:00-04:00\"\n\n[label.site5.update]\nminimum_age_hours = 5\nwindow = \"sun 02:00-04:00\"\n\n[label.site6.update]\nminimum_age_hours = 6\nwindow = \"sun 02:00-04:00\"\n\n[label.site7.update]\nminimum_age_hours = 7\nwindow = \"sun 02:00-04:00\"\n\n[label.site8.update]\nminimum_age_hours = 8\nwindow = \"sun 02:00-04:00\"\n\n[label.site9.update]\nminimum_age_hours = 9\nwindow = \"sun 02:00-04:00\"\n\n[members]\nsite1 = []\nsite10 = []\nsite11 = []\nsite12 = []\nsite13 = []\nsite14 = []\nsite2 = []\nsite3 = []\nsite4 = []\nsite5 = []\nsite6 = []\nsite7 = []\nsite8 = []\nsite9 = []\n\n[node.\"node-127.77.116.2\".services.app]\nrun = true\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"2d8168e28811a1c89b0002fcacd295e7002f18a6e01db4e3a697725a37bc771135391f2ec616bd7c22726680a247bf24d28d810f308811440ef87dcfff3ff8021c\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["c72897ebf4410a0fa30489e74d14139ea7b1d2234ab776e17e514d81d8b1813c55cac011c9ccf176582d1e466f64195ee6e04e51f6092d4166360379c816bb1c1b"],"secret_sha256":"587e735858614b11f9f4ae99000a39efde69dd53391ef690c6f0a204ad100f73"}}');
INSERT INTO "settings" VALUES('statement:settings','{"body":"[credentials.app]\ntoken = \"<secret>\"\n\n[label.site1.update]\nminimum_age_hours = 1\nwindow = \"sun 02:00-04:00\"\n\n[label.site10.update]\nminimum_age_hours = 10\nwindow = \"sun 02:00-04:00\"\n\n[label.site11.update]\nminimum_age_hours = 11\nwindow = \"sun 02:00-04:00\"\n\n[label.site12.update]\nminimum_age_hours = 12\nwindow = \"sun 02:00-04:00\"\n\n[label.site13.update]\nminimum_age_hours = 13\nwindow = \"sun 02:00-04:00\"\n\n[label.site14.update]\nminimum_age_hours = 14\nwindow = \"sun 02:00-04:00\"\n\n[label.site2.update]\nminimum_age_hours = 2\nwindow = \"sun 02:00-04:00\"\n\n[label.site3.update]\nminimum_age_hours = 3\nwindow = \"sun 02:00-04:00\"\n\n[label.site4.update]\nminimum_age_hours = 4\nwindow = \"sun 02:00-04:00\"\n\n[label.site5.update]\nminimum_age_hours = 5\nwindow = \"sun 02:00-04:00\"\n\n[label.site6.update]\nminimum_age_hours = 6\nwindow = \"sun 02:00-04:00\"\n\n[label.site7.update]\nminimum_age_hours = 7\nwindow = \"sun 02:00-04:00\"\n\n[label.site8.update]\nminimum_age_hours = 8\nwindow = \"sun 02:00-04:00\"\n\n[label.site9.update]\nminimum_age_hours = 9\nwindow = \"sun 02:00-04:00\"\n\n[members]\nsite1 = []\nsite10 = []\nsite11 = []\nsite12 = []\nsite13 = []\nsite14 = []\nsite2 = []\nsite3 = []\nsite4 = []\nsite5 = []\nsite6 = []\nsite7 = []\nsite8 = []\nsite9 = []\n\n[node.\"node-127.77.116.2\".services.app]\nrun = true\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"2d8168e28811a1c89b0002fcacd295e7002f18a6e01db4e3a697725a37bc771135391f2ec616bd7c22726680a247bf24d28d810f308811440ef87dcfff3ff8021c\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"settings","secret":"c665925d084e6f6bf66f0dd9ed856f9563993598484c7c7d0b2be9010e937b115e04c81aac6d5eb65eabe20b47bcb1ea9a1b0e0de101ca683e8ebf59c8007504caa99e4e8f199c0ec5196355add627cf04f83ba14cd7612c9017d7c07d2462ac87ca0ba3e99a31ac7807bbd6321ad9ad5a62a307a69cdcaac0243cbf8ac22fb1d097184584127c35e95bb036304180148454655ba7b48f62311d9fcb4a25cb56eff47d09560e4b","secret_sha256":"587e735858614b11f9f4ae99000a39efde69dd53391ef690c6f0a204ad100f73","sequence":5,"signatures":["c72897ebf4410a0fa30489e74d14139ea7b1d2234ab776e17e514d81d8b1813c55cac011c9ccf176582d1e466f64195ee6e04e51f6092d4166360379c816bb1c1b"]}');
INSERT INTO "settings" VALUES('statement:service-data','{"body":"node = \"node-127.77.116.1\"\nservice = \"app\"\naction = \"set-aside\"\nbegin_before = 1798948704","cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"service-data","sequence":1,"signatures":["6f665658d9deda034399d11ce9047c677bebabf690bbb51a0c8f270859bcdebd7435b2ff346935df2d65bd2a88e862c4547de3d341c3f34c969be8e27f7ed6271c"]}');
INSERT INTO "settings" VALUES('statement:owner','{"body":"{\"founder\":\"0x27a5B706CD86a69C0aD3Cc2498DbE05E3F5c83B6\",\"cluster\":\"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=\",\"links\":[{\"threshold\":1,\"holders\":[{\"wallet\":\"0x27a5B706CD86a69C0aD3Cc2498DbE05E3F5c83B6\",\"seal_to\":\"04a6b88f5c53ef4f8f26f92e2b364d04680664be8ba1aed515993661c00d8f29305f869bf3677f45877bf0580b8b8625e25cbb33e66a99661079a7c7b70e56f96c\"},{\"wallet\":\"0x8F0A4cBFb07a0EF2eF0DBea2d7A9f6F6beBb4170\",\"seal_to\":\"04eb5c2e125fafccb1e76628aaa1859b707f49809acf013692bf9c8d77d40989799b8a77ea80d4bf3d6983c91ec8ce15f6838a093db08f8cd536829e9a4f510d37\"}],\"kept_sha256\":\"cafcad2bda5e223094c9e04680327494102d61af5311c188fc499eae75a8337c\",\"signature\":\"35241f15c3ac5d3cf8a24649749961e5ba224d30be3fec809eae06550a617ef13872dc8c18c46e9046c3d70a80cffeb8244119ccdb3c8293fb8ad965896a6e711b,87a3dc279f353df60d9e4f57a4afffc0ea276ef2c6d0940aad9d010a40ab45421e20ddc3b4752999f53da81a0d2f0b92264d5bab4365b012f7edd727ece0c8591b\"}],\"kept\":\"CRUIpgeZC2Gpn7lH5YTJji_xfLIOPJjut6Iy9qiiWCVXmcthwMNB-15_RuVAYS6Irw77yuYgWYUsbZcLMOxY27ODve-WYFU10kFxzJ8y7__ANMSPCfUlGCLGJEsrrvYe1tZDNLe_IG7bY_rXfoM_3PPISi7I0jzlbOar_CnffEn_ozhbV71mPqWEcre_--7S\"}","cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"owner","sequence":1,"signatures":[]}');
INSERT INTO "settings" VALUES('recovery-copy:65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=','{"public_key":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","operator_key":"tVVMiiXtESJDpLMESmBzWtS5Ej5nf85M5DrMG9Wnrzs=","sealed_key":"0408181cb56d0ea4116c49b5d7e71435f97af63f957207994fc633ed57196c3d6449e7a0f4fb7d0dd3c9f3f77b6005f0c469daf2a21987977a441ec156f46acc80024d95b4b30f7dc51f8dbb7d92f4f2b34815cb5fa590923298d7eeb9c5ab0bf933d477a273e824cd1f43bc9c753dea5b0e239c4ad0b4bbd7b6c2705086da3dee24d006434eae5e493b250b44d1b52686bf57ae92006ddc1dd23a4be501986f880495d9d8362e2eb3746fcd40312acc33fd2e7a39d957a0d92a35315f8265b9ca49294dc8c98bc763b1e8fd8a8a3d3ed138848fea512b8822455d2b60d3d23801839e74dbdd3692ad88e34796dd9650235b60907a615a68a48017c7d8de900b800f0fcd4448192908f0ead6d52c28ea84a62c0429effd263f3779b555bf0eafe3aec70553a6db21b40727bc72ce711078b872b6044c1c2bec1d2c50a3a325447461","file":"3ce4545f99476c55842624e4f73562205a401da4523af7fdf281b098e0175ac856ad0d819dbc9f486c8104c63638ec3a518307db09a53752ce559ca7f1abc232d8789d62f37a4b6d0cfc81b8018f302e90b993ae7d3f3bf413246cf305fa6304d8c6d4b275ed6fa73b091f482306efdf01fc5775a97d53ce5b810eb576073ad16069cd1b99a87c946fa41e5ba08d1712cc0992b77aafd5dea529517245f65ec2f66a975f03416cdac4657c8320225b7ad5885648f624cd8bdf5ae6b6dac744c3e475296d115774db2f090baf654d243a63ff0f99656bbfc4d38bd5adffce14db32053772e67d006448a1dd092ac3384e797d7344fc78d24a3f5caab2b01e1f17890a4ca6841e2c9b7b8edb6d7b65568b97c240216e3fbd9eff9ce19e05f734c7df4e1d3451e60340f95993afdbaee89ac31a3d8d565382b3ba89c5deae83a7799e1a352e7db49fa8de9a94646f3be789455a4a4b882c09a4882d73f4a457a815e59b52d3239949355a066252328bd20fd81db0607284b3eb9fffe79dcf4dbfa02667e183b5b95e72431fce1a0e7466676eebc61345ca5e916e861cb03cfbe87cd84ad98105980d6039351754448ccde179de16e508a6db8855218e398afa09a16d4c06af05418ca1147e415dac01391661bef1bbf6a681bc4bb79faad119c67632764edf1197c5b09d75ac48ffa7e492b335aae2b6cfdef09df4c1e8f3495a9de31bab889b88c089516f5f605b828b064057fc8f9bb9"}');
INSERT INTO "settings" VALUES('recovery-copy:kuRxQqIjmD4pstXEd5WEi+MS/PP5GEkSEDXUv9wDmUA=','{"public_key":"kuRxQqIjmD4pstXEd5WEi+MS/PP5GEkSEDXUv9wDmUA=","operator_key":"mN170nKikR/ACo1i4iem9B7IwfcwSadrQwEBIPRV11M=","sealed_key":"0499b62d2f61a529165768df71409f2d0cf000339b4d103f57f55001ba828ca695013ce5797087e5151199a774dd906c5d4ba3914c7cc13ec4c47cc6473961c6f1d4e33d4e782c5807f6e514ecc1392a38853594c8ab43c49fcea8812675abd2e5fc3fee788e06244f4bb42cff2d52da99a7e58927dec0d5c4c0013c6da863c3422cf41987c09edbf2a99b07340f0af2634f9244b0f1ec70fd100f47ec3249965b049ea96789f2fa60f365bae5287e51a5b112585d442db4806466d7bd3100b076b321d4aef31a93adb2ae8cd60f3dca324c88f51e968ad8af8bbd3ab98278a295450f19968dbef076f6d22e10bbec966a954ef7437352076a808bce9de712e6ff2f3fe39b1fd7cd893ee2015e442b9059eefd32f34e317b4f16aa61bad80eb645be1a82a711d28be5e7957432bb2acb550c5a27b1526b9637fd801ec55ee7eeceee","file":"b7d0b76e3c14df33abf79965e007dd08fd46c1fe6b3ae098b8950fb8d272bcf96266d00ebc4a6802e0a3ffd7124398ad39b1079f94c955ab4fa457fc1b5a4d7501bc3ed3ed343d1c666becb55df8b64cd1d322db13b23bc8cc603b50a6b08143ee845ecf512e01b5124e645ad0afc17f95b1bc999edf8e30efbdd90e9612e98e7811b61f594f50ded5b84177f400b1bd02c4202ca541d74b6023b4dcd27cff960a0ea9b37810f418e50584735007c3626cb43cab134214cb777928996b46e438468e155a9d53e0521a0476b019667a42060a6a63bb902fe354164a81f2d02c2bcf89c43b1b68998ba6139bc80d58698b081202efc9a34cf2f5e5ebcf6ac6c5a37ddeb011066338d9d9971dc7a06001fcc642507c57858faa15f40baf5e17d909ac0d564d3ddfc5155102f5eb5436b291d4e2e40f00c89ad8dd13979b1eb94bc6090645a892ce18ecb06b9877100c3575fde13685869aa85303c88afeb91a95706160693870f98e1e051ed4e094184592937038db0f09da84c37f5cd90fcf6a39a3a53fec2bd23f0b19769952ed4de09c77bf4b3ed324c25ab8373906ff50737234c818775af0cb3b78f8c5b7c6254114ffc56df41d5a03a0192b7ed4e8a9eb4a32ce1e5eaeb07cf31e6e2083ddc16fcd9d4b18c08e571d800fb6782b5d73cf3780d27c5692e1d3839356bfe976397fee7bcbb0ca0f20b3df1da6ab3fc21f9a15f8e9d232134a57513fdb7789478a639d6afd0819ef3d"}');
INSERT INTO "settings" VALUES('statement:backup-key','{"body":"cluster_id = \"bf36704197f58b7c\"\nrecipient = \"age1dvgl9fwz6tl0csl25t28rqsw7479fn638t3jadt0augkshudyfas9m25nz\"\nsigner = \"0x9eeddC0d870824e22Ec7e4e0223c842B3703373a\"\nsealed_identity = \"04edc1848132eee11204e212c1a65e426ef05a932b5d0344038e4dec59004b549747a516f53a7cc6971159ecd7f0463b572c4c32f84c4b936a9aa12f436702f2e862dd2c767dc0b1c19e9011f4ae3de425572f2be1f1a6b7ed19f8b48c9625d200bfb7f8b9a6612388b545f4d0fc9ab399e31e501f34f633e32038919f9c5f1a6a34ea97a2ba1bed55990b6c3073d7188641c8d91d4151584e9142552653e07e2e0402dd1e20e963720e73394da73aae13449cb0a24b147a585d8768c4f7aa69069fc774dec89a718ae94a991d44d862ccc877a05c91b1fe8624f916bebcf8577c1b6ac2c85908b426a1da3ea244a3e5ed5f892121147936bff03473d21f15ebac7aa64648810686bc4144d06a3bb1a73f5cd59ca78ed5645fdfb92bde218b124e3fa78cec95b8bb5ce0263f3a7d032aad39d32bfc8b187eb50d6eca6798d7575d28\"\nowner = 1\nearlier = \"60e81a13dfc73886d7326dd18949f10a4d95d7cc6b01d0a841cf17dbe69b581bc86695304acfcb67606787fa6d3b8efa65a3cff0b8cc0e18d512d22a\"","cluster":"65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=","kind":"backup-key","sequence":3,"signatures":["c182ef959b393d41989ac8a2f508840ba7b0f008adc9c8c55f615b6d170d65a307d9ddd20ff8c0b619c61dda396e0be4cd4e29afee979258cfad20ac26551aca1c"]}');
INSERT INTO "settings" VALUES('invite:node-127.77.116.4','{"digest":"eb7cd0e8089b5366e52293ed3a81c9ed89a3974ca42d892f38bc7c7c666f7dfe","invite":"AuuS-ATRYao0JpcUqRyWD6pHKYh3pR8MjjM4bElEjxcSyugOHlzayKXG-VISKpucXDn_JrOXFhw42Bh3GmBOkYuaPjkTGFwVXUyBUnaq_BVbmhR8CP3Ve8D6Jhcvm0XsJT8mwiCx1-4DIqTzjRc1CoyON6l-v6VmlhTEMK02-vualh8m17Db5l4EpriPXFPvT48m-S4rNk0EaAZkvouhrtUVmTZhwA2PKTBfhpvzZ39Fh3vwWAuLhiXiXLsz5mqZZhB5p8e3Dlb5bAAAAABrOxa704z_rE8y725s12_FhsmFyFhnNhVY_-oS8_lPQn_0RYpZz9XY33cqnRdmVqBEDFesvxR-nkKCEZ0uYGma48nkRBxub2RlLTEyNy43Ny4xMTYuNA","sealed_operator_key":"04c7f8f208ec3f1b6eb91765fcb022b1a904d26deb39f29b8c6d94466d059742ed252296b950a3e0ce11e1d9d9371770de9564a5c70cc7c8dae5502dd8270ab80f440e31c13322460e7539d8ef32e926356f7a13a7b1c2ce19d783b59e1ba76a453a00bec2cd9e00e423d2c60d834a9331cc46f3d2e9f00cc2080f220e7d99627b02442050eb66699344a6e1864112244cdfb4767d79467211993a3a9a33ca70bd"}');
INSERT INTO "update_rollout" VALUES(1,0,0);
INSERT INTO "wireguard_peers" VALUES('node-127.77.116.1','127.77.116.1','65L4BNFhqjQmlxSpHJYPqkcpiHelHwyOMzhsSUSPFxI=','127.78.116.1',51820,'8e3323da4a1a8386b10c4875ecdd097c36bb37b90d687826cd76ee168fd1238246c1505ca79c4c78811e80322bd93565615df0562420119e480256df151c93b2eaf64d56b57974c83df3241d6a0ef400dd7d0daf58ebd1201ee7e9fd',1798947783,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO "wireguard_peers" VALUES('node-127.77.116.2','127.77.116.2','kuRxQqIjmD4pstXEd5WEi+MS/PP5GEkSEDXUv9wDmUA=','127.78.116.2',51820,'8f35d0533eeddcd5e4af5a96896550e25fa9a18d0d7da5faba7bfcf3eebe450a4cb8d66347610c275c76dfcbb043060235dbafc7cf2a7bcaeab984fde7025b4d67ef09bb34b87eb2e99956a4f18af62b2dfd3449bdd7832bdc7925f6',1798947857,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO "write_receipts" VALUES(1,'b351095336e00ab992b00ba29200efef','0 1 0 ');
INSERT INTO "write_receipts" VALUES(2,'16321f09b5c5cea0ee2baa9bfffde250','0 0 1 1 ');
INSERT INTO "write_receipts" VALUES(3,'db175187378b9f687559dd32431487a4','0 1 1 1 1 1 ');
INSERT INTO "write_receipts" VALUES(4,'01e8e2d55a7761df4ef51b0033566bd8','0 1 0 ');
INSERT INTO "write_receipts" VALUES(5,'e78328e3f8a1336b42f198bfb6ca9c0a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(6,'a986eca682f2b10566273baa2a6efb53','0 1 ');
INSERT INTO "write_receipts" VALUES(7,'9ded68bc70eaed8aa756337473c3cdcb','0 1 ');
INSERT INTO "write_receipts" VALUES(8,'1c419315bf4fa41eea37c51c904a28a5','0 1 ');
INSERT INTO "write_receipts" VALUES(9,'ea35f86655963376bd4095996092b5d7','0 1 ');
INSERT INTO "write_receipts" VALUES(10,'f7a3dc58b8cf3301b99ab551dee8dbeb','0 1 0 ');
INSERT INTO "write_receipts" VALUES(11,'fa6e9c51c016d47cdc3d6d8c8de5233f','0 1 0 ');
INSERT INTO "write_receipts" VALUES(12,'b23f216afebbcf9f136910b3a6b7fafc','0 1 ');
INSERT INTO "write_receipts" VALUES(13,'a86cb83ae448f0373837faf20f2b9817','0 1 0 ');
INSERT INTO "write_receipts" VALUES(14,'a01ba71f868a7c4cbcc64a0da387a637','0 1 0 ');
INSERT INTO "write_receipts" VALUES(15,'ef33b8618dea9c72b392def722c4295a','0 1 ');
INSERT INTO "write_receipts" VALUES(16,'ed9571bc4c3175ce2d81e21dd8824c4f','0 1 0 ');
INSERT INTO "write_receipts" VALUES(17,'c738d590d5093c9366a9effc42a60a73','0 1 0 ');
INSERT INTO "write_receipts" VALUES(18,'f841073e114a6cd5400ff8b848181c43','0 1 0 ');
INSERT INTO "write_receipts" VALUES(19,'e6c85dca650556b8edf3ea134ab58cd0','0 1 0 ');
INSERT INTO "write_receipts" VALUES(20,'070a4b3836dd935db7bb18dc424860c5','0 1 ');
INSERT INTO "write_receipts" VALUES(21,'9c027cb3f7bbb9126192c9eed9cc354e','0 1 ');
INSERT INTO "write_receipts" VALUES(22,'364e0026cf8d279466cc44a03a092090','0 1 0 ');
INSERT INTO "write_receipts" VALUES(23,'34edbb53e7a1f18a28b25af2a63acd88','0 1 ');
INSERT INTO "write_receipts" VALUES(24,'c4c713dc2001c2815892936b47b3451b','0 1 ');
INSERT INTO "write_receipts" VALUES(25,'a89af6e242cd6f6ea42ad372ae18df99','0 1 0 ');
INSERT INTO "write_receipts" VALUES(26,'234723fb2f11911af520847becd35a4c','0 1 0 ');
INSERT INTO "write_receipts" VALUES(27,'50cc7c90056602568e429d95250a2d10','0 1 0 ');
INSERT INTO "write_receipts" VALUES(28,'13866afb0ddaf2660e8b2e1973b612f2','0 1 ');
INSERT INTO "write_receipts" VALUES(29,'0272315a29a0d09320783564b60489f5','0 1 ');
INSERT INTO "write_receipts" VALUES(30,'d6ef42551c25482420102f28c0148d7b','0 1 0 ');
INSERT INTO "write_receipts" VALUES(31,'d0b1f332dcadfa0d24640dbb0eb4cdf3','0 1 0 ');
INSERT INTO "write_receipts" VALUES(32,'922899425b113824d0eccd2e82c90f56','0 1 0 ');
INSERT INTO "write_receipts" VALUES(33,'be35e02c6cc74ba1026fc65dc2ea708d','0 1 0 ');
INSERT INTO "write_receipts" VALUES(34,'6b93c90aef9b75536651c529c34c56b1','0 1 ');
INSERT INTO "write_receipts" VALUES(35,'48ea2f02c79f54427ee9d9e3bdef42ec','0 1 ');
INSERT INTO "write_receipts" VALUES(36,'f87366e07f149a447986365d7da58174','0 1 0 ');
INSERT INTO "write_receipts" VALUES(37,'0b18874237fdf102d747925561fbbb87','0 1 ');
INSERT INTO "write_receipts" VALUES(38,'b16db79a417536078957723131885839','0 1 0 ');
INSERT INTO "write_receipts" VALUES(39,'4526acb4d3707dd575f4bda5712ae84b','0 1 ');
INSERT INTO "write_receipts" VALUES(40,'70458f73064b8ee8864818ef7f29e764','0 1 0 ');
INSERT INTO "write_receipts" VALUES(41,'23814e3181c308d76787c2c3784184de','0 1 0 ');
INSERT INTO "write_receipts" VALUES(42,'d65bf32bf0f1a111fe3d5b0c31efb163','0 1 0 ');
INSERT INTO "write_receipts" VALUES(43,'f1da6130320af0d99753efc3bc7b6946','0 1 0 ');
INSERT INTO "write_receipts" VALUES(44,'9f4f1be5f21e176310c2558128afead2','0 1 ');
INSERT INTO "write_receipts" VALUES(45,'daf7d0bbeccb4821a0cebb4113ed166e','["ec6a36b4c3cf5186764aabb06a63bd539c8de844ce1d17d64eb38f181b9b6fd8",1798947855]');
INSERT INTO "write_receipts" VALUES(46,'cb2bc07e32ace33aae88910721cebf17','0 0 ');
INSERT INTO "write_receipts" VALUES(47,'2ba4e67c08d555612cbf2ccea36287f0','0 1 ');
INSERT INTO "write_receipts" VALUES(48,'9e948b573f873a9ab4d371b30c753d9c','0 0 ');
INSERT INTO "write_receipts" VALUES(49,'fb968afa918e2aed0aab630eeb363b0c','0 1 ');
INSERT INTO "write_receipts" VALUES(50,'3dd5f0de24a59dba4adba9245fd30eed','0 1 0 ');
INSERT INTO "write_receipts" VALUES(51,'24c770a3e7708dd527ed2e7903d59ffb','0 1 0 ');
INSERT INTO "write_receipts" VALUES(52,'d444b50328fba5ab63bb5a0b1571a577','0 1 0 ');
INSERT INTO "write_receipts" VALUES(53,'9e445be7b9462ece1221f50515029b61','0 1 0 ');
INSERT INTO "write_receipts" VALUES(54,'3feb0ade3da12a0c59005fab55b4f178','0 1 ');
INSERT INTO "write_receipts" VALUES(55,'4079dd440c056d4b093d1160f52ac636','0 1 ');
INSERT INTO "write_receipts" VALUES(56,'d241c078a2ba354ff141e2b983a2b437','0 1 1 0 0 ');
INSERT INTO "write_receipts" VALUES(57,'e53493fa0f29310daf80a283f1df311d','0 1 0 ');
INSERT INTO "write_receipts" VALUES(58,'404e3d79755db580aff134871835c6e4','0 1 ');
INSERT INTO "write_receipts" VALUES(59,'4dcd1881d056dbc4c00d6fe47159563a','0 1 ');
INSERT INTO "write_receipts" VALUES(60,'e99f6a0e0111daa47c8f77b1cc56c8f1','0 1 ');
INSERT INTO "write_receipts" VALUES(61,'14e2568813aa46426a59588f4f1f0447','0 1 ');
INSERT INTO "write_receipts" VALUES(62,'657dbda30c314e42a115911c8d336a47','0 1 ');
INSERT INTO "write_receipts" VALUES(63,'c70a021db4cf8cd6cdef54ebf7e1a5d3','0 1 ');
INSERT INTO "write_receipts" VALUES(64,'601f586349fa5347cc3e9c32b8396549','0 1 ');
INSERT INTO "write_receipts" VALUES(65,'97f52dfbf83b30872393d2522f502afb','0 1 ');
INSERT INTO "write_receipts" VALUES(66,'802481cb20801013ed3a5b2a392f8f44','0 1 ');
INSERT INTO "write_receipts" VALUES(67,'65d4b51097484a5a7bc8441fbbf82e27','0 1 0 1 0 ');
INSERT INTO "write_receipts" VALUES(68,'eb3ee6a0d6672ab2033fdea8a67b8dd9','0 1 ');
INSERT INTO "write_receipts" VALUES(69,'e9f107da03aece67705e70a1fa57d191','0 1 0 ');
INSERT INTO "write_receipts" VALUES(70,'ef184bf976bd47dbc96ed5552d0839f7','0 1 ');
INSERT INTO "write_receipts" VALUES(71,'f38980fc508c7f5e25c6562175ac35a6','0 1 0 ');
INSERT INTO "write_receipts" VALUES(72,'81736983eac183aa90a297cb8b561229','0 1 ');
INSERT INTO "write_receipts" VALUES(73,'e871e2f4fd02d367e7c19c65f82d9c26','0 1 0 ');
INSERT INTO "write_receipts" VALUES(74,'d7382fded5caec94b3d5d4297bd3c8dd','0 1 ');
INSERT INTO "write_receipts" VALUES(75,'f4960b0e2432bee51eaa04605b85e02a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(76,'fb980092aa5c2c00298746c79fd41126','0 1 0 ');
INSERT INTO "write_receipts" VALUES(77,'783fca7db30a14bdca662acc900efa6b','0 1 0 ');
INSERT INTO "write_receipts" VALUES(78,'42074ba2014f61ecc12b4664052848b5','0 1 0 ');
INSERT INTO "write_receipts" VALUES(79,'66dfbd57995f24188673de319cc620a1','0 1 ');
INSERT INTO "write_receipts" VALUES(80,'a590962f75676f06a8fc515d9eb8c149','["cf24f5ed26d67a2cd6e9e42afc95c8f18c031adc3fefa06f30d1a7a6f9003722",1798947863]');
INSERT INTO "write_receipts" VALUES(81,'f37ad1e148dc0dbd20c04ac353d56550','0 0 ');
INSERT INTO "write_receipts" VALUES(82,'4e5dae197e7d635c4c49940fe164189c','0 1 ');
INSERT INTO "write_receipts" VALUES(83,'b5b50e9db7c66cf76d26400ac042fcd9','0 0 ');
INSERT INTO "write_receipts" VALUES(84,'97c3dc1d6fa56eb660ac10fbfa6aa90b','0 1 ');
INSERT INTO "write_receipts" VALUES(85,'f4a7dab445ccb2fa2132acdb177df80c','0 1 0 ');
INSERT INTO "write_receipts" VALUES(86,'e02a53dea25e77b998c52d3cf5c843fc','0 1 0 ');
INSERT INTO "write_receipts" VALUES(87,'be7e6d55cf875287fad6fab03d699867','0 1 0 ');
INSERT INTO "write_receipts" VALUES(88,'b33b56420358a1b212dea3d7638a8ea1','0 1 0 ');
INSERT INTO "write_receipts" VALUES(89,'9c54f33413ae8c8dfd09202370e3450a','0 1 ');
INSERT INTO "write_receipts" VALUES(90,'2d0531230d757298f6bfff2e968944ee','0 1 ');
INSERT INTO "write_receipts" VALUES(91,'b78301c683b938331addcef343c62078','0 1 1 0 0 ');
INSERT INTO "write_receipts" VALUES(92,'11a6c2f1db382b97a0a9650a740e3bab','0 1 0 ');
INSERT INTO "write_receipts" VALUES(93,'395948fffd4d470104621359a8413764','0 1 ');
INSERT INTO "write_receipts" VALUES(94,'7fd66fcae038b338b94f987e0d97c62a','0 1 ');
INSERT INTO "write_receipts" VALUES(95,'a1c7b305f37a24eb0d270d2377ce0a8e','0 1 ');
INSERT INTO "write_receipts" VALUES(96,'178c153e63af84586d2593754f639a00','0 1 ');
INSERT INTO "write_receipts" VALUES(97,'199f6e97e4ce83cbe7eeb8f6e1aa7aff','0 1 ');
INSERT INTO "write_receipts" VALUES(98,'0cf84965d341acf683a16c2267f94652','0 1 ');
INSERT INTO "write_receipts" VALUES(99,'b5f5fe4781f16e72ba811edbc11aeaa6','0 1 ');
INSERT INTO "write_receipts" VALUES(100,'1167e2b781ed4169f16a1dae4b34865b','0 1 ');
INSERT INTO "write_receipts" VALUES(101,'227bc24365753144d4f7698abe01c27d','0 1 ');
INSERT INTO "write_receipts" VALUES(102,'ac490edc3d9cb576469069ee7650b0ab','0 1 0 1 0 ');
INSERT INTO "write_receipts" VALUES(103,'3fc253156a1a168b865e6ec4d4593efe','0 1 ');
INSERT INTO "write_receipts" VALUES(104,'f67b92724c97ab4a5bebdf3b83275a2b','0 1 0 ');
INSERT INTO "write_receipts" VALUES(105,'3b5a6d4dd2a0103e8d5c950e425fc731','0 1 ');
INSERT INTO "write_receipts" VALUES(106,'d1877a551f07e9500fd926f1c3e24663','0 1 0 ');
INSERT INTO "write_receipts" VALUES(107,'66c38288129bd1c6ecf907ac742861a2','0 1 ');
INSERT INTO "write_receipts" VALUES(108,'cabb4d595493cb6466e2e9415655bb6b','0 1 ');
INSERT INTO "write_receipts" VALUES(109,'f2dd4f29688d9a9c6af85b177a61d7b3','0 1 0 ');
INSERT INTO "write_receipts" VALUES(110,'1db53e0b4b99f6f6283cf04d44c6dab1','0 1 ');
INSERT INTO "write_receipts" VALUES(111,'3f01ad5b90decf0e04c7ee2d55fd92cd','0 1 0 ');
INSERT INTO "write_receipts" VALUES(112,'8d5a1cc2c4301b01f940bd6feb198f1a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(113,'1d321aeaaa2f35e5053636ac13fe3ec5','0 1 0 ');
INSERT INTO "write_receipts" VALUES(114,'36b6010150d1f33935cb71d573ac415b','0 1 0 ');
INSERT INTO "write_receipts" VALUES(115,'28a3ac6651f694ac56a0e56c7384e74c','0 1 ');
INSERT INTO "write_receipts" VALUES(116,'61fdd8ce6975ab6665189c844ede2136','0 0 ');
INSERT INTO "write_receipts" VALUES(117,'bca6d77efa1a4b811f25a6a9240541fc','0 1 ');
INSERT INTO "write_receipts" VALUES(118,'8115162dd9daa0578c9813aede65bed1','0 1 1 1 ');
INSERT INTO "write_receipts" VALUES(119,'599152b1a6327cec01786a78b247b849','0 1 0 1 ');
INSERT INTO "write_receipts" VALUES(120,'ae02359fffc3ce6eb2d60ef7d60445cf','0 0 0 0 0 1 ');
INSERT INTO "write_receipts" VALUES(121,'3e64053b709d3df9224185e511ab9dac','0 1 0 ');
INSERT INTO "write_receipts" VALUES(122,'857c6109d54e0a826af1efb23e5e8343','0 1 0 ');
INSERT INTO "write_receipts" VALUES(123,'8e5872b8643eaef342295bd83fec55a0','0 1 0 ');
INSERT INTO "write_receipts" VALUES(124,'4baf9384ea38e479b336dac3b9e7c763','0 1 0 ');
INSERT INTO "write_receipts" VALUES(125,'f36332cf7c9f357290e3f9e7ad19ef8d','0 1 ');
INSERT INTO "write_receipts" VALUES(126,'bdf74a24a95fe483300f6122c2e02a94','0 1 ');
INSERT INTO "write_receipts" VALUES(127,'987dbe516ae22097182f134e2dd13f86','0 1 0 ');
INSERT INTO "write_receipts" VALUES(128,'d7645b3d674fe7979b2e0c957cff8351','0 1 0 ');
INSERT INTO "write_receipts" VALUES(129,'ab106ae300313161835d3031bfc7bc15','0 1 ');
INSERT INTO "write_receipts" VALUES(130,'1d50a23e55587e383f22f82302f3f950','0 1 ');
INSERT INTO "write_receipts" VALUES(131,'03c7ad53370b16fdaa6b3118228b8fb0','0 1 0 ');
INSERT INTO "write_receipts" VALUES(132,'4342c40ff6238fb6deecc2f86c703f7a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(133,'0620399ca43ceba446541869672ca94f','0 1 0 ');
INSERT INTO "write_receipts" VALUES(134,'cce0feeb4496fd44344637435744f41a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(135,'288ff88df54f5a83c891d942432e6490','0 1 1 ');
INSERT INTO "write_receipts" VALUES(136,'05ef3705eaf1f7afc1e97951853ab690','0 1 0 ');
INSERT INTO "write_receipts" VALUES(137,'e95b01dd0e93d7ef05a08567b05ca72b','0 1 ');
INSERT INTO "write_receipts" VALUES(138,'79e18b4d882e51438a48d9ae8fa3100e','0 1 ');
INSERT INTO "write_receipts" VALUES(139,'4fb43931aa7b52d93f91cb3cc94dac78','0 1 ');
INSERT INTO "write_receipts" VALUES(140,'acbb78c99acc131817b2d49cec70dad2','0 1 ');
INSERT INTO "write_receipts" VALUES(141,'ee5decc347e277ad14bdcaa0121d2d71','0 1 ');
INSERT INTO "write_receipts" VALUES(142,'1d59ed59568f2a79220e1d3b8ccfcb13','0 1 ');
INSERT INTO "write_receipts" VALUES(143,'1f1082c8d1146c09cece4b01a31196d2','0 1 ');
INSERT INTO "write_receipts" VALUES(144,'5951e65cc5ae488db1eb59aaaa45aef2','0 1 0 ');
INSERT INTO "write_receipts" VALUES(145,'641e6cbb995f75e7139ac9250b3cc55d','0 1 0 ');
INSERT INTO "write_receipts" VALUES(146,'2e69513b8e9cfb819892b156511004de','0 1 0 ');
INSERT INTO "write_receipts" VALUES(147,'d38b2c275c8116f5ba759aaf8256a21e','0 1 ');
INSERT INTO "write_receipts" VALUES(148,'62a1aca194c199532c3cc1a3fc831a8a','0 1 ');
INSERT INTO "write_receipts" VALUES(149,'09e0ff9636969285c9216fb1a67b0c1b','0 1 0 ');
INSERT INTO "write_receipts" VALUES(150,'d36ed723559d2ded134d83bc1f38923b','0 1 ');
INSERT INTO "write_receipts" VALUES(151,'88a641499062bafaff114024b674c61f','0 1 ');
INSERT INTO "write_receipts" VALUES(152,'eab3a96425d34078d9403d4a5840de59','0 1 0 ');
INSERT INTO "write_receipts" VALUES(153,'52ae75fe30374f86ee2eda770ff2090b','0 1 ');
INSERT INTO "write_receipts" VALUES(154,'b6f8a1f66d03c0085f237c34490f6c24','0 1 0 ');
INSERT INTO "write_receipts" VALUES(155,'b179d7c2c0384f8e58bbd411368d8abc','0 1 0 ');
INSERT INTO "write_receipts" VALUES(156,'0354b101908937562c2d9714e60b7d8f','0 1 ');
INSERT INTO "write_receipts" VALUES(157,'cf3721787fa4274a6cf410042e49198b','0 1 0 ');
INSERT INTO "write_receipts" VALUES(158,'a442254a1e27d41463358f2cbcd4ce4a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(159,'b3c854d2c41f93cb114d70ba8c3a6fa0','0 1 0 ');
INSERT INTO "write_receipts" VALUES(160,'d011a164f8b4f0f0890ecac75042b04e','0 1 0 ');
INSERT INTO "write_receipts" VALUES(161,'d3a68dfed4f0ed73c544b4e387105e6e','0 1 0 ');
INSERT INTO "write_receipts" VALUES(162,'095dc2edb8528470f3266f830027cf7f','0 1 0 ');
INSERT INTO "write_receipts" VALUES(163,'76354e52e75986a1311fa14651348b2d','0 1 ');
INSERT INTO "write_receipts" VALUES(164,'ad1bd787e7ce61f49cc9058fe935920b','0 1 0 ');
INSERT INTO "write_receipts" VALUES(165,'3349359db9d338d6598d19ae1c7a4b93','0 1 0 ');
INSERT INTO "write_receipts" VALUES(166,'9d3a8549de81b42a75410cd67fb9876c','0 0 ');
INSERT INTO "write_receipts" VALUES(167,'66f74ddac09c758536b22e7982ebfa94','0 1 0 ');
INSERT INTO "write_receipts" VALUES(168,'8459bf2bc49876fc5005c5afcef2f2b3','0 1 0 ');
INSERT INTO "write_receipts" VALUES(169,'985f2da3545234d1495ac6ecf140f39a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(170,'e0a14a56138639171275b9ad95ddf701','0 1 0 ');
INSERT INTO "write_receipts" VALUES(171,'7a58918228a3e5e66747d5235e6a7f5d','0 1 0 ');
INSERT INTO "write_receipts" VALUES(172,'5c4b73bef42efa7978907a3977da7d8d','0 1 0 ');
INSERT INTO "write_receipts" VALUES(173,'ec2e7a578072415eba9fddb6f4a4649b','0 1 ');
INSERT INTO "write_receipts" VALUES(174,'f769d2c8a84d8e1a78ba002d6e447b1d','0 1 0 ');
INSERT INTO "write_receipts" VALUES(175,'0786e728c06a1cddc1667d36d3cabc8e','0 1 0 ');
INSERT INTO "write_receipts" VALUES(176,'a6111070a724f0d0ed1de8579dd2fa3e','0 0 ');
INSERT INTO "write_receipts" VALUES(177,'9484f4cbdf1f18e96acb2216e3783717','0 1 0 ');
INSERT INTO "write_receipts" VALUES(178,'d66c5e09fece12ca796198853ca535f9','0 1 0 ');
INSERT INTO "write_receipts" VALUES(179,'e7ce2867445b88fee9f135157191fae4','0 1 ');
INSERT INTO "write_receipts" VALUES(180,'315484ba15f8f6204be4cc36a15b8158','0 1 0 ');
INSERT INTO "write_receipts" VALUES(181,'84b5eb8d7591a439a92d37a86c882498','0 1 0 ');
INSERT INTO "write_receipts" VALUES(182,'631140175a1724f9fac3208d05589fe5','0 1 ');
INSERT INTO "write_receipts" VALUES(183,'7eff1eee937a38bfbaa624e9b592e63a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(184,'eb5cef0ecc1e933aa21bb1cd9685ddf3','0 1 0 ');
INSERT INTO "write_receipts" VALUES(185,'80ca86aef5e5520436b21959074b253e','0 1 ');
INSERT INTO "write_receipts" VALUES(186,'d293cb80e1374b75dde245fbe9403f16','0 1 0 ');
INSERT INTO "write_receipts" VALUES(187,'644a82e2033b9348687046fa120942b7','0 1 ');
INSERT INTO "write_receipts" VALUES(188,'ac36fd6cb2845d68f9fce8fce393109a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(189,'1ccfac9451447c0c1ebb9127c258ae0d','0 1 0 ');
INSERT INTO "write_receipts" VALUES(190,'c37d0ce8a309a37fd5bc0a84402da936','0 1 0 ');
INSERT INTO "write_receipts" VALUES(191,'478b1069b3845e853d33a88d6278555d','0 0 ');
INSERT INTO "write_receipts" VALUES(192,'a7a15380e714dfc10f9877d686e0b64a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(193,'2d5b512ed346a910854639943894705a','0 1 0 ');
INSERT INTO "write_receipts" VALUES(194,'b19bf33cbf8e866792b86f2644d8dafe','0 1 0 ');
INSERT INTO "write_receipts" VALUES(195,'c41ed60ec4919707c1dca43247e2b124','0 1 0 ');
INSERT INTO "write_receipts" VALUES(196,'1be75ee09aad4c562104c16895860569','0 0 ');
INSERT INTO "write_receipts" VALUES(197,'8abf8b28a9c405e8df7ad8658127eb0e','0 1 0 ');
INSERT INTO "write_receipts" VALUES(198,'f4e6104a896f91fdb2676f0f1fd7a53b','0 1 0 ');
INSERT INTO "write_receipts" VALUES(199,'90a77ed3447ef2633a5d12d75cdcb035','0 1 0 ');
INSERT INTO "write_receipts" VALUES(200,'c87b0d222caac8ae9f266bfa6987abcf','0 1 0 ');
INSERT INTO "write_receipts" VALUES(201,'a762315f9604e00a4ec6a930d21c8c59','0 1 0 ');
INSERT INTO "write_receipts" VALUES(202,'3ac06e72c6315ac882e0b4e0980d3187','0 1 0 ');
INSERT INTO "write_receipts" VALUES(203,'2de2410d55bdb2935c66a8e1bc117bd0','0 1 ');
INSERT INTO "write_receipts" VALUES(204,'ef4c774f0b00ea19672524ebf151a7f6','["c19af38fd968e37ff330755960f06b1bc8046f3956e7630df7cad77738e9db5c",1798948155]');
INSERT INTO "write_receipts" VALUES(205,'9143ea08d0947f0311501e30bcc1e35c','0 0 ');
INSERT INTO "write_receipts" VALUES(206,'6a261d5cc6bacfdf13e55a4435537e60','0 1 ');
INSERT INTO "write_receipts" VALUES(207,'0cd1b731400dbc9b7be01f391ff662f8','0 0 ');
INSERT INTO "write_receipts" VALUES(208,'7d8d372d85246c2b177eaf3256405994','0 1 ');
INSERT INTO "write_receipts" VALUES(209,'ce3894a1e4aa9f4a4e12ad5ef8a069fc','0 1 0 ');
INSERT INTO "write_receipts" VALUES(210,'70c3997dadb646933a9edcd0bbb9736a','0 1 ');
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

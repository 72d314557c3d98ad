BEGIN TRANSACTION;
CREATE TABLE admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL);
INSERT INTO "admissions" VALUES('WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=','8324315a69cd828167c49b078c166e507456aef641dee8c96c41a54178b8630d66eb5c6c7d5a73d3cf9968a846e95820286f3072f2bbbc1ddaaa81f2c4befa841b');
INSERT INTO "admissions" VALUES('5mviz+8mwAjKLpA3z0OfYZDd0Dl6VhG64oE3I6QOMSQ=','AlhcPxIwWFjwmryIUllXf-JKrugTtHT_-WX5IZMpQ6N0G3t7uk9D3ldiAVXJ2X2JlCeQAYql3h7q0vavs0S2aN4wZI9UzJzThsppWMzuAoGrQiRl9UcYb2z8VA-jCdckLfUSOGdDTaBztUTmPiFVHCSNLHqcyWScV1xGAO0NI_go1GZRWIEyv2YEB9TY8lsDxk_EeywXQUV7gFlLud2P2wymf1Zz5UIfXINRTHBtmuqfCGdlmJGts5HwG-A66N_DoylXYnEePD5bVQAAAABrNEXYOX39YDhrztU7kIHUBUMgFeL4VRQ59HKcKCCFm9JQMe54cnHwQCKWQVqq_FBhAaIlMPai4mDHEvtkWXcfSRIsoRxub2RlLTEyNy43Ny4xMTIuMg.87b9475b3fea0acae53285f92716d3a30676e0f74ab7a88109d78fde5b6d5e5f6daadc8b3c112249cbaa3689c794e3137e65a3622d1f64e2c08087b204e70b621c.cc930762b9d0e3b627442ce53d720d5e016b741981a1877bbe2eaac88b437eaf3616fd113554f269f6f562da3c2c5ed117e3e3ca0270c812b5c56d3ef3d383ea1c');
CREATE TABLE alarm_targets (name TEXT PRIMARY KEY, form TEXT NOT NULL, url TEXT NOT NULL);
CREATE TABLE alarms_told (
        target TEXT NOT NULL, kind TEXT NOT NULL, subject TEXT NOT NULL, told_at INTEGER NOT NULL, PRIMARY KEY (target, kind, subject));
CREATE TABLE audit (
        number INTEGER PRIMARY KEY, answers INTEGER NOT NULL, at TEXT NOT NULL, who TEXT NOT NULL, origin TEXT NOT NULL,
        what TEXT NOT NULL, hash TEXT NOT NULL);
INSERT INTO "audit" VALUES(1,0,'2026-12-28T23:43:09Z','first','127.0.0.1','/v1/node/adopt node_id="node-127.77.112.1" wg_ip="127.77.112.1"','635b3ca24d75900057e8918e303ca35ac261fd8a5cf47aa055835150e9e3367a');
INSERT INTO "audit" VALUES(2,1,'2026-12-28T23:43:09Z','','','200 OK','3d03eb6fed16f3819f544461297714a42b42b125eafc5d08f09b8a686ea1b06a');
INSERT INTO "audit" VALUES(3,0,'2026-12-28T23:43:09Z','first','127.0.0.1','/v1/cluster/certificate','83c7f6f81a3d0318c551065050a8a9cd970be12b6814a54e4162fcd34d789b3c');
INSERT INTO "audit" VALUES(4,3,'2026-12-28T23:43:09Z','','','200 OK','db17652c97f608e08dce8008316700afdd9cded8c06e9aaa75a6f22847c49923');
INSERT INTO "audit" VALUES(5,0,'2026-12-28T23:43:09Z','first','127.0.0.1','/v1/cluster/name name="self"','7743d0053172f4e9ff7e2addaf5f0c3eff4b5d9493714f943a45e10e16aeff7e');
INSERT INTO "audit" VALUES(6,5,'2026-12-28T23:43:09Z','','','200 OK','6b8d5890a2765bfd5d5b69d69de7f94dbcf87fa9096948290eeb0b6ba2daa666');
INSERT INTO "audit" VALUES(7,0,'2026-12-28T23:43:09Z','first','127.0.0.1','/v1/cluster/statements/secrets','16193c40f51af7790f8047d9ce0badc6f010e1c3aaf641ab789554906baf719c');
INSERT INTO "audit" VALUES(8,7,'2026-12-28T23:43:09Z','','','200 OK','74ea1a18a81fe07b465b491f04cc2d3f7c18140edf14d541df946d9b430c9727');
INSERT INTO "audit" VALUES(9,0,'2026-12-28T23:43:09Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=1','9f1ea50f3ceb0e059f4d900bd7fd4a81e276ca9a3385639c73f259e50cc3020d');
INSERT INTO "audit" VALUES(10,9,'2026-12-28T23:43:09Z','','','200 OK','200c91a4c5044fcce46c72cc894162920ad0a10c51311529c29951c8f4f40313');
INSERT INTO "audit" VALUES(11,0,'2026-12-28T23:43:09Z','first','127.0.0.1','/v1/cluster/statements/secrets','754ce1e79ca7669faf0142a59447dd6b389ab51027f4e0c78c67b49bb387cb82');
INSERT INTO "audit" VALUES(12,11,'2026-12-28T23:43:09Z','','','200 OK','911e88927959bd080532bcdbf18b9a6c9b949f069f238c4c90a0dd6a5bd2f693');
INSERT INTO "audit" VALUES(13,0,'2026-12-28T23:43:09Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=2','fd7c340a0568aa4dc60624dacb7d1ab6ce03e74cdc5778fa14f25c39cb34f8bf');
INSERT INTO "audit" VALUES(14,13,'2026-12-28T23:43:09Z','','','200 OK','dd3e55e1a2839e50c7580b2ea1be9f66f91bcfad3f0bcbdd9b06a807dbdfc9e4');
INSERT INTO "audit" VALUES(15,0,'2026-12-28T23:44:12Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=1','6acc08e9bba3ba80bec07e10500ad032ce5e7e1e1f79909c5bc294aa772c4316');
INSERT INTO "audit" VALUES(16,15,'2026-12-28T23:44:12Z','','','200 OK','2c7e0e140ed2df12a41c5398c05f63756cfd144d7e028a2c8126ce5d60530899');
INSERT INTO "audit" VALUES(17,0,'2026-12-28T23:44:13Z','first','127.0.0.1','/v1/cluster/rotation','406ef32b31d3d241f6b70b00578c710c5563282e26d49d2ebe3098ca4a75ae67');
INSERT INTO "audit" VALUES(18,17,'2026-12-28T23:44:13Z','','','200 OK','15c740e61addc2117b9c2bb38622121c70dd320cc7b9e7288deb657e1ec7322d');
INSERT INTO "audit" VALUES(19,0,'2026-12-28T23:44:24Z','first','127.0.0.1','/v1/cluster/secret service="rqlite"','4e4058d11d6490227791850f05d153d4e623e7ca21eecb6ddcceb6a4ee84838c');
INSERT INTO "audit" VALUES(20,19,'2026-12-28T23:44:24Z','','','200 OK','d3de98d7943db4e303ca8b2ee923c4623218108df76ec1d24fea4ca36b7c4a2a');
INSERT INTO "audit" VALUES(21,0,'2026-12-28T23:44:24Z','first','127.0.0.1','/v1/node/invite/terms','09455f4370f0f93437393604493cffcd53be3a0eb925f15ef8f0e2c538d26ca0');
INSERT INTO "audit" VALUES(22,21,'2026-12-28T23:44:24Z','','','200 OK','38f38fffcab44940fd32017d19abf7391f08e8fb89c591bf8f07e40c5284f38a');
INSERT INTO "audit" VALUES(23,0,'2026-12-28T23:44:24Z','first','127.0.0.1','/v1/node/invite/signed','69505d052b9d9803eb54d17d6a1cc382432da6b33ed58e59cbf7b652b78d7456');
INSERT INTO "audit" VALUES(24,23,'2026-12-28T23:44:24Z','','','200 OK','403598a0cbba887f93eab6bbb55c6813c3acac06f688966226c0c02509d70b89');
INSERT INTO "audit" VALUES(25,0,'2026-12-28T23:44:24Z','invite 5b2d945a6af8','127.0.0.1','/v1/node/enroll node_ip="127.78.112.2"','d39228f0da46a0776c610a7abfdbaeeb2afab3b8f857e603c7d79e9fbdc6a24e');
INSERT INTO "audit" VALUES(26,25,'2026-12-28T23:44:24Z','','','200 OK','87271f001e7cae6a182b82b4e1dfc14b7b932c6c2ef52607b5e05a375679b848');
INSERT INTO "audit" VALUES(27,0,'2026-12-28T23:44:26Z','first','127.0.0.1','/v1/node/recovery/exported','0ad68c2df3ed683199cde840cb26853d11138bf479f6182ff51bcc751620a399');
INSERT INTO "audit" VALUES(28,27,'2026-12-28T23:44:26Z','','','200 OK','17f5e6ca1b4f75c96cf6e94d4d248d92d5f323f4d41f2307088d3d4dd19628fb');
INSERT INTO "audit" VALUES(29,0,'2026-12-28T23:44:34Z','first','127.0.0.1','/v1/cluster/statement kind="owner" sequence=1','c3a70089bfc054dd5ef8d6f45a0b463756dae6ea24f5a11f976c1af94fe8f09e');
INSERT INTO "audit" VALUES(30,29,'2026-12-28T23:44:34Z','','','200 OK','c14d3c93a3f798e3fa9a7c37f2c791ea56f9702217becce6c8680bc8499332ed');
INSERT INTO "audit" VALUES(31,0,'2026-12-28T23:44:34Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.112.1','cf24dcd419a4193dbc1cc910d5fc58ff7f1f83e0f5613b03362be0b33fe569fd');
INSERT INTO "audit" VALUES(32,31,'2026-12-28T23:44:34Z','','','503 Service Unavailable: the node has no key for owner 1 yet','4189eae46f3fb4bfb7b6ba2101bcdd06932549737cbbbe43ace867c72af59a44');
INSERT INTO "audit" VALUES(33,0,'2026-12-28T23:44:35Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.112.1','245befb1a695985ed4ef5c995713ee89884ed95cf9452b14d299516513cc09f4');
INSERT INTO "audit" VALUES(34,33,'2026-12-28T23:44:35Z','','','200 OK','2bc21a2bbad49c9297fcb3374ec547e7643bd7e649b6890e1ecdf9f69fb6d785');
INSERT INTO "audit" VALUES(35,0,'2026-12-28T23:44:35Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.112.1','ae7e3871d551290aec2af696575d5243c323cc603cd8dec5b5032a3d571b9f43');
INSERT INTO "audit" VALUES(36,35,'2026-12-28T23:44:35Z','','','200 OK','d3b18c24ddb6cacfdf6e66743f7142ec7d6aadadafccd575584556f733750bac');
INSERT INTO "audit" VALUES(37,0,'2026-12-28T23:44:35Z','first','127.0.0.1','/v1/node/recovery/exported','ff89a0e5d7f2ca7b5fbb6ae902bbc99914cf920aaa1fb31a40198bc49a72a11d');
INSERT INTO "audit" VALUES(38,37,'2026-12-28T23:44:35Z','','','200 OK','f698a0455ad18a2608b72a52fb1bcca7b9878136aa1444070928d3b52873fe8a');
INSERT INTO "audit" VALUES(39,0,'2026-12-28T23:44:35Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.112.2','ba3fdbad5e8a3211639dc9301f6978e2647c246fbd8a851136059062ceb2153a');
INSERT INTO "audit" VALUES(40,39,'2026-12-28T23:44:35Z','','','200 OK','6555453a2ba4a12892620c5ba36097dd89ebe036b42998c83bc312d188c55fb4');
INSERT INTO "audit" VALUES(41,0,'2026-12-28T23:44:35Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.112.2','434d7a9b6ba251c105412773e523ef220a4d0f1c66cf8c1b480e7c14fe72f454');
INSERT INTO "audit" VALUES(42,41,'2026-12-28T23:44:35Z','','','200 OK','e762ab0f4f95e80157bb4be7a25d5b758665577bdf61ead98aef1438e30373d8');
INSERT INTO "audit" VALUES(43,0,'2026-12-28T23:44:35Z','first','127.0.0.1','/v1/node/recovery/exported','1ab0f932a1d956a246c9be2802bd6888113d770a901e5f4ac2c2fd9d51115603');
INSERT INTO "audit" VALUES(44,43,'2026-12-28T23:44:35Z','','','200 OK','0d74daa5060fdb8555cc10c646bfda6eaf55218df440eaf1e02ad4ba08b6f97d');
INSERT INTO "audit" VALUES(45,0,'2026-12-28T23:44:36Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=3','6dffa69dfa6950c6f576d20989a8d44467f6c3f3244bf971f5e3cfbc910f959c');
INSERT INTO "audit" VALUES(46,45,'2026-12-28T23:44:36Z','','','200 OK','9469e1c100c479ad84986f97a09fe02bcce08fa243e83d56b8228af0e82efb56');
INSERT INTO "audit" VALUES(47,0,'2026-12-28T23:44:41Z','first','127.0.0.1','/v1/node/invite/terms','adce77977e8c77caf4d34bb908486bcb4e9dfb764ff320eadd75e5ff4ee3d4ca');
INSERT INTO "audit" VALUES(48,47,'2026-12-28T23:44:41Z','','','200 OK','e04ad8cd20681b19307596b04fce94f4d1d0414717b2917e8c0cce8da70c9f24');
INSERT INTO "audit" VALUES(49,0,'2026-12-28T23:44:41Z','first','127.0.0.1','/v1/node/invite/signed','6dde8297333bf359ac025957d6e500e7fe03cc5b833bbd3071677a11de3e49e1');
INSERT INTO "audit" VALUES(50,49,'2026-12-28T23:44:41Z','','','200 OK','2b2e753872de36b25d07358abd336876eefd7d1ced03a760733e7373136ea26b');
INSERT INTO "audit" VALUES(51,0,'2026-12-28T23:44:41Z','first','127.0.0.1','/v1/backup/create','a79f431d3c42b9b7e3acf212ef10429a7188228444c45b2d95f47b4c9965c5c7');
INSERT INTO "audit" VALUES(52,51,'2026-12-28T23:44:41Z','','','200 OK','6712e374887c6fa29f1df22a833007820b79ebc20ae6d1ce11948170e90d95df');
INSERT INTO "audit" VALUES(53,0,'2026-12-28T23:44:42Z','first','127.0.0.1','/v1/cluster/sealing-key','cf49a92303cb20ee8ac4c6246bf4bb3876312e258488c1bd357aa5df530bcbb4');
INSERT INTO "audit" VALUES(54,53,'2026-12-28T23:44:42Z','','','200 OK','7ae51189f9a6fdb1a401aa180a2c77f4ca1e45decce484eb66354bd0345d1298');
INSERT INTO "audit" VALUES(55,0,'2026-12-28T23:44:42Z','first','127.0.0.1','/v1/cluster/backup before_update=false','752393d10a62afe693cb03e55833540b44f2e6ee9d49d31f35a8f21d3e62fdba');
INSERT INTO "audit" VALUES(56,55,'2026-12-28T23:44:42Z','','','200 OK','2db61144dae1eaa57009125bf0c0acb6e45686a1e3cb4b61dcc4cabf14d1e7aa');
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
INSERT INTO "custody_seen" VALUES('node-127.77.112.1',1798501465,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO "custody_seen" VALUES('node-127.77.112.2',1798501465,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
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
CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL);
CREATE TABLE former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL);
CREATE TABLE gateway_turn (
        row INTEGER PRIMARY KEY CHECK (row = 1), wg_ip TEXT NOT NULL, beat INTEGER NOT NULL);
INSERT INTO "gateway_turn" VALUES(1,'127.77.112.1',43);
CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    );
INSERT INTO "invite_tokens" VALUES('5b2d945a6af80b4d3250c568225d04e8a11af22967c1ce82b16f057461c27e87','',1798587864,1798501464,'127.78.112.2','7fe2c8c9fb0497787be021607c7ad09023b42633b00ad41a514ed5a1cec5ac08',1798501554);
INSERT INTO "invite_tokens" VALUES('ddee025b6f7d2e71b8456c5787f6fd9af167d45fe448fb7aec25a048c5a3f170','',1798587881,NULL,NULL,NULL,NULL);
CREATE TABLE node_labels (node_id TEXT PRIMARY KEY, labels TEXT NOT NULL);
CREATE TABLE node_names (node_id TEXT PRIMARY KEY, name TEXT UNIQUE);
CREATE TABLE operator_keys (
        digest TEXT PRIMARY KEY, name TEXT NOT NULL UNIQUE, role TEXT NOT NULL, made_by TEXT NOT NULL, made_at INTEGER NOT NULL);
CREATE TABLE operator_wallets (address TEXT PRIMARY KEY, role TEXT NOT NULL, signature TEXT NOT NULL);
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
INSERT INTO "operators" VALUES('127.77.112.254');
CREATE TABLE owners (public_key TEXT PRIMARY KEY, owner TEXT NOT NULL UNIQUE);
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
INSERT INTO "peers_revision" VALUES(1,1798501390);
CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL);
CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian));
CREATE TABLE schema_version (version INTEGER PRIMARY KEY);
INSERT INTO "schema_version" VALUES(1);
INSERT INTO "schema_version" VALUES(2);
INSERT INTO "schema_version" VALUES(3);
INSERT INTO "schema_version" VALUES(4);
INSERT INTO "schema_version" VALUES(5);
INSERT INTO "schema_version" VALUES(6);
CREATE TABLE settings (name TEXT PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO "settings" VALUES('admin_key_sha256','ab7e8752acf3ed1bb0ed0926b63710b54e0fb394544025444aa25a644924bae7');
INSERT INTO "settings" VALUES('cluster_secret','8bc998929cc1e6c18918a5d5d562477ef795f5fc14afa522a630e290b37fe22dcb9dcf4e63a537303010e60dfdc29e61fb40ee04ff69bc6f839568f9c04925bb807bfb11d7de5c8504b850e8ae8024ab1fac2ac21c18f7028c0022fccf4a001f5d7d158eb399e92b1e255654e7ca1068b0679ad47270ce66d7ba1db006f62e1afe28a37f0de72994d34740ee30e493f326e10bde60ac42637119c55aade20d7bed0a1df5f7');
INSERT INTO "settings" VALUES('cluster_id','b2d1b2f45dc59ddb');
INSERT INTO "settings" VALUES('cluster','WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=');
INSERT INTO "settings" VALUES('owner_public_key','18a2a270744593b76356c48f2ee7708277f5c7744c9d18529ae10068cf19dc56fae0a224c84b3cedc47eeee6979bfaf67f0115b115a32fd5b5167885ba265e27fde3b6a0fa0d05dd8220b1cdb04ed5d4cd3945432dfdc43ffe77a0940be38e1a295926f51b0d00e7cc2890087d5cb0ba19ad53efd4df9d223eb74d85355a58647c8f31d88d3190f6c8af8b293a85fca72eeba132600ee2042b7f332a7050');
INSERT INTO "settings" VALUES('common_data_begins','node-127.77.112.1');
INSERT INTO "settings" VALUES('certificate_signature','3eefbeb41f739bef81c815625172ff5ec4cf0d1c8d59d24753c8997e979bb8985225c0b50050a8a8abbd48552a8a96e1df9ac31b9d586ce6c41a3a82c6a36c191b');
INSERT INTO "settings" VALUES('last_seen','{"node-127.77.112.1":1798501465}');
INSERT INTO "settings" VALUES('cluster_name','self');
INSERT INTO "settings" VALUES('revision:00000000000000000001','{"at":"2026-12-28T23:43:09Z","statement":{"cluster":"WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=","kind":"settings","sequence":1,"body":"[finalize]\nsoak_hours = 0\n\n[guardian]\nhold_down = \"2h\"\n\n[quotas.rqlite]\ndisk = \"1GiB\"\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["405ac5c76ec612fa57783125cd8dde4dc5e8306be17af9357e8c31dbe652b3a5783cfc440b597a5fd39a92ef81dc67d2dc549e0f50702011d23d8f17ce50f40f1b"]}}');
INSERT INTO "settings" VALUES('ever_finalized','true');
INSERT INTO "settings" VALUES('finalization','{"version":"0.1.0~dev","finalized":true}');
INSERT INTO "settings" VALUES('revision:00000000000000000002','{"at":"2026-12-28T23:43:09Z","statement":{"cluster":"WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=","kind":"settings","sequence":2,"body":"[finalize]\nsoak_hours = 0\n\n[guardian]\nhold_down = \"2h\"\n\n[quotas.rqlite]\ndisk = \"1GiB\"\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"5c63dcedfa4013e7bc41878bc6cd977ee318cb5d05a5560ff059ff77ef0bcfd05f0c7cdc615b2fdd024afd2dbb621b0cebe28aa5a16216c1cad92787da29a2011c\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["36c5d3d0949044e90cc8d7c1b3e5471ee189ced61fa59461c1dc493a4cfc29911338ccec30730b09d40dedb09d585e37b649b82bc49ca09ca740185c439453331c"]}}');
INSERT INTO "settings" VALUES('statement:settings','{"body":"[finalize]\nsoak_hours = 0\n\n[guardian]\nhold_down = \"2h\"\n\n[quotas.rqlite]\ndisk = \"1GiB\"\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"5c63dcedfa4013e7bc41878bc6cd977ee318cb5d05a5560ff059ff77ef0bcfd05f0c7cdc615b2fdd024afd2dbb621b0cebe28aa5a16216c1cad92787da29a2011c\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","cluster":"WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=","kind":"settings","sequence":2,"signatures":["36c5d3d0949044e90cc8d7c1b3e5471ee189ced61fa59461c1dc493a4cfc29911338ccec30730b09d40dedb09d585e37b649b82bc49ca09ca740185c439453331c"]}');
INSERT INTO "settings" VALUES('statement:rotation','{"body":"epoch = 1\nissuer = \"0xaB929d87082b9015Ec93550831C4E759490aDF9D\"\nearlier = [\"0xd20c9FeeA593DA2A45F7f36013519dD3B68d6c60\"]\ncertificate = \"ca6958ccee0281ab422465f547186f6cfc540fa309d7242df5123867434da073\"\nreplaces = [\"3f849b8d735f2b5967d988415fe4582ac16c405205d1c168b48974f8dc1d1d36\"]\n\n[after]\nsettings = 2\n\n[nodes]\n\"node-127.77.112.1\" = \"WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=\"","cluster":"WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=","kind":"rotation","sequence":1,"signatures":["d7c2030db1caaaf22d5b3e2b04a3bff6e82a39555bc4f03a1d59a5ecccd0206568cc2649841a73c6f8cf1d1abd4e1c37cd279c82fc1e7a6bab49d8b507bfd5b71b"]}');
INSERT INTO "settings" VALUES('rotated','{"epoch":1,"behind":[],"withdrawn":["API key first"],"is_unsigned":false}');
INSERT INTO "settings" VALUES('handout:5b2d945a6af80b4d3250c568225d04e8a11af22967c1ce82b16f057461c27e87','{"answer":"","kept_at":1798501465}');
INSERT INTO "settings" VALUES('statement:owner','{"body":"{\"founder\":\"0x52E979c339b3B9225e3671c320d0a1Bf87cfe07d\",\"cluster\":\"WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=\",\"links\":[{\"threshold\":1,\"holders\":[{\"wallet\":\"0x52E979c339b3B9225e3671c320d0a1Bf87cfe07d\",\"seal_to\":\"0407d4d8f25b03c64fc47b2c1741457b80594bb9dd8fdb0ca67f5673e5421f5c83514c706d9aea9f0867659891adb391f01be03ae8dfc3a3295762711e3c3e5b55\"},{\"wallet\":\"0xEaF5e9cFD6Ecba2606Aaa541eA4c6EF423F67cB1\",\"seal_to\":\"04f8fce08b234baa392ad5cfb4d749496b604c19ea2c965e6af895c49b1d890615e7e0b9a18b6d7d146d7b3879acf64e559599fdb2286b3124520ba9b4f18af3cf\"}],\"kept_sha256\":\"94a1d7891693121cb8e3d33f04336da597e93884eb2f125191aeba130948e3e7\",\"signature\":\"e64b7d07076124c283a2638ca0a37abbc37ba04414a9a4a8cf46b583dfc2201224c146ec7402c81b486c9b1853b1b34c462f5d015e4bbdf8c8a9c551764adaba1b,305686645fcc64fedfe534a7b290c0d51ee55a9303ad55653bfcb25fcc83efd33705efba2c6d43928ae77a31aff7622802d55a4e8462897d64221ef15e040d931c\"}],\"kept\":\"BGo48iCrO8R5b0Vtt0B6bHIZZFG7Fg6Gt1q_PR_Isvq2fu-DqySgDGv9mOVv2-1pz8pAlnqhRl6UvTNV1rvVrN0p0zadXUljkicX7XEHF6LjU7PEisS2PnzoUwgzgBov\"}","cluster":"WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=","kind":"owner","sequence":1,"signatures":[]}');
INSERT INTO "settings" VALUES('statement:backup-key','{"body":"cluster_id = \"b2d1b2f45dc59ddb\"\nrecipient = \"age1e5qmwwv5fxgw9fs35wl8g6dj9m90t4mmpc2jtpdp5n759jylegaqqxug6f\"\nsigner = \"0xf2186818b8f1275d63b677E6FeDd80b13522efeA\"\nsealed_identity = \"049e32c1b0e05a04e3961621ac42df9a98aa83ceedff7a8c1eb9169af484192ee94fecb301877b307e9cd85ad8c2b6f77311afe458af57b227949dccf883e90b2b9c97aa3350fce5822b6a022e6578453c64ef4326ec8ab6ef0cd99530d7ec7276afe5504ae29e6c3173c547534123efb53f533be0aadc3a203eda97b5d28153afc1b7f7123d5c3eac05fbc8151709f346deb935e57521b2da0001795faba8f5760430637a4b14fb7a9ad0e1bfd2bef0f4aa131392796565815f394525247000b6a2b827ac792d4984fee28b9ad5625d0a4959daa026383490356fb34664a004fdd3c4f9e16bb3476691984970067ea97384889f62c0508654abd1c586c2af94f8a176161938b0b7e571ba2a5d0cdb6c824627a2a967ee2b8bcf0ff9102c86b83169cbeac112efd08f3018ca5b15b24b865c5bd30272e259650d1f23a3659246b49f\"\nowner = 1\nearlier = \"f345344f255bd8b12915e107d9dfd1b81ff3c2b57af715e3a38eab2fb258b3ac6683a7be03070f291e253c6f373ea52397bd861e46eeae8461ab826b\"","cluster":"WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=","kind":"backup-key","sequence":3,"signatures":["b798b525192a81d56298c5dbefecf59b2be685cfb083cf4d95669e8a4c387d05212db9ab3a2433b24cd9fd418a749ba78d674f2afa612edfaad14f4b006042941b"]}');
INSERT INTO "settings" VALUES('invite:node-127.77.112.3','{"digest":"ddee025b6f7d2e71b8456c5787f6fd9af167d45fe448fb7aec25a048c5a3f170","invite":"AlhcPxIwWFjwmryIUllXf-JKrugTtHT_-WX5IZMpQ6N0O7LAGUtDQeWE4D5a2z869w55O6Gl3h7q0vavs0S2aN4wZI9UzJzThsppWMzuAoGrQiRl9UcYb2z8VA-jCdckLfUSOGdDTaBz3daqx5KFx0r4HKGd3cA0oKEkUmEcBeW4OSZaBt9NQioEB9TY8lsDxk_EeywXQUV7gFlLud2P2wymf1Zz5UIfXINRTHBtmuqfCGdlmJGts5HwG-A66N_DoylXYnEePD5bVQAAAABrNEXptPZKM3Hurq7xoKu19jYHdXukR1tneDnuG8cposoIKo8Y5yoOh5r_VexVsa1OXB4RgL5qTAZDDBrE-OsWf7tzNRtub2RlLTEyNy43Ny4xMTIuMw","sealed_operator_key":"04b23a9024e6bed44239ad9d5a208acd60f280f66ecfd18d6be9dd045ab17b4532a7a28f5e958c4e622024f2f18757faeb3589d1028afdccdbb710a20f7e168f46ae71c0e8d299a167c7745adcab78e06c78b218d83c7001a73ebe6d648acc6a45be3816354a35c74aea86c96821c324ca89dc41659f60c73d6f965c50e5dc2acb371fb5307a4b05c043577da86b3f41f409a55e49ef761be9925ceb90a875ddd3"}');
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
INSERT INTO "wireguard_peers" VALUES('node-127.77.112.1','127.77.112.1','WFw/EjBYWPCavIhSWVd/4kqu6BO0dP/5ZfkhkylDo3Q=','127.78.112.1',51820,'96d42e69f3e4f57bc717c3b354b4cdd58d977486b70a6139f179416cdabe6ca5f483ba0e7fbb8fc916763fc7f9e122c488e4c5a240cbf6e339a6e5485603b0344bd9ae4198f5f68a0a1d6263a35ba0225832d1e60f4f7f7a5c07c285',1798501389,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO "wireguard_peers" VALUES('node-127.77.112.2','127.77.112.2','5mviz+8mwAjKLpA3z0OfYZDd0Dl6VhG64oE3I6QOMSQ=','127.78.112.2',51820,'4f6330af27885d1ef24365c0c247a7986fc33f59cae720ba62c1171d463e83669ce6d569ab3391c8b73bc86a66d49e733972eed6c06d79743c9e891208e932601795821dc4fd109e5d3fda1014fd9f7ad5cc4d78636f2f952f1924f1',1798501465,1,'agent','enrolled','',NULL,NULL,0,NULL);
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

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
INSERT INTO settings VALUES('admin_key_sha256','bf5398d7119297bfe040fde6d386f43c0d0f826d9ebcdabbfd63a6bca5d615a0');
INSERT INTO settings VALUES('cluster_secret','33ecc5c2eef84dd0f7bee8eef2d80b36d3d0440e06f53767d51b46df95cc26b33cfd30c15adcca0409899b8a43d82b69ecd6e410286f5f36b75561305fc5d3479bea205359521fdbecc4eb2c2ad7f612b35bcda525b934d30ee8c5e9694d65dd8ace601780f7aceff6a04afceefceb99915948c832033835c32e18b18457289248740d17e81ff0c6b37dcdf3c9b893d53fcc6e62f0a37c782e284d8aba9e03a8d542255c09');
INSERT INTO settings VALUES('cluster_id','95a499e6beb0fb92');
INSERT INTO settings VALUES('cluster','lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=');
INSERT INTO settings VALUES('owner_public_key','a0d38a1d01ba1488686b9204d02e33ddbf2af9391729cc61345b36d284ef66e03a7c3be4af322e125aef9109430df445adee732646dcfb5c0ca4670faf8341907dd563f6c83e6ddd7c0431410a8fe0c3ba3ce6c6099315c1c3bb701d65987283a4f42988671f7878a1e700660488879d43ceb7c229e5289b615f2077de029509fae6e3f6e166291a7677ff7060ad352b9716370377e6cb9f0523e094eab1');
INSERT INTO settings VALUES('common_data_begins','node-127.77.114.1');
INSERT INTO settings VALUES('certificate_signature','57e9c03740d69f743446871f070ba55d124b0240d84b2692bd85e197f61f8f582bb1cefa44ffe551a9986be39861ead942ea71956822ea0ccd4d7bbf20b86fbe1c');
INSERT INTO settings VALUES('cluster_name','self');
INSERT INTO settings VALUES('last_seen','{"node-127.77.114.1":1798632858,"node-127.77.114.2":1798632862}');
INSERT INTO settings VALUES('ever_finalized','true');
INSERT INTO settings VALUES('finalization','{"version":"0.4.0~dev","finalized":true}');
INSERT INTO settings VALUES('revision:00000000000000000001','{"at":"2026-12-30T12:12:09Z","statement":{"cluster":"lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=","kind":"settings","sequence":1,"body":"[label.site1.update]\nminimum_age_hours = 1\nwindow = \"sun 02:00-04:00\"\n\n[label.site10.update]\nminimum_age_hours = 10\nwindow = \"sun 02:00-04:00\"\n\n[label.site11.update]\nminimum_age_hours = 11\nwindow = \"sun 02:00-04:00\"\n\n[label.site12.update]\nminimum_age_hours = 12\nwindow = \"sun 02:00-04:00\"\n\n[label.site13.update]\nminimum_age_hours = 13\nwindow = \"sun 02:00-04:00\"\n\n[label.site14.update]\nminimum_age_hours = 14\nwindow = \"sun 02:00-04:00\"\n\n[label.site2.update]\nminimum_age_hours = 2\nwindow = \"sun 02:00-04:00\"\n\n[label.site3.update]\nminimum_age_hours = 3\nwindow = \"sun 02:00-04:00\"\n\n[label.site4.update]\nminimum_age_hours = 4\nwindow = \"sun 02:00-04:00\"\n\n[label.site5.update]\nminimum_age_hours = 5\nwindow = \"sun 02:00-04:00\"\n\n[label.site6.update]\nminimum_age_hours = 6\nwindow = \"sun 02:00-04:00\"\n\n[label.site7.update]\nminimum_age_hours = 7\nwindow = \"sun 02:00-04:00\"\n\n[label.site8.update]\nminimum_age_hours = 8\nwindow = \"sun 02:00-04:00\"\n\n[label.site9.update]\nminimum_age_hours = 9\nwindow = \"sun 02:00-04:00\"\n\n[members]\nsite1 = []\nsite10 = []\nsite11 = []\nsite12 = []\nsite13 = []\nsite14 = []\nsite2 = []\nsite3 = []\nsite4 = []\nsite5 = []\nsite6 = []\nsite7 = []\nsite8 = []\nsite9 = []\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["sfaf2a4050d019ccda5b435b82523df36f0023952f980d605ac42422c15ff293206b8eee01583b3ab431b176831ba487e67d1aa9cf33b11125d948fb831a7ed5d1c"]}}');
INSERT INTO settings VALUES('revision:00000000000000000002','{"at":"2026-12-30T12:12:15Z","statement":{"cluster":"lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=","kind":"settings","sequence":2,"body":"[label.site1.update]\nminimum_age_hours = 1\nwindow = \"sun 02:00-04:00\"\n\n[label.site10.update]\nminimum_age_hours = 10\nwindow = \"sun 02:00-04:00\"\n\n[label.site11.update]\nminimum_age_hours = 11\nwindow = \"sun 02:00-04:00\"\n\n[label.site12.update]\nminimum_age_hours = 12\nwindow = \"sun 02:00-04:00\"\n\n[label.site13.update]\nminimum_age_hours = 13\nwindow = \"sun 02:00-04:00\"\n\n[label.site14.update]\nminimum_age_hours = 14\nwindow = \"sun 02:00-04:00\"\n\n[label.site2.update]\nminimum_age_hours = 2\nwindow = \"sun 02:00-04:00\"\n\n[label.site3.update]\nminimum_age_hours = 3\nwindow = \"sun 02:00-04:00\"\n\n[label.site4.update]\nminimum_age_hours = 4\nwindow = \"sun 02:00-04:00\"\n\n[label.site5.update]\nminimum_age_hours = 5\nwindow = \"sun 02:00-04:00\"\n\n[label.site6.update]\nminimum_age_hours = 6\nwindow = \"sun 02:00-04:00\"\n\n[label.site7.update]\nminimum_age_hours = 7\nwindow = \"sun 02:00-04:00\"\n\n[label.site8.update]\nminimum_age_hours = 8\nwindow = \"sun 02:00-04:00\"\n\n[label.site9.update]\nminimum_age_hours = 9\nwindow = \"sun 02:00-04:00\"\n\n[members]\nsite1 = []\nsite10 = []\nsite11 = []\nsite12 = []\nsite13 = []\nsite14 = []\nsite2 = []\nsite3 = []\nsite4 = []\nsite5 = []\nsite6 = []\nsite7 = []\nsite8 = []\nsite9 = []\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"fee228c66de7cf6e6b861e1f23e1638a66b58dbd85686367089e7263d5605f726c49a073fe3a9ff641813c856c10966796a02ee831122a0d4526351e106935ea1c\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["s15baf53503a6ad27fc0dca19ec3af2f68a9f1b4612815ccc071c1314e9c562b65663e889821ed90bc08874ab27e7c9e6bf0f38e0c1065070bf8629f78805c8031b"]}}');
INSERT INTO settings VALUES('statement:settings','{"body":"[label.site1.update]\nminimum_age_hours = 1\nwindow = \"sun 02:00-04:00\"\n\n[label.site10.update]\nminimum_age_hours = 10\nwindow = \"sun 02:00-04:00\"\n\n[label.site11.update]\nminimum_age_hours = 11\nwindow = \"sun 02:00-04:00\"\n\n[label.site12.update]\nminimum_age_hours = 12\nwindow = \"sun 02:00-04:00\"\n\n[label.site13.update]\nminimum_age_hours = 13\nwindow = \"sun 02:00-04:00\"\n\n[label.site14.update]\nminimum_age_hours = 14\nwindow = \"sun 02:00-04:00\"\n\n[label.site2.update]\nminimum_age_hours = 2\nwindow = \"sun 02:00-04:00\"\n\n[label.site3.update]\nminimum_age_hours = 3\nwindow = \"sun 02:00-04:00\"\n\n[label.site4.update]\nminimum_age_hours = 4\nwindow = \"sun 02:00-04:00\"\n\n[label.site5.update]\nminimum_age_hours = 5\nwindow = \"sun 02:00-04:00\"\n\n[label.site6.update]\nminimum_age_hours = 6\nwindow = \"sun 02:00-04:00\"\n\n[label.site7.update]\nminimum_age_hours = 7\nwindow = \"sun 02:00-04:00\"\n\n[label.site8.update]\nminimum_age_hours = 8\nwindow = \"sun 02:00-04:00\"\n\n[label.site9.update]\nminimum_age_hours = 9\nwindow = \"sun 02:00-04:00\"\n\n[members]\nsite1 = []\nsite10 = []\nsite11 = []\nsite12 = []\nsite13 = []\nsite14 = []\nsite2 = []\nsite3 = []\nsite4 = []\nsite5 = []\nsite6 = []\nsite7 = []\nsite8 = []\nsite9 = []\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"fee228c66de7cf6e6b861e1f23e1638a66b58dbd85686367089e7263d5605f726c49a073fe3a9ff641813c856c10966796a02ee831122a0d4526351e106935ea1c\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","cluster":"lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=","kind":"settings","sequence":2,"signatures":["s15baf53503a6ad27fc0dca19ec3af2f68a9f1b4612815ccc071c1314e9c562b65663e889821ed90bc08874ab27e7c9e6bf0f38e0c1065070bf8629f78805c8031b"]}');
INSERT INTO settings VALUES('handout:c2e722af30a1b5ca198026595c266d530c099127d0456b6f19081c581875653f','{"answer":"","kept_at":1798632737}');
INSERT INTO settings VALUES('handout:b8888587c180d8597d4770e345ce5e7f5e85054148e9929209387d680fce0973','{"answer":"","kept_at":1798632779}');
INSERT INTO settings VALUES('exposed','{"node-127.77.114.3":0}');
INSERT INTO settings VALUES('statement:rotation','{"body":"epoch = 1\nissuer = \"0x0e5a50135E76E7cD8C1554A11dfB4aa78e144Ac7\"\nearlier = [\"0xab7ED1f524e98B0bd9E2284D7851452e0ADAa7b9\"]\ncertificate = \"649ce6f4db9a252a13c1ebe0676bc750699b21cac755b196ae0f60a281cfe8ee\"\nreplaces = [\"87506d4571d9cadb6bd2e3a213d61a13f76548524156a66ae4d6f923caef42e3\"]\n\n[after]\nsettings = 2\n\n[nodes]\n\"node-127.77.114.1\" = \"lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=\"\n\"node-127.77.114.2\" = \"NKNMzBtL6I1SLvEiDJLTwyiVcuqQur3gPqovsI4wLx8=\"","cluster":"lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=","kind":"rotation","sequence":1,"signatures":["99aa68fb23149c946aa549f7c72db40f5c0746c43f013947109e961a144c15146b5078cf4475128a36623775611788e0188a18f162a2df2b9c57118df28d39a01b"]}');
INSERT INTO settings VALUES('rotated','{"epoch":1,"behind":[],"withdrawn":["API key first"],"is_unsigned":false}');
INSERT INTO settings VALUES('statement:owner','{"body":"{\"founder\":\"0xFdfae9361B10de2EE3b40df15666a1723DCacAa5\",\"cluster\":\"lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=\",\"links\":[{\"threshold\":1,\"holders\":[{\"wallet\":\"0xFdfae9361B10de2EE3b40df15666a1723DCacAa5\",\"seal_to\":\"0496269c3ae02beb41cb365e10d956866551c3102fdaa04b804e9915f7c3a48b3c32ba41ee6e698ed393dec989fd83c60dbe3b2e7c078809e13410a56a4c9ac934\"},{\"wallet\":\"0xf4e62743443EC87C46010E567244bdb39Cb8F76c\",\"seal_to\":\"041d6cbc031174099574b5e26459e15de9798b53cd7c34637e602b6abc7453a6f267da98a21bcc4d96dae6c8d41f684d41adcab548eb64b80752ed3926ce23e0a1\"}],\"kept_sha256\":\"c9758d25d0b976fc4749c5181a0249516dbad80520d6d9bfece24ce413e82c53\",\"signature\":\"591474fccd1039a45c15b2efac03729d0ee55f688e03227e73a894a28aadd8181141efa4eabe72b0b4e7b45b991160162873037eda300e69f54b7ed13f0e6ee51c,6c8008951f19572eb6dfd06f48833c84b4f8bfbc76f38846bf7bf0c3f4e14a235e87a8cfaf345895fc58577efffeb937ae15e413fe6d17e12a89f689e2b8121c1c\"}],\"kept\":\"JUi5ycy8-C4qJmFDzKcGhjweiTJSngBevloX8ZU6eB5CzFxR3HIdQ5wGTd7Df7vGeF3IrTGy_36iNd2O2INdC4HHRSvbaUuEIZQ1Gja-fsmIQmFnobqzHaC7mbfeZje54uQxUtY81XTkoqEQ8dNoJg\"}","cluster":"lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=","kind":"owner","sequence":1,"signatures":[]}');
INSERT INTO settings VALUES('statement:backup-key','{"body":"cluster_id = \"95a499e6beb0fb92\"\nrecipient = \"age1wyyeu3kutjcz3ch6ln46ya6uqjn5460qumgn9rcxggxj2qt52qks4jznjz\"\nsigner = \"0xB48A58f16bB2e2a07114B5232DFD98c27e691832\"\nsealed_identity = \"0419637fa3c76f68e91d5f069e790d4f57d3bdca56efa42a8868502558efc702832b28be4e6b1ea6be2c07a302e793836cf0f37a08f9e5f05191cb713f4c19844a6f13fd1ced59e28d6aec53338cbe4daf38d4adc655d3fa3adec63362223f22f2f38a94da3235c078076e74e9fab4af8633de483a8cf0adf50ee350459532c7144b6ef70a1d36854c4f2cb03eceb8b23cc57231bdc90971ae1f078bdcdfaede95048d67105031cbbe27f44095199887b2ca06c7dbc907ece9bf15a57f0b54d0d0964db02f5de2d093276e7ceb74505f35631c4b1fd74772bf76c270ab6f73ef547a20aed412102595d229c2e49f0547c5df49ecea1db8fffecb0980f10aa1a543e628376cdb07fd000792b87cd3498ac63ef2528b30e170f43c622525332e91ac3e84407b489fb4a0669a5e6334981591e0f4270e6fc67fac27a3ec7b051b7101f1\"\nowner = 1\nearlier = \"2ef2abf98767c15062f74989db51d1a56be063f5a81dd0d7c40b138294a95dfc4ad070db5fb11bdff58f6efdbf483dd3a8718fcdb72454252c71fe13\"","cluster":"lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=","kind":"backup-key","sequence":3,"signatures":["b095d6d3b272750d57a318f420d002b535fe7ce085cf732d7c9f8a2b66d5062b41ea6de7318a43bd077f036a0fefef884010df9ad3714e7c628ba604df9fea801b"]}');
INSERT INTO settings VALUES('invite:node-127.77.114.4','{"digest":"f2e64821c8f05bb3dd91463ca4b704c24da079688e4f274ded844556fd29bb29","invite":"ApRnJQehpSq7prGAuzYAllXId41VoYUVKod3Ik7zgQYksrJWAF6fIWPX2byGrLp0_vkKlMU8mAGnzCkmp3K7unfuJsJvDUrj9mSc5vTbmiUqE8Hr4Gdrx1BpmyHKx1Wxlq4PYKKBz-ju29Styrmz4cXRBS6pytMuGADd2nOuwPJAQJcguMQN9hcEliacOuAr60HLNl4Q2VaGZVHDEC_aoEuATpkV98OkizwyukHubmmO05PeyYn9g8YNvjsufAeICeE0EKVqTJrJNAAAAABrNkczQEIJ0L8xr6jtgd0tstpTwl1dY5UU7xwtXwyzt3c1uM1rox6OOuZ0puwk8qr4mu_uGliaDnXQLBtMeBSHHYPZ9Rxub2RlLTEyNy43Ny4xMTQuNA","sealed_operator_key":"04607d127d5a5b6f861b0c7c32edaa5001be93766e2e451385c38188ce88a2f456df05ea458ade97790deb04f83c00aed177d8fe53ee1b2dd2f10e695aecc92d5bc135c5c99e80d6282ffda5753ca747db466f2ea0043cb293634ddeff15089034c4e84b4dc8485c653aa0337a7d97e6d280502a4cfa7d1f41e489ec4579fbc78c00161b8eef1705abced3c7934ea21024a685a613cddf3020b8db3aac57fd5d28"}');
CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    );
INSERT INTO invite_tokens VALUES('c2e722af30a1b5ca198026595c266d530c099127d0456b6f19081c581875653f','',1798719136,1798632737,'127.78.114.2','NKNMzBtL6I1SLvEiDJLTwyiVcuqQur3gPqovsI4wLx8= 3P6TMA3Q  0c31615ec166b31cb58dc6cdf611bbd2b1cb22db5c53a2dba29b555158e5d5cb',1798632917);
INSERT INTO invite_tokens VALUES('b8888587c180d8597d4770e345ce5e7f5e85054148e9929209387d680fce0973','',1798719179,1798632779,'127.78.114.3','53tKndU0U3xmWSH98ToJ5q26NTGTHIsTbZZH0LvIgQM= 9JT2QEHB  5f9efe6a42cf05d8638ce6127c743b809014ecc87592b3b89a5ffefcc8f794d7',1798632959);
INSERT INTO invite_tokens VALUES('f2e64821c8f05bb3dd91463ca4b704c24da079688e4f274ded844556fd29bb29','',1798719283,NULL,NULL,NULL,NULL);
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
INSERT INTO wireguard_peers VALUES('node-127.77.114.1','127.77.114.1','lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=','127.78.114.1',51820,'bc413c7bece4626bfeada65a53b17bf0a2bcc0ccaf823379b4b6c2ea552d8dfdea01a2aaafcdd2441fd130035aaa671c281b0c2b4418d38d192c271f02444a2ab5d2c13a0db084fd79c8bd8a3ec04b8472f18bcedc1fe193145f8ebd',1798632689,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-127.77.114.2','127.77.114.2','NKNMzBtL6I1SLvEiDJLTwyiVcuqQur3gPqovsI4wLx8=','127.78.114.2',51820,'051dd1ad0fe0c72dc92cbebb9ce2a4257a3d4d866b43687da01f91fd8a861b248d6d5b704be7a1255f67c804cbc6290317a53711e30c3f8942bddd983b678ef53cd835c2bb12f707be34691f809090b11bdc11805f56bfb494cd96f3',1798632737,1,'agent','enrolled','',NULL,NULL,0,NULL);
CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    );
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
INSERT INTO peers_revision VALUES(1,1798632698);
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
INSERT INTO custody_seen VALUES('node-127.77.114.1',1798632862,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO custody_seen VALUES('node-127.77.114.2',1798632862,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
INSERT INTO operators VALUES('127.77.114.254');
CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL);
CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian));
CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL);
INSERT INTO former_guardians VALUES('127.77.114.3',1798632821);
CREATE TABLE expelled (public_key TEXT PRIMARY KEY, expelled_at INTEGER NOT NULL);
INSERT INTO expelled VALUES('53tKndU0U3xmWSH98ToJ5q26NTGTHIsTbZZH0LvIgQM=',1798632820);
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
INSERT INTO gateway_turn VALUES(1,'127.77.114.1',27);
CREATE TABLE admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL);
INSERT INTO admissions VALUES('lGclB6GlKrumsYC7NgCWVch3jVWhhRUqh3ciTvOBBiQ=','26a5f3a0cc9bf7f8fec7f8494f0881167fc72e84cb012020b9c811bc6d3bb89d11875e645bd85ad32540d27acd762cd711901f7237c13ab18c0a7e9d291aa9a11c');
INSERT INTO admissions VALUES('NKNMzBtL6I1SLvEiDJLTwyiVcuqQur3gPqovsI4wLx8=','ApRnJQehpSq7prGAuzYAllXId41VoYUVKod3Ik7zgQYke58iBESIiNf5AuT4YO7ZOPjpnT4PLW0Odj1BpH5PVTX7PC-7zhOzI4dQbUVx2crba9LjohPWGhP3ZUhSQVamauTW-SPK70Lj3-cLBAhZJ5cyPnDklvEO-OYJ7XTNn4i5TvCYE3FzlnoEliacOuAr60HLNl4Q2VaGZVHDEC_aoEuATpkV98OkizwyukHubmmO05PeyYn9g8YNvjsufAeICeE0EKVqTJrJNAAAAABrNkag60CbQxwOxEoDXKiO1f-zv_04nbW-oOWpQ99WJy3OI7ZFWwDDksw-PFRz4xzaPAHv3FPu-BXoNo0bq_n4kJDbURxub2RlLTEyNy43Ny4xMTQuMg.2497f6a544eb6fbaa5b41cea20a41a790647e42eae157195415d8c322c1ac14f3f1d957c9f2b164f4480ac6c4287f02f0faddd8589a97c839a80e59dfa2d5fee1c.6507d2279a450fe8b12636f16c49e1f32d4889b9fd6ab2d048e4ccc0e84d5bdf132a25c1bf32b4b76332287660df43a46ee49adba3b22d4b377b1080a20443dd1b');
CREATE TABLE dismissals (
        public_key TEXT PRIMARY KEY, node_id TEXT NOT NULL, signature TEXT NOT NULL, dismissed_at INTEGER NOT NULL);
INSERT INTO dismissals VALUES('53tKndU0U3xmWSH98ToJ5q26NTGTHIsTbZZH0LvIgQM=','node-127.77.114.3','b9c7442fdc42d870ba31de82fd1a905cb12525952a9c522195a765adc47b6dae1b623fe6d4fcb3af2cc06a5963e3a1d29ee6f0906f3de854101f8f617f133c831c',1798632820);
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
INSERT INTO audit VALUES(1,0,'2026-12-30T12:11:29Z','first','127.0.0.1','/v1/node/adopt node_id="node-127.77.114.1" wg_ip="127.77.114.1"','17379617d2b0bf27e63b54df49c9395a868a7a3aec8d669bb6ebba018fc9cfbd');
INSERT INTO audit VALUES(2,1,'2026-12-30T12:11:29Z','','','200 OK','8bc096cc42f524bef8190903634ddbd7dd7c4fb3d63eb80a51140516a203cd83');
INSERT INTO audit VALUES(3,0,'2026-12-30T12:11:29Z','first','127.0.0.1','/v1/cluster/certificate','56a571adec1deecca8368346a9752aacbaeaf40fc59474698860bec3253e806e');
INSERT INTO audit VALUES(4,3,'2026-12-30T12:11:29Z','','','200 OK','d7d7b8524f308b952f6a849741881db67a8f3421451ab78271db20d087f46bbc');
INSERT INTO audit VALUES(5,0,'2026-12-30T12:11:29Z','first','127.0.0.1','/v1/cluster/name name="self"','0c7918029d9adea05addda7bcb2092afd7b43a8d95f0ac2cbe95018a4fba7593');
INSERT INTO audit VALUES(6,5,'2026-12-30T12:11:29Z','','','200 OK','f16a864ab7177d3884c3ad23b8061d5b9958cb5e6e2c3d47c4b8c5daa4a18087');
INSERT INTO audit VALUES(7,0,'2026-12-30T12:12:04Z','first','127.0.0.1','/v1/cluster/statements/secrets','ec9f90c380cefcbbd94ef8651126429b9f4638a47706b436f384dd6fa5f946de');
INSERT INTO audit VALUES(8,7,'2026-12-30T12:12:04Z','','','200 OK','94bdf432a9f093590af316b0273dd1ddb5e22a33817e4c7be08587687e6bae5e');
INSERT INTO audit VALUES(9,0,'2026-12-30T12:12:09Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=1','17291b0a9e6b21a22188cefb41e6b77006e349df5b61998b2d600b84f9dfafb1');
INSERT INTO audit VALUES(10,9,'2026-12-30T12:12:09Z','','','200 OK','fd5f1005c57757b35309348006057bde4dcff030a04079685204230cfa120711');
INSERT INTO audit VALUES(11,0,'2026-12-30T12:12:09Z','first','127.0.0.1','/v1/cluster/statements/secrets','d6178ddc0993b3aef12c574110a2f414b3a82587bf6ec45825621665e45358f2');
INSERT INTO audit VALUES(12,11,'2026-12-30T12:12:09Z','','','200 OK','8aaeb11343168a193f7383bdb2c9c1d7cf342e9152252991ba17a6e862f49c65');
INSERT INTO audit VALUES(13,0,'2026-12-30T12:12:15Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=2','28ea0220ca63652346dc5eedf0294f5ddae426c0c0f242ebf65530e0e5af2879');
INSERT INTO audit VALUES(14,13,'2026-12-30T12:12:15Z','','','200 OK','aed8d37ed8b931e394ba49a5604fbe7f7196967f42d99fbecb2dcafddd35be0d');
INSERT INTO audit VALUES(15,0,'2026-12-30T12:12:15Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=1','b6e1e11c3201d8a1bbb383963568678e7c226f3532333f4255e637d7ac47ec31');
INSERT INTO audit VALUES(16,15,'2026-12-30T12:12:15Z','','','200 OK','bde4e8bb4f2e5e1ea0fd93ebfbecacbe53a8bcb2cb9bc2e5a1395e970a2ebb20');
INSERT INTO audit VALUES(17,0,'2026-12-30T12:12:16Z','first','127.0.0.1','/v1/node/invite/terms','35c3cb0b37cfece1cd6c90504d1799a240a7b2dd1d12ab35dd9315b6fdbcafc9');
INSERT INTO audit VALUES(18,17,'2026-12-30T12:12:16Z','','','200 OK','e9a6b05cb986476723f2aa6394d1cbf050deb4a396762a332180b0a55fbcede7');
INSERT INTO audit VALUES(19,0,'2026-12-30T12:12:16Z','first','127.0.0.1','/v1/node/invite/signed','0f2b631ab0edbf7e429a88b99c54165e8890a59609db3a0ed971190285c69b12');
INSERT INTO audit VALUES(20,19,'2026-12-30T12:12:16Z','','','200 OK','0e9b9da7bb28040b3cb28e5c988e19f0a7d25cfe29580ef5f70cb23f543f3aa8');
INSERT INTO audit VALUES(21,0,'2026-12-30T12:12:16Z','invite c2e722af30a1','127.0.0.1','/v1/node/enroll node_ip="127.78.114.2"','630031d158d98aa38c46c48eaefec17087de10b2d14794ff2c4c831131166339');
INSERT INTO audit VALUES(22,21,'2026-12-30T12:12:16Z','','','404 Not Found: no node is waiting with this code','f21f71caf38e800ea1f5fb67b786a0c641ac58aae0201147a0b2353d72c22dcc');
INSERT INTO audit VALUES(23,0,'2026-12-30T12:12:17Z','invite c2e722af30a1','127.0.0.1','/v1/node/enroll node_ip="127.78.114.2"','b9a621952137195252dba6b541c55bf2891727ecae5c12038f1a44bb9da03cdc');
INSERT INTO audit VALUES(24,23,'2026-12-30T12:12:17Z','','','200 OK','0d10ccc111e2fd035e053ec21b1ef47b8d80188be29896a4910dcc6f64d60053');
INSERT INTO audit VALUES(25,0,'2026-12-30T12:12:18Z','first','127.0.0.1','/v1/node/recovery/exported','090a003f135b89262412ed237cbb1ef0f77cabc5a30c1c9ef03f8baae3d6529b');
INSERT INTO audit VALUES(26,25,'2026-12-30T12:12:18Z','','','200 OK','4a0cf7422ff0926040d27059cc8fb799a688e721d599813caebebddfb220adcb');
INSERT INTO audit VALUES(27,0,'2026-12-30T12:12:59Z','first','127.0.0.1','/v1/node/invite/terms','f8b8bb61c3848a1a0d128bbe8d2718222b7e393f0317a285636829f0db54a5d4');
INSERT INTO audit VALUES(28,27,'2026-12-30T12:12:59Z','','','200 OK','9159faf132c13aeb11d81f257bf20e6515447ecb6c191ef5b345ad08d63ec123');
INSERT INTO audit VALUES(29,0,'2026-12-30T12:12:59Z','first','127.0.0.1','/v1/node/invite/signed','6d5af0a1044f97c789e7d143924d43ee3476c3ca6df8f1cd3a2f2c6724386e3c');
INSERT INTO audit VALUES(30,29,'2026-12-30T12:12:59Z','','','200 OK','b2404ccc894ae338c191c999543548d0dbe4f6dca379100251937cac2a15a7fe');
INSERT INTO audit VALUES(31,0,'2026-12-30T12:12:59Z','invite b8888587c180','127.0.0.1','/v1/node/enroll node_ip="127.78.114.3"','7ea03f3042ca522b948aa8e49406ec367d4db1854e02823da8d3dce4f56fed2f');
INSERT INTO audit VALUES(32,31,'2026-12-30T12:12:59Z','','','200 OK','59b7f973c8245f1de1dd43e139625d3fe686fb6f5d8fcff37bf0302150fe7e9f');
INSERT INTO audit VALUES(33,0,'2026-12-30T12:13:00Z','first','127.0.0.1','/v1/node/recovery/exported','bbff38f1c60a8facbab3ecf4b19fd52e285717670988e3e3d427c526db6dc960');
INSERT INTO audit VALUES(34,33,'2026-12-30T12:13:00Z','','','200 OK','ab58939768aa72ed350c19da2cc22c816f182004a1457f5f80a9f58f0c0925cf');
INSERT INTO audit VALUES(35,0,'2026-12-30T12:13:40Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.114.3"','537dc7c48a1260f8709290fffcba34ba22f2366a9a8a51915585ec35ae2a2cab');
INSERT INTO audit VALUES(36,35,'2026-12-30T12:13:40Z','','','403 Forbidden: cannot remove node-127.77.114.3: the owner''s signature is missing; the cluster''s owner must sign the text of GET /v1/node/dismissal','49805045fd3fdc10ed03f216c032655b5f47dd7ffb938999f7f0ddbc64b8277f');
INSERT INTO audit VALUES(37,0,'2026-12-30T12:13:40Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.114.3"','1ef65ecc15d2d472f5e3bf56919d58797250d15093ca6aeca947b2e4905751ae');
INSERT INTO audit VALUES(38,37,'2026-12-30T12:13:41Z','','','200 OK','91ec38be9676d432b0e4f4601182db86f1a06b280de6fc16aa72b79ce1e23166');
INSERT INTO audit VALUES(39,0,'2026-12-30T12:14:15Z','first','127.0.0.1','/v1/cluster/rotation','f22b7a4ac20dc94a3380e0e3dcc61be1b8e67b11bb53fdbd6c6d6106aab4a20d');
INSERT INTO audit VALUES(40,39,'2026-12-30T12:14:15Z','','','200 OK','9782db416754d68cc5fcfb639e4be302050670cba9dc7d2fece24d29212f1063');
INSERT INTO audit VALUES(41,0,'2026-12-30T12:14:18Z','first','127.0.0.1','/v1/cluster/statement kind="owner" sequence=1','c8b8e412aebead40f7bb4829334460779e7d7e6425bf92ab309d28f7b21122a8');
INSERT INTO audit VALUES(42,41,'2026-12-30T12:14:18Z','','','200 OK','f58785d9a88657531c17202ad7af1367426808b334cb49d3ecd96edc64f66ef7');
INSERT INTO audit VALUES(43,0,'2026-12-30T12:14:18Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.114.1','4bacf3750b9095a4a715ebe32aa59b715ddefeb1670a1c8f8115141fe2a57789');
INSERT INTO audit VALUES(44,43,'2026-12-30T12:14:18Z','','','503 Service Unavailable: the node has no key for owner 1 yet','912f98c31f257b2cf43fae5cdb20b262312f9b7f0b2897bde33e20577f31bf50');
INSERT INTO audit VALUES(45,0,'2026-12-30T12:14:19Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.114.1','46cf5d67d8226277f03322c1fb21dec6d4e384dc389db4a0b3d8869e8eb9dbcd');
INSERT INTO audit VALUES(46,45,'2026-12-30T12:14:19Z','','','200 OK','57d48335c4409f8732ffb863f562300c74f7c3678c4d2ca77f12fc6d4514571a');
INSERT INTO audit VALUES(47,0,'2026-12-30T12:14:19Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.114.1','d8e7d092e7260755bc352b5fb3042b4716086cc98620a94eb6bffd69773cdbff');
INSERT INTO audit VALUES(48,47,'2026-12-30T12:14:19Z','','','200 OK','6d0bb8dba6bc50652ef4a7f9978165e0b83346c6e427aa90de7b15a7a1128006');
INSERT INTO audit VALUES(49,0,'2026-12-30T12:14:19Z','first','127.0.0.1','/v1/node/recovery/exported','796610ac1900b95dfcb0598ffdb06f564bf9fe1968b22ae457451c4568a38050');
INSERT INTO audit VALUES(50,49,'2026-12-30T12:14:19Z','','','200 OK','e7fd6891db0825410a3a03c95f528f83c190d5851a38c5fdc94b76779d9d5fc3');
INSERT INTO audit VALUES(51,0,'2026-12-30T12:14:19Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.114.2','bbc8b6f2dad4aa8d8f7bbbe517f561a282deb255f2d686bc5d640b783f4567d5');
INSERT INTO audit VALUES(52,51,'2026-12-30T12:14:19Z','','','503 Service Unavailable: the node has no key for owner 1 yet','a732f8db9b6575baab6498e450f55f45b4fcdb30fa5f97b66c276c175bd8c15b');
INSERT INTO audit VALUES(53,0,'2026-12-30T12:14:20Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.114.2','a1cdf737530441f0180602916858fac669bf25e7545b583618a88b74cb2bb734');
INSERT INTO audit VALUES(54,53,'2026-12-30T12:14:20Z','','','200 OK','1a451a2ae24ec2b520d15b42123e59c2290d4dcbca3246f25b3611abbc2bb442');
INSERT INTO audit VALUES(55,0,'2026-12-30T12:14:20Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.114.2','39b03a13d96cc208a5e5e7abd513fc270364cc7c8a8f17775bad353950ec8092');
INSERT INTO audit VALUES(56,55,'2026-12-30T12:14:20Z','','','200 OK','b45892e55c7febe82adcb69fb35224e19fe3578110487b5c62d966eca0ae34ce');
INSERT INTO audit VALUES(57,0,'2026-12-30T12:14:20Z','first','127.0.0.1','/v1/node/recovery/exported','500f8d3685439286b6816b9ea177212637b65e0e62433cf45dfc844da0268195');
INSERT INTO audit VALUES(58,57,'2026-12-30T12:14:21Z','','','200 OK','692ed0fd7031b660599ffc1bcbfcbea49cd45c790a36c64f51d4b151fa08aa6c');
INSERT INTO audit VALUES(59,0,'2026-12-30T12:14:21Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=3','888536dbe93cc821a29a2b7010a88d9ead4df0e920dba743a9976e9757ac6f6a');
INSERT INTO audit VALUES(60,59,'2026-12-30T12:14:21Z','','','200 OK','3ee870595031d1c366485bf513da9425847494fe58ef4a26b8b56e20d41bbc3b');
INSERT INTO audit VALUES(61,0,'2026-12-30T12:14:41Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.114.1','60bc07320cdd54109d9b46626c671f5ef799c177f5865d87a38dd1475a573482');
INSERT INTO audit VALUES(62,61,'2026-12-30T12:14:41Z','','','200 OK','a9033a9467a0ef98ffe269a77d59dc49ec7c4c4f99a15479d50896af5b8ae8c9');
INSERT INTO audit VALUES(63,0,'2026-12-30T12:14:41Z','first','127.0.0.1','/v1/node/recovery/exported','86195f3fc20c0c54381edec57de0fef5859e9c6f975dd1592afee2c69b8d5db9');
INSERT INTO audit VALUES(64,63,'2026-12-30T12:14:41Z','','','200 OK','25adfee664859e31a0db779ad1c03faf4012e1615046f5df338b89692e8bb109');
INSERT INTO audit VALUES(65,0,'2026-12-30T12:14:41Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.114.2','a40a6e444ef18ddc29d7037af0dc2d85ef8dd652f23d47f6d15fc9fe43edebdc');
INSERT INTO audit VALUES(66,65,'2026-12-30T12:14:41Z','','','200 OK','2c9efdcee32a81327cc41387c6d26943d3ba017570b905a711599f9875dee0bc');
INSERT INTO audit VALUES(67,0,'2026-12-30T12:14:41Z','first','127.0.0.1','/v1/node/recovery/exported','9fc464d3b6d5b80d7e4921f9556282126b6410a023c6c5503897a406b1b8aebc');
INSERT INTO audit VALUES(68,67,'2026-12-30T12:14:41Z','','','200 OK','850b0416d54637033bb15867540e95b1790f7c2b5dc7c248ca475610860a1827');
INSERT INTO audit VALUES(69,0,'2026-12-30T12:14:42Z','first','127.0.0.1','/v1/cluster/secret service="rqlite"','aca286446b8ad617a9bae868e77d96f33476362114db6d53192a26c2b4f09a22');
INSERT INTO audit VALUES(70,69,'2026-12-30T12:14:42Z','','','200 OK','e9253a696659a0a70ad179dcf9031f20bc4cd5de5adad26094b45b1713d02bc6');
INSERT INTO audit VALUES(71,0,'2026-12-30T12:14:42Z','first','127.0.0.1','/v1/backup/create','00ee6451bf40ce36e7ec6aa1c7a9b612e6507c9d092fe2925a4e42b25d693e0b');
INSERT INTO audit VALUES(72,71,'2026-12-30T12:14:42Z','','','200 OK','7e94be8aeb5f4f35604fbe457ea9b3801538807492d10a909e780403ee0d2e86');
INSERT INTO audit VALUES(73,0,'2026-12-30T12:14:42Z','first','127.0.0.1','/v1/node/invite/terms','53b831f3cf65b7d937c2d5e2c857695c714633f6df84e524608b8152ae9f680b');
INSERT INTO audit VALUES(74,73,'2026-12-30T12:14:42Z','','','200 OK','b9ff513f7473035c125080e71719dbf43d89e1f12a47793b5bccab509ccef332');
INSERT INTO audit VALUES(75,0,'2026-12-30T12:14:43Z','first','127.0.0.1','/v1/node/invite/signed','b4733555b296aa593d44754676707226e971b85ca5dbf4231be78850fd9dbcc7');
INSERT INTO audit VALUES(76,75,'2026-12-30T12:14:43Z','','','200 OK','f1ace16c0289effce6c1bb99490927dac49156983a737ebb2f0ff5bc3ad72a9c');
CREATE TABLE write_receipts (
        number INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, outcome TEXT NOT NULL);
INSERT INTO write_receipts VALUES(1,'b412dc4008b9f161cc99b7fc76516ac0','0 1 0 ');
INSERT INTO write_receipts VALUES(2,'bdb72e5df907841a490bbc2e623b95b7','0 0 1 1 ');
INSERT INTO write_receipts VALUES(3,'d94f3e8df4ee0e6b3c09d33d80bf7810','0 1 1 1 1 1 ');
INSERT INTO write_receipts VALUES(4,'e92a875ed620f13100e58421388b9146','0 1 0 ');
INSERT INTO write_receipts VALUES(5,'a115a5856fb0365044805a4b4920e54b','0 1 0 ');
INSERT INTO write_receipts VALUES(6,'8417b6b820f1d019e792973fdf7b7787','0 1 ');
INSERT INTO write_receipts VALUES(7,'cb922ba81d1c4fee17f4cc6e20e9174a','0 1 0 ');
INSERT INTO write_receipts VALUES(8,'322a827e8e38d12ee1c93724f250ee04','0 1 0 ');
INSERT INTO write_receipts VALUES(9,'1f6b069b02cc5833f80909cbd31e232e','0 1 ');
INSERT INTO write_receipts VALUES(10,'b293eb36883c45aaab009db3aa35c4ea','0 1 ');
INSERT INTO write_receipts VALUES(11,'baf4ef06bf4979cc6192ee740c199126','0 1 ');
INSERT INTO write_receipts VALUES(12,'749d08b5837e7316c69943aeefff2ba9','0 1 0 ');
INSERT INTO write_receipts VALUES(13,'8126dbc3643d6e538d5aa523b30e71b5','0 1 ');
INSERT INTO write_receipts VALUES(14,'70b3bf572a74549f6632188408ac3610','0 1 ');
INSERT INTO write_receipts VALUES(15,'ed35b6c2d7282d5418ef561822659ce3','0 1 ');
INSERT INTO write_receipts VALUES(16,'f2ac124cac098c2d124f8c5f9a5d62c3','0 1 0 ');
INSERT INTO write_receipts VALUES(17,'0d2d60357b50aa814fd9191a883fe0c0','0 1 0 ');
INSERT INTO write_receipts VALUES(18,'b970e00510739d8c240fa03ce44ea314','0 1 0 ');
INSERT INTO write_receipts VALUES(19,'dce5fb93985e1ae56a2ac0b92e506aef','0 1 ');
INSERT INTO write_receipts VALUES(20,'c68c6281b062660ba4c07fb8e9aa2270','0 1 ');
INSERT INTO write_receipts VALUES(21,'9fea4ac6f3e2ddb51c8dfb29651892f7','0 1 0 ');
INSERT INTO write_receipts VALUES(22,'39d120ba68ba47467b3803529eea9dac','0 1 0 ');
INSERT INTO write_receipts VALUES(23,'98a24a63a0c4303ac6f337e84c48d4ea','0 1 0 ');
INSERT INTO write_receipts VALUES(24,'fd1615ca62fa5ad14b703ee175b41147','0 1 0 ');
INSERT INTO write_receipts VALUES(25,'46af29a8283a1e6e2f9407ea51593301','0 1 ');
INSERT INTO write_receipts VALUES(26,'fd423fe1377207126f1143d9acedea65','0 1 ');
INSERT INTO write_receipts VALUES(27,'ba044379ca33c66da0f228a3787fdca0','0 1 0 ');
INSERT INTO write_receipts VALUES(28,'3ae8ca928c2d895faa5fe22f4a5c0b57','0 1 0 ');
INSERT INTO write_receipts VALUES(29,'a3ab009332dbb4ec200aeea537dc19b6','0 1 ');
INSERT INTO write_receipts VALUES(30,'1bcb1661cd82d87d4d31a0d15df23d13','0 1 0 ');
INSERT INTO write_receipts VALUES(31,'cfaccf6593eabc2a83a5f9fdd1d81ce3','0 1 0 ');
INSERT INTO write_receipts VALUES(32,'4efcd34bc8492f767743a3d56b9db17b','0 1 0 ');
INSERT INTO write_receipts VALUES(33,'c62efbcfa537b73c027bbca1488480f4','0 1 0 ');
INSERT INTO write_receipts VALUES(34,'074845e25dcf468eec857fc316635533','0 1 ');
INSERT INTO write_receipts VALUES(35,'f266db8b07cddf36a14fb75060468c83','["79125557e35467c6bc34520efdc083d77d0a1d21d6e7a46d424b12eac5ebaeb5",1798632736]');
INSERT INTO write_receipts VALUES(36,'5cc0c17d70d99837a166ac2a0a8e13f3','0 0 ');
INSERT INTO write_receipts VALUES(37,'9c82c6eb0dccd5bd179d3b0988e8322c','0 1 ');
INSERT INTO write_receipts VALUES(38,'807fbad564a44525f6757d7b0a22186a','0 0 ');
INSERT INTO write_receipts VALUES(39,'26aa7e4842eed74b284e2ca3a0a2f862','0 1 ');
INSERT INTO write_receipts VALUES(40,'ee01405497a8e74fd42f72c742332c3b','0 1 0 ');
INSERT INTO write_receipts VALUES(41,'6dd6ac9934fd9ce91131db6554abd33d','0 1 0 ');
INSERT INTO write_receipts VALUES(42,'0c2ebe6e3f490a4e51023f1d572958ba','0 1 0 ');
INSERT INTO write_receipts VALUES(43,'46c7ba71a388e340353f5f12b200b891','0 1 0 ');
INSERT INTO write_receipts VALUES(44,'d56893d19d5440a2e292bba83011ca36','0 1 ');
INSERT INTO write_receipts VALUES(45,'38cb9d808b34ed391baad7d8adcfde7f','0 1 ');
INSERT INTO write_receipts VALUES(46,'b9c5e841a8873ab33effc1d467b3af6c','0 1 1 0 0 ');
INSERT INTO write_receipts VALUES(47,'d7f2fddb64d7d60fb6df5e112bbe2907','0 1 0 ');
INSERT INTO write_receipts VALUES(48,'33038243bff821d640dfa639c0593ab1','0 1 ');
INSERT INTO write_receipts VALUES(49,'d8b1c39473b2453d89dfba73b232bc24','0 1 ');
INSERT INTO write_receipts VALUES(50,'7cc7dbf5cbdc550960796c8c4c039471','0 1 ');
INSERT INTO write_receipts VALUES(51,'088aa6f4452639abb1ca58b12671ab62','0 1 ');
INSERT INTO write_receipts VALUES(52,'240cad486e26930d77133ab8cc4e090f','0 1 ');
INSERT INTO write_receipts VALUES(53,'e528200154afe31ef7abd77320e201f2','0 1 ');
INSERT INTO write_receipts VALUES(54,'e04f708c614fdfc96878d80b7c0970f4','0 1 ');
INSERT INTO write_receipts VALUES(55,'30c52ae22ea235f40d6b3757f22d8866','0 1 ');
INSERT INTO write_receipts VALUES(56,'406236d66f0715464f85ddc66fffcf28','0 1 ');
INSERT INTO write_receipts VALUES(57,'a98e2a3421f766a06b15bbd13936af61','0 1 0 1 0 ');
INSERT INTO write_receipts VALUES(58,'0a8530af0f06876b4d0857ed1620593a','0 1 ');
INSERT INTO write_receipts VALUES(59,'b0289313e3843fc3a43437a12f0eeb28','0 1 0 ');
INSERT INTO write_receipts VALUES(60,'518f7edbbadb8f87e0f8af305df40adf','0 1 ');
INSERT INTO write_receipts VALUES(61,'6c538e397bf17f1ddc1bb44c286e02b4','0 1 0 ');
INSERT INTO write_receipts VALUES(62,'ccb717c8003e49f5d461c90ff6339272','0 1 ');
INSERT INTO write_receipts VALUES(63,'dff619f1f493f668557703cd4bcd3a7a','0 1 ');
INSERT INTO write_receipts VALUES(64,'efcc533f96037c4ef9bc03e1ff51bf87','0 1 0 ');
INSERT INTO write_receipts VALUES(65,'48d2951908a9607bf604aea2720d4857','0 1 0 ');
INSERT INTO write_receipts VALUES(66,'e3e35b05282ba85f5da915ea927f45c8','0 1 0 ');
INSERT INTO write_receipts VALUES(67,'3c7933687ddd52dbb897c7cec1eea8da','0 1 ');
INSERT INTO write_receipts VALUES(68,'132af6e70a2b6462c031a1a1a1b32035','["614841bfa2b425554fcb2c63a84cbe438efa6eff85d10fca913deb2357cd21b5",1798632779]');
INSERT INTO write_receipts VALUES(69,'37a2c0f67bc59b6939e39c370dcd6a85','0 0 ');
INSERT INTO write_receipts VALUES(70,'e8cd24e15efd616bca47dbf9945b9263','0 1 ');
INSERT INTO write_receipts VALUES(71,'215ff56ff96034e167b5449c1504af87','0 0 ');
INSERT INTO write_receipts VALUES(72,'37b8bbeb942793fb25d43f1800de82bb','0 1 ');
INSERT INTO write_receipts VALUES(73,'39dfc9274b80ae2d2091ca82854e93a4','0 1 0 ');
INSERT INTO write_receipts VALUES(74,'8f1ccc1d36044b9249ea37634c4e8418','0 1 0 ');
INSERT INTO write_receipts VALUES(75,'27317564e4140fde505ae83adf2fe1d0','0 1 ');
INSERT INTO write_receipts VALUES(76,'ab3076d5bce3f68c47464b6ad0a76184','0 1 ');
INSERT INTO write_receipts VALUES(77,'3988248300a0e21f8c6ed2455b6f6cec','0 1 1 0 0 ');
INSERT INTO write_receipts VALUES(78,'8f04fa352de625ae5fc9f7783f818a43','0 1 ');
INSERT INTO write_receipts VALUES(79,'0b2ac0dd127491fa879c098108f617b8','0 1 0 ');
INSERT INTO write_receipts VALUES(80,'cf8f1889008a56d632d4ed86843fb886','0 1 ');
INSERT INTO write_receipts VALUES(81,'42af02ed10c4adc3916a906d1804f987','0 1 ');
INSERT INTO write_receipts VALUES(82,'162f807b393c4a83ac8d7d17b7a2603a','0 1 ');
INSERT INTO write_receipts VALUES(83,'89eed3198c650076e22ca22a1b70f461','0 1 ');
INSERT INTO write_receipts VALUES(84,'30c0284befc51dd8fd934b74e48d15cb','0 1 ');
INSERT INTO write_receipts VALUES(85,'19c1fa0a3a23e1631a8f68dd29676db3','0 1 ');
INSERT INTO write_receipts VALUES(86,'0f109ecfb18beebcbfa345e28467d483','0 1 ');
INSERT INTO write_receipts VALUES(87,'41b664610833e3588b821f0f4020c555','0 1 ');
INSERT INTO write_receipts VALUES(88,'76ac30c3232f69bca424db50f19cbc29','0 1 0 1 0 ');
INSERT INTO write_receipts VALUES(89,'d0bd513f45c9651bf9eccd18c03bb7c7','0 1 ');
INSERT INTO write_receipts VALUES(90,'ffe3cda83f6914a8f5de85483cf46e9d','0 1 ');
INSERT INTO write_receipts VALUES(91,'6ea785d58e8e80370c0b9f448f3d14eb','0 1 0 ');
INSERT INTO write_receipts VALUES(92,'db5f891d9f15d955c82e00baf845c02e','0 1 ');
INSERT INTO write_receipts VALUES(93,'cf62d09172ae9bd7abd360785587d6ac','0 1 0 ');
INSERT INTO write_receipts VALUES(94,'e794e984aee3416ea9b1390a6165ac1b','0 1 0 ');
INSERT INTO write_receipts VALUES(95,'fb0fdf6da66cdbd04897bc4b2883b3f1','0 1 0 ');
INSERT INTO write_receipts VALUES(96,'549ff7d53919dbd9c33888c97d37d4d4','0 1 0 ');
INSERT INTO write_receipts VALUES(97,'9594d3ada9ab02168e959571d4844369','0 1 ');
INSERT INTO write_receipts VALUES(98,'9d64beef1975396ac33da8e63c5547a1','0 0 ');
INSERT INTO write_receipts VALUES(99,'e44bb6c3b023fb92257dc7f2361589c9','0 1 ');
INSERT INTO write_receipts VALUES(100,'ec99c4e9fd52fd91572a018b59fe976b','0 1 1 1 ');
INSERT INTO write_receipts VALUES(101,'0cdaeca2c4331666e049b909b258fa71','0 1 0 1 ');
INSERT INTO write_receipts VALUES(102,'edbe08b2bee0318d15f8f9e06fe6d082','0 0 0 0 0 ');
INSERT INTO write_receipts VALUES(103,'8b191879fd9497da51132fad9c260fcf','0 1 0 ');
INSERT INTO write_receipts VALUES(104,'255fadaa47bd7623e91807a39bcca5a3','0 1 ');
INSERT INTO write_receipts VALUES(105,'d8a6582d007b9fc5434074996445fb59','0 1 0 ');
INSERT INTO write_receipts VALUES(106,'3ac536baeb4a4314fecad243e156c007','0 1 1 ');
INSERT INTO write_receipts VALUES(107,'751f48c83a07c3ca13aed4ba96beb2f7','0 1 0 ');
INSERT INTO write_receipts VALUES(108,'8675d216eb349e3d2d6698461db54781','0 1 ');
INSERT INTO write_receipts VALUES(109,'170c21f5d42e384c5c5fdce2d69ea01b','0 1 ');
INSERT INTO write_receipts VALUES(110,'50072054fc9c1b5f0af8f53704da482f','0 1 ');
INSERT INTO write_receipts VALUES(111,'901e9e852479a4c6b670d916c8e463ec','0 0 ');
INSERT INTO write_receipts VALUES(112,'f975111aef8aaa57aae3effa3666ee83','0 1 ');
INSERT INTO write_receipts VALUES(113,'b79a2460b1087ffa440329d4906b69da','0 1 0 ');
INSERT INTO write_receipts VALUES(114,'d0ff25ca9ab3593696640b721a0d28ee','0 1 ');
INSERT INTO write_receipts VALUES(115,'d865f5d3eaa2af598df77f6056499dca','0 1 0 ');
INSERT INTO write_receipts VALUES(116,'df30f1ae168e3cbae12e7ca30dd8e93c','0 1 0 ');
INSERT INTO write_receipts VALUES(117,'44192be6d367e369b744911f87829269','0 1 0 ');
INSERT INTO write_receipts VALUES(118,'506189f438dabd5a43ccfba23f28cffa','0 1 0 ');
INSERT INTO write_receipts VALUES(119,'7d1cc4fc65c5d044125afb66e0984d2e','0 1 0 ');
INSERT INTO write_receipts VALUES(120,'3b2b2f93be0bb9e56193a2097e92795b','0 1 0 ');
INSERT INTO write_receipts VALUES(121,'cb1fbbf1e0f364a8b3449054fa81d646','0 1 0 ');
INSERT INTO write_receipts VALUES(122,'987ae252e484a84268fd48b675d07af5','0 1 0 ');
INSERT INTO write_receipts VALUES(123,'5beeaa14cc036bf74088884340f6f729','0 0 ');
INSERT INTO write_receipts VALUES(124,'f50b36952f23551ce79a71c737b9913b','0 1 0 ');
INSERT INTO write_receipts VALUES(125,'26237122c39ab1274c242a206ba10ca2','0 1 0 ');
INSERT INTO write_receipts VALUES(126,'5f31bab1a623144ab5aadcddd6c116e6','0 1 0 ');
INSERT INTO write_receipts VALUES(127,'b7019b80dd36753734d0b7d88626578c','0 1 0 ');
INSERT INTO write_receipts VALUES(128,'ef45ce4a9c2230b40b830574b25c5029','0 1 0 ');
INSERT INTO write_receipts VALUES(129,'20ed812b9f221a4fa7d3f3550e2aa818','0 1 0 ');
INSERT INTO write_receipts VALUES(130,'05c132ff360642eb1378ddd5e152c01b','0 1 0 ');
INSERT INTO write_receipts VALUES(131,'a84ea4a962b3048af1f91aeb62045693','0 1 0 ');
INSERT INTO write_receipts VALUES(132,'f791cbcf6a6572d72122de9474178918','0 0 ');
INSERT INTO write_receipts VALUES(133,'815ad2de960e6ef1d2b9c52258c76026','0 1 0 ');
INSERT INTO write_receipts VALUES(134,'22e1572d43338dc8c35dbe743b2b6db9','0 1 0 ');
INSERT INTO write_receipts VALUES(135,'dc0a5647b6d83321ad3727f4bf6364ae','0 1 ');
INSERT INTO write_receipts VALUES(136,'37b66b066a453e3720595f6489132072','0 1 0 ');
INSERT INTO write_receipts VALUES(137,'e8e5c611e0b050b7e47e2b658ae46896','0 1 ');
INSERT INTO write_receipts VALUES(138,'ca1d29e01fc1f0fe7151da90ce7d88d7','0 1 ');
INSERT INTO write_receipts VALUES(139,'6cadba1f8623000d748ebe7768fc2b3f','0 1 ');
INSERT INTO write_receipts VALUES(140,'0cc2a48fb02868ae0db569772e55fa5d','0 1 0 ');
INSERT INTO write_receipts VALUES(141,'77e36f9de92d0fd38b144605f36a7f62','0 1 0 ');
INSERT INTO write_receipts VALUES(142,'a8ca275c4cc9a858bd9ce1e64f48a189','0 1 0 ');
INSERT INTO write_receipts VALUES(143,'11cc08baa782e1a2fb9174cbd8219fa6','0 0 ');
INSERT INTO write_receipts VALUES(144,'7263f36f9edef51bc2fc9c35d0360c4d','0 1 0 ');
INSERT INTO write_receipts VALUES(145,'7b6338c4c49c5cab290cf298b55fa27b','0 1 0 ');
INSERT INTO write_receipts VALUES(146,'20bf40653d89537a5cbf5cc3e54add4a','0 1 0 ');
INSERT INTO write_receipts VALUES(147,'3d91e8424441345b484f78aac6b6c3bf','0 1 0 ');
INSERT INTO write_receipts VALUES(148,'35f34a7f0e353061c0ad51cea77cd7df','0 0 ');
INSERT INTO write_receipts VALUES(149,'a550a5f19bbef067bb4b2adaf9c7431d','0 1 0 ');
INSERT INTO write_receipts VALUES(150,'7ef4a6fd04fe1233c9de37c52fcfc15f','0 1 0 ');
INSERT INTO write_receipts VALUES(151,'7aa393015cb4c78c4397d5a9431c3c03','0 1 0 ');
INSERT INTO write_receipts VALUES(152,'21581369bc96f95828fec5374a4020e3','0 1 0 ');
INSERT INTO write_receipts VALUES(153,'0e73b95d003e808af15605e559ecd706','0 1 0 ');
INSERT INTO write_receipts VALUES(154,'126294427517505e56646ebd13e28247','0 1 0 ');
INSERT INTO write_receipts VALUES(155,'11d5e5fa2a57947ce27a0265dc000933','0 1 0 ');
INSERT INTO write_receipts VALUES(156,'031f000e06f59483a98eb98fbf19aaa7','0 1 0 ');
INSERT INTO write_receipts VALUES(157,'a4ffea1caa59152452a0b63e1b8726ab','0 1 ');
INSERT INTO write_receipts VALUES(158,'20aad6529d6cced88cfa94a3aa479c54','["e396f41d4029e1d80fac387fb5b8874eb1cdaa45cd2b7c98f98e5915d2dcf3a7",1798632883]');
INSERT INTO write_receipts VALUES(159,'db9e39dfea15c2eac1da0db8634c21d1','0 0 ');
INSERT INTO write_receipts VALUES(160,'6a4a666fe57124b0f39b5d79f6016cd3','0 1 ');
INSERT INTO write_receipts VALUES(161,'8287bcd7fff8027d48eb13897b885884','0 0 ');
INSERT INTO write_receipts VALUES(162,'8aa5f28b5746949779cfa527a97fadf2','0 1 ');
INSERT INTO write_receipts VALUES(163,'1893e051442467820650bd367427a36f','0 1 0 ');
CREATE TABLE update_backup (
        row INTEGER PRIMARY KEY CHECK (row = 1), release TEXT NOT NULL, at TEXT NOT NULL, archive TEXT NOT NULL);
CREATE TABLE former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL);
INSERT INTO former_nodes VALUES('node-127.77.114.3','127.77.114.3','53tKndU0U3xmWSH98ToJ5q26NTGTHIsTbZZH0LvIgQM=');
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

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
INSERT INTO settings VALUES('admin_key_sha256','2afb82cacccccb8ffd1b71e8bd0ecc626b77bfdf6569f7d706618e69affd1fbc');
INSERT INTO settings VALUES('cluster_secret','f1bdb944a56099b92e526edc9a2fe166cef49dc1e1c397fd6bc1523dc1368c9babd84cf3c1a61d534d1a63b68ccd4c8c9431770a2343499466930ae37cbed9bc75eaf06b948258bd59d3119a47bde2437e2834b08697a8647b470d66729937437777a65fbd0a6adda43fa566a38e923397ef0b9ac9ef60225cfcadda31e8e0a0a78014f85c25ef0a05927b6f08421d226a40c945d3c7342c33dbc155ba7130e9b706bf2db7');
INSERT INTO settings VALUES('cluster_id','9f2735a3f5d47c9d');
INSERT INTO settings VALUES('cluster','lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=');
INSERT INTO settings VALUES('owner_public_key','7d4ba097458dd616aaf481360f036d0376b7fefb242ab40c27f338ee6364ae053130b276fa8bb5da007140365d4a9ff8052e0ccb0e7a4a5ef2ec538e4cbde0985f7061625f425213b9e3d36dfed3be79f7d37401a9424fb3e41eef269332226b0cec2cde4d6b776257019d2c926b0e582b78ded283f7b867f568c5ea29fe15b9b2bae62422136368235d95d63ce5976605b5d6110eb8552f4b8534fc11c9');
INSERT INTO settings VALUES('common_data_begins','node-127.77.118.1');
INSERT INTO settings VALUES('certificate_signature','7c8151b55da2ce28383feb85a829ec9114ac9218d3c6bc2a21ab3b3cfd2bd8966a84b615b4a3f31d0807c98e10a9935caa4c5e32d292c8f6f9284969be225b621c');
INSERT INTO settings VALUES('last_seen','{"node-127.77.118.1":1799457872,"node-127.77.118.2":1799457857}');
INSERT INTO settings VALUES('cluster_name','self');
INSERT INTO settings VALUES('ever_finalized','true');
INSERT INTO settings VALUES('finalization','{"version":"0.6.0~dev","finalized":true}');
INSERT INTO settings VALUES('revision:00000000000000000001','{"at":"2027-01-09T01:20:22Z","statement":{"cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"settings","sequence":1,"body":"[credentials.app]\ntoken = \"<secret>\"","signatures":["dfa983fdee2274eb4754ab5280c11dbf4bc3dcc258edf5c22746033424d3542e6bead2cba3e53cd4895ff301504d6c9ac465aa44821876f26731c866719ab6361b"],"secret_sha256":"5a26d8f10caf94234a6e5127b666e9e23c8960604c21f2e9a0cc5f18da625a3f"}}');
INSERT INTO settings VALUES('revision:00000000000000000002','{"at":"2027-01-09T01:20:23Z","statement":{"cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"settings","sequence":2,"body":"[credentials.app]\ntoken = \"<secret>\"\n\n[label.eu.update]\nminimum_age_hours = 1\n\n[members]\neu = []\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["9c9597808306899ef3cce6c3ac40f8570cb8f0b9e7b0d961cf5da702e4db796e4ad5e2bff9a4f6c2aa30f6f2946c03147181194a77978d9247357bab6147c7b51c"],"secret_sha256":"5df2bf0ecd6019348ced854509a106a8ac304e141adf6996c2dd92bcf959b22c"}}');
INSERT INTO settings VALUES('revision:00000000000000000003','{"at":"2027-01-09T01:20:23Z","statement":{"cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"settings","sequence":3,"body":"[credentials.app]\ntoken = \"<secret>\"\n\n[label.eu.update]\nminimum_age_hours = 1\n\n[members]\neu = []\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"ab52241449ee7cc41ecb202978cc6866c18c6d37719962eb52910195df49860d3fadb00e5cdc55a42cdf12dac97f6eee99bade1cc2a89111505c966dbe9749eb1b\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["a37db9d497fa86a172325d2fcd44b71ee5472e23e94eaab0cef7c6a9299485ba43161d05183ba190a56642422f430243a9d3e4d0eb86650e4c8d97337fc8a4e41c"],"secret_sha256":"cdab39a8ed009523f224d0fcbd8dd0e86b49a71ea3978f5e653f96df0439730d"}}');
INSERT INTO settings VALUES('handout:5a707e6aefd6dc015b0e830315801f09ad05f7ed809c179d5e44e4123c2eeac3','{"answer":"","kept_at":1799457624}');
INSERT INTO settings VALUES('handout:9ba39b41a59a56fd5fe3ec8a154320169001d68304809c8d60665b3bfa9d5fcf','{"answer":"","kept_at":1799457642}');
INSERT INTO settings VALUES('revision:00000000000000000004','{"at":"2027-01-09T01:20:59Z","statement":{"cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"settings","sequence":4,"body":"[credentials.app]\ntoken = \"<secret>\"\n\n[label.eu.update]\nminimum_age_hours = 1\n\n[members]\neu = []\n\n[node.\"node-127.77.118.2\".services.app]\nrun = true\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"ab52241449ee7cc41ecb202978cc6866c18c6d37719962eb52910195df49860d3fadb00e5cdc55a42cdf12dac97f6eee99bade1cc2a89111505c966dbe9749eb1b\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["c262e0986a1be9470871aa861ed3c8127420f75485150e6687b2ad3393c59c805dcc8035f4b458cbfc5ad805fc4bb404fff7034f95010dfdf4e4e0f3b3189b7b1c"],"secret_sha256":"89ed569636b98e71d6ec3b25f6ba6eec597ce1c24c28a566d4a036ef0c16f7dc"}}');
INSERT INTO settings VALUES('exposed','{}');
INSERT INTO settings VALUES('statement:trusted-disks','{"body":"epoch = 0\nnodes = [\"node-127.77.118.3\"]","cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"trusted-disks","sequence":1,"signatures":["94c9e1d616269ebb2d24b61867024b800944f8af7a910dba1a3946702858cb776b5a260faa6048181be86060af88ce71910f6fbdc4e75815674a981d7a63e4c21c"]}');
INSERT INTO settings VALUES('statement:rotation','{"body":"epoch = 1\nissuer = \"0x33c433Fd81Ffec0dB583aD81a8b83055FF6a7248\"\nearlier = [\"0x88DdC0eE41968AFEE253D80e580F69fc9B8c6A9a\"]\ncertificate = \"43f75dcb8801559dc7f3dedeae1b7d7c116d656dcc306ea87630dd294143965f\"\nreplaces = [\"2201e2987527af146c35552c64f139f48e561a62de113cddb4f0ffce57f24a1c\"]\n\n[after]\nsettings = 4\n\n[nodes]\n\"node-127.77.118.1\" = \"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=\"\n\"node-127.77.118.2\" = \"NdCrEy9YIZXIt+X5bCXhSWO0adUGfdXxgkcsteDd0kI=\"","cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"rotation","sequence":1,"signatures":["583823833f22492f14ea958d52ee72f5a05480f36ef8533b3b248966df1d07016413803bb4b1c2ec18af3d9eabf2c2f19ebb2ec6a994d17b1ef8fc943410b02f1b"]}');
INSERT INTO settings VALUES('rotated','{"epoch":1,"behind":[],"withdrawn":["API key first"],"is_unsigned":false}');
INSERT INTO settings VALUES('revision:00000000000000000005','{"at":"2027-01-09T01:21:25Z","statement":{"cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"settings","sequence":5,"body":"[credentials.app]\ntoken = \"<secret>\"\n\n[label.eu.update]\nminimum_age_hours = 1\n\n[members]\neu = []\n\n[node.\"node-127.77.118.2\".services.app]\nrun = true\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"ab52241449ee7cc41ecb202978cc6866c18c6d37719962eb52910195df49860d3fadb00e5cdc55a42cdf12dac97f6eee99bade1cc2a89111505c966dbe9749eb1b\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","signatures":["37be030ce3110ab7b132ff515252901b10334264f1a604410b39ae0c9bce94e80f3a0f46c97fec2862d776d8ccb4621517a69472ba7664ac20e0bcb9aaafd1871c"],"secret_sha256":"a5fa82b349dbe781c12cd19c58c066dc9b1bf863c93055d4385a8350b3ebe3d0"}}');
INSERT INTO settings VALUES('statement:settings','{"body":"[credentials.app]\ntoken = \"<secret>\"\n\n[label.eu.update]\nminimum_age_hours = 1\n\n[members]\neu = []\n\n[node.\"node-127.77.118.2\".services.app]\nrun = true\n\n[services.rqlite]\nmode = \"audit\"\nsignatures = [\"ab52241449ee7cc41ecb202978cc6866c18c6d37719962eb52910195df49860d3fadb00e5cdc55a42cdf12dac97f6eee99bade1cc2a89111505c966dbe9749eb1b\"]\n\n[update]\nwindow = \"sat,sun 01:30-05:00\"","cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"settings","secret":"37550bbe295bfd2b066b170d2721ed21aa21fc5d09472982249a7e015bcde968355761fae2b078dd2fb25412af275dd28345ae72cf922c38138592bea3f6283ca07cf6ccb6b7ec9b114ab33587794c76dcd8e6eadf5d5807fe2d461130410b4cda188bdce3c62a5178ccb49ccec96edc7b8bdfc744a86b0456ef2026e230c7e7a2a1f95ed3b78556748c98aa88f734a038b08fbe2024f8484379281f5363e3ae7d298858919489","secret_sha256":"a5fa82b349dbe781c12cd19c58c066dc9b1bf863c93055d4385a8350b3ebe3d0","sequence":5,"signatures":["37be030ce3110ab7b132ff515252901b10334264f1a604410b39ae0c9bce94e80f3a0f46c97fec2862d776d8ccb4621517a69472ba7664ac20e0bcb9aaafd1871c"]}');
INSERT INTO settings VALUES('statement:service-data','{"body":"node = \"node-127.77.118.1\"\nservice = \"app\"\naction = \"set-aside\"\nbegin_before = 1799458286","cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"service-data","sequence":1,"signatures":["087494617d53e78422e8bfb5c09a16d99e16df3814f66332fdd0075595a1253440c3af4146e15259ee19f195a2fc4178e5d76c52da6c8f2d1452116b04631dc21b"]}');
INSERT INTO settings VALUES('statement:owner','{"body":"{\"founder\":\"0x325123b9Aa3fbB10355a3024919921D0d323d199\",\"cluster\":\"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=\",\"links\":[{\"threshold\":1,\"holders\":[{\"wallet\":\"0x325123b9Aa3fbB10355a3024919921D0d323d199\",\"seal_to\":\"048a149cd7678f41bb7cbfc40c8a4417ce4c1c1dc4384628beb5cefb8c89612aeaf4a52300f59f3ccfa81f85d4736e2ec35c9d13f468e0f8c17ac5d6ea27ed2384\"},{\"wallet\":\"0x5154bf0E3bdde21D79123c94a31796ba6987af12\",\"seal_to\":\"04cbfbdd6673761c7482fb4bdc9f84b51606b430026c30ab0157ef20280cf0bc83e9a56506454c744003b050c5ade93066bded228657f9c406b84f2774456a25ae\"}],\"kept_sha256\":\"177c859999794ba88e8954e01f306630c16e2a67f8f2ba53ae0b57ae118b1035\",\"signature\":\"2bf7c4549836c64802490302520346dc887bbce388821b51ca3034706926599618c77c35611bbdbca71c44e223080aab076c5e7dce1d52ef6329d69b5030c4321c,da414985d57f949082700a1d6704b2455c4c4735b8d588f8e3dfad5fd18c63ad50f2141ac4ee9965e1af43066860471cb4910bce601ec9843747c2173c8fc1fd1b\"}],\"kept\":\"MNM_2rhKXhZOB-1BhsJXtjEifrEU-qkq5oNfv4QPVYY2boPd0YZIlheI5ELS4GUGb0cQnVkt8c4bZRCdcI6rYI6ihtX7M3ZBNd56Y5GrbIGdfy8KbA4vURej4U1r7biwyZ_VE1O5Tm_7q2KfUyuoN9p2G-XhCXWNFfa8N9oSwt_pLvEEg3vX4IEx6T4uW0pZ\"}","cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"owner","sequence":1,"signatures":[]}');
INSERT INTO settings VALUES('recovery-copy:lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=','{"public_key":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","operator_key":"tZGi3a6TTO0UaeRFcRedLQ0sq4iJQrUE+Lc3AYJk8n0=","sealed_key":"04d4c04eaa043e91b49ae7e994cf244498f5ee2e0dd23843443130be0324551641e9c04e0697d170eb5165afa1ac52aae09e2f597c5975042f1bc674ef09e6b32c0cff2cd5eacd5339af75bdcb1d6c2b6b75064f248c10117f13931ccaa1cd93bd1ab2491bd8c52a65a5d83d57ec040cf45ee8de5599074bbd564689ba31783b2b3153636cfd4c0c1c85222dd35f1c8eac3f2c8c3cd82c4e66b5818160c96a5aa704131eea7a0a2b13290f155ccf7bde49e85975d0abaaf3ba4a83feef29994deec6a9f66f922797f51be964297e9a877a4c02b7d95570cf3f66d35a7647381c9773e4776ad7db6c7dc78d3d18ebfbcef33615dd36e740e16bb98da67032974f520b3ae33262b8388cb5f97ffd57f50acd1cb28e271b954eea7f984b43bac522359621dc16d3778725611e2a73cc00becccafaa4e85895861b9abc2bbc304287272f","file":"40f86429a3cea0010c0135c53c1941c46992a1ef99de944d03a36e535591dfa0cff24b153bdbc80f22cf7451ac72f38569d7df961ce6ddbfbe8c896fcbdd6411edc428a8a75200bad283724d463b1afac1acc7eb6e0ecc7a7d816294248f8d8563ef623cd48caa5425c57abc4e73444123a97d3a1d442ff940c5a9d081a95888c688788632002dbe86076dd5bfc3412838c26c99eb9c40d9d1caeb2cb54521b5f9be7921c24cce8a783721ba1d39c154cd6f1195b09402b5122f457c2687618095a50e147cae765443c83a033198dee77c24d2f19f074fb3dbdeb1e7078ae0be298ad6d100afe4ea44a01f740d6c8438e5cf3236f547aaff73d1d92700ada2ac40b8171c2678e6cd0eecdeb30c91ab50764358d4224a53fdcb7ffddf28af41975f66cfe3c551180d5d966ef922218da545b453beac37ce800c8879b6c2d5081954eeec961d29591978ebb4b5c89ea73b9db474cc2c6e5a6caa0c86e1c2813f0ebdc934421e697818bff0c970e1cd18114bd67ee67eacd9c9dc01d87296166c7d4cf1d5917d4b5d7515ec10e79341f4b64541cf0e4ab1696df65a4c945952b2ae0dcfe12c17c1ccc8d971929101f151b7f09cd36e6603e15d5d123f4383395e99ac1eb8fd4472b8e8d9a00bdc57dc4846b9e69421371e6067711a2f58e9fd2cc0de2b6e6495af7433af1b6a4f1acdb7b9e50c3ab3cd98a13ad9e6e8cc04a78a7ac9bcfbd017cd2409340ed869370af2837c1c3f00f758"}');
INSERT INTO settings VALUES('recovery-copy:NdCrEy9YIZXIt+X5bCXhSWO0adUGfdXxgkcsteDd0kI=','{"public_key":"NdCrEy9YIZXIt+X5bCXhSWO0adUGfdXxgkcsteDd0kI=","operator_key":"sQO5/aAMFI4FSJxY8Oxs2wAtr7kvAjSpFL3ipLNfMWo=","sealed_key":"0478e2f280c8d71e69243f14e4e55db60edcc1a05d78534dcb12f2217125e64146937a988e70b4be27b9ae6132d2b94ddcd32371e48cbc5fb28b1bf74fb386695b142ece7db30431e457de93b5419de458b1b39ed6ad41c5bca4233ade66f8cf6327c792e1c9f63a127034d860d0c8863251069881a1d64c436cf37bad68253d2016238556ad68ef53d299d11882ac065a065b8f26f06efedd5ed8888d93a1312404795c8ff528d726240ce635bc3831bc84f85c60224925f4a1ad8af31184ac318155132c3f88f80337d0e298922240bfea2a2333bc09cc80ea1e65d114f0fc5e782227e870d2009c3072444a102fc761600712ea42285e55698e8f73bee7fb35792ba1d46c29112e3255ea82f683c7b67ec24b7ca599d0e7a9fba71a7a41779f08ff2d1e0bb6ffb1823a542d4b94da411c16ebbf6d8827e00e3724cdabef04e994","file":"0caf5249eea27b395acf8dff4c49c66555154b09bfd811c3c4d9e66e51403c07afad02302a5b5de84a6c21ced19b2e5c74860aa3666d146ddee76e30d868b0f21b97bf2ec306f7bc9f23c36151f3642bb65eb1c18717a2b458f121a6c831c949cda4bbb260fc02c48ffe86f6353119ca4edcefc489de0bb85f868e2d182da4073395f1995d8516ee385e061f3e01fcb9ff7f675837032c5ba7bba619006f23e838c2b96efc4e4d213a435d31fb7f1ba8be46072d7d64049e73d581632d597d650b3ea7bac57d204921146f5ca636d2c7111dbcd727f14d8517c2f6085798933f15068afcb43570b56228f5d8aeab17b462f56b779b4c19a08826ca8e8d8a526874e9ae7df0b94602a2a791707ec66d476f31a68a887295eb74fc45d01dda2b8d75d3858665e9d7914c4bdb4a0337f9cd1c751e7d3720a113c11d436d827c55ea920534d250e79cdaba453e2c59629906f6c5dd80e36729bc0a489de39ea0fff523f0a6f57141af54d09d820a5a44d49c4b171002d81b80b00597c382bc0be0db4dde0bf977282b7b6209d2454d0a5f0bd0cc4cb88cc413eb91a6a56a715823623b93bb531a9bcc2184c4cf68cf22f566a90de1ab74fd2ef8359bb63894086723fb51b8ff924640ba1bdd74c67a8916b371ccec6b5669b1e7d68e336eb825f91d091bbe05bfee0b50178c34cd5d68c1a4eafe9207922b479e3eb30015aa8715683f909d1ba21a448dbdb7f6782bc943cae9456e3431e4"}');
INSERT INTO settings VALUES('statement:backup-key','{"body":"cluster_id = \"9f2735a3f5d47c9d\"\nrecipient = \"age1hfvt5448aqy4vkh4ss09lq8sdwyhd3pwemnu9gfemdlf85j25emq2zjvd9\"\nsigner = \"0xEaa4d85b4Fe94EC3120A6Bf9AfeF1F5805AbAd0A\"\nsealed_identity = \"04e2636eaa59afe6fd18f1b6ac9080a65bd168b9ea126fa8b7e1c47e8d1d404b2462739e59a4deae0ff72223a1b789cc4ce204236bda063bedef25d5702d45b8683f75f45212b8961fce8fe25ec769a377f4a363b6dc6f3d91206aa27a4f31c72468c368141603afe0fa101b34e274b7095de7e27e16fc255ae69eb04d51aecc3cbfbc66763e8956356924c5eef0fa572c1a7efc9f7b6bfb8e07848a1b7e535b0104df37d727ecb37dba69078625b4873bc88f53562ab8951f55778a67c3249b958a5ef9a3e0b23ffce486b633258bef3c19212389d0073b259671ecd8c61671782550fb36d1aa188323b766c47eff8a1f789cb1a0eeb1856a17c4c41fa09f45aafe5446b850c142faa9927c43e6facd5e9bbdeb6b2c3ddbb9a8888ca81b7e4bf02326333124114a8635bb3aaa87c2d156f7b7c51bc1c38b002730d181c44a9a1108\"\nowner = 1\nearlier = \"3364b7dd40942b8f9e7b9e00ed3d6cf974094aea5e2de0952bef01097b58ad07ab270a6629e2a803ba1b6535e469c39eb575d5261576f08f2019e79f\"","cluster":"lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=","kind":"backup-key","sequence":3,"signatures":["de8ae229b6ee3307ac0b2353b1e945ad04e393d89d16ebbeab0572cf053678110668b6dacfb6cbc2858427b3124383d9a95b472d08d7dc42ac6f98d466be42601c"]}');
INSERT INTO settings VALUES('backup_recovery_files','{"NdCrEy9YIZXIt+X5bCXhSWO0adUGfdXxgkcsteDd0kI=":"sQO5/aAMFI4FSJxY8Oxs2wAtr7kvAjSpFL3ipLNfMWo=","lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=":"tZGi3a6TTO0UaeRFcRedLQ0sq4iJQrUE+Lc3AYJk8n0="}');
INSERT INTO settings VALUES('backup_times','{"registry":1799457742,"rqlite":1799457742}');
INSERT INTO settings VALUES('invite:node-127.77.118.4','{"digest":"f0f65db9c7a27d0a037c58bad295e7a26a97f1e1b1320191a35852223f287705","invite":"ApSziyEL-JQkI4pEg1wZdChiYLClRt21aaACcsoa1AwXWGXHhcboF-VnexDLgklWkVcN1y-ZF90zX-_oD85i_ZPq4bTfEoNVtEP3XcuIAVWdx_Pe3q4bfXwRbWVtzDBuqHYw3SlBQ5ZfeRXCgJaifYQ2-p_bKq7edfgYgPfoSNLDMhvvo6mcQxoEihSc12ePQbt8v8QMikQXzkwcHcQ4Rii-tc77jIlhKur0pSMA9Z88z6gfhdRzbi7DXJ0T9Gjg-MF6xdbqJ-0jhAAAAABrQt1PVKapNKwTB0CAFEzW781-fShLIa6MDumyk2pQggYXe4AUs_Pq0ywdNbiMVsWlj2P_euBQJPqDJTbEhwDOHfHNhxxub2RlLTEyNy43Ny4xMTguNA","sealed_operator_key":"0440d7c8dbb9e96a8cdcd23e54b9a6ed958e3affe34a0e71e19a9881bcb545e6e427d5815f3e2f34e8b12dd74060881673f1374220a5cfb047bd6cf2d61697f7df36317a5c01d02870441a50250ed1fe01fbe4c68780803ba307a1dbe05022ae1092bf3d9be8e9a87fb19b9c9c1c88168ac2659c2b3a276dfa01fb5ffb41b36449c13e07dbd53e9d397d525ce9d5110e8bca03bc7877134b5dca3500f7f795b0fc"}');
CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    );
INSERT INTO invite_tokens VALUES('5a707e6aefd6dc015b0e830315801f09ad05f7ed809c179d5e44e4123c2eeac3','',1799544024,1799457624,'127.78.118.2','NdCrEy9YIZXIt+X5bCXhSWO0adUGfdXxgkcsteDd0kI= E3YVQ54E  c83d1d957511018412ebe6337472befd1f604f9ddf0b0072c24d2122d6b0b38c',1799457804);
INSERT INTO invite_tokens VALUES('9ba39b41a59a56fd5fe3ec8a154320169001d68304809c8d60665b3bfa9d5fcf','',1799544042,1799457642,'127.78.118.3','RCIA6ZGSWg07bSWdrkfbreYEJQo+xLL2Zpx/zmxPwyE= TQP5YV7W  a00f65563f561fbe50908ae24e1a285cc72a24baa3109eb07bebc125e73c4925',1799457822);
INSERT INTO invite_tokens VALUES('f0f65db9c7a27d0a037c58bad295e7a26a97f1e1b1320191a35852223f287705','',1799544143,NULL,NULL,NULL,NULL);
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
INSERT INTO wireguard_peers VALUES('node-127.77.118.1','127.77.118.1','lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=','127.78.118.1',51820,'ba2f7f9ab0bddea447794b72a8d4bd8b94030615069417409f5b60f81b2e19c4ecaeb38883e4cde249a5fa5185a8262549a68759dfc49c4acae0e66e1904501eb91900e42c6c62f1c7453b944f06e6f9ce90778194b3484066ce6a61',1799457601,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-127.77.118.2','127.77.118.2','NdCrEy9YIZXIt+X5bCXhSWO0adUGfdXxgkcsteDd0kI=','127.78.118.2',51820,'8b19aa97b5f8dd1d47844cce4f429a5b44affcc5ef4a7bb3cc9ec7da30158ec4bba8176139dd5270b0f4aa4bcd2f69ad1223fface86a81ccadc8d1438570261bd44984c00e0255ea4308661a17c7e8609996f9360f490ea2213dd8ed',1799457624,1,'agent','enrolled','',NULL,NULL,0,NULL);
CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    );
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
INSERT INTO peers_revision VALUES(1,1799457550);
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
INSERT INTO custody_seen VALUES('node-127.77.118.1',1799457689,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO custody_seen VALUES('node-127.77.118.2',1799457689,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
INSERT INTO operators VALUES('127.77.118.254');
CREATE TABLE revocations (owner TEXT PRIMARY KEY, node_id TEXT NOT NULL, revoked_at INTEGER NOT NULL);
CREATE TABLE revocations_told (owner TEXT NOT NULL, guardian TEXT NOT NULL, PRIMARY KEY (owner, guardian));
CREATE TABLE former_guardians (wg_ip TEXT PRIMARY KEY, left_at INTEGER NOT NULL);
INSERT INTO former_guardians VALUES('127.77.118.3',1799457659);
CREATE TABLE expelled (public_key TEXT PRIMARY KEY, expelled_at INTEGER NOT NULL);
INSERT INTO expelled VALUES('RCIA6ZGSWg07bSWdrkfbreYEJQo+xLL2Zpx/zmxPwyE=',1799457658);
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
INSERT INTO gateway_turn VALUES(1,'127.77.118.1',120);
CREATE TABLE admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL);
INSERT INTO admissions VALUES('lLOLIQv4lCQjikSDXBl0KGJgsKVG3bVpoAJyyhrUDBc=','7001855dd28e9ee05089c304ebf957d949dbd4f16b0ce84ce012848670bd6bd31ea13673c5cb908a0888e165414a499894b58d3531c90e7e80ea9031158c783a1b');
INSERT INTO admissions VALUES('NdCrEy9YIZXIt+X5bCXhSWO0adUGfdXxgkcsteDd0kI=','ApSziyEL-JQkI4pEg1wZdChiYLClRt21aaACcsoa1AwXghytwyEGdtxHfudOWwXwEEbr6SfNpJgH1etUPAWhAo-qqo7v4VFPRyIB4ph1J68UbDVVLGTxOfSOVhpi3hE83bTw_85X8koc0xAJbDep2bvFavmpMtNn3yIUz9_1iASId-Qcq04cFSEEihSc12ePQbt8v8QMikQXzkwcHcQ4Rii-tc77jIlhKur0pSMA9Z88z6gfhdRzbi7DXJ0T9Gjg-MF6xdbqJ-0jhAAAAABrQtzYT9zfyvPlE-ERGKwK-s1T8_0fvHdIFf5xpPSP6CuvmX0X4KJaF_BHeafBFFZQjOvSJ_7TB-F1HtZdsJf0yBx4URtub2RlLTEyNy43Ny4xMTguMg.8c7f5c8751fe095069da70425f47a4bad67435a4aef12c32a26216fca6c90797756d88e0a56a4180ce1e2ead21995248415b2515e71a3228aa372bd5d307a34e1c.45263ed499688033ee58a44fd8c72ede727996fbe3812ca862204ea02616731420bc372618481f67ef9e8b33322f1d8a2b4840280683eb5bef8ecc1bfc9732b31c');
CREATE TABLE dismissals (
        public_key TEXT PRIMARY KEY, node_id TEXT NOT NULL, signature TEXT NOT NULL, dismissed_at INTEGER NOT NULL);
INSERT INTO dismissals VALUES('RCIA6ZGSWg07bSWdrkfbreYEJQo+xLL2Zpx/zmxPwyE=','node-127.77.118.3','74843081e1b10d51cb0320135d0232e6fc59dd833bfff33451cfde59ec6eeebb1cc0bbb3cc74e67f85a4a63d6a2139b867f135c2e425a84b2618990f0d4b0b2c1b',1799457658);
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
INSERT INTO audit VALUES(1,0,'2027-01-09T01:20:01Z','first','127.0.0.1','/v1/node/adopt node_id="node-127.77.118.1" wg_ip="127.77.118.1"','c9df9227b2b29d9794737b55375ac1f0467c607cde64e89766dfec09a23c9757');
INSERT INTO audit VALUES(2,1,'2027-01-09T01:20:01Z','','','200 OK','725caadf8bb668c5c15aad6561ef728e2ae47b8f2989c315e04beb215cfb85da');
INSERT INTO audit VALUES(3,0,'2027-01-09T01:20:01Z','first','127.0.0.1','/v1/cluster/certificate','369fbeeafcee598bde1f3616c4b464bacd30aeb4b33c8a4dbe1b46b6ca4f8152');
INSERT INTO audit VALUES(4,3,'2027-01-09T01:20:01Z','','','200 OK','a595c3c780a61dbc2612e09aee8a19aecccdd72ff32fef5ec43b25fa533a38b9');
INSERT INTO audit VALUES(5,0,'2027-01-09T01:20:01Z','first','127.0.0.1','/v1/node/recovery/copies','3da3a8da43a2af1ed1f6fb331e381e3535c81ca38f06172ced2de75c1cb806b4');
INSERT INTO audit VALUES(6,5,'2027-01-09T01:20:01Z','','','200 OK','2245e103477d34c8284ac5f2e857005902662317518f245abd1c586f982ca074');
INSERT INTO audit VALUES(7,0,'2027-01-09T01:20:01Z','first','127.0.0.1','/v1/cluster/name name="self"','2e309635b406a57eddf51ac55769e64dabc26ac60112b7da1168017bee5eede5');
INSERT INTO audit VALUES(8,7,'2027-01-09T01:20:01Z','','','200 OK','6ce0af907b20024b3589c810dbd6900d067d02eb494593e929432d7fb691c334');
INSERT INTO audit VALUES(9,0,'2027-01-09T01:20:22Z','first','127.0.0.1','/v1/cluster/statements/secrets','e3a866b26a66671659661b1d84e354fdcfdcdf54e415dc5979b90ea150b2a7a4');
INSERT INTO audit VALUES(10,9,'2027-01-09T01:20:22Z','','','200 OK','6e85f317e999291b63f78a555ce7a21930239a844e3f05038fb25594464de6bf');
INSERT INTO audit VALUES(11,0,'2027-01-09T01:20:22Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=1','00ac72c1ed5532509592c9a9f19a831c0ce71264c2a707499265f8ccce872e5b');
INSERT INTO audit VALUES(12,11,'2027-01-09T01:20:23Z','','','200 OK','416a8a51add53677018598d6c739f70f2f5ab579e986c1bef9f70c35f9797245');
INSERT INTO audit VALUES(13,0,'2027-01-09T01:20:23Z','first','127.0.0.1','/v1/cluster/statements/secrets','bd8a5bb0b5a7d81074328f5458d4fccad4f2973dabb9a68bf2d91fb407630145');
INSERT INTO audit VALUES(14,13,'2027-01-09T01:20:23Z','','','200 OK','cff9d75e5348fd87bafa5373e56994ef0fd0373907757c97d8206b93d95af4e8');
INSERT INTO audit VALUES(15,0,'2027-01-09T01:20:23Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=2','c4d7c604bf34194ab3cf15e76fac9bb4c467c3b7f4095d840cc3e91d56d56df0');
INSERT INTO audit VALUES(16,15,'2027-01-09T01:20:23Z','','','200 OK','edfc2e4466753f03babaf682ad105d7d4af4fd40de35f8e6117be3c6a37c64c3');
INSERT INTO audit VALUES(17,0,'2027-01-09T01:20:23Z','first','127.0.0.1','/v1/cluster/statements/secrets','ce573a1c036cad1fb25cae23bfa924676ab1209b3cc102e5c7f2058ea1ee43f9');
INSERT INTO audit VALUES(18,17,'2027-01-09T01:20:23Z','','','200 OK','08a778e612de6a59892f0178ca27c79d179dddcb40e7134ad0de6cae0d2c8766');
INSERT INTO audit VALUES(19,0,'2027-01-09T01:20:23Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=3','6e86d45b32dd790c36cbf9b6285cfd6d92bbfee8a4fb4cb25a4b7a80232e4c7c');
INSERT INTO audit VALUES(20,19,'2027-01-09T01:20:23Z','','','200 OK','9645690007af213c99421afe7b5842300dc7cf4a3c28edb8a8f4527e7cd2a081');
INSERT INTO audit VALUES(21,0,'2027-01-09T01:20:23Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=1','cf12a4f9814bf2ec0e7741613e3721b65114c489b52f25ae5fe6d63390243f94');
INSERT INTO audit VALUES(22,21,'2027-01-09T01:20:24Z','','','200 OK','4f34627c2152cf2fe23f66216fcaefd7e5f233086aff4f8b626516aa41697425');
INSERT INTO audit VALUES(23,0,'2027-01-09T01:20:24Z','first','127.0.0.1','/v1/node/invite/terms','2b7c2fc51b26db5a9165fc2facf35f7bbc2b5db406f192d45129a0003aa1bd08');
INSERT INTO audit VALUES(24,23,'2027-01-09T01:20:24Z','','','200 OK','4b19d64d31a1c76df178e129d3bd63f263bfe88e320579fed297c91a4991ddeb');
INSERT INTO audit VALUES(25,0,'2027-01-09T01:20:24Z','first','127.0.0.1','/v1/node/invite/signed','a1683ef5c80633178c764e8f4678b661e675bc3f32bb30ad4126eb1fc626df99');
INSERT INTO audit VALUES(26,25,'2027-01-09T01:20:24Z','','','200 OK','7b4d0fd91feec4a2972e496b5be2088c128684b4a57e57352fdc0de272b48e19');
INSERT INTO audit VALUES(27,0,'2027-01-09T01:20:24Z','invite 5a707e6aefd6','127.0.0.1','/v1/node/enroll node_ip="127.78.118.2"','627fec5335521175db185fdd7228256040a0bf060f77a3273839f7e50444d192');
INSERT INTO audit VALUES(28,27,'2027-01-09T01:20:24Z','','','200 OK','47fa23c21b8099e4578bb3101fffa1943825b8a1d17ab749bc6a2fe97b6711b3');
INSERT INTO audit VALUES(29,0,'2027-01-09T01:20:25Z','first','127.0.0.1','/v1/node/recovery/exported','9d2e39b37210f0510b54005b112cca6369f4641fa89c8e3e8e9ea27a7b2292fb');
INSERT INTO audit VALUES(30,29,'2027-01-09T01:20:25Z','','','200 OK','6e27ff3a6c66117ccdee0346531f4217733245ecbcc917fecf5925d2b81828a0');
INSERT INTO audit VALUES(31,0,'2027-01-09T01:20:41Z','first','127.0.0.1','/v1/node/recovery/copies','f01bc24866b7fc99ee0560ae998e54f060d6ee9c417652aa288fe81be6b89fff');
INSERT INTO audit VALUES(32,31,'2027-01-09T01:20:41Z','','','200 OK','6c3483423e590ff437dec4447866cfc071f6f46d82aa8d1d217dabe3df3d536c');
INSERT INTO audit VALUES(33,0,'2027-01-09T01:20:41Z','first','127.0.0.1','/v1/node/invite/terms','869fc4eab34ae7e5d2ae123de3224e58141c59e2b734d9b9a6fef77acd61b7c3');
INSERT INTO audit VALUES(34,33,'2027-01-09T01:20:42Z','','','200 OK','1ebfe5e2f738979e9fc762c70fe5a88b7ac95c196c34ae4086f77ee3d2012049');
INSERT INTO audit VALUES(35,0,'2027-01-09T01:20:42Z','first','127.0.0.1','/v1/node/invite/signed','5941b9572ebaf99f75783ef9022cca86a09402b3b7e346e15004b735f63b832d');
INSERT INTO audit VALUES(36,35,'2027-01-09T01:20:42Z','','','200 OK','f3814a4d8aa098fd464daf2f3a35178b88ae69af79bb664e94e253e7b1282a75');
INSERT INTO audit VALUES(37,0,'2027-01-09T01:20:42Z','invite 9ba39b41a59a','127.0.0.1','/v1/node/enroll node_ip="127.78.118.3"','25d4bda7a2b974175e8c8d4856b3e703e4f588f00436f37638bf8d9818dea3d4');
INSERT INTO audit VALUES(38,37,'2027-01-09T01:20:42Z','','','200 OK','44aa6fcaf4179bd921e6c127d8046cc36d2dde6be2f77d07c685c1e737a1489a');
INSERT INTO audit VALUES(39,0,'2027-01-09T01:20:43Z','first','127.0.0.1','/v1/node/recovery/exported','81826a56d0fea01d57bc1d1625db7474fb02b570a71f4b252e99ad6fe01f3f1c');
INSERT INTO audit VALUES(40,39,'2027-01-09T01:20:43Z','','','200 OK','cb706374681deb4cd32e93178dc1cf33ca961c5eff18d461e23b7522312e9f79');
INSERT INTO audit VALUES(41,0,'2027-01-09T01:20:58Z','first','127.0.0.1','/v1/node/recovery/copies','687cdc9d60feb54ce9861bdf96b7dfd2f9fbeed3d44325a949fdb0b192e05137');
INSERT INTO audit VALUES(42,41,'2027-01-09T01:20:58Z','','','200 OK','b9b648fc2e604a5933d40bb54b88ba1332ea71823d18bd45a49725c66ab100c1');
INSERT INTO audit VALUES(43,0,'2027-01-09T01:20:58Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.118.3"','a281bc4bffb6f2fe00ef8c859797d278b4966174186fc4e1ffb7e8012fcdc355');
INSERT INTO audit VALUES(44,43,'2027-01-09T01:20:58Z','','','403 Forbidden: cannot remove node-127.77.118.3: the owner''s signature is missing; the cluster''s owner must sign the text of GET /v1/node/dismissal','c3b81acb8a389eaca5770e6febd80d6684b087e847502100d2033c0451b603ea');
INSERT INTO audit VALUES(45,0,'2027-01-09T01:20:58Z','first','127.0.0.1','/v1/node/revoke node_id="node-127.77.118.3"','24c9074c6a352346ec04e67a09dfa6d5b9a5417d7fc5af3114b7ab2fbd1579ca');
INSERT INTO audit VALUES(46,45,'2027-01-09T01:20:59Z','','','200 OK','da43e67752d46153cfa3c190a82226c7a2a0433e6979d11477cd18534d58f47c');
INSERT INTO audit VALUES(47,0,'2027-01-09T01:20:59Z','first','127.0.0.1','/v1/cluster/statements/secrets','350a00c9aff7a3b8490c4dab9d7ead2df8cd31827d6d0e059886adcebb8d93a1');
INSERT INTO audit VALUES(48,47,'2027-01-09T01:20:59Z','','','200 OK','762125f2ed061f535ebd823370359a17ca6dce083db50bcdf7d30dd236fe979e');
INSERT INTO audit VALUES(49,0,'2027-01-09T01:20:59Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=4','e86e49b9cb1b1768549594c5108a2ff6255762533fbda21cd9bd68da48d7c61e');
INSERT INTO audit VALUES(50,49,'2027-01-09T01:20:59Z','','','200 OK','d8842bca94deeaef301972f65af1ebd7a158cb987d95dc9747db588a4bc0a265');
INSERT INTO audit VALUES(51,0,'2027-01-09T01:21:00Z','first','127.0.0.1','/v1/cluster/statement kind="trusted-disks" sequence=1','5c8945f98193fe40b9a4dc08f1177ac1497dd7c5352b7fb894f0045e525ceb2f');
INSERT INTO audit VALUES(52,51,'2027-01-09T01:21:00Z','','','200 OK','58f6eeaaa97bd864e6e810bd28e70f678b395e87a3782819fb7753087eb3f58d');
INSERT INTO audit VALUES(53,0,'2027-01-09T01:21:21Z','first','127.0.0.1','/v1/cluster/rotation','070762203e8e8221b3822fd838a5b5243a0ff3544d9f0e392a32da7b2209ace4');
INSERT INTO audit VALUES(54,53,'2027-01-09T01:21:21Z','','','200 OK','2e3c6ddd44c669d26418c1f4db26f044d0ea15b6dff1e2b7fa0a1da8188f1767');
INSERT INTO audit VALUES(55,0,'2027-01-09T01:21:24Z','first','127.0.0.1','/v1/cluster/statements/secrets','2eed6d011818f7645fb4be2111e180e84d00c9c2ff8ab9e99fc31c546f79a988');
INSERT INTO audit VALUES(56,55,'2027-01-09T01:21:25Z','','','200 OK','8bfb93f0614066a0cb3464b225e2e79be4f93e590ebaf70cc8597b814a726a06');
INSERT INTO audit VALUES(57,0,'2027-01-09T01:21:25Z','first','127.0.0.1','/v1/cluster/statement kind="settings" sequence=5','c01fcd90eec6beab16f66cbab8e154b22f7db4039d976ad488de9bd519216873');
INSERT INTO audit VALUES(58,57,'2027-01-09T01:21:25Z','','','200 OK','15376c566224f9bf5a40b310b0642c83ec3592b2d64433bfbb402524b8dcc6b1');
INSERT INTO audit VALUES(59,0,'2027-01-09T01:21:26Z','first','127.0.0.1','/v1/cluster/statement kind="service-data" sequence=1','1d205a5ccd32d2908e6a388277bb45478e4d9bbf3c10ace4fcc4edd982292b59');
INSERT INTO audit VALUES(60,59,'2027-01-09T01:21:26Z','','','200 OK','1903b02a9fa59ac1fb10955badb770b8db3d287826ba21ec01b9a805189e2b17');
INSERT INTO audit VALUES(61,0,'2027-01-09T01:21:27Z','first','127.0.0.1','/v1/cluster/statement kind="owner" sequence=1','83791a4f75d1f90e88fe9db4b390c5cd9c0925a0f25fcde4beb0711ef8c32271');
INSERT INTO audit VALUES(62,61,'2027-01-09T01:21:27Z','','','200 OK','58c79715a8465576defb38047f54d0a98dc7c6262a92ade19680bbf70c6dac80');
INSERT INTO audit VALUES(63,0,'2027-01-09T01:21:27Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.118.1','6ec5c132ceb80d1cfee08dafaef22abf651cbbc073409bbe614f3453d949b261');
INSERT INTO audit VALUES(64,63,'2027-01-09T01:21:27Z','','','200 OK','dc47cdbfef57b97103861f33a80bf01d3195aea0d0724ca99dcaa7d1100b484d');
INSERT INTO audit VALUES(65,0,'2027-01-09T01:21:27Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.118.1','9cb400bbc7c2f0b8ccdfb9382b6238d52422c939b49e23325430ddbc2a383a4e');
INSERT INTO audit VALUES(66,65,'2027-01-09T01:21:27Z','','','200 OK','3010c8ca2871d9a5e7b7975cb647692cf374c72c4695be0d76da25f345683f4f');
INSERT INTO audit VALUES(67,0,'2027-01-09T01:21:27Z','first','127.0.0.1','/v1/node/recovery/exported','dfa69032288c1f1140368c199a6d1ec6006c461bf81e601254ceef4a876c5de6');
INSERT INTO audit VALUES(68,67,'2027-01-09T01:21:27Z','','','200 OK','50d5a443d25e776d93ae5f2e205cd23f7a3bb1a670f237d3a7932e6a55285824');
INSERT INTO audit VALUES(69,0,'2027-01-09T01:21:27Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.118.2','266dabf09501ae5d392ced60f9784cc887367df5ef23b63f32a62e5db88e1a51');
INSERT INTO audit VALUES(70,69,'2027-01-09T01:21:27Z','','','503 Service Unavailable: the node has no key for owner 1 yet','f1f9bac5c7b36b4e2698a3cd8b13d585c9177d8b4484c08ad95de6959b989524');
INSERT INTO audit VALUES(71,0,'2027-01-09T01:21:28Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.118.2','661d08b5e26ca68dd8b2c6aa1299af3a30df5cbdfe4d8d321dabec69430df5c1');
INSERT INTO audit VALUES(72,71,'2027-01-09T01:21:28Z','','','200 OK','3eafe887b37d20d65b58d811f901a4ee37f2b397b1a0a33f3e1b6d1f6015187b');
INSERT INTO audit VALUES(73,0,'2027-01-09T01:21:28Z','first','127.0.0.1','/v1/node/recovery/renewed node_id=node-127.77.118.2','f52b31f4ea3d467de5a30e03494d994fc8b681af5b0e842391cce1bb0e1237b6');
INSERT INTO audit VALUES(74,73,'2027-01-09T01:21:28Z','','','200 OK','119874d166d9764ffaddbbdd266ce5c94518b7d025188203ae5fa530d3b4569a');
INSERT INTO audit VALUES(75,0,'2027-01-09T01:21:28Z','first','127.0.0.1','/v1/node/recovery/exported','440faa5f0b42055b0b8800172986a424e885442549e418235e0fc9e7ad0c7b78');
INSERT INTO audit VALUES(76,75,'2027-01-09T01:21:28Z','','','200 OK','d5cf709d788d7c0210b668e591d82df4f08d12bbb580b010b98cc2e3407de853');
INSERT INTO audit VALUES(77,0,'2027-01-09T01:21:28Z','first','127.0.0.1','/v1/node/recovery/copies','152fae9b4b2e00b0ec81b019b2bc65cb962b3356642704d219fb37a79473fada');
INSERT INTO audit VALUES(78,77,'2027-01-09T01:21:28Z','','','200 OK','35ef68a935bdd69430a7f7cd5c93c7a8230ec68d941705b024115db52d0f1949');
INSERT INTO audit VALUES(79,0,'2027-01-09T01:21:28Z','first','127.0.0.1','/v1/node/recovery/copies','4c593525c47c91ef29e73fa6b9beb7ebcd425cdf69f26680916be6f262c4e6a9');
INSERT INTO audit VALUES(80,79,'2027-01-09T01:21:28Z','','','200 OK','3cdd59c516d6c6a086f23f5e71910326390f26216667d8bd6002669190d27aab');
INSERT INTO audit VALUES(81,0,'2027-01-09T01:21:29Z','first','127.0.0.1','/v1/cluster/statement kind="backup-key" sequence=3','82af5d719e781638132b22aa3a15e3ad1127b7a09400e2308a07a6c6ccd13fae');
INSERT INTO audit VALUES(82,81,'2027-01-09T01:21:29Z','','','200 OK','3245195dea91811848ea1cec2ddd28f594859dff0fa2abae32c7bcdb9f74a34b');
INSERT INTO audit VALUES(83,0,'2027-01-09T01:22:22Z','first','127.0.0.1','/v1/backup/create','1105789cc13540e571c6e4e96bd2ef3ccc04c8d0275cf40e1992d524198bfb59');
INSERT INTO audit VALUES(84,83,'2027-01-09T01:22:22Z','','','200 OK','b7571ad5b853676ca67198c262ff7610c7b86080ae20ec3c1e26eac099437cf1');
INSERT INTO audit VALUES(85,0,'2027-01-09T01:22:23Z','first','127.0.0.1','/v1/node/invite/terms','2e186b17354397df9120ea6c361ee8be8912140e661725695714eec1b8cb3bb7');
INSERT INTO audit VALUES(86,85,'2027-01-09T01:22:23Z','','','200 OK','0351392ce8eac5253d51f923e7483f43b082aa37bf17cbe1864f0bf5422adb3f');
INSERT INTO audit VALUES(87,0,'2027-01-09T01:22:23Z','first','127.0.0.1','/v1/node/invite/signed','c8446346c4e8b14355ea913fa0a26182f5ca3862bf5af8546cf2af5c27ff3cb8');
INSERT INTO audit VALUES(88,87,'2027-01-09T01:22:23Z','','','200 OK','12dbc28954d8ac148f6e1ffa809758b45b5d12592844cd6b0e75f5432b773eca');
CREATE TABLE write_receipts (
        number INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, outcome TEXT NOT NULL);
INSERT INTO write_receipts VALUES(1,'07727d23a733ff2fce99e00c4aee6d51','0 1 0 ');
INSERT INTO write_receipts VALUES(2,'a6c3cd548c0cc276f9647ffb133adb78','0 0 1 1 ');
INSERT INTO write_receipts VALUES(3,'8bee51e9aae4b57b06be0ddc459e7fec','0 1 1 1 1 1 ');
INSERT INTO write_receipts VALUES(4,'de9877c117b4fca56c4d7ee1338d5052','0 1 0 ');
INSERT INTO write_receipts VALUES(5,'fc03f8bc394c97d290ddec34e141aa36','0 1 0 ');
INSERT INTO write_receipts VALUES(6,'772b309ce0299731572eb4c535b8666e','0 1 ');
INSERT INTO write_receipts VALUES(7,'fa31ba547a55ee5a529ffef5a147d4c8','0 1 0 ');
INSERT INTO write_receipts VALUES(8,'8c0c3fbc06dabc89241f309a119f1881','0 1 ');
INSERT INTO write_receipts VALUES(9,'9244563434941cd85894c501942a79b6','0 1 ');
INSERT INTO write_receipts VALUES(10,'d3ea1d6936667222b0a3094188a3a7d4','0 1 0 ');
INSERT INTO write_receipts VALUES(11,'1e7c7cb7ca7b08165f78543a74e1883e','0 1 ');
INSERT INTO write_receipts VALUES(12,'4015bc4fa7b3544e469317f239d1c825','0 1 ');
INSERT INTO write_receipts VALUES(13,'dcf67f09b2ca89aad0e302792fe64283','0 1 0 ');
INSERT INTO write_receipts VALUES(14,'a4dde6f31f491bf8d21d48cf93aba9e9','0 1 0 ');
INSERT INTO write_receipts VALUES(15,'3abbde410f503513352c2b8426f4425f','0 1 ');
INSERT INTO write_receipts VALUES(16,'0552e9a7346b645abcce7a89d560e3e1','0 1 0 ');
INSERT INTO write_receipts VALUES(17,'b5fbbb0fb22b8ee65d0f2a5ee0caf6f5','0 1 ');
INSERT INTO write_receipts VALUES(18,'af35eb7d8f02b1eabb814fac24d44dcb','0 1 ');
INSERT INTO write_receipts VALUES(19,'003404bd1588a8827f0595667fdc7a4d','0 1 0 ');
INSERT INTO write_receipts VALUES(20,'368cbd1e05a52a69d988c4af6eadcabf','0 1 0 ');
INSERT INTO write_receipts VALUES(21,'ab58415b847a2e2ee0d6af1fa04f413a','0 1 0 ');
INSERT INTO write_receipts VALUES(22,'45bcd571686bc9dcc672796908271571','0 1 ');
INSERT INTO write_receipts VALUES(23,'98b8cad777e8e59810febc4d2f0a5979','0 1 ');
INSERT INTO write_receipts VALUES(24,'edbf7ef0b81dceb41ecebec725961d13','0 1 0 ');
INSERT INTO write_receipts VALUES(25,'a20c8369399fd304e25fbf771f656953','0 1 0 ');
INSERT INTO write_receipts VALUES(26,'ddd937755f47f23bd5b6b8c1f1d9eee1','0 1 0 ');
INSERT INTO write_receipts VALUES(27,'dee4bc1171be7894019960eb80ce9c35','0 1 0 ');
INSERT INTO write_receipts VALUES(28,'fc6ee1301b0cf9aa44891d950f683176','0 1 ');
INSERT INTO write_receipts VALUES(29,'88318a811ce09ef640d86810a592d16e','0 1 ');
INSERT INTO write_receipts VALUES(30,'e772435a683834a32bc42d680a3ef124','0 1 0 ');
INSERT INTO write_receipts VALUES(31,'fcf25b94d72058ce000cb660f73d71be','0 1 0 ');
INSERT INTO write_receipts VALUES(32,'851ec9935abe84d03938a8ee5608b36b','0 1 0 ');
INSERT INTO write_receipts VALUES(33,'b16fcbc096df7e90f9f2776c338c9d79','0 1 0 ');
INSERT INTO write_receipts VALUES(34,'1d6597640b6832ce2146f27466783169','0 1 ');
INSERT INTO write_receipts VALUES(35,'99c57f0aba1fa9b92c04849d400d5ad4','0 1 ');
INSERT INTO write_receipts VALUES(36,'4120a6651b3c9ae4f7390822958c632e','0 1 0 ');
INSERT INTO write_receipts VALUES(37,'2e2f29e63e9aa84c5b8c4e95fc221da6','0 1 0 ');
INSERT INTO write_receipts VALUES(38,'cbbd251b4a382bdd4e9bb666eaebb61c','0 1 ');
INSERT INTO write_receipts VALUES(39,'f0029e3a03d29a2c9cba2248b9cd5ede','0 1 0 ');
INSERT INTO write_receipts VALUES(40,'9551323cef654787a4d7a67d49af63ee','0 1 0 ');
INSERT INTO write_receipts VALUES(41,'a3607dab36bb7f96a79f51091cc9985b','0 1 0 ');
INSERT INTO write_receipts VALUES(42,'594e032b2c87eab4e6a932204d30d701','0 1 0 ');
INSERT INTO write_receipts VALUES(43,'c64539937f283bafde6744d15f72326c','0 1 ');
INSERT INTO write_receipts VALUES(44,'558f8bc0d20fc3e5c1bd99056a13402d','["c6a46f6255c83ecd16e503a10a989c2de42598d71f245288b5cd95a3b1dd7025",1799457624]');
INSERT INTO write_receipts VALUES(45,'a2fc780db8c31e25230d8529eca27103','0 0 ');
INSERT INTO write_receipts VALUES(46,'a5dab863978073ff202a38a8ecebda48','0 1 ');
INSERT INTO write_receipts VALUES(47,'fec2858f363e62f2e4e60cae3a450431','0 0 ');
INSERT INTO write_receipts VALUES(48,'3008c8ae6a80b9e619cd24f7b8b09f45','0 1 ');
INSERT INTO write_receipts VALUES(49,'981dd41a8a1a4a09e85ae11c29064858','0 1 0 ');
INSERT INTO write_receipts VALUES(50,'7010b9bdda83f72b304e4d517533a8db','0 1 0 ');
INSERT INTO write_receipts VALUES(51,'717aebca3f6edba9bb37eda313e1597e','0 1 ');
INSERT INTO write_receipts VALUES(52,'6ad572e4e89b8dac33047f8ee27e3afa','0 1 ');
INSERT INTO write_receipts VALUES(53,'d4359b5fa45a23f09fe31a4c269be4e8','0 1 1 0 0 ');
INSERT INTO write_receipts VALUES(54,'82c38977453008e368df26f8ebde3513','0 1 0 ');
INSERT INTO write_receipts VALUES(55,'4b8ad539ad211e28658e941353ea4650','0 1 ');
INSERT INTO write_receipts VALUES(56,'dcd018d5e69a5e682de345957ac24552','0 1 ');
INSERT INTO write_receipts VALUES(57,'14c939c3691ee4041623d859c32b77e4','0 1 ');
INSERT INTO write_receipts VALUES(58,'c8100929fc6eeaaff4fee3b9358f61cb','0 1 ');
INSERT INTO write_receipts VALUES(59,'2cb621927703547cc01350707dd40cbc','0 1 ');
INSERT INTO write_receipts VALUES(60,'99d5a971ca372d299348153008e81886','0 1 ');
INSERT INTO write_receipts VALUES(61,'60a58ac0a5ec3e11eb3a40fd1b0c95ee','0 1 ');
INSERT INTO write_receipts VALUES(62,'ef4e29b9eb1f568159fe8c64b46c0c1a','0 1 ');
INSERT INTO write_receipts VALUES(63,'119a6e622c57cf9d3ee2a9f55c8a0600','0 1 ');
INSERT INTO write_receipts VALUES(64,'edfa31fe6437537b66419d834fc0c922','0 1 0 1 0 ');
INSERT INTO write_receipts VALUES(65,'d43bbc5fdcaa6316084502d262c93298','0 1 ');
INSERT INTO write_receipts VALUES(66,'08be2e8d9333f523e02efb36d3c0c99d','0 1 0 ');
INSERT INTO write_receipts VALUES(67,'a947ca844059cdfb8dfbb664801f7574','0 1 ');
INSERT INTO write_receipts VALUES(68,'ff640ede46be05ce51bb97717bfa6c68','0 1 0 ');
INSERT INTO write_receipts VALUES(69,'ed98808366cf1aca7b99a6c7df6c7a30','0 1 ');
INSERT INTO write_receipts VALUES(70,'77b5fa7389f46e87831268e13b56ce46','0 1 ');
INSERT INTO write_receipts VALUES(71,'5f507766c31bb50d12127733d1159c77','0 1 0 ');
INSERT INTO write_receipts VALUES(72,'93f407cebb2caa35f39c37ea6fcfc434','0 1 ');
INSERT INTO write_receipts VALUES(73,'01b21230b490c9d35fa52b16bc7b0979','0 1 0 ');
INSERT INTO write_receipts VALUES(74,'e7fa8c472e75ed7e83debade3fa0ebaa','0 1 0 ');
INSERT INTO write_receipts VALUES(75,'68dafbba5a48bd218b9669246b1b022a','0 1 0 ');
INSERT INTO write_receipts VALUES(76,'48930889aa0f74e17f3f971dad8c20a6','0 1 0 ');
INSERT INTO write_receipts VALUES(77,'4456d734812061a50455a52f11881c52','0 1 ');
INSERT INTO write_receipts VALUES(78,'b32656511235b1db06b8e3ec866e31ce','["06556654759bf4149643a68e4e7496f49edafa4fccaed187a2806fe5700763a6",1799457642]');
INSERT INTO write_receipts VALUES(79,'a0910117b2dba9b98df4ec901e33e664','0 0 ');
INSERT INTO write_receipts VALUES(80,'3ad5d520bccca16d4d0469132acbb0e6','0 1 ');
INSERT INTO write_receipts VALUES(81,'f4570426b5c36af657901c952008c5f1','0 0 ');
INSERT INTO write_receipts VALUES(82,'f0c9af1bd0d112184768d42411879757','0 1 ');
INSERT INTO write_receipts VALUES(83,'e05006f2f336a17cf93fe533058b4fff','0 1 0 ');
INSERT INTO write_receipts VALUES(84,'0788cc0a25439059f932ed73f566263b','0 1 0 ');
INSERT INTO write_receipts VALUES(85,'99cc178a86f8b1cd4ac241c84ddddee8','0 1 ');
INSERT INTO write_receipts VALUES(86,'a874b83def87a2870d5a42a110a2a6ad','0 1 ');
INSERT INTO write_receipts VALUES(87,'8b1b35f48be55e4f27c1a15d46432fa0','0 1 1 0 0 ');
INSERT INTO write_receipts VALUES(88,'a75618e2b448d55292f15f018f444f20','0 1 0 ');
INSERT INTO write_receipts VALUES(89,'8d7a18a5fb6b957e2b45f2d4ad34c162','0 1 ');
INSERT INTO write_receipts VALUES(90,'85cc289a108feafeb5e725ddc5bb7392','0 1 ');
INSERT INTO write_receipts VALUES(91,'6d5218c68b72ced6cc270516ad370880','0 1 ');
INSERT INTO write_receipts VALUES(92,'e76fe5b76b2bc041aa22d5655aab27f8','0 1 ');
INSERT INTO write_receipts VALUES(93,'d12d58e3cd99792919220066b4e7cd5b','0 1 ');
INSERT INTO write_receipts VALUES(94,'c9c9b1b56ad8033eb573da99e94ca6b7','0 1 ');
INSERT INTO write_receipts VALUES(95,'0650d69a092094a3ac695e840fd5aab0','0 1 ');
INSERT INTO write_receipts VALUES(96,'47fb82cf2de876d15d6416a54131e618','0 1 ');
INSERT INTO write_receipts VALUES(97,'3285ed8a15b1fcab0cfef7ce2ae74665','0 1 ');
INSERT INTO write_receipts VALUES(98,'c9d0bfd68a107d34f1d0aec30573e5c6','0 1 0 1 0 ');
INSERT INTO write_receipts VALUES(99,'66fa22b2953d01b4f3168b3139bed3e4','0 1 ');
INSERT INTO write_receipts VALUES(100,'688b2dfc2945a6ec47ef48951a7350fb','0 1 0 ');
INSERT INTO write_receipts VALUES(101,'3df6f1d5b178f6249b3b9cca3e084caa','0 1 ');
INSERT INTO write_receipts VALUES(102,'1b5e5f2ecccd1958c1640856e69abf98','0 1 0 ');
INSERT INTO write_receipts VALUES(103,'2294ed768db76b72d79b3ed93d655f86','0 1 ');
INSERT INTO write_receipts VALUES(104,'4da9825911f3f8fff54b02eefb52fff7','0 1 0 ');
INSERT INTO write_receipts VALUES(105,'9b95c0b5e9a26a94eaf00a20595dff11','0 1 ');
INSERT INTO write_receipts VALUES(106,'78672fca357a246e5e43a1fcdab25951','0 1 0 ');
INSERT INTO write_receipts VALUES(107,'e6dbeb4804f36e4f500bae4985966eef','0 1 0 ');
INSERT INTO write_receipts VALUES(108,'242d78ebf388eb9d4acc3c4b4333d492','0 1 0 ');
INSERT INTO write_receipts VALUES(109,'bd4bb0b6494f9aa4b9c5904d2f560fee','0 1 0 ');
INSERT INTO write_receipts VALUES(110,'fa2e7dc4598713fbf61417d49f12642f','0 1 ');
INSERT INTO write_receipts VALUES(111,'dccdf0d343e101bac56757d9b55d3149','0 0 ');
INSERT INTO write_receipts VALUES(112,'c317a203773182c02675a5d9bb4a0804','0 1 ');
INSERT INTO write_receipts VALUES(113,'5a603be30782505069bb33e209db54db','0 1 1 1 ');
INSERT INTO write_receipts VALUES(114,'fa9dee6d87e292ecb765a751768883fa','0 1 0 0 1 ');
INSERT INTO write_receipts VALUES(115,'5933d3a6b50b3cc1e27d9baebbe0dc03','0 0 0 0 0 1 ');
INSERT INTO write_receipts VALUES(116,'217a07b8b0322b5d30835755e4688233','0 1 0 ');
INSERT INTO write_receipts VALUES(117,'79f991e7c106748d1f477d022edc1d8c','0 1 0 ');
INSERT INTO write_receipts VALUES(118,'f281fc7a44c127d94d7dbff3586ce40f','0 1 0 ');
INSERT INTO write_receipts VALUES(119,'872eba0ad9f8c3112a601ce01abac02d','0 1 0 ');
INSERT INTO write_receipts VALUES(120,'6b5f4262b976bcd2a01bcaa1eafb9433','0 1 ');
INSERT INTO write_receipts VALUES(121,'7e68949b5c0cec8b31ca3422eb885636','0 1 ');
INSERT INTO write_receipts VALUES(122,'44d77fdf9ea399a7f619a741a080dc13','0 1 0 ');
INSERT INTO write_receipts VALUES(123,'089f97c17764daee725df13cde333719','0 1 0 ');
INSERT INTO write_receipts VALUES(124,'cbcf8449fbd10d4020f78eac91e48611','0 1 ');
INSERT INTO write_receipts VALUES(125,'a9f9ad17dd0bad2af91fdc0f79a5f4db','0 1 ');
INSERT INTO write_receipts VALUES(126,'81bfb16fd8b6dd98b2a4ec3fd3713f1e','0 1 0 ');
INSERT INTO write_receipts VALUES(127,'e34710a4ac166096d4b532db2b065952','0 1 ');
INSERT INTO write_receipts VALUES(128,'3cd9a4a37a5c8ddb05a33c2c56ea5014','0 1 0 ');
INSERT INTO write_receipts VALUES(129,'2dd89b24d6beb42160bace8b0cf22afa','0 1 1 ');
INSERT INTO write_receipts VALUES(130,'001bf33fd8c2f461df3838c27aff3a73','0 1 0 ');
INSERT INTO write_receipts VALUES(131,'a3431156b98a7aaf36945bbffecfff53','0 1 ');
INSERT INTO write_receipts VALUES(132,'be95c51c5a77f03f44ceaa1eaeb55586','0 1 ');
INSERT INTO write_receipts VALUES(133,'a01147878223a6785279d2dffcf55530','0 1 ');
INSERT INTO write_receipts VALUES(134,'9cdc827d0fae97b085dc5acacbd8e755','0 0 ');
INSERT INTO write_receipts VALUES(135,'30877eecb65737580eb95e67cd1e734b','0 1 ');
INSERT INTO write_receipts VALUES(136,'52d55c6c31aac05a692a5144e5e1ab0f','0 1 0 ');
INSERT INTO write_receipts VALUES(137,'fcdec8c921387b487e3d0b70cea8ead7','0 1 0 ');
INSERT INTO write_receipts VALUES(138,'cb46f9c0fe4017a5680573b4fc3d3ac5','0 1 0 ');
INSERT INTO write_receipts VALUES(139,'487f3968e51f54a00737af36feb46d53','0 1 ');
INSERT INTO write_receipts VALUES(140,'06ede0074b12b312761a061a967cd122','0 1 ');
INSERT INTO write_receipts VALUES(141,'0fd6d51844cb4f5b15cf968b3f04b196','0 1 0 ');
INSERT INTO write_receipts VALUES(142,'55ff33042ea4e7bd36c7d64e824c383a','0 1 0 ');
INSERT INTO write_receipts VALUES(143,'8b2b2cbc050c8b49b85177f823bfac89','0 1 ');
INSERT INTO write_receipts VALUES(144,'1c09873a98fe8aed2a7ea03632a7a39a','0 1 0 ');
INSERT INTO write_receipts VALUES(145,'ade00e306986a13834031c1a88f68d36','0 1 0 ');
INSERT INTO write_receipts VALUES(146,'6b6ed3bfac5dd8d4f0ecce120d1a0ffd','0 1 ');
INSERT INTO write_receipts VALUES(147,'82fab08309586b49818895312f912804','0 1 0 ');
INSERT INTO write_receipts VALUES(148,'d1920060aadf6a1713203d5c24790704','0 1 0 ');
INSERT INTO write_receipts VALUES(149,'18b7de908f6aed80c31fe999094e1a1e','0 1 0 ');
INSERT INTO write_receipts VALUES(150,'c09f1320ca8baa3a50ec27f972f8601d','0 1 0 ');
INSERT INTO write_receipts VALUES(151,'f0d59d1aec6c3a9f4486ed4daf761477','0 1 ');
INSERT INTO write_receipts VALUES(152,'7b5ae6748163ce096729b9a6fca85ae2','0 1 0 ');
INSERT INTO write_receipts VALUES(153,'b67e20351335794143023381a810c36a','0 1 0 ');
INSERT INTO write_receipts VALUES(154,'47b1439f2337367a6378702fc3681ff1','0 0 ');
INSERT INTO write_receipts VALUES(155,'5ea16940a24adc88b37bbe0610435506','0 1 0 ');
INSERT INTO write_receipts VALUES(156,'67d46dd18a007276fd2c4604e79f92d5','0 1 0 ');
INSERT INTO write_receipts VALUES(157,'3b4d155b1c35d5f4d0c848693895fa6a','0 1 0 ');
INSERT INTO write_receipts VALUES(158,'9732752e37bc5a03313d0dc638caea47','0 1 0 ');
INSERT INTO write_receipts VALUES(159,'b16e9082f55c297500f35f9eb96dffb4','0 1 0 ');
INSERT INTO write_receipts VALUES(160,'8068e2637e96041fe5cd7db734114d28','0 1 0 ');
INSERT INTO write_receipts VALUES(161,'a0e3cfa59c729cc452fe1331c8d2f3c2','0 1 ');
INSERT INTO write_receipts VALUES(162,'33067bbea936927e4827de58dd7c0675','0 1 0 ');
INSERT INTO write_receipts VALUES(163,'edb71f665c0a8a007cf172ba5bb72703','0 1 0 ');
INSERT INTO write_receipts VALUES(164,'b1e27d7892fa70504c0c135add5c2700','0 0 ');
INSERT INTO write_receipts VALUES(165,'a0bf43e3b62b92794d38389969c4869a','0 1 0 ');
INSERT INTO write_receipts VALUES(166,'3ff60c198523e28207ee1d6505651f64','0 1 0 ');
INSERT INTO write_receipts VALUES(167,'2d637b72fd36d22ec699b1df5ee162da','0 1 ');
INSERT INTO write_receipts VALUES(168,'c3b391a1f5bf446eec7523a7b8c28882','0 1 0 ');
INSERT INTO write_receipts VALUES(169,'7cc492eb9dc5df08646d7686b61dffe9','0 1 0 ');
INSERT INTO write_receipts VALUES(170,'e620c1a96c06cf28bc5404d9f59eede6','0 1 ');
INSERT INTO write_receipts VALUES(171,'7b308faa82959b98d14089a8fbfd0e6f','0 1 0 ');
INSERT INTO write_receipts VALUES(172,'12415a7a98dc7189208ba6d970cb7cf7','0 1 0 ');
INSERT INTO write_receipts VALUES(173,'a45bb2d58c123ae4efabf64f3d934948','0 1 ');
INSERT INTO write_receipts VALUES(174,'f78e90d836c89074ec5301fd523de645','0 1 0 ');
INSERT INTO write_receipts VALUES(175,'308f598ae3398071971c333f4325f7cf','0 1 ');
INSERT INTO write_receipts VALUES(176,'ed3f2abac4d764b5583fd956f59befa6','0 1 ');
INSERT INTO write_receipts VALUES(177,'edf62c70b7a11067d8c12fd8dfb546f8','0 1 ');
INSERT INTO write_receipts VALUES(178,'e5d1bb78a63a124fb1f22148b52bf997','0 1 0 ');
INSERT INTO write_receipts VALUES(179,'fb0f89bcb49496a5748ab04fc3b80a5c','0 1 0 ');
INSERT INTO write_receipts VALUES(180,'b708c5508bb359f3cba72caeff048d67','0 1 ');
INSERT INTO write_receipts VALUES(181,'7c7762260f695147512f25060b9cb0a9','0 1 ');
INSERT INTO write_receipts VALUES(182,'788c36e36c1b51be5299d6d1142f554d','0 1 0 ');
INSERT INTO write_receipts VALUES(183,'5a32c410788070e1d0b203e726bf1918','0 1 0 ');
INSERT INTO write_receipts VALUES(184,'3972cea07d57f09c3c007408ae823b3a','0 1 0 ');
INSERT INTO write_receipts VALUES(185,'174353545445de65c994dffc2f52c54a','0 1 ');
INSERT INTO write_receipts VALUES(186,'970a88d242c740bb0980f8fc81c4ae56','["29ad2044653e8efea62121eb7ab48b8b4c757c815c7ddd97a566a655c25723fe",1799457743]');
INSERT INTO write_receipts VALUES(187,'5f5793bbfa9d07579af94012b54c6f7f','0 0 ');
INSERT INTO write_receipts VALUES(188,'0af6d8ce4f75736587faf4e1325904d9','0 1 ');
INSERT INTO write_receipts VALUES(189,'53583d07b457187a80302796ee6654ff','0 0 ');
INSERT INTO write_receipts VALUES(190,'2a483c908a864c97e98284120ecb4457','0 1 ');
INSERT INTO write_receipts VALUES(191,'7cf77c75d0933ad7ee4847aedc1f4332','0 1 0 ');
INSERT INTO write_receipts VALUES(192,'dca992e91bbe35c668dc789883337eef','0 1 ');
INSERT INTO write_receipts VALUES(193,'29423bb78e9f8f62e30286670b2e0137','0 1 ');
INSERT INTO write_receipts VALUES(194,'7e08bd3974cd9c47f3036a7849d82dad','0 1 ');
CREATE TABLE update_backup (
        row INTEGER PRIMARY KEY CHECK (row = 1), release TEXT NOT NULL, at TEXT NOT NULL, archive TEXT NOT NULL);
CREATE TABLE former_nodes (
        node_id TEXT PRIMARY KEY, wg_ip TEXT NOT NULL, public_key TEXT NOT NULL);
INSERT INTO former_nodes VALUES('node-127.77.118.3','127.77.118.3','RCIA6ZGSWg07bSWdrkfbreYEJQo+xLL2Zpx/zmxPwyE=');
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

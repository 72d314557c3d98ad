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
INSERT INTO settings VALUES('admin_key_sha256','197b51474399c7cae2105a452e193559ba486660f9783ebe965e163984412300');
INSERT INTO settings VALUES('cluster_secret','63f2561d8f3da8ef12020415ccf1ad9ed94dd131da7ee9e8c0689e6c92a2d6acfcb9c7e428b5de0b55271ee78d00cd22ec419099ad582f3a9f41f7972cf109b28d4d0b7b2bececc01d70838fec087fe544edd93437f4fcbcd3bee9c3');
INSERT INTO settings VALUES('cluster_id','2c303b0a0347b75c');
INSERT INTO settings VALUES('cluster','sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=');
INSERT INTO settings VALUES('owner_public_key','961dd6cb4dea8a0ef85f1d4590b8e90ea44abaa83264694a78697c1fda2a887fdb31ffa7d90b9fa93993a87287d2f2f5954ee935445f6fede1ab4cff433c4c455c9277b6744334caae4fcb9b52ed4126b9a77675fff630fdb76d0f586c5c104c8399f5d628b7c97d17a807eec834d9bab2fd6fbfcc294100be532194b3548d10426578aea5392592c69cbc3c988385b651945763928194d6c9d30f95f1a1');
INSERT INTO settings VALUES('common_data_begins','node-10.0.0.1');
INSERT INTO settings VALUES('last_seen','{"node-10.0.0.1":1799457786,"node-10.0.0.2":1799457786,"node-10.0.0.3":1799457800}');
INSERT INTO settings VALUES('certificate_signature','1ccad34c670f1e40c8824eb171953d4d0b08a366fb2ecdd5276fbf9234d9328c0f1a4fec0fed01280be63c6b5a3b7b96776e53aec8b8159d9a5702389522ac6a1b');
INSERT INTO settings VALUES('recovery-copy:sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=','{"public_key":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","operator_key":"bHJXpfA7BajbVnUbfE9evEadHoeXBxFKA2qPvmei2WQ=","sealed_key":"046256c9c5ba6c09fe33ed69b0220ece4c7cce203b5f0dc843a69e3fe06620666d548d0d06f050772d851a094de6b96057df5d79f09bc1bc318408e82265d3bda75fef862c33cbca4c2da52ba5117830bff6bf8de4ed12f90547de9a7bccb9ae4e7e84ffc3ffb9c4823b9f4dccb229e6c5325b2712ead685ba73df30d4dbd4cab5f6e48afcc61632dcad68ebb59792f7102406580c9d2a5190f658e1e2116b3b17","file":"60a16e76c047723bc2f5449a5aba8dea95632122cc01d9dc7bea340e30259279c113fb9e73966f5135220125237916830a3b3c8f8c3e7bf912738ac5d102a5d39b0c260090c903467955509478e9a6a5b7e9206c480d9cafc30b43797c303ffc12e63f9f6652b0eb37b22bb01c130e962f3f0f44e9338f96aa9db1adad790bccb6aaa5720533b954118bdd7b5e425e665cfa1d3b4d8c80f1fe822fedf73db29170b251391793372da6d2ff4371229b3b325608c2bd2ab6b33d2a41588fe1b7f57dbd4fb885da3d2ab7be1cc98236e6e6f66cfd636215db1551a098739a121eecf0c9f44acb332fab1ba8d8b2ddd9798e1519ec99066baac22358e62df6d8f286333ff09733894e1ec524d6560725f263f1690a9f828e7c9a21040692dc68503c3827445f80b1d8e95b3ecb744c4e363545d4823b2dcc275bda5d3e35acecf047ef702dd283de2a2f4d9732b2f05b136f9b6ec018ff0d6a0834c6d0ab6ba6c12bb21dd0b8cbd4252f99cfcf05df1e31b9ebc6a1721ea554eff9ddc53292d0365ebd32f75be1b28804f2b6d65e2cf179a42fa8e50f37343b87572fc1ce3d42d496af260b2f44c6ca0d18519ca86b6728e087d77945f65edd33768ef08799c10cb1fffbf11c3c3d874946ad876777e94a87ace56a98f3f79cdd2e5a22d19ad0b1172419a7c6b642d53ddcc48e4f24356a10376102f2cc890114db3b9717b9e2775200f744e9e915302931efb6fc5268f8b0a30b7bcac44f82542c9276e19227118610380db24c300fb526570d4d15e9d12635ce1411559495bf941340b567bd6d33d27e6c3db884b02683390401234d63769e1559562268dea73c9cb9e4c9918a98176214692537b7ac0588baa88ca56002c91812448ea57386ba9dccdffcefface0f53c8ed90116ca22d29b1a132c809d6846f5316220425b0030283731ea0fd0286"}');
INSERT INTO settings VALUES('cluster_name','local-72d1d18d');
INSERT INTO settings VALUES('handout:c87311a3a62c2e4e9dc04144fdcd75cd679dc4228233645038108792983c21d0','{"answer":"e8d06178d23b531f327cbf08d82ccf8f919780d70e039bbc381eb5997415cf644ae2adf717c314bff5e77e5c43cf3067f3108df7fbdfd6e4f6e7fbed5d2968a67831f5ee5305bf0f6918e85c5640edf93dbeaf60f5f39aaa063282cb4c191050a1d25f87131ad32cfca7664f74d5ffea0d8e32b3acbcddc03ad2e0e28f2252141206bd2b92a2780072dd378ae3d5a58d924adf6519ae586bb577c46c09aa374a6c05ea897a1aa754bd9c23b432c1d060ac08193ccac59c4f3094fc700129b9c208f3566ad1a7c7b69afecf6db017464b596a84471de85ca3c2817fbaabea21c4b2770c5ae5c720b362b8db44039f047734e63a58bc6697cf039e242d966a5767376062a5c4791c9c950f2ffde0ec878219564af486dc2decb79ec98aafdc9c7027b853a0b1365c3237c2a4ff70ca7a6ec908fcd575c4f2c636da8ecead3ea0d0a28a92a89ba78237e3a4b9bea772f224b1f48bb686d9ff09f75d7d2c47c8bb53c55d2417c64b3d431cabe8f30ff67559389fe7d47f4954aa2c1987446ae3a612b6f2f621378c608665236bf39a658d9ddb70adbf1a846c6441a13284c06eda71b8f5a6d4dabe9647d3d0fb5a8ef3ad8b60613ef0a54c725c78739d5120f1ef9fd0ab2504c7bbc3f60f9a16d3886f7c6dcd48efa31df5c5ea7f61aec98cd3b8df4347bf4fc7b158530e628fcdf42817faa2c5d241c381b6ebdb17912ea1b0571f59eae53626d39443055190037a573db7e98c359bd7d5f4d455d5bf6fc5ac6ba50c6f162aeca69637d0776ff6b6951961161f3e01c888a61d6932c370a82a5739a0262c797078f5f945e42477523d21258d075f59fcaf3f3ab4565d74c3c619bd45f46e","kept_at":1799457552}');
INSERT INTO settings VALUES('recovery-copy:AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg=','{"public_key":"AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg=","operator_key":"22JUm3jFE/uu36RtIvQFaXvfFmMcnbwuF5ubrbG6Hzc=","sealed_key":"0417fe87eaf6ce4a1d50baa3a777c42ef2cd8ba751adbdaeccb2d137070ddef87d13de088bc66ee1cefcfb0269c86febac6edd5aea48cdfa295f432bb4bdb3cf4c49e943636ab0f3071283e216ac1c3938df38cfd89e7cacfb5ce47c09d3c88eb8d3064df6247bbb0e8171957bb8e04cd07a57596f4bc66790b367fca7866390c768824462d5345795c8a647e05a5236f4380d1ca79a29bf05fa82833191ca74b4","file":"f9e495baad35104b6fdf2d665c1db150c4c3585bc66000ff6023b9d60cbed105b5d7260f7a17abd240f5dc294f537d1520f6aafca4b1bdde2aa178b71c8ef3734f80b5552e2842c6e8fc32ec2d1702160c625dc2fd037ba5f4bc9fd7783d6a5fdb3cc60f85ee9540641521298af53f858f3127684534dfa5a246f0d0f04fcbf3269a2790a84f2b11f013e56844000661041e0794d4921c3d9d59921e3d31ad62f54bb60ecbc1ee6a572f988c39dddd0a47243c0f02f2f6c868affa2304aee5f95b06218e8fc33de6a85eb18f17a459fae17decac8d3edad17dd76be9a7a2bcc13fb44894e0b720e0d5e9f1a3b227a3c343d7b6460aa04a73b1dd5cd727fc5c9f0dac93fe9c7a481d1fa409f11c532b01286ab14c780c5d21637d517728abc6def5816f2f1def0e90756b5fcf312f6f6c7cfab5a6486faf9c80c67b3f32a9a12da29aa7a4ea3577305c85436d10f964cbd8c7dd529f6935452d2d59b6e50f1695f99d0ef9712cd82610c6888f40a2146e6bb745610d4d2296a2f79f3ef40cdde470b5452a5b52a51df8ba0179185a29c17f3e9bfba440f6a4a46339d811de693dbc038628461acecd670c0377134d0a543b64122aa5e99c3ffa2e592f8f6761a197e92ae1e51557078d11b80b9f07babe25105809b01aa6b9a346c648b5223d01abb5410fd28d37fb2f4192cf96a40a6b71d11af24a0a9755b302da88ff1c9f4d1a96de6c0197e72844"}');
INSERT INTO settings VALUES('handout:711beff4998de1ef615e4a2cbdf650d4f6a112f11e084c98ea1ca9d7191322d7','{"answer":"c40f5cc056c53525b61a18dadbdbf1df88f6d571c0af0575ce00ae4cc965f88588af30772b89d60819f334a0bcc9afd324cd6c40122ec687ea603a13ea4782b546c5fef4882617c1325de36b40807c9be03b4d2b7299b3107dfe63b7be90ad50dd05a52bd930a4ca609f9afd73a2846c8d3db621afe9833ca739123b7ce57bd0f405723488938a2ebce55125cc5e89baa9210f623cd8ba9329037c10a7324e893bbd50dc55f89f488d986407992ce967bdbe46767be98ec6bac326c36e76fd8018894572afbc4578b4bc66634b8ca96f751f2ddd736d2840dd2ec9adf216858d63b6821ee16355a965503df04c3cba1c92bc376708b2d02cedfabfce6c3c4c4df7a668af9904c7aae42af8397a87e0da93a2830806167f9a324212be590311e0606af740f40cbd3cac40c021b92eb058f1e7f94f560aee29ee0a7a5344da309b91249766172b430ea10bb6c8d5c3f283789be1764d85373ee356cc68f150aab7c5489b47e79c02f8ead4094191a9a4dd5f9996f7eda12824dd41891e774627f5717d6ecac4487021a214f898473bd8e1a5ec6bfdaccf5a1f1af137475957eaaf4061061aef98838fed3badca153964e1bfd5fb0406ace7102e70d883d50c8b84536ecb8ff295ad77d435223e77303c0ebfca0450b6505fc1db8fdda168689fe42d6a5d444d7a7da0592599fa51198657a72567b7a4195036de190df0bcfd5193af8ae7311b623efc37cee675728bab2b02e142c1554019342f5682fed0f852bfd501722a080cee2a8099f134982cf7f569a72c91fc6f3acb505f8df81f42fdbc70a80be2f6b91517b6ae7b1c4f3096268f5634599a6f836c7ca0918e59d9cf4b4166f2","kept_at":1799457555}');
INSERT INTO settings VALUES('recovery-copy:eTph6WSxlZEhfXsZL/j1RMbMw9w+IpsGNLPPJmKnbA4=','{"public_key":"eTph6WSxlZEhfXsZL/j1RMbMw9w+IpsGNLPPJmKnbA4=","operator_key":"BgXptoAd6srCVcNHu8PPjIVw2kh4e80EAqbXezajqAk=","sealed_key":"043dd2c611902ece59da4171632319db4b9ca74dfd6363331a4b4c2f15ec4a0ca26fafbfabad59e0c1b2f1fb93c27aef40259b44022d7c189fe65e76654aa91621a6551fe1a40014a7273513b970e3e6d341bcaf1b383b7fc0e0629c36e260d393f9016a0d067a7c37d910159ea0276db368330ea1511b302ecb2da46904f9ca975158a590f88cf6008d98c48ddc2d875226dc96082fd75b1ac031848817e4ab0b","file":"8dfa5b225e9996764b11d315207b0e234925b3d9c0d7534a805720228f3532c5370b6046c43b5f69f48b4af5f97955e10c5d91a50c63394ede37168037bf3cfe86f0dc0f2c229d0e629bb1a22e17cbdfbeaf88bbf9181d1bd5377218388a31b8f3e23e9101d952cb73007503ed0873588984329098cbe83cd3811be1f4235d26f0c6cbaeb7ab0a3f0eda1690b6deaae0175d0ad45bfa4c6c24d980c531972245f0d8877431e9ea4dc21e9717a5ea651435705cbcdb43ab8008ff1e711f02b7ff24ebb3d595c156d02dd91b712a1268bb011cfef3032a5bc341f1a79fda5949521d4743d9593ca691764f7f80373063d8b9e32742767c8d1610f924532eaa43073ff641e4f5ab8e6f853ad4c61e29d6b473227ea961eb536328f15c6418bc3ac31e66dc2252030f39d7d116bb1d25ecd79650ab58f5f1dbfdb84f229def587c8bb1674f7c562db36a7ee101e3bfed7247357eccdf86c8a344f0b5935d6784f2247701013a9b6d6142118c1a8a76e863fed974a501223f7d82201a14cd5e41948ac26fd4e7c490fbbfe6d62888892f1fa32ab81500ab9d351727709288b80167482b309868723d2ccfcf3328e7ff525889f3871f772b245c317a70c65129421c6a4d0b6aba26d35be1e1eabaa203a2e8f9fbd5cec26055f55c6b458fd5f325ae574b1f9e4cc64f92dd5cd4e107a4c864773d00507dc80aec6d7a27cd93858e79bdb6aa699c773fd3627e"}');
INSERT INTO settings VALUES('ever_finalized','true');
INSERT INTO settings VALUES('finalization','{"version":"0.6.0","finalized":true}');
INSERT INTO settings VALUES('revision:00000000000000000001','{"at":"2027-01-09T01:21:54Z","statement":{"cluster":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","kind":"settings","sequence":1,"body":"[credentials.shop]\nsigning-key = \"<secret>\"","signatures":["193ff8124dc72894c3e469c67b528507f306fd82780499da4c8fad20318669df2e1d4c8756f3502ed383343dfc9fe0adff6a972900125a89e0c16711957951161c"],"secret_sha256":"67beaa1a3e4297d3bbdde876d24fcb7ea42280ccbd46f0988ad5950511d4c86d"}}');
INSERT INTO settings VALUES('revision:00000000000000000002','{"at":"2027-01-09T01:21:55Z","statement":{"cluster":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","kind":"settings","sequence":2,"body":"[credentials.shop]\nTOKEN = \"<secret>\"\nsigning-key = \"<secret>\"\n\n[declaration.shop]\nprofile = \"\"\"\nversion = 1\nname = \"shop\"\nuser = { uid = 46117 }\nstate = \"one-copy\"\nbackup = { format = \"files\" }\nreadiness = { tcp = \"${wg_ip}:8080\" }\ncgroup = { memory_bytes = 536_870_912, memory_percent = 25, pids = 1024 }\n\n# The image gives the files, the command, the environment and the working directory.\n[root]\nimage = true\nexecute_all = true\numask = 0o022\ntemporary = [\"/run\", \"/var/tmp\"]\nvolumes = [\"/data\"]\n\n[filesystem]\nwritable = [\"/opt/orama/.orama/data/shop\"]\ntmp_bytes = 268_435_456\nhost_proc = true\nhost_sys = true\n\n# It has a network of its own. Others reach it at `ports`, and it reaches the services in `reach` as NAME.orama.internal.\n[network]\nports = [8080]\nreach = []\n\n# For the internet, set `outbound_tcp = true` and `outbound_udp = [53]`.\n[firewall]\n\n[seccomp]\nmode = \"enforce\"\nsets = [\"base\", \"files\", \"fsync\", \"network\", \"daemon\", \"workers\", \"runtime\", \"container\"]\ndefault_action = \"errno\"\nerrno = \"ENOSYS\"\n\n[stop]\ngrace_seconds = 1\n\n[[file]]\npath = \"${data}/signing.key\"\ntext = \"${credential.signing-key}\"\n\n[task.migrate]\ncommand = [\"manage\", \"migrate\"]\nbefore_version = true\n\n[task.report]\ncommand = [\"manage\", \"send\", \"report\"]\nschedule = \"* * * * *\"\ntime_zone = \"Europe/Berlin\"\ncatch_up_seconds = 120\n\n# The gateways get certificates for these names, and send their requests to this port as plain HTTP.\n[https]\nnames = [\"shop.test\"]\nport = 8080\n\n[secret_environment]\nTOKEN = \"${credential.TOKEN}\"\n\"\"\"\nsignatures = [\"aca248c0fea9827c5699ca8434f49558611d3311ed2223c0d3d5a85d00d62de475508388415a48239c75beb1c484e47cc5a4ce2cdb748292f782fa2d3f6bb1a81c\"]\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 1\ntime = 1799457714\n\n[home.shop]\ngeneration = 2\nis_first = true\nkey = \"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=\"\nnode = \"node-10.0.0.1\"","signatures":["16d92047d656a604610656cbee692eacf3fd08e7091f7ecfcd19b2f31e05397b642030136c44e8df47a0e414e64ca55ed72f133c509f3f2eedee15cc8fd2b0cf1c"],"secret_sha256":"1af17fa51ed71e3ef6564cbfebdfe921142b8f5ac8e7f961302e81e77156c613"}}');
INSERT INTO settings VALUES('revision:00000000000000000003','{"at":"2027-01-09T01:22:01Z","statement":{"cluster":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","kind":"settings","sequence":3,"body":"[credentials.shop]\nTOKEN = \"<secret>\"\nsigning-key = \"<secret>\"\n\n[declaration.shop]\nprofile = \"\"\"\nversion = 1\nname = \"shop\"\nuser = { uid = 46117 }\nstate = \"one-copy\"\nbackup = { format = \"files\" }\nreadiness = { tcp = \"${wg_ip}:8080\" }\ncgroup = { memory_bytes = 536_870_912, memory_percent = 25, pids = 1024 }\n\n# The image gives the files, the command, the environment and the working directory.\n[root]\nimage = true\nexecute_all = true\numask = 0o022\ntemporary = [\"/run\", \"/var/tmp\"]\nvolumes = [\"/data\"]\n\n[filesystem]\nwritable = [\"/opt/orama/.orama/data/shop\"]\ntmp_bytes = 268_435_456\nhost_proc = true\nhost_sys = true\n\n# It has a network of its own. Others reach it at `ports`, and it reaches the services in `reach` as NAME.orama.internal.\n[network]\nports = [8080]\nreach = []\n\n# For the internet, set `outbound_tcp = true` and `outbound_udp = [53]`.\n[firewall]\n\n[seccomp]\nmode = \"enforce\"\nsets = [\"base\", \"files\", \"fsync\", \"network\", \"daemon\", \"workers\", \"runtime\", \"container\"]\ndefault_action = \"errno\"\nerrno = \"ENOSYS\"\n\n[stop]\ngrace_seconds = 1\n\n[[file]]\npath = \"${data}/signing.key\"\ntext = \"${credential.signing-key}\"\n\n[task.migrate]\ncommand = [\"manage\", \"migrate\"]\nbefore_version = true\n\n[task.report]\ncommand = [\"manage\", \"send\", \"report\"]\nschedule = \"* * * * *\"\ntime_zone = \"Europe/Berlin\"\ncatch_up_seconds = 120\n\n# The gateways get certificates for these names, and send their requests to this port as plain HTTP.\n[https]\nnames = [\"shop.test\"]\nport = 8080\n\n[secret_environment]\nTOKEN = \"${credential.TOKEN}\"\n\"\"\"\nsignatures = [\"aca248c0fea9827c5699ca8434f49558611d3311ed2223c0d3d5a85d00d62de475508388415a48239c75beb1c484e47cc5a4ce2cdb748292f782fa2d3f6bb1a81c\"]\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 1\ntime = 1799457714\n\n[[deployment.shop]]\nimage = \"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\"\nlabel = \"shop:2\"\nnumber = 2\ntime = 1799457720\n\n[home.shop]\ngeneration = 2\nis_first = true\nkey = \"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=\"\nnode = \"node-10.0.0.1\"","signatures":["f6ec341227336260c3a2c4203117dbc6b641e6061e25422f31b7296a0ef6310f5f3ad35425e439c99f1b266ab8c83b90ec5f9be1cd1ce1b683b2fabac1deaaab1c"],"secret_sha256":"4e54711c60862e28f4ad81c6dbc99ac9874e463e2a92845550301978a0dbf13a"}}');
INSERT INTO settings VALUES('revision:00000000000000000004','{"at":"2027-01-09T01:22:51Z","statement":{"cluster":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","kind":"settings","sequence":4,"body":"[credentials.shop]\nTOKEN = \"<secret>\"\nsigning-key = \"<secret>\"\n\n[declaration.shop]\nprofile = \"\"\"\nversion = 1\nname = \"shop\"\nuser = { uid = 46117 }\nstate = \"one-copy\"\nbackup = { format = \"files\" }\nreadiness = { tcp = \"${wg_ip}:8080\" }\ncgroup = { memory_bytes = 536_870_912, memory_percent = 25, pids = 1024 }\n\n# The image gives the files, the command, the environment and the working directory.\n[root]\nimage = true\nexecute_all = true\numask = 0o022\ntemporary = [\"/run\", \"/var/tmp\"]\nvolumes = [\"/data\"]\n\n[filesystem]\nwritable = [\"/opt/orama/.orama/data/shop\"]\ntmp_bytes = 268_435_456\nhost_proc = true\nhost_sys = true\n\n# It has a network of its own. Others reach it at `ports`, and it reaches the services in `reach` as NAME.orama.internal.\n[network]\nports = [8080]\nreach = []\n\n# For the internet, set `outbound_tcp = true` and `outbound_udp = [53]`.\n[firewall]\n\n[seccomp]\nmode = \"enforce\"\nsets = [\"base\", \"files\", \"fsync\", \"network\", \"daemon\", \"workers\", \"runtime\", \"container\"]\ndefault_action = \"errno\"\nerrno = \"ENOSYS\"\n\n[stop]\ngrace_seconds = 1\n\n[[file]]\npath = \"${data}/signing.key\"\ntext = \"${credential.signing-key}\"\n\n[task.migrate]\ncommand = [\"manage\", \"migrate\"]\nbefore_version = true\n\n[task.report]\ncommand = [\"manage\", \"send\", \"report\"]\nschedule = \"* * * * *\"\ntime_zone = \"Europe/Berlin\"\ncatch_up_seconds = 120\n\n# The gateways get certificates for these names, and send their requests to this port as plain HTTP.\n[https]\nnames = [\"shop.test\"]\nport = 8080\n\n[secret_environment]\nTOKEN = \"${credential.TOKEN}\"\n\"\"\"\nsignatures = [\"aca248c0fea9827c5699ca8434f49558611d3311ed2223c0d3d5a85d00d62de475508388415a48239c75beb1c484e47cc5a4ce2cdb748292f782fa2d3f6bb1a81c\"]\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 1\ntime = 1799457714\n\n[[deployment.shop]]\nimage = \"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\"\nlabel = \"shop:2\"\nnumber = 2\ntime = 1799457720\n\n[home.shop]\ngeneration = 2\nis_first = true\nkey = \"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=\"\nmoving_to = \"node-10.0.0.2\"\nnode = \"node-10.0.0.1\"\n\n[node.\"node-10.0.0.1\".services.shop]\nrun = true\n\n[services.shop]\nrun = false","signatures":["8b237248eb3c0cc6c9475f6decfe392c63ef86224abf6fcd106eaf73d53d88a17d0c2e60419465f967e8bf7c499423fd5a908f53d0115cddadafe6dba2fcc40b1b"],"secret_sha256":"ff3721c3d3905b01fe9e1f6334bf135a366fe98bfe03fa11684fc6bf095e48d6"}}');
INSERT INTO settings VALUES('revision:00000000000000000005','{"at":"2027-01-09T01:22:54Z","statement":{"cluster":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","kind":"settings","sequence":5,"body":"[credentials.shop]\nTOKEN = \"<secret>\"\nsigning-key = \"<secret>\"\n\n[declaration.shop]\nprofile = \"\"\"\nversion = 1\nname = \"shop\"\nuser = { uid = 46117 }\nstate = \"one-copy\"\nbackup = { format = \"files\" }\nreadiness = { tcp = \"${wg_ip}:8080\" }\ncgroup = { memory_bytes = 536_870_912, memory_percent = 25, pids = 1024 }\n\n# The image gives the files, the command, the environment and the working directory.\n[root]\nimage = true\nexecute_all = true\numask = 0o022\ntemporary = [\"/run\", \"/var/tmp\"]\nvolumes = [\"/data\"]\n\n[filesystem]\nwritable = [\"/opt/orama/.orama/data/shop\"]\ntmp_bytes = 268_435_456\nhost_proc = true\nhost_sys = true\n\n# It has a network of its own. Others reach it at `ports`, and it reaches the services in `reach` as NAME.orama.internal.\n[network]\nports = [8080]\nreach = []\n\n# For the internet, set `outbound_tcp = true` and `outbound_udp = [53]`.\n[firewall]\n\n[seccomp]\nmode = \"enforce\"\nsets = [\"base\", \"files\", \"fsync\", \"network\", \"daemon\", \"workers\", \"runtime\", \"container\"]\ndefault_action = \"errno\"\nerrno = \"ENOSYS\"\n\n[stop]\ngrace_seconds = 1\n\n[[file]]\npath = \"${data}/signing.key\"\ntext = \"${credential.signing-key}\"\n\n[task.migrate]\ncommand = [\"manage\", \"migrate\"]\nbefore_version = true\n\n[task.report]\ncommand = [\"manage\", \"send\", \"report\"]\nschedule = \"* * * * *\"\ntime_zone = \"Europe/Berlin\"\ncatch_up_seconds = 120\n\n# The gateways get certificates for these names, and send their requests to this port as plain HTTP.\n[https]\nnames = [\"shop.test\"]\nport = 8080\n\n[secret_environment]\nTOKEN = \"${credential.TOKEN}\"\n\"\"\"\nsignatures = [\"aca248c0fea9827c5699ca8434f49558611d3311ed2223c0d3d5a85d00d62de475508388415a48239c75beb1c484e47cc5a4ce2cdb748292f782fa2d3f6bb1a81c\"]\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 1\ntime = 1799457714\n\n[[deployment.shop]]\nimage = \"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\"\nlabel = \"shop:2\"\nnumber = 2\ntime = 1799457720\n\n[home.shop]\ngeneration = 5\nkey = \"AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg=\"\nmoved_from = \"node-10.0.0.1\"\nnode = \"node-10.0.0.2\"\n\n[node.\"node-10.0.0.2\".services.shop]\nrun = true\n\n[services.shop]\nrun = false","signatures":["4012c8928987b9af493c4938963732304df6ecf13adf1c8bd99e9a519b7c1fed663fec82711486bf7a783b6e6d26df73cfec08d8effdc457faef6c2007adcce01c"],"secret_sha256":"812f8a2868ada657a92d0c1329ffdfa574faea40231e5faecaa99b54526bd39e"}}');
INSERT INTO settings VALUES('site-certificate:shop.test','{"name":"shop.test","certificate":"-----BEGIN CERTIFICATE-----\nMIIBkTCCATigAwIBAgIUcUjuktaexufNdFnOFTTCExLU+kIwCgYIKoZIzj0EAwIw\nFDESMBAGA1UEAwwJc2hvcC50ZXN0MCAXDTI3MDEwOTAxMjMwMVoYDzIxMjYxMjE2\nMDEyMzAxWjAUMRIwEAYDVQQDDAlzaG9wLnRlc3QwWTATBgcqhkjOPQIBBggqhkjO\nPQMBBwNCAAS76vQdUtbGZXKu/gx98i3jwG6DoLG3bveK9Ud4GtT46wqu7MMdpn+3\n5vFzFfKVdFF0azcfquXsYfFQUQ9rQWjMo2YwZDAdBgNVHQ4EFgQUFH8HqPKu6/cO\nYHM/DmUxQ0w03Z4wHwYDVR0jBBgwFoAUFH8HqPKu6/cOYHM/DmUxQ0w03Z4wFAYD\nVR0RBA0wC4IJc2hvcC50ZXN0MAwGA1UdEwEB/wQCMAAwCgYIKoZIzj0EAwIDRwAw\nRAIgLtdHNuFk16uQbb/7bz9VhU1XIsTuZffoSSoeG/8nHjkCIB3z2S3bocgt4/s+\nAM7NAXg7j0guxmtf3uq27OHbk1xt\n-----END CERTIFICATE-----\n","sealed_key":"048072ff4c95ab13a69fc5be32ef1c4395acdda93eb88cf2e3efad9ce3d488c3b41550d447a5c9571edcdb3737d699e252d9f4f82aeb9389a38163736412b05fa26dea5d0d9a774028901439405f261498cf7578598513191e6e4d617ba297b54246a355a273211fe2239943014f7cde42e2d8fc256bf459efd99a95848b623c71783058f60303d1b538b6d935cbcdee4ac5ca44976cc5469c27e4cbca308cfa2270fdbd3a406b26ebc611a4323777a5fe3670195efe2af8685eee2bcc3700e7f88afd55c1075bacb9beca1d445016e04f45bd3fb473f89fc7d86cb4cdb2c33d410b7346a0833969ab8a72a64a0612c0dede45f2b0d75464aac84c0b89c14977304feb6b54956dc959e2d5a2ce8be38405ddae2c2de63558be102440f64b607c786d2015e522b35ab662c80891f1e209df6b62c90e224a291bf2dc63a57b082d52dd08bf8fa974edf7351d7ddc53d6d14755"}');
INSERT INTO settings VALUES('revision:00000000000000000006','{"at":"2027-01-09T01:23:01Z","statement":{"cluster":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","kind":"settings","sequence":6,"body":"[credentials.shop]\nTOKEN = \"<secret>\"\nsigning-key = \"<secret>\"\n\n[declaration.shop]\nprofile = \"\"\"\nversion = 1\nname = \"shop\"\nuser = { uid = 46117 }\nstate = \"one-copy\"\nbackup = { format = \"files\" }\nreadiness = { tcp = \"${wg_ip}:8080\" }\ncgroup = { memory_bytes = 536_870_912, memory_percent = 25, pids = 1024 }\n\n# The image gives the files, the command, the environment and the working directory.\n[root]\nimage = true\nexecute_all = true\numask = 0o022\ntemporary = [\"/run\", \"/var/tmp\"]\nvolumes = [\"/data\"]\n\n[filesystem]\nwritable = [\"/opt/orama/.orama/data/shop\"]\ntmp_bytes = 268_435_456\nhost_proc = true\nhost_sys = true\n\n# It has a network of its own. Others reach it at `ports`, and it reaches the services in `reach` as NAME.orama.internal.\n[network]\nports = [8080]\nreach = []\n\n# For the internet, set `outbound_tcp = true` and `outbound_udp = [53]`.\n[firewall]\n\n[seccomp]\nmode = \"enforce\"\nsets = [\"base\", \"files\", \"fsync\", \"network\", \"daemon\", \"workers\", \"runtime\", \"container\"]\ndefault_action = \"errno\"\nerrno = \"ENOSYS\"\n\n[stop]\ngrace_seconds = 1\n\n[[file]]\npath = \"${data}/signing.key\"\ntext = \"${credential.signing-key}\"\n\n[task.migrate]\ncommand = [\"manage\", \"migrate\"]\nbefore_version = true\n\n[task.report]\ncommand = [\"manage\", \"send\", \"report\"]\nschedule = \"* * * * *\"\ntime_zone = \"Europe/Berlin\"\ncatch_up_seconds = 120\n\n# The gateways get certificates for these names, and send their requests to this port as plain HTTP.\n[https]\nnames = [\"shop.test\"]\nport = 8080\n\n[secret_environment]\nTOKEN = \"${credential.TOKEN}\"\n\"\"\"\nsignatures = [\"aca248c0fea9827c5699ca8434f49558611d3311ed2223c0d3d5a85d00d62de475508388415a48239c75beb1c484e47cc5a4ce2cdb748292f782fa2d3f6bb1a81c\"]\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 1\ntime = 1799457714\n\n[[deployment.shop]]\nimage = \"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\"\nlabel = \"shop:2\"\nnumber = 2\ntime = 1799457720\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 3\nreturned = true\ntime = 1799457781\n\n[home.shop]\ngeneration = 5\nkey = \"AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg=\"\nmoved_from = \"node-10.0.0.1\"\nnode = \"node-10.0.0.2\"\n\n[node.\"node-10.0.0.2\".services.shop]\nrun = true\n\n[services.shop]\nrun = false","signatures":["cfd4abc4755246ed56bbda5e1c486a47fe55065e330e85cc3062151d1865f2a2234437143cda8abc578a9d653bc90f6ef387ff6863937750705382fe5ac79c971c"],"secret_sha256":"1ee8004a114a223a2c5cfe27b94c2c6acbc5f4a64996fe89823d25493caff15b"}}');
INSERT INTO settings VALUES('task:shop.report','{"terms":{"service":"shop","task":"report","before_version":false,"schedule":"* * * * *","time_zone":"Europe/Berlin","catch_up_seconds":120,"overlap":"wait","limit_seconds":3616},"nodes":["node-10.0.0.2"],"seen":1799457780,"pending":null,"spent":[[1799457720,1799457720],[1799457780,1799457780]],"epoch":0,"is_restored":false,"runs":[{"shown":{"id":"d6a3e0b4e6fd827f","state":"failed","exit_status":1,"detail":"exit code 1, after: the task has run","node_id":"node-10.0.0.1","due_at":1799457720,"version":null,"began_at":1799457721,"ended_at":1799457721},"ticket":"dce53bb1-69a2bac0 1","version":null,"must_stop":false,"deadline":1799461637},{"shown":{"id":"d5a3011b20c29f3e","state":"failed","exit_status":1,"detail":"exit code 1, after: the task has run","node_id":"node-10.0.0.2","due_at":1799457780,"version":null,"began_at":1799457782,"ended_at":1799457783},"ticket":"e8a2e364-548125f7 0","version":null,"must_stop":false,"deadline":1799461698}],"in_use":null,"problem":{"at":1799457783,"text":"has not completed the run of 2027-01-09T01:23:00Z (failed on node-10.0.0.2): exit code 1, after: the task has run"}}');
INSERT INTO settings VALUES('statement:backup-key','{"body":"cluster_id = \"2c303b0a0347b75c\"\nrecipient = \"age1cukdpqhgt9yj3xjfcvsgepqzyfm35vudme3p5mcv244xhpjtxs4qxgppye\"\nsigner = \"0xE3ff66e5d4aC70D321c71a3c5D26fFD723FC44dC\"\nsealed_identity = \"04277bed5052a700cf339e1bb931e303f673d56e5c587cece7f1cb2d3a1523d0e82c74c72dd300183ab15b9a1c5e95a2a1bccdb543d66ff23460e91e2384c08680d5b889e859a24ce74829abae102c4fdcd92c3fb478ed8b42db677f8edf2fa65f1dca0514888a7dabb725d7e479f414e5f033a1f45b2b6e29ff84cb8ee478f00630b76e7df1d56ceb38608d5153440c8243beec1a14dd259cbe0501695def1b39\"","cluster":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","kind":"backup-key","sequence":1,"signatures":["0fca85f32c4e63f0d184a9a13248d72e5de0f0c5b7cdd378ef217cc9746a11211689b1271c3d51d6c0dbb9679bc61def3964368358aa0be956445ee928175f7c1b"]}');
INSERT INTO settings VALUES('revision:00000000000000000007','{"at":"2027-01-09T01:23:06Z","statement":{"cluster":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","kind":"settings","sequence":7,"body":"[credentials.shop]\nTOKEN = \"<secret>\"\nsigning-key = \"<secret>\"\n\n[declaration.shop]\nprofile = \"\"\"\nversion = 1\nname = \"shop\"\nuser = { uid = 46117 }\nstate = \"one-copy\"\nbackup = { format = \"files\" }\nreadiness = { tcp = \"${wg_ip}:8080\" }\ncgroup = { memory_bytes = 536_870_912, memory_percent = 25, pids = 1024 }\n\n# The image gives the files, the command, the environment and the working directory.\n[root]\nimage = true\nexecute_all = true\numask = 0o022\ntemporary = [\"/run\", \"/var/tmp\"]\nvolumes = [\"/data\"]\n\n[filesystem]\nwritable = [\"/opt/orama/.orama/data/shop\"]\ntmp_bytes = 268_435_456\nhost_proc = true\nhost_sys = true\n\n# It has a network of its own. Others reach it at `ports`, and it reaches the services in `reach` as NAME.orama.internal.\n[network]\nports = [8080]\nreach = []\n\n# For the internet, set `outbound_tcp = true` and `outbound_udp = [53]`.\n[firewall]\n\n[seccomp]\nmode = \"enforce\"\nsets = [\"base\", \"files\", \"fsync\", \"network\", \"daemon\", \"workers\", \"runtime\", \"container\"]\ndefault_action = \"errno\"\nerrno = \"ENOSYS\"\n\n[stop]\ngrace_seconds = 1\n\n[[file]]\npath = \"${data}/signing.key\"\ntext = \"${credential.signing-key}\"\n\n[task.migrate]\ncommand = [\"manage\", \"migrate\"]\nbefore_version = true\n\n[task.report]\ncommand = [\"manage\", \"send\", \"report\"]\nschedule = \"* * * * *\"\ntime_zone = \"Europe/Berlin\"\ncatch_up_seconds = 120\n\n# The gateways get certificates for these names, and send their requests to this port as plain HTTP.\n[https]\nnames = [\"shop.test\"]\nport = 8080\n\n[secret_environment]\nTOKEN = \"${credential.TOKEN}\"\n\"\"\"\nsignatures = [\"aca248c0fea9827c5699ca8434f49558611d3311ed2223c0d3d5a85d00d62de475508388415a48239c75beb1c484e47cc5a4ce2cdb748292f782fa2d3f6bb1a81c\"]\n\n[deployer.shop.ci]\ntoken = \"48234eb46c7d289a96b939ce763c0b4ac1c9a56858bd9cdf9aa66cc27a3fdb76\"\nwallet = \"0xe485427c4CeEA565b04E039461c8B72210c6089f\"\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 1\ntime = 1799457714\n\n[[deployment.shop]]\nimage = \"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\"\nlabel = \"shop:2\"\nnumber = 2\ntime = 1799457720\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 3\nreturned = true\ntime = 1799457781\n\n[home.shop]\ngeneration = 5\nkey = \"AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg=\"\nmoved_from = \"node-10.0.0.1\"\nnode = \"node-10.0.0.2\"\n\n[node.\"node-10.0.0.2\".services.shop]\nrun = true\n\n[services.shop]\nrun = false","signatures":["279c8c83d9c98ea3726fe381e2c01d96df90e02c1b0d9ad495549ffa983de37a594a084051b408aa34ac7b5f91b14d97a1bafaf1ddca39d080306db92dcff7531b"],"secret_sha256":"4993bc540beef95cfdf899ea6a2cb6d88ccbbb019b86ccb97d29520efd76293d"}}');
INSERT INTO settings VALUES('revision:00000000000000000008','{"at":"2027-01-09T01:23:06Z","statement":{"cluster":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","kind":"settings","sequence":8,"body":"[credentials.shop]\nTOKEN = \"<secret>\"\nsigning-key = \"<secret>\"\n\n[declaration.shop]\nprofile = \"\"\"\nversion = 1\nname = \"shop\"\nuser = { uid = 46117 }\nstate = \"one-copy\"\nbackup = { format = \"files\" }\nreadiness = { tcp = \"${wg_ip}:8080\" }\ncgroup = { memory_bytes = 536_870_912, memory_percent = 25, pids = 1024 }\n\n# The image gives the files, the command, the environment and the working directory.\n[root]\nimage = true\nexecute_all = true\numask = 0o022\ntemporary = [\"/run\", \"/var/tmp\"]\nvolumes = [\"/data\"]\n\n[filesystem]\nwritable = [\"/opt/orama/.orama/data/shop\"]\ntmp_bytes = 268_435_456\nhost_proc = true\nhost_sys = true\n\n# It has a network of its own. Others reach it at `ports`, and it reaches the services in `reach` as NAME.orama.internal.\n[network]\nports = [8080]\nreach = []\n\n# For the internet, set `outbound_tcp = true` and `outbound_udp = [53]`.\n[firewall]\n\n[seccomp]\nmode = \"enforce\"\nsets = [\"base\", \"files\", \"fsync\", \"network\", \"daemon\", \"workers\", \"runtime\", \"container\"]\ndefault_action = \"errno\"\nerrno = \"ENOSYS\"\n\n[stop]\ngrace_seconds = 1\n\n[[file]]\npath = \"${data}/signing.key\"\ntext = \"${credential.signing-key}\"\n\n[task.migrate]\ncommand = [\"manage\", \"migrate\"]\nbefore_version = true\n\n[task.report]\ncommand = [\"manage\", \"send\", \"report\"]\nschedule = \"* * * * *\"\ntime_zone = \"Europe/Berlin\"\ncatch_up_seconds = 120\n\n# The gateways get certificates for these names, and send their requests to this port as plain HTTP.\n[https]\nnames = [\"shop.test\"]\nport = 8080\n\n[secret_environment]\nTOKEN = \"${credential.TOKEN}\"\n\"\"\"\nsignatures = [\"aca248c0fea9827c5699ca8434f49558611d3311ed2223c0d3d5a85d00d62de475508388415a48239c75beb1c484e47cc5a4ce2cdb748292f782fa2d3f6bb1a81c\"]\n\n[deployer.shop.ci]\ntoken = \"48234eb46c7d289a96b939ce763c0b4ac1c9a56858bd9cdf9aa66cc27a3fdb76\"\nwallet = \"0xe485427c4CeEA565b04E039461c8B72210c6089f\"\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 1\ntime = 1799457714\n\n[[deployment.shop]]\nimage = \"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\"\nlabel = \"shop:2\"\nnumber = 2\ntime = 1799457720\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 3\nreturned = true\ntime = 1799457781\n\n[home.shop]\ngeneration = 5\nkey = \"AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg=\"\nmoved_from = \"node-10.0.0.1\"\nnode = \"node-10.0.0.2\"\n\n[node.\"node-10.0.0.2\".services.shop]\nrun = true\n\n[services.shop]\nrun = false\n# deployed {\"base\":7,\"services\":{\"shop\":{\"sequence\":8,\"signature\":\"d9281b1ef4f0476335353da33c8b950008fa6ed23c3577a3b7fb0224bd55775750afb8a98e91668186f3cb2df52987118114958a757b08b77a12925486ebe22b1b\",\"versions\":[{\"image\":\"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\",\"label\":\"shop:1\",\"number\":1,\"time\":1799457714},{\"image\":\"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\",\"label\":\"shop:2\",\"number\":2,\"time\":1799457720},{\"image\":\"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\",\"label\":\"shop:1\",\"number\":3,\"returned\":true,\"time\":1799457781},{\"image\":\"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\",\"label\":\"shop:2\",\"number\":4,\"time\":1799457786}]}}}","signatures":["279c8c83d9c98ea3726fe381e2c01d96df90e02c1b0d9ad495549ffa983de37a594a084051b408aa34ac7b5f91b14d97a1bafaf1ddca39d080306db92dcff7531b"],"secret_sha256":"4993bc540beef95cfdf899ea6a2cb6d88ccbbb019b86ccb97d29520efd76293d"}}');
INSERT INTO settings VALUES('statement:settings','{"body":"[credentials.shop]\nTOKEN = \"<secret>\"\nsigning-key = \"<secret>\"\n\n[declaration.shop]\nprofile = \"\"\"\nversion = 1\nname = \"shop\"\nuser = { uid = 46117 }\nstate = \"one-copy\"\nbackup = { format = \"files\" }\nreadiness = { tcp = \"${wg_ip}:8080\" }\ncgroup = { memory_bytes = 536_870_912, memory_percent = 25, pids = 1024 }\n\n# The image gives the files, the command, the environment and the working directory.\n[root]\nimage = true\nexecute_all = true\numask = 0o022\ntemporary = [\"/run\", \"/var/tmp\"]\nvolumes = [\"/data\"]\n\n[filesystem]\nwritable = [\"/opt/orama/.orama/data/shop\"]\ntmp_bytes = 268_435_456\nhost_proc = true\nhost_sys = true\n\n# It has a network of its own. Others reach it at `ports`, and it reaches the services in `reach` as NAME.orama.internal.\n[network]\nports = [8080]\nreach = []\n\n# For the internet, set `outbound_tcp = true` and `outbound_udp = [53]`.\n[firewall]\n\n[seccomp]\nmode = \"enforce\"\nsets = [\"base\", \"files\", \"fsync\", \"network\", \"daemon\", \"workers\", \"runtime\", \"container\"]\ndefault_action = \"errno\"\nerrno = \"ENOSYS\"\n\n[stop]\ngrace_seconds = 1\n\n[[file]]\npath = \"${data}/signing.key\"\ntext = \"${credential.signing-key}\"\n\n[task.migrate]\ncommand = [\"manage\", \"migrate\"]\nbefore_version = true\n\n[task.report]\ncommand = [\"manage\", \"send\", \"report\"]\nschedule = \"* * * * *\"\ntime_zone = \"Europe/Berlin\"\ncatch_up_seconds = 120\n\n# The gateways get certificates for these names, and send their requests to this port as plain HTTP.\n[https]\nnames = [\"shop.test\"]\nport = 8080\n\n[secret_environment]\nTOKEN = \"${credential.TOKEN}\"\n\"\"\"\nsignatures = [\"aca248c0fea9827c5699ca8434f49558611d3311ed2223c0d3d5a85d00d62de475508388415a48239c75beb1c484e47cc5a4ce2cdb748292f782fa2d3f6bb1a81c\"]\n\n[deployer.shop.ci]\ntoken = \"48234eb46c7d289a96b939ce763c0b4ac1c9a56858bd9cdf9aa66cc27a3fdb76\"\nwallet = \"0xe485427c4CeEA565b04E039461c8B72210c6089f\"\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 1\ntime = 1799457714\n\n[[deployment.shop]]\nimage = \"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\"\nlabel = \"shop:2\"\nnumber = 2\ntime = 1799457720\n\n[[deployment.shop]]\nimage = \"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\"\nlabel = \"shop:1\"\nnumber = 3\nreturned = true\ntime = 1799457781\n\n[home.shop]\ngeneration = 5\nkey = \"AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg=\"\nmoved_from = \"node-10.0.0.1\"\nnode = \"node-10.0.0.2\"\n\n[node.\"node-10.0.0.2\".services.shop]\nrun = true\n\n[services.shop]\nrun = false\n# deployed {\"base\":7,\"services\":{\"shop\":{\"sequence\":8,\"signature\":\"d9281b1ef4f0476335353da33c8b950008fa6ed23c3577a3b7fb0224bd55775750afb8a98e91668186f3cb2df52987118114958a757b08b77a12925486ebe22b1b\",\"versions\":[{\"image\":\"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\",\"label\":\"shop:1\",\"number\":1,\"time\":1799457714},{\"image\":\"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\",\"label\":\"shop:2\",\"number\":2,\"time\":1799457720},{\"image\":\"949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722\",\"label\":\"shop:1\",\"number\":3,\"returned\":true,\"time\":1799457781},{\"image\":\"70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e\",\"label\":\"shop:2\",\"number\":4,\"time\":1799457786}]}}}","cluster":"sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=","kind":"settings","secret":"48d169ae1056db058c9b10fff19244929730da14e7775bb444a7b6e4769b519fb85b2bae5d33bc0744b6005dca7e4b7214f0708e4a3f8af5c1851716cf284bf6d264eed1e268dd8fdda27e5d953af7c1f5122f9a3315ccba52b05a35e068304009c4caf367402351b7bc66ac825a7459003e0c9fb52f175dd8a0b31bfe1ebd5cc3fe986ceeba37c39cdc2c1660d80b1486a3a89c17138d1d32aa0a5b4a3313a264d50fe4796bf67ec8a3b2f6f2540ee7572650beb9c394074153e2c2bffc2880f3c990616a63c57d85b55555e9d21c45de3228","secret_sha256":"4993bc540beef95cfdf899ea6a2cb6d88ccbbb019b86ccb97d29520efd76293d","sequence":8,"signatures":["279c8c83d9c98ea3726fe381e2c01d96df90e02c1b0d9ad495549ffa983de37a594a084051b408aa34ac7b5f91b14d97a1bafaf1ddca39d080306db92dcff7531b"]}');
INSERT INTO settings VALUES('task:shop.migrate','{"terms":{"service":"shop","task":"migrate","before_version":true,"schedule":null,"time_zone":null,"catch_up_seconds":null,"overlap":"wait","limit_seconds":3616},"nodes":["node-10.0.0.2"],"seen":1799457716,"pending":null,"spent":[],"epoch":0,"is_restored":false,"runs":[{"shown":{"id":"47a9b46ca6d5b523","state":"succeeded","exit_status":0,"detail":"","node_id":"node-10.0.0.1","due_at":null,"version":1,"began_at":1799457716,"ended_at":1799457717},"ticket":"dce53bb1-69a2bac0 0","version":["949a604a212cbf54236f4eea24a0d8848b052f8e7e2ee6e2a7ad520f83ce5722",1799457714],"must_stop":false,"deadline":1799461632},{"shown":{"id":"a490f583ee3cf393","state":"succeeded","exit_status":0,"detail":"","node_id":"node-10.0.0.1","due_at":null,"version":2,"began_at":1799457721,"ended_at":1799457722},"ticket":"dce53bb1-69a2bac0 2","version":["70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e",1799457720],"must_stop":false,"deadline":1799461637},{"shown":{"id":"3c9b8949c68d14f9","state":"succeeded","exit_status":0,"detail":"","node_id":"node-10.0.0.1","due_at":null,"version":null,"began_at":1799457725,"ended_at":1799457726},"ticket":"dce53bb1-69a2bac0 3","version":null,"must_stop":false,"deadline":1799461641},{"shown":{"id":"758c29dade963f03","state":"succeeded","exit_status":0,"detail":"","node_id":"node-10.0.0.2","due_at":null,"version":4,"began_at":1799457787,"ended_at":1799457788},"ticket":"e8a2e364-548125f7 1","version":["70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e",1799457786],"must_stop":false,"deadline":1799461703}],"in_use":["70cc6af71379e55f78a423f84534415f389ab18e89d6b2d6c0d773df5cc1765e",1799457786],"problem":null}');
INSERT INTO settings VALUES('backup_recovery_files','{"AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg=":"22JUm3jFE/uu36RtIvQFaXvfFmMcnbwuF5ubrbG6Hzc=","eTph6WSxlZEhfXsZL/j1RMbMw9w+IpsGNLPPJmKnbA4=":"BgXptoAd6srCVcNHu8PPjIVw2kh4e80EAqbXezajqAk=","sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=":"bHJXpfA7BajbVnUbfE9evEadHoeXBxFKA2qPvmei2WQ="}');
INSERT INTO settings VALUES('backup_times','{"ipfs-cluster":1799457808,"registry":1799457808,"rqlite":1799457808,"shop_10.0.0.2":1799457808}');
CREATE TABLE invite_tokens (
        token TEXT PRIMARY KEY,
        created_by TEXT NOT NULL,
        expires_at INTEGER NOT NULL,
        used_at INTEGER,
        used_by_ip TEXT,
        reserved_by TEXT,
        reserved_until INTEGER
    );
INSERT INTO invite_tokens VALUES('c87311a3a62c2e4e9dc04144fdcd75cd679dc4228233645038108792983c21d0','',1799543952,1799457552,'10.77.1.102','AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg= V70EQT8R 92a0a722278d1b90d1e096a94f3e48d3fab57fed571aba4bb445483c4d60a91f 2d3f1faed9b1d31b7627c00ec9d24185095c76fc9b6123d95937dec2c74fd213',1799457732);
INSERT INTO invite_tokens VALUES('711beff4998de1ef615e4a2cbdf650d4f6a112f11e084c98ea1ca9d7191322d7','',1799543954,1799457554,'10.77.1.103','eTph6WSxlZEhfXsZL/j1RMbMw9w+IpsGNLPPJmKnbA4= 5NJHSDKX 333d605837da24991be5434f571567fd964dcd3eeecf797b0a2616a4ec9521b8 d5ff1a8b856fa7574187b6fb6e75d0e4d95b0adf10f39a54973360f790db4678',1799457734);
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
INSERT INTO wireguard_peers VALUES('node-10.0.0.1','10.0.0.1','sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=','10.77.1.101',51820,'7e639a7769f8f1f2f6f5e34cecb03f62da78efa3d8406e554a5b3b3de43f379fe92b356e0b5020dbafae6b83f58cae67bab000ec3ba9cd8f31cd29519e9118b3bcf53cd6452b8e03b2b01bceced80f1a40e2bd53d962e6f903456f66',1799457552,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-10.0.0.2','10.0.0.2','AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg=','10.77.1.102',51820,'a815f63fbfcefcf8ff514e56b891d9102fb01f283fc5784909b69ead710af23896b1feb431c4cc53a6d617ca7c01c366626480e27f43732b232f1f625c224dce7f8ae67f4dfd1f264f760b5d2e7eac96ad5ff39f0a4533f8fa17dfd3',1799457552,1,'agent','enrolled','',NULL,NULL,0,NULL);
INSERT INTO wireguard_peers VALUES('node-10.0.0.3','10.0.0.3','eTph6WSxlZEhfXsZL/j1RMbMw9w+IpsGNLPPJmKnbA4=','10.77.1.103',51820,'f8b2c6c316b9e95f9106a283e5c22ad45765f0e37557c5d874825c6d56a311b9d7aabb6861b320c7e5ec5e7cb3a54a3dda9d83d7f6f10396363790f3ea49603e682a31a396ab4ef8f888c5fbabce939f711ba31a5b99e1847a121d49',1799457555,1,'agent','enrolled','',NULL,NULL,0,NULL);
CREATE TABLE enrollment_failures (
        id INTEGER PRIMARY KEY,
        node_id TEXT NOT NULL,
        wg_ip TEXT NOT NULL,
        public_ip TEXT NOT NULL,
        failed_at INTEGER NOT NULL,
        reason TEXT NOT NULL
    );
CREATE TABLE peers_revision (row INTEGER PRIMARY KEY CHECK (row = 1), revision INTEGER NOT NULL);
INSERT INTO peers_revision VALUES(1,1799457556);
CREATE TABLE custody_seen (node_id TEXT PRIMARY KEY, seen_at INTEGER NOT NULL, custody TEXT NOT NULL);
INSERT INTO custody_seen VALUES('node-10.0.0.1',1799457552,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO custody_seen VALUES('node-10.0.0.2',1799457553,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
INSERT INTO custody_seen VALUES('node-10.0.0.3',1799457556,'{"keeper":"wallet","generation":0,"begun":0,"k":0,"n":0,"holders":[],"state":"settled","why":null,"next_try_seconds":null,"stale":0}');
CREATE TABLE operators (wg_ip TEXT PRIMARY KEY);
INSERT INTO operators VALUES('10.0.0.254');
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
INSERT INTO gateway_turn VALUES(1,'10.0.0.1',141);
CREATE TABLE admissions (public_key TEXT PRIMARY KEY, signature TEXT NOT NULL);
INSERT INTO admissions VALUES('sTmqQYDUJ3+4MSCn/6SDLsDux5Hp/tmv6A63SVVOc0w=','2f8ec4bbebe7eae1872747591acb39929931b76222a253f660450d794ad98a427c3bbd6deb2d01832b11b79ff5751ee4d506ebdab5aa69b9ba58ea7dd61aaea01c');
INSERT INTO admissions VALUES('AgWfK1qx43sSeg0Yt7YwUSGoSTEyiYTTN5nPSQPfYmg=','4a77a5dee78513d2380242b872f63e0b45c433f3c934df5248c185af7d4250dc42a85e94b3ea6835edcd9ef3c5bfd0081f73c4c1dd28bac020d92c9dbad125d21c');
INSERT INTO admissions VALUES('eTph6WSxlZEhfXsZL/j1RMbMw9w+IpsGNLPPJmKnbA4=','8853743e7fe135573574497f9c5a0ad1e70ca1361a716e5f52138793a8bda2ed1307aaf3911f2de13132eab002cc792d420bb347edde957a58cc68cf3b3f9d181b');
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
INSERT INTO audit VALUES(1,0,'2027-01-09T01:19:12Z','first','10.77.1.1','/v1/node/adopt node_id="node-10.0.0.1" wg_ip="10.0.0.1"','857219a85002b11708f23f9e1435a4a2b85b55886f879063ce562e5de3edb73c');
INSERT INTO audit VALUES(2,1,'2027-01-09T01:19:12Z','','','200 OK','dfab2ee34c2dc396c2deb9f16c7711a2c83aa35436282bc27db7bc917b4d59da');
INSERT INTO audit VALUES(3,0,'2027-01-09T01:19:12Z','first','10.77.1.1','/v1/cluster/certificate','5cdef88f474b025158f3ceb55eb77e745bc59fa498b63dee959fce8360b0fcd5');
INSERT INTO audit VALUES(4,3,'2027-01-09T01:19:12Z','','','200 OK','0b7477d826a175c5e4ce6538ad6f97b0251ada536c3f82d6d02891b2653a2c7f');
INSERT INTO audit VALUES(5,0,'2027-01-09T01:19:12Z','first','10.77.1.1','/v1/node/recovery/copies','44d6a53847dfa1c0f6422b46b42cfdf8c8d5cc910e6015c28549c5f9dbd271d3');
INSERT INTO audit VALUES(6,5,'2027-01-09T01:19:12Z','','','200 OK','e9fab436b6788ea6ac1774746c2fad931f85a38511cefaa413e06e9713ebbe15');
INSERT INTO audit VALUES(7,0,'2027-01-09T01:19:12Z','first','10.77.1.1','/v1/cluster/name name="local-72d1d18d"','d67b0e759a66969099c107801c736db6094f8aaaad7174b9d06b539ef060dc5f');
INSERT INTO audit VALUES(8,7,'2027-01-09T01:19:12Z','','','200 OK','da8b51242ed5b5b34b1aca650e8a54d0b77755bf9ccbd511b257034619ce0638');
INSERT INTO audit VALUES(9,0,'2027-01-09T01:19:12Z','first','10.77.1.1','/v1/node/invite expiry_seconds=86400','58ee7a9dab1440bdb8ada9ca3016476ae5517542f14aeaf6f5729fb2077280a3');
INSERT INTO audit VALUES(10,9,'2027-01-09T01:19:12Z','','','200 OK','41e93629c32248d414b1d6cfdf74317158be7bc039918ddde6c3b115c6cff5bf');
INSERT INTO audit VALUES(11,0,'2027-01-09T01:19:12Z','invite c87311a3a62c','10.77.1.1','/v1/node/enroll node_ip="10.77.1.102"','b4f4a7972ec5d3e14cab746dacce424d570b5bb53080ff201db6a6a9c6a12346');
INSERT INTO audit VALUES(12,11,'2027-01-09T01:19:12Z','','','200 OK','f9b5f6863918e5e19d210ef66c793b9fb13ad40dc7a2c6b2e53c64219eef0fa2');
INSERT INTO audit VALUES(13,0,'2027-01-09T01:19:14Z','first','10.77.1.1','/v1/node/recovery/copies','4ddb6b70699660887c0d3721fedc4cc402222bdfbef8c0830133f3a8d2142185');
INSERT INTO audit VALUES(14,13,'2027-01-09T01:19:14Z','','','200 OK','4dc4e6b4b58278a9ffcba3e6dd17521395dd60d7e5be8aa1ef3ea34b16aa033c');
INSERT INTO audit VALUES(15,0,'2027-01-09T01:19:14Z','first','10.77.1.1','/v1/node/invite expiry_seconds=86400','bc715f728e3f1ac00b096141f69875838d6ce49185aa0ece85cefa5b30702eba');
INSERT INTO audit VALUES(16,15,'2027-01-09T01:19:14Z','','','200 OK','d6f6f76896c90b85efc060e27c928d23b8e0dbbea6ed30bea6f173d0787d406b');
INSERT INTO audit VALUES(17,0,'2027-01-09T01:19:14Z','invite 711beff4998d','10.77.1.1','/v1/node/enroll node_ip="10.77.1.103"','0036a5fdec8f22bf97e80679b6b00706693762f3fad6fcbad97be155bcf63cdc');
INSERT INTO audit VALUES(18,17,'2027-01-09T01:19:14Z','','','200 OK','20e733b2c1920b86ac72c059bcd78386b4f0c470c424925c353332c9ee45ad49');
INSERT INTO audit VALUES(19,0,'2027-01-09T01:19:18Z','first','10.77.1.1','/v1/node/recovery/copies','735a8cb7de9ba8b5c0781405a5f723ea02e1620625c8bf68a95eb79c3679d184');
INSERT INTO audit VALUES(20,19,'2027-01-09T01:19:18Z','','','200 OK','792559ce4ddc1d68bf56f8573bf968fd19e2e100ea7838dc9cfcdf6409881db4');
INSERT INTO audit VALUES(21,0,'2027-01-09T01:21:24Z','first','10.77.1.1','/v1/cluster/statements/secrets','dfe0e3ff4506b648aed1cbbac13283a0f238bca6a37f5f0be56352cf0835ab3b');
INSERT INTO audit VALUES(22,21,'2027-01-09T01:21:24Z','','','200 OK','e7da67277bfdc6394638e1b02c1ad5a09aa3dff830046359638de29f5cb8624d');
INSERT INTO audit VALUES(23,0,'2027-01-09T01:21:24Z','first','10.77.1.1','/v1/cluster/statements/secrets','7bd58558416c7780b4e4b3d52965261aef2a2834d6b0d8920d1d8965698b672c');
INSERT INTO audit VALUES(24,23,'2027-01-09T01:21:24Z','','','200 OK','5880499b2c7560e296b4ec0fd96748e21b195693eabe4dca4c52092882f2b6ec');
INSERT INTO audit VALUES(25,0,'2027-01-09T01:21:53Z','first','10.77.1.1','/v1/cluster/statements/secrets','c78f6e0de5e2bae54ac5e84ced926d7c0b189b3ba229f43fe3070d025bb8c63d');
INSERT INTO audit VALUES(26,25,'2027-01-09T01:21:53Z','','','200 OK','9acad62bb96c9fe71d84aaef9ecaa76c5c8b3965f58729a0bbe88cfe17495b5f');
INSERT INTO audit VALUES(27,0,'2027-01-09T01:21:53Z','first','10.77.1.1','/v1/cluster/statement kind="settings" sequence=1','b591f89d5dc6bb807966cb7cbdb925231f40289e6a5042e238652f764f6cd59f');
INSERT INTO audit VALUES(28,27,'2027-01-09T01:21:54Z','','','200 OK','4c515c28118beb3b32c35026eb16b83e23bb6d3efa595f2959dae6df68e4d2fe');
INSERT INTO audit VALUES(29,0,'2027-01-09T01:21:54Z','first','10.77.1.1','/v1/cluster/statements/secrets','15713f86bba21d33d0766bf54adf8cb891fd821569d9039a2f55296e3bc6fe16');
INSERT INTO audit VALUES(30,29,'2027-01-09T01:21:54Z','','','200 OK','2ee09c129711bf4be6ba61586c7c48c3442b36d2f2a240170cdd3f18da1aba0f');
INSERT INTO audit VALUES(31,0,'2027-01-09T01:21:54Z','first','10.77.1.1','/v1/cluster/statements/secrets','5fa0099ac9fb71e02ae0c2ef196cedfd0958633f1fd36b0f7124071182db20e9');
INSERT INTO audit VALUES(32,31,'2027-01-09T01:21:54Z','','','200 OK','c08dc36f3cbb8c4a0dc7e5b36597b493bacacd7657a41f0843ea9fa31fcfd8ee');
INSERT INTO audit VALUES(33,0,'2027-01-09T01:21:55Z','first','10.77.1.1','/v1/cluster/statement kind="settings" sequence=2','76aa20a436833784ea2bd25ecf3564d6de3623cd95bc687c7b513fd6d78108af');
INSERT INTO audit VALUES(34,33,'2027-01-09T01:21:55Z','','','200 OK','7b29be903659ad79b11632c38d17fc0baa137da05ab6a01ea088de4f2460709d');
INSERT INTO audit VALUES(35,0,'2027-01-09T01:22:00Z','first','10.77.1.1','/v1/cluster/statements/secrets','b3fb1f30b11286ecc0040915ff882b1ad0c7196adb376a7e1cd156e5f67580cf');
INSERT INTO audit VALUES(36,35,'2027-01-09T01:22:00Z','','','200 OK','af1b22adeb2dc53b02a47ff221e830f61d7fa2fe8e687196c57e98539bfb7f08');
INSERT INTO audit VALUES(37,0,'2027-01-09T01:22:00Z','first','10.77.1.1','/v1/cluster/statements/secrets','a91f45f738a2d9d7e4d0e5c54f6969b15a71f1b4e340c8faff9c8656d2ef56d3');
INSERT INTO audit VALUES(38,37,'2027-01-09T01:22:00Z','','','200 OK','578651d79bca213c1aeafb1863a1b3495fc9489ed7901c492e557cb587d4dda4');
INSERT INTO audit VALUES(39,0,'2027-01-09T01:22:01Z','first','10.77.1.1','/v1/cluster/statement kind="settings" sequence=3','ec823196feee58be813c1a8e4b07153dcab59f08c62e82e4423c6a2dbb265b1f');
INSERT INTO audit VALUES(40,39,'2027-01-09T01:22:01Z','','','200 OK','3a459e114bf3544c2cae6274e532118ad5078e63c17cab949bf0830e9292340e');
INSERT INTO audit VALUES(41,0,'2027-01-09T01:22:05Z','first','10.77.1.1','/v1/service/task/run node_id=null service="shop" task="migrate" id="3c9b8949c68d14f9"','4f719fd484c28c44de33f06af3cb9c27ce6e54cbccb0efb2101724aacc87d0e1');
INSERT INTO audit VALUES(42,41,'2027-01-09T01:22:05Z','','','200 OK','fff85c64ae5d84cb09a7bfac88f326b75919fd1a3b87cafaaa43f9869e58d401');
INSERT INTO audit VALUES(43,0,'2027-01-09T01:22:50Z','first','10.77.1.1','/v1/cluster/statements/secrets','49ea62815892be2def5f42fec396d28233fbddcd6eef7f85f07e96c0cd71f3bf');
INSERT INTO audit VALUES(44,43,'2027-01-09T01:22:50Z','','','200 OK','1c0c497c82b08edec0d0fa2829890228c924dbe68edfa8f50d0a990324b78ae1');
INSERT INTO audit VALUES(45,0,'2027-01-09T01:22:51Z','first','10.77.1.1','/v1/service/move service="shop"','b06889de43f0a0b5cf6f9168cbe598c714d43af230aadd2c6a4b955605b53808');
INSERT INTO audit VALUES(46,45,'2027-01-09T01:22:51Z','','','200 OK','983b3df393eaa5f8f6355ba8ab8fb9c0cbd4740773088b21043a1d6baa2eb72b');
INSERT INTO audit VALUES(47,0,'2027-01-09T01:22:51Z','first','10.77.1.1','/v1/service/move service="shop"','cf4face845f266c66cc63505a2745ad4a757c36c8d0e3c5d2343c68d2c0f6a2b');
INSERT INTO audit VALUES(48,47,'2027-01-09T01:22:51Z','','','200 OK','16cafb40fa8017e773795c780a3d9f00d4c05490f1b2327bda2b911b0cf206f1');
INSERT INTO audit VALUES(49,0,'2027-01-09T01:22:51Z','first','10.77.1.1','/v1/cluster/statements/secrets','cd8bf571e448c641621f9e6dd7cb395d2c6d5079b1267505a5de1110b290490e');
INSERT INTO audit VALUES(50,49,'2027-01-09T01:22:51Z','','','200 OK','74338b88410989e3cb2ce09cf5fd33398191eeebe3cadeeba017d2f64bea0f87');
INSERT INTO audit VALUES(51,0,'2027-01-09T01:22:51Z','first','10.77.1.1','/v1/cluster/statement kind="settings" sequence=4','512869b9106011e0191fd214f8726476b8a63a87106af3365904640e8dc7267d');
INSERT INTO audit VALUES(52,51,'2027-01-09T01:22:52Z','','','200 OK','133db1e1d413df616595962ae9d5d864e5e6a480d132854fd779dcf4d22cc366');
INSERT INTO audit VALUES(53,0,'2027-01-09T01:22:52Z','first','10.77.1.1','/v1/service/move service="shop"','1dca90aa5836705cfa909bba981a27df62c111b8875f5ef2e00260120c7f3fb6');
INSERT INTO audit VALUES(54,53,'2027-01-09T01:22:52Z','','','200 OK','43ca61819ba0d064dc11e4f82dacd5a7a91d787614fd211064bd3cbc869fa4dd');
INSERT INTO audit VALUES(55,0,'2027-01-09T01:22:54Z','first','10.77.1.1','/v1/cluster/statement kind="settings" sequence=5','f67afc412744f19d43b5fc0ae6fab9008b55c77ee532ba7646b3b8532259425c');
INSERT INTO audit VALUES(56,55,'2027-01-09T01:22:54Z','','','200 OK','f7f3b902189d72e6afbf039021fac38bdb74a9ef88cc407dc86304488f28aa39');
INSERT INTO audit VALUES(57,0,'2027-01-09T01:23:01Z','first','10.77.1.1','/v1/cluster/public-certificate name="shop.test"','7c887337d7bb2d12e3ecf14939888f80064f93f4a446c1b4e570f507c9db92ee');
INSERT INTO audit VALUES(58,57,'2027-01-09T01:23:01Z','','','200 OK','f375c46b75f665d857ea5cb633e1343d016dbd73c4584e9e626b78029fc9e47f');
INSERT INTO audit VALUES(59,0,'2027-01-09T01:23:01Z','first','10.77.1.1','/v1/cluster/statements/secrets','bf28cdb069b5ddf8ea4aad3d58a74f19f92ee12cdc82535465fb8a5e8bec6991');
INSERT INTO audit VALUES(60,59,'2027-01-09T01:23:01Z','','','200 OK','3ba1a26eaf8e9417e376ee5d3deac550ef6e65085e22072ae20fbe8dc2b4bec1');
INSERT INTO audit VALUES(61,0,'2027-01-09T01:23:01Z','first','10.77.1.1','/v1/cluster/statement kind="settings" sequence=6','82d7989a81cb8c9aee07810bb8fbec97f0d0d8ac37433332670643506fb24c8c');
INSERT INTO audit VALUES(62,61,'2027-01-09T01:23:02Z','','','200 OK','923e7556bb957ed830ab287436739a6ce438577682b4a96b523de28cb981e933');
INSERT INTO audit VALUES(63,0,'2027-01-09T01:23:05Z','first','10.77.1.1','/v1/cluster/statement kind="backup-key" sequence=1','22c7678c6a76a73860dd22279318e63d7296a56f073d4fe917e3abb669a7f4cc');
INSERT INTO audit VALUES(64,63,'2027-01-09T01:23:05Z','','','200 OK','e131f945435ab78ef87c32b9b855090ca1fbe70fe6473e11d8ca7c72a5403f02');
INSERT INTO audit VALUES(65,0,'2027-01-09T01:23:05Z','first','10.77.1.1','/v1/cluster/statements/secrets','ac372b52264fbd4516580e64f68a5711c0bf9f8e8046383fbcce2e10318014b8');
INSERT INTO audit VALUES(66,65,'2027-01-09T01:23:06Z','','','200 OK','4a56bb36215d353ee40b7349c63182a695055e88322abd4ab3430cd103a47fb1');
INSERT INTO audit VALUES(67,0,'2027-01-09T01:23:06Z','first','10.77.1.1','/v1/cluster/statement kind="settings" sequence=7','777e69c4c1c3fb6ff2021436d528abb82f65719e9ea4fde92feb07280b37c08e');
INSERT INTO audit VALUES(68,67,'2027-01-09T01:23:06Z','','','200 OK','5ae4648e78db2eb597027a00756de36e27fb0b6941757754a4a15e2dc67a71c7');
INSERT INTO audit VALUES(69,0,'2027-01-09T01:23:06Z','deployer ci of shop','10.77.1.1','/v1/cluster/statement kind="settings" sequence=8','de9d3af00e7bd585f29baf9e7a6c929ca3dbecdc137e7d4a3c2338eb37bb3948');
INSERT INTO audit VALUES(70,69,'2027-01-09T01:23:07Z','','','200 OK','83a37b7032c1758213f8febfeb91a866bad40603940d971e7c707a0b37121f44');
INSERT INTO audit VALUES(71,0,'2027-01-09T01:23:28Z','first','10.77.1.1','/v1/backup/create','2b53397ee46fbe3094ae9d6f1c574501eaf7f22f24ecd8de05997b61086e7441');
INSERT INTO audit VALUES(72,71,'2027-01-09T01:23:28Z','','','200 OK','7052fc111131aa300374aac65187ecf08ba671b899fc60e61e8fcb4a9e3722ff');
CREATE TABLE write_receipts (
        number INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, outcome TEXT NOT NULL);
INSERT INTO write_receipts VALUES(1,'6b7798159b773b620e395bf3d2504157','0 1 0 ');
INSERT INTO write_receipts VALUES(2,'b9688bfa4a482b5da8423b864d3deb0f','0 0 1 1 ');
INSERT INTO write_receipts VALUES(3,'b4e03bffa84f0dfcc450bb58551cd6f9','0 1 1 1 1 1 ');
INSERT INTO write_receipts VALUES(4,'86435a001043833a464fa3a0e9880ef4','0 1 0 ');
INSERT INTO write_receipts VALUES(5,'2d8c2be21f1e808a543c6ac231bde27e','0 1 0 ');
INSERT INTO write_receipts VALUES(6,'2287100926a658a0adbb57fb110a790a','0 1 ');
INSERT INTO write_receipts VALUES(7,'2d03197fe6e6c7b235ba47dfe0c170fc','0 1 ');
INSERT INTO write_receipts VALUES(8,'ec3ac85e4e56d5e3bcbcfd64bccabad4','0 1 ');
INSERT INTO write_receipts VALUES(9,'679e89bb8980ba6a1a41b84da1f52b80','0 1 0 ');
INSERT INTO write_receipts VALUES(10,'1125e59f615ba3dfecc5bc53fb6da75f','0 1 ');
INSERT INTO write_receipts VALUES(11,'ead591fd2a9a4e43fa7dca6f1ff19643','0 1 0 ');
INSERT INTO write_receipts VALUES(12,'2c184b9bfb9281011145d2b896486da0','0 1 ');
INSERT INTO write_receipts VALUES(13,'7f82f0379cc350a4be2ca8604a6363b5','0 1 0 ');
INSERT INTO write_receipts VALUES(14,'e8faaa965cd6a2f1d8a549fe7d4834d1','0 1 0 ');
INSERT INTO write_receipts VALUES(15,'3930b158211a6d03fc22afbc2d5f1201','0 1 ');
INSERT INTO write_receipts VALUES(16,'92fd6e9c789f23d0c20de7b22a82e968','0 1 0 ');
INSERT INTO write_receipts VALUES(17,'c6525491a5d806bb2e48ba543427b9fb','0 1 0 ');
INSERT INTO write_receipts VALUES(18,'fd0894f2141a67646edcb0bc70a2325c','0 1 ');
INSERT INTO write_receipts VALUES(19,'5b7cbaf843c3979788b6d5efa2709dce','["723b4432eec356aa904be42cadcd0e6baeb9c26616b8e6bdc942b1ff24350fb7",1799457552]');
INSERT INTO write_receipts VALUES(20,'b4f710bf680c35e03de804faba8075b3 0','0 0 ');
INSERT INTO write_receipts VALUES(21,'cad174a7334363b1da63f0ab5925c395 0','0 1 ');
INSERT INTO write_receipts VALUES(22,'50ed2ff8faa5e50c5af6fc40632a6e67','0 1 0 ');
INSERT INTO write_receipts VALUES(23,'2f74079d089c46ee47dcb88780888081','0 1 0 ');
INSERT INTO write_receipts VALUES(24,'a3368cafdf917a60dd83a110f68d72a8','0 1 ');
INSERT INTO write_receipts VALUES(25,'9ceb5d2fa707c8f477c19db2fde6e3ed','0 1 ');
INSERT INTO write_receipts VALUES(26,'4741d0c3c88a079469f3d6c273e7fd0a','0 1 1 0 0 ');
INSERT INTO write_receipts VALUES(27,'3aba2b6dae39339cbd84925cec76ec0f','0 1 0 ');
INSERT INTO write_receipts VALUES(28,'b96fa1616839c2e5b0cb2dd1e31a40b5','0 1 ');
INSERT INTO write_receipts VALUES(29,'e29ad5de647b25db258c8f03f7796bdf','0 1 ');
INSERT INTO write_receipts VALUES(30,'9a55fa32970710ea0e65e4528f288df5','0 1 ');
INSERT INTO write_receipts VALUES(31,'ccf179f598f26c02e97a2fbac81b72fc','0 1 ');
INSERT INTO write_receipts VALUES(32,'8784111c4572ed911bafb99637403ef6','0 1 ');
INSERT INTO write_receipts VALUES(33,'686267dc206d2c93c0741dbbb35234e7','0 1 ');
INSERT INTO write_receipts VALUES(34,'92ff4b81a617430440edf8e6549649cc','0 1 ');
INSERT INTO write_receipts VALUES(35,'4e55d4b2b31410462847b58d8c11bc69','0 1 ');
INSERT INTO write_receipts VALUES(36,'2dfc63db95d7e18caf40e6e8b541fca4','0 1 ');
INSERT INTO write_receipts VALUES(37,'8c33bb9b17fa57837c626ce1174b1e7f','0 1 0 0 0 ');
INSERT INTO write_receipts VALUES(38,'450d45c724505fffc0a6353578881121','0 1 ');
INSERT INTO write_receipts VALUES(39,'1562276beeace520df227e480216f61c','0 1 ');
INSERT INTO write_receipts VALUES(40,'e804310cba965c9e962487de72d6306b','0 1 ');
INSERT INTO write_receipts VALUES(41,'9f6f6a9e9a51e1dbb84900a23ef2ba77','0 1 0 ');
INSERT INTO write_receipts VALUES(42,'4f8a45734c0692b06559974d3b31d901','0 1 ');
INSERT INTO write_receipts VALUES(43,'c1bd9ae81b802940352044f66b11837d','0 1 0 ');
INSERT INTO write_receipts VALUES(44,'ffe6be6f662135449f2c81f72c115bd1','0 1 0 ');
INSERT INTO write_receipts VALUES(45,'cdb56aef2325b96f2d8e112f3d726a45','0 1 ');
INSERT INTO write_receipts VALUES(46,'e9587a02e11666d930ba5f4d1237234a','["073d29e165e6df974d35342bc0abfa243e258745cc02990c6f83d3646810e365",1799457554]');
INSERT INTO write_receipts VALUES(47,'ee622365ab5dc00609bbfed5909fbac5 0','0 0 ');
INSERT INTO write_receipts VALUES(48,'d33d30808b17fb6030cfaabfb13e0e21 0','0 1 ');
INSERT INTO write_receipts VALUES(49,'b56d4899b1fb60ee57d307612d437c7e','0 1 0 ');
INSERT INTO write_receipts VALUES(50,'b103307eb4d979fa11e0fe5bb7c4b1a7','0 1 0 ');
INSERT INTO write_receipts VALUES(51,'cf0539011dd8c861de81758769f1877e','0 1 ');
INSERT INTO write_receipts VALUES(52,'206855485fa6909b80501d7e8b5689a7','0 1 ');
INSERT INTO write_receipts VALUES(53,'48ceabefbb3e1a7d47062bc484d27721','0 1 1 0 0 ');
INSERT INTO write_receipts VALUES(54,'d051263081a195bc8dc4ae1444ce59f7','0 1 ');
INSERT INTO write_receipts VALUES(55,'7eb861b0b51a332c19f80a82275eb9ce','0 1 0 ');
INSERT INTO write_receipts VALUES(56,'a1a74ed0afe37d9e46eac7466e63f406','0 1 ');
INSERT INTO write_receipts VALUES(57,'fe72840f5e11bda35ab8b185348e8c82','0 1 ');
INSERT INTO write_receipts VALUES(58,'7f22724146b2ea9048812666069fa462','0 1 ');
INSERT INTO write_receipts VALUES(59,'35d36c375037a3574d0e1d01c7ac9a25','0 1 ');
INSERT INTO write_receipts VALUES(60,'b97d5352edf276ac0bcd44354e532347','0 1 ');
INSERT INTO write_receipts VALUES(61,'eb80670bf70151e66d3347eb940b66cd','0 1 ');
INSERT INTO write_receipts VALUES(62,'1f1fbc3a7356e69e4914d199fc564a8c','0 1 ');
INSERT INTO write_receipts VALUES(63,'b66248672fbf9bd8279b827e92f389e1','0 1 ');
INSERT INTO write_receipts VALUES(64,'1766b4d0efd5fe53dbf6ddc4c3d73315','0 1 0 0 0 ');
INSERT INTO write_receipts VALUES(65,'daef4e21e112a3582443e9cba5741d7f','0 1 ');
INSERT INTO write_receipts VALUES(66,'f456eb7d5b62ec5e28d89d45a05faf90','0 1 ');
INSERT INTO write_receipts VALUES(67,'21b3909c2056bd195f5eefb89dcf9974','0 1 ');
INSERT INTO write_receipts VALUES(68,'49d7b9c765fc9594e5a69ed5632234da','0 1 0 ');
INSERT INTO write_receipts VALUES(69,'f2cf5713642619db8820b7f988989783','0 1 ');
INSERT INTO write_receipts VALUES(70,'77daae5e7e24abfef19e614545253dec','0 1 0 ');
INSERT INTO write_receipts VALUES(71,'f25f9327001f530611bfbdf6f2754bcd','0 1 ');
INSERT INTO write_receipts VALUES(72,'ca52bfaee82f7a8d4f6f19113167d151','0 1 ');
INSERT INTO write_receipts VALUES(73,'3ef5ff7a9d79b8882950b3d4127d957e','0 1 ');
INSERT INTO write_receipts VALUES(74,'8534e059db7652fc30be0e712314948f','0 1 ');
INSERT INTO write_receipts VALUES(75,'84c2adadccdf1c87d55a1168ca91a9e4','0 1 0 ');
INSERT INTO write_receipts VALUES(76,'ebbbf04e8c18dc88caccbac160106cfa','0 1 0 ');
INSERT INTO write_receipts VALUES(77,'69497e8511a96da873c36564ad822520','0 1 0 ');
INSERT INTO write_receipts VALUES(78,'fabd1836614b8348b3881585418453bb','0 1 0 ');
INSERT INTO write_receipts VALUES(79,'954dcf181a6ab6fefe24e21137188575','0 1 0 ');
INSERT INTO write_receipts VALUES(80,'d0e0679891da1982f0622df18d8dd8fb','0 1 0 ');
INSERT INTO write_receipts VALUES(81,'38e166c006b9bfe9fced410ddab46160','0 1 0 ');
INSERT INTO write_receipts VALUES(82,'45188d7414e9eda1a559c9f891255008','0 1 ');
INSERT INTO write_receipts VALUES(83,'5235db72887e68866a162a29cc3ab844','0 1 ');
INSERT INTO write_receipts VALUES(84,'e4f6a8f3b3d1db9e2a5270f0e44e3483','0 1 0 ');
INSERT INTO write_receipts VALUES(85,'a5955584203e0619517b6e5e6567f3e7','0 1 0 ');
INSERT INTO write_receipts VALUES(86,'7f31ac6782c68b8416e19f0986df83a6','0 1 0 ');
INSERT INTO write_receipts VALUES(87,'52d8bd68319ff70a86684242eab0dd5e','0 1 0 ');
INSERT INTO write_receipts VALUES(88,'0f3ee09a055b18dee30c4bc6a3541f6e','0 1 0 ');
INSERT INTO write_receipts VALUES(89,'05fcac590a3cd09d0d3000b9766a36ba','0 1 0 ');
INSERT INTO write_receipts VALUES(90,'cc5e89163d7b7d3be407e94d50f66447','0 1 ');
INSERT INTO write_receipts VALUES(91,'92631cbec65328b7511f079dc585181d','0 1 ');
INSERT INTO write_receipts VALUES(92,'db93c85d06ef03c9f299d48f9f1cd83a','0 1 0 ');
INSERT INTO write_receipts VALUES(93,'3d04989de28e62b75f42185a8caf689e','0 1 ');
INSERT INTO write_receipts VALUES(94,'236f03b5158708311aa9ab03b7b0a87b','0 1 ');
INSERT INTO write_receipts VALUES(95,'77246f6ed3f9875a44271aed1724a15c','0 1 ');
INSERT INTO write_receipts VALUES(96,'9d453845b2c6e61e308eda78c50762f4','0 1 ');
INSERT INTO write_receipts VALUES(97,'2f34a55318d91fb541db676d032cdad6','0 1 0 ');
INSERT INTO write_receipts VALUES(98,'9f92e6431ad0bde4382ca3046ac80313','0 1 0 ');
INSERT INTO write_receipts VALUES(99,'c76aeb7d3d5748e1a7f29bc718e104f4','0 1 0 ');
INSERT INTO write_receipts VALUES(100,'6e80c3aca6702271177bb52e147d128f','0 1 0 ');
INSERT INTO write_receipts VALUES(101,'a92a59743afdf63e184f7be6719b8712','0 1 0 ');
INSERT INTO write_receipts VALUES(102,'87c87add3ce23f35ae016c2d38258f54','0 1 ');
INSERT INTO write_receipts VALUES(103,'edfa31eaed6279a947535d3f6c176d40','0 1 ');
INSERT INTO write_receipts VALUES(104,'c7a54bfe1357eca9a5302383cfef17b8','0 1 ');
INSERT INTO write_receipts VALUES(105,'6f02939c27c50e19c5c2a96f70190ef3','0 1 0 ');
INSERT INTO write_receipts VALUES(106,'db867a81debe22ca057be75fc06b8039','0 1 ');
INSERT INTO write_receipts VALUES(107,'cad8bf831d8bb761d3c338a99c7b5f7f','0 1 ');
INSERT INTO write_receipts VALUES(108,'1fa293465b98d4347fa5267b19d7d7a1','0 1 ');
INSERT INTO write_receipts VALUES(109,'fa5a29f547de837fa41687c1cad08449','0 1 ');
INSERT INTO write_receipts VALUES(110,'5e431e636128a81400942d7a99d7761e','0 1 0 ');
INSERT INTO write_receipts VALUES(111,'f2747d326d21fa629d53880fe7b2fa2e','0 1 ');
INSERT INTO write_receipts VALUES(112,'a82e1af40711545a88f27a56651dc85f','0 1 0 ');
INSERT INTO write_receipts VALUES(113,'8a45ca399fcee701040937f6c740f782','0 1 ');
INSERT INTO write_receipts VALUES(114,'d5c8ec44e348e2cfa33e4bcf59316bee','0 1 ');
INSERT INTO write_receipts VALUES(115,'412e3c81beb69aaffd9c4df5907ef985','0 1 0 ');
INSERT INTO write_receipts VALUES(116,'b402b1234d5685afc2d237d9ea7609d1','0 1 0 ');
INSERT INTO write_receipts VALUES(117,'0600a8d00b987463e81583b85a27edec','0 1 0 ');
INSERT INTO write_receipts VALUES(118,'40f613400de5b667b0c1da5feb516302','0 1 0 ');
INSERT INTO write_receipts VALUES(119,'d9b3f9a1c22347edf138fcbc33af054b','0 1 0 ');
INSERT INTO write_receipts VALUES(120,'ef4102c7129fe2933c033ea076cb8501','0 1 0 ');
INSERT INTO write_receipts VALUES(121,'f74eacd691199a1be093b92418762fa7','0 1 0 ');
INSERT INTO write_receipts VALUES(122,'78239b59f4989272dde513902e844f6b','0 1 0 ');
INSERT INTO write_receipts VALUES(123,'ce5772c1def63843919a7c9020ac86bf','0 1 0 ');
INSERT INTO write_receipts VALUES(124,'9272968df7b8e056414aa369b31ae353','0 1 ');
INSERT INTO write_receipts VALUES(125,'d074b4f31bf3f63c3d3de32344d34cc1','0 1 ');
INSERT INTO write_receipts VALUES(126,'3124035c5b8b86dba33baf09e1806bae','0 1 0 ');
INSERT INTO write_receipts VALUES(127,'34d3574de7a0d541c4c5db4caa8145df','0 1 0 ');
INSERT INTO write_receipts VALUES(128,'7e7c368ee936213b7397d33de65efcc1','0 1 0 ');
INSERT INTO write_receipts VALUES(129,'799f940d216f713cd9a73592b261830a','0 1 0 ');
INSERT INTO write_receipts VALUES(130,'b4f3b80280396c2267496f3dd15e91dd','0 1 ');
INSERT INTO write_receipts VALUES(131,'77b48784bad01fead5af1c7538ffe7e4','0 1 ');
INSERT INTO write_receipts VALUES(132,'efd9e6c7fcfdecf79c64c9a0c9419eed','0 1 0 ');
INSERT INTO write_receipts VALUES(133,'b1f23d4f7d454112e04a612a2a7b1949','0 1 ');
INSERT INTO write_receipts VALUES(134,'d78ad75b3a2ec695ed3b245bf725da7f','0 1 ');
INSERT INTO write_receipts VALUES(135,'4d9b1270f6a59bc1d7442152931ff9f7','0 1 0 ');
INSERT INTO write_receipts VALUES(136,'8a1672b155f65fc64a692f2f0a579dfd','0 1 ');
INSERT INTO write_receipts VALUES(137,'60fc40c38e9f1775d6ffd7a677727b93','0 1 0 ');
INSERT INTO write_receipts VALUES(138,'acc1eefcf80d72a47b77c993bb31d5e7','0 1 0 ');
INSERT INTO write_receipts VALUES(139,'64855c9f04118c2dab7606c03c15fe54','0 1 0 ');
INSERT INTO write_receipts VALUES(140,'3d0d963f4dd0e64e7c7a7aa08f5b5d80','0 1 0 ');
INSERT INTO write_receipts VALUES(141,'2a5301b2642bf83f4d1fa190941fc338','0 1 ');
INSERT INTO write_receipts VALUES(142,'9bf1341425288fda9e9f96d3559381d6','0 1 ');
INSERT INTO write_receipts VALUES(143,'6fdba65abd0ba98c44cc0b9b1851fd8f','0 1 0 ');
INSERT INTO write_receipts VALUES(144,'cb71eda2808afa1007fe47817cafc2ad','0 1 ');
INSERT INTO write_receipts VALUES(145,'49c1100ac35934c7fd6d647b0bda880a','0 1 ');
INSERT INTO write_receipts VALUES(146,'2638bc274dcf11c539c9c8d60160f6b0','0 1 ');
INSERT INTO write_receipts VALUES(147,'0e8b390fa3adadbba022299f4b0dd18e','0 1 0 ');
INSERT INTO write_receipts VALUES(148,'056cbdbc8950eaab550e72d4bb46865b','0 1 ');
INSERT INTO write_receipts VALUES(149,'0bdf18053072cdb390d75761f3e08b0b','0 1 0 ');
INSERT INTO write_receipts VALUES(150,'64855aa01cbce15f2d39baad9c6a8f10','0 1 0 ');
INSERT INTO write_receipts VALUES(151,'144976586b34995df9ba3a2423f7d976','0 1 0 ');
INSERT INTO write_receipts VALUES(152,'8f62d06df8da947b6b591f501f1fb04d','0 1 0 ');
INSERT INTO write_receipts VALUES(153,'89e70b2fd2cc0aa3fd443091de0181e4','0 1 ');
INSERT INTO write_receipts VALUES(154,'435ee03688149d2edf26ff51d873125c','0 1 ');
INSERT INTO write_receipts VALUES(155,'5f7b9f4ed8961ac709876615070a64ff','0 1 0 ');
INSERT INTO write_receipts VALUES(156,'0219de8ee57ff661223ec93052e172de','0 1 0 ');
INSERT INTO write_receipts VALUES(157,'4dbe9dff35346d0c5236568553c7f2c7','0 1 ');
INSERT INTO write_receipts VALUES(158,'17cc1c1561568bf79b65abb636776bec','0 1 ');
INSERT INTO write_receipts VALUES(159,'9a4b79f24a6e80898679e219284519bb','0 1 0 ');
INSERT INTO write_receipts VALUES(160,'409782903f2e9a34c78d638d0df3c838','0 1 ');
INSERT INTO write_receipts VALUES(161,'7ea13cc159cbaf1d45346cdc82389ddd','0 1 ');
INSERT INTO write_receipts VALUES(162,'64e3f475e6b02d614e10932710b8053a','0 1 ');
INSERT INTO write_receipts VALUES(163,'54246d9a032ab58f7ba61a4140cc85db','0 1 ');
INSERT INTO write_receipts VALUES(164,'5931d34d55c4a578db9a04c3617298e6','0 1 ');
INSERT INTO write_receipts VALUES(165,'104aef8482d866e743674df1c5b5c40c','0 1 0 ');
INSERT INTO write_receipts VALUES(166,'497ac8328b3f4623cc672f8ccb7f9def','0 1 0 ');
INSERT INTO write_receipts VALUES(167,'c91a2980500e29a578d2f189e2948042','0 1 ');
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

//! Three machines and the owner's wallet, and nothing else: the first begins the cluster and is its gateway, the others join through
//! it. The first dies, and the cluster is led through those that are left. The gateway that the images name is never asked.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use orama_wallet::SecretKey;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::node;
use qemu_tests::operator::OperatorError;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::{OTHER, OWNER, OwnedCluster};
use qemu_tests::scenario::PROVISION_LIMIT;
use qemu_tests::segment::HOST_NAME;
use serde_json::Value;

const MACHINES: u8 = 3;

/// Has the cluster's gateway take in a machine, as whoever has the API key can: URL, certificate, key, machine.
const ADOPT: &str = r#"
import ssl, sys, urllib.error, urllib.request
url, certificate, key, machine = sys.argv[1:]
context = ssl.create_default_context(cafile=certificate)
context.check_hostname = False
headers = {"Authorization": "Bearer " + open(key).read().strip(), "Content-Type": "application/json"}
request = urllib.request.Request(url + "/v1/node/adopt", machine.encode(), headers)
try:
    print(urllib.request.urlopen(request, context=context, timeout=60).read().decode())
except urllib.error.HTTPError as error:
    print(error.code, error.read().decode())
"#;

struct Cluster {
    owned: OwnedCluster,
}

#[test]
fn three_machines_and_a_wallet_are_a_cluster() {
    let mut cluster = Cluster::prepare();
    cluster.owned.fleet.start_enrolling(0..MACHINES.into()).or_fail();
    cluster.owned.told("three machines wait to be enrolled");
    cluster.begins();
    cluster.an_alarm_leaves_the_sandbox();
    for machine in 1..MACHINES.into() {
        cluster.joins(machine);
    }
    cluster.every_gateway_leads();
    cluster.orders_are_on_record();
    cluster.the_wallet_alone_leads();
    cluster.a_stranger_stays_out();
    cluster.quorum_is_guarded_and_can_be_restored();
    cluster.the_first_dies();
    let stays = cluster.all_but_one_leave();
    cluster.half_is_lost(stays);
}

impl Cluster {
    fn prepare() -> Self {
        let artifacts = Artifacts::from_environment().or_fail();
        let owned = OwnedCluster::prepare(&artifacts, "own-gateway", Image::Small, MACHINES).or_fail();
        Self { owned }
    }

    fn begins(&mut self) {
        self.owned.begins().or_fail();
        self.owned.told("the first is a cluster with a gateway of its own");
    }

    /// By a name, which the gateway has to look up.
    fn an_alarm_leaves_the_sandbox(&self) {
        let hook = self.owned.fleet.network().run(|| TcpListener::bind("0.0.0.0:8099")).or_fail();
        let heard = std::thread::spawn(move || {
            let (mut stream, mut request) = (hook.accept().or_fail().0, vec![0; 4]);
            stream.read_exact(&mut request).or_fail();
            stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").or_fail();
            stream.read_to_end(&mut request).or_fail();
            String::from_utf8(request).or_fail()
        });
        let file = self.owned.fleet.folder().join("hook").display().to_string();
        std::fs::write(&file, format!("http://{HOST_NAME}:8099/")).or_fail();
        for order in [&["add", "hook", "--url-file", &file][..], &["test"], &["remove", "hook", "--yes"]] {
            self.owned.orama::<Value>(&[&["alarms"], order].concat()).or_fail();
        }
        assert!(heard.join().expect("a request").contains("this is a test"));
        // Nobody takes mail there, and the gateway lives to say so.
        std::fs::write(&file, format!("smtp://{HOST_NAME}:8099?from=a@example.com&to=b@example.com"))
            .or_fail();
        self.owned
            .orama::<Value>(&["alarms", "add", "mail", "--form", "mail", "--url-file", &file])
            .or_fail();
        let refused = self.owned.orama::<Value>(&["alarms", "test"]).expect_err("no mail server");
        assert!(refused.message().contains("did not take it"), "{refused}");
        self.owned.orama::<Value>(&["alarms", "remove", "mail", "--yes"]).or_fail();
    }

    fn joins(&self, machine: usize) {
        let node_id = self.owned.joins(machine).or_fail();
        self.owned.told(&format!("{node_id} has joined"));
    }

    fn every_gateway_leads(&mut self) {
        for machine in 0..MACHINES.into() {
            self.owned.lead_through([machine]);
            let report = self.owned.wait_healthy(MACHINES.into());
            assert!(report.alarms.is_empty(), "{report:?}");
        }
        self.owned.told("every node's gateway leads all three");
    }

    /// Through a gateway that passes connections on.
    fn orders_are_on_record(&mut self) {
        self.owned.lead_through([if self.holds_the_lease("node-10.0.0.3") { 1 } else { 2 }]);
        let file = self.owned.fleet.folder().join("backup").display().to_string();
        self.owned.with_wallet(&["cluster", "backup", "--output", &file]).or_fail();
        let refused =
            self.owned.with_wallet(&["cluster", "restore", &file, "--yes"]).expect_err("it is in use");
        assert!(refused.message().contains("this registry knows nodes"), "{refused}");
        let log = self.owned.orama::<Value>(&["audit", "log", "--lines", "2"]).or_fail();
        assert!(log.to_string().contains(" through 10.0.0."), "{log}");
        let owner = SecretKey::from_bytes(&OWNER).or_fail().public_key().address().to_string();
        self.owned.orama::<Value>(&["audit", "verify", "--owner", &owner]).or_fail();
        // What only a browser brings about, in the sandbox.
        let address = format!("{}:443", self.owned.fleet.public_address(0));
        let mut browser = self.owned.fleet.network().command("openssl");
        let shown =
            browser.args(["s_client", "-sigalgs", "ECDSA+SHA256", "-connect", &address]).output().or_fail();
        assert!(shown.status.success(), "{shown:?}");
        self.owned.told("the nodes vouch for the audit log, and the wallet opens a backup");
    }

    /// The files that the first enrollment wrote are lost. Any node tells who its owner is, and lets in nobody else.
    fn the_wallet_alone_leads(&mut self) {
        let access = std::mem::take(&mut self.owned.access);
        self.owned.orama::<Value>(&["env", "remove", "default"]).or_fail();
        assert!(self.owned.report().is_err(), "there is no way to the cluster");
        let url = format!("https://{}", self.owned.fleet.public_address(1));
        let session = self.owned.with_wallet(&["login", "--gateway", &url]).or_fail();
        let known = session["gateway"].as_str().unwrap_or_default();
        assert_eq!(known.split(',').count(), usize::from(MACHINES), "{session}");
        assert_eq!(self.owned.report().or_fail().nodes.len(), usize::from(MACHINES));
        self.invite().or_fail();
        self.another_wallet_reads(&url);
        self.owned.orama::<Value>(&["logout"]).or_fail();
        assert!(self.owned.report().is_err(), "signed out");
        self.owned.access = access;
        self.owned.told("the owner's wallet alone leads the cluster");
    }

    fn another_wallet_reads(&self, url: &str) {
        let [owner, other] = [OWNER, OTHER]
            .map(|key| SecretKey::from_bytes(&key).or_fail().public_key().address().to_string());
        let login =
            |owner: &str| self.owned.with_wallet_of("other", &["login", "--gateway", url, "--owner", owner]);
        let refused = login(&owner).expect_err("nobody appointed it");
        assert!(refused.message().contains("is not an operator"), "{refused}");
        self.owned.with_wallet(&["operator", "wallet", "add", &other, "--role", "read"]).or_fail();
        let refused = login(&other).expect_err("another owner is expected");
        assert!(refused.message().contains("this gateway belongs to"), "{refused}");
        login(&owner).or_fail();
        let refused = self.invite().expect_err("it may read");
        assert!(refused.message().contains("403"), "{refused}");
    }

    /// Who has the operator's key, and even the owner's public one, brings a machine of his own.
    fn a_stranger_stays_out(&self) {
        let owner = SecretKey::from_bytes(&OWNER).or_fail().public_key();
        let machine = serde_json::json!({
            "node_id": "node-10.0.0.77", "wg_ip": "10.0.0.77", "network": "10.0.0.0/24", "endpoint": "203.0.113.77:51820",
            "public_key": "TU1NTU1NTU1NTU1NTU1NTU1NTU1NTU1NTU1NTU1NTU0=", "agent_token": "ab".repeat(32),
            "owner_public_key": owner.to_string(), "operator_address": "10.0.0.200", "force": true,
        });
        let mut python = self.owned.fleet.network().command("python3");
        python
            .args(["-c", ADOPT])
            .args(self.owned.access.iter().map(|(_, value)| value))
            .arg(machine.to_string());
        let answer = String::from_utf8(python.output().or_fail().stdout).or_fail();
        assert!(answer.starts_with("503") && answer.contains("did not admit"), "{answer}");
        assert_eq!(self.owned.report().or_fail().nodes.len(), usize::from(MACHINES));
        self.owned.told("a machine that the owner's wallet did not admit stays out");
    }

    fn quorum_is_guarded_and_can_be_restored(&mut self) {
        let (second, third) = ("node-10.0.0.2", "node-10.0.0.3");
        let command = |owned: &OwnedCluster, words: &[&str]| {
            owned.orama::<Value>(&[&["node", "command", "--service"], words].concat())
        };
        self.owned.lead_through([0]);
        self.owned.wait_healthy(MACHINES.into());
        command(&self.owned, &["registry", "stop", second]).or_fail();
        let refused = command(&self.owned, &["registry", "stop", third]).expect_err("one of three is down");
        assert!(refused.message().contains("registry would lose quorum"), "{refused}");
        command(&self.owned, &["registry", "stop", third, "--force"]).or_fail();
        self.owned.wait_report("a degraded report", |report| report.degraded.is_some());

        // A gateway that starts without quorum, and without a registry of its own.
        let pid = |owned: &OwnedCluster| owned.status(third).map(|status| status.services["gateway"].pid);
        let before = pid(&self.owned).or_fail();
        command(&self.owned, &["gateway", "restart", third, "--force"]).or_fail();
        self.owned.lead_through([2]);
        self.owned.wait("the restarted gateway", || match pid(&self.owned) {
            Ok(now) if now != before => Ok(()),
            other => Err(other),
        });
        self.owned.orama::<Value>(&["monitor", "report"]).expect_err("it is never healthy");
        self.owned.orama::<Value>(&["node", "logs", second, "--service", "registry"]).or_fail();
        for node in [second, third] {
            command(&self.owned, &["registry", "start", node]).or_fail();
        }
        self.owned.wait_healthy(MACHINES.into());
        self.owned.wait("the journal in the audit log", || {
            match self.owned.orama::<Value>(&["audit", "log"]) {
                Ok(log) if log.to_string().contains("[degraded]") => Ok(()),
                other => Err(other),
            }
        });
        self.owned.told("the budget kept quorum until it was forced, and a degraded gateway restored it");
    }

    fn the_first_dies(&mut self) {
        let role = if self.holds_the_lease("node-10.0.0.1") { "leader" } else { "follower" };
        self.owned.fleet.machine(0).power_cut().or_fail();
        let died = std::time::Instant::now();
        self.owned.lead_through(0..MACHINES.into());
        let token = self.invite().or_fail();
        assert!(token["token"].is_string(), "{token}");
        self.owned
            .told(&format!("the first died as {role}, and the API was back after {:.1?}", died.elapsed()));
        let machine = self.owned.fleet.machine(0);
        machine.power_on().or_fail();
        machine.wait_for("orama: phase waiting-for-owner", PROVISION_LIMIT).or_fail();
        assert!(
            !node::is_closed(self.owned.fleet.network(), (self.owned.fleet.public_address(1), 443).into()),
            "443 is closed"
        );
    }

    /// By the owner's word, which no key of an operator replaces: the dead one first, and then the one whose gateway leads the other.
    /// What all have in common goes on with the last.
    fn all_but_one_leave(&mut self) -> (&'static str, usize) {
        let (leads, stays) = match self.holds_the_lease("node-10.0.0.3") {
            true => (("node-10.0.0.3", 2), ("node-10.0.0.2", 1)),
            false => (("node-10.0.0.2", 1), ("node-10.0.0.3", 2)),
        };
        self.owned.told(&format!("{} leads", leads.0));
        self.owned.lead_through([stays.1]);
        let order = |node: &'static str| ["node", "leave", node, "--force", "--yes"];
        let refused = self.owned.orama::<Value>(&order("node-10.0.0.1")).expect_err("nobody's wallet");
        assert!(refused.message().contains("no wallet"), "{refused}");
        for (node, left) in [("node-10.0.0.1", 2), (leads.0, 1)] {
            self.owned.with_wallet(&order(node)).or_fail();
            self.owned.wait_healthy(left);
            self.invite().or_fail();
            self.owned.told(&format!("{node} has left"));
        }
        self.owned.fleet.machine(leads.1).wait_for("orama: registration code", PROVISION_LIMIT).or_fail();
        stays
    }

    fn holds_the_lease(&self, node: &str) -> bool {
        let order = ["node", "logs", node, "--service", "gateway", "--lines", "1000", "--grep", "holds the"];
        let logs = self.owned.orama::<Value>(&order).or_fail();
        let log = logs["gateway"].as_str().unwrap_or_default();
        log.lines()
            .last()
            .expect("a gateway that knows the leader")
            .contains("this gateway holds the leader lease")
    }

    /// One of two, and with it the majority of everything that they have in common.
    fn half_is_lost(&mut self, (stays, machine): (&str, usize)) {
        let other = 3 - machine;
        self.joins(other);
        let report = self.owned.wait_healthy(2);
        let lost = report.nodes.iter().find(|node| node.node_id != stays).expect("the other one");
        self.owned.fleet.machine(other).power_cut().or_fail();
        let file = self.owned.file_of(stays).expect("a file of the node that is left");
        let file = file.display().to_string();
        let order = ["node", "leave", &lost.node_id, "--force", "--yes", "--at", &file];
        self.owned.with_wallet(&order).or_fail();
        self.owned.wait_healthy(1);
        self.invite().or_fail();
        self.owned.told("half of the cluster is lost, and the other half begins anew with all it had");
    }

    fn invite(&self) -> Result<Value, OperatorError> {
        self.owned.orama(&["node", "invite"])
    }
}

//! The model's rules, through its HTTP API and its files, on hosts that run no programs.

use orama_sim_kernel::Link;

use super::*;

const DATA: &str = "/data";

struct Nodes {
    sim: Sim,
    raft: Raft,
    hosts: Vec<Host>,
    keys: [Key; 4],
}

fn ip(node: usize) -> String {
    format!("192.0.2.{}", node + 1)
}

/// Node 0 leads, 1 and 2 vote, 3 does not. The table `t` has one row.
fn check(test: impl AsyncFnOnce(&mut Nodes) + 'static) {
    let sim = Sim::new(1).unwrap();
    sim.clone().run(async move {
        let hosts = Vec::from_iter((0..4).map(|it| sim.add_host(format!("m{it}"), ip(it).parse().unwrap())));
        let mut nodes = Nodes { raft: Raft::new(&sim, &Trace::new(&sim)), sim, hosts, keys: [0; 4] };
        let names = String::from_iter((0..4).map(|node| format!("{} registry.orama.internal\n", ip(node))));
        for node in 0..4 {
            nodes.hosts[node].power_on();
            nodes.hosts[node].write(HOSTS, names.as_bytes());
            nodes.file(node, "node.crt", "first");
            nodes.file(node, "auth.json", r#"[{"username":"a","password":"b","perms":["all"]}]"#);
            nodes.start(node, node > 0);
        }
        nodes.wait().await;
        let created = nodes.ask(3, "POST /db/execute", r#"["CREATE TABLE t (v UNIQUE)"]"#).await;
        assert!(!created.contains("error"), "{created}");
        assert!(nodes.insert(0, 1).await.contains(r#""rows_affected":1"#));
        nodes.wait().await;
        test(&mut nodes).await;
    });
}

impl Nodes {
    fn file(&self, node: usize, name: &str, text: &str) {
        self.hosts[node].write(&format!("{DATA}/{name}"), text.as_bytes());
    }

    fn start(&mut self, node: usize, joins: bool) {
        self.stop(node);
        let joins = if joins { r#"-disco-config {"name":"registry.orama.internal"}"# } else { "" };
        let (ip, suffrage) = (ip(node), if node == 3 { "-raft-non-voter" } else { "" });
        let args = format!(
            "-node-id n{node} -http-addr {ip}:4011 -raft-addr {ip}:4012 -auth {DATA}/auth.json -join-as a \
             -node-cert {DATA}/node.crt -node-verify-server-name registry.orama.internal {joins} {suffrage} {DATA}/db"
        );
        let options = Options::parse(&Vec::from_iter(args.split_whitespace().map(String::from))).unwrap();
        self.keys[node] = self.raft.start(&self.hosts[node], options);
    }

    fn stop(&self, node: usize) {
        self.raft.state.borrow_mut().stop(self.keys[node], false);
    }

    fn set_links(&self, node: usize, up: bool) {
        for other in (0..4).filter(|other| *other != node) {
            self.sim.set_link(&self.hosts[node], &self.hosts[other], Link { up, ..Link::GOOD });
        }
    }

    async fn wait(&self) {
        self.sim.sleep(Duration::from_secs(15)).await;
    }

    async fn ask(&self, node: usize, line: &str, body: &str) -> String {
        let request = format!("{line} HTTP/1.1\r\nAuthorization: Basic YTpi\r\n\r\n{body}");
        String::from_utf8(self.raft.http(self.keys[node], request.as_bytes()).await).unwrap()
    }

    async fn insert(&self, node: usize, value: u8) -> String {
        self.ask(node, "POST /db/execute?transaction", &format!(r#"[["INSERT INTO t VALUES (?)", {value}]]"#))
            .await
    }

    fn rows(&self) -> usize {
        self.raft.query(REGISTRY, "SELECT v FROM t").unwrap().len()
    }

    fn group(&self) -> Group {
        self.raft.groups(REGISTRY).remove(0)
    }

    fn is_ready(&self, node: usize) -> bool {
        self.raft.is_ready(&self.hosts[node], REGISTRY)
    }
}

#[test]
fn followers_redirect_transactions_roll_back_and_strangers_are_refused() {
    check(async |nodes| {
        assert_eq!((nodes.group().voters.len(), nodes.group().members.len()), (3, 4));
        let redirect = nodes.ask(1, "POST /db/query?level=strong&redirect", "[]").await;
        assert!(
            redirect.contains("301") && redirect.contains("http://192.0.2.1:4011/db/query"),
            "{redirect}"
        );
        let twice = r#"["INSERT INTO t VALUES (2)", "INSERT INTO t VALUES (1)"]"#;
        let refused = nodes.ask(0, "POST /db/execute?transaction", twice).await;
        assert!(refused.contains("UNIQUE constraint failed: t.v") && nodes.rows() == 1, "{refused}");
        assert!(
            nodes.raft.http(nodes.keys[0], b"GET /nodes HTTP/1.1\r\n\r\n").await.starts_with(b"HTTP/1.1 401")
        );
        let now = nodes.hosts[0].wall_clock().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
        let time = nodes.ask(0, "POST /db/query", r#"["SELECT unixepoch()"]"#).await;
        assert!(time.contains(&format!("[[{now}]]")), "{time}");
    });
}

#[test]
fn a_leader_that_is_cut_off_is_replaced_and_its_last_write_dropped() {
    check(async |nodes| {
        nodes.set_links(0, false);
        assert!(nodes.insert(0, 2).await.contains("leadership lost"));
        nodes.wait().await;
        assert!(!nodes.insert(1, 3).await.contains("error"));
        let count = r#"["SELECT count(*) FROM t"]"#;
        assert!(nodes.ask(0, "POST /db/query?level=none", count).await.contains("[[1]]"));
        assert!(nodes.ask(0, "POST /db/query?level=none&freshness=5s", count).await.contains("stale read"));
        nodes.set_links(0, true);
        nodes.wait().await;
        assert!(
            nodes.ask(0, "POST /db/query?level=none", r#"["SELECT v FROM t"]"#).await.contains("[[1],[3]]")
        );
        assert!(nodes.raft.overwrites().is_empty());
    });
}

#[test]
fn a_write_may_commit_after_an_error_or_without_a_reply() {
    check(async |nodes| {
        nodes.raft.lose_replies(REGISTRY, 1);
        assert_eq!((nodes.insert(0, 2).await, nodes.rows()), (String::new(), 2));
        [1, 2].into_iter().for_each(|node| nodes.stop(node));
        assert!(nodes.insert(0, 3).await.contains("leadership lost") && !nodes.group().has_quorum());
        nodes.start(1, true);
        nodes.wait().await;
        assert_eq!(nodes.rows(), 3);
        nodes.raft.set_outage(REGISTRY, true);
        nodes.wait().await;
        assert!(nodes.insert(1, 4).await.contains("leader not found"));
    });
}

#[test]
fn a_replica_is_out_once_removed_or_with_another_certificate_or_a_full_disk() {
    check(async |nodes| {
        nodes.file(3, "node.crt", "second");
        nodes.start(3, true);
        assert!(nodes.ask(1, "DELETE /remove", r#"{"id":"n0"}"#).await.contains("200"));
        nodes.wait().await;
        assert_eq!([0, 1, 2, 3].map(|node| nodes.is_ready(node)), [false, true, true, false]);
        nodes.hosts[2].set_full(Some(DATA));
        nodes.insert(1, 2).await;
        assert!(nodes.insert(1, 3).await.contains("disk is full"));
        nodes.sim.sleep(Duration::from_secs(31)).await;
        assert!(!nodes.group().has_quorum());
    });
}

#[test]
fn a_recovery_continues_from_the_log_of_its_source() {
    check(async |nodes| {
        nodes.stop(3);
        nodes.insert(0, 2).await;
        let peers = r#"[{"id":"n2","address":"192.0.2.3:4012"},{"id":"n3","address":"192.0.2.4:4012"}]"#;
        nodes.file(2, "replica.json", r#"{"id":"e","epoch":1}"#);
        nodes.file(3, "replica.json", &format!(r#"{{"id":"e","epoch":1,"peers":{peers}}}"#));
        for node in [2, 3] {
            nodes.file(node, "node.crt", "second");
            nodes.start(node, true);
        }
        nodes.wait().await;
        assert_eq!((nodes.group().leader.as_deref(), nodes.rows()), (Some("n3"), 1));
        assert!(nodes.is_ready(2) && nodes.hosts[2].read("/data/db/raft/aside/raft.db").is_none());
        let commits = Vec::from_iter(nodes.raft.groups(REGISTRY).iter().map(|group| group.commits));
        assert_eq!(commits, [true, true], "the former group still has a majority");
    });
}

#[test]
fn a_second_bootstrap_is_reported() {
    check(async |nodes| {
        nodes.set_links(3, false);
        nodes.hosts[3].remove("/data/db");
        nodes.start(3, false);
        nodes.wait().await;
        nodes.set_links(3, true);
        nodes.wait().await;
        assert_eq!(nodes.raft.overwrites().len(), 1);
    });
}

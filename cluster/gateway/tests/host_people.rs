//! The fleet page in Chromium, and alarms at a real mail server.

mod harness;

use std::process::Stdio;

use harness::eventually;
use harness::held::{cluster, decisions, settled_cluster};
use harness::member::{Member, split};
use harness::node::AGENT_TOKEN;
use orama_wallet::SecretKey;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;

/// Debian's, which has its packages.
const PYTHON: &str = "/usr/bin/python3";

/// Gives the node view something to show.
fn run_services(member: &Member) {
    let service = |uptime: u64, restarts: u32, reason: &str| {
        json!({ "state": "running", "healthy": true, "pid": 1, "restarts": restarts, "uptime_seconds": uptime,
            "reason": reason, "seccomp": "enforce" })
    };
    let mut rqlite = service(5400, 1, "killed by SIGKILL");
    (rqlite["seccomp"], rqlite["revision"]) = (json!("audit"), json!("0123456789ab"));
    member.reports(json!({
        "uptime_seconds": 273_600, "disk_percent": 41, "secure_boot": true, "tpm": "sealed", "clock": "synchronized",
        "agent": { "version": "1", "rss_bytes": 9 << 20, "root_processes": 1, "actor_restarts": {} },
        "services": { "gateway": service(273_500, 0, ""), "rqlite": rqlite,
            "vault-guardian": service(273_560, 0, "") },
        "os_update": { "state": "fetching", "checked_seconds_ago": 240,
            "target": { "version": "1.3.0", "sequence": 2, "sha256": "ab" } },
    }));
    let metrics =
        [("gateway", 21, 95), ("rqlite", 48, 312), ("vault-guardian", 4, 7)].map(|(name, mib, cpu)| {
            format!(
                "orama_service_memory_bytes{{service=\"{name}\"}} {}\n\
             orama_service_cpu_seconds_total{{service=\"{name}\"}} {cpu}.250\n\
             orama_service_disk_bytes{{service=\"{name}\"}} {}\n",
                mib << 20,
                cpu << 20,
            )
        });
    member.serves("/v1/agent/metrics", metrics.concat());
    let page = |text: &str| {
        json!({ "logs": { "agent": { "text": text, "earlier": 212 } }, "cursor": "" }).to_string()
    };
    let error = "ERROR rqlite was killed by SIGKILL; restarting in 1 s\n";
    let search = "/v1/agent/logs/search?lines=100&service=agent";
    member.serves(search, page(&format!("INFO <b>peer</b> joined\n{error}INFO rqlite is ready\n")));
    member.serves(&format!("{search}&grep=ERROR"), page(error));
}

#[actix_web::test]
async fn the_fleet_page_in_a_browser() {
    let (mut gateway, guardians) = settled_cluster().await;
    gateway.stop().await;
    let mut members = Vec::new();
    for (last, name) in [(2, "amsterdam"), (3, "berlin"), (5, "helsinki"), (6, "lisbon")] {
        let node_id = gateway.add_node(last, AGENT_TOKEN);
        gateway
            .registry()
            .set_name(&serde_json::from_value(json!({ "node_id": node_id, "name": name })).unwrap())
            .unwrap();
        let member = Member::start(gateway.overlay(last), gateway.config.agent.port).await;
        member.custody(split(2, &[11, 12, 13].map(|last| gateway.overlay(last))));
        members.push(member);
    }
    run_services(&members[1]);
    // As on nodes: an owner who dismisses them, and a certificate that no browser takes.
    let (owner, registry) = (SecretKey::generate().unwrap(), gateway.registry());
    let stolen = registry.nodes().unwrap().into_iter().find(|node| node.wg_ip == gateway.overlay(4)).unwrap();
    registry.adopt(&stolen, &owner.public_key().to_string(), gateway.overlay(200), None, 0).unwrap();
    registry.take_admissions(&stolen.node_id, Some(&stolen.public_key), &Default::default()).unwrap();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let certificate =
        rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().self_signed(&key).unwrap();
    std::fs::write(gateway.folder.path().join("data/gateway.crt"), certificate.pem()).unwrap();
    std::fs::write(gateway.folder.path().join("data/gateway.key"), key.serialize_pem()).unwrap();
    registry.rename_cluster("mainnet").unwrap();
    let five_minutes_ago = jiff::Timestamp::now().as_second() - 300;
    registry.set_last_seen(&[(stolen.node_id.clone(), five_minutes_ago)].into()).unwrap();
    gateway.run().await;
    eventually("the alarm", async || gateway.report().await.alarms.pop()).await;
    let (_, reader) = gateway.post("/v1/operator/key", json!({ "name": "wall", "role": "read" })).await;
    assert_eq!(gateway.post("/v1/operator/key", json!({ "name": "<i>x</i>", "role": "read" })).await.0, 400);

    let mut browser = Command::new(PYTHON);
    browser.arg("tests/page.py").args([
        &gateway.url(""),
        &gateway.admin_key,
        reader["key"].as_str().unwrap(),
        &stolen.node_id,
    ]);
    browser.args([&owner.public_key().address().to_string(), env!("CARGO_TARGET_TMPDIR")]);
    let mut browser =
        browser.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let (mut answers, mut wishes) =
        (browser.stdin.take().unwrap(), BufReader::new(browser.stdout.take().unwrap()).lines());
    while let Some(wish) = wishes.next_line().await.unwrap() {
        let wish: String = serde_json::from_str(&wish).unwrap();
        match &*wish {
            "a node turns hostile" => members[0].update("<img src=x>", json!({ "state": "idle" })),
            "the gateway stops" => gateway.stop().await,
            _to_be_signed => {}
        }
        answers.write_all(format!("{}\n", owner.sign(&wish)).as_bytes()).await.unwrap();
    }
    assert!(browser.wait().await.unwrap().success());
    let mut decided: Vec<_> =
        decisions(&guardians[0]).into_iter().map(|(_, body)| body["decision"].clone()).collect();
    decided.dedup();
    assert_eq!(decided, ["approve", "revoke"]);
    let orders = registry.audit_after(4).unwrap().into_iter().filter(|entry| entry.answers == 0);
    assert_eq!(
        orders.map(|entry| entry.who).collect::<Vec<_>>(),
        ["wall", "first", &format!("wallet {}", owner.public_key().address())]
    );
}

#[actix_web::test]
async fn an_alarm_arrives_by_mail_and_never_in_the_clear_unasked() {
    let (gateway, _guardians) = cluster().await;
    let (server, inbox) = (format!("{}:2525", gateway.overlay(99)), gateway.folder.path().join("inbox"));
    let mut smtp = Command::new(PYTHON);
    let _smtp = smtp
        .args(["-m", "aiosmtpd", "-n", "-l", &server, "-c", "aiosmtpd.handlers.Mailbox"])
        .arg(&inbox)
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    eventually("a mail server", async || std::net::TcpStream::connect(&server).ok()).await;
    let add = async |url: String| {
        gateway.post("/v1/alarms/target", json!({ "name": "m", "form": "mail", "url": url })).await
    };
    let people = "from=orama@example.com&to=ops+nodes@example.com";
    for wrong in
        [format!("smtp://me:s3cret@{server}?{people}&tls=none"), format!("smtp://me:s3cret@{server}")]
    {
        let (status, body) = add(wrong).await;
        assert!(status == 400 && !body.to_string().contains("s3cret"), "{body}");
    }
    assert_eq!(add(format!("smtp://{server}?{people}")).await.0, 200);
    let (_, tried) = gateway.post("/v1/alarms/target/test", json!({})).await;
    assert!(tried.to_string().contains("STARTTLS"), "{tried}");
    assert_eq!(add(format!("smtp://{server}?{people}&tls=none")).await.0, 200);
    let mail = eventually("the mail", async || inbox.join("new").read_dir().ok()?.next()?.ok()).await;
    let mail = std::fs::read_to_string(mail.path()).unwrap().replace("=\n", "");
    assert!(
        mail.contains("X-RcptTo: ops+nodes@example.com")
            && mail.contains("Subject: OramaOS: [cluster-")
            && mail.contains("orama node revoke node-"),
        "{mail}"
    );
}

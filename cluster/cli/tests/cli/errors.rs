//! Exit statuses and next steps after a refusal.

use orama_protocol::errors::ErrorCode;
use orama_testing::net::reserved_port;
use serde_json::Value;

use crate::support::{FakeGateway, Orama, coded};

const RESTART: [&str; 5] = ["node", "restart", "node-10.0.0.4", "--service", "web"];

#[test]
fn a_refusal_is_reported_with_the_code_and_the_exit_status_of_the_table() {
    use ErrorCode::{AgentFailed, AgentTokenRejected, NodeLocked, PermissionDenied, UnknownNode};
    for code in [UnknownNode, PermissionDenied, NodeLocked, AgentFailed, AgentTokenRejected] {
        let gateway = FakeGateway::answering(coded(code, "over the disruption budget"));
        let ran = Orama::new().at(&gateway, &["--json", "node", "refusals", "node-10.0.0.4"]);
        let failure: Value = serde_json::from_str(&ran.err).unwrap();
        assert_eq!((ran.code, &failure["code"]), (code.exit() as i32, &code.name().into()), "{ran:?}");
        // A suggested command also gets the flags that select this cluster.
        let step_end = code.next_step().rsplit("orama ").next().unwrap();
        assert!(failure["next"].as_str().unwrap().ends_with(step_end), "{ran:?}");
    }
}

#[test]
fn an_unknown_service_gets_no_hint_about_node_ids() {
    let message = "there is no service web on this node";
    let ran = Orama::new().at(&FakeGateway::answering(coded(ErrorCode::UnknownService, message)), &RESTART);
    assert!(ran.code == 5 && ran.err.contains("lists a node's services"), "{ran:?}");
    assert!(!ran.err.contains("their ids"), "{ran:?}");
    let gateway = FakeGateway::answering(coded(ErrorCode::UnknownNode, "no node node-10.0.0.4"));
    let ran = Orama::new().at(&gateway, &RESTART);
    assert!(ran.code == 5 && ran.err.contains("node list` lists the nodes and their ids"), "{ran:?}");
}

#[test]
fn a_refused_connection_is_not_blamed_on_a_firewall() {
    for (url, step) in [
        (format!("https://127.77.255.1:{}", reserved_port()), "start it with `orama dev up --detach`"),
        (format!("https://127.0.0.1:{}", reserved_port()), "nothing listens there"),
    ] {
        let ran = Orama::new().run(&["status", "--gateway", &url, "--api-key-file", "api.key"], "");
        assert!(ran.code == 3 && ran.err.contains(step) && !ran.err.contains("firewall"), "{ran:?}");
    }
}

#[test]
fn a_binary_file_is_not_taken_for_text_in_another_encoding() {
    let orama = Orama::new();
    orama.file("all.tar", &format!("{}ustar{}", "\0".repeat(257), "\0".repeat(762)));
    orama.file("zeros", "\0\0\0\0");
    for (file, said) in [("all.tar", "backup restore --file"), ("zeros", "another kind of file")] {
        let ran = orama.run(&["unpack", file, "--into", "out"], "");
        assert!(ran.code == 2 && ran.err.contains(said) && !ran.err.contains("UTF-8"), "{ran:?}");
    }
}

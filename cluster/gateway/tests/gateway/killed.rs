//! The program itself is killed in the middle of an enrollment, at each of its steps, and begins again with what is on its disk.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use crate::harness::node::AGENT_TOKEN;
use crate::harness::{FakeNode, Gateway, public_key, trusting};
use orama_gateway::registry::Node;
use orama_protocol::Redacted;
use orama_protocol::enroll::NodeMessage;
use serde_json::json;

const CODE: &str = "ABCD2345";

/// How far an enrollment comes before the power fails at the gateway.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Step {
    Waiting,
    Offered,
    Accepted,
    Registered,
    Working,
    Provisioned,
}

const STEPS: [Step; 6] =
    [Step::Waiting, Step::Offered, Step::Accepted, Step::Registered, Step::Working, Step::Provisioned];

pub fn serve(gateway: &mut Gateway) -> Child {
    let config = gateway.folder.path().join("gateway.toml");
    let mut command = Command::new(env!("CARGO_BIN_EXE_orama-gateway"));
    let mut process = command.args(["serve", "--config"]).arg(config).stderr(Stdio::piped()).spawn().unwrap();
    let log = BufReader::new(process.stderr.take().unwrap());
    let line = log.lines().map_while(Result::ok).find(|line| line.contains("serving operators"));
    let line = line.expect("a gateway that serves");
    let address = line.split("address=").nth(1).and_then(|rest| rest.split_whitespace().next());
    gateway.public = Some(address.unwrap().parse().unwrap());
    gateway.client = trusting(&gateway.folder.path().join("data/gateway.crt"));
    process
}

async fn reach(node: &mut FakeNode, step: Step) {
    if step >= Step::Offered {
        node.configured().await;
    }
    if step >= Step::Accepted {
        node.say(NodeMessage::Accepted { agent_token: Redacted::new(AGENT_TOKEN.into()) }).await;
    }
    if step >= Step::Registered {
        node.hear().await.expect("that it is registered");
    }
    if step >= Step::Working {
        node.progress("formatting the volume").await;
    }
    if step == Step::Provisioned {
        node.say(NodeMessage::Provisioned).await;
    }
}

#[actix_web::test]
async fn a_gateway_that_dies_in_the_middle_of_an_enrollment_costs_nothing() {
    let mut gateway = Gateway::start().await;
    gateway.stop().await;
    let cases = STEPS.into_iter().flat_map(|step| [(step, true), (step, false)]);
    for (key, (step, has_same_invite)) in (1..).zip(cases) {
        let mut process = serve(&mut gateway);
        let mut node = FakeNode::waiting(&gateway, CODE, key).await;
        let invite = gateway.invite().await;
        let order = json!({ "code": CODE, "token": invite, "node_ip": "203.0.113.7" });
        let asked = gateway.client.post(gateway.url("/v1/node/enroll")).send_json(&order);
        if step == Step::Waiting {
            process.kill().unwrap();
        } else {
            // The operator's request ends with the gateway, whatever it has come to.
            let killed = async {
                reach(&mut node, step).await;
                process.kill().unwrap();
            };
            let _lost = futures_util::future::join(asked, killed).await;
        }
        process.wait().unwrap();

        let mut process = serve(&mut gateway);
        let is_confirmed = |node: &Node| node.public_key == public_key(key) && node.confirmed_at.is_some();
        let (status, enrolled) = if gateway.registry().nodes().unwrap().iter().any(is_confirmed) {
            gateway.repeat_enroll(CODE, &invite, "203.0.113.7").await
        } else {
            let mut again = FakeNode::waiting(&gateway, "ZZZZ2345", key).await;
            let invite = if has_same_invite { invite } else { gateway.invite().await };
            let (response, ()) =
                tokio::join!(gateway.enroll("ZZZZ2345", &invite, "203.0.113.7"), again.accept());
            again.say(NodeMessage::Provisioned).await;
            assert_eq!(again.closed().await, "enrolled", "{step:?}");
            response
        };
        assert_eq!(status, 200, "{step:?}: {enrolled}");
        let nodes = gateway.registry().nodes().unwrap();
        let own: Vec<_> = nodes.iter().filter(|node| node.public_key == public_key(key)).collect();
        assert_eq!(own.len(), 1, "{step:?}: {own:?}");
        assert_eq!(
            (own[0].node_id.as_str(), own[0].confirmed_at.is_some()),
            (enrolled["node_id"].as_str().unwrap(), true)
        );
        let addresses: BTreeSet<_> = nodes.iter().map(|node| node.wg_ip).collect();
        assert_eq!(addresses.len(), nodes.len(), "{step:?}: an address has two nodes");
        assert!(gateway.mesh.peers().iter().any(|peer| peer.public_key == public_key(key)), "{step:?}");
        process.kill().unwrap();
        process.wait().unwrap();
    }
}

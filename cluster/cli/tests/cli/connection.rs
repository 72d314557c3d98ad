//! Finding the gateway, authenticating, TLS, and answers that no gateway should give.

use orama_testing::net::reserved_port;

use crate::support::{API_KEY, Answer, FakeGateway, Orama, accept_with, error, ok};
use crate::tls::{Authority, REPORT, SELF_HOSTED};

const ASK: [&str; 2] = ["monitor", "report"];

#[test]
fn flags_win_over_the_profile_and_the_profile_over_variables() {
    let (by_flag, by_profile, by_variable) = (
        FakeGateway::answering(ok(REPORT)),
        FakeGateway::answering(ok(REPORT)),
        FakeGateway::answering(ok(REPORT)),
    );
    let orama =
        Orama::new().variable("ORAMA_GATEWAY", by_variable.url()).variable("ORAMA_API_KEY_FILE", "api.key");
    orama.file(
        ".config/orama/config.toml",
        &format!("[env.devnet]\ngateway = {:?}\napi_key_file = \"~/dev.key\"\n", by_profile.url()),
    );
    orama.file("dev.key", "key-of-devnet");

    assert_eq!(orama.run(&ASK, "").code, 0);
    assert_eq!(orama.run(&["monitor", "report", "--env", "devnet"], "").code, 0);
    assert_eq!(orama.run(&["monitor", "report", "--env", "devnet", "--gateway", &by_flag.url()], "").code, 0);
    assert_eq!(by_variable.only_request().authorization, format!("Bearer {API_KEY}"));
    assert_eq!(by_profile.only_request().authorization, "Bearer key-of-devnet");
    assert_eq!(by_flag.only_request().line, "GET /v1/fleet/report");
}

#[test]
fn what_is_missing_is_named() {
    let orama = Orama::new();
    let check = |arguments: &[&str], code: i32, expected: &str| {
        let ran = orama.run(arguments, "");
        assert_eq!(ran.code, code, "{arguments:?}: {ran:?}");
        assert!(ran.err.contains(expected) && ran.out.is_empty(), "{arguments:?}: {ran:?}");
    };
    check(&ASK, 2, "no gateway is given");
    check(&["monitor", "report", "--gateway", "https://127.0.0.1:1"], 4, "no API key is given");
    check(&["monitor", "report", "--env", "x"], 2, "config.toml");
    orama.file(".config/orama/config.toml", "[env.devnet]\ngateway = \"https://127.0.0.1:1\"\n[env.test]\n");
    check(&["monitor", "report", "--env", "x"], 5, "choose one of: devnet, test");
    orama.file(".config/orama/config.toml", "[env.devnet]\napi_key = \"secret\"\n");
    check(&["monitor", "report", "--env", "devnet"], 2, "unknown field `api_key`");
    let base = ["monitor", "report", "--gateway", "https://127.0.0.1:1", "--api-key-file"];
    check(&[&base[..], &["none.key"]].concat(), 2, "cannot read the API key file none.key");
    orama.file("two.key", "one\ntwo\n");
    check(&[&base[..], &["two.key"]].concat(), 2, "does not hold one line");
    orama.file("long.key", &"x".repeat(5000));
    check(&[&base[..], &["long.key"]].concat(), 2, "limit of 4096 bytes");
    orama.file("ca.pem", "no certificate");
    check(&[&base[..], &["api.key", "--ca", "ca.pem"]].concat(), 2, "the CA file has no certificate in it");
    check(&["monitor"], 2, "Usage");
    check(&["node", "status"], 2, "--node-id");
    check(&["node", "status", "--node-id", "a/../b"], 2, "a node id has");
    check(&["node", "command", "restart", "--node-id", "node-10.0.0.4"], 2, "--service");
    check(&["node", "logs", "--node-id", "a", "--lines", "1001"], 2, "1..=1000");
}

#[test]
fn with_json_a_wrong_command_line_is_an_object_too() {
    for (arguments, says) in [
        (&["node", "logs", "n", "--lines", "0", "--json"][..], "invalid value '0'"),
        (&["--json", "node", "enroll"], "--node-ip <HOST[:PORT]>"),
        (&["--json", "monitor"], "not complete"),
    ] {
        let ran = Orama::new().run(arguments, "");
        let failure: serde_json::Value = serde_json::from_str(&ran.err).unwrap_or_else(|_| panic!("{ran:?}"));
        assert!(ran.code == 2 && failure["error"].as_str().unwrap().contains(says), "{ran:?}");
    }
    assert_eq!(Orama::new().run(&["--json", "--help"], "").code, 0);
}

#[test]
fn a_bearer_token_never_leaves_this_machine_in_the_clear() {
    let orama = Orama::new();
    for (url, expected) in [
        ("http://192.0.2.1:80", "use https"),
        ("http://127.0.0.1.example.com", "use https"),
        ("ftp://127.0.0.1", "the scheme must be https"),
        ("https://user:password@127.0.0.1", "must not contain credentials"),
        ("https://127.0.0.1/?a=b", "must not contain a query"),
        ("", "not a URL"),
    ] {
        let ran = orama.run(&["monitor", "report", "--api-key-file", "api.key", "--gateway", url], "");
        assert_eq!(ran.code, 2, "{url}: {ran:?}");
        assert!(ran.err.contains(expected), "{url}: {ran:?}");
        assert!(!ran.err.contains("password@"));
    }
}

#[test]
fn each_kind_of_refusal_has_its_exit_code() {
    for (answer, code, expected) in [
        (error(401, "unknown API key"), 4, "unknown API key"),
        (error(403, "not yours"), 4, "not yours"),
        (error(404, "no such node"), 5, "no such node"),
        (error(502, "agent unreachable"), 3, "agent unreachable"),
        (error(500, "database is locked"), 1, "database is locked"),
        (error(502, "no route"), 3, "docs/runbooks/node-unreachable.md"),
        (error(404, "no such path"), 5, "may be too old"),
        (error(409, "it is taken"), 1, "correct what the message names"),
        (error(429, "slow down"), 1, "wait a minute"),
        (Answer::Json(500, "<html>".into()), 1, "answered 500: no reason given"),
        (ok("not json"), 1, "is not understood"),
        (ok("{}"), 1, "is not understood"),
        (
            Answer::Raw(
                b"HTTP/1.1 302 Found\r\nlocation: http://127.0.0.1:1/\r\ncontent-length: 0\r\n\r\n".to_vec(),
            ),
            1,
            "redirect",
        ),
        (Answer::Raw(b"SSH-2.0-OpenSSH\r\n".to_vec()), 3, "cannot reach"),
        (Answer::Raw(Vec::new()), 3, "cannot reach"),
        (error(500, "\u{1b}]0;owned\u{7}text"), 1, "answered 500: ]0;owned text"),
    ] {
        let gateway = FakeGateway::answering(answer);
        let ran = Orama::new().at(&gateway, &ASK);
        assert_eq!(ran.code, code, "{expected}: {ran:?}");
        assert!(ran.err.contains(expected) && ran.err.contains("next: "), "{expected}: {ran:?}");
        assert!(ran.out.is_empty() && !ran.err.contains('\u{1b}'), "{ran:?}");
        assert!(!ran.err.contains(API_KEY), "{ran:?}");
    }
}

#[test]
fn an_answer_beyond_the_limit_is_refused() {
    let huge = format!("{{\"at\":\"{}\",\"nodes\":[]}}", "x".repeat(1 << 20));
    let ran = Orama::new().at(&FakeGateway::answering(ok(&huge)), &ASK);
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.err.contains("answered with more than 1048576 bytes"), "{ran:?}");
    // Without a length, too.
    let endless = [b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n".to_vec(), vec![b' '; 3 << 20]].concat();
    let ran = Orama::new().at(&FakeGateway::answering(Answer::Raw(endless)), &ASK);
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.err.contains("answered with more than 1048576 bytes"), "{ran:?}");
}

#[test]
fn nobody_there_is_exit_code_3_and_json_says_so() {
    let url = format!("http://127.0.0.1:{}", reserved_port());
    let ran = Orama::new()
        .run(&["--json", "monitor", "report", "--gateway", &url, "--api-key-file", "api.key"], "");
    assert_eq!(ran.code, 3, "{ran:?}");
    let failure: serde_json::Value = serde_json::from_str(&ran.err).unwrap();
    assert_eq!(failure["exit_code"], 3);
    assert!(failure["error"].as_str().unwrap().contains("cannot reach"), "{failure}");
    assert!(failure["next"].as_str().is_some());
}

#[test]
fn tls_is_taken_from_the_given_ca_only() {
    let (right, wrong) = (Authority::new(), Authority::new());
    let orama = Orama::new();
    orama.file("right.pem", &right.pem());
    orama.file("wrong.pem", &wrong.pem());
    let (url, requests) = right.gateway("127.0.0.1");
    let base = ["monitor", "report", "--api-key-file", "api.key", "--gateway", &url];

    let ran = orama.run(&[&base[..], &["--ca", "right.pem"]].concat(), "");
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(requests.lock().unwrap().len(), 1);

    let bare =
        ["--api-key-file", "api.key", "--ca", "right.pem", "--gateway", url.trim_start_matches("https://")];
    assert_eq!(orama.run(&[&ASK[..], &bare].concat(), "").code, 0, "the scheme defaults to https");

    for arguments in [[&base[..], &["--ca", "wrong.pem"]].concat(), base.to_vec()] {
        let ran = orama.run(&arguments, "");
        assert_eq!(ran.code, 3, "{ran:?}");
        assert!(ran.err.contains("is not trusted") && ran.err.contains("--ca FILE"), "{ran:?}");
    }
    let (url, other_name) = right.gateway("gateway.example.com");
    let ran = orama
        .run(&["monitor", "report", "--api-key-file", "api.key", "--gateway", &url, "--ca", "right.pem"], "");
    assert_eq!(ran.code, 3, "{ran:?}");
    assert!(ran.err.contains("is not trusted"), "{ran:?}");
    assert_eq!(
        requests.lock().unwrap().len() + other_name.lock().unwrap().len(),
        2,
        "no key went to a stranger"
    );
}

#[test]
fn a_node_that_is_dead_cut_off_or_a_stranger_is_passed_over() {
    let (cluster, orama) = (Authority::named(vec![SELF_HOSTED.into()]), Orama::new());
    orama.file("cluster.pem", &cluster.pem());
    let ((good, answered), (stranger, overheard)) =
        (cluster.gateway(SELF_HOSTED), Authority::new().gateway(SELF_HOSTED));
    let urls =
        format!("https://127.0.0.1:{},https://{},{stranger},{good}", reserved_port(), accept_with(drop));
    let ran = orama.run(
        &["monitor", "report", "--api-key-file", "api.key", "--ca", "cluster.pem", "--gateway", &urls],
        "",
    );
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!((answered.lock().unwrap().len(), overheard.lock().unwrap().len()), (1, 0));
}

//! Logs are shipped: to a real rsyslogd, in the clear and by TLS, across its restart; and in the form of Loki's push API.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use orama_actors::shared::facts::{Facts, Identity};
use orama_actors::shared::logs::Logs;
use orama_agent::agent_log::AgentLog;
use orama_config::settings::{Document, Settings};
use orama_config::statement::Authority;
use orama_testing::Process;
use orama_testing::wait::{matching, until};
use serde_json::{Value, json};

/// Gives the way to write to a service's log.
fn node(folder: &Path, config: &str) -> impl Fn(&str, &str) + use<> {
    let _ = orama_config::trust::provider().install_default();
    let (logs, own, facts) = (Logs::at(folder), AgentLog::default(), Facts::default());
    own.push("booted".into());
    orama_agent::shipping::start(toml::from_str(config).unwrap(), &logs, own, facts.clone());
    facts.set_identity(Identity { node_id: "node-7".into(), wg_ip: Ipv4Addr::LOCALHOST, first: None });
    facts.set_volume_ready(true);
    move |service, text| logs.write(service, &logs.open(service).unwrap(), text.as_bytes()).unwrap()
}

/// From the packages that `cargo xtask setup` unpacked, or the installed one when the test is run by hand.
fn rsyslogd() -> Command {
    let root = PathBuf::from(std::env::var_os("ORAMA_TEST_PACKAGES").unwrap_or_else(|| "/".into()));
    let libraries = root.join("usr/lib/x86_64-linux-gnu");
    let mut command = Command::new(root.join("usr/sbin/rsyslogd"));
    command.env("LD_LIBRARY_PATH", &libraries).arg("-M").arg(libraries.join("rsyslog"));
    command
}

#[actix_web::test]
async fn rsyslog_gets_the_lines_of_the_named_profiles_also_after_it_was_away() {
    for tls in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let (path, at) = (|name| folder.path().join(name), folder.path().display());
        let port = orama_testing::net::reserved_port();
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        std::fs::write(path("crt"), made.cert.pem()).unwrap();
        std::fs::write(path("key"), made.signing_key.serialize_pem()).unwrap();
        let (driver, to) = match tls {
            true => (
                r#"StreamDriver.Name="ossl" StreamDriver.Mode="1" StreamDriver.AuthMode="anon""#,
                format!("url = 'tls://127.0.0.1:{port}'\nca = {:?}", made.cert.pem()),
            ),
            false => ("", format!("url = 'tcp://127.0.0.1:{port}'")),
        };
        let config = format!(
            r#"global(DefaultNetstreamDriverCertFile="{at}/crt" DefaultNetstreamDriverKeyFile="{at}/key")
            module(load="imtcp" {driver})
            template(name="fields" type="string" string="%hostname%|%app-name%|%msg%\n")
            ruleset(name="nodes") {{ action(type="omfile" file="{at}/heard" template="fields") }}
            input(type="imtcp" address="127.0.0.1" port="{port}" ruleset="nodes")"#
        );
        std::fs::write(path("conf"), config).unwrap();
        let write = node(folder.path(), &format!("{to}\nservices = ['agent', 'db']"));
        let mut expected = String::new();
        for more in ["node-7|agent|booted\n", ""] {
            write("private", "not this\n");
            write("db", "in two ");
            write("db", "writes: é\n");
            expected += &format!("node-7|db|in two writes: é\n{more}");
            // An outage of the receiver, which must lose no line.
            tokio::time::sleep(Duration::from_millis(1500)).await;
            let _running =
                Process(rsyslogd().args(["-n", "-iNONE", "-f"]).arg(path("conf")).spawn().unwrap());
            let heard = || std::fs::read_to_string(path("heard")).unwrap_or_default();
            until(&format!("{expected:?}, TLS: {tls}"), || matching(heard(), |heard| *heard == expected))
                .await;
        }
    }
}

#[actix_web::test]
async fn the_settings_start_and_move_the_shipping_while_the_node_runs() {
    use tokio::io::AsyncReadExt as _;
    let folder = tempfile::tempdir().unwrap();
    let (logs, own, facts) = (Logs::at(folder.path()), AgentLog::default(), Facts::default());
    orama_agent::shipping::follow(None, &logs, own.clone(), facts.clone());
    facts.set_identity(Identity { node_id: "node-7".into(), wg_ip: Ipv4Addr::LOCALHOST, first: None });
    facts.set_volume_ready(true);
    let set = |url: &str| facts.set_settings(Settings::parse(&format!("logs.url = '{url}'")).unwrap());
    let receive = async {
        let mut streams = Vec::new();
        for line in ["first", "second"] {
            let receiver = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            set(&format!("tcp://{}", receiver.local_addr().unwrap()));
            own.push(line.into());
            let stream = receiver.accept().await.unwrap().0;
            stream.peek(&mut [0]).await.unwrap();
            streams.push(stream);
        }
        set("");
        for (mut stream, line) in streams.into_iter().zip(["first", "second"]) {
            let mut heard = String::new();
            stream.read_to_string(&mut heard).await.unwrap();
            assert!(heard.ends_with(&format!("node-7 agent - - - {line}")), "{heard}");
        }
    };
    tokio::time::timeout(Duration::from_secs(60), receive).await.unwrap();
}

#[actix_web::test]
async fn a_push_that_loki_cannot_take_comes_again() {
    let (tell, mut told) = tokio::sync::mpsc::unbounded_channel();
    let push = move |body: web::Json<Value>| {
        let _ = tell.send(body.0);
        HttpResponse::ServiceUnavailable()
    };
    let server = HttpServer::new(move || App::new().route("/push", web::post().to(push.clone())));
    let server = server.workers(1).bind("127.0.0.1:0").unwrap();
    let folder = tempfile::tempdir().unwrap();
    node(folder.path(), &format!("url = 'http://{}/push'", server.addrs()[0]))("db", "a line\n");
    actix_rt::spawn(server.run());
    for _ in 0..2 {
        let body = tokio::time::timeout(Duration::from_secs(30), told.recv()).await.unwrap().unwrap();
        assert_eq!(body["streams"][1]["stream"], json!({ "node": "node-7", "service": "db" }));
        assert_eq!(body["streams"][1]["values"][0][1], "a line");
    }
}

#[actix_web::test]
async fn loki_gets_the_current_login_and_a_refused_one_raises_an_alarm() {
    let (sender, mut logins) = tokio::sync::watch::channel(String::new());
    let push = move |request: HttpRequest, _: web::Bytes| {
        let header = |name| request.headers().get(name).map_or("-", |value| value.to_str().unwrap());
        let login = ["authorization", "x-scope-orgid"].map(header).join(" ");
        let is_known = ["Basic bWU6aHVudGVyMg== -", "Bearer hunter3 team"].contains(&login.as_str());
        sender.send_replace(login);
        if is_known { HttpResponse::NoContent() } else { HttpResponse::Unauthorized() }
    };
    let server = HttpServer::new(move || App::new().route("/push", web::post().to(push.clone())));
    let server = server.workers(1).bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/push", server.addrs()[0]);
    actix_rt::spawn(server.run());
    let _ = orama_config::trust::provider().install_default();
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join(orama_volume::vault::AGENT_DIRECTORY)).unwrap();
    let (logs, own, facts) = (Logs::at(folder.path()), AgentLog::default(), Facts::default());
    facts.statements.attach(folder.path(), Authority::Gateway);
    orama_agent::shipping::follow(None, &logs, own.clone(), facts.clone());
    facts.set_identity(Identity { node_id: "node-7".into(), wg_ip: Ipv4Addr::LOCALHOST, first: None });
    facts.set_volume_ready(true);
    for (sequence, keys, login, is_refused) in [
        (1, "username = 'me', password = 'hunter2'", "Basic bWU6aHVudGVyMg== -", false),
        (2, "token = 'hunter4', tenant = 'team'", "Bearer hunter4 team", true),
        (3, "token = 'hunter3', tenant = 'team'", "Bearer hunter3 team", false),
        (4, "services = []", "- -", true),
    ] {
        let text = format!("logs = {{ url = '{url}', {keys} }}");
        let document = Document::parse(&text, &Document::default()).unwrap();
        facts.statements.accept(document.draft("id", sequence, &[0; 32]).unwrap()).await.unwrap();
        facts.set_settings(document.strict().unwrap());
        own.push("a line".into());
        let heard = logins.wait_for(|heard| heard == login);
        tokio::time::timeout(Duration::from_secs(30), heard).await.expect(keys).unwrap();
        let alarms = || format!("{:?}", facts.alarms.active());
        until(keys, || matching(alarms(), |text| text.contains("answered 401") == is_refused)).await;
        assert!(!alarms().contains("hunter"));
    }
}

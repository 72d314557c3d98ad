//! What scripts rely on: failed writes, the shape of JSON, suggested commands, and the files that users write.

use std::fs::File;
use std::io::Read as _;
use std::process::{Command, Stdio};

use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};
use serde_json::{Value, json};

use crate::support::{Answer, FakeGateway, Orama, Ran, error, ok};

const ORAMA: &str = env!("CARGO_BIN_EXE_orama");

fn node(last: u8, uptime: u64, healthy: bool) -> Value {
    json!({ "node_id": format!("node-10.0.0.{last}"), "wg_ip": format!("10.0.0.{last}"), "public_ip": "192.0.2.4",
        "role": "agent", "reachable": true, "healthy": healthy, "phase": "running", "version": "1.0.0",
        "uptime_seconds": uptime, "unhealthy_services": [], "detail": "" })
}

fn report(nodes: &[Value]) -> Answer {
    let cluster = json!({ "name": "berlin", "id": "0123456789abcdef" });
    ok(&json!({ "at": "2026-01-01T00:00:00Z", "cluster": cluster, "nodes": nodes }).to_string())
}

fn status(pid: usize) -> Answer {
    let rqlite = json!({ "state": "running", "healthy": true, "pid": pid, "restarts": 0, "uptime_seconds": 1, "reason": "", "seccomp": "enforce" });
    let status = json!({ "node_id": "node-10.0.0.4", "version": "1.0.0", "phase": "running", "reason": "", "healthy": true,
        "uptime_seconds": 10, "slot": "a", "wireguard": null, "unlock": null, "alarms": [], "services": { "rqlite": rqlite },
        "update": "", "agent": { "version": "0.1.0", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } });
    ok(&format!("{status:#}"))
}

/// Node 4 is healthy and node 5 does not respond. The audit log has `entries` entries.
fn cluster(entries: u64) -> FakeGateway {
    let entry = |number| orama_protocol::audit::Entry { number, ..Default::default() };
    FakeGateway::start(move |request, before| match request.line.as_str() {
        "GET /v1/fleet/report" => report(&[node(4, 60, true), node(5, 60, false)]),
        "POST /v1/operator/key" => ok(r#"{"name":"ci","role":"read","key":"abcd"}"#),
        "POST /v1/node/invite" => ok(r#"{"token":"aa11","expires":"2026-01-02T00:00:00Z"}"#),
        line if line.contains("secret") => ok(r#"{"secret":"s3cret"}"#),
        line if line.contains("audit") => {
            ok(&json!({ "entries": Vec::from_iter((1..=entries).map(entry)) }).to_string())
        }
        line if line.contains("10.0.0.5") => error(502, "no answer"),
        line if line.contains("status") => status(before),
        _ => ok(r#"{"status":"done"}"#),
    })
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn finish(command: &mut Command, orama: &Orama) -> Ran {
    let output = command.env("HOME", orama.folder.path()).current_dir(orama.folder.path()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Ran { code: output.status.code().unwrap(), out: text(output.stdout), err: text(output.stderr) }
}

fn redirected(gateway: &FakeGateway, line: &str, stdout: impl Into<Stdio>, stderr: impl Into<Stdio>) -> Ran {
    let mut command = Command::new(ORAMA);
    command.env_clear().args(["--gateway", &gateway.url(), "--api-key-file", "api.key"]).args(words(line));
    finish(command.stdout(stdout).stderr(stderr), &Orama::new())
}

fn full_disk() -> File {
    File::options().write(true).open("/dev/full").unwrap()
}

fn closed_pipe() -> std::io::PipeWriter {
    std::io::pipe().unwrap().1
}

/// The last command in backticks that contains `word`.
#[track_caller]
fn suggested<'a>(text: &'a str, word: &str) -> &'a str {
    text.rsplit('`')
        .find(|part| part.starts_with("orama ") && part.contains(word))
        .unwrap_or_else(|| panic!("{text}"))
}

/// Runs a command as an operator would, by pasting it into a shell.
fn paste(command: &str, orama: &Orama) -> Ran {
    let path = std::path::Path::new(ORAMA).parent().unwrap();
    finish(Command::new("/bin/sh").args(["-c", command]).env_clear().env("PATH", path), orama)
}

#[test]
fn output_that_cannot_be_written_fails_the_command() {
    let gateway = cluster(2);
    for line in [
        "audit export",
        "audit log --json",
        "status",
        "node status node-10.0.0.4 --json-lines",
        "secret rqlite",
        "node invite",
        "operator key create ci --role read",
        "completion bash",
        "--help",
        "--version",
    ] {
        let ran = redirected(&gateway, line, full_disk(), Stdio::piped());
        assert!(ran.code == 1 && ran.err.matches("No space left on device").count() == 1, "{line}: {ran:?}");
        let ran = redirected(&gateway, line, File::open("/dev/null").unwrap(), Stdio::piped());
        assert!(ran.code == 1 && ran.err.contains("Bad file descriptor"), "{line}: {ran:?}");
    }
    let ran = redirected(&gateway, "monitor report", full_disk(), Stdio::piped());
    assert!(ran.err.contains("cannot write to stdout") && ran.err.contains("not healthy"), "{ran:?}");
}

#[test]
fn a_closed_pipe_is_quiet_unless_it_loses_a_secret() {
    let gateway = cluster(2);
    for line in ["audit export", "status", "secret rqlite"] {
        let ran = redirected(&gateway, line, closed_pipe(), Stdio::piped());
        assert_eq!((ran.code, ran.err.as_str()), (0, ""), "{line}");
    }
    for (line, remedy) in
        [("operator key create ci --role read", "key withdraw ci"), ("node invite", "invite list")]
    {
        let ran = redirected(&gateway, line, closed_pipe(), Stdio::piped());
        assert!(ran.code == 1 && suggested(&ran.err, remedy).contains(&gateway.url()), "{ran:?}");
    }
}

#[test]
fn a_full_stderr_changes_neither_result_nor_exit_code() {
    let gateway = cluster(0);
    let ran = redirected(&gateway, "operator key create ci --role read", Stdio::piped(), full_disk());
    assert_eq!((ran.code, ran.out.as_str()), (0, "abcd\n"));
    assert_eq!(redirected(&gateway, "node status node-10.0.0.5", Stdio::piped(), full_disk()).code, 3);
}

fn json_lines(gateway: &FakeGateway, line: &str) -> Vec<Value> {
    let ran = Orama::new().at(gateway, &words(&format!("{line} --json-lines")));
    assert!(ran.err.lines().all(|line| serde_json::from_str::<Value>(line).is_ok()), "{ran:?}");
    ran.out.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{ran:?}"))).collect()
}

#[test]
fn json_lines_have_one_record_per_node_however_many_there_are() {
    let gateway = cluster(0);
    for command in [
        "status",
        "restart --service rqlite",
        "restart --service rqlite --wait=5s",
        "update --check",
        "update",
    ] {
        let one = json_lines(&gateway, &format!("node {command} node-10.0.0.4"));
        let both = json_lines(&gateway, &format!("node {command} node-10.0.0.4 node-10.0.0.5"));
        let shape = |record: &Value| {
            json!([record["node"], record["result"].is_object(), record["error"]["exit_code"]])
        };
        let (good, bad) = (json!(["node-10.0.0.4", true, null]), json!(["node-10.0.0.5", false, 3]));
        assert_eq!(json!(Vec::from_iter(one.iter().map(shape))), json!([good]), "{command}");
        assert_eq!(json!(Vec::from_iter(both.iter().map(shape))), json!([good, bad]), "{command}");
    }
    assert_eq!(json_lines(&gateway, "node label --all")[1]["result"]["labels"], json!([]));
}

#[test]
fn empty_results_keep_their_shape() {
    let gateway = cluster(0);
    let report = &json_lines(&gateway, "monitor report")[0];
    assert_eq!((&report["alarms"], &report["nodes"][0]["leaving"]), (&json!([]), &json!(false)));
    assert_eq!(report.get("rollout"), Some(&Value::Null));
    assert_eq!(json_lines(&gateway, "status")[0]["report"]["alarms"], json!([]));
    assert_eq!(Orama::new().at(&gateway, &["audit", "export"]).out, "", "an empty line is not JSON");
    assert_eq!(json_lines(&cluster(2), "audit export").len(), 2);
}

#[test]
fn status_and_report_name_the_cluster_and_suggest_commands_for_it() {
    let (gateway, orama) = (cluster(0), Orama::new());
    for line in ["status", "monitor report"] {
        let ran = orama.at(&gateway, &words(line));
        assert!(ran.out.contains("cluster berlin") && ran.out.contains(&gateway.url()), "{ran:?}");
        let pasted = paste(suggested(&(ran.out + &ran.err), "node status"), &orama);
        assert_eq!(pasted.code, 3, "{pasted:?}");
        assert_eq!(gateway.requests().pop().unwrap().line, "GET /v1/node/status?node_id=node-10.0.0.5");
    }
    assert_eq!(json_lines(&gateway, "status")[0]["cluster"]["name"], "berlin");
}

/// How node 5 of nodes 4 to 6 responds to its first reboot command.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Refuses,
    Ignores,
    BootsUnhealthy,
}

#[test]
fn the_resume_command_reboots_exactly_the_nodes_that_have_not_rebooted() {
    for (fault, expected) in
        [(Fault::Refuses, "4 5 5 6"), (Fault::Ignores, "4 5 5 6"), (Fault::BootsUnhealthy, "4 5 6")]
    {
        let commands = std::sync::Arc::new(std::sync::Mutex::new(Vec::<u8>::new()));
        let is_repaired = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let (seen, repaired) = (commands.clone(), is_repaired.clone());
        let gateway = FakeGateway::start(move |request, _| {
            let (mut seen, is_repaired) =
                (seen.lock().unwrap(), repaired.load(std::sync::atomic::Ordering::SeqCst));
            if let Some(last) = request.line.strip_prefix("POST /v1/node/command?node_id=node-10.0.0.") {
                seen.push(last.parse().unwrap());
                let refuses = last == "5" && fault == Fault::Refuses && !is_repaired;
                return if refuses { error(502, "no answer") } else { ok(r#"{"status":"rebooting"}"#) };
            }
            report(&[4, 5, 6].map(|last| match (last, fault, is_repaired) {
                _ if !seen.contains(&last) => node(last, 9000, true),
                (5, Fault::Ignores, false) => node(last, 9000, true),
                (5, Fault::BootsUnhealthy, false) => node(last, 0, false),
                _ => node(last, 0, true),
            }))
        });
        let orama = Orama::new();
        let ran = orama.at(&gateway, &words("node reboot --rolling --all --wait 1s"));
        is_repaired.store(true, std::sync::atomic::Ordering::SeqCst);
        let resumed = paste(suggested(&ran.err, "--rolling"), &orama);
        assert!(ran.code != 0 && resumed.code == 0, "{fault:?}: {ran:?} {resumed:?}");
        let commands: Vec<String> = commands.lock().unwrap().iter().map(u8::to_string).collect();
        assert_eq!(commands.join(" "), expected, "{fault:?}");
    }
}

#[test]
fn a_rolling_restart_resumes_at_the_node_that_failed() {
    let ran = Orama::new().at(&cluster(0), &words("node restart --all --service rqlite --wait=5s"));
    let resume = suggested(&ran.err, "restart");
    assert!(
        resume.contains("--service rqlite --wait 5s node-10.0.0.5") && !resume.contains("10.0.0.4"),
        "{ran:?}"
    );
}

#[test]
fn a_secret_is_printed_only_for_a_service_that_exists() {
    let (gateway, orama) = (cluster(0), Orama::new());
    let only_four = FakeGateway::start(|request, _| match request.line.as_str() {
        "GET /v1/fleet/report" => report(&[node(4, 60, true)]),
        line if line.contains("status") => status(1),
        _ => ok(r#"{"secret":"s3cret"}"#),
    });
    let ran = orama.at(&only_four, &["secret", "rqlite"]);
    assert_eq!((ran.code, ran.out.as_str(), ran.err.as_str()), (0, "s3cret\n", ""));
    let ran = orama.at(&only_four, &["secret", "rqlit"]);
    assert!(ran.code == 5 && ran.out.is_empty() && ran.err.contains("one of rqlite"), "{ran:?}");
    assert_eq!(paste(suggested(&ran.err, "--force"), &orama).out, "s3cret\n");
    assert!(orama.at(&only_four, &["secret", "rqlit", "--epoch", "1"]).err.contains("--force --epoch 1`"));
    assert_eq!(orama.at(&gateway, &["secret", "rqlit"]).code, 5, "node 5 does not respond, but node 4 does");
    let ran = orama.at(&FakeGateway::answering(ok(r#"{"secret":"s3cret"}"#)), &["secret", "rqlit"]);
    assert!(ran.code == 0 && ran.err.starts_with("warning: cannot check"), "{ran:?}");
}

#[test]
fn labels_are_changed_atomically() {
    let gateway = FakeGateway::start(|request, _| match request.line.as_str() {
        "GET /v1/fleet/report" => report(&[node(4, 60, true)]),
        _ => ok(r#"{"node_id":"node-10.0.0.4","labels":["eu"]}"#),
    });
    let ran = Orama::new().at(&gateway, &words("node label 10.0.0.4 --add eu --remove us"));
    assert!(ran.code == 0 && ran.out.contains("node-10.0.0.4  eu"), "{ran:?}");
    let sent: Value = serde_json::from_str(&gateway.requests().pop().unwrap().body).unwrap();
    assert_eq!(sent, json!({ "node_id": "node-10.0.0.4", "add": ["eu"], "remove": ["us"] }));
}

#[test]
fn keystore_and_password_may_come_from_flags_or_variables_in_any_encoding() {
    let key = SecretKey::from_bytes(&[7; 32]).unwrap();
    let keystore = Keystore::write(&key, "pass wörd".as_bytes(), Cost::Cheap).unwrap();
    let bom = |text: &str| format!("\u{feff}{text} \r\n\r\n").into_bytes();
    let utf16 =
        |text: &str| format!("\u{feff}{text}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for encode in [&bom as &dyn Fn(&str) -> Vec<u8>, &utf16] {
        for (variables, line) in [
            (&[("ORAMA_KEYSTORE", "wallet")][..], "wallet --password-file password"),
            (&[("ORAMA_PASSWORD_FILE", "password")], "wallet --keystore wallet"),
            (
                &[("ORAMA_KEYSTORE", "wallet"), ("ORAMA_PASSWORD_FILE", "missing")],
                "wallet --password-file password",
            ),
        ] {
            let orama =
                variables.iter().fold(Orama::new(), |orama, (name, value)| orama.variable(name, *value));
            std::fs::write(orama.folder.path().join("wallet"), encode(&keystore)).unwrap();
            std::fs::write(orama.folder.path().join("password"), encode("pass wörd")).unwrap();
            let ran = orama.run(&words(line), "");
            assert!(ran.out.contains(&key.public_key().address().to_string()), "{line}: {ran:?}");
        }
    }
    let ran = Orama::new().run(&words("wallet --password-file password"), "");
    assert!(ran.code == 2 && ran.err.contains("no keystore"), "{ran:?}");
}

/// The test's terminal is not the CLI's controlling terminal, so the CLI gets no SIGHUP when it closes.
#[test]
fn the_live_status_ends_when_its_terminal_closes() {
    struct Running(std::process::Child);
    impl Drop for Running {
        fn drop(&mut self) {
            let _has_ended = self.0.kill().and_then(|()| self.0.wait());
        }
    }
    let (orama, gateway) = (Orama::new(), FakeGateway::answering(report(&[node(4, 60, true)])));
    let size = nix::pty::Winsize { ws_row: 24, ws_col: 120, ws_xpixel: 0, ws_ypixel: 0 };
    // Unlike the original descriptors, their clones are not inherited.
    let (mut screen, terminal) = {
        let pty = nix::pty::openpty(Some(&size), None).unwrap();
        (File::from(pty.master.try_clone().unwrap()), pty.slave.try_clone().unwrap())
    };
    let mut status = Running(
        Command::new(ORAMA)
            .args(["--gateway", &gateway.url(), "--api-key-file", "api.key", "status"])
            .env_clear()
            .env("HOME", orama.folder.path())
            .current_dir(orama.folder.path())
            .stdin(terminal.try_clone().unwrap())
            .stdout(terminal.try_clone().unwrap())
            .stderr(terminal)
            .spawn()
            .unwrap(),
    );
    // Each draw ends by hiding the cursor.
    let mut drawn = Vec::new();
    while !drawn.ends_with(b"\x1b[?25l") {
        let mut byte = [0];
        assert!(screen.read_exact(&mut byte).is_ok(), "{}", String::from_utf8_lossy(&drawn));
        drawn.extend(byte);
    }
    drop(screen);
    let ended = orama_testing::wait::blocking::until("the command to end", || status.0.try_wait().unwrap());
    assert_eq!(ended.code(), Some(1));
}

//! The program: help, refusals, signals, a kill and what is left after it.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream};
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, socket};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::agent;
use crate::client::{folder, identity, request};

const PROGRAM: &str = env!("CARGO_BIN_EXE_vault-guardian");

fn run(arguments: &[&str]) -> Output {
    Command::new(PROGRAM).args(arguments).env_clear().output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

struct Program {
    child: Child,
    address: SocketAddr,
    log: BufReader<std::process::ChildStderr>,
}

impl Drop for Program {
    fn drop(&mut self) {
        // Already gone when the test went well.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn start(data: &Path) -> Program {
    start_with("--data", data, "debug")
}

fn start_with(store: &str, place: &Path, log: &str) -> Program {
    start_with_flags(&[store, place.to_str().unwrap()], log)
}

fn start_with_flags(flags: &[&str], log: &str) -> Program {
    let mut child = Command::new(PROGRAM)
        .args(["serve", "--listen", "127.0.0.1:0"])
        .args(flags)
        .env_clear()
        .env("RUST_LOG", log)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let log = BufReader::new(child.stderr.take().unwrap());
    let mut program = Program { child, address: ([0, 0, 0, 0], 0).into(), log };
    for _ in 0..20 {
        let mut line = String::new();
        assert!(program.log.read_line(&mut line).unwrap() > 0, "the guardian ended before it listened");
        if let Some((_, rest)) = line.split_once("address=") {
            program.address = rest.split_whitespace().next().unwrap().parse().unwrap();
            return program;
        }
    }
    panic!("the guardian never said where it listens");
}

impl Program {
    fn session(&self) -> String {
        let post = |path: &str, body: Value| {
            let answer = request(self.address, "POST", path, None, body.to_string().as_bytes());
            assert_eq!(answer.status, 200, "{}", answer.body);
            answer.body
        };
        let mut body = post("/v2/vault/auth/challenge", json!({ "identity": identity('a') }));
        body["identity"] = json!(identity('a'));
        let session = post("/v2/vault/auth/session", body);
        format!("{}:{}:{}", identity('a'), session["expiry_ns"], session["tag"].as_str().unwrap())
    }

    /// Until it has done all that it can with what it was sent: every thread sleeps, and none ran between two looks.
    fn wait_until_idle(&self) {
        let threads = || -> Vec<String> {
            let tasks = std::fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
            tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("status")).ok()).collect()
        };
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let before = threads();
            std::thread::sleep(Duration::from_millis(20));
            if before.iter().all(|status| status.contains("State:\tS")) && before == threads() {
                return;
            }
            assert!(Instant::now() < deadline, "the guardian stays busy");
        }
    }

    fn signal(&mut self, signal: Signal) -> (Option<i32>, String) {
        kill(Pid::from_raw(self.child.id() as i32), signal).unwrap();
        let status = self.child.wait().unwrap();
        let mut log = String::new();
        self.log.read_to_string(&mut log).unwrap();
        (status.code(), log)
    }
}

/// Sends this from each of the addresses, as far as the guardian takes it, and keeps the connections. The most memory that
/// the guardian ever had after that, MiB.
fn flood(program: &Program, sources: impl Iterator<Item = Ipv4Addr>, request: &[u8]) -> u64 {
    let SocketAddr::V4(guardian) = program.address else { panic!("it listens on IPv4") };
    let open = |source| {
        let own = socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None).unwrap();
        bind(own.as_raw_fd(), &SockaddrIn::from(SocketAddrV4::new(source, 0))).unwrap();
        connect(own.as_raw_fd(), &SockaddrIn::from(guardian)).unwrap();
        let mut stream = TcpStream::from(own);
        stream.set_write_timeout(Some(Duration::from_secs(2))).unwrap();
        // It may be closed for another, or not be read yet.
        let _ = stream.write_all(request);
        stream
    };
    let open = &open;
    let streams: Vec<TcpStream> = std::thread::scope(|scope| {
        let threads: Vec<_> = sources.map(|source| scope.spawn(move || open(source))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    program.wait_until_idle();
    let status = std::fs::read_to_string(format!("/proc/{}/status", program.child.id())).unwrap();
    drop(streams);
    let most = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    most.trim().trim_end_matches(" kB").parse::<u64>().unwrap() / 1024
}

/// On a node it has 64 MiB, and whoever is killed gives nobody a share.
#[test]
fn bodies_without_end_and_answers_that_nobody_reads_fit_into_its_memory() {
    let folder = folder();
    let (socket, _taken) = agent::play(folder.path());
    let program = start_with("--agent", &socket, "info");
    let token = program.session();
    let head = |method: &str, length: usize| {
        format!(
            "{method} /v2/vault/secrets/{} HTTP/1.1\r\nHost: g\r\nX-Session-Token: {token}\r\n\
             Content-Length: {length}\r\n\r\n",
            agent::LARGE
        )
    };
    let one = |last| std::iter::repeat_n(Ipv4Addr::new(127, 0, 0, last), 100);
    let many = (1..=100).map(|last| Ipv4Addr::new(127, 0, 1, last));
    let body = [head("PUT", 192 << 10).into_bytes(), vec![b' '; (192 << 10) - 1]].concat();
    let path = format!("/v2/vault/secrets/{}", agent::LARGE);
    let large = request(program.address, "GET", &path, Some(&token), b"");
    assert_eq!(large.status, 200, "{}", large.body);
    let unread = flood(&program, one(2), head("GET", 0).as_bytes());
    let of_one = flood(&program, one(3), &body);
    let of_many = flood(&program, many, &body);
    assert!(of_many < 64, "MiB with answers, bodies of one and of many: {unread}, {of_one}, {of_many}");
}

#[test]
fn help_says_what_there_is() {
    for arguments in [&["--help"][..], &["serve", "--help"]] {
        let output = run(arguments);
        assert!(output.status.success());
        assert!(text(&output.stdout).contains("serve"));
    }
    let help = text(&run(&["serve", "--help"]).stdout);
    for word in ["--listen", "--data", "--config", "--listen-anywhere", "10.0.0.11:7500", "SIGTERM"] {
        assert!(help.contains(word), "{word} missing in:\n{help}");
    }
    assert!(!run(&[]).status.success());
}

#[test]
fn refusals_name_the_reason_on_one_line() {
    let folder = folder();
    let data = folder.path().to_str().unwrap();
    let config = folder.path().join("guardian.toml");
    let config = config.to_str().unwrap();
    std::fs::write(config, "listen = '10.0.0.1'\nlisten_everywhere = true\n").unwrap();
    let refuse = |arguments: &[&str], reason: &str| {
        let output = run(arguments);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}");
        let error = text(&output.stderr);
        assert!(error.contains(reason), "{error} does not say {reason}");
    };
    refuse(&["serve", "--listen", "0.0.0.0:7500", "--data", data], "refusing to listen on every address");
    refuse(&["serve", "--listen", "[::]:7500", "--data", data], "refusing to listen on every address");
    refuse(&["serve", "--listen", "everywhere", "--data", data], "`everywhere` is not an address");
    refuse(&["serve", "--data", data], "no address to listen on");
    refuse(&["serve", "--listen", "127.0.0.1:0"], "no data directory");
    refuse(&["serve", "--config", config], "listen_everywhere");
    refuse(&["serve", "--config", "/nowhere/guardian.toml"], "cannot read /nowhere/guardian.toml");
    // Of no interface here: the documentation's addresses (RFC 5737).
    refuse(&["serve", "--listen", "192.0.2.1:7500", "--data", data], "cannot listen on 192.0.2.1:7500");
    refuse(&["serve", "--listen", "127.0.0.1:0", "--data", "/proc/nowhere"], "data directory /proc/nowhere");
}

#[test]
fn a_killed_guardian_keeps_its_secrets_and_a_terminated_one_says_goodbye() {
    let folder = folder();
    let mut program = start(folder.path());
    let token = program.session();
    let share = STANDARD.encode("a very secret share");
    let body = json!({ "share": share, "version": 1 }).to_string();
    let put = request(program.address, "PUT", "/v2/vault/secrets/one", Some(&token), body.as_bytes());
    assert_eq!(put.status, 200, "{}", put.body);
    let (code, _) = program.signal(Signal::SIGKILL);
    assert_eq!(code, None);

    let mut program = start(folder.path());
    let get = |token: &str| request(program.address, "GET", "/v2/vault/secrets/one", Some(token), b"");
    assert_eq!(get(&token).status, 401, "a session outlived its guardian");
    let token = program.session();
    assert_eq!(get(&token).body["share"], share);
    let (code, log) = program.signal(Signal::SIGTERM);
    assert_eq!(code, Some(0), "{log}");
    assert!(log.contains("SIGTERM") && log.contains("stopped"), "{log}");
    // Even at its most talkative, the log holds no share, no token and no identity.
    assert!(log.contains("/v2/vault/secrets/one"), "{log}");
    for secret in [share.as_str(), &token, token.rsplit(':').next().unwrap(), &identity('a')] {
        assert!(!log.contains(secret), "the log holds {secret}:\n{log}");
    }
}

#[test]
fn the_rate_limit_of_the_command_line_replaces_that_of_the_file() {
    let (data, other) = (folder(), folder());
    let config = other.path().join("guardian.toml");
    std::fs::write(&config, "requests_per_minute = 1").unwrap();
    let [data, config] = [data.path(), &config].map(|path| path.to_str().unwrap());
    let program =
        start_with_flags(&["--data", data, "--config", config, "--requests-per-minute", "2"], "info");
    let statuses = [(); 3].map(|()| request(program.address, "GET", "/v2/vault/secrets", None, b"").status);
    assert_eq!(statuses, [401, 401, 429]);
}

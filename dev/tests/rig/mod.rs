//! A cluster of `orama dev up`, started by nobody where we are root, and the command as its operator has it.

#![allow(dead_code)]

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;

const NOBODY: u32 = 65534;

pub struct Cluster {
    folder: tempfile::TempDir,
    network: u8,
    up: Option<Child>,
}

impl Cluster {
    pub fn new(network: u8) -> Self {
        Self::with_spare(network, 0)
    }

    /// Three nodes, and so many machines that wait for enrollment.
    pub fn with_spare(network: u8, spare: u8) -> Self {
        let mut cluster = Self::empty(network);
        cluster.start_with_spare(3, spare);
        cluster
    }

    /// A folder with only the programs.
    pub fn empty(network: u8) -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).unwrap();
        fs::create_dir(folder.path().join("bin")).unwrap();
        // Nobody may not get to where they were built.
        for name in ["orama", "orama-dev", "vault-guardian"] {
            let (from, to) = (
                Path::new(env!("CARGO_BIN_EXE_orama-dev")).with_file_name(name),
                folder.path().join("bin").join(name),
            );
            fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop)).expect(name);
        }
        Self { folder, network, up: None }
    }

    /// Gives what the test put into the folder to the user who runs the cluster.
    pub fn chown(&self) {
        let entries = fs::read_dir(&self.folder).unwrap().map(|entry| entry.unwrap().path());
        let mut chown = Command::new("chown");
        chown.args(["-R", &NOBODY.to_string()]).args(entries.filter(|path| !path.ends_with("bin")));
        assert!(!nix::unistd::geteuid().is_root() || chown.status().unwrap().success());
    }

    pub fn start(&mut self, nodes: u8) {
        self.start_with_spare(nodes, 0);
    }

    pub fn start_with_spare(&mut self, nodes: u8, spare: u8) {
        self.up(&format!("--nodes {nodes} --spare {spare}"), "nodes are up");
    }

    /// Without the host's guardians, and without waiting for the nodes.
    pub fn power_on(&mut self, nodes: u8) {
        self.up(&format!("--nodes {nodes} --without-guardians"), "nodes are powered on");
    }

    fn up(&mut self, flags: &str, ready: &str) {
        let mut up = self.command(&format!("dev up {flags} --folder . --network {}", self.network));
        let up = self.up.insert(up.stdout(Stdio::piped()).spawn().unwrap());
        let mut lines = BufReader::new(up.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
        assert!(lines.next().unwrap().starts_with("DEVELOPMENT CLUSTER"));
        println!("{}", lines.find(|line| line.contains(ready)).expect("a cluster"));
    }

    /// A power cut.
    pub fn stop(&mut self) {
        if let Some(mut up) = self.up.take() {
            up.kill().and_then(|()| up.wait()).unwrap();
            // Its nodes hold the lock until they have exited.
            if let Ok(claim) = fs::File::open(self.path("pid")) {
                claim.lock().unwrap();
            }
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name).trim().into()
    }

    /// 1 is the gateway, 2 to 4 are the nodes.
    pub fn address(&self, last: u8) -> String {
        format!("127.77.{}.{last}", self.network)
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(self.path("bin/orama"));
        command
            .args(line.split(' '))
            .current_dir(&self.folder)
            .env_clear()
            .env("HOME", self.folder.path())
            .stdin(Stdio::null());
        let exports = fs::read_to_string(self.path("env")).unwrap_or_default().replace('\'', "");
        command.envs(exports.lines().filter_map(|line| line.strip_prefix("export ")?.split_once('=')));
        if nix::unistd::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    #[track_caller]
    pub fn orama(&self, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.orama(&format!("--json {line}"))).unwrap()
    }

    #[track_caller]
    pub fn fails(&self, line: &str, why: &str) {
        let output = self.command(line).output().unwrap();
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(why),
            "{line}: {output:?}"
        );
    }

    /// With the first key; a `POST` if there is a body.
    pub fn curl(&self, path: &str, body: Option<&str>) -> String {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "--oauth2-bearer", &self.read("gateway/admin.key"), "--cacert"])
            .arg(self.path("gateway/gateway.crt"));
        curl.arg(format!("https://{}:8443{path}", self.address(1)))
            .args(body.iter().flat_map(|body| ["-d", body]));
        String::from_utf8(curl.output().unwrap().stdout).unwrap()
    }

    /// Signs in to the fleet page and returns the HTML at `path`.
    pub fn page(&self, path: &str) -> String {
        let origin = format!("https://{}:8443", self.address(1));
        let key = format!("key={}", self.read("gateway/admin.key"));
        let curl = |arguments: &[&str]| {
            let mut curl = Command::new("curl");
            curl.args([
                "-s",
                "--noproxy",
                "*",
                "-b",
                "cookies",
                "-c",
                "cookies",
                "--cacert",
                "gateway/gateway.crt",
            ]);
            String::from_utf8(curl.args(arguments).current_dir(&self.folder).output().unwrap().stdout)
                .unwrap()
        };
        curl(&["-H", &format!("Origin: {origin}"), "-d", &key, &format!("{origin}/page/sign-in")]);
        curl(&[&format!("{origin}{path}")])
    }

    /// As whoever has taken over the gateway.
    pub fn registry(&self) -> rusqlite::Connection {
        rusqlite::Connection::open(self.path("gateway/gateway.db")).unwrap()
    }

    pub fn column(&self, query: &str) -> Vec<String> {
        self.registry().prepare(query).unwrap().query_map([], |row| row.get(0)).unwrap().flatten().collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop();
    }
}

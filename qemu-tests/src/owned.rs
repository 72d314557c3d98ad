//! A self-hosted cluster and its owner's wallet. The first machine starts the cluster and is its gateway, and
//! the others join it. Some images name an external gateway, which is stopped unless a scenario asks for it.

use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_protocol::agent::Status;
use orama_protocol::gateway::{FleetReport, ServiceSecret};
use orama_protocol::update::{UpdateState, UpdateStatus};
use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::artifacts::{Artifacts, Image};
use crate::backend::Backend;
use crate::cluster::Plan;
use crate::fleet::Fleet;
use crate::node::Database;
use crate::operator::OperatorError;
use crate::outcome::OrFail as _;
use crate::overlay::{NodeFile, Overlay, OverlayError};
use crate::process::Process;
use crate::reads;
use crate::scenario::ScenarioError;

/// Whose address is in the images.
pub const OWNER: [u8; 32] = [0x11; 32];
/// A wallet that is nobody's owner.
pub const OTHER: [u8; 32] = [0x22; 32];
const PASSWORD: &str = "correct horse battery staple";

pub struct OwnedCluster {
    pub fleet: Fleet,
    /// The CLI: today's, unless a scenario replaces it.
    pub program: PathBuf,
    started: Instant,
    /// How to reach it: what the first enrollment told.
    pub access: Vec<(&'static str, String)>,
}

impl OwnedCluster {
    /// Prepares the machines of a self-hosted cluster, all switched off.
    pub fn prepare(
        artifacts: &Artifacts,
        name: &str,
        image: Image,
        machines: u8,
    ) -> Result<Self, ScenarioError> {
        let mut owned = Self::prepare_with_external_gateway(artifacts, name, image, machines)?;
        owned.fleet.cluster.stop_control_plane()?;
        Ok(owned)
    }

    /// Prepares the machines beside a running gateway, which has the mesh's first address.
    pub fn prepare_with_external_gateway(
        artifacts: &Artifacts,
        name: &str,
        image: Image,
        machines: u8,
    ) -> Result<Self, ScenarioError> {
        let fleet = Fleet::prepare(artifacts, name, Plan::NODES_ONLY, image, machines)?;
        write_wallets(fleet.folder())?;
        Ok(Self { program: artifacts.program("orama")?, fleet, started: Instant::now(), access: Vec::new() })
    }

    /// The command, as the operator has it: nothing names the host's gateway.
    pub fn orama<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T, OperatorError> {
        self.run(arguments, &[0])
    }

    fn command(&self, arguments: &[&str]) -> Command {
        reads::check_command(arguments);
        let mut orama = self.fleet.network().command(&self.program);
        orama.args(arguments).env_clear().env("XDG_CONFIG_HOME", self.fleet.folder());
        if arguments.contains(&"deploy") {
            orama.env("XDG_CACHE_HOME", self.fleet.folder().join("cache"));
        }
        // Building an image or a release takes tools.
        orama.env("PATH", "/usr/bin:/usr/sbin");
        orama.envs(self.access.iter().map(|(name, value)| (*name, value))).stdin(Stdio::null());
        orama
    }

    /// These exit codes come with an answer.
    pub fn run<T: DeserializeOwned>(&self, arguments: &[&str], good: &[i32]) -> Result<T, OperatorError> {
        let command = arguments.join(" ");
        let output = match self.command(&[&["--json"], arguments].concat()).output() {
            Ok(output) => output,
            Err(source) => return Err(OperatorError::Start { command, source }),
        };
        if !output.status.code().is_some_and(|code| good.contains(&code)) || output.stdout.is_empty() {
            let message = String::from_utf8_lossy(&output.stderr).into_owned();
            return Err(OperatorError::Failed { command, status: output.status, message });
        }
        serde_json::from_slice(&output.stdout).map_err(|source| {
            let answer = String::from_utf8_lossy(&output.stdout).into_owned();
            OperatorError::Answer { command, answer, source }
        })
    }

    /// Runs a command that must succeed, and returns its stderr followed by its stdout.
    #[track_caller]
    pub fn printed(&self, arguments: &[&str]) -> String {
        let ran = self.command(arguments).current_dir(self.fleet.folder()).output().or_fail();
        let printed = String::from_utf8_lossy(&ran.stderr) + String::from_utf8_lossy(&ran.stdout);
        assert!(ran.status.success(), "{arguments:?} failed:\n{printed}");
        printed.into_owned()
    }

    #[track_caller]
    pub fn printed_with_wallet(&self, arguments: &[&str]) -> String {
        let wallet = self.wallet_flags("owner");
        self.printed(&[arguments, &wallet.each_ref().map(String::as_str)].concat())
    }

    pub fn with_wallet(&self, arguments: &[&str]) -> Result<Value, OperatorError> {
        self.with_wallet_of("owner", arguments)
    }

    /// Runs a command of a manual page with the owner's wallet and these further flags. The page must show the command
    /// in one code block, and in the next one only lines that it prints; `…` stands for any text.
    #[track_caller]
    pub fn follow_page(&self, page: &str, command: &str, flags: &[&str]) {
        let mut blocks = page.split("```").skip(1).step_by(2);
        assert!(blocks.any(|block| block.trim() == command), "the page does not show `{command}`");
        let words = Vec::from_iter(command.split(' ').skip(1));
        let printed = self.printed_with_wallet(&[&words, flags].concat());
        println!("$ {command}\n{printed}");
        for shown in blocks.next().expect("the command's output").lines().skip(1).map(str::trim) {
            let is_shown = |line: &str| shown.split('…').all(|part| line.contains(part));
            assert!(printed.lines().any(is_shown), "`{command}` did not print: {shown}");
        }
    }

    /// `owner` or `other`.
    pub fn with_wallet_of(&self, whose: &str, arguments: &[&str]) -> Result<Value, OperatorError> {
        let wallet = self.wallet_flags(whose);
        self.orama(&[arguments, &wallet.each_ref().map(String::as_str)].concat())
    }

    /// No environment records a path below /proc, so a command has only the wallet that its scenario gives it.
    fn wallet_flags(&self, whose: &str) -> [String; 4] {
        let folder = std::path::absolute(self.fleet.folder()).or_fail();
        let path = |name: &str| format!("/proc/self/root{}", folder.join(name).display());
        ["--keystore".into(), path(whose), "--password-file".into(), path("password")]
    }

    /// Starts the CLI and kills it as soon as `when` holds. `when` is given its stderr so far, and may read the cluster.
    /// Returns the output. The scenario fails if the command ends by itself.
    #[track_caller]
    pub fn interrupt(&self, arguments: &[&str], mut when: impl FnMut(&str) -> bool) -> String {
        let log = tempfile::NamedTempFile::with_prefix_in("interrupted-", self.fleet.folder()).or_fail();
        let output = || String::from_utf8_lossy(&std::fs::read(log.path()).or_fail()).into_owned();
        // Its stdout is full, so even a quick command cannot print its result and finish first.
        let (mut full, _unread) = UnixStream::pair().or_fail();
        full.set_nonblocking(true).or_fail();
        while full.write(&[0; 4096]).is_ok() {}
        full.set_nonblocking(false).or_fail();
        let stdout = Some(OwnedFd::from(full).into());
        let mut cli = Process::start_with("orama", self.command(arguments), log.path(), stdout).or_fail();
        let (begun, limit) = (Instant::now(), self.fleet.host_time(Backend::current().settle_limit()));
        while cli.ended().or_fail().is_none() && !reads::only(|| when(&output())) {
            assert!(
                begun.elapsed() < limit,
                "{arguments:?} never reached the point to interrupt:\n{}",
                output()
            );
            std::thread::sleep(Duration::from_millis(2));
        }
        cli.kill();
        let code = cli.ended().or_fail().and_then(|status| status.code());
        assert_eq!(code, None, "{arguments:?} ended before it was interrupted:\n{}", output());
        output()
    }

    /// Starts the CLI with the owner's wallet, for a fault to strike meanwhile.
    pub fn start_with_wallet(&self, arguments: &[&str], log: &Path) -> Process {
        let mut command = self.command(arguments);
        command.args(self.wallet_flags("owner"));
        Process::start("orama", command, log).or_fail()
    }

    /// [`Self::interrupt`] with the owner's wallet.
    #[track_caller]
    pub fn interrupt_with_wallet(&self, arguments: &[&str], when: impl FnMut(&str) -> bool) -> String {
        let wallet = self.wallet_flags("owner");
        self.interrupt(&[arguments, &wallet.each_ref().map(String::as_str)].concat(), when)
    }

    /// The first machine is a cluster, and its gateway the one that is asked from now on.
    pub fn begins(&mut self) -> Result<(), OperatorError> {
        let public = self.fleet.public_address(0).to_string();
        let order =
            ["node", "enroll", "--genesis", "--node-ip", &public, "--tunnel", "always", "--wait", "6m"];
        let answer = self.with_wallet(&order)?;
        let told = |name: &str| answer[name].as_str().unwrap_or_default().to_owned();
        self.access = vec![
            ("ORAMA_GATEWAY", told("gateway")),
            ("ORAMA_CA", told("ca")),
            ("ORAMA_API_KEY_FILE", told("api_key_file")),
        ];
        Ok(())
    }

    /// Gives the id of the new node.
    pub fn joins(&self, machine: usize) -> Result<String, OperatorError> {
        let invite: Value = self.orama(&["node", "invite"])?;
        let token = invite["token"].as_str().unwrap_or_default();
        let public = self.fleet.public_address(machine).to_string();
        let order = ["node", "enroll", "--node-ip", &public, "--token", token, "--wait", "8m"];
        let enrolled = self.with_wallet(&order)?;
        Ok(enrolled["node_id"].as_str().unwrap_or_default().to_owned())
    }

    /// The command asks the gateways of these machines in turn.
    pub fn lead_through(&mut self, machines: impl IntoIterator<Item = usize>) {
        let urls =
            machines.into_iter().map(|machine| format!("https://{}", self.fleet.public_address(machine)));
        let urls = urls.collect::<Vec<_>>().join(",");
        if let Some((_, gateway)) = self.access.first_mut() {
            *gateway = urls;
        }
    }

    /// Reads a route of this machine's gateway with the first API key, for replies that no command prints.
    pub fn get(&self, machine: usize, path: &str) -> Result<String, String> {
        let file = |name| &self.access.iter().find(|(variable, _)| *variable == name).expect(name).1;
        let key = std::fs::read_to_string(file("ORAMA_API_KEY_FILE")).or_fail();
        let mut curl = self.fleet.network().command("/usr/bin/curl");
        curl.env_clear().args(["-sSf", "--max-time", "120", "--cacert", file("ORAMA_CA")]);
        curl.args(["--oauth2-bearer", key.trim()]);
        curl.args(["--connect-to", &format!("::{}:443", self.fleet.public_address(machine))]);
        crate::process::output(curl.arg(format!("https://gateway.orama.internal{path}")))
    }

    /// Also of a cluster that is not well, or has a node that was too busy to answer.
    pub fn report(&self) -> Result<FleetReport, OperatorError> {
        self.run(&["monitor", "report"], &[0, 1])
    }

    /// Also of a node that is not healthy.
    pub fn status(&self, node_id: &str) -> Result<Status, OperatorError> {
        self.run(&["node", "status", node_id], &[0, 1])
    }

    /// With the password that a gateway tells.
    pub fn database(&self) -> Result<Database, OperatorError> {
        let ServiceSecret { secret } = self.orama(&["secret", "rqlite"])?;
        Ok(Database::new(Arc::clone(self.fleet.cluster.network()), secret.expose()))
    }

    /// How far a scenario is, and how long that took.
    pub fn told(&self, what: &str) {
        println!("{:4} s  {what}", self.started.elapsed().as_secs());
    }

    /// Repeats a read until it succeeds. The scenario fails on a timeout, or if `look` runs a command that changes state.
    #[track_caller]
    pub fn wait<T, E: std::fmt::Debug>(&self, what: &str, look: impl Fn() -> Result<T, E>) -> T {
        self.wait_after(Duration::ZERO, what, look)
    }

    /// Waits for something that the product may put off for as long as `delay`.
    #[track_caller]
    pub fn wait_after<T, E: std::fmt::Debug>(
        &self,
        delay: Duration,
        what: &str,
        look: impl Fn() -> Result<T, E>,
    ) -> T {
        let (begun, limit) =
            (Instant::now(), self.fleet.host_time(delay + Backend::current().settle_limit()));
        loop {
            match reads::only(&look) {
                Ok(found) => return found,
                Err(last) => assert!(begun.elapsed() < limit, "no sign of {what}: {last:?}"),
            }
            std::thread::sleep(self.fleet.host_time(Backend::current().poll_every()));
        }
    }

    #[track_caller]
    pub fn wait_report(&self, what: &str, wanted: impl Fn(&FleetReport) -> bool) -> FleetReport {
        self.wait(what, || match self.report() {
            Ok(report) if wanted(&report) => Ok(report),
            other => Err(format!("{other:?}")),
        })
    }

    /// Until the cluster has exactly so many nodes, and all are healthy.
    #[track_caller]
    pub fn wait_healthy(&self, nodes: usize) -> FleetReport {
        self.wait_report(&format!("{nodes} healthy nodes"), |report| {
            report.nodes.len() == nodes && report.nodes.iter().all(|node| node.healthy)
        })
    }

    /// Until the node accepts update commands: it has read its update state, and its release is not on trial.
    #[track_caller]
    pub fn wait_past_trial(&self, node_id: &str) {
        let is_past = |update: &UpdateStatus| {
            update.state != UpdateState::Trial && update.why.as_deref() != Some("the volume is not open yet")
        };
        self.wait(&format!("the end of the trial on {node_id}"), || match self.status(node_id) {
            Ok(status) if status.os_update.as_ref().is_some_and(is_past) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }

    /// Finalizes the release of a healthy cluster, as rotations and successions require.
    #[track_caller]
    pub fn finalize(&self) {
        for node in self.report().or_fail().nodes {
            self.wait_past_trial(&node.node_id);
        }
        self.with_wallet(&["release", "finalize", "--yes"]).or_fail();
        self.wait_report("a finalized release", |report| {
            report.finalization.as_ref().is_some_and(|release| release.finalized)
        });
    }

    /// What the command kept of this node when it was enrolled.
    pub fn file_of(&self, node_id: &str) -> Option<PathBuf> {
        self.files_of(node_id).into_iter().next()
    }

    /// The genesis node has both kinds.
    pub fn files_of(&self, node_id: &str) -> Vec<PathBuf> {
        let files = |folder: &str| std::fs::read_dir(self.fleet.folder().join("orama").join(folder));
        let files = ["nodes", "recovery"].into_iter().filter_map(|folder| files(folder).ok()).flatten();
        // Files that were replaced stay under another extension.
        let paths = files
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| path.extension() == Some("toml".as_ref()));
        paths.filter(|path| NodeFile::read(path).is_ok_and(|file| file.node_id == node_id)).collect()
    }

    /// Into the mesh, as this node's owner.
    pub fn overlay(&self, node_id: &str) -> Result<Overlay, OverlayError> {
        let file = self.file_of(node_id).unwrap_or_else(|| Path::new(node_id).to_owned());
        Overlay::join(Arc::clone(self.fleet.cluster.network()), &self.program, &file)
    }
}

/// The files `owner`, `other` and `password`.
pub fn write_wallets(folder: &Path) -> Result<(), ScenarioError> {
    let failed = |source| ScenarioError::Folder { path: folder.to_owned(), source };
    for (name, key) in [("owner", OWNER), ("other", OTHER)] {
        let key = SecretKey::from_bytes(&key).map_err(|error| failed(std::io::Error::other(error)))?;
        let keystore = Keystore::write(&key, PASSWORD.as_bytes(), Cost::Cheap);
        let keystore = keystore.map_err(|error| failed(std::io::Error::other(error)))?;
        std::fs::write(folder.join(name), keystore).map_err(failed)?;
    }
    std::fs::write(folder.join("password"), PASSWORD).map_err(failed)
}

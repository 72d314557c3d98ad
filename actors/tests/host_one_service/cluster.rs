//! Runs one service on the nodes of a test.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::rc::Rc;
use std::time::{Duration, Instant};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use orama_actors::service::replicas::Record;
use orama_actors::shared::keyring::credentials;
use orama_config::grant::Credentials;
use orama_policy::{JoinAs, OtherNode, Policy, Sets, Variables};
use orama_testing::net::Loopback;
use orama_volume::vault::{AGENT_DIRECTORY, Vault};

use super::links::Links;

pub const SECRET: &str = "the cluster's secret";
pub const TEMPORARY: &str = env!("CARGO_TARGET_TMPDIR");
/// The time limit for any wait on a service. It allows for a busy machine.
const PATIENCE: Duration = Duration::from_secs(90);
const DATA: &str = "/opt/orama/.orama/data";

thread_local! {
    /// The networks of the test on this thread, by the numbers that it gave them.
    static NETWORKS: RefCell<BTreeMap<u8, Loopback>> = RefCell::default();
}

pub struct Cluster {
    service: &'static str,
    program: PathBuf,
    folder: tempfile::TempDir,
    /// No other test has these addresses, so tests can run side by side.
    network: Loopback,
    /// Replaces `network`, in a network namespace that no other test has.
    fixed: Option<[u8; 3]>,
    /// The running processes, by the last number of their address.
    running: RefCell<BTreeMap<u8, Child>>,
    /// The nodes' separate network links, or `None` if all share loopback.
    links: Option<Rc<Links>>,
    members: RefCell<Vec<u8>>,
    /// Whether the service runs as its profile's user, instead of root.
    is_unprivileged: bool,
}

impl Cluster {
    /// Creates a cluster with its own `/etc/hosts`, which only this thread and its children see. Clusters of
    /// one test have the same addresses if they have the same `network`.
    pub fn new(service: &'static str, program: PathBuf, network: u8) -> Self {
        let network = NETWORKS.with_borrow_mut(|all| *all.entry(network).or_insert_with(Loopback::reserve));
        // A profile cannot name a folder below /tmp, where the clone may be.
        let folder = tempfile::tempdir_in("/var/tmp").unwrap();
        fs::write(folder.path().join("hosts"), "").unwrap();
        unshare(CloneFlags::CLONE_NEWNS).expect("run as root: cargo xtask test host");
        let nothing = None::<&Path>;
        mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_PRIVATE, nothing).unwrap();
        mount(Some(&folder.path().join("hosts")), "/etc/hosts", nothing, MsFlags::MS_BIND, nothing).unwrap();
        let (running, members) = (RefCell::default(), RefCell::default());
        let cluster = Self {
            service,
            program,
            folder,
            network,
            running,
            members,
            fixed: None,
            links: None,
            is_unprivileged: false,
        };
        // An earlier run may have had the same addresses, and tests search the logs.
        cluster.remove_logs();
        cluster
    }

    /// Gives each node its own network link. This changes the nodes' addresses, so call it before starting
    /// any.
    pub fn apart(mut self, links: Rc<Links>) -> Self {
        self.links = Some(links);
        self
    }

    /// Runs the service as its profile's user. Call it before starting any node.
    pub fn unprivileged(mut self) -> Self {
        // That user may be unable to enter the folder in which the program was built.
        let (program, nothing) = (self.folder.path().join("program"), None::<&Path>);
        fs::set_permissions(self.folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
        File::create(&program).unwrap();
        mount(Some(&self.program), &program, nothing, MsFlags::MS_BIND, nothing).unwrap();
        (self.program, self.is_unprivileged) = (program, true);
        self
    }

    /// Uses the addresses that stored data names, in a network namespace of this thread. Call it before starting
    /// any node.
    pub fn at(mut self, network: [u8; 3]) -> Self {
        orama_testing::isolate_network();
        self.fixed = Some(network);
        self
    }

    pub fn ip(&self, node: u8) -> Ipv4Addr {
        match &self.links {
            Some(links) => links.ip(node),
            None => self.fixed.map_or(self.network.address(node), |[a, b, c]| Ipv4Addr::new(a, b, c, node)),
        }
    }

    pub fn program(&self) -> &Path {
        &self.program
    }

    pub fn process(&self, node: u8) -> u32 {
        self.running.borrow()[&node].id()
    }

    pub fn id(&self, node: u8) -> String {
        orama_protocol::node_id(self.ip(node))
    }

    /// Writes the cluster's members into the hosts file, as agents do.
    pub fn set_members(&self, members: &[u8]) {
        let line = |node: &u8| format!("{} {}.orama.internal\n", self.ip(*node), self.service);
        // Write in place, since the file is a bind mount and cannot be replaced by a rename.
        fs::write("/etc/hosts", members.iter().map(line).collect::<String>()).unwrap();
        self.members.replace(members.to_vec());
    }

    pub fn variables(&self, node: u8, joins: Option<JoinAs>) -> Variables {
        Variables { node_id: self.id(node), wg_ip: self.ip(node).into(), joins }
    }

    /// Returns the folder that stands for this node's data volume, and creates it on first use.
    pub fn volume(&self, node: u8) -> PathBuf {
        let volume = self.folder.path().join(node.to_string());
        if !volume.exists() {
            fs::create_dir_all(volume.join(AGENT_DIRECTORY)).unwrap();
            Vault::at(&volume).write_cluster_secret(SECRET).unwrap();
        }
        volume
    }

    /// Returns the shipped profile, rewritten to keep its data in this node's folder.
    pub fn policy(&self, node: u8) -> Policy {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../policies/{}.toml", self.service));
        let data = self.volume(node);
        let text = fs::read_to_string(file).unwrap().replace(DATA, data.to_str().unwrap());
        Policy::parse("profile", &text, &Sets::builtin()).unwrap()
    }

    /// Starts the service as an agent would, but without a sandbox. `more` adds environment variables.
    pub fn start(&self, node: u8, joins: Option<JoinAs>, more: &[(&str, &str)]) {
        let (policy, variables) = (self.policy(node), self.variables(node, joins));
        let data = policy.data_dir().unwrap();
        fs::create_dir_all(data).unwrap();
        let (uid, gid) = if self.is_unprivileged { (policy.uid, policy.gid) } else { (0, 0) };
        if self.is_unprivileged {
            chown(data, Some(uid), Some(gid)).unwrap();
        }
        let others =
            self.members.borrow().iter().filter(|other| **other != node).copied().collect::<Vec<_>>();
        let other = |node: u8| OtherNode { node_id: self.id(node), wg_ip: self.ip(node).into() };
        let replica = Record::load(self.service, &self.volume(node)).unwrap();
        replica.hand_over(&policy, &variables.node_id).unwrap();
        // A `Disk` that a test has mounted here lacks the agent's files, so fall back on the default secret.
        let held = credentials(&self.volume(node)).unwrap_or_else(|_| Credentials::of_cluster(SECRET));
        let common = replica.certify(held.common(others.into_iter().map(other).collect()));
        let command = |arguments: Vec<String>| {
            let log = File::options().create(true).append(true).open(self.log(node)).unwrap();
            let mut command = match &self.links {
                Some(_) => Links::command(node, &self.program),
                None => Command::new(&self.program),
            };
            command
                .args(arguments)
                .uid(uid)
                .gid(gid)
                .env_clear()
                .envs(policy.expand_env(&variables))
                .envs(more.iter().copied());
            command.current_dir(data).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
            command
        };
        for step in &policy.prepare {
            let expand = |template: &_| policy.expand(template, &variables);
            if step.unless_exists.as_ref().is_none_or(|path| !Path::new(&expand(path)).exists()) {
                assert!(command(step.args.iter().map(expand).collect()).status().unwrap().success());
            }
        }
        for (path, text) in policy.expand_files(&variables, &common) {
            orama_sandbox::write_private(&path, (uid, gid), text.as_bytes()).unwrap();
        }
        let process = command(policy.expand_args(&variables)).spawn().unwrap();
        assert!(self.running.borrow_mut().insert(node, process).is_none(), "it runs already");
    }

    pub fn log(&self, node: u8) -> String {
        format!("{TEMPORARY}/{}-{}.log", self.service, self.network.address(node))
    }

    fn remove_logs(&self) {
        for node in 0..=u8::MAX {
            let _absent = fs::remove_file(self.log(node));
        }
    }

    /// Waits until the node has logged this text twice more, so that a whole attempt lies between the two.
    pub async fn logs_twice(&self, node: u8, text: &str) {
        let count = || String::from_utf8_lossy(&fs::read(self.log(node)).unwrap()).matches(text).count();
        let before = count();
        self.wait(text, async || (count() >= before + 2).then_some(())).await;
    }

    pub fn has_exited(&self, node: u8) -> bool {
        self.running.borrow_mut().get_mut(&node).expect("it was started").try_wait().unwrap().is_some()
    }

    pub fn is_started(&self, node: u8) -> bool {
        self.running.borrow().contains_key(&node)
    }

    /// Kills the node's process. Unlike with `Disk::cut_power`, unsynced writes survive.
    pub fn cut(&self, node: u8) {
        let mut process = self.running.borrow_mut().remove(&node).expect("it runs");
        process.kill().unwrap();
        process.wait().unwrap();
    }

    pub fn stop(&self, node: u8) {
        let mut process = self.running.borrow_mut().remove(&node).expect("it runs");
        kill(Pid::from_raw(process.id() as i32), Signal::SIGTERM).unwrap();
        process.wait().unwrap();
    }

    /// Polls `look` until it returns a value, and panics after `PATIENCE`.
    pub async fn wait<T>(&self, what: &str, look: impl AsyncFn() -> Option<T>) -> T {
        let begun = Instant::now();
        loop {
            if let Some(found) = look().await {
                return found;
            }
            assert!(begun.elapsed() < PATIENCE, "no sign of {what}; see {} and its neighbours", self.log(1));
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.running.get_mut().values_mut() {
            let _ended_already = process.kill();
            let _status = process.wait();
        }
        if self.is_unprivileged {
            let _status = umount2(&self.program, MntFlags::MNT_DETACH);
        }
        if !std::thread::panicking() {
            self.remove_logs();
        }
    }
}

//! Runs one service as an agent would, on a loopback address, and records its peak memory and thread count.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use orama_policy::{Allowance, Common, Policy, Probe, Readiness, Sets, Variables};
use orama_sandbox::{Preparation, Prepared, Running, Watcher};

use super::{http, megabytes, program};

pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 81, 0, 1);
pub const TEMPORARY: &str = env!("CARGO_TARGET_TMPDIR");
pub const PATIENCE: Duration = Duration::from_secs(900);
const SECRET: &str = "the cluster's secret";
const SAMPLE_EVERY: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Peaks {
    pid: AtomicI32,
    memory_bytes: AtomicU64,
    threads: AtomicU64,
}

pub struct Service {
    policy: Policy,
    prepared: Prepared,
    running: Option<Running>,
    watcher: Watcher,
    refusals: Arc<Mutex<Vec<String>>>,
    peaks: Arc<Peaks>,
    /// The steps that exceeded a limit. They fail the test only at its end, so that one long run shows them
    /// all.
    excesses: Mutex<Vec<String>>,
    _folder: tempfile::TempDir,
}

pub fn at(port: u16) -> SocketAddr {
    (ADDRESS, port).into()
}

pub fn secret_of(service: &str) -> String {
    Common::new(SECRET, Vec::new()).secret_of(service).to_string()
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn variables() -> Variables {
    Variables { node_id: orama_protocol::node_id(ADDRESS), wg_ip: ADDRESS.into(), joins: None }
}

pub fn built(service: &str) -> PathBuf {
    let (module, package, tags, name) = match service {
        "rqlite" | "registry" => {
            ("rqlite", "github.com/rqlite/rqlite/v8/cmd/rqlited", ",sqlite_omit_load_extension", "rqlited")
        }
        "ipfs" => ("ipfs", "github.com/ipfs/kubo/cmd/ipfs", ",nofuse", "ipfs"),
        "ipfs-cluster" => {
            (service, "github.com/ipfs-cluster/ipfs-cluster/cmd/ipfs-cluster-service", "", service)
        }
        "olric" => (service, ".", "", "olric-server"),
        _ => (service, ".", "", service),
    };
    let (module, tags) = (repository().join("services").join(module), format!("osusergo,netgo{tags}"));
    program::built(&module, package, (name == "rqlited", &tags), Path::new(TEMPORARY).join(name))
}

/// Copies the service's files from `image/` into `folder`, and returns its profile rewritten to use them.
fn profile(service: &str, folder: &Path) -> Policy {
    let here = |text: String| text.replace(&format!("/etc/orama/{service}"), folder.to_str().unwrap());
    fs::create_dir(folder).unwrap();
    for file in fs::read_dir(repository().join("image").join(service)).into_iter().flatten().flatten() {
        let text = here(fs::read_to_string(file.path()).unwrap()).replace("interface: orama0", "");
        fs::write(folder.join(file.file_name()), text.replace("0.0.0.0", &ADDRESS.to_string())).unwrap();
    }
    let text = here(fs::read_to_string(repository().join(format!("policies/{service}.toml"))).unwrap());
    // There is no cluster DNS here, and Olric's only peer is itself.
    let text = text.replace("OLRIC_PEERS = \"${name}.orama.internal\"", "OLRIC_PEERS = \"${wg_ip}\"");
    let policy = Policy::parse(service, &text, &Sets::builtin()).unwrap();
    let disk_bytes = Some((megabytes() * 12_000_000).max(1 << 30));
    policy.with_allowance(Allowance { memory_bytes: policy.cgroup.memory_bytes, disk_bytes, copies: 0 })
}

fn cgroup_base() -> PathBuf {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let mount = mounts.lines().find(|line| line.contains(" cgroup2 ")).expect("a cgroup2 file system");
    Path::new(mount.split(' ').nth(1).unwrap()).join("orama-heavy-use")
}

impl Peaks {
    /// Samples the thread count and the memory that the kernel cannot reclaim, until the `Service` is
    /// dropped.
    fn sample(self: Arc<Self>) {
        while Arc::strong_count(&self) > 1 {
            let status = fs::read_to_string(format!("/proc/{}/status", self.pid.load(Ordering::Relaxed)));
            let number = |name: &str| {
                let line = status.as_deref().ok()?.lines().find_map(|line| line.strip_prefix(name))?;
                line.split_whitespace().next()?.parse::<u64>().ok()
            };
            let kibibytes: u64 = ["RssAnon:", "RssShmem:", "VmPTE:"].into_iter().filter_map(number).sum();
            self.memory_bytes.fetch_max(kibibytes << 10, Ordering::Relaxed);
            self.threads.fetch_max(number("Threads:").unwrap_or(0), Ordering::Relaxed);
            std::thread::sleep(SAMPLE_EVERY);
        }
    }
}

impl Service {
    pub fn start(name: &str) -> Self {
        // A profile cannot name a path below /tmp, where the build folder may be.
        let folder = tempfile::tempdir_in("/var/tmp").unwrap();
        let root = folder.path().canonicalize().unwrap();
        let (policy, program) = (profile(name, &root.join("etc")), built(name).canonicalize().unwrap());
        let (variables, common, base) = (variables(), Common::new(SECRET, Vec::new()), cgroup_base());
        let preparation = Preparation::new(&policy, &variables).base(&base).data(&root).common(&common);
        let prepared =
            preparation.command(&program, policy.expand_args(&variables)).without_limits().prepare();
        let (refusals, peaks) = (Arc::<Mutex<Vec<String>>>::default(), Arc::<Peaks>::default());
        let (seen, sampled) = (Arc::clone(&refusals), Arc::clone(&peaks));
        let watcher =
            Watcher::start(move |refusal| seen.lock().unwrap().push(refusal.call.describe())).unwrap();
        std::thread::spawn(move || sampled.sample());
        fs::write(format!("{TEMPORARY}/heavy-{name}.log"), "").unwrap();
        let mut service = Self {
            policy,
            prepared: prepared.unwrap(),
            running: None,
            watcher,
            refusals,
            peaks,
            excesses: Mutex::default(),
            _folder: folder,
        };
        service.spawn();
        service
    }

    fn log(&self) -> String {
        format!("{TEMPORARY}/heavy-{}.log", self.policy.name)
    }

    fn spawn(&mut self) {
        let log = File::options().append(true).open(self.log()).unwrap();
        let mut running = self.prepared.spawn(log.try_clone().unwrap().into(), log.into()).unwrap();
        self.watcher.add(running.take_listener().unwrap());
        self.peaks.pid.store(running.pid(), Ordering::Relaxed);
        self.running = Some(running);
        let Readiness::Probe { probe, .. } = &self.policy.readiness else { panic!("no probe") };
        self.wait("readiness", || self.answers(probe));
    }

    fn answers(&self, probe: &Probe) -> bool {
        let Probe::Http(url) = probe else { panic!("not an HTTP probe") };
        let url = self.policy.expand(url, &variables());
        let (address, path) = url["http://".len()..].split_once('/').unwrap();
        let request = http::Request::get(address.parse().unwrap(), &format!("/{path}"));
        request.try_send(&mut std::io::sink()).is_ok_and(|status| status / 100 == 2)
    }

    pub fn wait(&self, what: &str, is_done: impl Fn() -> bool) {
        let begun = Instant::now();
        while !is_done() {
            self.assert_runs(what);
            assert!(begun.elapsed() < PATIENCE, "no sign of {what}; see {}", self.log());
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn assert_runs(&self, what: &str) {
        assert_eq!(*self.refusals.lock().unwrap(), [""; 0], "refused during {what}");
        let exit = self.running.as_ref().unwrap().try_wait().unwrap();
        assert_eq!(exit, None, "during {what}; see {}", self.log());
    }

    /// Runs `work`, and then checks that the service is alive and has stayed within its limits.
    pub fn step<T>(&self, what: &str, work: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let result = work();
        self.assert_runs(what);
        assert!(self.answers(&self.policy.liveness.as_ref().unwrap().probe), "not alive after {what}");
        let [memory, threads] =
            [&self.peaks.memory_bytes, &self.peaks.threads].map(|it| it.swap(0, Ordering::Relaxed));
        let (name, limits) = (&self.policy.name, self.policy.cgroup);
        let line =
            format!("{name}: {what}: {:.1?}, {} MiB, {threads} threads", begun.elapsed(), memory >> 20);
        println!("{line}");
        if Some(memory) >= limits.memory_bytes || Some(threads) >= limits.pids {
            self.excesses.lock().unwrap().push(line);
        }
        result
    }

    /// Kills the service and starts it again.
    pub fn restart(&mut self) {
        self.kill();
        self.spawn();
        self.step("after a restart", || ());
    }

    pub fn kill(&mut self) {
        if let Some(running) = self.running.take() {
            let _ended_already = running.kill_all();
            let _status = running.wait_blocking();
        }
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let exit = self.running.as_ref().map(Running::try_wait);
            println!("exit: {exit:?}; refused: {:?}; see {}", self.refusals.lock(), self.log());
        }
        self.kill();
        let _in_use = self.prepared.cgroup().remove().and_then(|()| fs::remove_dir(cgroup_base()));
        if !std::thread::panicking() {
            assert_eq!(*self.excesses.lock().unwrap(), [""; 0], "above {:?}", self.policy.cgroup);
        }
    }
}

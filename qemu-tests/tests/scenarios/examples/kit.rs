//! The shipped examples as folders for `--service`, a cluster that runs them, and their real clients.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use orama_protocol::agent::Status;
use orama_wallet::SecretKey;
use qemu_tests::net::Namespace;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::{OWNER, OwnedCluster};
use qemu_tests::process::Process;
pub use qemu_tests::process::output;
use qemu_tests::vm::Start;
use serde_json::Value;

use crate::providers::unlock;

pub const NODE: &str = "node-10.0.0.1";
pub const TOKEN: &str = "first-token-4f1c";
pub const PUBLIC_NAME: &str = "notes.example.com";
pub const UPDATE_URL: &str = "http://10.0.2.2:8480";
/// The limit for a node to stop all its services, and for `orama connect` to open its port.
const PATIENCE: Duration = Duration::from_secs(300);
const HTTP_PORTS: [(&str, u16); 3] = [("node", 8081), ("tomcat", 8082), ("nginx", 8083)];

pub fn path(folder: &Path, name: &str) -> String {
    folder.join(name).display().to_string()
}

/// Copies these examples into `folder`, each with the packages that its profile names, and writes the credentials.
pub fn unpack(folder: &Path, names: &[&str]) {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../dist/share/orama/examples");
    for name in names {
        let profile = fs::read_to_string(examples.join(format!("{name}/{name}.toml"))).or_fail();
        let packages =
            profile.lines().find_map(|line| line.strip_prefix("# Packages: ")).expect("its packages");
        fs::create_dir_all(folder.join(name)).or_fail();
        link_packages("bookworm", packages, &folder.join(name).join("root"));
        output(Command::new("cp").arg("-r").arg(examples.join(name)).arg(folder)).unwrap();
    }
    let made = rcgen::generate_simple_self_signed([PUBLIC_NAME.to_owned()]).or_fail();
    fs::write(folder.join("tls"), made.signing_key.serialize_pem() + &made.cert.pem()).or_fail();
    fs::write(folder.join("token"), format!("{TOKEN} \r\n")).or_fail();
}

/// Makes `root` from these packages of a Debian suite, as hard links into a cache.
pub fn link_packages(suite: &str, packages: &str, root: &Path) {
    let cache = PathBuf::from(crate::own_service::debian_12()).with_file_name("example-roots");
    fs::create_dir_all(&cache).or_fail();
    let lock = fs::File::open(&cache).or_fail();
    lock.lock().or_fail();
    let cached = cache.join(format!("{suite}-{packages}"));
    if !cached.exists() {
        let partial = tempfile::tempdir_in(&cache).or_fail();
        let extract =
            ["--variant=extract", "--mode=chrootless", "--skip=check/chrootless", "--include", packages];
        output(Command::new("mmdebstrap").args(extract).arg(suite).arg(partial.path().join("root"))).unwrap();
        fs::rename(partial.keep(), &cached).or_fail();
    }
    output(Command::new("cp").arg("-alT").arg(cached.join("root")).arg(root)).unwrap();
}

pub fn owner() -> String {
    SecretKey::from_bytes(&OWNER).or_fail().public_key().address().to_string()
}

/// Adds the services to the published image, and returns the disk image in the folder `out`.
fn build(owned: &OwnedCluster, published: &Path, names: &[&str], out: &str, more: &[&str]) -> String {
    let folder = owned.fleet.folder();
    let services = Vec::from_iter(names.iter().map(|name| format!("--service={}", path(folder, name))));
    let (from, out) = (published.to_str().expect("a path"), path(folder, out));
    let mut build = vec!["image", "build", "--from", from, "--out", &out];
    build.extend(services.iter().map(String::as_str).chain(more.iter().copied()));
    owned.orama::<Value>(&build).or_fail()["disk"].as_str().expect("a disk").to_owned()
}

/// Adds the services to the published image, boots all machines from it and enrolls the first.
pub fn boot(owned: &mut OwnedCluster, published: &Path, names: &[&str], machines: usize) {
    boot_with_room(owned, published, names, machines, 1);
}

/// Like [`boot`], with data partitions of this size.
pub fn boot_with_room(
    owned: &mut OwnedCluster,
    published: &Path,
    names: &[&str],
    machines: usize,
    gibibytes: u64,
) {
    let folder = owned.fleet.folder().to_owned();
    let (image, disk) = (build(owned, published, names, "image", &[]), path(&folder, "customized.img"));
    let customize =
        ["image", "customize", &image, "--owner", &owner(), "--update-url", UPDATE_URL, "--out", &disk];
    owned.orama::<Value>(&customize).or_fail();
    qemu_tests::disk::enlarge_to(disk.as_ref(), gibibytes).or_fail();
    for machine in 0..machines {
        let machine = owned.fleet.machine(machine);
        machine.reflash(disk.as_ref()).or_fail();
        machine.set_memory_mib(2048);
        machine.start_from(Start::Firmware);
    }
    owned.fleet.start_enrolling(0..machines).or_fail();
    owned.begins().or_fail();
    for name in ["tls", "token"].into_iter().filter(|_| names.contains(&"notes")) {
        owned
            .with_wallet(&["service", "credential", "notes", name, "--file", &path(&folder, name), "--yes"])
            .or_fail();
    }
}

/// Enrolls the next machines until the cluster has so many nodes, each with these services. `postgres` runs only
/// at its home, the first node.
pub fn grow(owned: &mut OwnedCluster, nodes: usize, names: &[&str]) {
    let names = &Vec::from_iter(names.iter().copied().filter(|name| *name != "postgres"));
    for machine in 1..nodes {
        let node = owned.joins(machine).or_fail();
        healthy(owned, &node, names);
    }
    owned.lead_through(0..nodes);
    owned.wait_healthy(nodes);
}

/// Reboots one of the machines that were enrolled in order, and unlocks it with the wallet.
pub fn reboot(owned: &mut OwnedCluster, machine: usize) {
    let node = format!("node-10.0.0.{}", machine + 1);
    owned.orama::<Value>(&["node", "command", "reboot", &node, "--yes"]).or_fail();
    owned.fleet.machine(machine).wait_for("orama: rebooting", PATIENCE).or_fail();
    unlock(owned, machine, &node);
}

/// Builds and signs a newer release with the same services, and updates all nodes to it. The caller must have
/// started a `Publisher`, the update server, on the scenario's folder.
pub fn update(owned: &OwnedCluster, published: &Path, names: &[&str]) {
    let version = concat!(env!("CARGO_PKG_VERSION"), ".2");
    build(owned, published, names, "next", &["--version", version]);
    let [from, to] = ["next", "releases"].map(|name| path(owned.fleet.folder(), name));
    let release =
        ["release", "build", "--level", "1", "--sign", "--signer", &owner(), "--from", &from, "--to", &to];
    owned.with_wallet(&release).or_fail();
    owned.printed_with_wallet(&["node", "update", "--all", "--now", "--unlock", "--wait", "30m"]);
    owned.wait_report("the new release", |report| {
        report.nodes.iter().all(|node| node.healthy && node.version == version)
    });
}

/// Starts `orama connect` with these arguments, and returns it with what it printed about its port.
pub fn connect(owned: &OwnedCluster, arguments: &[&str]) -> (Process, Value) {
    let log = tempfile::Builder::new().prefix("connect-").suffix(".log").tempfile_in(owned.fleet.folder());
    let log = log.or_fail().into_temp_path().keep().or_fail();
    let mut orama = owned.fleet.network().command(&owned.program);
    orama.args(["--json", "connect"]).args(arguments).env_clear().envs(owned.access.clone());
    let mut orama = Process::start("orama", orama, &log).or_fail();
    let printed = || {
        let text = fs::read_to_string(&log).or_fail();
        text.lines().flat_map(serde_json::from_str::<Value>).find(|line| line["listen"].is_string())
    };
    orama.wait_until("a local port", PATIENCE, || printed().is_some()).or_fail();
    (orama, printed().expect("it was there"))
}

/// Returns the local address and port that `connect` printed.
pub fn listen(printed: &Value) -> String {
    printed["listen"].as_str().expect("an address").to_owned()
}

/// Waits until every service is healthy. None of the `examples` may have been refused a system call.
pub fn healthy(owned: &OwnedCluster, node: &str, examples: &[&str]) -> Status {
    owned.wait("healthy services", || {
        let status = owned.status(node).map_err(|error| error.to_string())?;
        for service in examples.iter().filter_map(|name| status.services.get(*name)) {
            assert_eq!((&*service.seccomp, service.refusals), ("enforce", 0), "{service:?}");
        }
        let has_all = examples.iter().all(|name| status.services.contains_key(*name));
        let is_healthy = has_all && status.services.values().all(|service| service.healthy);
        if is_healthy { Ok(status) } else { Err(format!("{:?}", status.services)) }
    })
}

/// Kills the newest process of this user in a network namespace of the test.
pub fn kill_newest(network: &Namespace, uid: u32) {
    let namespace = network.run(|| fs::read_link("/proc/thread-self/ns/net")).or_fail();
    let started = |process: PathBuf| -> Option<(u64, i32)> {
        let is_ours =
            process.metadata().ok()?.uid() == uid && fs::read_link(process.join("ns/net")).ok()? == namespace;
        let stat = fs::read_to_string(process.join("stat")).ok().filter(|_| is_ours)?;
        Some((
            stat.rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?,
            stat.split(' ').next()?.parse().ok()?,
        ))
    };
    let all = fs::read_dir("/proc").or_fail().flatten().filter_map(|entry| started(entry.path()));
    let mut newest_first =
        std::collections::BTreeSet::from_iter(all).into_iter().rev().map(|(_, pid)| Pid::from_raw(pid));
    // A process may end after it was listed, as PostgreSQL's does when its client leaves. The next newest is killed then.
    let pid = newest_first.find(|pid| kill(*pid, Signal::SIGKILL).is_ok()).expect("a process of the service");
    orama_testing::wait::blocking::until("its parent reaps it", || kill(pid, None).is_err());
}

/// Runs curl, psql and pgbench against one machine.
#[derive(Clone)]
pub struct Client<'a> {
    pub network: &'a Namespace,
    pub folder: &'a Path,
    pub address: &'a str,
    /// Where the public name of `notes` leads.
    pub public: String,
    pub token: &'a str,
    /// The password of PostgreSQL.
    pub password: String,
}

impl Client<'_> {
    pub fn write(&self, service: &str, value: &str) -> Result<String, String> {
        let file = path(self.folder, "body");
        if service == "postgres" {
            let sql = format!("DROP TABLE IF EXISTS kept; CREATE TABLE kept AS SELECT '{value}' AS value");
            fs::write(&file, sql).or_fail();
            let mut psql = self.postgres(&["psql", "-1", "-v", "ON_ERROR_STOP=1", "-f", "-"]);
            return output(psql.stdin(fs::File::open(file).or_fail()));
        }
        fs::write(&file, value).or_fail();
        output(self.curl(service).args(["-T", &file]))
    }

    pub fn read(&self, service: &str) -> Result<String, String> {
        match service {
            "postgres" => {
                output(&mut self.postgres(&["psql", "-Atc", "TABLE kept"])).map(|row| row.trim().into())
            }
            _ => output(&mut self.curl(service)),
        }
    }

    /// Everyday work that a start and one request do not show.
    pub fn work(&self, service: &str) {
        let large = "0123456789".repeat(300_000);
        self.write(service, &large).unwrap();
        assert!(self.read(service).unwrap() == large, "{service} has changed a large value");
        if service != "postgres" {
            let cookie = format!("Cookie: a={}", "b".repeat(3000));
            output(self.curl(service).args(["-H", &cookie, "--range", "5-9", "--compressed"])).unwrap();
            return;
        }
        let upkeep = [
            "psql",
            "-c",
            "VACUUM FULL",
            "-c",
            "CREATE DATABASE a",
            "-c",
            "DROP DATABASE a",
            "-c",
            "CHECKPOINT",
        ];
        let parallel =
            "SET force_parallel_mode = on; SELECT count(DISTINCT filler || aid) FROM pgbench_accounts";
        for command in
            [&["pgbench", "-iq"][..], &["pgbench", "-c4", "-t50"], &["psql", "-c", parallel], &upkeep]
        {
            output(&mut self.postgres(command)).unwrap();
        }
    }

    /// Changes a setting that lasts, and vacuums a table of 313 MB, which takes 64 MiB of shared memory.
    pub fn administer_postgres(&self) {
        let statements = [
            "ALTER SYSTEM SET log_statement = 'ddl'",
            "SELECT pg_reload_conf()",
            "CREATE UNLOGGED TABLE wide WITH (fillfactor = 10) AS SELECT n, repeat('x', 700) FROM generate_series(1, 40000) n",
            "CREATE INDEX ON wide (n); CREATE INDEX ON wide (n DESC)",
            "VACUUM wide",
            "DROP TABLE wide",
        ];
        for statement in statements {
            output(&mut self.postgres(&["psql", "-c", statement])).unwrap();
        }
    }

    fn curl(&self, service: &str) -> Command {
        let mut curl = self.network.command("/usr/bin/curl");
        curl.env_clear().args([
            "-sSf",
            "--max-time",
            "120",
            "-H",
            &format!("Authorization: Bearer {}", self.token),
        ]);
        match HTTP_PORTS.iter().find(|(name, _)| *name == service) {
            Some((_, port)) => curl.arg(format!("http://{}:{port}/{service}", self.address)),
            None => curl
                .args(["--cacert", &path(self.folder, "tls"), "--connect-to", &format!("::{}", self.public)])
                .arg(format!("https://{PUBLIC_NAME}/note")),
        };
        curl
    }

    pub fn postgres(&self, command: &[&str]) -> Command {
        let mut client = self.network.command("/usr/sbin/chroot");
        client.env_clear().env("PATH", "/usr/lib/postgresql/15/bin");
        client.envs([("PGHOST", self.address), ("PGUSER", "postgres"), ("PGPASSWORD", &self.password)]);
        client.arg(self.folder.join("postgres/root")).args(command);
        client
    }
}

/// A client of the first node. Its public name leads to port 443.
pub fn client(owned: &OwnedCluster) -> Client<'_> {
    let (network, folder) = (owned.fleet.network(), owned.fleet.folder());
    let public = format!("{}:443", owned.fleet.public_address(0));
    Client { network, folder, address: "10.0.0.1", public, token: TOKEN, password: String::new() }
}

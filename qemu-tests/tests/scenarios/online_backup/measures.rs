//! The figures of `cargo xtask bench postgres`, printed as words with their numbers.

use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::vm::Inside;
use serde_json::Value;

use crate::examples::kit::{self, Client, NODE, output};
use crate::total_loss::s3;

/// The host, as the nodes see it.
const HOST: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 2);
const AGENT_PID: u32 = 1;
/// The pause between two queries during a move, which is also the resolution of its measurement.
const PROBE_EVERY: Duration = Duration::from_millis(50);

/// Backs the database up under load, and then does the same with `pg_dumpall | age | rclone rcat`.
pub fn backup(owned: &OwnedCluster, inside: &Inside, client: &Client<'_>) {
    let folder = owned.fleet.folder();
    let server = s3::S3::start(owned.fleet.network().command(s3::rclone()), HOST, folder);
    let settings = kit::path(folder, "settings.toml");
    std::fs::write(&settings, format!("[backup]\ninterval_minutes = 0\n{}", server.settings())).or_fail();
    owned.with_wallet(&["config", "apply", &settings, "--yes"]).or_fail();
    let status: Value = owned.run(&["backup", "status"], &[0, 1]).or_fail();

    let pid_of = |service: &str| owned.status(NODE).or_fail().services[service].pid.expect("it runs");
    let (database, ours) = (pid_of("postgres"), [AGENT_PID, pid_of("gateway")]);
    ours.iter().for_each(|pid| inside.reset_peak_memory(*pid).or_fail());
    let mut summary = Value::Null;
    let seconds = under_load(client, || summary = owned.orama(&["backup", "create"]).or_fail());
    let [agent, gateway] = ours.map(|pid| inside.peak_memory_kib(pid).or_fail() >> 10);
    assert_eq!(pid_of("postgres"), database, "the backup has stopped the database");
    let bytes = summary["parts"]["postgres_10.0.0.1"].as_u64().expect("a part");

    let recipient = status["recipient"].as_str().expect("a key");
    let theirs = under_load(client, || pipeline(owned, client, &server, recipient));
    println!(
        "\nexport-bytes {bytes} backup-seconds {seconds:.2} pipeline-seconds {theirs:.2} agent-peak {agent} \
         gateway-peak {gateway}"
    );
}

/// Returns the seconds that `work` takes. pgbench runs meanwhile, and none of its transactions may fail.
fn under_load(client: &Client<'_>, work: impl FnOnce() + Send) -> f64 {
    std::thread::scope(|scope| {
        let began = Instant::now();
        let worker = scope.spawn(move || {
            work();
            began.elapsed().as_secs_f64()
        });
        while !worker.is_finished() {
            let report = output(&mut client.postgres(&["pgbench", "-n", "-c2", "-T2"])).unwrap();
            assert!(report.contains("number of failed transactions: 0 "), "{report}");
        }
        worker.join().expect("the work succeeds")
    })
}

fn pipeline(owned: &OwnedCluster, client: &Client<'_>, server: &s3::S3, recipient: &str) {
    let mut dump = client.postgres(&["pg_dumpall"]).stdout(Stdio::piped()).spawn().or_fail();
    let mut age = Command::new("age");
    age.args(["--recipient", recipient]).stdin(dump.stdout.take().expect("it is piped"));
    let mut age = age.stdout(Stdio::piped()).spawn().or_fail();
    let mut rclone = owned.fleet.network().command(s3::rclone());
    rclone.env_clear().args(["rcat", "--config", "", "--s3-provider", "Rclone", "--s3-no-check-bucket"]);
    rclone.args(["--s3-access-key-id", s3::KEY_ID, "--s3-secret-access-key", s3::SECRET, "--s3-endpoint"]);
    rclone.args([format!("http://{}", server.address), format!(":s3:{}/pipeline.age", s3::BUCKET)]);
    let sent = rclone.stdin(age.stdout.take().expect("it is piped")).status();
    assert!([sent, age.wait(), dump.wait()].into_iter().all(|status| status.or_fail().success()));
}

/// Moves the database to the node with this address, and prints the longest time in which neither node answered.
pub fn stop_of_a_move(owned: &OwnedCluster, client: &Client<'_>, target: &str) {
    let both = format!("{},{target}", client.address);
    let is_served = |address: &str| {
        let client = Client { address, ..client.clone() };
        output(client.postgres(&["psql", "-c", "TABLE pgbench_branches"]).env("PGCONNECT_TIMEOUT", "2"))
    };
    let (mut served, mut longest) = (Instant::now(), Duration::ZERO);
    std::thread::scope(|scope| {
        let to = format!("node-{target}");
        let mover =
            scope.spawn(move || owned.with_wallet(&["service", "move", "postgres", "--to", &to, "--yes"]));
        while !mover.is_finished() {
            if is_served(&both).is_ok() {
                (longest, served) = (longest.max(served.elapsed()), Instant::now());
            }
            std::thread::sleep(PROBE_EVERY);
        }
        mover.join().expect("the CLI runs").or_fail();
    });
    owned.wait("the database on its new node", || is_served(target));
    println!("\nmove-stop-seconds {:.2}", longest.max(served.elapsed()).as_secs_f64());
}

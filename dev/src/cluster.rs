//! `orama dev up`: starts the control plane and a process for each machine, enrolls them with the CLI, and registers the
//! cluster as an environment.

use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use orama_protocol::gateway::FleetReport;
use orama_protocol::{ENROLL_PORT, fleet};
use tokio::process::Command;

use crate::node::REBOOT;
use crate::place::{self, Place};
use crate::{Failure, background, host, quote, say};

const BANNER: &str =
    "DEVELOPMENT CLUSTER: no encryption at rest, no WireGuard, no sandbox. Keep nothing of value in it.";
/// How the last line of a successful start begins.
pub const LAST_LINE: &str = "stop it     ";
const STEP_LIMIT: Duration = Duration::from_secs(60);
/// Added for each node when all are waited for, as they share this machine.
const NODE_LIMIT: Duration = Duration::from_secs(3);

#[derive(clap::Args)]
pub struct Up {
    /// Boot blank machines from this raw disk image, at 10.77.N.101 and up. Needs root; their data is not encrypted.
    #[arg(long, value_name = "IMAGE", conflicts_with_all = ["spare", "without_guardians"])]
    pub(crate) image: Option<PathBuf>,
    /// Number of nodes to enroll, or of machines with --image.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=100))]
    pub(crate) nodes: u8,
    /// Number of further machines that wait for `orama node enroll`.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=99))]
    spare: u8,
    /// Return once the cluster is ready, and leave it running until `orama dev down`.
    #[arg(long, short)]
    pub(crate) detach: bool,
    /// Leave the host's guardians off and do not wait for nodes to unlock, to practice `orama node unlock`.
    #[arg(long)]
    without_guardians: bool,
    #[command(flatten)]
    pub(crate) place: Place,
}

impl Up {
    /// These options without `--detach`.
    pub(crate) fn foreground_arguments(&self) -> Vec<OsString> {
        let Self { image, nodes, spare, detach: _, without_guardians, place: Place { folder, network } } =
            self;
        let mut words = vec![format!("--nodes={nodes}"), format!("--network={network}")];
        words.extend(image.is_none().then(|| format!("--spare={spare}")));
        words.extend(without_guardians.then(|| "--without-guardians".into()));
        let mut words: Vec<OsString> = words.into_iter().map(Into::into).collect();
        words.push([OsString::from("--folder="), folder.into()].into_iter().collect());
        words.extend(
            image.iter().map(|image| OsString::from_iter([OsString::from("--image="), image.into()])),
        );
        words
    }
}

struct Cluster {
    up: Up,
    cli: PathBuf,
    claim: File,
}

/// Runs until SIGINT or SIGTERM.
pub async fn run(mut up: Up, cli: PathBuf) -> Result<(), Failure> {
    say(BANNER);
    let began = Instant::now();
    let folder = &mut up.place.folder;
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(folder.join("policies/sets"));
    made.map_err(|error| format!("cannot create {}: {error}; choose another --folder", folder.display()))?;
    *folder = folder.canonicalize()?;
    let claim = background::claim(folder)?;
    place::check_unused(&up.place)?;
    tracing_subscriber::fmt()
        .with_env_filter("info,actix_server=warn,actix_http=off")
        .with_ansi(false)
        .with_writer(File::options().append(true).create(true).open(up.place.folder.join("host.log"))?)
        .init();
    place::furnish(&up.place)?;
    let gateway = host::start(&up.place, !up.without_guardians).await?;
    let cluster = Cluster { up, cli, claim };
    let ready = async {
        let environment = cluster.register().await?;
        cluster.start_machines().await?;
        cluster.describe(environment.as_deref(), began.elapsed());
        std::future::pending().await
    };
    tokio::select! {
        failed = ready => failed,
        () = gateway.wait() => Ok(()),
    }
}

impl Cluster {
    /// Adds the cluster to the user's environments and selects it. A user without a home has none.
    async fn register(&self) -> Result<Option<String>, Failure> {
        let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let homes: Vec<_> = ["HOME", "XDG_CONFIG_HOME"].into_iter().filter(is_set).collect();
        if homes.is_empty() {
            return Ok(None);
        }
        let place = &self.up.place;
        let name = place.name();
        let [url, ca, key, keystore, password] = place::variables(place).map(|(_, value)| value);
        let add = ["env", "add", &name, &url, "--ca-file", &ca, "--api-key-file", &key];
        let wallet = ["--keystore", &keystore, "--password-file", &password];
        for words in [&[&add[..], &wallet].concat()[..], &["env", "use", &name]] {
            let mut command = Command::new(&self.cli);
            command.env_clear().envs(homes.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
            output(command, words).await.map_err(|error| {
                format!(
                    "{error}\nif `{name}` is another cluster of yours, choose another --network and --folder"
                )
            })?;
        }
        Ok(Some(name))
    }

    async fn start_machines(&self) -> Result<(), Failure> {
        let Up { nodes, spare, without_guardians, ref place, .. } = self.up;
        for number in 1..=nodes + spare {
            let is_enrolled = place.machine(number).join("token.json").exists();
            self.power_on(number)?;
            if is_enrolled {
                continue;
            }
            let public = place.public(number);
            until(STEP_LIMIT, async || Ok(tokio::net::TcpStream::connect((public, ENROLL_PORT)).await?))
                .await?;
            if number <= nodes && !without_guardians {
                self.enroll(&public.to_string()).await?;
            } else {
                say(&format!("machine {number} is waiting for enrollment at {public}"));
            }
        }
        if without_guardians {
            return Ok(());
        }
        // Not `monitor report`, which also fails when this machine's disk is nearly full.
        until(STEP_LIMIT + NODE_LIMIT * nodes.into(), async || {
            let status: serde_json::Value = serde_json::from_str(&self.orama(&["--json", "status"]).await?)?;
            let report: FleetReport = serde_json::from_value(status["report"].clone())?;
            match fleet::nodes(&report).filter(|node| fleet::is_well(node)).count() {
                healthy if healthy >= usize::from(nodes) => Ok(()),
                healthy => {
                    let logs = place.folder.join("machine-*/console.log");
                    let cause = format!("only {healthy} of {nodes} nodes are healthy");
                    Err(format!("cannot start the cluster: {cause}; see {}", logs.display()).into())
                }
            }
        })
        .await
    }

    fn power_on(&self, number: u8) -> Result<(), Failure> {
        let place = &self.up.place;
        let folder = place.machine(number);
        fs::create_dir_all(&folder)?;
        let mut command = Command::new(&self.cli);
        command
            .args(["dev", "node", &number.to_string(), "--network", &place.network.to_string(), "--folder"])
            .arg(&place.folder)
            .current_dir(&folder)
            .process_group(0)
            .stdin(Stdio::piped())
            // A node prints nothing there. It shares the lock, so that `down` also waits for the nodes.
            .stdout(self.claim.try_clone()?)
            .stderr(File::create(folder.join("console.log"))?);
        actix_rt::spawn(async move {
            while boot(&mut command).await == Some(REBOOT.into()) {}
            say(&format!("machine {number} is off: see {}/console.log", folder.display()));
        });
        Ok(())
    }

    async fn enroll(&self, address: &str) -> Result<(), Failure> {
        let file = self.up.place.folder.join("invite");
        orama_files::replace(&file, self.orama(&["node", "invite"]).await?.as_bytes(), 0o600)?;
        let words = ["node", "enroll", "--node-ip", address, "--token-file", "invite", "--wait", "1m"];
        say(self.orama(&words).await?.trim_end());
        Ok(fs::remove_file(file)?)
    }

    /// Runs the CLI against this cluster, whatever the user has configured.
    async fn orama(&self, words: &[&str]) -> Result<String, Failure> {
        let place = &self.up.place;
        let mut command = Command::new(&self.cli);
        command.current_dir(&place.folder).env_clear().envs(place::variables(place));
        command.env("XDG_CONFIG_HOME", &place.folder);
        output(command, words).await
    }

    fn describe(&self, environment: Option<&str>, elapsed: Duration) {
        let Up { nodes, without_guardians, ref place, .. } = self.up;
        let (folder, gateway, agent) = (place.folder.display(), place.gateway(), place.address(2));
        let state = if without_guardians { "powered on" } else { "up" };
        say(&format!("{nodes} nodes are {state} after {:.1} s\n", elapsed.as_secs_f64()));
        if without_guardians {
            say("guardians   off: a node stays locked unless the other nodes hold enough of its shares");
            say("unlock      with `orama node unlock --recovery FILE --node-ip IP`");
        }
        match environment {
            Some(name) => say(&format!("environment {name} is now current; try `orama status --env {name}`")),
            None => say(&format!("variables   in {folder}/env")),
        }
        if environment.is_some() && std::env::var_os("ORAMA_GATEWAY").is_some_and(|url| url != *gateway) {
            say("warning     ORAMA_GATEWAY names another cluster; unset it, or pass --env");
        }
        say(&format!("fleet page  {gateway}/ (key in {folder}/gateway/admin.key)"));
        say(&format!("API         {gateway}/v1/openapi.json"));
        let token = format!("{folder}/machine-1/mounted/agent/agent.token");
        say(&format!("agents      http://{agent}:9998 and up (token in {token})"));
        say(&format!("{LAST_LINE}orama dev down --folder {}", quote(folder)));
    }
}

/// Returns the exit code. No service outlives its node.
async fn boot(command: &mut Command) -> Option<i32> {
    let mut node = command.spawn().ok()?;
    let (group, _power) = (Pid::from_raw(node.id()?.cast_signed()), node.stdin.take());
    let status = node.wait().await;
    let _nobody_left = killpg(group, Signal::SIGKILL);
    status.ok()?.code()
}

async fn output(mut cli: Command, words: &[&str]) -> Result<String, Failure> {
    let failed = |cause: &str| format!("cannot run `orama {}`: {cause}", words.join(" "));
    let output = cli.args(words).kill_on_drop(true).output().await;
    let output = output.map_err(|error| failed(&error.to_string()))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).trim()).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

async fn until<T>(limit: Duration, attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < limit => tokio::time::sleep(Duration::from_millis(200)).await,
            ended => return ended,
        }
    }
}

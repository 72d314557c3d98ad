//! The cluster of `cargo xtask up`, driven through the CLI. Its wallet and machines are in one folder, and its
//! environment is among the user's own.

use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use xtask::host;

use super::{Failure, run};

/// Where the archive has the CLI and the image.
pub const CLI: &str = "bin/orama";
pub const IMAGES: &str = "share/orama/image";
/// The tutorial's application and the script that builds its image.
const TUTORIAL: &str = "share/orama/examples/tutorial";
/// That image, and a file that sets the shell's variables. The README names both, beside the archive's folders.
const GUESTBOOK: &str = "guestbook.tar";
const VARIABLES: &str = "env";

const STATE: &str = "state.json";
const MACHINES: &str = "machines";
const DISK: &str = "node.img";
const WALLET: &str = "wallet.json";
const PASSWORD: &str = "password";
/// curl's options for the gateway. The file is written last, and so marks a complete enrollment.
const CURL_OPTIONS: &str = "curlrc";
/// The name in a self-hosted cluster's certificate.
const GATEWAY: &str = "gateway.orama.internal";
const HEALTH_LIMIT: Duration = Duration::from_secs(180);
const POLL_EVERY: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct State {
    /// It ends with a part of the wallet's address, so it is never the name of another cluster.
    environment: String,
    nodes: u8,
    network: u8,
}

impl State {
    fn addresses(&self) -> Vec<String> {
        (1..=self.nodes).map(|number| format!("10.77.{}.{}", self.network, 100 + number)).collect()
    }
}

pub struct Cluster {
    prefix: PathBuf,
    folder: PathBuf,
    _lock: File,
}

impl Cluster {
    pub fn lock(prefix: &Path) -> Result<Self, Failure> {
        let lock = fs::create_dir_all(prefix).and_then(|()| File::open(prefix));
        let lock = lock.map_err(|error| format!("cannot create {}: {error}", prefix.display()))?;
        lock.try_lock()
            .map_err(|_| "cannot change the cluster: another `up` or `down` is running; wait for it")?;
        Ok(Self { prefix: prefix.into(), folder: prefix.join("cluster"), _lock: lock })
    }

    pub fn is_enrolled(&self) -> bool {
        // `orama dev down` deletes only the machines.
        [CURL_OPTIONS, MACHINES].iter().all(|name| self.folder.join(name).exists())
    }

    /// Writes the files that the printed commands use.
    pub fn prepare_example(&self) -> Result<(), Failure> {
        let variables = format!("export ORAMA={}\nPATH=\"$ORAMA/bin:$PATH\"\n", quoted(&self.prefix));
        let path = self.prefix.join(VARIABLES);
        fs::write(&path, variables).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        println!("building the example's container image");
        let tutorial = self.prefix.join(TUTORIAL);
        let mut build = Command::new(tutorial.join("build-image.py"));
        run("build the example", build.arg(tutorial.join("guestbook")).arg(self.prefix.join(GUESTBOOK)))
    }

    pub fn create(&self, nodes: u8, network: u8) -> Result<(), Failure> {
        fs::DirBuilder::new().mode(0o700).create(&self.folder)?;
        self.write(PASSWORD, "a development cluster\n")?;
        println!("creating a wallet, and making it the image's owner");
        let wallet = json(
            "create a wallet",
            self.orama().args(["wallet", "new", WALLET, "--password-file", PASSWORD]),
        )?;
        let owner = text(&wallet, "address")?;
        let suffix = String::from_iter(owner.to_lowercase().chars().skip("0x".len()).take(8));
        let state = State { environment: format!("local-{suffix}"), nodes, network };
        self.write(STATE, &serde_json::to_string(&state)?)?;
        let mut customize = self.orama();
        customize.args(["image", "customize", "--owner", owner, "--out", DISK]).arg(self.image()?);
        json("customize the image", &mut customize)?;
        self.boot(&state)?;

        let addresses = state.addresses();
        println!("enrolling {}", addresses.join(", "));
        let mut enroll = self.orama();
        enroll.args(["node", "enroll", "--genesis", "--env", &state.environment]);
        enroll.args(["--keystore", WALLET, "--password-file", PASSWORD, "--node-ip"]).args(&addresses);
        run("enroll the nodes", &mut enroll)?;
        self.write_curl_options(&state)
    }

    /// Brings the cluster back after a power cut or a reboot of the host, and changes nothing in one that runs.
    pub fn resume(&self) -> Result<(), Failure> {
        let state = self.state()?;
        let mut power = self.dev("power");
        power.arg("on").args((1..=state.nodes).map(|number| number.to_string()));
        if !power.output()?.status.success() {
            self.boot(&state)?;
        }
        run("select the environment", self.orama().args(["env", "use", &state.environment]))?;
        let unlock = ["node", "unlock", "--all", "--yes", "--env", &state.environment];
        // This fails for nodes that are about to unlock each other, so the cluster's health decides.
        Ok(self.orama().args(unlock).status().map(drop)?)
    }

    /// Prints the status once every node is healthy, or when that has taken too long.
    pub fn wait_until_healthy(&self) -> Result<(), Failure> {
        println!("waiting for every node to be healthy\n");
        let (began, environment) = (Instant::now(), self.state()?.environment);
        loop {
            let output = self.orama().args(["status", "--check", "--env", &environment]).output()?;
            if output.status.success() || began.elapsed() > HEALTH_LIMIT {
                print!("{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
                let failure =
                    "cannot start the cluster: it is unhealthy; to start over, run `cargo xtask down`";
                return if output.status.success() { Ok(()) } else { Err(failure.into()) };
            }
            std::thread::sleep(POLL_EVERY);
        }
    }

    /// Deletes the machines, the environment and the wallet. Returns false if there was no cluster.
    pub fn remove(&self) -> Result<bool, Failure> {
        if !self.folder.exists() {
            return Ok(false);
        }
        if self.folder.join(MACHINES).exists() {
            run("remove the machines", &mut self.dev("down"))?;
        }
        if let Ok(state) = self.state()
            && let Some(folder) = self.environment_folder(&state)?
        {
            json("remove the environment", self.orama().args(["env", "remove", &state.environment]))?;
            // The CLI keeps the recovery files, but their disks are gone.
            fs::remove_dir_all(folder)?;
        }
        fs::remove_dir_all(&self.folder)?;
        Ok(true)
    }

    pub fn print_next_steps(&self) -> Result<(), Failure> {
        let address = self.state()?.addresses().into_iter().next().unwrap_or_default();
        let curl = |route: &str, more: &str| {
            format!(
                r#"curl -K "$ORAMA/cluster/{CURL_OPTIONS}" 'https://{GATEWAY}/v1/node/{route}?node_id=node-10.0.0.1{more}'"#
            )
        };
        println!(
            "\nThe cluster is running. Its data is NOT ENCRYPTED, so keep nothing of value in it. Try:\n"
        );
        println!("    . {}", quoted(&self.prefix.join(VARIABLES)));
        println!(r#"    orama deploy "$ORAMA/{GUESTBOOK}" --name guestbook --domain guestbook.test --yes"#);
        println!("    curl -k --connect-to ::{address}: https://guestbook.test");
        println!("\nTo look at the cluster, with the CLI or through its API:\n");
        println!("    orama status --once");
        println!("    {}", curl("status", ""));
        println!(r#"    {} --json '{{"action":"restart","service":"rqlite"}}'"#, curl("command", ""));
        println!("    {}", curl("logs", "&service=gateway&lines=100"));
        println!(
            "\nWhile its environment is active, `orama wallet` shows its throwaway wallet. Never let that own a real machine."
        );
        println!("Continue with docs/tutorial.md. `cargo xtask down` deletes the cluster.");
        Ok(())
    }

    fn boot(&self, state: &State) -> Result<(), Failure> {
        let mut up = self.dev("up");
        up.args(["--detach", "--image", DISK]);
        up.args([format!("--nodes={}", state.nodes), format!("--network={}", state.network)]);
        println!("booting {} machines", state.nodes);
        let output = up.stdin(Stdio::inherit()).stderr(Stdio::inherit()).output()?;
        // The CLI's advice on enrolling and stopping is for those who do that by hand.
        let applies = |line: &&str| !line.starts_with("enroll ") && !line.starts_with("stop it ");
        String::from_utf8_lossy(&output.stdout).lines().filter(applies).for_each(|line| println!("{line}"));
        if output.status.success() { Ok(()) } else { Err("cannot start the machines: see above".into()) }
    }

    fn write_curl_options(&self, state: &State) -> Result<(), Failure> {
        let folder = self.environment_folder(state)?.ok_or("cannot find the new environment")?;
        let settings: Value = toml::from_str(&fs::read_to_string(folder.join("environment.toml"))?)?;
        let key = fs::read_to_string(folder.join(text(&settings, "api_key_file")?))?;
        let options = [
            ("cacert", folder.join(text(&settings, "ca")?).display().to_string()),
            ("resolve", format!("{GATEWAY}:443:{}", state.addresses().join(","))),
            ("noproxy", GATEWAY.to_owned()),
            ("header", format!("Authorization: Bearer {}", key.trim())),
        ];
        let options = options.map(|(name, value)| format!("{name} = {value:?}\n")).concat();
        self.write(CURL_OPTIONS, &format!("silent\nshow-error\n{options}"))
    }

    fn environment_folder(&self, state: &State) -> Result<Option<PathBuf>, Failure> {
        let listed = json("list the environments", self.orama().args(["env", "list"]))?;
        let ours = listed["environments"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|it| it["name"] == state.environment);
        Ok(ours.map(|ours| text(ours, "folder")).transpose()?.map(PathBuf::from))
    }

    fn image(&self) -> Result<PathBuf, Failure> {
        let mut files = fs::read_dir(self.prefix.join(IMAGES))?.flatten().map(|entry| entry.path());
        Ok(files.find(|path| path.extension() == Some("img".as_ref())).ok_or("cannot find the image")?)
    }

    fn state(&self) -> Result<State, Failure> {
        let path = self.folder.join(STATE);
        let state = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        Ok(state
            .map_err(|error| format!("cannot read {}: {error}; run `cargo xtask down`", path.display()))?)
    }

    fn write(&self, name: &str, text: &str) -> Result<(), Failure> {
        let path = self.folder.join(name);
        Ok(fs::write(&path, text).map_err(|error| format!("cannot write {}: {error}", path.display()))?)
    }

    /// The CLI, without the variables that would send it to another cluster, wallet or proxy.
    fn orama(&self) -> Command {
        let mut command = Command::new(self.prefix.join(CLI));
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("ORAMA_"))
        {
            command.env_remove(name);
        }
        command.current_dir(&self.folder).env("no_proxy", "*").stdin(Stdio::null());
        command
    }

    /// A subcommand of `orama dev` on our machines, as root.
    fn dev(&self, subcommand: &str) -> Command {
        let mut command = host::as_root(self.prefix.join(CLI).as_os_str(), &[]);
        command.current_dir(&self.folder).args(["dev", subcommand, "--folder", MACHINES]);
        command
    }
}

/// Runs a command of the CLI, and returns its answer.
fn json(action: &str, command: &mut Command) -> Result<Value, Failure> {
    Ok(serde_json::from_slice(&output(action, command.arg("--json"))?)?)
}

/// Returns a command's standard output. Its messages are shown only if it fails.
fn output(action: &str, command: &mut Command) -> Result<Vec<u8>, Failure> {
    let output = command.output().map_err(|error| format!("cannot {action}: {error}"))?;
    if !output.status.success() {
        let printed = [output.stdout, output.stderr].concat();
        return Err(format!("cannot {action}: {}", String::from_utf8_lossy(&printed).trim()).into());
    }
    Ok(output.stdout)
}

/// The path as one word of the shell.
fn quoted(path: &Path) -> String {
    shlex::try_quote(&path.to_string_lossy()).expect("no path has a NUL").into_owned()
}

fn text<'a>(answer: &'a Value, field: &str) -> Result<&'a str, Failure> {
    Ok(answer[field].as_str().ok_or_else(|| format!("cannot find `{field}` in what the CLI wrote"))?)
}

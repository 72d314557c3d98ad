//! `cargo xtask bench examples`: nginx and PostgreSQL under their shipped profiles, against the same programs and
//! configuration in a plain chroot. Both run at once in network namespaces of their own, and take load in turns.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use qemu_tests::net::Namespace;
use qemu_tests::process::Process;

use super::samples::{aim, busy, line, median};

const AIM: f64 = 0.95;
const PAIRS: usize = 15;
const START_LIMIT: Duration = Duration::from_secs(120);
const CHROOT: &str = "/usr/sbin/chroot";

pub type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(clap::Args)]
pub struct Arguments {
    /// The folder that holds the examples nginx and postgres, each with its root unpacked.
    folder: PathBuf,
    /// The CLI that provides the sandbox.
    #[arg(long, value_name = "FILE", default_value = "orama")]
    orama: PathBuf,
}

/// Returns whether the aim was met.
pub fn run(arguments: &Arguments) -> Result<bool, Error> {
    busy();
    let mut missed = Vec::new();
    println!("{:<58} {:>8} {:>8} {:>8}", "", "least", "median", "most");
    for (name, port) in [("nginx", 8083), ("postgres", 5432)] {
        let scratch = tempfile::tempdir_in("/var/tmp")?;
        let start = |folder| Server::confined(arguments, name, port, scratch.path().join(folder));
        let (inside, outside) = (start("inside")?, start("outside")?.unconfined(arguments)?);
        inside.fill().and_then(|()| outside.fill())?;
        let (mut speeds, mut ratios) = (Vec::new(), Vec::new());
        for pair in 0..PAIRS {
            let mut speed = [0.0; 2];
            for side in [pair % 2, 1 - pair % 2] {
                speed[side] = [&inside, &outside][side].load()?;
            }
            speeds.push(speed[1]);
            ratios.push(speed[0] / speed[1]);
        }
        println!("{}", line(&format!("{name} unconfined, requests a second"), &speeds));
        println!("{}", line("  under its profile, against that", &ratios));
        aim(&mut missed, format!("{name} keeps {AIM} of its speed"), median(&ratios) >= AIM);
    }
    Ok(missed.is_empty())
}

struct Server {
    name: &'static str,
    port: u16,
    /// A copy of the example's root, which also holds the data.
    root: PathBuf,
    process: Process,
    network: Namespace,
}

impl Server {
    fn confined(arguments: &Arguments, name: &'static str, port: u16, root: PathBuf) -> Result<Self, Error> {
        output(Command::new("cp").arg("-a").arg(arguments.folder.join(name).join("root")).arg(&root))?;
        let network = Namespace::create()?;
        let mut orama = network.command(&arguments.orama);
        orama.args(["policy", "run", "--without-limits", "--data"]).arg(&root).arg(profile(arguments, name));
        let process = Process::start(name, orama, &root.with_extension("log"))?;
        Self { name, port, root, process, network }.listening()
    }

    /// Starts the program again without the sandbox, on the data and configuration that the profile has made.
    fn unconfined(mut self, arguments: &Arguments) -> Result<Self, Error> {
        self.stop()?;
        let profile: toml::Value = toml::from_str(&fs::read_to_string(profile(arguments, self.name))?)?;
        // Plain files stand in for the devices, so nginx writes its log directly.
        let _ = fs::remove_dir_all(self.root.join("dev"));
        output(Command::new("install").args(["-dm1777", "dev", "dev/shm", "tmp"]).current_dir(&self.root))?;
        let words = profile["arguments"].as_array().into_iter().flatten();
        let words = [&profile["binary"]].into_iter().chain(words).filter_map(toml::Value::as_str);
        let mut chroot = self.network.command(CHROOT);
        chroot.env_clear().arg(format!("--userspec={0}:{0}", profile["user"]["uid"])).arg(&self.root);
        chroot.args(words.map(|word| word.replace("${data}", &self.data(Path::new("/")).to_string_lossy())));
        self.process = Process::start(self.name, chroot, &self.root.with_extension("bare.log"))?;
        self.listening()
    }

    fn listening(mut self) -> Result<Self, Error> {
        let mut probe = self.postgres("pg_isready", "");
        let (network, port, is_nginx) = (&self.network, self.port, self.name == "nginx");
        self.process.wait_until("listen", START_LIMIT, || {
            network.run(|| TcpStream::connect(("127.0.0.1", port))).is_ok()
                && (is_nginx || output(&mut probe).is_ok())
        })?;
        Ok(self)
    }

    fn data(&self, root: &Path) -> PathBuf {
        root.join("opt/orama/.orama/data").join(self.name)
    }

    fn fill(&self) -> Result<(), Error> {
        if self.name == "postgres" {
            return self.pgbench(&["-iq", "-s4"]).map(drop);
        }
        fs::create_dir(self.data(&self.root).join("www"))?;
        Ok(fs::write(self.data(&self.root).join("www/page"), [b'x'; 4096])?)
    }

    /// Returns the requests or transactions a second, over one second.
    fn load(&self) -> Result<f64, Error> {
        let (printed, label) = if self.name == "postgres" {
            (self.pgbench(&["-n", "-c4", "-T1"])?, "tps = ")
        } else {
            let url = format!("http://127.0.0.1:{}/page", self.port);
            (output(self.network.command("wrk").args(["-t1", "-c32", "-d1s", &url]))?, "Requests/sec:")
        };
        let rest = printed.split_once(label).filter(|_| !printed.contains("Non-2xx"));
        let speed = rest.and_then(|(_, rest)| rest.split_whitespace().next()?.parse().ok());
        speed.ok_or_else(|| printed.into())
    }

    fn pgbench(&self, arguments: &[&str]) -> Result<String, Error> {
        let sql = fs::read_to_string(self.data(&self.root).join("password.sql"))?;
        output(self.postgres("pgbench", sql.split('\'').nth(1).unwrap_or_default()).args(arguments))
    }

    fn postgres(&self, program: &str, password: &str) -> Command {
        let mut client = self.network.command(CHROOT);
        client.env_clear().envs([("PGHOST", "127.0.0.1"), ("PGUSER", "postgres"), ("PGPASSWORD", password)]);
        client.arg(&self.root).arg(Path::new("/usr/lib/postgresql/15/bin").join(program));
        client
    }

    fn stop(&mut self) -> Result<(), Error> {
        if self.process.ended()?.is_none() {
            self.process.signal(Signal::SIGINT)?;
            self.process.wait(START_LIMIT)?;
        }
        Ok(())
    }
}

impl Drop for Server {
    /// A main process that is killed would leave its workers behind.
    fn drop(&mut self) {
        self.stop().unwrap_or_else(|error| eprintln!("cannot stop {}: {error}", self.name));
    }
}

fn profile(arguments: &Arguments, name: &str) -> PathBuf {
    arguments.folder.join(format!("{name}/{name}.toml"))
}

fn output(command: &mut Command) -> Result<String, Error> {
    let program = command.get_program().display().to_string();
    let output = command.output().map_err(|error| format!("cannot run {program}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{program} failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

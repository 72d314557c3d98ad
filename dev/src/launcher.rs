//! Starts a service from its profile as an unconfined process. Paths on the node are mapped into the machine's folder.
//! The guardian is built into the CLI; other programs of /opt/orama/bin are expected beside the CLI.

use std::io::{self, PipeReader};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, OnceLock};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use orama_actors::shared::facts::Facts;
use orama_actors::shared::logs::mask::Mask;
use orama_actors::shared::ports::{Child, Exit, LaunchFailure, Launcher, Usage};
use orama_agent::wiring::{RUN, VOLUME_ROOT};
use orama_policy::Policy;

use crate::Failure;

pub struct Unconfined {
    pub policies: Vec<Arc<Policy>>,
    pub facts: Facts,
    pub volume: PathBuf,
    pub run: PathBuf,
    pub cli: PathBuf,
}

impl Unconfined {
    fn here(&self, text: impl AsRef<Path>) -> String {
        let text = text.as_ref().to_string_lossy().replace(RUN, &self.run.to_string_lossy());
        text.replace(VOLUME_ROOT, &self.volume.to_string_lossy())
    }

    /// The service itself, or one of its steps if that is due.
    fn start(
        &self,
        service: &str,
        step: Option<usize>,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Option<Box<dyn Child>>, Failure> {
        let shipped = || self.policies.iter().find(|policy| policy.name == service).cloned();
        let policy =
            self.facts.profiles.policy(service).or_else(shipped).ok_or("the service has no profile")?;
        if policy.own_root().is_some() || policy.has_secret_env() {
            return Err(
                "a service with [root] or secret variables needs a sandbox; use `orama dev up --image`"
                    .into(),
            );
        }
        let variables = self.facts.node.variables().ok_or("the node has no name yet")?;
        let expand = |template| policy.expand(template, &variables);
        policy.filesystem.writable.iter().try_for_each(|path| std::fs::create_dir_all(self.here(path)))?;
        let arguments = match step.and_then(|step| policy.prepare.get(step)) {
            Some(step)
                if step.unless_exists.iter().any(|path| Path::new(&self.here(expand(path))).exists()) =>
            {
                return Ok(None);
            }
            Some(step) => step.args.iter().map(expand).collect(),
            None => policy.expand_args(&variables),
        };
        let needs_files =
            step.is_none_or(|step| policy.step_options().get(step).is_some_and(|it| it.with_files));
        let mut mask = None;
        if needs_files && !policy.files.is_empty() {
            let common = orama_actors::shared::roles::of_service(&self.facts, &self.volume, &policy, vec![])?;
            mask = Some(Mask::of(&policy, &variables, &common));
            for (path, text) in policy.private_files(&variables, &common) {
                std::fs::create_dir_all(self.here(path.with_file_name("")))?;
                let moved = str::from_utf8(&text).map(|text| self.here(text));
                std::fs::write(self.here(path), moved.as_ref().map_or(&text[..], String::as_bytes))?;
            }
        }
        let (program, subcommand): (_, &[&str]) = match policy.binary.strip_prefix("/opt/orama/bin") {
            Ok(name) if name == Path::new("vault-guardian") => (self.cli.clone(), &["dev", "guardian"]),
            Ok(name) => (self.cli.with_file_name(name), &[]),
            Err(_) => (policy.binary.clone(), &[]),
        };
        let mut command = Command::new(&program);
        command.args(subcommand);
        command
            .args(arguments.iter().map(|text| self.here(text)))
            .stdin(Stdio::null())
            .stdout(stdout)
            .stderr(stderr);
        command
            .env_clear()
            .envs(policy.expand_env(&variables).into_iter().map(|(name, text)| (name, self.here(text))));
        let mut child =
            command.spawn().map_err(|error| format!("cannot start {}: {error}", program.display()))?;
        let ((ended, runs), exit) = (io::pipe()?, Arc::new(OnceLock::new()));
        let process = Process { pid: child.id(), ended, exit: Arc::clone(&exit), mask };
        std::thread::spawn(move || {
            let status =
                child.wait().ok().and_then(|it| it.code().map(Exit::Code).or(it.signal().map(Exit::Signal)));
            exit.get_or_init(|| status.unwrap_or(Exit::Unknown));
            drop(runs);
        });
        Ok(Some(Box::new(process)))
    }
}

impl Launcher for Unconfined {
    fn spawn(
        &self,
        service: &str,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Box<dyn Child>, LaunchFailure> {
        let started = self
            .start(service, None, stdout, stderr)
            .and_then(|child| Ok(child.ok_or("the service was skipped")?));
        started.map_err(|error| LaunchFailure(error.to_string()))
    }

    fn prepare(
        &self,
        service: &str,
        step: usize,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Option<Box<dyn Child>>, LaunchFailure> {
        self.start(service, Some(step), stdout, stderr).map_err(|error| LaunchFailure(error.to_string()))
    }
}

struct Process {
    pid: u32,
    /// Readable once there is an `exit`.
    ended: PipeReader,
    exit: Arc<OnceLock<Exit>>,
    mask: Option<Arc<Mask>>,
}

impl Child for Process {
    fn pid(&self) -> u32 {
        self.pid
    }

    fn pidfd(&self) -> BorrowedFd<'_> {
        self.ended.as_fd()
    }

    fn signal(&self, signal: i32) -> io::Result<()> {
        if self.exit.get().is_none() {
            kill(Pid::from_raw(self.pid.cast_signed()), Signal::try_from(signal)?)?;
        }
        Ok(())
    }

    fn kill_all(&self) -> io::Result<()> {
        self.signal(Signal::SIGKILL as i32)
    }

    fn try_reap(&self) -> io::Result<Option<Exit>> {
        Ok(self.exit.get().copied())
    }

    fn usage(&self) -> Usage {
        Usage::default()
    }

    fn mask(&self) -> Option<Arc<Mask>> {
        self.mask.clone()
    }

    fn notify_socket(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

#[cfg(test)]
mod tests {
    use orama_actors::service::launch::LaunchThread;
    use orama_actors::shared::facts::Identity;
    use orama_actors::shared::{keyring, logs};
    use orama_config::grant::Credentials;
    use orama_policy::Sets;
    use orama_volume::vault::AGENT_DIRECTORY;

    use super::*;

    #[actix_rt::test]
    async fn a_secret_that_a_service_prints_is_masked_in_its_log() {
        let folder = tempfile::tempdir().unwrap();
        let volume = folder.path().to_owned();
        std::fs::create_dir(volume.join(AGENT_DIRECTORY)).unwrap();
        keyring::provision(&volume, &Credentials::of_cluster(&"0".repeat(64))).unwrap();
        let facts = Facts::default();
        facts.set_identity(Identity { node_id: "node".into(), wg_ip: [10, 0, 0, 1].into(), first: None });
        let profile = "version = 1\nname = 'app'\nbinary = '/bin/cat'\narguments = ['${data}/url']\nuser.uid = 3001\n\
                       filesystem.writable = ['/opt/orama/.orama/data/app']\nseccomp.mode = 'audit'\n\
                       file = [{ path = '${data}/url', text = 'db://app:${secret}@db' }]";
        let policies = vec![Arc::new(Policy::parse("app.toml", profile, &Sets::default()).unwrap())];
        let launcher = Unconfined { policies, facts, run: volume.join("run"), cli: PathBuf::new(), volume };
        let thread = LaunchThread::start(Arc::new(launcher), &folder.path().join("logs")).unwrap();
        let (_child, output) = thread.spawn("app", None).await.unwrap().unwrap();
        orama_testing::wait::until("the end of its output", || output.is_closed()).await;
        let log = logs::tail(&thread.logs().path_of("app"), 9, false).unwrap();
        assert_eq!(log.trim_end(), "db://app:[masked]@db");
    }
}

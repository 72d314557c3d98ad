//! One run of a profile on this machine, from its first prepare step until nothing of it is left. Signals that end
//! this program end the service as its profile says: stop signal, grace, kill of the whole cgroup.

use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use orama_policy::Policy;
use orama_sandbox::{Preparation, PrepareError, Prepared, Running, Streams, Watcher};

use super::cgroup::{self, DEATH_PATIENCE, Hold};
use super::course::{Course, Ending, Plan, due};
use super::outside::Outside;
use super::place::Site;
use super::readiness::{Ready, State};
use super::relay::Relay;
use crate::failure::{Exit, Failure};

/// Longest wait before the clock is looked at.
const TICK: Duration = Duration::from_millis(200);

/// How a profile is started here.
pub struct Setup<'a> {
    pub policy: &'a Policy,
    pub site: &'a Site,
    pub audit: bool,
    pub trace: bool,
    /// What the service says goes to stderr: stdout is for the command's answer.
    pub stdout_to_stderr: bool,
}

impl Setup<'_> {
    pub fn outside(&self) -> Outside {
        let binary = self.site.command.as_ref().map_or(&self.policy.binary, |(program, _)| program);
        match self.site.root.as_ref().zip(self.policy.own_root()) {
            Some((folder, root)) if root.executes_all => Outside::in_root(folder, [&"/".into()].into_iter()),
            Some((folder, root)) => {
                Outside::in_root(folder, self.policy.started_programs().chain(&root.programs).chain([binary]))
            }
            None => Outside::of(binary),
        }
    }
}

/// What was left when it was over.
pub struct End {
    pub status: ExitStatus,
    /// Processes of the service that were alive when its main process had ended.
    pub survivors: usize,
    pub lasted: Duration,
    /// A second signal, or the end of the grace time, killed it.
    pub killed: bool,
    /// A signal to this program stopped it.
    pub interrupted: bool,
    /// It was asked to stop: it would have stayed.
    pub stopped: bool,
    /// By the profile's readiness; `None` when that says nothing.
    pub ready: Option<bool>,
}

impl End {
    /// As shells have it.
    pub fn code(&self) -> u8 {
        let number = self.status.code().or_else(|| self.status.signal().map(|signal| 128 + signal));
        number.and_then(|number| u8::try_from(number & 0xff).ok()).unwrap_or(1)
    }

    pub fn in_words(&self) -> String {
        match (self.status.code(), self.status.signal()) {
            (Some(code), _) => format!("ended with exit code {code}"),
            (None, Some(signal)) => {
                let name =
                    Signal::try_from(signal).map_or_else(|_| signal.to_string(), |name| name.to_string());
                format!("was ended by {name}")
            }
            (None, None) => "ended".to_owned(),
        }
    }
}

/// A prepared run.
pub struct Session<'a> {
    setup: &'a Setup<'a>,
    prepared: Prepared,
    signals: SignalFd,
    /// Whatever fails on the way: nothing of the service stays.
    _hold: Hold,
}

/// Namespaces, cgroups and other users are root's.
pub fn need_root(command: &str) -> Result<(), Failure> {
    if nix::unistd::geteuid().is_root() {
        return Ok(());
    }
    Err(Failure::new(
        Exit::Failed,
        format!("cannot {command} the profile: it needs root to create namespaces and a cgroup"),
    )
    .next("run it again with sudo; nothing has been started"))
}

/// Blocks the signals that would end this program, so that a session can read them and stop its service first.
/// Call it before starting any thread: the kernel delivers a signal to whichever thread has not blocked it.
pub fn block_signals() -> Result<SigSet, Failure> {
    let set = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT]);
    set.thread_block().map_err(|error| failure("handle signals", error))?;
    Ok(set)
}

impl<'a> Session<'a> {
    pub fn prepare(setup: &'a Setup<'a>) -> Result<Session<'a>, Failure> {
        let (base, name) = cgroup::place(&setup.policy.name)?;
        let mut preparation = Preparation::new(setup.policy, &setup.site.variables).base(&base).cgroup(&name);
        preparation = preparation.common(&setup.site.common).imitate_node();
        if let Some(folder) = &setup.site.root {
            preparation = match &setup.site.entrypoint {
                Some(entrypoint) => preparation.image(folder, entrypoint),
                None => preparation.root_folder(folder),
            };
        }
        if let Some((program, arguments)) = &setup.site.command {
            preparation = preparation.command(program, arguments.clone());
        }
        if let Some(below) = &setup.site.data {
            preparation = preparation.data(below);
        }
        if setup.site.without_limits {
            preparation = preparation.without_limits();
        }
        if setup.audit {
            preparation = preparation.audit();
        }
        if setup.trace {
            preparation = preparation.trace();
        }
        let prepared = preparation.prepare().map_err(|error| not_prepared(&error, setup))?;
        let hold = Hold::on(prepared.cgroup()).map_err(|error| failure("supervise the service", error))?;
        let set = block_signals()?;
        let flags = SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK;
        let signals = SignalFd::with_flags(&set, flags).map_err(|error| failure("handle signals", error))?;
        Ok(Session { setup, prepared, signals, _hold: hold })
    }

    pub fn prepared(&self) -> &Prepared {
        &self.prepared
    }

    /// Runs the prepare steps that are due, then the service with this program's standard streams.
    pub fn run(&self, watcher: &Watcher, ending: Ending, say: &dyn Fn(&str)) -> Result<End, Failure> {
        self.steps(watcher, say)?;
        self.with_output(|[stdout, stderr]| {
            let running = self.prepared.spawn_with(Streams { stdin: Some(stdin()?), stdout, stderr });
            let running = running.map_err(|error| Failure::because(Exit::Failed, &error))?;
            self.supervise(running, watcher, Course::Service(ending), say)
        })
    }

    /// Gives `run` a stdout and a stderr for the service, and returns when all output has been forwarded.
    fn with_output(&self, run: impl FnOnce([OwnedFd; 2]) -> Result<End, Failure>) -> Result<End, Failure> {
        let started = Relay::start(self.stdout()?, stderr()?, self.setup.policy.uid);
        let (relay, streams) = started.map_err(|error| failure("forward the service's output", error))?;
        run(streams).inspect(|_| relay.finish())
    }

    fn stdout(&self) -> Result<OwnedFd, Failure> {
        if self.setup.stdout_to_stderr {
            return stderr();
        }
        std::io::stdout().as_fd().try_clone_to_owned().map_err(|error| failure("forward stdout", error))
    }

    fn steps(&self, watcher: &Watcher, say: &dyn Fn(&str)) -> Result<(), Failure> {
        if self.setup.site.command.is_some() {
            return Ok(());
        }
        for step in self.prepared.steps() {
            let arguments: Vec<_> = step.arguments().collect();
            let words = arguments.join(" ");
            if !step.is_due().map_err(|error| failure("check the result of a prepare step", error))? {
                continue;
            }
            say(&format!("prepare step `{words}`"));
            step.begin().map_err(|error| failure("record the beginning of a prepare step", error))?;
            let end = self.with_output(|[stdout, stderr]| {
                let running = self.prepared.spawn_step(step, stdout, stderr);
                let running = running.map_err(|error| Failure::because(Exit::Failed, &error))?;
                self.supervise(running, watcher, Course::Step(step.timeout), say)
            })?;
            step.end().map_err(|error| failure("record the end of a prepare step", error))?;
            if !end.status.success() || end.stopped {
                let how = if end.status.success() { "was stopped".to_owned() } else { end.in_words() };
                let what = format!("prepare step `{words}` {how}");
                return Err(Failure::new(Exit::Failed, what).next("the service has not been started"));
            }
            step.finish().map_err(|error| failure("sync the result of a prepare step", error))?;
        }
        Ok(())
    }

    /// Until the main process has ended and nothing of the service is left.
    fn supervise(
        &self,
        mut running: Running,
        watcher: &Watcher,
        course: Course,
        say: &dyn Fn(&str),
    ) -> Result<End, Failure> {
        let begin = Instant::now();
        if let Some(listener) = running.take_listener() {
            watcher.add(listener);
        }
        let notify = running.take_notify();
        let mut plan = Plan::of(course, begin);
        let mut ready = match course {
            Course::Service(_) => Ready::of(self.setup.policy, &self.setup.site.variables),
            Course::Step(_) => None,
        };
        let (mut stopping, mut killed, mut interrupted) = (false, false, false);
        let status = loop {
            self.wait(&running, notify.as_ref(), plan.kill);
            if let Some(status) =
                running.try_wait().map_err(|error| failure("wait for the service", error))?
            {
                break status;
            }
            let says_ready = notify.as_ref().is_some_and(|socket| told(socket, say));
            if let Some(news) = ready.as_mut().and_then(|ready| ready.look(says_ready)) {
                say(&news);
            }
            if ready.as_ref().is_none_or(|ready| ready.state != State::Waiting) {
                plan.up(course);
            }
            if due(&mut plan.reload)
                && let Some(signal) = self.setup.policy.reload
            {
                say(&format!("telling it to reload ({})", signal.name()));
                running.signal(signal.number()).map_err(|error| failure("reload the service", error))?;
            }
            let mut kill = plan.kill.is_some_and(|at| Instant::now() >= at);
            let mut stop = due(&mut plan.stop);
            while let Ok(Some(_signal)) = self.signals.read_signal() {
                kill |= stopping;
                stop = true;
                interrupted = true;
            }
            if stop && !stopping {
                stopping = true;
                let stop = &self.setup.policy.stop;
                say(&format!("stopping, at most {} s; Ctrl-C to kill it now", stop.grace.as_secs_f32()));
                running.signal(stop.signal.number()).map_err(|error| failure("stop the service", error))?;
                plan.kill = Some(Instant::now() + stop.grace);
            }
            if kill && !killed {
                killed = true;
                running.kill_all().map_err(|error| failure("kill the service", error))?;
            }
        };
        let cgroup = running.cgroup();
        let survivors = cgroup.pids().map_or(0, |pids| pids.len());
        cgroup
            .empty(DEATH_PATIENCE)
            .map_err(|error| failure("kill the service's remaining processes", error))?;
        // Another program than the profile's may have nothing to be ready for.
        let ready = ready.map(|ready| ready.state == State::Ready);
        let ready = ready.filter(|ready| *ready || self.setup.site.command.is_none());
        Ok(End { status, survivors, lasted: begin.elapsed(), killed, interrupted, stopped: stopping, ready })
    }

    /// Until something may have happened. Errors count as that.
    fn wait(&self, running: &Running, notify: Option<&OwnedFd>, until: Option<Instant>) {
        let left = until.map_or(TICK, |until| until.saturating_duration_since(Instant::now()).min(TICK));
        let mut polled = vec![
            PollFd::new(running.pidfd(), PollFlags::POLLIN),
            PollFd::new(self.signals.as_fd(), PollFlags::POLLIN),
        ];
        polled.extend(notify.map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)));
        let timeout = PollTimeout::try_from(left).unwrap_or(PollTimeout::ZERO);
        let _looked_at_again = poll(&mut polled, timeout);
    }
}

/// What the service says about itself over its notification socket; true when it says that it is ready.
fn told(socket: &OwnedFd, say: &dyn Fn(&str)) -> bool {
    use nix::sys::socket::{MsgFlags, recv};
    use std::os::fd::AsRawFd;
    let mut message = [0; 1024];
    let mut ready = false;
    while let Ok(length) = recv(socket.as_raw_fd(), &mut message, MsgFlags::MSG_DONTWAIT) {
        for line in String::from_utf8_lossy(&message[..length]).lines().filter(|line| !line.is_empty()) {
            ready |= line == "READY=1";
            say(&format!("notified: {}", crate::text::printable(line, 200)));
        }
    }
    ready
}

fn failure(what: &str, error: impl Into<std::io::Error>) -> Failure {
    Failure::new(Exit::Failed, format!("cannot {what}: {}", error.into()))
}

fn not_prepared(error: &PrepareError, setup: &Setup<'_>) -> Failure {
    let failure = Failure::because(Exit::Failed, error);
    match error {
        PrepareError::MissingController { controller, .. } => failure.next(format!(
            "boot with cgroup v2 controllers (`{controller}` is in none here), or run it unbounded: \
             --without-limits"
        )),
        PrepareError::Binary { .. } if setup.site.command.is_none() => failure
            .next("install it there, or name another program: orama policy run FILE -- PROGRAM ARGUMENTS"),
        PrepareError::DataDirectory { .. } => failure
            .next("remove it, chown it to the profile's user, or choose another location with --data DIR"),
        _ => failure,
    }
}

fn stdin() -> Result<OwnedFd, Failure> {
    std::io::stdin().as_fd().try_clone_to_owned().map_err(|error| failure("forward stdin", error))
}

fn stderr() -> Result<OwnedFd, Failure> {
    std::io::stderr().as_fd().try_clone_to_owned().map_err(|error| failure("forward stderr", error))
}

//! `orama policy run`: a service on this machine, in its sandbox. Its standard streams are this command's; what
//! this command has to say goes to stderr, each kind of refusal as it happens, and a summary at the end.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use orama_policy::{Call, CgroupLimits, Policy};
use orama_sandbox::{Fence, Seen, Watcher};
use serde_json::json;

use super::SetsFrom;
use super::course::Ending;
use super::place::Place;
use super::refusals::{self, Ledger, Shared};
use super::session::{End, Session, Setup, need_root};
use super::user;
use crate::failure::{Exit, Failure};
use crate::output::{Output, stderr_line};
use crate::text;

const EXAMPLES: &str = "\
Exit code: the service's own, 128 + N if signal N killed it, 1 if it could not start, 2 if FILE is invalid.

Examples:
  orama policy run policies/rqlite.toml --set wg_ip=127.0.0.1
  orama policy run my.toml --audit -- /usr/bin/my-daemon --port 8080
  orama policy run my.toml --trace --data /tmp/scratch 2> calls.txt

Ctrl-C sends the profile's stop signal; a second Ctrl-C kills the service. No process outlives this command.";

#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct RunArgs {
    /// The profile.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Run this program and its arguments instead of the profile's.
    #[arg(last = true, value_name = "CMD")]
    command: Vec<String>,
    /// Report system calls outside the profile but allow them, regardless of the profile's mode.
    #[arg(long)]
    audit: bool,
    /// Print every system call and its arguments (slow).
    #[arg(long)]
    trace: bool,
    #[command(flatten)]
    place: Place,
    #[command(flatten)]
    sets: SetsFrom,
}

pub fn execute(args: &RunArgs, output: &Output) -> Result<ExitCode, Failure> {
    let policy = Arc::new(super::read(&args.file, &args.sets)?);
    need_root("run")?;
    user::check(policy.uid, output)?;
    let site = args.place.open(&policy, &args.file, &args.command, output)?;
    let setup =
        Setup { policy: &policy, site: &site, audit: args.audit, trace: args.trace, stdout_to_stderr: false };
    let session = Session::prepare(&setup)?;
    warn(&setup, session.prepared().fence(), output);
    let ledger = Shared::new(Ledger::new(setup.outside()).into());
    let sink = sink(Arc::clone(&policy), Arc::clone(&ledger), args.trace, output.json());
    let watcher = Watcher::start_tracing(sink)
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot start the watcher: {error}")))?;
    let ending = policy.job().map_or(Ending::Open, |job| Ending::After(job.timeout));
    let end = session.run(&watcher, ending, &|step| output.progress(&format!("orama: {step}")));
    // What has been told is written; nothing is told any more.
    drop(watcher);
    let end = end?;
    summary(&policy, &end, &ledger, output);
    Ok(ExitCode::from(end.code()))
}

/// Writes what the watcher sees, on its thread: a call is told before it is answered.
fn sink(policy: Arc<Policy>, ledger: Shared, trace: bool, json: bool) -> impl Fn(Seen) + Send + 'static {
    let missed = move |ledger: &Shared, pid, call: &Call| {
        let found = refusals::locked(ledger).outside.look(pid, call);
        found.iter().for_each(|missed| stderr_line(&if json { missed.as_json() } else { missed.in_words() }));
    };
    move |seen| match seen {
        Seen::Refused(refusal) => {
            missed(&ledger, refusal.pid, &refusal.call);
            if !refusals::locked(&ledger).add(&refusal) {
                return;
            }
            if json {
                stderr_line(&refusals::as_json(&policy, &refusal).to_string());
            } else {
                stderr_line(&refusals::in_words(&policy, &refusal));
            }
        }
        Seen::Allowed { pid, call, .. } => {
            missed(&ledger, pid, &call);
            if trace {
                traced(json, pid, &call.describe(), None);
            }
        }
        Seen::Denied { pid, call, errno, .. } => traced(json, pid, &call.describe(), Some(errno)),
    }
}

fn traced(json: bool, pid: u32, call: &str, errno: Option<u32>) {
    let errno = errno.map(|number| format!("{:?}", nix::errno::Errno::from_raw(number as i32)));
    if json {
        stderr_line(&json!({ "call": call, "pid": pid, "errno": errno }).to_string());
    } else {
        let call = text::printable(call, 600);
        let denied = errno.map(|name| format!(" = {name}, by the profile")).unwrap_or_default();
        stderr_line(&format!("{pid} {call}{denied}"));
    }
}

/// What is not as on a node.
pub fn warn(setup: &Setup<'_>, fence: &Fence, output: &Output) {
    if setup.site.without_limits && setup.policy.cgroup != CgroupLimits::default() {
        output.progress(
            "orama: WARNING: --without-limits: memory, processes, CPU and IO of this service are NOT limited",
        );
    }
    if setup.policy.network().is_some() {
        output.progress(
            "orama: it shares this machine's network, so [network] and [firewall] do not limit it here",
        );
    }
    for missing in &fence.missing {
        output.progress(&format!("orama: this kernel's Landlock (version {}) lacks: {missing}", fence.abi));
    }
}

fn summary(policy: &Policy, end: &End, ledger: &Shared, output: &Output) {
    let ledger = refusals::locked(ledger);
    let kinds = ledger.observed().len();
    if output.json() {
        stderr_line(
            &json!({ "end": {
                "service": policy.name,
                "exit_code": end.code(),
                "how": end.in_words(),
                "killed": end.killed,
                "seconds": end.lasted.as_secs_f64(),
                "survivors_killed": end.survivors,
                "refused_kinds": kinds,
                "refused_calls": ledger.total(),
                "not_executed": ledger.outside.programs(),
                "ready": end.ready,
            }})
            .to_string(),
        );
        return;
    }
    let mut words =
        format!("orama: {} {} after {:.1} s", policy.name, end.in_words(), end.lasted.as_secs_f64());
    if end.survivors > 0 {
        words.push_str(&format!("; {} of its processes outlived it and were killed", end.survivors));
    }
    if end.ready == Some(false) {
        words.push_str("; it never became ready");
    }
    match ledger.outside.programs().len() {
        0 => {}
        1 => words.push_str("; 1 program could not be executed"),
        many => words.push_str(&format!("; {many} programs could not be executed")),
    }
    match kinds {
        0 => words.push_str(
            "; no system call was refused\norama: missing files and ports blocked by Landlock are not reported here; \
             `orama policy learn FILE` lists the files",
        ),
        _ => words.push_str(&format!("; refused: {kinds} kinds of calls, {} calls", ledger.total())),
    }
    stderr_line(&words);
}

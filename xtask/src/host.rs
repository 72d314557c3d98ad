//! What this machine lets us do: are we root, may we ask somebody, how to become root for one command.

use std::ffi::OsStr;
use std::io::{BufRead, IsTerminal, Write};
use std::process::{Command, Stdio};

pub fn is_root() -> bool {
    nix::unistd::geteuid().is_root()
}

/// True in CI, where nobody answers questions.
pub fn unattended() -> bool {
    std::env::var("CI").is_ok_and(|value| value == "true" || value == "1")
}

/// The program as root: directly when we are root, else through sudo with only the named variables.
/// Its `PATH` is ours with the administrator's folders, which a Debian user's lacks.
pub fn as_root(program: &OsStr, environment: &[(&str, &OsStr)]) -> Command {
    let path = crate::tool::search_path();
    let environment = [&[("PATH", OsStr::new(&path))], environment].concat();
    if is_root() {
        let mut command = Command::new(program);
        command.envs(environment.iter().copied());
        return command;
    }
    let mut command = Command::new("sudo");
    if !std::io::stdin().is_terminal() {
        command.arg("--non-interactive");
    }
    command.arg("--").arg("env");
    for (name, value) in environment {
        let mut pair = std::ffi::OsString::from(name);
        pair.push("=");
        pair.push(value);
        command.arg(pair);
    }
    command.arg(program);
    command
}

/// The same command with the least priority.
pub fn patient(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"]).arg(command.get_program()).args(command.get_args()).stdin(Stdio::null());
    nice.env("PATH", crate::tool::search_path());
    command.get_current_dir().map(|folder| nice.current_dir(folder));
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    nice
}

/// Asks on the terminal; no terminal is a no.
pub fn confirm(question: &str) -> bool {
    if !std::io::stdin().is_terminal() {
        return false;
    }
    print!("{question} [y/N] ");
    if std::io::stdout().flush().is_err() {
        return false;
    }
    let mut answer = String::new();
    match std::io::stdin().lock().read_line(&mut answer) {
        Ok(_) => matches!(answer.trim(), "y" | "Y" | "yes"),
        Err(_) => false,
    }
}

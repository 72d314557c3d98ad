//! The process that runs eth-account and eciespy. The CLI's tests include this file too.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use serde_json::Value;

use super::environment;

const WALLET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/wallet/tests/interop/wallet.py");

/// The other side; it ends when its standard input does, with this process.
pub struct Other {
    _process: Child,
    requests: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Other {
    fn start() -> Self {
        let mut command = Command::new(environment::programs().join("python"));
        command.arg(WALLET).env("PYTHONUTF8", "1").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process =
            environment::unprivileged(&mut command).spawn().expect("the environment has a python");
        let requests = process.stdin.take().expect("piped");
        let answers = BufReader::new(process.stdout.take().expect("piped"));
        Self { _process: process, requests, answers }
    }

    /// One request and its answer, whose members are texts.
    pub fn ask(&mut self, request: &Value) -> Value {
        writeln!(self.requests, "{request}").expect("the other side lives");
        let mut line = String::new();
        self.answers.read_line(&mut line).expect("the other side answers");
        let answer: Value = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line:?}: {error}"));
        assert!(answer.get("failed").is_none(), "{}", answer["failed"].as_str().unwrap_or_default());
        answer
    }
}

pub fn other() -> MutexGuard<'static, Other> {
    static OTHER: OnceLock<Mutex<Other>> = OnceLock::new();
    let other = OTHER.get_or_init(|| Mutex::new(Other::start()));
    other.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn text<'a>(answer: &'a Value, member: &str) -> &'a str {
    answer[member].as_str().unwrap_or_else(|| panic!("{member} in {answer}"))
}

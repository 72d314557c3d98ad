//! The desktop wallet, which serves HTTP on a Unix socket. It signs and cannot decrypt.
//! Requests name no `purpose`: the wallet reserves those for formats of its own.

use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::OnceLock;
use std::time::Duration;

use orama_wallet::{Address, Signature};
use serde_json::{Value, json};

use super::socket;
use crate::failure::{Exit, Failure};
use crate::local::path_variable;
use crate::output::Output;
use crate::text::printable;

/// The wallet waits 120 s for approval and 120 s to be unlocked; its own error should arrive before ours.
const TIMEOUT: Duration = Duration::from_secs(250);
/// Longest answer, bytes.
const ANSWER_LIMIT_BYTES: u64 = 16 * 1024;
const SOCKET_VARIABLE: &str = "RW_AGENT_SOCK";
const START: &str = "start the desktop wallet, or set RW_AGENT_SOCK to its socket";

pub struct Desktop {
    socket: PathBuf,
    address: OnceLock<Address>,
}

/// Whether `RW_AGENT_SOCK` is set, or the default socket exists.
pub fn is_configured() -> bool {
    path_variable(SOCKET_VARIABLE).is_some() || default_socket().is_some_and(|path| path.exists())
}

fn default_socket() -> Option<PathBuf> {
    Some(path_variable("HOME")?.join(".rootwallet/agent.sock"))
}

impl Desktop {
    /// Asks the wallet nothing yet, as each request may prompt its user.
    pub fn find() -> Result<Self, Failure> {
        let socket = path_variable(SOCKET_VARIABLE).or_else(default_socket).ok_or_else(|| {
            Failure::new(Exit::Usage, "cannot find the desktop wallet: HOME is not set").next(START)
        })?;
        check(&socket).map_err(|why| {
            let what = format!("cannot use the desktop wallet at {}: {why}", socket.display());
            Failure::new(Exit::Usage, what).next(START)
        })?;
        Ok(Self { socket, address: OnceLock::new() })
    }

    /// Of the wallet's active account.
    pub fn address(&self) -> Result<Address, Failure> {
        if let Some(address) = self.address.get() {
            return Ok(*address);
        }
        Output::new(crate::output::wants_json())
            .progress("asking the desktop wallet; approve the request there if it prompts");
        let address = self.ask("/v1/wallet/address?chain=evm", None, "address")?;
        Ok(*self.address.get_or_init(|| address))
    }

    /// Verified, because a signature of any other text would recover to an address that nobody holds.
    pub fn sign(&self, text: &str) -> Result<Signature, Failure> {
        let address = self.address()?;
        let request = json!({ "message": text, "chain": "evm" });
        let signature: Signature = self.ask("/v1/wallet/sign", Some(&request), "signature")?;
        signature.verify(text, &address).map_err(|error| {
            let cause = orama_failure::chain(&error);
            Failure::new(Exit::Failed, format!("cannot use the desktop wallet's signature: {cause}"))
                .next("run the command again without switching accounts")
        })?;
        Ok(signature)
    }

    /// Returns the member `field` of the answer's `data`.
    fn ask<T>(&self, path: &str, request: Option<&Value>, field: &str) -> Result<T, Failure>
    where
        T: FromStr<Err: std::fmt::Display>,
    {
        let failed = |why: String| {
            let socket = self.socket.display();
            Failure::new(
                Exit::Failed,
                format!("cannot get the {field} from the desktop wallet at {socket}: {why}"),
            )
        };
        let retry = "unlock the wallet, run the command again and approve the request";
        let (status, body) = self.exchange(path, request).map_err(|error| match error {
            ureq::Error::Timeout(_) => {
                failed(format!("no answer within {} s", TIMEOUT.as_secs())).next(retry)
            }
            error => failed(error.to_string()).next(START),
        })?;
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        match (answer["ok"].as_bool(), answer["data"][field].as_str()) {
            (Some(true), Some(value)) => value.parse().map_err(|error: T::Err| failed(error.to_string())),
            (Some(false), _) => {
                let member = |name: &str| printable(answer[name].as_str().unwrap_or("unknown"), 200);
                Err(failed(format!("{} (code {})", member("error"), member("code"))).next(retry))
            }
            _ => Err(failed(format!("unexpected answer with HTTP status {status}")).next(START)),
        }
    }

    fn exchange(&self, path: &str, request: Option<&Value>) -> Result<(u16, Vec<u8>), ureq::Error> {
        let (agent, url) = (socket::agent(&self.socket, TIMEOUT), format!("http://localhost{path}"));
        // The wallet remembers approvals per program, and its own clients send their process id.
        let (header, pid) = ("X-RW-PID", std::process::id().to_string());
        let mut response = match request {
            Some(request) => {
                agent.post(url).header(header, pid).content_type("application/json").send(request.to_string())
            }
            None => agent.get(url).header(header, pid).call(),
        }?;
        let body = response.body_mut().with_config().limit(ANSWER_LIMIT_BYTES).read_to_vec()?;
        Ok((response.status().as_u16(), body))
    }
}

/// Another user's socket could pass off their address as the operator's.
fn check(socket: &Path) -> Result<(), String> {
    let found = socket.metadata().map_err(|error| error.to_string())?;
    if !found.file_type().is_socket() {
        return Err("it is not a socket".into());
    }
    match found.uid() {
        uid if uid == 0 || uid == nix::unistd::geteuid().as_raw() => Ok(()),
        uid => Err(format!("it belongs to another user (uid {uid})")),
    }
}

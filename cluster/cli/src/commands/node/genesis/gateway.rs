//! Starts the self-hosted control plane on the genesis node, and saves the way to it in the environment.
//! The certificate and the first API key are derived from the cluster secret, which only the owner can read.

use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_policy::Common;
use orama_protocol::Redacted;
use orama_protocol::gateway::{CERTIFICATE_PATH, CertificateSignature};
use orama_protocol::roles::OPERATOR;

use super::super::adoption::{self, Owner};
use super::super::copies;
use super::super::signed::Direct;
use crate::clients::agent::NodeAgent;
use crate::clients::gateway::{CallError, Gateway, Trust};
use crate::clients::node_file::NodeFile;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::environment::{Environment, active};
use crate::shared::wallet::{SealingKey, Wallet};
use crate::shared::{cluster_name, ownership};
use crate::suggest;
use crate::wait::Wait;

/// The services of a self-hosted control plane.
const SERVICES: [&str; 2] = ["gateway", "registry"];
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// How the operator reaches the cluster from now on.
pub struct Access {
    environment: String,
    url: String,
    certificate: PathBuf,
    key: PathBuf,
}

/// None: the node has no such gateway.
pub fn begin(
    (file, path): (&NodeFile, &Path),
    recovery: Option<&Path>,
    agent: &NodeAgent,
    environment: &Environment,
    (wallet, sealing_key): (&Wallet, &SealingKey),
    wait: Duration,
    output: &Output,
) -> Result<Option<Access>, Failure> {
    let status = agent.status().map_err(|error| error.into_failure("cannot list the node's services"))?;
    if !SERVICES.iter().all(|name| status.services.contains_key(*name)) {
        return Ok(None);
    }
    let opened = || Ok(wallet);
    let node = Direct { agent, file, wallet: &opened };
    let secret = adoption::cluster_secret(&node, output)?.cluster_secret;
    let common = Common::new(secret.expose(), Vec::new());
    let (certificate, key) = (common.tls_certificate("gateway"), common.secret_of(OPERATOR));
    let url = format!("https://{}", file.node_ip);
    environment.check_serves(&url, Some(&certificate))?;
    let files = environment.node_files();
    let access = Access {
        environment: environment.name.clone(),
        certificate: files.write_beside(&file.node_id, "crt", certificate.as_bytes())?,
        key: files.write_beside(&file.node_id, "key", key.as_bytes())?,
        url,
    };
    let key = Redacted::new(key.to_string());
    let (signature, _) = ownership::vouch(wallet, &certificate, output)?;
    let gateway = Gateway::new(&access.url, Trust::Only(certificate.into_bytes()), Some(key))?;
    // From here on the owner must sign each node's admission.
    let owner = Owner::new(file, wallet, file.wireguard_public_key.to_string(), output)?;
    output.progress("waiting for the node's gateway");
    let mut wait = Wait::up_to(wait).every(LOOK_EVERY);
    // A registry that has just started can lose its leader again. Each step is idempotent.
    let mut until_ready = |step: &dyn Fn() -> Result<(), Failure>| loop {
        let Err(failure) = step() else { return Ok(()) };
        let may_pass = failure.exit == Exit::Unreachable || failure.is_unavailable;
        if !may_pass || !wait.again(failure.what()) {
            let retry = suggest::local_command(&[
                "node",
                "adopt",
                &path.to_string_lossy(),
                "--env",
                &environment.name,
            ]);
            return Err(failure.next(format!("the node is running; retry with `{retry}`")));
        }
    };
    until_ready(&|| {
        adoption::register(&node, secret.clone(), (false, Some(&owner)), &gateway, output).map(drop)
    })?;
    // With this signature, `login` needs only the wallet.
    let signature = CertificateSignature { signature };
    let failed =
        |error: CallError| error.into_failure("cannot store the signature of the gateway's certificate");
    until_ready(&|| gateway.post(CERTIFICATE_PATH, &signature).map(drop).map_err(failed))?;
    if sealing_key.has_passphrase() {
        until_ready(&|| sealing_key.register(&gateway))?;
    }
    copies::sync_or_warn(&gateway, Some(environment), recovery, &opened, output);
    active::set(&environment.name)?;
    if environment.has_distinct_name() {
        cluster_name::name_new(&gateway, &environment.name, output);
    }
    // Last, as a second run of genesis takes this for the end of the first.
    environment.save(|saved| {
        saved.gateway.get_or_insert_with(|| access.url.clone());
        (saved.ca, saved.api_key_file) = (Some(access.certificate.clone()), Some(access.key.clone()));
    })?;
    Ok(Some(access))
}

impl Access {
    /// What an earlier run saved beside this node file.
    pub fn saved(environment: &Environment, (file, path): (&NodeFile, &Path)) -> Option<Self> {
        let settings = &environment.settings;
        Some(Self {
            environment: environment.name.clone(),
            url: environment.pin().map(|_| format!("https://{}", file.node_ip))?,
            certificate: settings.ca.clone().unwrap_or_else(|| path.with_extension("crt")),
            key: settings.api_key_file.clone().unwrap_or_else(|| path.with_extension("key")),
        })
    }

    /// Adds it to the command's result.
    pub fn tell(&self, json: &mut serde_json::Value, said: &mut String) {
        let (ca, key) = (self.certificate.display(), self.key.display());
        json["gateway"] = self.url.as_str().into();
        json["ca"] = ca.to_string().into();
        json["api_key_file"] = key.to_string().into();
        json["environment"] = self.environment.as_str().into();
        let (name, url) = (&self.environment, &self.url);
        let report = suggest::local_command(&["monitor", "report", "--env", name]);
        *said +=
            &format!("\n\nThe active environment is now {name} ({url}). Check the cluster with:\n{report}");
    }
}

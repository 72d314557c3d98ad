//! `orama certificate`: installs a TLS certificate for the gateways' public name or a service's, or chooses the authority
//! for all services.

use std::path::PathBuf;

use clap::Args;
use orama_protocol::Redacted;
use orama_protocol::gateway::{
    ACME_PATH, AcmeRequest, GivenCertificate, PUBLIC_CERTIFICATE_PATH, PublicCertificate,
};
use orama_protocol::services::{AUTHORITY_PATH, Authority, LETS_ENCRYPT};

use crate::bounded;
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;

/// Longest file, bytes; a chain of four has about 8 KiB.
const LIMIT_BYTES: u64 = 64 * 1024;

#[derive(Args)]
pub struct CertificateArgs {
    /// A name in a service's [https], or else the gateways' public DNS name, for example orama.example.com.
    #[arg(long, value_name = "NAME", required_unless_present = "services")]
    name: Option<String>,
    /// Choose the authority of --acme for all names of services that have no certificate yet.
    #[arg(long, conflicts_with_all = ["name", "chain"])]
    services: bool,
    /// Obtain and renew the certificate from Let's Encrypt, or from this ACME directory. This accepts the CA's terms of service.
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = LETS_ENCRYPT)]
    #[arg(required_unless_present = "chain", conflicts_with_all = ["chain", "key"])]
    acme: Option<String>,
    /// PEM file with the CA that signed a private ACME directory's own certificate.
    #[arg(long, value_name = "FILE", conflicts_with = "chain")]
    acme_ca: Option<PathBuf>,
    /// PEM file with the certificate and its chain (fullchain.pem).
    #[arg(long, value_name = "FILE", requires = "key")]
    chain: Option<PathBuf>,
    /// PEM file with its private key.
    #[arg(long, value_name = "FILE", requires = "chain")]
    key: Option<PathBuf>,
}

pub fn run(args: &CertificateArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let read = |path: &PathBuf| {
        bounded::read_secret(path, LIMIT_BYTES)
            .map(|mut text| std::mem::take(&mut *text))
            .map_err(|error| Failure::new(Exit::Usage, format!("cannot read {}: {error}", path.display())))
    };
    let directory = args.acme.clone().unwrap_or_default();
    let directory_ca = args.acme_ca.as_ref().map(read).transpose()?;
    let Some(name) = args.name.clone() else {
        let chosen = gateway.post(AUTHORITY_PATH, &Authority::new(directory.clone(), directory_ca));
        let body = chosen.map_err(|error| error.into_failure("cannot choose the authority"))?;
        output.pass(&body, || format!("services get their first certificates from {directory}"));
        return Ok(());
    };
    let what = format!("cannot set up a certificate for {name}");
    let answer = if let (Some(chain), Some(key)) = (&args.chain, &args.key) {
        let given = GivenCertificate { name, certificate: read(chain)?, key: Redacted::new(read(key)?) };
        gateway.post(PUBLIC_CERTIFICATE_PATH, &given)
    } else {
        output.progress(&format!("ordering a certificate for {name} at {directory}"));
        gateway.post(ACME_PATH, &AcmeRequest { name, directory, directory_ca })
    };
    let failed = |error: CallError| error.into_failure(&what);
    let body = answer.map_err(failed)?;
    let shown: PublicCertificate = gateway::decode(PUBLIC_CERTIFICATE_PATH, &body).map_err(failed)?;
    output.pass(&body, || format!("every gateway of the cluster now serves https://{}", shown.name));
    Ok(())
}

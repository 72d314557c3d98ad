//! `orama secret`: what clients of a service need to be let in.

use orama_protocol::gateway::{SECRET_PATH, SecretRequest, ServiceSecret};
use zeroize::Zeroizing;

use crate::failure::Failure;
use crate::gateway::{self, CallError, Gateway};
use crate::output::Output;

pub fn run(service: &str, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let failed = |error: CallError| error.into_failure(&format!("cannot get the secret of {service}"));
    let body = gateway.post(SECRET_PATH, &SecretRequest { service: service.into() });
    let body = Zeroizing::new(body.map_err(failed)?);
    let ServiceSecret { secret } = gateway::decode(SECRET_PATH, &body).map_err(failed)?;
    output.pass(&body, || secret.expose().to_owned());
    Ok(())
}

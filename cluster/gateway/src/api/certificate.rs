//! The certificate for a public name, given or ordered.

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_protocol::gateway::GivenCertificate;

use super::{ApiError, request};
use crate::acme::{self, AcmeError};
use crate::public_certificate::{Certificates, PublicCertificateError};
use crate::state::State;

pub async fn give(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let given: GivenCertificate = request::json(&request::body(payload).await?)?;
    let certificates = certificates(&state)?;
    let (_alone, shared) = (certificates.changing.lock().await, Arc::clone(certificates));
    let installed = state.blocking(move |state| shared.install(&state.registry, &given, None)).await;
    Ok(HttpResponse::Ok().json(installed.map_err(|error| ApiError::internal(&error))?.map_err(rejected)?))
}

pub async fn order(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let wanted = request::json(&request::body(payload).await?)?;
    let shown =
        acme::subscribe(&state, certificates(&state)?, wanted).await.map_err(|error| match error {
            AcmeError::Request(why) => ApiError::bad_request(why),
            AcmeError::Install(error) => rejected(error),
            AcmeError::Authority(_) | AcmeError::Unproven(_) | AcmeError::Late => {
                ApiError::new(StatusCode::FAILED_DEPENDENCY, error.to_string())
            }
            AcmeError::Make(_) | AcmeError::Lost(_) => ApiError::internal(&error),
        })?;
    Ok(HttpResponse::Ok().json(shown))
}

fn rejected(error: PublicCertificateError) -> ApiError {
    match error {
        PublicCertificateError::Store(error) => ApiError::of_store(&error),
        error => ApiError::bad_request(error.to_string()),
    }
}

fn certificates(state: &State) -> Result<&Arc<Certificates>, ApiError> {
    let unavailable = || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "the gateway does not serve yet");
    state.certificate.get().map(|shown| &shown.certificates).ok_or_else(unavailable)
}

//! Installs a certificate for a public name, or orders one by ACME.

use std::sync::Arc;

use actix_web::{HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{AcmeRequest, GivenCertificate};

use super::{ApiError, request};
use crate::controllers::certificates::Identity;
use crate::controllers::certificates::acme::{self, AcmeError};
use crate::controllers::certificates::resolver::PublicCertificateError;
use crate::controllers::services::Services;
use crate::registry::{Blocking as _, Registry};

pub async fn give(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    identity: web::Data<Identity>,
    services: web::Data<Services>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let given: GivenCertificate = request::json(&request::body(payload).await?)?;
    check_free(&services, &given.name)?;
    let (_alone, certificates) =
        (identity.certificates.changing.lock().await, Arc::clone(&identity.certificates));
    let installed = registry.blocking(move |registry| certificates.install(registry, &given, None)).await;
    Ok(HttpResponse::Ok().json(installed.map_err(rejected)?))
}

pub async fn order(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    identity: web::Data<Identity>,
    services: web::Data<Services>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let wanted: AcmeRequest = request::json(&request::body(payload).await?)?;
    check_free(&services, &wanted.name)?;
    let shown =
        acme::subscribe(&registry, &identity.certificates, wanted).await.map_err(|error| match error {
            AcmeError::Request(why) => ApiError::bad_request(why),
            AcmeError::Install(error) => rejected(error),
            AcmeError::Authority(_) | AcmeError::Unproven(_) | AcmeError::Late => {
                ApiError::coded(ErrorCode::AcmeFailed, error.to_string())
            }
            AcmeError::Make(_) => ApiError::internal(&error),
        })?;
    Ok(HttpResponse::Ok().json(shown))
}

fn check_free(services: &Services, name: &str) -> Result<(), ApiError> {
    let Some(service) = services.named(name) else { return Ok(()) };
    Err(ApiError::bad_request(format!(
        "the service {service} has this name; choose another for the gateways"
    )))
}

fn rejected(error: PublicCertificateError) -> ApiError {
    match error {
        PublicCertificateError::Store(error) => ApiError::of_store(&error),
        error => ApiError::bad_request(error.to_string()),
    }
}

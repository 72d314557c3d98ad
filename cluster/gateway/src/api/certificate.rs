//! Installs a certificate for a public name, or orders one by ACME.

use std::sync::Arc;

use actix_web::{HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{AcmeRequest, GivenCertificate};
use orama_protocol::services::Authority;

use super::{ApiError, request};
use crate::controllers::certificates::Identity;
use crate::controllers::certificates::acme::{self, AcmeError};
use crate::controllers::certificates::resolver::{Holder, PublicCertificateError};
use crate::controllers::renewal;
use crate::controllers::services::Services;
use crate::registry::{Blocking as _, Registry};

pub async fn give(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    identity: web::Data<Identity>,
    services: web::Data<Services>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let mut given: GivenCertificate = request::json(&request::body(payload).await?)?;
    let holder = holder_of(&services, &mut given.name)?;
    let (_alone, certificates) =
        (identity.certificates.changing.lock().await, Arc::clone(&identity.certificates));
    let installed =
        registry.blocking(move |registry| certificates.install(registry, (holder, &given), None)).await;
    Ok(HttpResponse::Ok().json(installed.map_err(rejected)?))
}

pub async fn order(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    identity: web::Data<Identity>,
    services: web::Data<Services>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let mut wanted: AcmeRequest = request::json(&request::body(payload).await?)?;
    let holder = holder_of(&services, &mut wanted.name)?;
    Ok(HttpResponse::Ok()
        .json(acme::subscribe(&registry, &identity.certificates, holder, wanted).await.map_err(failed)?))
}

pub async fn choose_authority(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    identity: web::Data<Identity>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let authority: Authority = request::json(&request::body(payload).await?)?;
    renewal::choose_authority(&registry.limited(), &identity.certificates, authority.clone())
        .await
        .map_err(failed)?;
    // The failures of another authority are no reason to wait.
    let forget = |registry: &Registry| {
        registry
            .certificate_attempts()?
            .keys()
            .try_for_each(|name| registry.set_certificate_attempts(name, None))
    };
    registry.store(forget).await?;
    Ok(HttpResponse::Ok().json(authority))
}

/// Gives a service's name the spelling of its profile.
fn holder_of(services: &Services, name: &mut String) -> Result<Holder, ApiError> {
    match services.named(name) {
        None => Ok(Holder::Gateways),
        Some((_, true)) => {
            *name = name.trim_end_matches('.').to_ascii_lowercase();
            Ok(Holder::Service)
        }
        Some((service, false)) => Err(ApiError::bad_request(format!(
            "the service {service} has this name, and ends TLS itself; choose another for the gateways"
        ))),
    }
}

fn failed(error: AcmeError) -> ApiError {
    match error {
        AcmeError::Request(why) => ApiError::bad_request(why),
        AcmeError::Install(error) => rejected(error),
        AcmeError::Authority(_) | AcmeError::Unproven(_) | AcmeError::Late => {
            ApiError::coded(ErrorCode::AcmeFailed, error.to_string())
        }
        AcmeError::Make(_) => ApiError::internal(&error),
    }
}

fn rejected(error: PublicCertificateError) -> ApiError {
    match error {
        PublicCertificateError::Store(error) => ApiError::of_store(&error),
        error => ApiError::bad_request(error.to_string()),
    }
}

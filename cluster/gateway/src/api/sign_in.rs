//! Operators' wallets, and the signed certificate by which a wallet's holder recognizes this gateway.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::errors::ErrorCode;

use orama_protocol::gateway::{
    CertificateSignature, ClusterIdentity, OperatorWallet, WalletList, WithdrawnWallet,
};
use orama_wallet::Address;
use orama_wallet::statement::Certificate;

use super::once::Once;
use super::{ApiError, request};
use crate::controllers::certificates::Identity;
use crate::controllers::operators::Operators;
use crate::registry::{Blocking as _, Registry};

pub async fn appoint(
    _: request::NoQuery,
    operators: web::Data<Operators>,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let mut row: OperatorWallet = request::json(&request::body(payload).await?)?;
    row.address = canonical(&row.address)?;
    let owner = operators.store(Operators::current_owner).await?;
    if !owner.is_some_and(|owner| operators.is_appointed(&row, &owner)) {
        return Err(ApiError::bad_request("the cluster's owner did not sign that this wallet has this role"));
    }
    let stored = row.clone();
    if !registry.store(move |registry| registry.put_operator_wallet(&stored)).await? {
        return Err(ApiError::coded(ErrorCode::Conflict, "there are too many wallets: withdraw one"));
    }
    Ok(HttpResponse::Ok().json(row))
}

pub async fn list(_: request::NoQuery, registry: web::Data<Registry>) -> Result<HttpResponse, ApiError> {
    let mut wallets = registry.store(|registry| registry.operator_wallets()).await?;
    // With it a wallet could be added again after it was withdrawn.
    wallets.iter_mut().for_each(|row| row.signature.clear());
    Ok(HttpResponse::Ok().json(WalletList { wallets }))
}

pub async fn withdraw(
    _: request::NoQuery,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (once, withdrawn) = Once::read::<WithdrawnWallet>(&request, payload).await?;
    let address = canonical(&withdrawn.address)?;
    if !once.registry.store(move |registry| registry.withdraw_operator_wallet(&address)).await? {
        return Err(ApiError::coded(ErrorCode::UnknownWallet, "this wallet is not in the list of operators"));
    }
    Ok(HttpResponse::Ok().json(withdrawn))
}

/// With its checksum, as rows have it.
fn canonical(address: &str) -> Result<String, ApiError> {
    let parsed = address.parse::<Address>();
    parsed
        .map(|address| address.to_string())
        .map_err(|error| ApiError::bad_request(format!("address: {error}")))
}

pub async fn cluster(
    _: request::NoQuery,
    operators: web::Data<Operators>,
    identity: web::Data<Identity>,
    registry: web::Data<Registry>,
) -> Result<HttpResponse, ApiError> {
    let owner = operators.store(Operators::current_owner).await?;
    let (Some(owner), Some(signature)) = (owner, registry.store(Registry::certificate_signature).await?)
    else {
        return Err(unsigned());
    };
    // A gateway on a host may have got another certificate since.
    if !Certificate(identity.sha256).is_signed(&signature, &owner) {
        return Err(unsigned());
    }
    let successions = owner.successions().map(str::to_owned);
    Ok(HttpResponse::Ok().json(ClusterIdentity { certificate: identity.pem.clone(), successions, signature }))
}

pub async fn certificate(
    _: request::NoQuery,
    operators: web::Data<Operators>,
    identity: web::Data<Identity>,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let CertificateSignature { signature } = request::json(&request::body(payload).await?)?;
    let owner = operators.store(Operators::current_owner).await?;
    if !owner.is_some_and(|owner| Certificate(identity.sha256).is_signed(&signature, &owner)) {
        return Err(ApiError::bad_request("the cluster's owner did not sign this gateway's certificate"));
    }
    let stored = CertificateSignature { signature: signature.clone() };
    registry.store(move |registry| registry.set_certificate_signature(&signature)).await?;
    Ok(HttpResponse::Ok().json(stored))
}

fn unsigned() -> ApiError {
    let why =
        "the cluster's owner has not signed this gateway's certificate yet: sign in once with --ca FILE";
    ApiError::coded(ErrorCode::NotFound, why)
}

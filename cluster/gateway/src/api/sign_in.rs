//! Wallets in place of API keys: the owner's, those that the owner appointed, and how somebody who has only a wallet knows this gateway.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_protocol::Redacted;
use orama_protocol::gateway::{
    CertificateSignature, ClusterIdentity, OperatorRole, OperatorWallet, WalletList, WithdrawnWallet,
};
use orama_wallet::statement::{Appointment, Certificate, UtcSeconds};
use orama_wallet::{Address, SignIn, SignInError};

use super::{ApiError, request, store};
use crate::registry::Operator;
use crate::state::{State, now};
use crate::store::SqlError;
use crate::tls::Shown;

/// Who signed in with this credential, or why it opens nothing.
pub fn operator(state: &State, credential: &Redacted) -> Result<Result<Operator, String>, SqlError> {
    let Some(owner) = owner(state)? else {
        return Ok(Err("this gateway knows no owner: it takes API keys".into()));
    };
    let now = u64::try_from(now()).ok().and_then(UtcSeconds::from_unix_seconds);
    let (Some(shown), Some(now)) = (state.certificate.get(), now) else {
        return Ok(Err(SignInError::Foreign.to_string()));
    };
    let wallet = match SignIn::check(credential.expose(), shown.sha256, now) {
        Ok(wallet) => wallet,
        Err(why) => return Ok(Err(format!("{why}; `orama login` signs in anew"))),
    };
    let address = wallet.to_string();
    let role = if wallet == owner {
        Some(OperatorRole::Own)
    } else {
        let row = state.registry.operator_wallets()?.into_iter().find(|row| row.address == address);
        row.filter(|row| is_appointed(row, &owner, shown)).map(|row| row.role)
    };
    Ok(role.map(|role| Operator { name: format!("wallet {address}"), role }).ok_or_else(|| {
        format!("{address} is not an operator of this cluster; its owner adds one with `orama operator wallet add`")
    }))
}

fn is_appointed(row: &OperatorWallet, owner: &Address, shown: &Shown) -> bool {
    row.address.parse().is_ok_and(|wallet| {
        Appointment { wallet, role: row.role.name(), certificate: shown.sha256 }
            .is_signed(&row.signature, owner)
    })
}

pub async fn appoint(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let mut row: OperatorWallet = request::json(&request::body(payload).await?)?;
    row.address = canonical(&row.address)?;
    let (owner, shown) = (store(&state, owner).await?, state.certificate.get());
    if !owner.zip(shown).is_some_and(|(owner, shown)| is_appointed(&row, &owner, shown)) {
        return Err(ApiError::bad_request("the cluster's owner did not sign that this wallet has this role"));
    }
    let stored = row.clone();
    if !store(&state, move |state| state.registry.put_operator_wallet(&stored)).await? {
        return Err(ApiError::new(StatusCode::CONFLICT, "there are too many wallets: withdraw one"));
    }
    Ok(HttpResponse::Ok().json(row))
}

pub async fn list(_: request::NoQuery, state: web::Data<State>) -> Result<HttpResponse, ApiError> {
    let mut wallets = store(&state, |state| state.registry.operator_wallets()).await?;
    // With it a wallet could be added again after it was withdrawn.
    wallets.iter_mut().for_each(|row| row.signature.clear());
    Ok(HttpResponse::Ok().json(WalletList { wallets }))
}

pub async fn withdraw(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let withdrawn: WithdrawnWallet = request::json(&request::body(payload).await?)?;
    let address = canonical(&withdrawn.address)?;
    if !store(&state, move |state| state.registry.withdraw_operator_wallet(&address)).await? {
        return Err(ApiError::new(StatusCode::NOT_FOUND, "this wallet is not in the list of operators"));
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

pub async fn cluster(_: request::NoQuery, state: web::Data<State>) -> Result<HttpResponse, ApiError> {
    let known = store(&state, |state| Ok((owner(state)?, state.registry.certificate_signature()?))).await?;
    let (Some(Shown { pem, sha256, .. }), (Some(owner), Some(signature))) = (state.certificate.get(), known)
    else {
        return Err(unsigned());
    };
    // A gateway on a host may have got another certificate since.
    if !Certificate(*sha256).is_signed(&signature, &owner) {
        return Err(unsigned());
    }
    Ok(HttpResponse::Ok().json(ClusterIdentity { certificate: pem.clone(), signature }))
}

pub async fn certificate(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let CertificateSignature { signature } = request::json(&request::body(payload).await?)?;
    let (owner, shown) = (store(&state, owner).await?, state.certificate.get());
    let is_word = owner
        .zip(shown)
        .is_some_and(|(owner, shown)| Certificate(shown.sha256).is_signed(&signature, &owner));
    if !is_word {
        return Err(ApiError::bad_request("the cluster's owner did not sign this gateway's certificate"));
    }
    let stored = CertificateSignature { signature: signature.clone() };
    store(&state, move |state| state.registry.set_certificate_signature(&signature)).await?;
    Ok(HttpResponse::Ok().json(stored))
}

fn unsigned() -> ApiError {
    let why =
        "the cluster's owner has not signed this gateway's certificate yet: sign in once with --ca FILE";
    ApiError::new(StatusCode::NOT_FOUND, why)
}

fn owner(state: &State) -> Result<Option<Address>, SqlError> {
    Ok(state.owner()?.map(|key| key.address()))
}

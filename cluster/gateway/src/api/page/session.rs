//! The fleet page's session cookie and forms. The cookie holds the sealed credential and is not accepted by the API.

use std::collections::BTreeMap;

use actix_web::http::header;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::Redacted;
use orama_protocol::errors::ErrorCode;
use orama_wallet::{open_between, seal_between};
use zeroize::Zeroizing;

use crate::api::{ApiError, access, request};
use crate::clock::now;
use crate::controllers::certificates::Identity;
use crate::registry::Operator;

const COOKIE: &str = "__Host-orama=";
/// As long as a wallet's sign-in.
const SESSION_SECONDS: i64 = 12 * 3600;

/// The API key or wallet credential that the session was started with.
pub fn credential(request: &HttpRequest) -> Option<Redacted> {
    let cookies = request.headers().get(header::COOKIE)?.to_str().ok()?;
    let (until, sealed) =
        cookies.split("; ").find_map(|cookie| cookie.strip_prefix(COOKIE))?.split_once('.')?;
    until.parse::<i64>().ok().filter(|until| now() < *until)?;
    let opened =
        open_between(&request::data::<Identity>(request).ok()?.cookie_key, until.as_bytes(), sealed).ok()?;
    Some(Redacted::new(str::from_utf8(&opened).ok()?.to_owned()))
}

pub async fn operator(request: &HttpRequest) -> Result<Operator, ApiError> {
    let credential = credential(request).ok_or_else(|| access::unauthorized("you are not signed in"))?;
    access::identify(request, Some(credential)).await
}

pub fn start(identity: &Identity, credential: &Redacted) -> Result<HttpResponse, ApiError> {
    let until = (now() + SESSION_SECONDS).to_string();
    let sealed = seal_between(&identity.cookie_key, until.as_bytes(), credential.expose().as_bytes());
    let sealed = sealed.map_err(|_| ApiError::coded(ErrorCode::Internal, "cannot seal the cookie"))?;
    Ok(redirect_home(&format!("{until}.{sealed}"), SESSION_SECONDS))
}

pub fn end() -> HttpResponse {
    redirect_home("", 0)
}

fn redirect_home(cookie: &str, seconds: i64) -> HttpResponse {
    let cookie = format!("{COOKIE}{cookie}; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite=Strict");
    HttpResponse::SeeOther()
        .insert_header((header::LOCATION, "/"))
        .insert_header((header::SET_COOKIE, cookie))
        .finish()
}

/// `host[:port]` as the browser called the gateway. Forwarding headers are ignored.
pub fn host(request: &HttpRequest) -> Option<&str> {
    request.headers().get(header::HOST)?.to_str().ok()
}

pub struct Form(BTreeMap<String, Zeroizing<String>>);

impl Form {
    /// Accepts only this page's origin: for a cookie, another port of the same host is the same site.
    pub async fn read(request: &HttpRequest, payload: web::Payload) -> Result<Self, ApiError> {
        let origin = request.headers().get(header::ORIGIN).and_then(|value| value.to_str().ok());
        if origin
            .and_then(|origin| origin.strip_prefix("https://"))
            .is_none_or(|it| Some(it) != host(request))
        {
            return Err(ApiError::coded(ErrorCode::Forbidden, "this form was sent from another site"));
        }
        Ok(Self::parse(&request::body(payload).await?))
    }

    pub fn parse(encoded: &[u8]) -> Self {
        Self(
            url::form_urlencoded::parse(encoded)
                .map(|(name, value)| (name.into(), value.into_owned().into()))
                .collect(),
        )
    }

    pub fn get(&self, name: &str) -> Option<String> {
        self.0.get(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }
}

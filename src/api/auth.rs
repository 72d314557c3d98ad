//! Checks the bearer token of every request, whether or not its route exists. Only the SHA-256 of the token
//! is compared, so the time that the comparison takes reveals neither its content nor its length.

use std::net::IpAddr;

use actix_web::http::header;
use actix_web::{HttpRequest, HttpResponse};
use orama_actors::shared::facts::{ApiToken, Facts, Scope};
use orama_protocol::errors::ErrorCode;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// Why a request is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    NoToken,
    WrongToken,
    /// The token matches the digest in the header, which allows only reads until the volume is open.
    NotOpen,
}

impl Rejection {
    pub fn answer(self) -> HttpResponse {
        let (code, message) = match self {
            Self::NoToken => {
                (ErrorCode::Unauthorized, "no bearer token: send `Authorization: Bearer <agent token>`")
            }
            Self::WrongToken => (ErrorCode::Unauthorized, "the bearer token is not this node's"),
            Self::NotOpen => (
                ErrorCode::NodeLocked,
                "the volume is not open: a locked node only reports status, logs and diagnosis, reboots and \
                 powers off; unlock it first",
            ),
        };
        let mut answer = super::refuse(code, message);
        if self != Self::NotOpen {
            answer.headers_mut().insert(header::WWW_AUTHENTICATE, header::HeaderValue::from_static("Bearer"));
        }
        answer
    }
}

/// Authenticates requests.
#[derive(Clone)]
pub struct Gate {
    facts: Facts,
}

impl Gate {
    /// The accepted token is read from `facts` for each request, so a rotation takes effect at once.
    pub fn new(facts: Facts) -> Self {
        Self { facts }
    }

    /// Returns what the request's token allows.
    pub fn admit(&self, request: &HttpRequest) -> Result<Scope, Rejection> {
        let source = request.peer_addr().map(|address| address.ip().to_canonical());
        let is_from_file =
            matches!(source, Some(IpAddr::V4(source)) if self.facts.membership.is_operator(source));
        let first = || self.facts.secrets.first_token().filter(|_| is_from_file);
        admit(request, self.facts.node.api_token()).or_else(|_| admit(request, first()))
    }

    /// Like [`Gate::admit`], but also rejects a token that allows only reads.
    pub(crate) fn admit_change(&self, request: &HttpRequest) -> Result<(), Rejection> {
        permit_change(self.admit(request)?)
    }
}

fn admit(request: &HttpRequest, accepted: Option<ApiToken>) -> Result<Scope, Rejection> {
    let bearer = request
        .headers()
        .get(header::AUTHORIZATION)
        .and_then(|value| value.as_bytes().strip_prefix(b"Bearer "))
        .map(|token| <[u8; 32]>::from(Sha256::digest(token)));
    match (bearer, accepted) {
        (Some(given), Some(token)) if bool::from(given.ct_eq(&token.digest)) => Ok(token.scope),
        (None, _) => Err(Rejection::NoToken),
        (Some(_), _) => Err(Rejection::WrongToken),
    }
}

fn permit_change(scope: Scope) -> Result<(), Rejection> {
    match scope {
        Scope::Full => Ok(()),
        Scope::ReadOnly => Err(Rejection::NotOpen),
    }
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    fn token(text: &str, scope: Scope) -> Option<ApiToken> {
        Some(ApiToken { digest: Sha256::digest(text).into(), scope })
    }

    fn check(accepted: Option<ApiToken>, authorization: Option<&str>, expect: Result<Scope, u16>) {
        let mut request = TestRequest::get();
        if let Some(value) = authorization {
            request = request.insert_header((header::AUTHORIZATION, value));
        }
        let got =
            admit(&request.to_http_request(), accepted).map_err(|refusal| refusal.answer().status().as_u16());
        assert_eq!(got, expect, "{authorization:?}");
    }

    #[test]
    fn only_the_accepted_token_is_let_in() {
        check(None, Some("Bearer "), Err(401));
        check(None, Some("Bearer abc"), Err(401));
        check(token("abc", Scope::ReadOnly), Some("Bearer abc"), Ok(Scope::ReadOnly));
        check(token("abc", Scope::Full), Some("Bearer abc"), Ok(Scope::Full));
        for wrong in [None, Some("Bearer ab"), Some("bearer abc"), Some("Basic abc"), Some("Bearer abc ")] {
            check(token("abc", Scope::Full), wrong, Err(401));
        }
    }

    #[test]
    fn after_a_rotation_the_first_token_works_only_through_the_tunnel_of_a_file() {
        let facts = Facts::default();
        facts.set_api_token(token("new", Scope::Full).unwrap());
        facts.secrets.set_first_token(Some(Sha256::digest("first").into()));
        facts.set_operators(vec![[10, 0, 0, 254].into()]);
        let ask = |last: u8, token: &str| {
            let request = TestRequest::get()
                .peer_addr(([10, 0, 0, last], 40000).into())
                .insert_header((header::AUTHORIZATION, format!("Bearer {token}")));
            Gate::new(facts.clone()).admit(&request.to_http_request())
        };
        assert_eq!(ask(254, "first"), Ok(Scope::ReadOnly), "the header's digest only reads");
        assert_eq!(
            (ask(2, "first"), ask(254, "other")),
            (Err(Rejection::WrongToken), Err(Rejection::WrongToken))
        );
        assert_eq!(ask(2, "new"), Ok(Scope::Full));
    }

    #[test]
    fn nothing_is_changed_before_the_volume_is_open() {
        assert_eq!(permit_change(Scope::ReadOnly).unwrap_err().answer().status().as_u16(), 503);
        assert!(permit_change(Scope::Full).is_ok());
    }
}

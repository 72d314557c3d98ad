use actix_web::http::header::{CONTENT_TYPE, HeaderValue};

use super::*;

#[test]
fn a_node_cannot_serve_a_page_through_the_gateway() {
    let passed = |claimed: Option<&'static str>| {
        let content_type = claimed.map(HeaderValue::from_static);
        let reply = Reply { status: StatusCode::OK, content_type, body: "<script></script>".into() };
        pass(Ok(reply)).unwrap().headers().get(CONTENT_TYPE).unwrap().clone()
    };
    for claimed in ["text/html", "image/svg+xml", "application/json, text/html", "text/javascript"] {
        assert_eq!(passed(Some(claimed)), "text/plain", "{claimed}");
    }
    assert_eq!(passed(None), "text/plain");
    assert_eq!(passed(Some("application/json")), "application/json");
}

#[test]
fn an_agent_s_code_is_forwarded() {
    let forwarded = |status: StatusCode, body: &'static str| {
        pass(Ok(Reply { status, content_type: None, body: body.into() })).unwrap_err().code
    };
    for (body, code) in [
        (r#"{"error":"reworded","code":"unknown_service"}"#, ErrorCode::UnknownService),
        (r#"{"error":"cannot write"}"#, ErrorCode::AgentFailed),
        (r#"{"error":"repeat it","code":"registry_unavailable"}"#, ErrorCode::Unavailable),
    ] {
        assert_eq!(forwarded(StatusCode::from_u16(code.status()).unwrap(), body), code, "{body}");
    }
}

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

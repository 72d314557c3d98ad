use super::*;

#[test]
fn each_row_is_found_by_its_own_path_and_no_other_row_is() {
    for route in ALL {
        assert_eq!(find(route.port, route.method, route.path), Ok(route));
    }
}

#[test]
fn a_request_without_a_row_gets_the_methods_of_its_path() {
    assert_eq!(find(Port::Guardian, "POST", "/v2/vault/secrets/a"), Err(vec!["GET", "PUT", "DELETE"]));
    for path in
        ["", "/", "/profiles", "/profiles/", "/profiles/a/b", "/members/", "//members", "/v1/agent/status"]
    {
        assert_eq!(find(Port::Peer, "GET", path), Err(vec![]), "{path}");
    }
}

#[test]
fn an_argument_replaces_the_parameter() {
    assert_eq!(PROFILE.path_with("rqlite"), "/profiles/rqlite");
    assert_eq!(MEMBERS.path_with(""), "/members");
}

/// A node or recovery file holds the token, and may be stolen without the wallet.
#[test]
fn a_token_alone_changes_nothing_durable() {
    let by_token = ALL.iter().filter(|route| matches!(route.caller, Caller::Token | Caller::TokenUnlocked));
    let unsigned: Vec<_> = by_token.filter(|route| route.method != "GET" && route.proof.is_empty()).collect();
    assert_eq!(unsigned.iter().map(|route| route.path).collect::<Vec<_>>(), [ENDPOINTS_PATH]);
}

//! Rules for the actors that the compiler cannot hold: the agent writes facts only through publishers,
//! no actor keeps all of them, and no message fails with a bare string.

use super::{code, sources};

const SETTERS: &str = "actors/src/shared/facts/stand_in.rs";

/// Returns the path and text of each source of the agent and its actors, without their tests.
fn product_sources() -> impl Iterator<Item = (String, String)> {
    sources().into_iter().filter_map(|(path, text)| {
        let is_agent = path.starts_with("src/") || path.starts_with("actors/src/");
        let product = text.split("#[cfg(test)]\nmod tests {").next()?.to_owned();
        (is_agent && !path.contains("tests")).then_some((path, product))
    })
}

/// Test images are compiled with the feature `stand-in`, so only a release's build would find such a call.
#[test]
fn the_agent_calls_no_setter_that_bypasses_a_publisher() {
    let (_, source) = product_sources().find(|(path, _)| path == SETTERS).expect("the file exists");
    let setters =
        Vec::from_iter(source.split("pub fn ").skip(1).filter_map(|rest| Some(rest.split_once('(')?.0)));
    assert!(setters.contains(&"set_api_token"), "this test misreads {SETTERS}");
    for (path, text) in product_sources().filter(|(path, _)| path != SETTERS) {
        let code = code(&text);
        let called = setters.iter().find(|name| code.contains(&format!(".{name}(")));
        assert_eq!(called, None, "{path} must use the method that takes a publisher or an alarm's name");
    }
}

#[test]
fn no_actor_keeps_all_facts() {
    for (path, text) in product_sources() {
        let code = String::from_iter(code(&text).split_whitespace());
        let keeps_all = path.starts_with("actors/")
            && path != "actors/src/services/supervised.rs"
            && (code.contains("self.facts") || code.contains(".links.facts"));
        assert!(!keeps_all, "{path} must keep only the subjects that it uses");
    }
}

#[test]
fn no_message_fails_with_a_string() {
    for (path, text) in product_sources() {
        let untyped = text.lines().find(|line| line.contains("#[rtype(") && line.contains(", String>\")]"));
        assert_eq!(untyped, None, "{path}: give the message an error type");
    }
}

//! Keeps out the forms in which unit and host tests have depended on luck. It reads single lines, so it finds the
//! usual spellings and not every one.

use super::{FOR_TESTS, root, sources};

/// What is wrong with this line, and what to use instead.
fn problem(line: &str) -> Option<&'static str> {
    let has = |text: &str| line.contains(text);
    let after = |text: &str| line.split_once(text).map_or("", |(_, rest)| rest);
    let compared =
        [after("elapsed() < "), after("elapsed().as_secs() < "), after("elapsed().as_millis() < ")];
    let is_literal = |limit: &&str| limit.starts_with("Duration::") || limit.starts_with(char::is_numeric);
    if after("::bind(").contains(".local_addr()") {
        Some("frees a port that another test can then take: use orama_testing::net::reserved_port")
    } else if has("127, ") && has("process::id()") {
        Some("guesses at unused addresses: use orama_testing::net::Loopback")
    } else if has("assert!(") && compared.iter().any(is_literal) {
        Some("assumes an idle machine: count or order events, or use orama_testing::wait")
    } else {
        None
    }
}

#[test]
fn no_test_depends_on_luck() {
    let mut found = Vec::new();
    // Scenarios have machines and networks of their own.
    let is_checked = |path: &str| !path.starts_with("qemu-tests/") && path != "tests/layers/luck.rs";
    for (path, text) in sources().into_iter().filter(|(path, _)| is_checked(path)) {
        let describe = |(number, line)| Some(format!("{path}:{number} {}", problem(line)?));
        found.extend((1..).zip(text.lines()).filter_map(describe));
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn tests_that_name_their_folder_are_compiled_again_in_another_clone() {
    for (path, _) in sources().into_iter().filter(|(_, text)| text.contains("env!(\"CARGO_MANIFEST_DIR\")")) {
        let source = root().join(&path);
        let manifest = source.ancestors().find_map(|it| std::fs::read_to_string(it.join("Cargo.toml")).ok());
        assert!(
            path.starts_with("crates/testing/")
                || manifest.unwrap().contains(&format!("{FOR_TESTS}.workspace")),
            "the package of {path} needs the dev-dependency {FOR_TESTS}"
        );
    }
}

#[test]
fn the_usual_forms_are_recognized() {
    for (line, is_luck) in [
        (r#"TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()"#, true),
        (r#"let listener = TcpListener::bind("127.0.0.1:0").unwrap();"#, false),
        ("[127, 53, std::process::id() as u8, number]", true),
        ("assert!(began.elapsed() < Duration::from_secs(4));", true),
        ("assert!(began.elapsed().as_secs() < 9);", true),
        ("assert!(began.elapsed() >= Duration::from_secs(4));", false),
        ("assert!(began.elapsed() < PATIENCE);", false),
    ] {
        assert_eq!(problem(line).is_some(), is_luck, "{line}");
    }
}

use super::*;

#[test]
fn every_new_public_type_of_the_workspace_can_be_extended() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    if let Err(refused) = check(&root, &super::super::TEST_CODE) {
        panic!("{refused}");
    }
    // Released types cannot be opened, so the check must still find them.
    assert!(closed_types(&root.join("crates/protocol")).unwrap().contains_key("Status"));
}

#[test]
fn a_type_is_closed_unless_it_is_non_exhaustive_or_has_a_private_field() {
    let text = r#"
pub struct Unit;
pub struct Empty {}
pub struct Tuple<T>(pub Map<u8, T>, #[serde(a, b)] pub (u8, u8));
pub struct Array([u8; 3]);
pub struct Newtype(pub u8, pub(crate) u8);
/// A comment.
#[derive(
    Clone,
)]
pub struct Fields {
    /// A comment.
    #[serde(default)]
    pub long: Map<
        u8,
    >,

    pub short: u8,
}
pub struct Bound<T>
where
    T: Clone,
{
    pub value: T,
}
pub struct Hidden {
    pub shown: u8,
    pub(crate) hidden: u8,
}
#[non_exhaustive]
/// A comment.
pub struct Open {
    pub field: u8,
}
pub enum Choice {
    Plain,
}
#[non_exhaustive]
pub enum Error {
    #[error("a {0}")]
    Wraps(u8),
    Short { field: u8 },
    Long {
        field: u8,
    },
    #[non_exhaustive]
    Open { field: u8 },
}
pub(crate) enum Internal {}
pub mod inline {
    pub struct Inner;
}
words! {
    pub enum Word {}
}
#[cfg(test)]
pub struct ForTests;
"#;
    let closed = "Unit Empty Tuple Fields Bound Choice Error::Short Error::Long Inner Word";
    assert_eq!(Source::parse(text).closed.join(" "), closed);
}

#[test]
fn only_a_type_that_is_reachable_and_not_released_is_refused() {
    let package = tempfile::tempdir().unwrap();
    let root = "pub mod open;\nmod private;\npub use private::{\n    Lifted as Renamed, inner,\n};\n";
    for (name, text) in [
        ("lib.rs", root),
        (
            "open.rs",
            "pub struct Released;\npub struct Twice;\npub struct New;\n#[path = \"a.rs\"]\npub mod b;\n",
        ),
        ("a.rs", "pub struct Twice;\n"),
        ("private.rs", "pub mod inner;\npub struct Lifted;\npub struct Unreachable;\n"),
        ("private/inner.rs", "pub struct Inner;\n"),
    ] {
        let path = package.path().join("src").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let refused = new_types(package.path(), &["Released", "Twice"]).unwrap();
    assert_eq!(
        Vec::from_iter(refused.iter().map(|line| identifier(line))),
        ["Inner", "Lifted", "New", "Twice"]
    );
    assert!(refused[2].ends_with("src/open.rs"), "{refused:?}");
}

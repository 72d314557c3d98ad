use super::*;

const COMMITTED: &str = include_str!("../../../image/debian.lock");

fn locked() -> Vec<Entry> {
    let workspace = Workspace::find().unwrap();
    Debian::open(&workspace.root, &images::cache(&workspace)).unwrap().locked
}

fn stanza(name: &str, version: &str) -> String {
    format!(
        "Package: {name}\nSource: s (1)\nVersion: {version}\nFilename: pool/{name}.deb\nSHA256: {:064}\n\n",
        0
    )
}

#[test]
fn the_committed_lock_is_what_bump_writes() {
    let locked = locked();
    assert_eq!(bumped(&locked, &locked).unwrap(), (COMMITTED.to_owned(), Vec::new()));
    assert!(locked.iter().all(|entry| entry.url.starts_with("https://deb.debian.org/")));
}

#[test]
fn the_newest_generic_kernel_of_the_series_is_taken() {
    let index = [
        stanza("linux-image-6.12.999+deb12-amd64", "6.12.999-1"),
        stanza("linux-image-6.12.1000+deb12+1-amd64", "6.12.1000-1"),
        stanza("linux-image-6.12.1001+deb12-cloud-amd64", "6.12.1001-1"),
        stanza("linux-image-6.12.1001+deb12-amd64-unsigned", "6.12.1001-1"),
        stanza("linux-image-6.12-amd64", "6.12.1001-1"),
        stanza("linux-image-6.18.1+deb12-amd64", "6.18.1-1"),
        stanza("libssl3", "1.0"),
    ];
    let offered = [locked(), index::parse("https://mirror/", &index.concat())].concat();
    let (text, changes) = bumped(&locked(), &offered).unwrap();
    assert!(matches!(&changes[..], [kernel] if kernel.ends_with(" -> 6.12.1000-1")), "{changes:?}");
    let lines = "source = \"s\"\nurl = \"https://mirror/pool/linux-image-6.12.1000+deb12+1-amd64.deb\"\n";
    assert!(text.contains(lines), "{text}");
}

#[test]
fn a_mirror_that_is_behind_changes_nothing() {
    let mut offered = locked();
    offered[0].package.version = "0".into();
    assert!(matches!(bumped(&locked(), &offered), Err(BumpError::Older(_))));
    assert!(matches!(bumped(&locked(), &offered[1..]), Err(BumpError::Debian(DebianError::NotOffered(_)))));
}

use super::twins::twin;
use super::*;

#[test]
fn xtask_and_the_harness_agree_on_names() {
    assert_eq!(xtask::images::VARIABLE, qemu_tests::artifacts::VARIABLE);
    assert_eq!(named("BadPolicy"), Ok(Kind::BadPolicy));
    assert!(named("Smal").unwrap_err().contains("Small"));
}

#[test]
fn a_twin_is_the_profile_in_another_place() {
    let policies = Path::new(env!("CARGO_MANIFEST_DIR")).join("../policies");
    for name in
        ["rqlite", "registry", "olric", "ipfs", "ipfs-cluster", "gateway", "coredns", "vault-guardian"]
    {
        let text = fs::read_to_string(policies.join(format!("{name}.toml"))).unwrap();
        let twin: toml::Table = twin(name, &text).parse().unwrap();
        let original: toml::Table = text.parse().unwrap();
        assert_eq!(twin["name"].as_str(), Some(format!("{name}-twin").as_str()));
        assert_eq!(twin["after"][0].as_str(), Some(name));
        assert_eq!(
            twin["user"]["uid"].as_integer(),
            original["user"]["uid"].as_integer().map(|uid| uid + 10_000)
        );
        assert_eq!(twin["restart"]["intensity"].as_integer(), Some(1));
        for same in ["binary", "seccomp", "cgroup"] {
            assert_eq!(twin[same], original[same], "{name}");
        }
    }
}

#[test]
fn an_earlier_release_is_assembled_from_the_packages_of_todays_lock() {
    let (root, exported) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), tempfile::tempdir().unwrap());
    for folder in ["image", "services"] {
        fs::create_dir(exported.path().join(folder)).unwrap();
    }
    let [today, old] = [&root, exported.path()].map(|tree| tree.join("image/debian.lock"));
    fs::write(&old, "# The lock of an earlier release.\n").unwrap();
    previous::copy_build_facts(&root, exported.path()).unwrap();
    assert_eq!(fs::read_to_string(old).unwrap(), fs::read_to_string(today).unwrap());
}

#[test]
fn an_earlier_release_gets_only_the_services_that_it_has_not_compiled() {
    let [today, old] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    for name in ["rqlited", "rqlited.stamp", "coredns", "coredns.stamp"] {
        fs::write(today.path().join(name), "today's").unwrap();
    }
    for name in ["coredns", "coredns.stamp"] {
        fs::write(old.path().join(name), "its own").unwrap();
    }
    let programs = BTreeSet::from(["rqlited", "coredns", "orama-gateway"].map(String::from));
    previous::copy_services(today.path(), old.path(), &programs).unwrap();
    let read = |name: &str| fs::read_to_string(old.path().join(name)).unwrap();
    assert_eq!(["rqlited", "rqlited.stamp", "coredns"].map(read), ["today's", "today's", "its own"]);
}

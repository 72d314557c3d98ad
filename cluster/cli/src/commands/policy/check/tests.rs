//! `policy check` of a directory against the node's loader and sandbox.

use std::cell::RefCell;

use orama_policy::{Policy, load_dir};
use orama_sandbox::Filter;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::{Config, RngSeed, TestRunner};

use super::*;

const OWN_BASE: &str = "version = 1\nname = 'base'\n[[allow]]\nsyscalls = ['read']\nwhy = 'x'\n";

fn profile(name: usize, uid: usize, top: &str, seccomp: &str) -> String {
    format!(
        "version = 1\nname = 's{name}'\nbinary = '/x'\nuser = {{ uid = {} }}\n{top}\n\
         [seccomp]\nmode = 'enforce'\n{seccomp}",
        2000 + uid
    )
}

fn errors(directory: &Path) -> (Vec<Source>, Vec<Finding>) {
    let Ok((sources, mut findings)) = check(&[directory.to_owned()], &SetsFrom { folder: None }) else {
        panic!("cannot read {}", directory.display());
    };
    findings.retain(|finding| finding.severity == Severity::Error);
    (sources, findings)
}

/// Each takes 416 instructions, so the kernel's limit falls between nine and ten.
fn large_rules(count: usize) -> String {
    let rule = |at: usize| {
        format!(
            "[[seccomp.allow]]\nsyscalls = ['acct']\nwhy = 'x'\narguments = [{{ index = 0, bits = 64, value = {at} }}, \
             {{ index = 1, bits = 64, value = {:?} }}, {{ index = 2, bits = 64, value = 1 }}]\n",
            Vec::from_iter(0..32)
        )
    };
    (0..count).map(rule).collect()
}

/// Mostly with a name and uid of its own, and mostly valid.
fn any_profile(own: usize) -> impl Strategy<Value = String> {
    let id = || prop_oneof![9 => Just(own), 1 => 0..3usize];
    let after =
        prop_oneof![4 => Just(String::new()), 1 => (0..4u8).prop_map(|at| format!("after = ['s{at}']"))];
    let sets = subsequence(vec!["base", "files", "network"], 0..=2);
    let rule =
        (select(vec!["kill", "clone", "execve"]), 0..6u8, select(vec!["eq", "ne", "lt", "ge"]), 0..9u8);
    let rule = rule.prop_map(|(call, index, op, value)| {
        format!(
            "[[seccomp.allow]]\nsyscalls = ['{call}']\nwhy = 'x'\n\
             arguments = [{{ index = {index}, op = '{op}', value = {value} }}]\n"
        )
    });
    let large = prop_oneof![12 => Just(0), 1 => 8..13usize];
    (id(), id(), after, sets, prop::collection::vec(rule, 0..3), large).prop_map(
        |(name, uid, after, sets, rules, large)| {
            profile(name, uid, &after, &format!("sets = {sets:?}\n{}{}", rules.concat(), large_rules(large)))
        },
    )
}

#[test]
fn check_accepts_exactly_the_directories_that_a_node_loads() {
    let sets = prop_oneof![1 => Just(vec![]), 1 => Just(vec![("base", OWN_BASE)]), 4 => Just(Sets::BUILTIN.to_vec())];
    let directories = (sets, [any_profile(0), any_profile(1), any_profile(2)], 1..=3usize);
    let config =
        Config { cases: 80, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() };
    let seen = RefCell::new(String::new());
    let result = TestRunner::new(config).run(&directories, |(sets, profiles, count)| {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in sets {
            fs::create_dir_all(directory.path().join("sets")).unwrap();
            fs::write(directory.path().join(format!("sets/{name}.toml")), text).unwrap();
        }
        for (at, text) in profiles[..count].iter().enumerate() {
            fs::write(directory.path().join(format!("s{at}.toml")), text).unwrap();
        }
        let (sources, errors) = errors(directory.path());
        let node = load_dir(directory.path()).unwrap();
        prop_assert_eq!(errors.is_empty(), node.refused.is_empty(), "{:?} and {:?}", errors, node.refused);
        seen.borrow_mut().extend(node.refused.iter().map(|refused| refused.reason.as_str()));
        for source in sources.iter().filter(|source| source.set.is_none() && errors.is_empty()) {
            let checked =
                Policy::parse(&source.file, str::from_utf8(&source.bytes).unwrap(), &source.sets).unwrap();
            prop_assert!(node.policies.contains(&checked), "the node reads {} differently", source.file);
            Filter::compile(&checked.seccomp).unwrap();
            seen.borrow_mut().push_str("accepted");
        }
        Ok(())
    });
    result.unwrap();
    for outcome in ["accepted", "unknown set", "the kernel's limit", "without a policy", "already taken"] {
        assert!(seen.borrow().contains(outcome), "no case ended with: {outcome}");
    }
}

#[test]
fn a_directory_has_no_built_in_sets_and_a_single_file_has() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("s0.toml");
    fs::write(&file, profile(0, 0, "after = ['rqlite']", "sets = ['base']")).unwrap();
    assert_eq!(errors(&file).1, []);
    let errors = errors(directory.path()).1;
    assert_eq!(errors[0].message, "unknown set `base`");
    assert!(errors[0].suggestion.as_ref().unwrap().contains("check single files"), "{errors:?}");
}

#[test]
fn more_profiles_than_a_node_reads_are_an_error() {
    let directory = tempfile::tempdir().unwrap();
    for at in 0..=256 {
        fs::write(directory.path().join(format!("s{at:03}.toml")), profile(at, at, "", "")).unwrap();
    }
    let errors = errors(directory.path()).1;
    assert!(errors.len() == 1 && errors[0].file.ends_with("s256.toml"), "{errors:?}");
}

//! What `orama deploy` prints about a profile before it signs.

use std::fs;

use crate::env_files::{cluster, with_image};
use crate::support::{FakeGateway, Orama, Ran, fake_rw};
use crate::variables::finalized_cluster;

const DEPLOY: &str = "deploy shop.tar --name shop --domain shop.example.com";
const GRANTS: [&str; 3] =
    ["the profile of shop grants this:", "has a private /tmp", "system calls of the sets"];

/// Runs a command that signs nothing, without a wallet.
#[track_caller]
pub fn unsigned(orama: &Orama, gateway: &FakeGateway, command: &str, code: i32) -> Ran {
    let ran = orama.at(gateway, &Vec::from_iter(command.split(' ')));
    assert_eq!(ran.code, code, "{ran:?}");
    ran
}

#[test]
fn a_confirmed_deployment_has_a_short_summary() {
    let words = Vec::from_iter(DEPLOY.split(' ').chain(["--yes", "--rw", fake_rw()]));
    let ran = with_image("").at(&finalized_cluster(), &words);
    assert!(ran.err.contains("  serves https://shop.example.com from TCP port 8080\n"), "{ran:?}");
    assert!(ran.err.contains("cannot send the image") && ran.err.lines().count() < 15, "{}", ran.err);
    assert!(!ran.err.contains("warning: shop.toml"), "a drafted profile has no lint: {ran:?}");
}

#[test]
fn a_dry_run_and_the_question_show_every_grant() {
    let asked = unsigned(&with_image(""), &cluster(), DEPLOY, 2);
    assert!(asked.err.contains("not confirmed"), "{asked:?}");
    for ran in [asked, unsigned(&with_image(""), &cluster(), &format!("{DEPLOY} --dry-run"), 0)] {
        assert!(GRANTS.iter().all(|grant| ran.err.contains(grant)), "{ran:?}");
    }
}

#[test]
fn a_lint_is_a_warning_with_its_line() {
    let (orama, gateway) = (with_image(""), cluster());
    unsigned(&orama, &gateway, &format!("{DEPLOY} --dry-run"), 0);
    let drafted = fs::read_to_string(orama.folder.path().join("shop.toml")).unwrap();
    let line = 1 + drafted.lines().position(|line| line.contains("\"enforce\"")).unwrap();
    orama.file("shop.toml", &drafted.replace("\"enforce\"", "\"audit\""));
    let ran = unsigned(&orama, &gateway, DEPLOY, 2);
    assert!(ran.err.contains(&format!("warning: shop.toml:{line}: audit mode blocks nothing")), "{ran:?}");
}

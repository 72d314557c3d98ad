use super::*;

#[test]
fn a_later_step_keeps_the_first() {
    let failure = || Failure::new(Exit::Failed, "cannot rotate");
    assert_eq!(failure().and_then("repeat").to_json()["next"], "repeat");
    assert_eq!(failure().next("distrust it").and_then("repeat").to_json()["next"], "distrust it; repeat");
}

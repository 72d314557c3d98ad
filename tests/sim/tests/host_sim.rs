//! Fixed runs of the simulation, about five processor minutes in all. `cargo xtask test` builds the programs that they need.

use std::path::Path;
use std::process::Command;

use orama_sim::operations::FORK_PATHS;
use orama_sim::run::Summary;

/// In a process of its own, or the other tests would change its course.
fn run(arguments: &str) -> Summary {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orama-sim"));
    let output = command.arg("--json").args(arguments.split(' ')).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|_| panic!("{arguments}: {}\n{stderr}", output.status))
}

/// Six control-plane nodes must pass these steps.
fn play(steps: &[&str]) -> Summary {
    play_on(6, steps)
}

fn play_on(nodes: usize, steps: &[&str]) -> Summary {
    let summary = run(&format!("--seed 1 --nodes {nodes} --play {}", steps.join(",")));
    assert_eq!(summary.failure, None, "{}", summary.story);
    summary
}

fn assert_reached(Summary { counts, story, .. }: &Summary, names: &[&str]) {
    for name in names {
        assert!(
            counts.to_string().contains(name) && !counts.never_reached().contains(name),
            "{name}\n{story}"
        );
    }
}

#[test]
fn a_rollout_that_loses_all_power_is_finished_and_finalized() {
    let steps = ["0:finalize:0", "120:power-cut-of-all-nodes:0"];
    assert_reached(&play(&steps), &["update", "finalize"]);
}

#[test]
fn a_rollback_ends_a_rollout() {
    assert_reached(&play(&["0:rollback:0"]), &["rollback"]);
}

#[test]
fn commands_that_overlap_and_are_killed_finish_when_they_are_run_again() {
    let summary = play(&[
        "30:enroll:0,30:rotate:3,30:succession:2,30:leave:3,30:demote:4",
        "31:power-cut-at-a-write:31,45:power-cut-at-a-write:45,90:power-cut-at-a-write:90",
    ]);
    assert_reached(&summary, &["enroll", "rotate", "succession", "leave", "demote", "killed CLI"]);
}

#[test]
fn a_move_loses_no_write_if_its_target_leaves() {
    // With each of these seeds, the move and the leave choose the same node.
    for (seed, node) in [(45, "node-10.0.0.3"), (59, "node-10.0.0.2"), (60, "node-10.0.0.3")] {
        let steps = format!("29:delay:{seed},30:service-move:{},30:leave:{seed}", seed + 500);
        let summary = run(&format!("--seed {seed} --nodes 3 --play {steps}"));
        assert_eq!(summary.failure, None, "{}", summary.story);
        for command in ["service move store --to", "node leave"] {
            assert!(summary.story.contains(&format!("{command} {node}")), "{}", summary.story);
        }
        assert_reached(&summary, &["service move", "leave"]);
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let short = |seed| run(&format!("--seed {seed} --nodes 3 --steps 1,2,3,4"));
    let (first, again, other) = (short(3), short(3), short(2));
    assert_eq!(first.failure, None, "{}", first.story);
    assert_eq!(first, again);
    assert_ne!(first.digest, other.digest);
}

#[test]
fn six_nodes_unlock_each_other_after_a_total_power_cut() {
    let Summary { story, .. } = play(&["30:power-cut-of-all-nodes:0"]);
    assert!(story.contains("power cut of all nodes: m0 m1 m2 m3 m4 m5"), "{story}");
    assert!(!story.contains("orama node unlock"), "{story}");
}

/// The check of the budget finds these in the programs' logs, and would pass in silence if a line were reworded.
#[test]
fn each_kind_of_disruption_is_judged() {
    // These seeds choose a service that the budget guards, audit mode, and reboots. None overlaps the next.
    let summary = play(&["30:stop:2,90:profile-trial:7,250:reboot:22"]);
    assert_reached(
        &summary,
        &["budget granted for a service", "budget granted for a node", "turn for a profile trial"],
    );
}

fn assert_alarm_clears(Summary { story, .. }: &Summary, name: &str) {
    let is_it = |line: &str| line.contains(&format!("alarm {name} of")) && line.ends_with("has cleared");
    assert!(story.lines().any(is_it), "{name}\n{story}");
}

#[test]
fn six_nodes_shrink_to_one_that_still_updates() {
    let summary = play(&["30:leave:1,40:leave:2,50:leave:3,60:leave:4,70:leave:5,100:finalize:0"]);
    assert_reached(&summary, &["key moved from guardians to the wallet", "finalize"]);
    assert_eq!(summary.story.matches(") is erased").count(), 5, "{}", summary.story);
}

#[test]
fn a_stalled_update_raises_an_alarm_whose_next_step_works() {
    for cause in ["unattended-update", "forgotten-pause", "expired-release"] {
        assert_alarm_clears(&play_on(1, &[&format!("0:{cause}:0")]), "update-behind");
    }
}

#[test]
fn the_alarm_about_an_old_snapshot_clears_once_the_node_is_unlocked() {
    assert_alarm_clears(&play(&["30:old-snapshot:0"]), "old-header");
}

/// This campaign has no time for a seed, so it only adds the runs that every campaign may need.
#[test]
fn in_every_campaign_the_operator_ends_a_fork_on_either_side() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orama-sim"));
    let output = command.args(["--seeds", "0..1", "--minutes", "0"]).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(!printed.contains("FAILED"), "{printed}");
    for path in FORK_PATHS {
        let count = printed.lines().find_map(|line| line.strip_suffix(path)?.trim().parse::<u64>().ok());
        assert!(count.is_some_and(|count| count > 0), "{path}\n{printed}");
    }
    // Most faults have not occurred, and that still fails a campaign.
    assert!(printed.contains("never reached: ") && output.status.code() == Some(1), "{printed}");
}

#[test]
fn a_new_laptop_unlocks_a_small_cluster_that_has_moved() {
    assert_reached(&play_on(2, &["0:new-addresses:0,1:lost-laptop:0"]), &["new addresses", "lost laptop"]);
}

#[test]
fn a_dead_node_is_reported_until_it_is_removed() {
    assert_reached(&play_on(3, &["10:dead-node:0"]), &["report judged while a node is down", "dead node"]);
}

#[test]
fn the_store_keeps_its_writes_through_a_move_and_the_leave_of_its_home() {
    let summary = play_on(3, &["10:leave:3,40:service-move:1"]);
    assert_reached(
        &summary,
        &["service move", "moves the store off a node that refuses", "deletes a copy that was set aside"],
    );
}

#[test]
fn a_move_that_an_update_interrupts_is_cancelled_as_the_refusal_says() {
    let summary = play_on(3, &["0:move-into-an-update:0"]);
    assert!(summary.story.contains("run different releases"), "{}", summary.story);
    assert_reached(&summary, &["move into an update"]);
}

/// The image of seed 8 lacks the store.
#[test]
fn services_that_were_added_to_the_running_cluster_outlast_a_power_cut_and_a_restored_disk() {
    let steps = "10:service-add:1,20:power-cut-of-all-nodes:0,200:recent-snapshot:3,210:service-add:2";
    let summary = run(&format!("--seed 8 --nodes 3 --play {steps}"));
    assert_eq!(summary.failure, None, "{}", summary.story);
    assert!(summary.story.contains("store.toml --approve"), "{}", summary.story);
    assert_reached(&summary, &["service add", "removes a service that was added", "accepts a restored home"]);
}

#[test]
fn a_deployers_version_outlasts_a_power_cut_a_succession_a_rotation_and_a_join() {
    let steps =
        "10:deploy:1,100:power-cut-of-all-nodes:0,300:succession:1,500:rotate:1,800:enroll:2,1000:deploy:2";
    assert_reached(
        &play_on(3, &[steps]),
        &["deploy", "a deployer deploys a version", "succession", "rotate", "enroll"],
    );
}

#[test]
fn two_applications_deploy_at_once_and_a_bad_version_never_serves() {
    let paths =
        ["a bad version is withdrawn beside another deployment", "a repeated deployment changes nothing"];
    assert_reached(&play_on(3, &["10:deploy:1,700:deploy:2,1400:deploy:3"]), &paths);
}

#[test]
fn a_restored_home_stays_closed_until_the_owner_accepts_the_loss() {
    let summary = play_on(3, &["10:recent-snapshot:3"]);
    assert_reached(&summary, &["operator accepts a restored home"]);
    assert_alarm_clears(&summary, "home-store");
}

#[test]
fn a_restore_is_noticed_if_it_loses_only_the_first_write_after_a_boot() {
    assert_reached(&play_on(3, &["10:snapshot-before-a-boot:1"]), &["operator accepts a restored home"]);
}

/// The check at the end of the run requires all five voters.
#[test]
fn a_node_that_joins_after_a_demotion_becomes_a_voter() {
    assert_reached(&play_on(5, &["5:demote:1,60:enroll:2"]), &["demote", "enroll"]);
}

#[test]
fn every_mutant_still_applies() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let patches = Vec::from_iter(
        std::fs::read_dir(package.join("mutants")).unwrap().map(|entry| entry.unwrap().path()),
    );
    assert!(patches.len() >= 8, "{patches:?}");
    let manual = std::fs::read_to_string(package.join("../../docs/reference/testing.md")).unwrap();
    for patch in patches {
        let name = format!("`{}`", patch.file_stem().unwrap().display());
        assert!(manual.contains(&name), "the manual does not say what catches {name}");
        let mut git = Command::new("git");
        git.current_dir(package.join("../.."))
            .args(["-c", "safe.directory=*", "apply", "--check"])
            .arg(&patch);
        assert!(git.status().unwrap().success(), "{} no longer applies", patch.display());
    }
}

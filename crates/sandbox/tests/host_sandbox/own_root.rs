//! The sandbox holds as well with a root of the service's own, and with the sets for daemons.

use crate::rig::{HAS_OWN_ROOT, REFUSE, Rig};

#[test]
fn the_escape_tests_pass() {
    HAS_OWN_ROOT.set(true);
    crate::the_service_is_who_and_where_its_policy_says();
    crate::nothing_of_others_is_visible();
    crate::writing_works_in_the_own_places_only();
    crate::the_private_tmp_has_a_size_and_nothing_runs_from_writable_places();
    crate::the_service_starts_no_program();
    crate::without_the_filter_the_other_walls_still_stand();
    crate::foreign_architectures_are_killed_in_every_mode();
    crate::kill_all_reaches_what_has_daemonized();
    crate::starting::abstract_sockets_of_the_machine_are_out_of_reach_where_the_kernel_can();
    crate::starting::ports_outside_the_lists_are_refused_where_the_kernel_can();

    let mut rig = Rig::new();
    rig.seccomp = REFUSE.to_owned();
    let outcome = rig.run(&["hostile"]);
    let passed =
        outcome.stdout.lines().filter(|line| !line.contains(" errno ") && !line.starts_with("set_id"));
    assert_eq!(Vec::from_iter(passed), ["netlink_socket ok 0"], "{outcome:?}");
    HAS_OWN_ROOT.set(false);
}

#[test]
fn no_link_leads_out_and_only_listed_programs_start() {
    HAS_OWN_ROOT.set(true);
    let mut rig = Rig::new();
    for hidden in ["/usr/out", "/up", "/usr/bin/env"] {
        assert_eq!(rig.run(&["look", hidden]).of(hidden), ("errno", libc::ENOENT));
    }
    assert_eq!(rig.run(&["exec", "/bin/true"]).of("exec"), ("ok", 0));
    if orama_sandbox::Missing::on_this_kernel().contains(&orama_sandbox::Missing::Landlock) {
        orama_testing::not_checked("the list of programs: this kernel has no Landlock");
    } else {
        assert_eq!(rig.run(&["exec", "/usr/bin/false"]).of("exec"), ("errno", libc::EACCES));
    }
    HAS_OWN_ROOT.set(false);
}

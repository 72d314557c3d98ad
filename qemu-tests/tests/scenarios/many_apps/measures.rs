//! The figures of `cargo xtask bench applications`, printed as words with their numbers.

use std::fs;
use std::time::Instant;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use serde_json::Value;

use super::site;
use crate::added_service::SHIPPED;
use crate::deploy::deploy;
use crate::examples::kit;

const VARIABLES: usize = 50;
const RUNS: usize = 5;
const MEASURED: &str = "measured";

pub fn run(artifacts: &Artifacts, applications: usize) {
    let mut owned = OwnedCluster::prepare(artifacts, "many-apps", Image::Published, 1).or_fail();
    let folder = owned.fleet.folder().to_owned();
    kit::unpack(&folder, &SHIPPED);
    kit::link_packages("bookworm", "busybox", &folder.join("base"));
    kit::boot_with_room(&mut owned, &artifacts.image(Image::Published).or_fail(), &SHIPPED, 1, 16);
    owned.finalize();
    let variables = (0..VARIABLES).map(|number| format!("SOME_VARIABLE_{number}={number:032}\n"));
    fs::write(folder.join("variables.env"), String::from_iter(variables)).or_fail();

    add(&owned, MEASURED, &[]);
    let (deploy_one, ps_one) = medians(&owned, "alone");
    let began = Instant::now();
    for number in 1..applications {
        add(&owned, &format!("app-{number}"), &["--no-wait"]);
    }
    owned.wait("every application", || {
        let listed = ps(&owned);
        let all = listed["applications"].as_array().expect("a list");
        let healthy = all.iter().filter(|it| it["health"] == "healthy").count();
        if healthy == applications { Ok(()) } else { Err(healthy) }
    });
    let fill = began.elapsed().as_secs_f64();
    let (deploy_many, ps_many) = medians(&owned, "among");
    println!(
        "\ndeploy-one-seconds {deploy_one:.2} deploy-many-seconds {deploy_many:.2} ps-one-seconds {ps_one:.2} \
         ps-many-seconds {ps_many:.2} fill-seconds {fill:.0}"
    );
}

fn add(owned: &OwnedCluster, name: &str, flags: &[&str]) {
    let mut command = site(owned, name, "/srv", "first").to_vec();
    command.extend(["--env-file".into(), kit::path(owned.fleet.folder(), "variables.env")]);
    command.extend(flags.iter().map(|flag| (*flag).to_owned()));
    deploy(owned, &command, None).unwrap();
    fs::remove_file(&command[1]).or_fail();
}

fn ps(owned: &OwnedCluster) -> Value {
    owned.orama(&["ps"]).or_fail()
}

/// Returns the seconds of a new version's whole command, and of `orama ps`.
fn medians(owned: &OwnedCluster, mark: &str) -> (f64, f64) {
    let median = |work: &dyn Fn(usize)| {
        let time = |run| {
            let began = Instant::now();
            work(run);
            began.elapsed()
        };
        let mut times = Vec::from_iter((0..RUNS).map(time));
        times.sort();
        times[RUNS / 2].as_secs_f64()
    };
    let commands =
        Vec::from_iter((0..RUNS).map(|run| site(owned, MEASURED, "/srv", &format!("{mark}-{run}"))));
    (median(&|run| drop(deploy(owned, &commands[run], None).unwrap())), median(&|_| drop(ps(owned))))
}

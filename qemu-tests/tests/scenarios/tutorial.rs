//! docs/tutorial.md as written, from the archive, and then docs/operate/ci.md on its cluster. The packages that `apt-get`
//! and build-image.py would download are there already.

use std::time::Instant;

use qemu_tests::outcome::OrFail;
use serde_json::{Value, json};

use crate::laptop::{Laptop, PREFIX, commands, console_code};

const PAGE: &str = include_str!("../../../docs/tutorial.md");
const CI_PAGE: &str = include_str!("../../../docs/operate/ci.md");

#[test]
fn the_tutorial_runs_as_written() {
    follow("tutorial", PAGE, CI_PAGE);
}

/// `name` is the scenario's.
pub fn follow(name: &str, page: &str, ci_page: &str) {
    let lines = commands(page);
    let [unpack, export, packages, steps @ .., down] = &lines[..] else { panic!("{lines:?}") };
    assert!(packages.starts_with("sudo apt-get update && sudo apt-get install "), "{lines:#?}");
    assert_eq!(*export, format!("export ORAMA={PREFIX}"));
    let laptop = Laptop::with_archive(name);
    laptop.download_packages(&["guestbook", "db"]);
    let (began, mut code) = (Instant::now(), String::new());
    laptop.run(unpack);
    for step in steps {
        if step.starts_with("curl ") {
            laptop.visit(step);
        } else {
            code = console_code(&laptop.run(&step.replace("CODE", &code))).unwrap_or(code);
        }
        println!("{:4} s  {step}", began.elapsed().as_secs());
    }
    laptop.run("orama backup verify --file backup.tar");
    shows_what_runs(&laptop);
    deploy_from_ci(&laptop, ci_page);
    // The tutorial has rolled this version back, and has left its image.
    laptop.visit(steps.iter().find(|step| step.contains("# Welcome")).expect("the changed greeting"));
    laptop.run(down);
    assert_eq!(laptop.run("sudo ip link show type veth"), "");
}

/// The guestbook's third version is the rollback. The database may still be starting after its restore.
fn shows_what_runs(laptop: &Laptop) {
    let listed: Value = serde_json::from_str(&laptop.run("orama ps --json")).or_fail();
    let [db, guestbook] = &listed["applications"].as_array().expect("a list")[..] else { panic!("{listed}") };
    assert_eq!(db["addresses"], json!(["db.orama.internal:5432"]), "{listed}");
    assert_eq!(guestbook["addresses"], json!(["https://guestbook.test"]), "{listed}");
    let [instance] = &guestbook["instances"].as_array().expect("a list")[..] else { panic!("{listed}") };
    assert!(instance["health"] == "healthy" && instance["version"] == 3, "{listed}");
    // Memory is that of a cgroup, which a node that runs as processes does not have.
    assert!(db["instances"][0]["usage"]["disk_bytes"].as_u64() > Some(1 << 20), "{listed}");
    assert!(instance["usage"]["cpu_percent"].is_u64(), "{listed}");
    let logged = laptop.run("orama logs db --grep 'ready to accept connections'");
    assert!(logged.contains("database system is ready"), "{logged}");
}

/// The job has neither the wallet nor the environment. The tutorial's last image stands in for Docker's.
fn deploy_from_ci(laptop: &Laptop, page: &str) {
    let page = page.replace("mainnet", "tutorial").replace("203.0.113.7", "10.77.1.101");
    let (setup, job) = page.split_once("\n## In the job\n").expect("the job's section");
    laptop.run(&commands(setup).join("\n"));
    let job = Vec::from_iter(commands(job).into_iter().filter(|line| !line.starts_with("docker ")));
    laptop.run(&format!(
        "DEPLOY_KEY=$(cat ci.key); mkdir job; cp cluster.crt guestbook.toml guestbook.tar job
        cd job; export HOME=$PWD; unset ORAMA_PASSWORD_FILE
        {}",
        job.join("\n")
    ));
}

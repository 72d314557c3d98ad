//! `orama connect rqlite`, with the client command that it prints, through a long pause of the client and the death of the node that has both the
//! connection and the leading gateway.

pub mod rows;

use std::io::Read as _;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use serde_json::Value;

use crate::examples::kit;

const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE_SECONDS: u32 = 30;
const LARGE_BYTES: usize = 30_000_000;

#[test]
fn a_local_port_leads_to_rqlite_before_and_after_the_death_of_its_node() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "connect", Image::Small, 3).or_fail();
    owned.fleet.start_enrolling(0..3).or_fail();
    owned.begins().or_fail();
    (1..3).for_each(|machine| drop(owned.joins(machine).or_fail()));
    owned.lead_through(0..3);
    owned.wait_healthy(3);

    let (orama, printed) = kit::connect(&owned, &["rqlite"]);
    let logged = || std::fs::read_to_string(orama.log()).or_fail();
    assert_eq!(printed["node_id"], "node-10.0.0.1");
    for (service, why) in [("rqlite", "--listen 0"), ("registry", "no port"), ("olric", "no such service")] {
        let refused = owned.orama::<Value>(&["connect", service]).unwrap_err();
        assert!(refused.message().contains(why), "{refused}");
    }

    // As an operator would paste it.
    let path = format!("{}:/usr/bin", owned.program.with_file_name("").display());
    let client = printed["client"].as_str().expect("a command");
    let shell = |owned: &OwnedCluster, line: &str| {
        let mut shell = owned.fleet.network().command("/bin/sh");
        shell.args(["-c", line]).env_clear().env("PATH", &path).envs(owned.access.clone());
        String::from_utf8_lossy(&shell.output().or_fail().stdout).into_owned()
    };
    let query = |owned: &OwnedCluster, client: &str| {
        let answer = shell(owned, client);
        if answer.contains(r#""values":[[1]]"#) { Ok(()) } else { Err(answer + &logged()) }
    };
    query(&owned, client).expect("the printed command works");
    // From here on only the connection is timed, without a request for the password.
    let secret: Value = owned.orama(&["secret", "rqlite"]).or_fail();
    let client = &client.replace("$(orama secret rqlite)", secret["secret"].as_str().expect("a password"));

    // The client stops reading for longer than a gateway waits for any response to be read. The result is larger
    // than all buffers on the way.
    let large = client.replace("SELECT+1", &format!("SELECT+printf(%27%25.{LARGE_BYTES}c%27,%27z%27)+AS+v"));
    let paused =
        shell(&owned, &format!("{large} | (head -c 1 >/dev/null; sleep {PAUSE_SECONDS}; tr -cd z | wc -c)"));
    assert_eq!(paused.trim(), LARGE_BYTES.to_string(), "{}", logged());

    // The later request shows that this connection has been accepted.
    let mut idle = owned.fleet.network().run(|| TcpStream::connect("127.0.0.1:4001")).or_fail();
    query(&owned, client).expect("two connections at once");
    owned.fleet.machine(0).power_cut().or_fail();
    let died = Instant::now();
    owned.wait("an answer from another node", || query(&owned, client));
    owned.told(&format!("recovered {:.1} s after the node's death", died.elapsed().as_secs_f64()));
    idle.set_read_timeout(Some(PATIENCE)).or_fail();
    assert_eq!(idle.read(&mut [0]).or_fail(), 0, "a connection to the dead node is closed");
    let audit: Value = owned.orama(&["audit", "log"]).or_fail();
    assert!(audit.to_string().contains("service/connect"), "{audit}");
}

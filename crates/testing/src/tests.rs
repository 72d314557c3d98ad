use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

use crate::command_line::{Commands, breaks, features};
use crate::net::{Loopback, Port};
use crate::wait::{self, blocking, matching};

#[test]
fn a_reserved_port_is_closed_until_a_server_is_told_its_number() {
    let (port, network) = (Port::reserve(), Loopback::reserve());
    for address in [(Ipv4Addr::LOCALHOST, port.number()), (network.address(7), port.number())] {
        for _restart in 0..2 {
            assert_eq!(TcpStream::connect(address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
            let _server = TcpListener::bind(address).unwrap();
            TcpStream::connect(address).unwrap();
        }
    }
}

/// Of 200 freed ports, one would come back within about a hundred attempts.
#[test]
fn a_reserved_port_is_given_to_no_other_server() {
    let held = Vec::from_iter((0..200).map(|_| Port::reserve()));
    let numbers = Vec::from_iter(held.iter().map(Port::number));
    for _ in 0..5000 {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(!numbers.contains(&server.local_addr().unwrap().port()));
        assert!(!numbers.contains(&Port::reserve().number()));
    }
}

#[tokio::test]
async fn a_wait_returns_the_first_value_that_matches() {
    let mut numbers = 0..;
    let mut next_multiple_of_3 = || matching(numbers.next().unwrap(), |number| number % 3 == 0);
    assert_eq!(blocking::until("a multiple", &mut next_multiple_of_3), 0);
    assert_eq!(blocking::until("a multiple", &mut next_multiple_of_3), 3);
    assert_eq!(wait::until("a multiple", next_multiple_of_3).await, 6);
}

#[test]
#[should_panic = "timed out waiting for a leader; last seen: \"no quorum\""]
fn a_timeout_reports_the_last_error() {
    blocking::within(Duration::from_millis(10), "a leader", || Err::<(), _>("no quorum"));
}

#[test]
fn the_comparison_of_command_lines_accepts_additions_and_reports_removals() {
    let commands = |usage: &str, options: &str| {
        Commands::from([(".".to_owned(), features(&format!("Usage: p {usage}\n\nOptions:\n{options}")))])
    };
    let options = "  -f, --form <FORM>  [env: ORAMA_FORM] [possible values: a, b]\n      --yes\nExit codes: 0 done, 3 not";
    let before = commands("[OPTIONS]", options);
    let more = options.replace("a, b", "a, b, c").replace("--yes", "--yes\n      --new <N>");
    assert_eq!(breaks(&before, &commands("[OPTIONS] [NEW]", &more)), [""; 0]);
    for (from, to, lost) in [
        ("--yes", "--sure", "--yes"),
        ("--yes", "--yes <WHY>", "--yes"),
        ("-f, ", "    ", "-f="),
        ("a, b", "a", "--form=b"),
        ("ORAMA_FORM", "ORAMA_FORMAT", "$ORAMA_FORM"),
        ("3 not", "4 not", "exit-3"),
    ] {
        let today = commands("[OPTIONS]", &options.replace(from, to));
        assert_eq!(breaks(&before, &today), [format!("`.` lost {lost}")]);
    }
    assert_eq!(breaks(&before, &commands("--form <FORM>", options)), ["`.` now requires --form"]);
    assert_eq!(breaks(&before, &commands("<FILE>", options)), ["`.` now requires argument-1"]);
    assert_eq!(breaks(&before, &Commands::new()), ["`.` is gone"]);
}

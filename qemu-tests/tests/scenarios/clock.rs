//! A machine whose clock is a month ahead asks the time servers of its lease, one of which lies by ten years.

use std::net::UdpSocket;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::BOOT_LIMIT;
use qemu_tests::segment::TIME_SERVERS;

const DAY_SECONDS: u64 = 24 * 3600;
/// From 1900, where NTP begins to count, to 1970.
const NTP_EPOCH_SECONDS: u64 = 2_208_988_800;

#[test]
fn the_clock_is_set_by_the_honest_servers_before_wireguard_is_up() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "clock", Image::Small, 1).or_fail();
    for (address, lie) in TIME_SERVERS.into_iter().zip([3650 * DAY_SECONDS, 0, 0]) {
        let socket = owned.fleet.network().run(|| UdpSocket::bind((address, 123))).or_fail();
        std::thread::spawn(move || serve(&socket, lie));
    }
    let boot = |owned: &mut OwnedCluster| {
        let machine = owned.fleet.machine(0);
        machine.set_clock_ahead(Duration::from_secs(30 * DAY_SECONDS));
        machine.power_on().or_fail();
        let line = machine.wait_for("orama: clock: moved by -259", BOOT_LIMIT).or_fail();
        assert!(line.contains("agree with 2 of"), "{line}");
    };
    boot(&mut owned);
    owned.wait("its code", || {
        qemu_tests::node::registration_code_at(owned.fleet.network(), owned.fleet.public_address(0))
    });
    // What the wallet signs is good for an hour, by the node's clock.
    owned.begins().or_fail();
    owned.fleet.power_cut().or_fail();
    boot(&mut owned);
    owned.fleet.machine(0).wait_for("orama: phase waiting-for-owner", BOOT_LIMIT).or_fail();
}

/// RFC 5905, 7.3: version 4, a server of stratum 2; the client's time as origin, ours as that of receiving and sending.
fn serve(socket: &UdpSocket, lie_seconds: u64) {
    let mut request = [0; 48];
    while let Ok((_, client)) = socket.recv_from(&mut request) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).or_fail()
            + Duration::from_secs(NTP_EPOCH_SECONDS + lie_seconds);
        let time = (((now.as_nanos() << 32) / 1_000_000_000) as u64).to_be_bytes();
        socket.send_to(&[&[0x24, 2][..], &[0; 22], &request[40..], &time, &time].concat(), client).or_fail();
    }
}

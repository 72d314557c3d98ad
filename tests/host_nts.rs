//! NTS against Debian's chrony, which is unpacked and not installed: it would take over this machine's clock.

#[path = "../src/clock/nts.rs"]
mod nts;

use std::process::Command;
use std::time::Duration;

const PREPARE: &str = "apt-get download chrony && dpkg -x chrony*.deb . && \
    openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=time -keyout key -out certificate \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
/// A server that is 100 s ahead, and then this test again.
const SERVE: &str = r#"ip link set lo up && mkdir -m 700 run && \
    usr/sbin/chronyd -x -u root 'local stratum 2' allow manual "bindcmdaddress $PWD/run/socket" "pidfile $PWD/pid" \
    "ntsserverkey $PWD/key" "ntsservercert $PWD/certificate" && \
    usr/bin/chronyc -h "$PWD/run/socket" settime "$(date -d '100 seconds' '+%b %d, %Y %T')" && \
    SSL_CERT_FILE=certificate ORAMA_BESIDE_CHRONY=1 "$0""#;

#[tokio::test]
async fn the_time_is_taken_from_a_server_only_under_the_name_in_its_certificate() {
    if std::env::var_os("ORAMA_BESIDE_CHRONY").is_some() {
        let ask = async |name: &str| {
            nts::ask(&[name.into(), name.into()], Duration::from_secs(20), |_, _| {}).await
        };
        let offsets = ask("127.0.0.1").await;
        assert!(matches!(offsets[..], [90.0..101.0]), "{offsets:?}");
        return assert!(ask("localhost").await.is_empty());
    }
    let folder = tempfile::tempdir().unwrap();
    let run = |command: &mut Command| {
        let output = command.current_dir(&folder).env("LC_ALL", "C").output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    run(Command::new("sh").args(["-c", PREPARE]));
    run(Command::new("unshare")
        .args(["--net", "--pid", "--fork", "sh", "-c", SERVE])
        .arg(std::env::current_exe().unwrap()));
}

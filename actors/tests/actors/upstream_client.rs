//! The guardian client against each version of upstream's guardian, and against ours.

use orama_actors::shared::shares::GUARDIAN_TIMEOUT;
use orama_actors::shared::shares::GuardianClient;
use orama_keyshare::collector::Failure;
use orama_mesh::PrivateKey;
use orama_protocol::GUARDIAN_PORT;
use orama_protocol::guardian::{Presence, REVOKED};

use crate::support::guardians::{self, Guardians};
use crate::support::upstream::{Upstream, VERSIONS, Version};

const NAME: &str = "luks-00112233445566778899aabbccddeeff-g1";

fn key() -> PrivateKey {
    PrivateKey::from_bytes([0x48; 32].into())
}

fn client() -> GuardianClient {
    GuardianClient::for_node(&key(), GUARDIAN_PORT).with_port_fallback(true)
}

/// Returns a client that uses only the identity that release 0.4 knows.
fn plain_client(port: u16) -> GuardianClient {
    GuardianClient::new(orama_mesh::identity(&key()), port)
}

#[actix::test]
async fn a_share_survives_every_upgrade_and_downgrade_of_its_guardian() {
    for (before, after) in VERSIONS.into_iter().flat_map(|before| VERSIONS.map(|after| (before, after))) {
        println!("from {before:?} to {after:?}");
        let mut guardian = Upstream::start(before).await;
        let (client, ip) = (client(), guardian.ip);
        client.put(ip, NAME, 1, b"share").await.unwrap();
        guardian.restart_as(after).await;
        assert_eq!(*client.get(ip, NAME).await.unwrap(), b"share");
        assert_eq!(client.list(ip).await.unwrap(), [NAME]);
        assert_eq!(client.show(ip, Presence::Alive).await, Ok(false));
        client.delete(ip, NAME).await.unwrap();
        assert_eq!(client.get(ip, NAME).await, Err(Failure::NoShare));
        let is_plain_copy_stranded = before != Version::Current && after == Version::Current;
        assert_eq!(guardian.generations().len(), usize::from(is_plain_copy_stranded));
    }
}

#[actix::test]
async fn the_previous_release_finds_its_share_at_an_old_guardian() {
    let guardian = Upstream::start(Version::Old).await;
    client().put(guardian.ip, NAME, 1, b"share").await.unwrap();
    assert_eq!(*plain_client(GUARDIAN_PORT).get(guardian.ip, NAME).await.unwrap(), b"share");
}

#[actix::test]
async fn our_guardian_gets_only_the_plain_copy() {
    let (guardians, ip) = (Guardians::start(), guardians::ip(0));
    GuardianClient::for_node(&key(), guardians.port).put(ip, NAME, 1, b"share").await.unwrap();
    assert_eq!(guardians.generations(0), [1]);
    assert_eq!(plain_client(guardians.port).list(ip).await.unwrap(), [NAME]);
}

/// The expected identity was computed with Python's `cryptography`.
#[actix::test]
async fn the_signed_identity_never_changes_and_differs_between_guardians() {
    let port = orama_testing::net::reserved_port();
    for (ip, is_expected) in [(guardians::ip(0), true), (guardians::ip(1), false)] {
        let guardian = Upstream::start_at(ip, port, Version::Current).await;
        GuardianClient::for_node(&key(), port).put(ip, NAME, 1, b"share").await.unwrap();
        let ((identity, _), _) = guardian.state().secrets.pop_first().unwrap();
        let expected = "b799c642b44247cc515846157cc47e49a073179b95b6db068511892c4e45e241";
        assert_eq!(identity == expected, is_expected);
    }
}

#[actix::test]
async fn a_retry_adds_the_signed_copy_that_an_interrupted_store_left_out() {
    let guardian = Upstream::start(Version::Old).await;
    guardian.state().connections = 117;
    let interrupted = client().put(guardian.ip, NAME, 1, b"share").await;
    assert!(matches!(interrupted, Err(Failure::Unreachable(_))), "{interrupted:?}");
    assert_eq!(guardian.generations(), [1]);
    guardian.state().next_minute();
    let repeated = client().put(guardian.ip, NAME, 1, b"share").await;
    assert!(matches!(repeated, Err(Failure::Refused(_))), "{repeated:?}");
    assert_eq!(guardian.generations(), [1, 1]);
}

#[actix::test]
async fn a_store_fails_if_the_plain_copy_is_refused_for_another_reason_than_the_proof() {
    for error in [(401, REVOKED), (401, "invalid session token"), (500, "disk full")] {
        let guardian = Upstream::start(Version::Old).await;
        guardian.state().next_error = Some(error);
        assert_eq!(client().put(guardian.ip, NAME, 1, b"share").await, Err(Failure::Refused(error.1.into())));
    }
}

#[actix::test]
async fn the_rate_limit_at_any_request_is_not_a_lost_share() {
    for version in VERSIONS {
        for used in 115..=120 {
            let guardian = Upstream::start(version).await;
            guardian.state().connections = used;
            let answer = client().get(guardian.ip, NAME).await;
            assert!(matches!(answer, Err(Failure::Unreachable(_))), "{version:?} after {used}: {answer:?}");
        }
    }
}

#[actix::test]
async fn a_configured_port_is_the_only_one_tried() {
    let guardian = Upstream::start(Version::Current).await;
    let client =
        GuardianClient::for_node(&key(), orama_testing::net::reserved_port()).with_port_fallback(true);
    assert!(matches!(client.list(guardian.ip).await, Err(Failure::Unreachable(_))));
    assert_eq!(guardian.state().connections, 0);
}

#[actix::test]
async fn by_default_a_program_on_upstreams_port_is_never_asked() {
    let program = Upstream::start(Version::Moved).await;
    let stored = GuardianClient::for_node(&key(), GUARDIAN_PORT).put(program.ip, NAME, 1, b"share").await;
    assert!(matches!(stored, Err(Failure::Unreachable(_))), "{stored:?}");
    assert_eq!(program.state().connections, 0);
}

#[actix::test]
async fn both_identities_share_one_deadline() {
    let (old, current) = tokio::join!(Upstream::start(Version::Old), Upstream::start(Version::Current));
    // With this delay the three requests of one identity fit within the timeout, but the six of both do not.
    for guardian in [&old, &current] {
        guardian.state().delay = GUARDIAN_TIMEOUT / 4;
    }
    let client = client();
    let answers = tokio::join!(client.list(old.ip), client.get(current.ip, NAME));
    assert_eq!(answers, (Err(Failure::TimedOut), Err(Failure::TimedOut)));
}

//! Tests of what a keyring needs at each step of a rotation or role change, and of the retry back-off.

use orama_config::grant::{Credentials, fresh_secret, issuer};

use super::*;

#[test]
fn a_keyring_needs_what_the_statements_give_it_and_it_lacks() {
    let (new, other) = (fresh_secret(1).unwrap(), fresh_secret(1).unwrap());
    let rotation = Rotation { epoch: 1, issuer: issuer(new.expose()).to_string(), ..Rotation::default() };
    let keyring = |current, next: Option<&str>| Keyring {
        current: Credentials::of_cluster(current),
        next: next.map(Credentials::of_cluster),
    };
    let grant = |what: &str| Need::Grant(what.into());
    let no_services = || Some(Entitlement::Worker([].into()));
    for (keyring, expected) in [
        (keyring("old", None), grant("the secrets of epoch 1")),
        (keyring("old", Some(other.expose())), grant("the secrets of epoch 1")),
        (keyring("old", Some(new.expose())), Need::Commit),
        (keyring(other.expose(), None), Need::Rotation(1)),
        (keyring(new.expose(), None), Need::Nothing),
    ] {
        assert_eq!(need(&keyring, Some(&rotation), no_services()), expected);
    }
    let worker = Keyring { current: Credentials::for_worker("old", "n", &[].into()).unwrap(), next: None };
    for (entitlement, expected) in [
        (None, Need::Nothing),
        (no_services(), Need::Nothing),
        (Some(Entitlement::Worker(["rqlite".into()].into())), grant("the secrets of this node's services")),
        (Some(Entitlement::ControlPlane), grant("the cluster secret")),
    ] {
        assert_eq!(need(&worker, None, entitlement), expected);
    }
}

#[test]
fn only_failures_in_a_row_raise_the_alarm() {
    let repeat =
        |rounds: Rounds, times, outcome: Outcome| (0..times).fold(rounds, |it, _| it.after(&outcome));
    let (longest, waiting) = (Duration::from_secs(30), repeat(Rounds::default(), 20, Ok(false)));
    assert!(waiting.pause(longest) <= ASK_AGAIN.1);
    assert!(!repeat(waiting, 9, Err("no".into())).raises_alarm());
    let failing = repeat(waiting, 10, Err("no".into()));
    assert!(failing.raises_alarm());
    let settled = failing.after(&Ok(true));
    assert_eq!((settled.raises_alarm(), settled.pause(longest)), (false, longest));
}

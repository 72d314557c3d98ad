//! Tests of when a holder's errors count as a lost share.

use orama_protocol::guardian::RATE_WINDOW_SECONDS;

use super::*;
use crate::custody::CustodySettings;

fn judge(verified: &mut Verified, second: u64, verdict: Verdict) -> Option<bool> {
    let interval = CustodySettings::new(0).verify_every;
    verified.judge(Ipv4Addr::LOCALHOST, verdict, Duration::from_secs(second), interval)
}

fn refused() -> Verdict {
    Err(Failure::Refused("an error".into()))
}

#[test]
fn checks_that_fall_into_a_rate_limit_are_no_loss() {
    let mut verified = Verified::default();
    for second in 0..=RATE_WINDOW_SECONDS {
        assert_eq!(judge(&mut verified, second, refused()), None, "after {second} s");
    }
    assert_eq!(judge(&mut verified, 90, Ok(None)), Some(true));
    assert_eq!(judge(&mut verified, 135, refused()), None);
}

#[test]
fn lasting_errors_are_a_loss() {
    let mut verified = Verified::default();
    let found = [0, 45, 90, 135].map(|second| judge(&mut verified, second, refused()));
    assert_eq!(found, [None, None, Some(false), Some(false)]);
}

//! The challenges that the owner's wallet signs, and a rate limit on trying keys. Challenges are random,
//! single-use, short-lived and limited in number. The caller passes in the time and the random bytes.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use subtle::ConstantTimeEq;

/// How long a challenge is valid. It leaves time to carry the text to a hardware wallet and the signature
/// back.
pub const LIFETIME: Duration = Duration::from_secs(600);
/// The maximum number of open challenges. A further one replaces the oldest.
pub const OPEN_MAX: usize = 4;
/// The minimum time between two tries of a key. Each costs a key derivation, and no legitimate client needs a
/// quick retry, since sealed keys are not typed.
pub const TRY_EVERY: Duration = Duration::from_secs(1);

pub type Challenge = [u8; 32];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChallengeError {
    #[error("the challenge was never issued, was already used, or is older than {} s", LIFETIME.as_secs())]
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooSoon {
    #[error("another key is being tested")]
    Busy,
    #[error("a key was tried less than {} s ago", TRY_EVERY.as_secs())]
    Pause,
}

/// Which challenges are open, and whether a key may be tried now.
#[derive(Debug, Default)]
pub struct Challenges {
    /// The open challenges with their expiry times, oldest first.
    open: VecDeque<(Challenge, Instant)>,
    trying: bool,
    last_try: Option<Instant>,
}

impl Challenges {
    /// Issues `random` as a new challenge.
    pub fn give(&mut self, random: Challenge, now: Instant) {
        self.expire(now);
        while self.open.len() >= OPEN_MAX {
            self.open.pop_front();
        }
        self.open.push_back((random, now + LIFETIME));
    }

    /// Consumes the challenge, so that it cannot be used again whatever the outcome.
    pub fn take(&mut self, challenge: &Challenge, now: Instant) -> Result<(), ChallengeError> {
        self.expire(now);
        let found = self.open.iter().position(|(open, _)| bool::from(open.ct_eq(challenge)));
        found.and_then(|index| self.open.remove(index)).map(drop).ok_or(ChallengeError::Unknown)
    }

    /// Checks whether a key may be tried now.
    pub fn may_try(&self, now: Instant) -> Result<(), TooSoon> {
        match self.last_try {
            _ if self.trying => Err(TooSoon::Busy),
            Some(last) if now < last + TRY_EVERY => Err(TooSoon::Pause),
            _ => Ok(()),
        }
    }

    /// Begins a try; [`Challenges::tried`] ends it.
    pub fn begin_try(&mut self) {
        self.trying = true;
    }

    pub fn tried(&mut self, now: Instant) {
        self.trying = false;
        self.last_try = Some(now);
    }

    fn expire(&mut self, now: Instant) {
        while self.open.front().is_some_and(|(_, until)| *until <= now) {
            self.open.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(start: Instant, seconds: u64) -> Instant {
        start + Duration::from_secs(seconds)
    }

    #[test]
    fn a_challenge_is_good_once_and_for_ten_minutes() {
        let start = Instant::now();
        let mut challenges = Challenges::default();
        challenges.give([1; 32], start);
        challenges.give([2; 32], start);
        assert_eq!(challenges.take(&[9; 32], start), Err(ChallengeError::Unknown));
        assert_eq!(challenges.take(&[1; 32], after(start, 599)), Ok(()));
        assert_eq!(challenges.take(&[1; 32], after(start, 599)), Err(ChallengeError::Unknown));
        assert_eq!(challenges.take(&[2; 32], after(start, 600)), Err(ChallengeError::Unknown));
    }

    #[test]
    fn few_are_open_at_a_time() {
        let start = Instant::now();
        let mut challenges = Challenges::default();
        for number in 0..10_000_u32 {
            let mut random = [0; 32];
            random[..4].copy_from_slice(&number.to_be_bytes());
            challenges.give(random, start);
            assert!(challenges.open.len() <= OPEN_MAX);
        }
        let newest = |number: u32| {
            let mut random = [0; 32];
            random[..4].copy_from_slice(&number.to_be_bytes());
            random
        };
        assert_eq!(challenges.take(&newest(9995), start), Err(ChallengeError::Unknown));
        assert_eq!(challenges.take(&newest(9996), start), Ok(()));
        assert_eq!(challenges.take(&newest(9999), start), Ok(()));
    }

    #[test]
    fn keys_are_tried_one_at_a_time_and_once_a_second() {
        let start = Instant::now();
        let mut challenges = Challenges::default();
        assert_eq!(challenges.may_try(start), Ok(()));
        challenges.begin_try();
        assert_eq!(challenges.may_try(after(start, 5)), Err(TooSoon::Busy));
        challenges.tried(after(start, 6));
        assert_eq!(challenges.may_try(after(start, 6)), Err(TooSoon::Pause));
        assert_eq!(challenges.may_try(after(start, 7)), Ok(()));
    }
}

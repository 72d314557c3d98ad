//! The words for what the machine decides, as requesters and operators read them. A requester is not told which
//! address is the usual one: it may be a thief.

use std::fmt;

use orama_protocol::states;

use super::machine::Why;
use super::owner::HoldState;

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Why::Absent => "its owner was absent without having announced a reboot",
            Why::OtherAddress => "it is requested from another public address than usual",
            Why::TwoAddresses => {
                "it is requested from two public addresses: a copy of its disk may be in use"
            }
            Why::AddressUnknown => "the requester's public address is not known",
            Why::TooManyPlaces => "it is requested from too many addresses at a time",
        })
    }
}

pub(super) fn state(state: HoldState) -> states::HoldState {
    match state {
        HoldState::Held => states::HoldState::Held,
        HoldState::Released => states::HoldState::Released,
        HoldState::Approved => states::HoldState::Approved,
    }
}

/// UTC, whole seconds, rounded up: who comes back then is not early.
pub(super) fn rfc3339(wall_ns: i128) -> String {
    let seconds = wall_ns.div_euclid(1_000_000_000) + i128::from(wall_ns.rem_euclid(1_000_000_000) > 0);
    let time = i64::try_from(seconds).ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    time.map(|time| time.to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::rfc3339;

    #[test]
    fn times_are_rounded_up_to_seconds() {
        assert_eq!(rfc3339(1_763_800_000_000_000_000), "2025-11-22T08:26:40Z");
        assert_eq!(rfc3339(1_763_800_000_000_000_001), "2025-11-22T08:26:41Z");
        assert_eq!(rfc3339(-1), "1970-01-01T00:00:00Z");
        assert_eq!(rfc3339(i128::MAX), "");
    }
}

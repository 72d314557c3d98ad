//! Why the wall clock is not known to be right. The platform's clock loop is the only writer. It is outside
//! this crate, so it has no publisher.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockFault {
    /// No time server has answered.
    Unanswered,
    /// The time servers refuse or rate-limit this node.
    Refused,
    /// The clock is too far off to be corrected at once while WireGuard is up.
    Far,
    /// The answers disagree or are implausible, or the kernel did not accept the correction.
    Unusable,
}

impl ClockFault {
    /// Returns what the operator should do about it.
    pub fn next_step(self) -> &'static str {
        match self {
            Self::Unanswered => {
                "allow outbound UDP port 123 (and TCP port 4460 for NTS) in the provider's firewall, and fix DNS if that check failed"
            }
            Self::Refused => {
                "the servers refuse or rate-limit this address: name other ones in [time] servers with `orama config apply`"
            }
            Self::Far => "reboot the node: the clock is stepped only at boot, before WireGuard starts",
            Self::Unusable => {
                "name at least three independent servers in [time] servers with `orama config apply`, and check the NTP servers of the DHCP lease"
            }
        }
    }
}

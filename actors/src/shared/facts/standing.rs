//! Why a service is on the node's list, and what it may do there.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Shipped,
    Declared,
    /// This node does not accept its declaration. It gets no actor and no rights, but its data is still reported.
    Refused,
    /// It is refused although an earlier release accepted it, so this release fails its trial.
    Displaced,
    /// Its declaration is gone. It stays on the list until its process has ended.
    Leaving,
}

impl Standing {
    pub fn may_run(self) -> bool {
        matches!(self, Self::Shipped | Self::Declared)
    }

    pub fn is_refused(self) -> bool {
        matches!(self, Self::Refused | Self::Displaced)
    }
}

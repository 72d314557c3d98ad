//! Where a service is declared, and where its root comes from. The settings actor resolves both when it lists the
//! service. Other code matches on them, and never derives them from a profile again.

use orama_policy::{Policy, RootSource};
use orama_release::Hash;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// It is built into the node's image.
    Release,
    /// The owner has declared it in the settings.
    Settings(Standing),
}

/// What this node makes of a declaration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Accepted,
    /// The service gets no actor and no rights, but its data is still reported.
    Refused,
    /// It is refused although an earlier release accepted it, so this release fails its trial.
    Displaced,
    /// The declaration is gone. The service stays on the list until its process has ended.
    Leaving,
}

impl Origin {
    pub fn is_declared(self) -> bool {
        matches!(self, Self::Settings(_))
    }

    pub fn may_run(self) -> bool {
        matches!(self, Self::Release | Self::Settings(Standing::Accepted))
    }

    pub fn is_refused(self) -> bool {
        matches!(self, Self::Settings(Standing::Refused | Standing::Displaced))
    }
}

/// The files that a service sees as `/`. A revision of its profile cannot change the variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Root {
    /// The parts of the node's image that its profile names.
    Node,
    /// A folder of its own in the node's image.
    Own,
    /// An image that `orama deploy` has sent. It is `None` while the node has no version to run.
    Deployed(Option<Hash>),
}

impl Root {
    /// Returns the root of a service that has no version yet.
    pub fn of(policy: &Policy) -> Self {
        match policy.own_root().map(|root| &root.source) {
            None => Self::Node,
            Some(RootSource::Folder(_)) => Self::Own,
            Some(RootSource::Image) => Self::Deployed(None),
        }
    }

    pub fn is_deployed(self) -> bool {
        matches!(self, Self::Deployed(_))
    }

    pub fn lacks_version(self) -> bool {
        self == Self::Deployed(None)
    }

    pub fn image(self) -> Option<Hash> {
        match self {
            Self::Node | Self::Own => None,
            Self::Deployed(image) => image,
        }
    }

    /// Changes the version of a deployed root. Other roots have none.
    pub fn set_image(&mut self, new: Option<Hash>) {
        if let Self::Deployed(image) = self {
            *image = new;
        }
    }
}

//! Phases, states and roles that one program reports to another.
//! A newer program may report a value that this one does not know; it is kept in `Other` and forwarded unchanged.
//! Each type also converts from, compares with and dereferences to the string on the wire.

/// `open_enum! { /// Docs. Name: First = "first", Second = "second", }`
macro_rules! open_enum {
    ($(#[doc = $about:literal])+ $name:ident: $($(#[$doc:meta])* $variant:ident = $word:literal,)+) => {
        $(#[doc = $about])+
        #[derive(Clone, Eq)]
        pub enum $name {
            $($(#[$doc])* $variant,)+
            /// A value that this version does not know, or the empty string, which is the default.
            Other(String),
        }

        impl $name {
            pub const KNOWN: &[Self] = &[$(Self::$variant,)+];

            /// The value on the wire.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $word,)+
                    Self::Other(text) => text,
                }
            }
        }

        impl Default for $name {
            fn default() -> Self {
                Self::Other(String::new())
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                match text {
                    $($word => Self::$variant,)+
                    other => Self::Other(other.to_owned()),
                }
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                text.as_str().into()
            }
        }

        impl From<$name> for String {
            fn from(value: $name) -> Self {
                value.as_str().to_owned()
            }
        }

        impl std::ops::Deref for $name {
            type Target = str;

            fn deref(&self) -> &str {
                self.as_str()
            }
        }

        impl AsRef<str> for $name {
            fn as_ref(&self) -> &str {
                self.as_str()
            }
        }

        open_enum!(@compare $name: $name, str, &str, String);

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Debug::fmt(self.as_str(), f)
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                <String as serde::Deserialize>::deserialize(deserializer).map(Self::from)
            }
        }

        impl schemars::JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            /// Not `enum`: a generated client would reject the values of a newer version.
            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({ "type": "string", "examples": [$($word),+] })
            }
        }
    };
    (@compare $name:ident: $($other:ty),+) => {$(
        impl PartialEq<$other> for $name {
            fn eq(&self, other: &$other) -> bool {
                self.as_str() == AsRef::<str>::as_ref(other)
            }
        }
    )+};
}

open_enum! {
    /// Where a node is in its life cycle.
    NodePhase:
    Starting = "starting",
    Enrolling = "enrolling",
    Provisioning = "provisioning",
    Joining = "joining",
    Unlocking = "unlocking",
    WaitingForPeers = "waiting-for-peers",
    WaitingForOwner = "waiting-for-owner",
    Mounting = "mounting",
    StartingServices = "starting-services",
    Running = "running",
    Degraded = "degraded",
    Leaving = "leaving",
    Rebooting = "rebooting",
    PoweringOff = "powering-off",
    /// Failed boots only: the boot ended before the agent started.
    Kernel = "kernel",
    /// Fleet reports only: enrollment is complete, and the node has not reported since.
    Enrolled = "enrolled",
    /// Fleet reports only: enrollment failed.
    Failed = "failed",
    /// Fleet reports only: the node is known from its health reports alone.
    Reporting = "reporting",
    /// Fleet reports only: a host without an agent.
    Peer = "peer",
    /// Fleet reports only: a host without an agent whose guardian responds.
    Guardian = "guardian",
}

impl NodePhase {
    /// Whether the node is waiting for its volume key.
    pub fn is_locked(&self) -> bool {
        matches!(self, Self::Joining | Self::Unlocking | Self::WaitingForPeers | Self::WaitingForOwner)
    }
}

open_enum! {
    /// What kind of machine a member of the mesh is.
    NodeRole:
    /// An OramaOS node.
    Agent = "agent",
    /// A gateway or guardian host without an agent.
    Peer = "peer",
}

open_enum! {
    /// Who holds a node's volume key.
    Keeper:
    Wallet = "wallet",
    Guardians = "guardians",
}

open_enum! {
    /// The progress of a reshare.
    CustodyState:
    Settled = "settled",
    /// A reshare is due, because shares from before this boot still unlock the volume.
    Waiting = "waiting",
    Gathering = "gathering",
    Recording = "recording",
    Dealing = "dealing",
    Storing = "storing",
    ReadingBack = "reading-back",
    Comparing = "comparing",
    Committing = "committing",
    /// Obsolete shares are being deleted.
    Sweeping = "sweeping",
}

open_enum! {
    /// What a guardian does with a request for shares from an unexpected address.
    HoldState:
    Held = "held",
    /// The hold expired without an objection.
    Released = "released",
    Approved = "approved",
}

open_enum! {
    /// The cause of an alarm.
    AlarmKind:
    Held = "held",
    Released = "released",
    /// Heartbeats resumed after an absence, without a request for shares.
    Returned = "returned",
    OldHeader = "old-header",
    UpdateStopped = "update-stopped",
}

open_enum! {
    /// The progress of the first node's enrollment.
    GenesisState:
    Waiting = "waiting",
    Enrolling = "enrolling",
    Failed = "failed",
}

open_enum! {
    /// Whether the gateway has the recovery key of an enrollment.
    RecoveryState:
    NotRequested = "none",
    Waiting = "waiting",
    Ready = "there",
    Failed = "failed",
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::peers::CustodyStatus;

    #[test]
    fn known_values_become_variants_and_others_are_forwarded_unchanged() {
        let sent = json!({
            "keeper": "guardians", "generation": 1, "begun": 1, "k": 3, "n": 5, "holders": [],
            "state": "from-the-future", "why": null, "next_try_seconds": null, "stale": 0,
        });
        let status: CustodyStatus = serde_json::from_value(sent.clone()).unwrap();
        assert!(matches!(status.keeper, Keeper::Guardians));
        assert!(matches!(&status.state, CustodyState::Other(text) if text == "from-the-future"));
        assert_eq!(serde_json::to_value(status).unwrap(), sent);
    }

    #[test]
    fn a_value_is_usable_like_the_string_on_the_wire() {
        let phase = NodePhase::from("waiting-for-peers".to_owned());
        assert!(phase.is_locked() && phase == "waiting-for-peers" && phase.starts_with("waiting"));
        assert_eq!(format!("{:<6}|{:?}", NodeRole::Peer, NodeRole::Agent), "peer  |\"agent\"");
        assert!(NodePhase::default().is_empty());
    }

    #[test]
    fn the_schema_admits_unknown_values() {
        let schema = schemars::schema_for!(NodeRole);
        assert_eq!((schema.get("type"), schema.get("enum")), (Some(&json!("string")), None));
    }
}

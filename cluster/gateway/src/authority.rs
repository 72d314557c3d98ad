//! Who authorizes a change of membership: the owner's wallet, or an external gateway on its own.
//! Nodes verify the same signatures themselves. Checking here keeps the registry from recording what they would reject.

use orama_protocol::enroll::Admission;
use orama_wallet::owner::Owner;
use orama_wallet::statement;

use crate::config::ControlPlane;
use crate::node::{Node, Role};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Authority {
    /// Every admission and dismissal of a node needs the owner's signature.
    Owner {
        /// The cluster id: the WireGuard key of its first node.
        cluster: String,
        /// If it is not known, no signature is valid.
        wallet: Option<Owner>,
    },
    /// The nodes trust the external gateway that enrolled them; an operator's key is enough.
    Gateway,
    /// A self-hosted gateway that has not adopted its first node. Nothing is authorized.
    Unadopted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the owner's signature is missing")]
    Unsigned,
    #[error("the owner's signature is not valid")]
    WrongSignature,
    #[error("this gateway has not adopted its own node")]
    Unadopted,
}

impl Authority {
    /// A missing cluster id waives signatures only off the nodes: a self-hosted cluster always has an owner.
    pub fn new(control_plane: ControlPlane, cluster: Option<String>, wallet: Option<Owner>) -> Self {
        match (cluster, control_plane) {
            (Some(cluster), _) => Self::Owner { cluster, wallet },
            (None, ControlPlane::SelfHosted) => Self::Unadopted,
            (None, ControlPlane::External { .. } | ControlPlane::Detached) => Self::Gateway,
        }
    }

    /// For the nodes, which verify them themselves.
    pub fn successions(&self) -> Option<String> {
        match self {
            Self::Owner { wallet, .. } => wallet.as_ref()?.successions().map(str::to_owned),
            Self::Gateway | Self::Unadopted => None,
        }
    }

    /// Checks that the machine with this WireGuard key may become `node_id`.
    pub fn admit(&self, node_id: &str, public_key: &str, given: Option<&Admission>) -> Result<(), Refusal> {
        let (cluster, wallet) = match self {
            Self::Owner { cluster, wallet } => (cluster, wallet),
            Self::Gateway => return Ok(()),
            Self::Unadopted => return Err(Refusal::Unadopted),
        };
        let given = given.ok_or(Refusal::Unsigned)?;
        match (admission(node_id, public_key, cluster), wallet) {
            (Some(text), Some(wallet))
                if given.cluster == *cluster && text.is_signed(&given.signature, wallet) =>
            {
                Ok(())
            }
            _ => Err(Refusal::WrongSignature),
        }
    }

    /// Whether the member may be removed without a signed dismissal. Hosts always may.
    pub fn may_remove_unsigned(&self, node: &Node) -> bool {
        *self == Self::Gateway || node.role == Role::Peer
    }

    /// The text that the owner signs to dismiss a node. It is for display: [`Authority::dismiss`] decides.
    pub fn dismissal(&self, node: &Node) -> Option<statement::Dismissal> {
        match self {
            Self::Owner { cluster, .. } if node.role == Role::Agent => {
                admission(&node.node_id, &node.public_key, cluster).map(statement::Dismissal)
            }
            Self::Owner { .. } | Self::Gateway | Self::Unadopted => None,
        }
    }

    /// Checks that `signature` is the owner's dismissal of this node.
    pub fn dismiss(&self, node: &Node, signature: &str) -> Result<(), Refusal> {
        match (self, self.dismissal(node)) {
            (Self::Owner { wallet: Some(wallet), .. }, Some(text)) if text.is_signed(signature, wallet) => {
                Ok(())
            }
            (Self::Unadopted, _) => Err(Refusal::Unadopted),
            (Self::Owner { .. } | Self::Gateway, _) => Err(Refusal::WrongSignature),
        }
    }
}

pub fn admission(node_id: &str, public_key: &str, cluster: &str) -> Option<statement::Admission> {
    Some(statement::Admission {
        node: node_id.parse().ok()?,
        wireguard: public_key.parse().ok()?,
        cluster: cluster.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_data_waives_signatures_only_for_an_external_gateway() {
        let node = Node::example(2);
        let external = ControlPlane::External { endpoint: "192.0.2.1:51820".parse().unwrap() };
        for (control_plane, cluster, expected) in [
            (external, None, Ok(())),
            (external, Some("id"), Err(Refusal::Unsigned)),
            (ControlPlane::SelfHosted, Some("id"), Err(Refusal::Unsigned)),
            (ControlPlane::SelfHosted, None, Err(Refusal::Unadopted)),
        ] {
            let authority = Authority::new(control_plane, cluster.map(str::to_owned), None);
            assert_eq!(authority.admit(&node.node_id, &node.public_key, None), expected, "{authority:?}");
            assert_eq!(authority.may_remove_unsigned(&node), expected.is_ok(), "{authority:?}");
            assert!(authority.dismiss(&node, "00").is_err(), "{authority:?}");
            assert!(authority.may_remove_unsigned(&Node { role: Role::Peer, ..node.clone() }));
        }
    }
}

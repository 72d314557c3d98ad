//! The owner's signed dismissal, without which the nodes of an owner's cluster accept no leave and no revocation.

use std::sync::Arc;

use super::Membership;
use crate::authority::Refusal;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::registry::{Blocking as _, Node};

#[derive(Debug, thiserror::Error)]
pub enum DismissalError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Store(#[from] SqlError),
}

impl Membership {
    /// The text for the owner's wallet, if there is one to sign.
    pub async fn dismissal_text(self: &Arc<Self>, node: &Node) -> Result<Option<String>, SqlError> {
        let authority = self.store(|this| this.registry.authority(this.control_plane)).await?;
        Ok(authority.dismissal(node).map(|text| text.to_string()))
    }

    /// Checks that the member may be removed, and stores the signature so that the nodes receive it.
    pub async fn dismiss(
        self: &Arc<Self>,
        node: &Node,
        signature: Option<String>,
    ) -> Result<(), DismissalError> {
        let node = node.clone();
        self.blocking(move |Self { registry, control_plane, .. }| {
            let _alone = registry.deciding();
            let authority = registry.authority(*control_plane)?;
            match signature {
                _ if authority.may_remove_unsigned(&node) => Ok(()),
                Some(signature) => {
                    authority.dismiss(&node, &signature)?;
                    if registry.dismissal(&node.public_key)?.as_ref() != Some(&signature) {
                        registry.dismiss(&node, &signature, now())?;
                    }
                    Ok(())
                }
                None if registry.dismissal(&node.public_key)?.is_some() => Ok(()),
                None => Err(Refusal::Unsigned.into()),
            }
        })
        .await
    }
}

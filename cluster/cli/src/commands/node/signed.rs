//! Commands that need the owner's signature. The wallet is used only if the node asks for one, and signs what the operator typed.

use std::cell::OnceCell;

use orama_protocol::agent::Status;
use orama_protocol::errors::ErrorCode;
use orama_protocol::recovery::OWNER_PARAMETER;
use orama_wallet::statement::{Deed, Order};

use crate::clients::agent::{NodeAgent, failure};
use crate::clients::gateway::{CallError, Gateway};
use crate::clients::node_file::NodeFile;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::ownership;
use crate::shared::selection::{Node, node_id};
use crate::shared::wallet::{Wallet, WalletArgs};

/// A node that is reached with its file instead of a gateway. The file alone may only read.
pub struct Direct<'a> {
    pub agent: &'a NodeAgent,
    pub file: &'a NodeFile,
    pub wallet: &'a dyn Fn() -> Result<&'a Wallet, Failure>,
}

impl Direct<'_> {
    /// Calls with this path, and again with the owner's signature in it if the node asks for one.
    pub fn as_owner<T>(
        &self,
        path: &str,
        output: &Output,
        call: impl Fn(&str) -> Result<T, CallError>,
    ) -> Result<Result<T, CallError>, Failure> {
        let owner = match call(path) {
            Err(CallError::Status { code: ErrorCode::OwnerSignatureNeeded, .. }) => self.file.owner.into(),
            Err(CallError::Status { code: ErrorCode::SuccessorSignatureNeeded, .. }) => {
                ownership::at_node(self.agent, &self.file.owner)?
            }
            answer => return Ok(answer),
        };
        let node = &self.file.node_id;
        let doing = format!("cannot get the status of {node}");
        let status = self.agent.status().map_err(|error| failure(error, &doing))?;
        // It becomes a line of the signed text.
        let boot = node_id(&status.boot_id)
            .map_err(|_| Failure::new(Exit::Failed, format!("{doing}: its boot id is invalid")))?;
        output.progress(&format!("signing the command for {node}: {}", Deed::Manage));
        let order = Order { node, boot: &boot, deed: Deed::Manage };
        let signature = (self.wallet)()?.sign_for(&owner, &order.to_string())?;
        Ok(call(&format!("{path}?{OWNER_PARAMETER}={signature}")))
    }
}

pub struct Signer<'a> {
    args: &'a WalletArgs,
    /// A password is asked for once.
    opened: OnceCell<Wallet>,
}

impl<'a> Signer<'a> {
    pub fn new(args: &'a WalletArgs) -> Self {
        Self { args, opened: OnceCell::new() }
    }

    pub fn wallet(&self) -> Result<&Wallet, Failure> {
        Wallet::find_once(self.args, &self.opened)
    }

    pub fn order<T>(
        &self,
        node: &Node,
        deed: Deed<'_>,
        gateway: &Gateway,
        output: &Output,
        give: impl Fn(Option<String>) -> Result<T, CallError>,
    ) -> Result<Result<T, CallError>, Failure> {
        match give(None) {
            Err(CallError::Status {
                code: ErrorCode::OwnerSignatureNeeded | ErrorCode::SuccessorSignatureNeeded,
                ..
            }) => {}
            answer => return Ok(answer),
        }
        // A name is not signed for, as only the gateway maps it to a node.
        let id = node.address().map_or_else(|| node.to_string(), orama_protocol::node_id);
        let status: Status = gateway.read(
            &format!("/v1/node/status?{}", node.query()),
            &format!("cannot get the status of {node}"),
        )?;
        if status.node_id.as_ref() != Some(&id) || node_id(&id).and(node_id(&status.boot_id)).is_err() {
            return Err(Failure::new(
                Exit::Usage,
                format!("cannot sign the command: the owner signs for a node's id, and {node} is not one"),
            )
            .next("use the id that `orama status` shows"));
        }
        output.progress(&format!("signing the command for {id}: {deed}"));
        let (wallet, order) = (self.wallet()?, Order { node: &id, boot: &status.boot_id, deed });
        Ok(give(Some(ownership::sign_under(
            ownership::successions_at(gateway)?.as_deref(),
            wallet,
            &order.to_string(),
        )?)))
    }
}

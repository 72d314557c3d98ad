//! Numbers, signs and sends the owner's statements, through a gateway or straight to nodes.
//! The body always comes from the operator's command; gateway and nodes supply only the cluster id and the sequence.

use std::cell::OnceCell;

use orama_config::statement::{Authority, BodyError, draft};
use orama_protocol::statement::{
    AGENT_STATEMENT_PATH, Body, ClusterStatements, Delivery, NodeStatements, OwnerStatement, STATEMENT_PATH,
    STATEMENT_SECRETS_PATH, STATEMENTS_PATH,
};
use orama_wallet::Address;
use orama_wallet::owner::{KIND, Owner};

use crate::clients::agent::{NodeAgent, failure};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::text;

/// The latest statements without their secrets, and which nodes have them.
pub fn state(gateway: &Gateway) -> Result<ClusterStatements, Failure> {
    read_state(gateway.get(STATEMENTS_PATH))
}

/// Needs the role `own`.
pub fn state_with_secrets(gateway: &Gateway) -> Result<ClusterStatements, Failure> {
    read_state(gateway.post(STATEMENT_SECRETS_PATH, &serde_json::json!({})))
}

fn read_state(answer: Result<Vec<u8>, CallError>) -> Result<ClusterStatements, Failure> {
    answer
        .and_then(|body| gateway::decode(STATEMENTS_PATH, &body))
        .map_err(|error| error.into_failure("cannot read the owner's statements"))
}

/// `None` if the nodes trust the gateway.
pub fn owner_of(state: &ClusterStatements) -> Result<Option<Owner>, Failure> {
    let successions = state.latest(KIND).map(|latest| latest.body.as_str());
    let found = owner(state.owner.as_deref())?
        .map(|founder| crate::shared::ownership::following(founder, successions))
        .transpose()?;
    if found.as_ref().and_then(Owner::cluster).is_some_and(|cluster| cluster != state.cluster) {
        return Err(Failure::new(
            Exit::Unauthorized,
            "cannot tell who owns the cluster: its successions are another cluster's",
        )
        .next("check that this is the gateway of your cluster"));
    }
    Ok(found)
}

/// Whose signature a statement of this cluster needs.
pub fn authority(state: &ClusterStatements) -> Result<Authority, Failure> {
    let owner = owner_of(state)?;
    let cluster = owner.is_some().then_some(state.cluster.as_str());
    Ok(Authority::of(owner, cluster))
}

/// The number of the next statement of this kind, and who must sign it.
pub fn position(state: &ClusterStatements, kind: &str) -> Result<(u64, Option<Owner>), Failure> {
    let claimed = state.nodes.values().filter_map(|node| Some(node.held.get(kind)?.sequence));
    let authority = authority(state)?;
    Ok((authority.next_sequence(state.latest(kind), claimed), authority.current().cloned()))
}

/// An unsigned statement, and who must sign it. The gateway refuses it if another has been stored since `state`.
pub(crate) fn following<B: Body>(
    state: &ClusterStatements,
    body: &B,
) -> Result<(OwnerStatement, Option<Owner>), Failure> {
    let (sequence, owner) = position(state, B::KIND)?;
    Ok((draft(&state.cluster, sequence, body).map_err(unwritable)?, owner))
}

/// The wallet is opened only if the cluster has an owner.
pub fn sign<B: Body>(
    gateway: &Gateway,
    body: &B,
    wallet: &WalletArgs,
    output: &Output,
) -> Result<OwnerStatement, Failure> {
    let (draft, opened) = (following(&state(gateway)?, body)?, OnceCell::new());
    sign_draft(gateway, draft, &|| Wallet::find_once(wallet, &opened), output)
}

pub(crate) fn sign_draft<'a>(
    gateway: &Gateway,
    (statement, owner): (OwnerStatement, Option<Owner>),
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<OwnerStatement, Failure> {
    match owner {
        Some(owner) => signed(statement, wallet()?, &owner, Some(gateway), output),
        None => Ok(statement),
    }
}

pub fn submit<B: Body>(
    gateway: &Gateway,
    body: &B,
    wallet: &WalletArgs,
    output: &Output,
) -> Result<Delivery, Failure> {
    send(gateway, &sign(gateway, body, wallet, output)?)
}

/// [`submit`] for a command that signs more than once, and so keeps its wallet open.
pub fn submit_with<'a, B: Body>(
    gateway: &Gateway,
    body: &B,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<Delivery, Failure> {
    send(gateway, &sign_draft(gateway, following(&state(gateway)?, body)?, wallet, output)?)
}

pub fn send(gateway: &Gateway, statement: &OwnerStatement) -> Result<Delivery, Failure> {
    let doing = format!("cannot submit the {} statement", statement.kind);
    let answer =
        gateway.post(STATEMENT_PATH, statement).and_then(|body| gateway::decode(STATEMENT_PATH, &body));
    answer.map_err(|error| match error {
        CallError::Status { status: 400, .. } => {
            error.with_next(&doing, Exit::Failed, "check that the cluster's release is as new as this CLI")
        }
        error => error.into_failure(&doing),
    })
}

/// Without a gateway. The statement is numbered above every one that these nodes have.
pub fn sign_for<B: Body>(
    agents: &[&NodeAgent],
    body: &B,
    wallet: &Wallet,
    output: &Output,
) -> Result<OwnerStatement, Failure> {
    let report = |agent: &&NodeAgent| {
        agent.statements().map_err(|error| failure(error, "cannot read a node's statements"))
    };
    let reports: Vec<NodeStatements> = agents.iter().map(report).collect::<Result<_, _>>()?;
    let mut clusters = reports.iter().filter_map(|report| report.cluster.as_deref());
    // A node that has no id takes the one of its first statement.
    let cluster = clusters.next().map_or_else(new_cluster_id, |id| Ok(id.to_owned()))?;
    if clusters.any(|other| other != cluster) {
        return Err(Failure::new(Exit::Usage, "cannot sign: these nodes belong to different clusters")
            .next("give the node files of one cluster"));
    }
    let Some(owner) = owner(reports.iter().find_map(|report| report.owner.as_deref()))? else {
        return Err(Failure::new(Exit::Usage, "cannot sign: the images of these nodes name no owner")
            .next("send the command through their gateway"));
    };
    let earlier = reports.iter().flat_map(|report| &report.statements).filter(|held| held.kind == B::KIND);
    let held = reports.iter().flat_map(|report| &report.statements).filter(|held| held.kind == KIND);
    let latest = held.max_by_key(|held| held.sequence);
    let owner = crate::shared::ownership::following(owner, latest.map(|latest| latest.body.as_str()))?;
    for (agent, report) in agents.iter().zip(&reports) {
        // A node that missed a succession would refuse the new owner's statement.
        if let Some(latest) =
            latest.filter(|latest| report.held.get(KIND).is_none_or(|own| own.sequence < latest.sequence))
        {
            deliver(agent, latest).map_err(|error| failure(error, "cannot tell a node of the new owner"))?;
        }
    }
    let sequence = Authority::of(Some(owner.clone()), Some(&cluster)).next_sequence(earlier, []);
    let unsigned = draft(&cluster, sequence, body).map_err(unwritable)?;
    signed(unsigned, wallet, &owner, None, output)
}

pub fn deliver(agent: &NodeAgent, statement: &OwnerStatement) -> Result<(), CallError> {
    agent.post(AGENT_STATEMENT_PATH, statement).map(drop)
}

pub fn unwritable(error: BodyError) -> Failure {
    Failure::because(Exit::Usage, &error)
}

pub fn random<const N: usize>() -> Result<[u8; N], Failure> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot get random bytes: {error}")))?;
    Ok(bytes)
}

fn new_cluster_id() -> Result<String, Failure> {
    Ok(orama_protocol::hex(&random::<8>()?))
}

/// `gateway` is the one that gets the statement, if any.
pub fn signed(
    mut statement: OwnerStatement,
    wallet: &Wallet,
    owner: &Owner,
    gateway: Option<&Gateway>,
    output: &Output,
) -> Result<OwnerStatement, Failure> {
    if let Some(gateway) = gateway {
        check_may_sign(gateway)?;
    }
    let OwnerStatement { kind, sequence, cluster, .. } = &statement;
    output.progress(&format!("signing {kind} statement {sequence} for the cluster with id {cluster}"));
    let signatures = wallet.signatures_for(owner, &statement.text())?;
    statement.signatures.extend(signatures.iter().map(ToString::to_string));
    Ok(statement)
}

/// Nothing is signed for a gateway to which it could not be sent.
pub fn check_may_sign(gateway: &Gateway) -> Result<(), Failure> {
    gateway.check_unambiguous().map_err(|error| error.into_failure("cannot sign"))
}

fn owner(reported: Option<&str>) -> Result<Option<Address>, Failure> {
    let parse = |address: &str| {
        address.parse().map_err(|_| {
            let address = text::printable(address, 64);
            Failure::new(Exit::Failed, format!("cannot sign: the owner {address} is not a wallet address"))
        })
    };
    reported.map(parse).transpose()
}

#[cfg(test)]
mod tests {
    use orama_protocol::finalize::Finalize;
    use orama_wallet::SecretKey;

    use super::*;
    use crate::clients::gateway::Trust;

    #[test]
    fn nothing_is_signed_while_two_clusters_are_selected() {
        let gateway = Gateway::new("http://127.0.0.1:1", Trust::System, None).ok().unwrap();
        let gateway = gateway.selected_as("a".into(), Some("a or b".into()));
        let wallet = Wallet::from(SecretKey::from_bytes(&[1; 32]).unwrap());
        let owner = Owner::from(wallet.address().unwrap());
        let statement = draft("id", 1, &Finalize { release: "2".into() }).unwrap();
        let signed = signed(statement, &wallet, &owner, Some(&gateway), &Output::new(false));
        assert!(signed.is_err_and(|failure| failure.what().contains("two clusters are selected")));
    }
}

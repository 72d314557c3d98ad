//! Who gets the new secret, and the request that gives it to them. The gateway is what may be compromised, so every node's
//! key must lead back to the owner's admission, and its role to the owner's statement.

use std::collections::BTreeMap;
use std::fmt;

use orama_backup::ClusterKeys;
use orama_config::grant::{self, Applicant, Entitlement};
use orama_config::settings::Document;
use orama_config::settings::extension::Parts;
use orama_config::statement::{Authority, body, draft};
use orama_mesh::PrivateKey;
use orama_protocol::Redacted;
use orama_protocol::backup::BackupKey;
use orama_protocol::roles::{NodeRole, Roles};
use orama_protocol::rotate::{REPLACED_MAX, ROTATION_PATH, RotationNode, RotationRequest, RotationState};
use orama_protocol::rotation::{EARLIER_MAX, Rotation};
use orama_protocol::statement::{Body, ClusterStatements, OwnerStatement};
use orama_wallet::invite::is_for_worker;
use orama_wallet::owner::Owner;
use orama_wallet::statement::{Admission, Certificate};

use super::access::Access;
use super::{DOING, failed, list};
use crate::clients::gateway::{self, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::statement;
use crate::shared::wallet::Wallet;
use crate::suggest;
use crate::text::printable;

pub struct Plan {
    state: RotationState,
    statements: ClusterStatements,
    owner: Owner,
    /// The owner's last rotation; of epoch 0 if there was none.
    last: Rotation,
    members: Vec<Member>,
}

struct Member {
    node_id: String,
    wireguard: String,
    role: NodeRole,
    /// None: it is off or locked.
    applicant: Option<Applicant>,
}

fn refused(why: impl fmt::Display) -> Failure {
    Failure::new(Exit::Failed, format!("{DOING}: {}", printable(&why.to_string(), 400)))
}

fn distrusted(why: String) -> Failure {
    refused(why).next("treat this gateway as compromised, and choose another node's with --gateway URL")
}

/// The owner's latest statement of a kind.
fn decided<B: Body>(statements: &ClusterStatements, owner: &Owner) -> Result<Option<B>, Failure> {
    let Some(latest) = statements.latest(B::KIND) else { return Ok(None) };
    let authority = Authority::of(Some(owner.clone()), Some(&statements.cluster));
    authority
        .verify(latest)
        .map_err(|why| distrusted(format!("the {} statement is not valid: {why}", B::KIND)))?;
    body(latest).map(Some).map_err(refused)
}

/// Whether a rotation has finished since this node's demotion. The gateway's word alone would let it skip one.
pub fn has_excluded(node_id: &str, gateway: &Gateway) -> Result<bool, Failure> {
    let (state, statements) = (super::state(gateway).map_err(failed)?, statement::state(gateway)?);
    let Some(owner) = statement::owner_of(&statements)? else { return Ok(false) };
    let last: Rotation = decided(&statements, &owner)?.unwrap_or_default();
    let roles: Roles = decided(&statements, &owner)?.unwrap_or_default();
    Ok(roles.nodes.get(node_id).is_some_and(|entry| entry.role.is_worker())
        && last.after.get(Roles::KIND) == statements.latest(Roles::KIND).map(|latest| &latest.sequence)
        && gateway.cluster_name() == last.certificate
        && !state.exposed.iter().any(|exposed| exposed == node_id))
}

impl Member {
    fn verify(
        node: &RotationNode,
        (cluster, owner, roles): (&str, &Owner, &Roles),
        challenge: &PrivateKey,
    ) -> Result<Self, Failure> {
        let RotationNode { node_id, public_key, .. } = node;
        let admitted = || {
            let machine = Admission {
                node: node_id.parse().ok()?,
                wireguard: public_key.parse().ok()?,
                cluster: cluster.parse().ok()?,
            };
            let signature = &node.admission.as_ref()?.signature;
            machine.is_authorized(signature, owner).then(|| NodeRole::worker_if(is_for_worker(signature)))
        };
        let admitted = admitted().ok_or_else(|| distrusted(format!("the owner did not admit {node_id}")))?;
        let open = |request| {
            let shared = challenge.agree(&public_key.parse().ok()?)?;
            Applicant::open(request, &shared).ok().filter(|applicant| applicant.node_id == *node_id)
        };
        let applicant = match &node.key {
            Some(request) => Some(
                open(request)
                    .ok_or_else(|| distrusted(format!("the key of {node_id} is forged or replayed")))?,
            ),
            None if node.absent => None,
            None => {
                return Err(refused(format!("{node_id} is up, but gives no key")).next("see its log"));
            }
        };
        let role = roles.of(node_id, public_key).unwrap_or(admitted);
        Ok(Self { node_id: node_id.clone(), wireguard: public_key.clone(), role, applicant })
    }

    /// The other nodes get their secrets from those that have a grant.
    fn grantee(&self) -> Option<&Applicant> {
        self.applicant.as_ref().filter(|_| !self.role.is_worker())
    }
}

impl Plan {
    /// Changes nothing. `former` was revoked or demoted a moment ago.
    pub fn make(gateway: &Gateway, former: Option<&str>) -> Result<Self, Failure> {
        let challenge = PrivateKey::generate();
        let path =
            format!("{ROTATION_PATH}?challenge={}", challenge.public().to_string().replace('+', "%2B"));
        let reply: RotationState =
            gateway.get(&path).and_then(|body| gateway::decode(ROTATION_PATH, &body)).map_err(failed)?;
        if reply.next_certificate.is_some() {
            return Err(super::elsewhere(reply.obstacle));
        }
        if let Some((code, why)) = reply.obstacle() {
            return Err(refused(why).with_code(code));
        }
        let state = reply;
        let statements = statement::state(gateway)?;
        let owner = statement::owner_of(&statements)?.ok_or_else(|| refused("the cluster has no owner"))?;
        let roles: Roles = decided(&statements, &owner)?.unwrap_or_default();
        let verify = |node| Member::verify(node, (&statements.cluster, &owner, &roles), &challenge);
        let members = state.nodes.iter().map(verify).collect::<Result<Vec<_>, _>>()?;
        if let Some(kept) = members.iter().find(|it| Some(&*it.node_id) == former && !it.role.is_worker()) {
            return Err(distrusted(format!(
                "the gateway still lists {} as a control-plane node",
                kept.node_id
            )));
        }
        if members.iter().all(|member| member.grantee().is_none()) {
            return Err(refused("no control-plane node answers").next("see `orama status`"));
        }
        let last = decided(&statements, &owner)?.unwrap_or_default();
        Ok(Self { state, statements, owner, last, members })
    }

    pub fn epoch(&self) -> u64 {
        self.last.epoch.max(self.state.epoch).saturating_add(1)
    }

    fn ids(&self, wanted: impl Fn(&Member) -> bool) -> Vec<String> {
        self.members.iter().filter(|member| wanted(member)).map(|member| member.node_id.clone()).collect()
    }

    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({
            "status": "planned",
            "epoch": self.epoch(),
            "control_plane": self.ids(|member| !member.role.is_worker()),
            "workers": self.ids(|member| member.role.is_worker()),
            "behind": self.ids(|member| member.applicant.is_none()),
            "exposed": self.state.exposed,
            "withdrawn": self.state.credentials,
            "external": self.state.external,
        })
    }

    /// Makes the secret. It leaves this function only sealed.
    pub fn sign(
        &self,
        wallet: &Wallet,
        gateway: &Gateway,
        output: &Output,
    ) -> Result<(RotationRequest, Access), Failure> {
        let secret = grant::fresh_secret(self.epoch()).map_err(refused)?;
        let access = Access::of(&secret)?;
        let issue = |member: &Member| {
            let (secret, to) = (secret.expose(), member.grantee()?);
            Some(
                grant::issue(secret, to, &member.wireguard, &Entitlement::ControlPlane, false)
                    .map_err(refused),
            )
        };
        let grants = self.members.iter().filter_map(issue).collect::<Result<_, _>>()?;
        let backup_key = self.backup_key(&secret)?;

        let statement = self.signed(&self.rotation(&secret, &access), wallet, gateway, output)?;
        output.progress("signing the new certificate of the gateways");
        let certificate_signature =
            wallet.sign_for(&self.owner, &Certificate(access.sha256()?).to_string())?;
        let backup_key = backup_key.map(|key| self.signed(&key, wallet, gateway, output)).transpose()?;
        Ok((RotationRequest { statement, grants, certificate_signature, backup_key }, access))
    }

    fn rotation(&self, secret: &Redacted, access: &Access) -> Rotation {
        // A worker could name any issuer.
        let seen = self.members.iter().filter_map(|member| Some(member.grantee()?.issuer.to_string()));
        let earlier = [self.last.issuer.clone()].into_iter().chain(seen).chain(self.last.earlier.clone());
        let replaces = [self.state.certificate.clone()].into_iter().chain(self.last.replaces.clone());
        let sequence =
            |kind: &str| Some((kind.to_owned(), Parts::of(self.statements.latest(kind)?).base.sequence));
        let nodes = self.members.iter().map(|member| (member.node_id.clone(), member.wireguard.clone()));
        Rotation {
            epoch: self.epoch(),
            issuer: grant::issuer(secret.expose()).to_string(),
            earlier: distinct(earlier, EARLIER_MAX),
            certificate: access.fingerprint.clone(),
            replaces: distinct(replaces, REPLACED_MAX),
            after: BTreeMap::from_iter([Roles::KIND, Document::KIND].into_iter().filter_map(sequence)),
            nodes: nodes.collect(),
        }
    }

    /// The same identity, which no node can read, with the signer of the new secret.
    fn backup_key(&self, secret: &Redacted) -> Result<Option<BackupKey>, Failure> {
        let signer = ClusterKeys::derive(secret).map_err(refused)?.signer().to_string();
        Ok(decided(&self.statements, &self.owner)?.map(|old| BackupKey { signer, ..old }))
    }

    fn signed<B: Body>(
        &self,
        body: &B,
        wallet: &Wallet,
        gateway: &Gateway,
        output: &Output,
    ) -> Result<OwnerStatement, Failure> {
        let (sequence, _) = statement::position(&self.statements, B::KIND)?;
        let unsigned = draft(&self.statements.cluster, sequence, body).map_err(statement::unwritable)?;
        statement::signed(unsigned, wallet, &self.owner, Some(gateway), output)
    }
}

/// The first `limit` different ones that are not empty.
fn distinct(all: impl Iterator<Item = String>, limit: usize) -> Vec<String> {
    let mut kept = Vec::new();
    for one in all {
        if !one.is_empty() && !kept.contains(&one) && kept.len() < limit {
            kept.push(one);
        }
    }
    kept
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rotation to secret epoch {}", self.epoch())?;
        let control_plane = self.ids(|member| !member.role.is_worker());
        list(f, "get the cluster secret; stop if you revoked or demoted one of them", &control_plane)?;
        list(f, "get only the secrets of their services", &self.ids(|member| member.role.is_worker()))?;
        list(
            f,
            "off or locked; they switch when they are back",
            &self.ids(|member| member.applicant.is_none()),
        )?;
        list(f, "lose the secrets that they still know", &self.state.exposed)?;
        list(f, "will be withdrawn", &self.state.credentials)?;
        list(f, "to be changed by you afterwards", &self.state.external)?;
        let earlier = suggest::command(&["secret", "SERVICE", "--epoch", &self.state.epoch.to_string()]);
        write!(f, "\na service of your own will not open data that it encrypted with ${{secret}}: ")?;
        if self.state.epoch == 0 {
            write!(f, "change its profile to ${{stable_secret}} first, or ")?;
        }
        write!(f, "re-encrypt afterwards with the key from `{earlier}`")
    }
}

#[cfg(test)]
mod tests {
    use orama_config::grant::Credentials;
    use orama_protocol::enroll;
    use orama_wallet::SecretKey;

    use super::*;

    #[test]
    fn a_gateway_cannot_choose_who_gets_the_secret() {
        let [owner, stranger, inside] = [1, 2, 3].map(|byte| SecretKey::from_bytes(&[byte; 32]).unwrap());
        let [machine, other, challenge, earlier] = [(); 4].map(|()| PrivateKey::generate());
        let (id, public_key) = ("node-10.0.0.2", machine.public().to_string());
        let cluster = other.public().to_string();
        let listed = |admitter: &SecretKey, holder: &PrivateKey, asker: &PrivateKey| {
            let (wireguard, node) = (public_key.parse().unwrap(), id.parse().unwrap());
            let text = Admission { node, wireguard, cluster: cluster.parse().unwrap() }.to_string();
            let shared = holder.agree(&asker.public()).unwrap();
            RotationNode {
                node_id: id.into(),
                public_key: public_key.clone(),
                admission: Some(enroll::Admission {
                    cluster: cluster.clone(),
                    signature: admitter.sign(&text).to_string(),
                }),
                behind: false,
                absent: false,
                key: Credentials::of_cluster("old").request(id, inside.public_key(), &shared).ok(),
            }
        };
        let grantee = |node: &RotationNode, roles: &Roles| {
            let known = Owner::from(owner.public_key().address());
            let member = Member::verify(node, (&cluster, &known, roles), &challenge);
            member.map(|it| it.grantee().map(|it| it.key)).map_err(|failure| failure.what().to_owned())
        };
        let (genuine, mut roles) = (listed(&owner, &machine, &challenge), Roles::default());
        assert_eq!(grantee(&genuine, &roles), Ok(Some(inside.public_key())));
        assert_eq!(grantee(&RotationNode { key: None, absent: true, ..genuine.clone() }, &roles), Ok(None));
        for (node, why) in [
            (listed(&stranger, &machine, &challenge), "did not admit"),
            (RotationNode { admission: None, ..genuine.clone() }, "did not admit"),
            (listed(&owner, &other, &challenge), "forged or replayed"),
            (listed(&owner, &machine, &earlier), "forged or replayed"),
            (RotationNode { key: None, ..genuine.clone() }, "gives no key"),
        ] {
            assert!(grantee(&node, &roles).unwrap_err().contains(why), "{why}");
        }
        roles.set(id, &public_key, NodeRole::Worker);
        assert_eq!(grantee(&genuine, &roles), Ok(None), "it was demoted");
    }
}

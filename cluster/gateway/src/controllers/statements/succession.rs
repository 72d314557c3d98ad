//! What a succession must keep valid, and when the gateway stores one. The nodes judge only its signatures: they cannot
//! know what else the cluster relies on.

use orama_config::settings::extension::Parts;
use orama_config::statement::Authority;
use orama_protocol::owner::SignedText;
use orama_protocol::statement::OwnerStatement;
use orama_wallet::invite::InviteSignature;
use orama_wallet::owner::{KIND, Owner, SEPARATOR};
use orama_wallet::statement::{Appointment, Certificate, Dismissal};

use super::SubmitError;
use super::Tables;
use crate::authority::admission;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::registry::Registry;

/// Admissions of members, dismissals and the latest statements. Open invites are left out, and lapse.
fn for_nodes(registry: &Registry<Tables>) -> Result<Vec<SignedText>, SqlError> {
    let (admissions, mut texts) = (registry.admissions()?, Vec::new());
    let cluster = admissions.cluster.clone().unwrap_or_default();
    for node in registry.nodes()? {
        let machine = admission(&node.node_id, &node.public_key, &cluster);
        let Some((machine, signature)) = machine.zip(admissions.signature(&node.public_key)) else {
            continue;
        };
        texts.push(match signature.parse::<InviteSignature>() {
            Ok(chain) => {
                SignedText { text: chain.invite().to_string(), signature: chain.signed_invite().signature() }
            }
            Err(_) => SignedText { text: machine.to_string(), signature },
        });
    }
    for gone in registry.all_dismissals()? {
        let text = admission(&gone.node_id, &gone.public_key, &cluster)
            .map(|machine| Dismissal(machine).to_string());
        texts.extend(text.map(|text| SignedText { text, signature: gone.signature }));
    }
    let statements = registry.statements()?.into_values().filter(|statement| statement.kind != KIND);
    texts.extend(
        statements
            .map(|it| Parts::of(&it).base)
            .map(|it| SignedText { text: it.text(), signature: it.signatures.join(SEPARATOR) }),
    );
    Ok(texts)
}

/// Everything that the nodes, and the gateways with this certificate, rely on. Blocks.
pub fn signed_texts(registry: &Registry<Tables>, certificate: [u8; 32]) -> Result<Vec<SignedText>, SqlError> {
    let mut texts = for_nodes(registry)?;
    let text = Certificate(certificate).to_string();
    texts.extend(registry.certificate_signature()?.map(|signature| SignedText { text, signature }));
    for row in registry.operator_wallets()? {
        let Ok(wallet) = row.address.parse() else { continue };
        let text = Appointment { wallet, role: row.role.name(), certificate }.to_string();
        texts.push(SignedText { text, signature: row.signature });
    }
    Ok(texts)
}

/// Refuses a succession that would void something the nodes rely on, as one does that was drafted before it was signed.
pub(super) fn check(
    registry: &Registry<Tables>,
    authority: &Authority,
    statement: &OwnerStatement,
) -> Result<(), SubmitError> {
    let Some(owner) = authority.current().filter(|_| statement.kind == KIND) else { return Ok(()) };
    let newer = authority.successor(statement)?;
    if registry.is_enrolling(now())? {
        return Err(SubmitError::Succession("a node is being enrolled".into()));
    }
    // It would void the signatures that wait for the new gateways.
    if registry.handover()?.is_some() {
        return Err(SubmitError::Succession("the cluster secret is being rotated".into()));
    }
    let is_valid = |owner: &Owner, signed: &SignedText| owner.verify(&signed.text, &signed.signature).is_ok();
    match for_nodes(registry)?.iter().find(|signed| is_valid(owner, signed) && !is_valid(&newer, signed)) {
        Some(signed) => {
            let name: Vec<&str> = signed.text.lines().take(3).collect();
            Err(SubmitError::Succession(format!(
                "it would void the owner's signature on: {}",
                name.join(", ")
            )))
        }
        None => Ok(()),
    }
}

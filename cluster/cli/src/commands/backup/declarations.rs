//! Adds the services that a lost cluster had declared to a new one, before their data is restored. Release signers approve
//! a declaration for one cluster only, so one that they had approved is approved again if this wallet's signature is enough.

use orama_config::settings::declarations::{Declaration, resolve};
use orama_config::settings::services::Resolved;
use orama_policy::Policy;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::statement::ClusterStatements;
use orama_wallet::Address;

use super::revisions::{Former, check_sole_signer};
use crate::clients::gateway::Gateway;
use crate::commands::config::services::holders;
use crate::commands::config::{self, declarations, homes, revision};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::statement;
use crate::shared::wallet::Wallet;
use crate::text::{printable, printable_lines};

/// Returns the services that the new cluster still lacks. One that it already has stays as it is. Without `consent`, as
/// in a rehearsal, nothing is added.
pub fn restore(
    former: &Former,
    consent: Option<&Consent>,
    (gateway, wallet): (&Gateway, &Wallet),
    output: &Output,
) -> Result<Vec<String>, Failure> {
    if former.declarations.is_empty() {
        return Ok(Vec::new());
    }
    let state = statement::state_with_secrets(gateway)?;
    let before = config::signed(&state)?;
    let (known, mut lacking) = (declarations::of(&before)?, former.declarations.clone());
    lacking.retain(|name, _| !known.contains_key(name) && holders(&state, name).is_empty());
    let Some(consent) = consent.filter(|_| !lacking.is_empty()) else {
        lacking
            .keys()
            .for_each(|name| output.warning(&format!("a rehearsal does not add {name}, and skips its data")));
        return Ok(lacking.into_keys().collect());
    };
    let (release, address) = (declarations::release(gateway, &state)?, wallet.address()?);
    let mut policies = homes::policies(gateway, &state, output);
    // They may come after each other.
    let policy =
        |(name, it): (&String, &Declaration)| resolve(&it.within(name, &release), &state.cluster).ok();
    policies.extend(lacking.iter().filter_map(policy).map(|resolved| resolved.policy));
    let (mut approved, mut left) = (Vec::new(), Vec::new());
    for (name, declaration) in lacking {
        let declared = declaration.within(&name, &release);
        match judge((&declared, &declaration), &former.cluster, &policies, &state, address) {
            Ok(resolved) => approved.push((declared, resolved.approval)),
            Err(why) => {
                let next = "save the text below, add it with `orama service add FILE`, and restore again";
                output.warning(&printable(&format!("{name} is not restored: {why}; {next}"), 1000));
                output.progress(&printable_lines(&declared.text));
                left.push(name);
            }
        }
    }
    let names = Vec::from_iter(approved.iter().map(|(declared, _)| declared.service.clone()));
    if names.is_empty() {
        return Ok(left);
    }
    let listed = names.join(", ");
    consent.ask(&format!(
        "the lost cluster's services {listed} are added, and start empty until the restore has switched; you approve them again as a release signer"
    ))?;
    let mut after = before;
    for (ReleaseProfile { service, text, .. }, approval) in approved {
        let declaration = Declaration::new(text, vec![wallet.sign(&approval.to_string())?.to_string()]);
        after = after.with_declaration(&service, Some(declaration)).map_err(|error| {
            Failure::new(Exit::Failed, format!("cannot restore the service {service}: {error}"))
        })?;
    }
    let sent = revision::send(gateway, &state, &revision::drafts(&state, &after)?, &|| Ok(wallet), output)?;
    // Their credentials come later, with those of the other services.
    declarations::await_listed(gateway, &sent.delivery, &names)?;
    Ok(left)
}

fn judge(
    (declared, declaration): (&ReleaseProfile, &Declaration),
    former_cluster: &str,
    others: &[Policy],
    state: &ClusterStatements,
    wallet: Address,
) -> Result<Resolved, String> {
    resolve(declared, former_cluster)?.check_signatures(declared, &declaration.signatures)?;
    check_sole_signer(declared, wallet)?;
    declarations::check(declared, others, state)
}

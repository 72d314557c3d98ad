//! Adds the services that a lost cluster had declared to a new one, before their data is restored. Release signers approve
//! a declaration for one cluster only, so one that they had approved is approved again if this wallet's signature is enough.

use orama_config::settings::Document;
use orama_config::settings::declarations::{Declaration, resolve};
use orama_config::settings::services::Resolved;
use orama_policy::Policy;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::statement::{Body as _, ClusterStatements};
use orama_wallet::Address;

use super::revisions::{Former, check_sole_signer};
use crate::config::services::{Review, holders};
use crate::config::{self, declarations, homes};
use crate::consent::Consent;
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
use crate::output::Output;
use crate::statement;
use crate::text::{printable, printable_lines};
use crate::wallet::{Verifiers, Wallet};

/// A service that the new cluster already has stays as it is. Without `consent`, as in a rehearsal, nothing is added.
pub fn restore(
    former: &Former,
    consent: Option<&Consent>,
    (gateway, wallet): (&Gateway, &Wallet),
    output: &Output,
) -> Result<(), Failure> {
    if former.declarations.is_empty() {
        return Ok(());
    }
    let state = statement::state_with_secrets(gateway)?;
    let before = config::signed(&state)?;
    let (release, address) = (declarations::release(gateway, &state, &before)?, wallet.address()?);
    let (known, mut policies) = (declarations::of(&before)?, homes::policies(gateway, &state, output));
    let is_lacking = |name: &str| !known.contains_key(name) && holders(&state, name).is_empty();
    let lacking = former.declarations.iter().filter(|(name, _)| is_lacking(name));
    let lacking = Vec::from_iter(lacking.map(|(name, it)| (it.within(name, &release), it)));
    // They may come after each other.
    policies.extend(lacking.iter().filter_map(|(it, _)| Some(resolve(it, &state.cluster).ok()?.policy)));
    let mut added = Vec::new();
    for (declared, declaration) in lacking {
        let judged = judge((&declared, declaration), &former.cluster, &policies, &state, address);
        match judged.and_then(|it| consent.map(|_| it).ok_or("a rehearsal adds no service".to_owned())) {
            Ok(resolved) => added.push((declared, resolved.approval)),
            Err(why) => {
                let next = "save the text below, add it with `orama service add FILE`, and restore again";
                output.warning(&printable(
                    &format!("{} is not restored: {why}; {next}", declared.service),
                    1000,
                ));
                output.progress(&printable_lines(&declared.text));
            }
        }
    }
    let Some(consent) = consent.filter(|_| !added.is_empty()) else { return Ok(()) };
    let names = Vec::from_iter(added.iter().map(|(declared, _)| declared.service.as_str())).join(", ");
    consent.ask(&format!(
        "the lost cluster's services {names} are added, and you approve them again as a release signer"
    ))?;
    let mut after = before.clone();
    for (ReleaseProfile { service, text, .. }, approval) in added {
        let declaration = Declaration::new(text, vec![wallet.sign(&approval.to_string())?.to_string()]);
        after = after.with_declaration(&service, Some(declaration)).map_err(|error| {
            Failure::new(Exit::Failed, format!("cannot restore the service {service}: {error}"))
        })?;
    }
    let (review, mut draft) =
        (Review::new(gateway, &state, [&before, &after], false, output)?, config::draft(&state, &after)?);
    if let Some(owner) = statement::position(&state, Document::KIND)?.1 {
        draft = statement::signed(draft, wallet, &owner, Verifiers::Cluster(gateway), output)?;
    }
    review.follow(gateway, &statement::send(gateway, &draft)?, output)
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

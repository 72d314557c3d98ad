//! Gives the owner's revision of a statement precedence over deployers'. A key that deploys without pause would otherwise
//! take the number of every revision while the owner signs it, and so prevent its own withdrawal.

use orama_config::settings::extension::Parts;
use orama_config::statement::{Refusal, Taken};
use orama_protocol::statement::{OwnerStatement, record_name};
use serde::{Deserialize, Serialize};

use super::SubmitError;
use super::Tables;
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::registry::Registry;

const RECORD: &str = "deployers_wait";
/// The time that the owner has to sign again. The second applies if that was not enough, as with several wallets.
const FIRST_SECONDS: i64 = 600;
const LATER_SECONDS: i64 = 86_400;

/// Deployers wait until that time, or until the owner has replaced this base.
#[derive(Serialize, Deserialize)]
struct Pause {
    base: u64,
    until: i64,
}

/// `verdict` is what the rules of statements say about `offered`, beside the current settings `held`. This call blocks.
pub(super) fn check(
    registry: &Registry<Tables>,
    [held, offered]: [&OwnerStatement; 2],
    verdict: &Result<Taken, Refusal>,
    now: i64,
) -> Result<(), SubmitError> {
    match (Parts::of(offered).is_extended(), verdict) {
        (true, Ok(Taken::New)) if pause(registry, held)?.is_some_and(|it| now < it.until) => {
            Err(SubmitError::OwnerFirst)
        }
        (false, Err(Refusal::Fork(_) | Refusal::Replay { .. }))
            if offered.sequence > Parts::of(held).base.sequence =>
        {
            Ok(hold_back(registry, held, now)?)
        }
        _ => Ok(()),
    }
}

/// Makes the deployers of the statement `held` wait. This call blocks.
pub(super) fn hold_back(
    registry: &Registry<Tables>,
    held: &OwnerStatement,
    now: i64,
) -> Result<(), SqlError> {
    let until = match pause(registry, held)? {
        None => now + FIRST_SECONDS,
        Some(pause) if now < pause.until => return Ok(()),
        Some(_) => now + LATER_SECONDS,
    };
    registry.set_record(&row_name(held), &Pause { base: Parts::of(held).base.sequence, until })
}

fn pause(registry: &Registry<Tables>, held: &OwnerStatement) -> Result<Option<Pause>, SqlError> {
    let stored = default_if_damaged(registry.record::<Pause>(&row_name(held)))?;
    Ok(stored.filter(|pause| pause.base == Parts::of(held).base.sequence))
}

fn row_name(held: &OwnerStatement) -> String {
    record_name(&held.kind).map_or_else(|| RECORD.into(), |service| format!("{RECORD}:{service}"))
}

#[cfg(test)]
mod tests {
    use orama_config::settings::Document;
    use orama_config::settings::deployers::Key;
    use orama_config::settings::extension::extend;

    use super::*;

    #[test]
    fn deployers_wait_once_they_have_taken_the_owners_number() {
        let key = Key::generate(orama_wallet::SecretKey::generate().unwrap().public_key().address()).unwrap();
        let owners = |sequence| Document::default().draft("ours", sequence, &[0; 32]).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let (registry, held) =
            (crate::registry::for_test(folder.path()), extend(&owners(5), "shop", &[], &key));
        let deploys = |held: &OwnerStatement, at| {
            check(&registry, [held, &extend(held, "shop", &[], &key)], &Ok(Taken::New), at).is_ok()
        };
        let refuses =
            |sequence, why, at| check(&registry, [&held, &owners(sequence)], &Err(why), at).unwrap();
        refuses(5, Refusal::Replay { found: 5, held: 6 }, 0);
        refuses(6, Refusal::ForeignSignature, 0);
        assert!(deploys(&held, 0));
        refuses(6, Refusal::Fork(6), 0);
        assert!(!deploys(&held, 0) && deploys(&held, FIRST_SECONDS));
        refuses(6, Refusal::Fork(6), FIRST_SECONDS);
        assert!(!deploys(&held, LATER_SECONDS) && deploys(&owners(7), LATER_SECONDS));
    }
}

//! Gives the owner's revision of the settings precedence over deployers'. A key that deploys without pause would otherwise
//! take the number of every revision while the owner signs it, and so prevent its own withdrawal.

use orama_config::settings::extension::Parts;
use orama_config::statement::{Refusal, Taken};
use orama_protocol::statement::OwnerStatement;
use serde::{Deserialize, Serialize};

use super::SubmitError;
use super::Tables;
use crate::clients::sql::default_if_damaged;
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
    let base = Parts::of(held).base.sequence;
    let pause =
        || default_if_damaged(registry.record::<Pause>(RECORD)).map(|it| it.filter(|it| it.base == base));
    match (Parts::of(offered).is_extended(), verdict) {
        (true, Ok(Taken::New)) if pause()?.is_some_and(|it| now < it.until) => {
            Err(SubmitError::Settings("the owner is changing them; deploy again once that is done".into()))
        }
        (false, Err(Refusal::Fork(_) | Refusal::Replay { .. })) if offered.sequence > base => {
            let until = match pause()? {
                None => now + FIRST_SECONDS,
                Some(pause) if now < pause.until => return Ok(()),
                Some(_) => now + LATER_SECONDS,
            };
            Ok(registry.set_record(RECORD, &Pause { base, until })?)
        }
        _ => Ok(()),
    }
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

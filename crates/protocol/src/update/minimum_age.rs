//! The reason that a node gives for a release that is too young. The agents of release 0.4 report the minimum
//! age only in this sentence, so a gateway parses it when a status lacks the field `minimum_age_hours`.

const BEFORE: &str = " is not ";
const AFTER: &str = " hours old yet by this node's clock ([update] minimum_age_hours)";

pub fn too_young(version: &str, hours: u64) -> String {
    format!("{version}{BEFORE}{hours}{AFTER}")
}

/// Parses the hours from a reason that ends with the text of [`too_young`].
pub fn minimum_age_hours(why: &str) -> Option<u16> {
    why.strip_suffix(AFTER)?.rsplit_once(BEFORE)?.1.parse().ok()
}

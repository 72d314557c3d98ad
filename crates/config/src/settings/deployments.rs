//! `[[deployment.SERVICE]]`: the last versions of a declared service whose root is an image. The last one is to run, and a
//! rollback adds an earlier image again. Only commands write this table. Pure.

use std::collections::BTreeMap;

use orama_release::Hash;
use serde::{Deserialize, Serialize};

use super::services;

pub(super) const TABLE: &str = "deployment";
/// Nodes keep the files of this many versions of a service.
pub(crate) const VERSIONS_MAX: usize = 5;
const LABEL_CHARS_MAX: usize = 80;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Version {
    pub number: u32,
    /// The SHA-256 of the image's manifest.
    pub image: Hash,
    /// When it was deployed, in seconds since 1970.
    pub time: i64,
    /// The name under which the image was saved.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub label: String,
    /// A rollback or a restore has brought this image back, so no task runs before it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returned: bool,
}

/// Returns the history with one more version. Of the label it keeps what a wallet can show.
pub fn with_version(history: &[Version], image: Hash, time: i64, label: &str) -> Vec<Version> {
    let number = history.last().map_or(1, |last| last.number.saturating_add(1));
    let label = label.chars().filter(char::is_ascii_graphic).take(LABEL_CHARS_MAX).collect();
    let kept = &history[history.len().saturating_sub(VERSIONS_MAX - 1)..];
    [kept, &[Version { number, image, time, label, returned: false }]].concat()
}

/// Returns whether this many revisions could have made the list from the `earlier` one. Each takes at most one number,
/// so that no deployer can use the numbers up.
pub(super) fn continues(versions: &[Version], earlier: &[Version], revisions: u64) -> bool {
    let is_new = |it: &Version| {
        let step = earlier.last().and_then(|last| it.number.checked_sub(last.number));
        step.is_some_and(|step| (1..=revisions).contains(&step.into()))
            && it.label.len() <= LABEL_CHARS_MAX
            && it.label.bytes().all(|byte| byte.is_ascii_graphic())
    };
    (1..=VERSIONS_MAX).contains(&versions.len())
        && versions.is_sorted_by(|one, next| one.number < next.number)
        && versions.iter().all(|it| earlier.contains(it) || is_new(it))
}

pub(super) fn read(settings: &toml::Table) -> Result<BTreeMap<String, Vec<Version>>, String> {
    let Some(table) = settings.get(TABLE) else { return Ok(BTreeMap::new()) };
    let all: BTreeMap<String, Vec<Version>> =
        table.clone().try_into().map_err(|it| it.message().to_owned())?;
    // Each name becomes a folder on the nodes.
    all.keys().try_for_each(|name| services::check_entry(name, &[]))?;
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Document, Scope};

    #[test]
    fn the_last_versions_outlast_a_file_of_settings_and_go_with_their_service() {
        let add =
            |history: Vec<Version>, byte: u8| with_version(&history, Hash::of(&[byte]), 7, "a \u{202e}b");
        let history = (1..=7).fold(Vec::new(), add);
        assert_eq!(Vec::from_iter(history.iter().map(|it| it.number)), [3, 4, 5, 6, 7]);
        assert_eq!(history[4].label, "ab");
        let deployed = Document::default().with_versions("shop", &history).unwrap();
        let signed = Document::of(&deployed.draft("ours", 1, &[0; 32]).unwrap()).unwrap();
        let file = signed.part(&Scope::Cluster).to_string();
        assert_eq!(file, "");
        let applied = Document::parse(&file, &signed).unwrap();
        assert_eq!(
            (applied.deployments().unwrap().remove("shop"), applied.lenient().1),
            (Some(history), vec![])
        );
        assert!(
            Document::parse(&signed.to_string(), &signed).unwrap_err().to_string().contains("orama deploy")
        );
        assert!(applied.without_service("shop").unwrap().deployments().unwrap().is_empty());
        assert!(applied.with_versions("../x", &add(Vec::new(), 0)).is_err());
    }
}

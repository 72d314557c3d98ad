//! The profile's `instances`, as `orama deploy` writes it. Release 0.6 refuses a profile with that key, so none is drafted
//! or signed while a node can still return to that release.

use orama_policy::Instances;
use orama_protocol::statement::ClusterStatements;
use serde::Deserialize;
use toml::{Spanned, Value};

use crate::output::Output;

const COMMENT: &str = "# How many nodes run it: a number, or \"all\".";

#[derive(Deserialize)]
struct Profile {
    name: Spanned<String>,
    instances: Option<Spanned<Value>>,
    state: Option<Value>,
}

/// Gives the draft of a service without volumes one instance. Three unshared copies would split its sessions.
pub fn drafted(text: String, state: &ClusterStatements, output: &Output) -> String {
    let Some(profile) = read(&text).ok().filter(|profile| profile.state.is_none()) else { return text };
    if !state.has_finalized_records() {
        let name = profile.name.get_ref();
        output.warning(&format!(
            "{name} runs on all its nodes, since the release is not finalized; once it is, deploy with --instances 1"
        ));
        return text;
    }
    with_instances(&text, Some(Instances::Count(1))).unwrap_or(text)
}

/// Returns the profile with these instances, and all its other text unchanged.
pub fn with_instances(text: &str, wanted: Option<Instances>) -> Result<String, String> {
    let mut text = text.to_owned();
    let Some(wanted) = wanted else { return Ok(text) };
    let profile = read(&text)?;
    match profile.instances {
        Some(value) => text.replace_range(value.span(), &wanted.to_string()),
        // That is what a profile without the key means.
        None if wanted == Instances::All => {}
        None => {
            // The line after `name` is outside every table.
            let name_end = profile.name.span().end;
            let line_end = text[name_end..].find(['\r', '\n']).map_or(text.len(), |offset| name_end + offset);
            text.insert_str(line_end, &format!("\n{COMMENT}\ninstances = {wanted}"));
        }
    }
    Ok(text)
}

fn read(text: &str) -> Result<Profile, String> {
    toml::from_str(text).map_err(|error| error.message().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_is_added_or_replaced_and_the_rest_stays() {
        let [two, all] = [Instances::Count(2), Instances::All].map(Some);
        let before = "# ours\nname = 'a' # why\n[network]\nports = []\n";
        assert_eq!(with_instances(before, all).unwrap(), before);
        let added = with_instances(before, two).unwrap();
        assert_eq!(
            added,
            format!("# ours\nname = 'a' # why\n{COMMENT}\ninstances = 2\n[network]\nports = []\n")
        );
        assert_eq!(with_instances(&added, two).unwrap(), added);
        assert_eq!(with_instances(&added, None).unwrap(), added);
        assert_eq!(with_instances(&added, all).unwrap(), added.replace("= 2", "= \"all\""));
        assert_eq!(
            with_instances("name = 'a'", two).unwrap(),
            format!("name = 'a'\n{COMMENT}\ninstances = 2")
        );
    }
}

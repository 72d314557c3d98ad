//! Checks a submitted record against the settings, and submitted settings against the records. Each has its own sequence, so
//! the rules of statements do not notice when one was signed without knowing of the other. Pure.

use std::collections::BTreeMap;

use orama_config::settings::Document;
use orama_config::settings::merged::Record;
use orama_protocol::statement::{Body as _, OwnerStatement, record_name};

use super::SubmitError;

pub(super) fn check(
    held: &BTreeMap<String, OwnerStatement>,
    offered: &OwnerStatement,
) -> Result<(), SubmitError> {
    let read = |statement| Document::of(statement).unwrap_or_default();
    let settings = held.get(Document::KIND);
    if offered.kind == Document::KIND {
        let recorded = held.keys().filter_map(|kind| record_name(kind)).map(str::to_owned).collect();
        if let Some(name) =
            read(offered).writes_past_record(&settings.map(read).unwrap_or_default(), &recorded)
        {
            return Err(SubmitError::Overtaken(format!(
                "{name} has a record of its own; run the command again, with this release's CLI"
            )));
        }
    }
    let Some(name) = record_name(&offered.kind) else { return Ok(()) };
    let record = Record::of(offered).map_err(|error| SubmitError::Settings(error.to_string()))?;
    let sequence = settings.map_or(0, |it| it.sequence);
    let settings = settings.map(read).unwrap_or_default();
    if record.follows > sequence {
        return Err(SubmitError::Settings(format!(
            "the record of {name} follows settings that are not stored"
        )));
    }
    // A first record replaces what the settings say of the application, which a deployer may just have changed.
    let replaces =
        !held.contains_key(&offered.kind) && settings.declarations().is_ok_and(|it| it.contains_key(name));
    if replaces && record.follows < sequence {
        return Err(SubmitError::Overtaken(format!(
            "the settings have changed since the record of {name} was signed"
        )));
    }
    // The new home would start a new version without a trial.
    let last_image = |tables: &Document| Some(tables.deployments().ok()?.get(name)?.last()?.image);
    let is_moving = settings.homes().get(name).is_some_and(|home| home.moving_to.is_some());
    if is_moving && last_image(&record.tables) != last_image(&held.get(&offered.kind).map_or(settings, read))
    {
        return Err(SubmitError::Settings(format!("{name} is moving; finish or cancel the move first")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use orama_config::settings::declarations::Declaration;
    use orama_config::settings::deployments::with_version;
    use orama_config::settings::homes::Home;
    use orama_config::settings::merged::Merged;
    use orama_config::settings::records::plan;
    use orama_release::Hash;

    use super::*;

    fn with_password(settings: &Document, value: &str) -> Document {
        let declaration = Declaration::new("root.image = true".into(), Vec::new());
        let declared = settings.with_declaration("shop", Some(declaration)).unwrap();
        declared.with_credential("shop", "password", Some(value)).unwrap()
    }

    #[test]
    fn neither_statement_is_accepted_past_a_change_of_the_other() {
        let first = with_password(&Document::default(), "one");
        let settings = |document: &Document, sequence| document.draft("ours", sequence, &[0; 32]).unwrap();
        let record = |follows| {
            let parts = plan(&Merged::default(), &with_password(&first, "two"), true).unwrap();
            parts[0].draft("ours", 1, follows, &[0; 32]).unwrap()
        };
        let accepts = |held: &[OwnerStatement], offered: &OwnerStatement| {
            check(&held.iter().map(|it| (it.kind.clone(), it.clone())).collect(), offered).is_ok()
        };
        let before = [settings(&first, 5)];
        assert_eq!([4, 5, 6].map(|follows| accepts(&before, &record(follows))), [false, true, false]);

        let after = [settings(&first, 5), record(5)];
        assert!(
            accepts(&after, &settings(&first, 6)) && !accepts(&after, &settings(&Document::default(), 6))
        );
        assert!(!accepts(&after, &settings(&with_password(&first, "three"), 6)));

        let mut home = Home::new("node-10.0.0.1".into(), "key".into(), 1);
        home.moving_to = Some("node-10.0.0.2".into());
        let deployed = first.with_versions("shop", &with_version(&[], Hash::of(b"image"), 0, "")).unwrap();
        let accepted = [first.clone(), deployed]
            .map(|it| accepts(&[settings(&it.with_home("shop", &home), 5)], &record(5)));
        assert_eq!(accepted, [true, false], "only a change of the image waits for the move");
    }
}

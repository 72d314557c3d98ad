//! Configuration examples, read by the programs' own parsers. An example names its file in its first line. Whole profiles are
//! checked by the tests of `orama policy`. The examples and keys of release 0.6 go through the same parsers.

use std::collections::BTreeSet;

use orama_testing::manual;

use crate::{pages, prose_and_blocks, read};

/// An example named profile.toml shows tables that are added to a profile like this one.
const PROFILE: &str = "version = 1\nname = 'app'\nbinary = '/app'\nuser.uid = 3000\nseccomp.mode = 'audit'\n\
                       filesystem.writable = ['/data']\n";

fn parse(file: &str, text: &str) -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let path = folder.path().join(file);
    std::fs::write(&path, text)?;
    match file {
        "agent.toml" => drop(orama_config::load(&path)?),
        "settings.toml" => drop(orama_config::settings::Document::parse(text, &Default::default())?),
        "profile.toml" => drop(orama_policy::Policy::parse(
            file,
            &format!("{PROFILE}{text}"),
            &orama_policy::Sets::builtin(),
        )?),
        "gateway.toml" => drop(orama_gateway::Config::load(&path)?),
        "guardian.toml" => {
            let file = vault_guardian::FileConfig::parse(text)?;
            drop(file.complete(None, false, None, vault_guardian::Overrides::default())?);
        }
        _ if text.contains("version = 1\n") => {
            drop(orama_policy::Policy::parse(file, text, &orama_policy::Sets::builtin())?);
        }
        other => return Err(format!("its first line must name a configuration file, not {other:?}").into()),
    }
    Ok(())
}

/// The name and the text of each TOML block.
fn files(page: &str) -> Vec<(&str, &str)> {
    let texts = prose_and_blocks(page).1.into_iter().filter_map(|block| block.strip_prefix("toml\n"));
    texts.map(|text| (text.lines().next().unwrap().trim_start().trim_start_matches("# "), text)).collect()
}

#[test]
fn every_configuration_example_is_accepted() {
    let mut kinds = BTreeSet::new();
    for page in pages().iter().filter(|page| !page.ends_with("profiles.md")) {
        for (file, text) in files(&read(page)) {
            parse(file, text).unwrap_or_else(|error| panic!("{}: {error}\n{text}", page.display()));
            kinds.insert(file.to_owned());
        }
    }
    assert_eq!(
        Vec::from_iter(kinds),
        ["agent.toml", "gateway.toml", "guardian.toml", "profile.toml", "settings.toml", "shop.toml"]
    );
}

#[test]
fn every_file_of_release_0_6_is_accepted() {
    let mut count = 0;
    for page in manual::frozen() {
        for (file, text) in files(&page.text) {
            let parsed = parse(file, text);
            // This profile shows how mistakes are reported.
            let is_wrong = file == "slip.toml";
            assert_eq!(parsed.is_err(), is_wrong, "{}: {parsed:?}\n{text}", page.path.display());
            count += 1;
        }
    }
    assert_eq!(count, 22);
}

#[test]
fn the_seed_of_release_0_6_is_accepted() {
    let page = manual::frozen_page("install/images");
    let (_, rest) = page.text.split_once("printf '").unwrap();
    let (seed, _) = rest.split_once("' > user-data").unwrap();
    assert!(orama_config::seed::Seed::parse(&seed.replace("\\n", "\n")).unwrap().owner.is_some());
}

/// The reference shows no values, so a key passes if the parser objects to anything but its name.
#[test]
fn every_configuration_key_of_release_0_6_is_known() {
    let is_unknown = |file: &str, key: &str| {
        parse(file, &format!("{key} = 0")).is_err_and(|error| format!("{error:?}").contains("unknown field"))
    };
    let page = manual::frozen_page("reference/configuration");
    for (file, count) in [("agent.toml", 25), ("gateway.toml", 23), ("guardian.toml", 9)] {
        assert!(is_unknown(file, "no_such_key"), "{file}");
        let section = page.text.split("\n## ").find(|section| section.starts_with(file)).unwrap();
        let keys = Vec::from_iter(manual::rows(section).map(|cells| cells[0].trim_matches(['[', ']'])));
        assert_eq!(keys.len(), count, "{file}");
        for key in keys {
            assert!(!is_unknown(file, key), "{file} has lost {key}");
        }
    }
}

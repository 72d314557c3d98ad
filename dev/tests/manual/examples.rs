//! Configuration examples, read by the programs' own parsers. An example names its file in its first line. Whole profiles are
//! checked by the tests of `orama policy`.

use std::collections::BTreeSet;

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
        "shop.toml" => drop(orama_policy::Policy::parse(file, text, &orama_policy::Sets::builtin())?),
        "gateway.toml" => drop(orama_gateway::Config::load(&path)?),
        "guardian.toml" => {
            let file = vault_guardian::FileConfig::parse(text)?;
            drop(file.complete(None, false, None, vault_guardian::Overrides::default())?);
        }
        other => return Err(format!("its first line must name a configuration file, not {other:?}").into()),
    }
    Ok(())
}

#[test]
fn every_configuration_example_is_accepted() {
    let mut kinds = BTreeSet::new();
    for page in pages().iter().filter(|page| !page.ends_with("profiles.md")) {
        for text in prose_and_blocks(&read(page)).1.iter().filter_map(|block| block.strip_prefix("toml\n")) {
            let file = text.lines().next().unwrap().trim_start().trim_start_matches("# ");
            parse(file, text).unwrap_or_else(|error| panic!("{}: {error}\n{text}", page.display()));
            kinds.insert(file.to_owned());
        }
    }
    assert_eq!(
        Vec::from_iter(kinds),
        ["agent.toml", "gateway.toml", "guardian.toml", "profile.toml", "settings.toml", "shop.toml"]
    );
}

//! Gives deployed services the images in a backup. It runs after their data has switched, so that none starts empty.

use orama_backup::age::Identity;
use orama_container::Files;
use orama_protocol::backup::{Part, REGISTRY_PART, Restored};
use orama_protocol::images::image_part;

use super::read::Meter;
use super::revisions::Former;
use super::source::{Chosen, unreadable};
use super::takeover;
use crate::clients::gateway::Gateway;
use crate::commands::config::{self, declarations, revision};
use crate::commands::service::upload;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::statement;

/// A service that has another version keeps it. The backup's signed settings say whose image each part is.
pub fn restore(
    (chosen, identity): (&Chosen, &Identity),
    parts: &[Part],
    gateway: &Gateway,
    output: &Output,
) -> Result<Restored, Failure> {
    const DOING: &str = "cannot restore the images";
    let (backup, mut restored) = (&chosen.backup, Restored::new());
    let registry = backup.manifest.parts.iter().find(|part| part.name == REGISTRY_PART);
    let Some(registry) = registry.filter(|_| !parts.is_empty()) else { return Ok(restored) };
    let dump = takeover::parse(&chosen.read(identity, registry).map_err(unreadable(DOING))?)?;
    let unsigned =
        || Failure::new(Exit::Failed, format!("{DOING}: the owner has not signed the backup's settings"));
    for (name, mut version) in
        Former::of(&dump, backup, chosen.wallet.address()?).ok_or_else(unsigned)?.versions
    {
        let Some(part) = parts.iter().find(|part| part.name == image_part(version.image)) else { continue };
        // Returns the state and the settings, and whether the service has this version, unless it must not get it.
        let image = version.image;
        let look = || {
            let state = statement::state_with_secrets(gateway)?;
            let settings = config::signed(&state)?;
            let current =
                settings.deployments().unwrap_or_default().remove(&name).and_then(|mut all| all.pop());
            let is_due = declarations::of(&settings)?.contains_key(&name)
                && current.as_ref().is_none_or(|it| it.image == image);
            Ok::<_, Failure>(is_due.then_some((state, settings, current.is_some())))
        };
        let Some((state, ..)) = look()? else {
            output.warning(&format!(
                "the image of {name} is not restored: the cluster lacks that service, or has another version"
            ));
            continue;
        };
        output.progress(&format!("restoring the image of {name}"));
        let (opened, mut meter) =
            (backup.open_part(&*chosen.source, identity, part), Meter::new(output, "read"));
        let files = opened.and_then(|input| {
            let mut input = meter.watch(input);
            Files::of_export(&mut input, version.image).map_err(|error| input.error.unwrap_or(error))
        });
        let files = files.map_err(unreadable(&format!("cannot restore the image of {name}")))?;
        upload::spread((gateway, &state), (&name, version.image), Some(&files), output)?;
        if let Some((state, settings, false)) = look()? {
            version.returned = true;
            let after = settings.with_versions(&name, std::slice::from_ref(&version));
            let after = after.map_err(|error| Failure::because(Exit::Failed, &error))?;
            let drafts = revision::drafts(&state, &after)?;
            revision::send(gateway, &state, &drafts, &|| Ok(&chosen.wallet), output)?;
        }
        restored.insert(part.name.clone(), format!("version {} of {name}", version.number));
    }
    Ok(restored)
}

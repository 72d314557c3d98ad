//! A service's volumes, as commands see them: `--volume`, and the profiles that would split or hide data. Only the CLI
//! refuses those, since nodes must go on running what release 0.6 has signed.

use std::path::{Component, Path, PathBuf};

use orama_container::Image;
use orama_policy::Policy;
use serde::Deserialize;
use toml::{Spanned, Value};

use super::container::can_be_volume;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text::printable;

#[derive(Deserialize)]
struct Profile {
    root: Root,
}

#[derive(Deserialize)]
struct Root {
    volumes: Option<Spanned<Vec<String>>>,
}

/// Parses the value of `--volume`.
pub fn volume_path(text: &str) -> Result<String, &'static str> {
    let path = Path::new(text);
    if !path.is_absolute() || text.contains(':') || path.components().any(|it| it == Component::ParentDir) {
        return Err(
            "give the folder's absolute path in the image, such as /data, without a name or a source",
        );
    }
    if !can_be_volume(path) {
        return Err("the sandbox provides this folder, or one in it; choose another");
    }
    Ok(PathBuf::from_iter(path).display().to_string())
}

/// Returns the profile with these volumes too, and all its other text unchanged. A volume replaces those within it.
pub fn with_volumes(text: &str, wanted: &[String]) -> Result<String, String> {
    let mut text = text.to_owned();
    if wanted.is_empty() {
        return Ok(text);
    }
    let listed = toml::from_str::<Profile>(&text).map_err(|error| error.message().to_owned())?.root.volumes;
    let before = listed.as_ref().map(|it| it.get_ref().clone()).unwrap_or_default();
    let mut all = before.clone();
    for volume in wanted {
        if !all.iter().any(|outer| Path::new(volume).starts_with(outer)) {
            all.retain(|inner| !Path::new(inner).starts_with(volume));
            all.push(volume.clone());
        }
    }
    if all == before {
        return Ok(text);
    }
    let list = Value::from(all);
    match listed {
        Some(listed) => text.replace_range(listed.span(), &list.to_string()),
        None => {
            let header = text.find("\n[root]").ok_or("write its `root` as a table, below a line [root]")? + 1;
            let line_end = text[header..].find(['\r', '\n']).map_or(text.len(), |offset| header + offset);
            text.insert_str(line_end, &format!("\nvolumes = {list}"));
        }
    }
    Ok(text)
}

/// Refuses a new service whose volumes would be split among the nodes, without a backup.
pub fn check_guarded(policy: &Policy) -> Result<(), Failure> {
    if !policy.has_unguarded_volumes() {
        return Ok(());
    }
    let what =
        format!("cannot add {}: each node would have its own volumes, and no backup has them", policy.name);
    Err(Failure::new(Exit::Usage, what).next(
        "remove `writable`, which gives them one home and a backup; if they may be lost, set `state = \"stateless\"`",
    ))
}

/// Refuses a profile with which the service would no longer see the data of a volume, or would split a new one.
pub fn check_revision(old: &Policy, new: &Policy) -> Result<(), Failure> {
    let refused =
        |why: &str| Failure::new(Exit::Usage, printable(&format!("cannot revise {}: {why}", old.name), 400));
    if let Some(volume) = old.volume_hidden_by(new) {
        return Err(refused(&format!("it would no longer see its data in {}", volume.display())).next(
            "keep that path in `volumes`; to use another folder, list both, and move the files with a task",
        ));
    }
    if new.has_unguarded_volumes() && new.volumes() != old.volumes() {
        return Err(refused("each node would have its own copy of the new volume, and no backup has it")
            .next("deploy it under another name, without `writable`"));
    }
    Ok(())
}

/// Refuses `--volume` where it would not keep the folder.
pub fn check_wanted(wanted: &[String], policy: &Policy, image: &Image) -> Result<(), Failure> {
    for volume in wanted {
        let refused =
            |why| Failure::new(Exit::Usage, printable(&format!("cannot keep {volume}: {why}"), 400));
        if image.has_link_in(volume.as_ref()) {
            return Err(refused("the image has a symbolic link in that path")
                .next("give the folder that the link leads to"));
        }
        if !policy.has_unshared_data() {
            return Err(refused("the profile gives its data no home")
                .next("remove `state`, `disposable` and `writable` from the profile"));
        }
    }
    Ok(())
}

/// Warns of each folder that the image calls a volume, and that the profile does not mention.
pub fn warn_of_unlisted(policy: &Policy, of_image: &[String], output: &Output) {
    let is_listed = |path: &Path| policy.own_root().is_some_and(|root| root.hides(path));
    for volume in of_image.iter().filter(|it| can_be_volume(it.as_ref()) && !is_listed(it.as_ref())) {
        let text = format!("{volume} is read-only, although the image calls it a volume; --volume keeps it");
        output.warning(&printable(&text, 300));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_added_once_and_the_rest_stays() {
        let with = |text: &str, volume: &str| with_volumes(text, &[volume_path(volume).unwrap()]).unwrap();
        let first = with("# ours\r\n[root] # why\r\nimage = true\r\n", "/a//b/");
        assert_eq!(first, "# ours\r\n[root] # why\nvolumes = [\"/a/b\"]\r\nimage = true\r\n");
        assert_eq!(with(&first, "/a/b/c"), first);
        assert_eq!(with(&first, "/a"), first.replace("/a/b", "/a"));
        assert_eq!(with(&first, "/a/bc"), first.replace("\"]", "\", \"/a/bc\"]"));
    }

    #[test]
    fn only_a_folder_of_the_image_is_a_volume() {
        for text in ["data", "data:/data", "/srv:/data", "/a/../b", "/", "/tmp/a", "/etc"] {
            assert!(volume_path(text).is_err(), "{text}");
        }
    }
}

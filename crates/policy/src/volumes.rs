//! What `volumes` mean for a service's data: the keys that they imply, and the changes that would hide what they hold.

use std::path::{Path, PathBuf};

use crate::backup::RawBackup;
use crate::{Backup, BackupFormat, Policy, State, raw};

const DATA: &str = "/opt/orama/.orama/data";

/// Returns the only folder in which a declared service may write. It follows from the name, so that no declaration
/// reaches the data of another service, not even of one that this node does not know.
pub fn data_folder(name: &str) -> PathBuf {
    Path::new(DATA).join(name)
}

/// Gives a profile with `volumes` and without `writable` its folder, and one backed-up copy unless it says otherwise.
/// Returns whether it is such a profile.
pub(crate) fn imply_data(file: &mut raw::File) -> bool {
    let first = file.root.as_ref().and_then(|root| root.volumes.first());
    let Some(first) = first.filter(|_| file.filesystem.writable.is_empty()) else { return false };
    file.filesystem.writable.push(first.with(data_folder(file.name.get_ref()).display().to_string()));
    if file.filesystem.disposable == Some(true) {
        return true;
    }
    let state = file.state.get_or_insert_with(|| first.with(State::OneCopy));
    if matches!(state.get_ref(), State::OneCopy | State::PerNode) {
        let backup =
            Backup { format: BackupFormat::Files, port: 0, content_port: None, export: None, import: None };
        file.backup.get_or_insert(RawBackup { backup, programs: None });
    }
    true
}

impl Policy {
    pub fn volumes(&self) -> &[PathBuf] {
        self.own_root().map_or(&[], |root| &root.volumes)
    }

    /// Whether the profile has `volumes` without `writable`, which release 0.6 refuses.
    pub fn has_implied_data(&self) -> bool {
        self.0.has_implied_data
    }

    /// Whether each node would have its own copy of the volumes, which nothing backs up or guards, although the profile
    /// does not say that they may be lost.
    pub fn has_unguarded_volumes(&self) -> bool {
        !self.volumes().is_empty() && self.state() == State::Stateless && !self.0.is_disposable
    }

    /// Returns a volume whose data the service would no longer see with the profile `next`. The node keeps each volume
    /// at its own path, so one above it still shows that data.
    pub fn volume_hidden_by(&self, next: &Self) -> Option<&PathBuf> {
        let is_shown = |old: &Path| next.volumes().iter().any(|new| old.starts_with(new));
        self.volumes().iter().find(|old| !self.0.is_disposable && !is_shown(old))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Revision, Sets};

    const HEAD: &str =
        "version = 1\nname = 'shop'\nuser.uid = 2001\nseccomp.mode = 'enforce'\nroot.image = true\n";
    const VOLUME: &str = "root.volumes = ['/data']";
    const WRITABLE: &str = "filesystem.writable = ['/opt/orama/.orama/data/shop']";

    fn policy(lines: &[&str]) -> Policy {
        Policy::parse("shop.toml", &[HEAD, &lines.join("\n")].concat(), &Sets::none()).unwrap()
    }

    #[test]
    fn volumes_alone_mean_what_the_three_keys_say() {
        let spelled_out = policy(&[VOLUME, WRITABLE, "state = 'one-copy'", "backup.format = 'files'"]);
        for lines in [&[VOLUME][..], &[VOLUME, "instances = 1"], &[VOLUME, "state = 'one-copy'"]] {
            let short = policy(lines);
            let revision = Revision::between(&spelled_out, &short);
            assert_eq!((revision.fixed_key, revision.needs_signers), (None, false), "{lines:?}");
            assert_eq!((short.declared_state(), short.instance_count()), (Some(State::OneCopy), None));
            assert!(short.has_implied_data() && !spelled_out.has_implied_data());
        }
    }

    #[test]
    fn only_volumes_that_nothing_classes_are_unguarded() {
        for (line, state, has_backup, is_unguarded) in [
            ("state = 'per-node'", State::PerNode, true, false),
            ("state = 'stateless'", State::Stateless, false, false),
            ("filesystem.disposable = true", State::Stateless, false, false),
            (WRITABLE, State::Stateless, false, true),
        ] {
            let policy = policy(&[VOLUME, line]);
            let found = (policy.state(), policy.backup.is_some(), policy.has_unguarded_volumes());
            assert_eq!(found, (state, has_backup, is_unguarded), "{line}");
        }
    }

    #[test]
    fn a_volume_is_hidden_unless_it_or_a_folder_above_it_stays() {
        let old = policy(&["root.volumes = ['/var/lib/db']"]);
        for (volumes, is_hidden) in [
            ("['/var/lib/db']", false),
            ("['/new', '/var/lib/db']", false),
            ("['/var/lib']", false),
            ("['/var/lib/db/18']", true),
            ("['/var/lib/d']", true),
            ("[]", true),
        ] {
            let next = policy(&[&format!("root.volumes = {volumes}")]);
            assert_eq!(old.volume_hidden_by(&next).is_some(), is_hidden, "{volumes}");
        }
        assert_eq!(policy(&[VOLUME, "state = 'stateless'"]).volume_hidden_by(&old), None);
    }
}

//! Remembers which services began with empty volumes and have not been ready since. A prepare step, a task or a failed
//! start may have written to the volumes meanwhile. A reboot forgets this.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use orama_policy::Policy;

use crate::service::programs::is_empty;
use crate::shared::supervise::lock;

#[derive(Clone, Default)]
pub(super) struct FirstStarts(Arc<Mutex<BTreeSet<String>>>);

/// One service's entry.
pub(super) struct FirstStart {
    all: FirstStarts,
    service: String,
}

impl FirstStarts {
    /// Call it before the sandbox is prepared, which gives the volumes their first content.
    pub fn note(&self, policy: &Policy) {
        if !policy.volumes().is_empty() && policy.data_dir().is_some_and(|folder| is_empty(folder)) {
            lock(&self.0).insert(policy.name.clone());
        }
    }

    pub fn of(&self, service: &str) -> Option<FirstStart> {
        lock(&self.0).contains(service).then(|| FirstStart { all: self.clone(), service: service.into() })
    }
}

impl FirstStart {
    pub fn finish(&self) {
        lock(&self.all.0).remove(&self.service);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_a_first_one_from_empty_volumes_until_it_is_ready() {
        // Not the default folder for temporary files: a profile may not name a writable path below /tmp.
        let folder = tempfile::tempdir_in("/var/tmp").unwrap();
        let text = format!(
            "version = 1\nname = 'db'\nuser.uid = 9\nseccomp.mode = 'audit'\nstate = 'one-copy'\n\
             root = {{ image = true, volumes = ['/data'] }}\nfilesystem.writable = [{:?}]",
            folder.path()
        );
        let policy = Policy::parse("db.toml", &text, &orama_policy::Sets::none()).unwrap();
        let starts = FirstStarts::default();
        starts.note(&policy);
        std::fs::create_dir(folder.path().join("volumes")).unwrap();
        starts.note(&policy);
        starts.of("db").expect("its second try is a first start too").finish();
        starts.note(&policy);
        assert!(starts.of("db").is_none());
    }
}

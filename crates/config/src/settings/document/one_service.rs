//! The keys of the settings that belong to one service, which a command removes or takes over together. Pure.

use super::{Document, SERVICES, Scope, SettingsError, copy_below, remove_below};
use crate::settings::services::Service;
use crate::settings::{credentials, declarations, deployers, deployments, homes};

/// The tables that have a key for each service. `*` stands for every name.
const TABLES: [&[&str]; 12] = [
    &[homes::TABLE],
    &[deployments::TABLE],
    &[deployers::TABLE],
    &[SERVICES],
    &["quotas"],
    &[credentials::TABLE],
    &[credentials::TABLE, credentials::INHERITED],
    &["backup", "intervals"],
    &["label", "*", SERVICES],
    &["label", "*", "quotas"],
    &["node", "*", SERVICES],
    &["node", "*", "quotas"],
];

impl Document {
    /// Without the service's declaration, versions, deployers, home, placement, revisions, quotas, credentials and backup interval.
    pub fn without_service(&self, name: &str) -> Result<Self, SettingsError> {
        let mut public = self.with_declaration(name, None)?.public;
        for path in TABLES {
            remove_below(&mut public, path, name);
        }
        Self::validate(public, self)
    }

    /// Returns these settings with all that `source` says of one service, in place of what they say.
    pub fn with_service_of(&self, source: &Self, name: &str) -> Result<Self, SettingsError> {
        let mut changed = self.without_service(name)?;
        for path in TABLES.into_iter().chain([&[declarations::TABLE][..]]) {
            copy_below(&source.public, &mut changed.public, path, name);
        }
        // What is left are the secrets of other services, and those stay.
        for (key, secret) in &source.secrets {
            changed.secrets.entry(key.clone()).or_insert_with(|| secret.clone());
        }
        Self::validate(changed.public.clone(), &changed)
    }

    /// Returns whether both say the same of that service.
    pub fn has_service_of(&self, other: &Self, name: &str) -> Result<bool, SettingsError> {
        Ok(self.with_service_of(self, name)?.changes(&self.with_service_of(other, name)?).is_empty())
    }

    /// Returns these settings with the service turned off on every node.
    pub fn with_service_off(&self, name: &str) -> Result<Self, SettingsError> {
        let mut public = self.public.clone();
        for group in ["label", "node"] {
            remove_below(&mut public, &[group, "*", SERVICES, name], "run");
        }
        let unplaced = Self::validate(public, self)?;
        let off = Service { run: Some(false), ..unplaced.service(&Scope::Cluster, name) };
        unplaced.with_service(&Scope::Cluster, name, &off)
    }
}

#[cfg(test)]
mod tests {
    use orama_release::Hash;

    use super::*;
    use crate::settings::declarations::Declaration;
    use crate::settings::deployments::with_version;

    const PLACED: &str = "services.shop.mode = 'audit'\nlabel.eu.services.shop.run = true\n\
                          node.'node-10.0.0.2'.services.blog.run = true";

    fn deployed(settings: &Document, name: &str, mark: &str) -> Document {
        let history = settings.deployments().unwrap().remove(name).unwrap_or_default();
        let settings = settings.with_declaration(name, Some(Declaration::new(mark.into(), Vec::new())));
        let settings = settings.unwrap().with_credential(name, "password", Some(mark)).unwrap();
        settings.with_versions(name, &with_version(&history, Hash::of(mark.as_bytes()), 0, "")).unwrap()
    }

    #[test]
    fn two_deployments_from_the_same_settings_merge_in_either_order() {
        let placed = Document::parse(PLACED, &Document::default()).unwrap();
        for before in [placed.clone(), deployed(&deployed(&placed, "shop", "old"), "blog", "old")] {
            let [shop, blog] = ["shop", "blog"].map(|name| deployed(&before, name, "new"));
            let both = deployed(&shop, "blog", "new");
            assert_eq!(blog.with_service_of(&shop, "shop").unwrap().changes(&both), []);
            assert_eq!(shop.with_service_of(&blog, "blog").unwrap().changes(&both), []);
            assert_eq!(both.with_service_of(&before, "shop").unwrap().changes(&blog), []);
            assert!(blog.has_service_of(&before, "shop").unwrap());
            assert!(!blog.has_service_of(&before, "blog").unwrap());
        }
    }

    #[test]
    fn a_changed_password_counts_as_a_change_of_its_service() {
        let before = deployed(&Document::default(), "shop", "old");
        let after = before.with_credential("shop", "password", Some("new")).unwrap();
        assert!(!after.has_service_of(&before, "shop").unwrap());
    }

    #[test]
    fn a_service_that_is_turned_off_keeps_its_other_keys() {
        let off = Document::parse(PLACED, &Document::default()).unwrap().with_service_off("shop").unwrap();
        let expected =
            "services.shop = { mode = 'audit', run = false }\nnode.'node-10.0.0.2'.services.blog.run = true";
        assert_eq!(off.changes(&Document::parse(expected, &Document::default()).unwrap()), []);
    }
}

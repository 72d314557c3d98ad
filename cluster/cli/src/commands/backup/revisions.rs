//! Finds the revised profiles and modes of a lost cluster that a new one can take over. Release signers approve a
//! revision for one cluster only, so one that they had approved is approved again if this wallet's signature is enough.

use std::collections::BTreeMap;

use orama_backup::Backup;
use orama_config::settings::declarations::Declaration;
use orama_config::settings::deployments::Version;
use orama_config::settings::extension::Parts;
use orama_config::settings::merged::Merged;
use orama_config::settings::services::{Resolved, Service};
use orama_config::settings::{Document, Scope, Settings};
use orama_policy::Policy;
use orama_protocol::backup::Dump;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::statement::{Body as _, ClusterStatements, OwnerStatement, record_name};
use orama_wallet::Address;
use orama_wallet::owner::{Owner, SEPARATOR};

use crate::clients::gateway::Gateway;
use crate::commands::config::services::{holders, release_profile};
use crate::failure::Failure;
use crate::output::Output;
use crate::shared::wallet::Wallet;
use crate::text::{printable, printable_lines};

/// The settings of the lost cluster, and its id.
pub struct Former {
    pub cluster: String,
    settings: Settings,
    pub declarations: BTreeMap<String, Declaration>,
    /// The current version of each deployed service.
    pub versions: BTreeMap<String, Version>,
}

pub struct Revision {
    table: Service,
    resolved: Resolved,
}

impl Former {
    /// Returns `None` unless the backup has settings that an owner has signed, since a node can forge a backup.
    pub fn of(dump: &Dump, backup: &Backup, wallet: Address) -> Option<Self> {
        let owner = Owner::of(wallet, backup.manifest.successions.as_deref()).ok()?;
        let is_signed = |statement: &OwnerStatement| {
            let parts = Parts::of(statement);
            owner.verify_ever(&parts.base.text(), &statement.signatures.join(SEPARATOR)).is_ok()
                && parts.verify(statement.sequence).is_ok()
        };
        let mut statements = orama_config::statement::in_dump(dump);
        statements.retain(|it| it.kind == Document::KIND || record_name(&it.kind).is_some());
        statements.sort_by_key(|it| it.kind != Document::KIND);
        let cluster = statements.first().filter(|it| is_signed(it))?.cluster.clone();
        // An application whose record is forged, or is another cluster's, is left out.
        statements.retain(|it| it.cluster == cluster && is_signed(it));
        let document = Merged::of(&statements).ok()?.document;
        let declarations = document.declarations().unwrap_or_default();
        let deployed = document.deployments().unwrap_or_default().into_iter();
        let versions = deployed.filter_map(|(name, mut all)| Some((name, all.pop()?))).collect();
        Some(Self { settings: document.lenient().0, declarations, versions, cluster })
    }

    /// Returns what applied to each service on its node in `homes`, or else to the whole cluster. It names the rest. A
    /// service that the new cluster has revised keeps that revision.
    pub fn revisions(
        &self,
        homes: &BTreeMap<String, String>,
        (current, state): (&Document, &ClusterStatements),
        (gateway, wallet): (&Gateway, Address),
        output: &Output,
    ) -> BTreeMap<String, Revision> {
        let is_revised = |table: &Service| table.mode.is_some() || table.profile.is_some();
        let parts = || self.settings.label.iter().chain(&self.settings.node);
        let mut wanted = BTreeMap::new();
        for name in self.settings.services.0.keys().chain(parts().flat_map(|(_, it)| it.services.0.keys())) {
            let table = self.settings.service_on(homes.get(name).map_or("", String::as_str), name);
            wanted.insert(name, Service { run: None, ..table });
        }
        for (part, tables) in parts() {
            let own =
                tables.services.0.iter().filter(|(name, it)| is_revised(it) && !homes.contains_key(*name));
            own.for_each(|(name, it)| not_restored(name, it, &format!("it was only for {part}"), output));
        }
        wanted
            .retain(|name, table| is_revised(table) && !is_revised(&current.service(&Scope::Cluster, name)));
        let revision = |(name, table): (&String, Service)| {
            let node = holders(state, name)
                .first()
                .map(|(id, _)| *id)
                .ok_or("this cluster lacks the service".to_owned());
            let release =
                node.and_then(|id| release_profile(gateway, id, name).map_err(|it| it.what().to_owned()));
            let judged = release.and_then(|release| self.judge(&table, &release, &state.cluster, wallet));
            let resolved = judged.inspect_err(|why| not_restored(name, &table, why, output)).ok()?;
            Some((name.clone(), Revision { table, resolved }))
        };
        wanted.into_iter().filter_map(revision).collect()
    }

    fn judge(
        &self,
        table: &Service,
        release: &ReleaseProfile,
        cluster: &str,
        wallet: Address,
    ) -> Result<Resolved, String> {
        let before = table.resolve(release, &self.cluster)?;
        if before.superseded {
            return Err("it revises the profile of another release".into());
        }
        before.check_signatures(release, &table.signatures)?;
        if before.needs_signers {
            check_sole_signer(release, wallet)?;
        }
        table.resolve(release, cluster)
    }
}

/// Fails unless this wallet's signature is enough for an approval.
pub fn check_sole_signer(release: &ReleaseProfile, wallet: Address) -> Result<(), String> {
    let is_signer =
        release.signers.iter().any(|signer| signer.parse::<Address>().is_ok_and(|it| it == wallet));
    match is_signer && release.threshold <= 1 {
        true => Ok(()),
        false => Err("the release signers must approve it for this cluster".into()),
    }
}

fn not_restored(name: &str, table: &Service, why: &str, output: &Output) {
    let next = match table.profile {
        Some(_) => "save the text below, and apply it with `orama service apply FILE`",
        None => "set its mode again with `orama service mode SERVICE enforce`",
    };
    output.warning(&printable(&format!("a revision of {name} is not restored: {why}; {next}"), 1000));
    table.profile.iter().for_each(|text| output.progress(&printable_lines(text)));
}

impl Revision {
    pub fn policy(&self) -> &Policy {
        &self.resolved.policy
    }

    pub fn consequence(&self, name: &str) -> String {
        let approval =
            if self.resolved.needs_signers { ", which you approve again as a release signer" } else { "" };
        format!("{name} gets back its revised profile or mode{approval}")
    }

    /// Returns its table for the new cluster's settings.
    pub fn table(&self, run: Option<bool>, wallet: &Wallet) -> Result<Service, Failure> {
        let signed = self.resolved.needs_signers.then(|| wallet.sign(&self.resolved.approval.to_string()));
        let signatures = Vec::from_iter(signed.transpose()?.map(|signature| signature.to_string()));
        Ok(Service { run, signatures, ..self.table.clone() })
    }
}

#[cfg(test)]
mod tests {
    use orama_wallet::SecretKey;

    use super::*;

    #[test]
    fn only_what_the_signers_had_approved_is_approved_again_and_only_by_the_sole_signer() {
        let text = "version = 1\nname = 'a'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'enforce'\n";
        let [signer, other] = [1, 2].map(|byte| SecretKey::from_bytes(&[byte; 32]).unwrap());
        let [address, stranger] = [&signer, &other].map(|key| key.public_key().address());
        let (service, signers) = ("a".into(), vec![address.to_string()]);
        let release =
            ReleaseProfile { service, text: text.into(), signers, threshold: 1, ..Default::default() };
        let former = Former {
            cluster: "lost".into(),
            settings: Settings::default(),
            declarations: BTreeMap::new(),
            versions: BTreeMap::new(),
        };
        let judge =
            |table: &Service, wallet| former.judge(table, &release, "new", wallet).map(|it| it.needs_signers);

        let profile = Some(format!("{text}arguments = ['--open']\n"));
        let mut table = Service { base: Some(release.sha256()), profile, ..Service::default() };
        assert!(judge(&table, address).unwrap_err().contains("0 of the 1 signatures"));
        let approval = table.resolve(&release, "lost").unwrap().approval;
        table.signatures.push(signer.sign(&approval.to_string()).to_string());
        assert_eq!(judge(&table, address), Ok(true));
        assert!(judge(&table, stranger).unwrap_err().contains("must approve it for this cluster"));
        table.base = Some("0".repeat(64));
        assert!(judge(&table, address).unwrap_err().contains("another release"));
    }
}

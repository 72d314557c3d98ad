//! `[services]`: where a service runs, its mode, and a revised profile. The owner may tighten what the release signers
//! signed; anything looser needs them again. Nodes and the CLI both judge by [`Service::resolve`]. Pure.

use std::collections::{BTreeMap, BTreeSet};

use orama_policy::{BackupFormat, Change, Direction, Mode, Policy, Revision, Sets};
use orama_protocol::profiles::ReleaseProfile;
use orama_release::{Hash, Trust};
use orama_wallet::Address;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const SERVICES_MAX: usize = orama_protocol::statement::NODE_SERVICES_MAX;
/// In one table, and the most that are verified for one service: each costs a key recovery.
const SIGNATURES_MAX: usize = 64;
const REVISION_DIGITS: usize = 12;
/// It starts before the volume with the settings is open.
const GUARDIAN: &str = "vault-guardian";
/// Settings arrive through these, so a revision that broke one after its trial could not be taken back.
const CONTROL_PLANE: [&str; 2] = ["gateway", "registry"];

/// By the name of the service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "BTreeMap<String, Service>")]
pub struct Services(pub BTreeMap<String, Service>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Service {
    /// Whether these nodes run it. Default: true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<bool>,
    /// Overrides the mode of its profile.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(serialize_with = "write_mode", deserialize_with = "read_mode")]
    pub mode: Option<Mode>,
    /// SHA-256 of the release's profile that `profile` revises.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    /// The text of a revised profile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// Of release signers, over [`Resolved::approval`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub signatures: Vec<String>,
}

/// What the settings make of a release's profile.
#[derive(Clone, Debug)]
pub struct Resolved {
    pub policy: Policy,
    /// `None`: the release's profile.
    pub revision: Option<String>,
    /// The settings revise another profile than this release's, which therefore applies.
    pub superseded: bool,
    /// From the release's profile to `policy`.
    pub changes: Vec<Change>,
    pub needs_signers: bool,
    /// What the release signers sign, as they do the hash of a manifest.
    pub approval: Hash,
    /// Signers who accepted a profile in audit mode have also accepted it enforced.
    audit_approval: Hash,
    /// The profile declares a service that the release lacks.
    is_declared: bool,
}

impl Services {
    pub(super) fn over(self, mut lower: Self) -> Self {
        for (name, upper) in self.0 {
            let below = lower.0.remove(&name).unwrap_or_default();
            lower.0.insert(name, upper.over(below));
        }
        lower
    }
}

impl TryFrom<BTreeMap<String, Service>> for Services {
    type Error = String;

    fn try_from(services: BTreeMap<String, Service>) -> Result<Self, String> {
        if services.len() > SERVICES_MAX {
            return Err(format!("more than {SERVICES_MAX} services"));
        }
        for (name, service) in &services {
            check_entry(name, &service.signatures)?;
            service.check(name)?;
        }
        Ok(Self(services))
    }
}

pub(crate) fn check_entry(name: &str, signatures: &[String]) -> Result<(), String> {
    let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if !(1..=32).contains(&name.len()) || !name.bytes().all(allowed) {
        return Err(format!("{name:.40?} is not a service name; see `orama node status`"));
    }
    if signatures.len() > SIGNATURES_MAX {
        return Err(format!("{name} has more than {SIGNATURES_MAX} signatures; remove the old ones"));
    }
    Ok(())
}

impl Service {
    /// Key by key. Signatures add up, since each names what it approves.
    pub(super) fn over(mut self, lower: Self) -> Self {
        self.signatures.extend(lower.signatures);
        Self {
            run: self.run.or(lower.run),
            mode: self.mode.or(lower.mode),
            base: self.base.or(lower.base),
            profile: self.profile.or(lower.profile),
            signatures: self.signatures,
        }
    }

    /// What can be told without the release.
    fn check(&self, name: &str) -> Result<(), String> {
        let is_essential = name == GUARDIAN || CONTROL_PLANE.contains(&name);
        if is_essential && self.run == Some(false) {
            return Err(format!("cannot turn off {name}: the cluster needs it on every node"));
        }
        if is_essential && self.profile.is_some() {
            return Err(format!("cannot revise {name}: a mistake could lock you out; publish a release"));
        }
        if name == GUARDIAN && self.mode.is_some() {
            return Err(format!("cannot set the mode of {name}: it starts before unlock; publish a release"));
        }
        match (&self.profile, &self.base) {
            (None, None) => Ok(()),
            (Some(_), Some(base)) if base.parse::<Hash>().is_ok() => Ok(()),
            _ => Err(format!(
                "a revision of {name} needs `profile`, and as `base` the SHA-256 of the release's profile; \
                 use `orama service apply FILE`"
            )),
        }
    }

    /// Refuses to turn off a service whose peers count on this node's vote or copies.
    pub fn check_placement(&self, policy: &Policy) -> Result<(), String> {
        let keeps_pins = policy.backup.as_ref().is_some_and(|it| it.format == BackupFormat::IpfsCluster);
        if self.run == Some(false) && (policy.is_replicated() || keeps_pins) {
            return Err(format!("cannot turn off {}: other nodes rely on this node's replica", policy.name));
        }
        Ok(())
    }

    /// The profile that these settings ask for. It may be used only after [`Resolved::check_signatures`].
    pub fn resolve(&self, release: &ReleaseProfile, cluster: &str) -> Result<Resolved, String> {
        let (name, base) = (&release.service, release.sha256());
        self.check(name)?;
        let mut sets = Sets::none();
        for (set, text) in &release.sets {
            sets.insert(set, &format!("sets/{set}.toml"), text);
        }
        let parse = |file: String, text: &str| Policy::parse(&file, text, &sets).map_err(|it| it.to_string());
        let shipped = parse(format!("{name}.toml"), &release.text)?;
        let text = self.profile.as_ref().filter(|_| self.base.as_ref() == Some(&base));
        let digest = text.map_or_else(|| base.clone(), |text| Hash::of(text.as_bytes()).to_string());
        let revision = text.map(|_| digest[..REVISION_DIGITS].to_owned());
        let policy = match text.zip(revision.as_ref()) {
            Some((text, revision)) => parse(format!("{name}@{revision}.toml"), text)?,
            None => shipped.clone(),
        };
        let policy = policy.with_mode(self.mode.unwrap_or(policy.seccomp.mode));
        // Most services have no revision, and comparing system calls is slow.
        let Revision { changes, fixed_key, needs_signers } = if policy == shipped {
            Revision { changes: Vec::new(), fixed_key: None, needs_signers: false }
        } else {
            Revision::between(&shipped, &policy)
        };
        if let Some(key) = fixed_key {
            let next = if shipped.is_deployed() { "remove the service first" } else { "publish a release" };
            return Err(format!("cannot change {key} of {name} on a running node; {next}"));
        }
        // With the sets of both profiles, since the signers judge by a difference that depends on them.
        let rules = shipped.seccomp.allow.iter().chain(&policy.seccomp.allow);
        let used: BTreeSet<&String> = rules.filter_map(|rule| rule.origin.set.as_ref()).collect();
        let mut signed =
            format!("OramaOS profile 1\ncluster {cluster}\nservice {name}\nbase {base}\nprofile {digest}\n");
        for (set, text) in release.sets.iter().filter(|(set, _)| used.contains(set)) {
            signed += &format!("set {set} {}\n", Hash::of(text.as_bytes()));
        }
        let approval = |mode: Mode| Hash::of(format!("{signed}mode {}", mode_name(mode)).as_bytes());
        Ok(Resolved {
            superseded: self.profile.is_some() && revision.is_none(),
            needs_signers,
            approval: approval(policy.seccomp.mode),
            audit_approval: approval(Mode::Audit),
            is_declared: false,
            policy,
            revision,
            changes,
        })
    }
}

impl Resolved {
    pub(super) fn declared(self, approval: Hash) -> Self {
        Self { needs_signers: true, approval, audit_approval: approval, is_declared: true, ..self }
    }

    pub fn check_signatures(&self, release: &ReleaseProfile, signatures: &[String]) -> Result<(), String> {
        if !self.needs_signers {
            return Ok(());
        }
        let gain = self.changes.iter().find(|change| change.direction == Direction::Gained);
        let why = match gain {
            Some(gain) => format!("allows more than the release ({}: {:.120})", gain.subject, gain.text),
            None if self.is_declared => "is not part of the release".into(),
            None => {
                "has other arguments, environment, files, steps, tasks or scaling than the release".into()
            }
        };
        let failed = |what: String| format!("the profile of {} {why}, and {what}", release.service);
        let signers: Vec<Address> = release.signers.iter().filter_map(|signer| signer.parse().ok()).collect();
        let trust = Trust { threshold: release.threshold, signers };
        trust.check_rules().map_err(|error| failed(format!("nobody can approve it: {error}")))?;
        // One by one, since the lists of several layers may be longer than that of a release.
        let (needed, any) = (usize::from(trust.threshold), Trust { threshold: 1, ..trust });
        let mut found = BTreeSet::new();
        for approval in BTreeSet::from([self.approval, self.audit_approval]) {
            for signature in signatures.iter().take(SIGNATURES_MAX) {
                let signer = any.check(&approval, std::slice::from_ref(signature)).unwrap_or_default();
                found.extend(signer.iter().map(Address::to_string));
            }
        }
        match found.len() {
            found if found >= needed => Ok(()),
            found => Err(failed(format!("has {found} of the {needed} signatures that a release needs"))),
        }
    }
}

/// A profile with only such characters as a wallet shows, and with the same lines and meaning.
pub fn portable(text: &str) -> Result<String, String> {
    let text = text.replace("\r\n", "\n");
    let shown = |c: char| match c {
        '\t' => ' ',
        '×' => 'x',
        c if c.is_ascii_graphic() || c.is_alphanumeric() || matches!(c, ' ' | '\n') => c,
        _ => '?',
    };
    let plain: String = text.chars().map(shown).collect();
    let meaning = |text: &str| text.parse::<toml::Table>().map_err(|error| error.message().to_owned());
    if meaning(&text)? != meaning(&plain)? {
        return Err("a string has a tab or a symbol that a wallet may not show; write it as \\uXXXX".into());
    }
    Ok(plain)
}

/// As in profiles, settings and status.
pub fn mode_name(mode: Mode) -> &'static str {
    match mode {
        Mode::Audit => "audit",
        Mode::Enforce => "enforce",
    }
}

fn write_mode<S: Serializer>(mode: &Option<Mode>, output: S) -> Result<S::Ok, S::Error> {
    mode.map(mode_name).serialize(output)
}

fn read_mode<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Mode>, D::Error> {
    let word = String::deserialize(input)?;
    let mode = [Mode::Audit, Mode::Enforce].into_iter().find(|it| word.eq_ignore_ascii_case(mode_name(*it)));
    mode.map(Some).ok_or_else(|| D::Error::custom("expected \"audit\" or \"enforce\""))
}

#[cfg(test)]
#[path = "services_tests.rs"]
mod tests;

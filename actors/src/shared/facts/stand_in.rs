//! Setters that bypass the publishers, so that a test can stand in for the actor that writes a fact. Only
//! the feature `stand-in` compiles them, and no release has it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use orama_config::settings::Settings;
use orama_mesh::PublicKey;
use orama_protocol::alarms::NamedAlarm;
use orama_protocol::statement::SettingsInUse;

use super::publisher::Publisher;
use super::{
    ApiToken, ClockFault, Departure, Facts, Identity, Member, Scope, Secrets, Statements, VolumeGate,
};
use crate::shared::lifecycle::machine::Phase;
use crate::shared::supervise::lock;

pub(super) type Loader = Box<dyn Fn(&Facts) + Send>;

impl Facts {
    pub fn set_network_up(&self) {
        self.node.report_network_up();
    }

    pub fn set_clock_fault(&self, fault: Option<ClockFault>) {
        self.node.report_clock_fault(fault);
    }

    pub fn set_identity(&self, identity: Identity) {
        self.node.edit_identity(|layers| layers.set_base(Some(identity)));
    }

    pub fn set_api_token(&self, token: ApiToken) {
        self.node.edit_api_token(|layers| layers.set_base(Some(token)));
    }

    pub fn set_successions(&self, successions: Option<String>) {
        self.node.succession_layers().set_base(successions);
    }

    pub fn set_members(&self, members: Vec<Member>, departed: BTreeMap<String, Departure>) {
        self.membership.publish_members(Publisher::unchecked(), members, departed);
    }

    pub fn set_running(&self) {
        self.set_volume_ready(true);
        self.node.publish_phase(Publisher::unchecked(), Phase::Running, "");
    }

    pub fn set_listed(&self) {
        self.membership.publish_listed(Publisher::unchecked());
    }

    /// Has [`Self::set_volume_ready`] call `load`, in place of the message `Load`.
    pub(crate) fn on_volume_ready(&self, load: impl Fn(&Self) + Send + 'static) {
        lock(&self.loaders).push(Box::new(load));
    }

    pub fn set_volume_ready(&self, ready: bool) {
        if ready {
            self.statements.read_volume();
            lock(&self.loaders).iter().for_each(|load| load(self));
        }
        VolumeGate::from(self).publish_ready(Publisher::unchecked(), ready);
    }

    pub fn set_enrolled_now(&self) {
        self.node.publish_enrolled_now(Publisher::unchecked());
    }

    pub fn set_operators(&self, addresses: Vec<Ipv4Addr>) {
        self.membership.publish_operators(Publisher::unchecked(), addresses);
    }

    pub fn set_voters(&self, name: &str, voters: Vec<String>) {
        self.states.publish_voters(Publisher::unchecked(), name, voters);
    }

    pub fn set_settings(&self, settings: Settings) {
        self.decisions.publish_settings(Publisher::unchecked(), settings);
    }

    pub fn set_settings_in_use(&self, in_use: SettingsInUse) {
        self.decisions.publish_settings_in_use(Publisher::unchecked(), in_use);
    }

    pub fn set_finalized(&self, finalized: bool) {
        self.decisions.publish_finalized(Publisher::unchecked(), finalized);
    }

    pub fn set_wireguard_key(&self, key: PublicKey) {
        self.membership.publish_public_key(Publisher::unchecked(), key);
    }

    pub fn set_first(&self) {
        if let Some(identity) = self.node.identity_as_first() {
            self.set_identity(identity);
        }
    }
}

/// These take any text as an alarm's name, where the agent takes one from the table of alarms.
impl Facts {
    pub fn raise_alarm(&self, text: &str) {
        self.alarms.raise_until_reboot(text);
    }

    pub fn set_alarm(&self, name: &str, text: &str) {
        self.alarms.put_alarm(NamedAlarm::new(name, text), None);
    }

    pub fn set_alarm_for(&self, name: &str, text: &str, lasts: Duration) {
        self.alarms.put_alarm(NamedAlarm::new(name, text), orama_runtime::now().checked_add(lasts));
    }

    pub fn report_alarm(&self, name: &str, problem: Option<String>) {
        problem.map_or_else(|| self.clear_alarm(name), |text| self.set_alarm(name, &text));
    }

    pub fn clear_alarm(&self, name: &str) {
        self.alarms.remove_alarm(name);
    }
}

impl Secrets {
    pub fn set_first_token(&self, digest: Option<[u8; 32]>) {
        self.first_token_layers().set_base(digest.map(|digest| ApiToken { digest, scope: Scope::ReadOnly }));
    }
}

impl Statements {
    /// Reads the statements from the volume, as their actor does on `Load`.
    pub fn read_volume(&self) {
        self.load(Publisher::unchecked());
    }
}

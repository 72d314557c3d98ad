//! The links to all actors, and the facts that they share. The agent's wiring creates one registry. Each
//! actor gets only the links that it needs, by a conversion below or as arguments of its module's start
//! function. This module starts nothing.

pub mod power_button;

use crate::boot::{self, BootActor};
use crate::custody::{self, CustodyActor};
use crate::enroll::{self, EnrollActor};
use crate::health::HealthActor;
use crate::membership::MembershipActor;
use crate::secrets::SecretsActor;
use crate::services::{self, ServicesActor};
use crate::settings::SettingsActor;
use crate::shared::facts::Facts;
use crate::shared::finalize::Finalizer;
use crate::shared::supervise::{Link, RestartBook};
use crate::statements::StatementsActor;
use crate::trials::{MeshPeers, TrialsActor};
use crate::unlock::{self, UnlockActor};
use crate::update::{self, UpdateActor};
use crate::wg::WgActor;
use crate::{held, service};

/// A link to each actor. The actors of the individual services are reached through `services`.
#[derive(Clone, Default)]
pub struct ActorRegistry {
    pub boot: Link<BootActor>,
    pub enroll: Link<EnrollActor>,
    pub wg: Link<WgActor>,
    pub unlock: Link<UnlockActor>,
    pub custody: Link<CustodyActor>,
    pub statements: Link<StatementsActor>,
    pub secrets: Link<SecretsActor>,
    pub settings: Link<SettingsActor>,
    pub trials: Link<TrialsActor<MeshPeers>>,
    pub services: Link<ServicesActor>,
    pub membership: Link<MembershipActor>,
    pub update: Link<UpdateActor>,
    pub health: Link<HealthActor>,
    pub finalizer: Finalizer,
    pub facts: Facts,
    pub restarts: RestartBook,
}

impl From<ActorRegistry> for Facts {
    fn from(all: ActorRegistry) -> Self {
        all.facts
    }
}

impl From<ActorRegistry> for boot::Links {
    fn from(all: ActorRegistry) -> Self {
        let ActorRegistry { enroll, wg, unlock, custody, services, facts, restarts, .. } = all;
        Self { enroll, wg, unlock, custody, services, facts, restarts }
    }
}

impl From<ActorRegistry> for enroll::Links {
    fn from(all: ActorRegistry) -> Self {
        Self { boot: (&all.boot).into(), own: all.enroll, wg: all.wg, unlock: all.unlock, facts: all.facts }
    }
}

impl From<ActorRegistry> for unlock::Links {
    fn from(all: ActorRegistry) -> Self {
        Self { boot: (&all.boot).into(), wg: all.wg, facts: all.facts }
    }
}

impl From<ActorRegistry> for custody::Links {
    fn from(all: ActorRegistry) -> Self {
        Self { wg: all.wg, facts: all.facts }
    }
}

impl From<ActorRegistry> for custody::Feed {
    fn from(all: ActorRegistry) -> Self {
        Self { facts: all.facts, custody: all.custody }
    }
}

impl From<ActorRegistry> for update::Links {
    fn from(all: ActorRegistry) -> Self {
        Self { boot: (&all.boot).into(), wg: all.wg, facts: all.facts }
    }
}

impl From<ActorRegistry> for held::Links {
    fn from(all: ActorRegistry) -> Self {
        Self { wg: all.wg, facts: all.facts }
    }
}

impl From<ActorRegistry> for services::Links {
    fn from(all: ActorRegistry) -> Self {
        Self { boot: (&all.boot).into(), facts: all.facts }
    }
}

impl From<ActorRegistry> for service::Links {
    fn from(all: ActorRegistry) -> Self {
        Self { services: (&all.services).into(), facts: all.facts }
    }
}

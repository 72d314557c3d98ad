//! The links to all actors, and the facts that they share. The agent's wiring creates one registry, and the
//! API uses all of it. Each actor gets only the links that it needs, so the conversions below show which
//! actor sends messages to which. This module starts nothing.

use crate::boot::{self, BootActor};
use crate::custody::{self, CustodyActor};
use crate::enroll::{self, EnrollActor};
use crate::facts::Facts;
use crate::finalize::Finalizer;
use crate::health::HealthActor;
use crate::services::{self, ServicesActor};
use crate::supervise::{Link, RestartBook};
use crate::unlock::{self, UnlockActor};
use crate::update::{self, UpdateActor};
use crate::wg::WgActor;
use crate::{held, service};

#[derive(Clone, Default)]
pub struct Registry {
    pub boot: Link<BootActor>,
    pub enroll: Link<EnrollActor>,
    pub wg: Link<WgActor>,
    pub unlock: Link<UnlockActor>,
    pub custody: Link<CustodyActor>,
    pub services: Link<ServicesActor>,
    pub update: Link<UpdateActor>,
    pub health: Link<HealthActor>,
    pub finalizer: Finalizer,
    pub facts: Facts,
    pub restarts: RestartBook,
}

impl From<Registry> for Facts {
    fn from(all: Registry) -> Self {
        all.facts
    }
}

impl From<Registry> for boot::Links {
    fn from(all: Registry) -> Self {
        let Registry { enroll, wg, unlock, custody, services, facts, restarts, .. } = all;
        Self { enroll, wg, unlock, custody, services, facts, restarts }
    }
}

impl From<Registry> for enroll::Links {
    fn from(all: Registry) -> Self {
        Self { boot: (&all.boot).into(), own: all.enroll, wg: all.wg, unlock: all.unlock, facts: all.facts }
    }
}

impl From<Registry> for unlock::Links {
    fn from(all: Registry) -> Self {
        Self { boot: (&all.boot).into(), wg: all.wg, facts: all.facts }
    }
}

impl From<Registry> for custody::Links {
    fn from(all: Registry) -> Self {
        Self { wg: all.wg, facts: all.facts }
    }
}

impl From<Registry> for custody::Feed {
    fn from(all: Registry) -> Self {
        Self { facts: all.facts, custody: all.custody }
    }
}

impl From<Registry> for update::Links {
    fn from(all: Registry) -> Self {
        Self { boot: (&all.boot).into(), wg: all.wg, facts: all.facts }
    }
}

impl From<Registry> for held::Links {
    fn from(all: Registry) -> Self {
        Self { wg: all.wg, facts: all.facts }
    }
}

impl From<Registry> for services::Links {
    fn from(all: Registry) -> Self {
        Self { boot: (&all.boot).into(), facts: all.facts }
    }
}

impl From<Registry> for service::Links {
    fn from(all: Registry) -> Self {
        Self { services: (&all.services).into(), facts: all.facts }
    }
}

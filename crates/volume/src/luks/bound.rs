//! The early state's way into the header and out of it, through the TPM where there is one.

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_failure::chain;

use super::LuksVolume;
use crate::binding::{Binding, Unbound, decrypt, encrypt};
use crate::header::NODE_SLOT;
use crate::seal::{TOKEN_LIMIT_BYTES, TOKEN_TYPE};
use crate::tpm::Key;
use crate::{Damage, DataVolume, EarlyState, Probe, ProbeError, SealedRecord, UnsealError, WriteStateError};

pub(super) const SEALED: &str = "the early state is sealed to it";

impl LuksVolume {
    /// `device` need not exist. Without `seal`, only an early state that is sealed already stays so.
    pub fn with_tpm(mut self, device: impl Into<PathBuf>, seal: bool) -> Self {
        self.binding = Mutex::new(Binding::new(device.into(), seal));
        self
    }

    /// What the TPM does for this volume, for a person.
    pub fn tpm_use(&self) -> String {
        self.tpm_use.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Away from the node: what the owner's wallet must open for [`Self::unseal`].
    pub fn state_key_for_owner(&self) -> Result<String, UnsealError> {
        let token = self
            .export_token(NODE_SLOT, TOKEN_LIMIT_BYTES)
            .and_then(|done| done.success(&self.programs.cryptsetup));
        let token = token.map_err(|source| ProbeError::Export { device: self.device_name(), source })?;
        let (_, locks) = SealedRecord::stored(&token).map_err(|source| self.damaged(source))?;
        locks.map(|locks| locks.owner).ok_or(UnsealError::NotSealed { device: self.device_name() })
    }

    /// Rewrites the early state in the clear, and gives its node's id. The node seals it to the next TPM that it finds.
    pub fn unseal(&self, state_key: Key) -> Result<String, UnsealError> {
        self.binding().key = Some(state_key);
        let Probe::Enrolled { state, sealed } = self.probe()? else {
            return Err(UnsealError::NotSealed { device: self.device_name() });
        };
        self.import_token(NODE_SLOT, state.volume_uuid, &sealed.token_json(TOKEN_TYPE))?;
        Ok(state.node_id)
    }

    pub(super) fn binding(&self) -> MutexGuard<'_, Binding> {
        self.binding.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn read_record(&self, token: &[u8]) -> Result<(EarlyState, SealedRecord), ProbeError> {
        let damaged = |source| self.damaged(source);
        let (mut record, locks) = SealedRecord::stored(token).map_err(damaged)?;
        if let Some(locks) = &locks {
            let sealed = STANDARD.decode(&locks.tpm).map_err(Damage::PayloadEncoding).map_err(damaged)?;
            let plain = decrypt(self.binding().unseal(&sealed).map_err(ProbeError::Sealed)?, &record.payload);
            let former = |damage| match self.binding().unseal_former(&sealed) {
                Some(key) => decrypt(&key, &record.payload),
                None => Err(damage),
            };
            record.payload = plain.or_else(former).map_err(damaged)?;
        }
        let state = EarlyState::decode(&record.payload).map_err(Damage::State).map_err(damaged)?;
        self.note(locks.is_none().then(|| self.binding().seal(&state).err().unwrap_or(Unbound::Locked)));
        Ok((state, record))
    }

    /// A TPM that is of no use keeps no node from enrolling: status says so, and each write tries again.
    pub(super) fn write_record(
        &self,
        state: &EarlyState,
        mut record: SealedRecord,
    ) -> Result<(), WriteStateError> {
        let (locks, unbound) = match self.binding().seal(state) {
            Ok((key, locks)) => {
                record.payload = encrypt(key, &record.payload).map_err(WriteStateError::Random)?;
                (Some(locks), None)
            }
            Err(why) => (None, Some(why)),
        };
        self.import_token(NODE_SLOT, state.volume_uuid, &record.token_json_as(TOKEN_TYPE, locks))?;
        self.note(unbound);
        Ok(())
    }

    fn note(&self, unbound: Option<Unbound>) {
        if let Some(Unbound::Tpm(error)) = &unbound {
            tracing::warn!("cannot seal the early state: {}", chain(error));
        }
        *self.tpm_use.lock().unwrap_or_else(PoisonError::into_inner) =
            unbound.map_or(SEALED.into(), |why| chain(&why));
    }
}

//! A key that one TPM 2.0 gives back, and only under the Secure Boot policy (PCR 7) that it was sealed under. Seven commands, laid
//! out as in the TPM 2.0 Library, part 3. Nothing is stored in the TPM, and no failure counts towards its lockout.

use std::io::{self, Read, Write};

use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

pub(crate) type Key = Zeroizing<[u8; 32]>;

type Command = (&'static str, u32);
const CREATE_PRIMARY: Command = ("CreatePrimary", 0x131);
const CREATE: Command = ("Create", 0x153);
const LOAD: Command = ("Load", 0x157);
const UNSEAL: Command = ("Unseal", 0x15e);
const START_SESSION: Command = ("StartAuthSession", 0x176);
const PCR_READ: Command = ("PCR_Read", 0x17e);
const POLICY_PCR: Command = ("PolicyPCR", 0x17f);

type Handle = [u8; 4];
const OWNER: Handle = [0x40, 0, 0, 0x01];
const NOBODY: Handle = [0x40, 0, 0, 0x07];
const EMPTY_PASSWORD: Handle = [0x40, 0, 0, 0x09];

const SHA256: &[u8] = &[0, 0x0b];
const NO_ALGORITHM: &[u8] = &[0, 0x10];
const EMPTY: &[u8] = &[0, 0];
const NO_PCRS: &[u8] = &[0; 4];
/// One bank, SHA-256, three bytes of bits.
const PCR_7: &[u8] = &[0, 0, 0, 1, 0, 0x0b, 3, 1 << 7, 0, 0];

/// The usual storage root key; the TPM derives the same one until it is cleared.
const PARENT: [&[u8]; 10] = [
    &[0, 0x23], // ECC
    SHA256,
    &[0, 0x03, 0x04, 0x72], // restricted, decrypt, noDA, userWithAuth, sensitiveDataOrigin, fixedParent, fixedTPM
    EMPTY,
    &[0, 0x06, 0, 128, 0, 0x43], // AES-128-CFB
    NO_ALGORITHM,
    &[0, 0x03], // P-256
    NO_ALGORITHM,
    EMPTY,
    EMPTY,
];
const KEYED_HASH: &[u8] = &[0, 0x08];
/// noDA, adminWithPolicy, fixedParent, fixedTPM. Without userWithAuth, no password opens it.
const BY_POLICY_ONLY: &[u8] = &[0, 0, 0x04, 0x92];
const POLICY_SESSION: &[u8] = &[1];

/// Response codes: TPM_RC_POLICY_FAIL of the first session, TPM_RC_INTEGRITY of the first parameter.
const POLICY_FAILED: u32 = 0x99d;
const NOT_ITS_OWN: u32 = 0x1df;

/// Linux's limit for a command or a response.
const MESSAGE_LIMIT_BYTES: usize = 4096;
const HEADER_BYTES: usize = 10;

#[derive(Debug, thiserror::Error)]
pub enum TpmError {
    #[error("this machine has no TPM 2.0")]
    Missing,
    #[error("cannot talk to the TPM")]
    Device(#[from] io::Error),
    #[error("the firmware measured nothing into the SHA-256 bank of PCR 7")]
    NotMeasured,
    #[error("the Secure Boot settings or keys have changed")]
    Policy,
    #[error("this TPM is another one, or was cleared")]
    Other,
    #[error("the TPM rejects {command} with code {code:#x}")]
    Rejected { command: &'static str, code: u32 },
    #[error("the TPM's answer is malformed")]
    Malformed,
}

/// A connection to Linux's resource manager, which unloads everything when it ends.
pub(crate) struct Tpm<D>(pub D);

impl<D: Read + Write> Tpm<D> {
    /// Gives `TPM2B_PRIVATE` and `TPM2B_PUBLIC`, once they were seen to open.
    pub fn seal(&mut self, key: &Key) -> Result<Vec<u8>, TpmError> {
        let policy = sized(&self.policy()?);
        let public = sized(&[KEYED_HASH, SHA256, BY_POLICY_ONLY, &policy, NO_ALGORITHM, EMPTY].concat());
        let parent = self.parent()?;
        let parameters = [&[0, 36], EMPTY, &[0, 32], &**key, &public, EMPTY, NO_PCRS];
        let answer = self.call(CREATE, &parent, Some(EMPTY_PASSWORD), &parameters)?;
        let mut rest = answer.get(4..).unwrap_or_default();
        let sealed = [sized(take_sized(&mut rest)?), sized(take_sized(&mut rest)?)].concat();
        self.unseal_under(parent, &sealed).map(|_| sealed)
    }

    pub fn unseal(&mut self, sealed: &[u8]) -> Result<Key, TpmError> {
        let parent = self.parent()?;
        self.unseal_under(parent, sealed)
    }

    fn unseal_under(&mut self, parent: Handle, sealed: &[u8]) -> Result<Key, TpmError> {
        let object = handle(&self.call(LOAD, &parent, Some(EMPTY_PASSWORD), &[sealed])?)?;
        // The session has no key, so its nonce protects nothing.
        let parameters = [&sized(&[0; 16]), EMPTY, POLICY_SESSION, NO_ALGORITHM, SHA256];
        let session = handle(&self.call(START_SESSION, &[NOBODY, NOBODY].concat(), None, &parameters)?)?;
        self.call(POLICY_PCR, &session, None, &[EMPTY, PCR_7])?;
        let answer = self.call(UNSEAL, &object, Some(session), &[])?;
        let key = take_sized(&mut answer.get(4..).unwrap_or_default())?;
        key.try_into().map(Zeroizing::new).map_err(|_| TpmError::Malformed)
    }

    fn parent(&mut self) -> Result<Handle, TpmError> {
        let parameters = [&[0, 4], EMPTY, EMPTY, &sized(&PARENT.concat()), EMPTY, NO_PCRS];
        handle(&self.call(CREATE_PRIMARY, &OWNER, Some(EMPTY_PASSWORD), &parameters)?)
    }

    /// What PolicyPCR makes of a session now. A register that nobody extended would fit every boot.
    fn policy(&mut self) -> Result<[u8; 32], TpmError> {
        let answer = self.call(PCR_READ, &[], None, &[PCR_7])?;
        let one_digest = [PCR_7, &[0, 0, 0, 1, 0, 32]].concat();
        let value = answer.get(4..).and_then(|rest| rest.strip_prefix(&*one_digest));
        let value = value.filter(|value| value.iter().any(|byte| *byte != 0)).ok_or(TpmError::NotMeasured)?;
        Ok(Sha256::digest(
            [&[0; 32], &POLICY_PCR.1.to_be_bytes()[..], PCR_7, &Sha256::digest(value)].concat(),
        )
        .into())
    }

    /// The response behind its header: a handle if the command makes one, with a session the size of the parameters, then those.
    fn call(
        &mut self,
        (command, code): Command,
        handles: &[u8],
        session: Option<Handle>,
        parameters: &[&[u8]],
    ) -> Result<Zeroizing<Vec<u8>>, TpmError> {
        let (tag, authorization) = match session {
            None => ([0x80, 1], Vec::new()),
            Some(session) => ([0x80, 2], [&[0, 0, 0, 9], &session, EMPTY, &[0], EMPTY].concat()),
        };
        let head = [&tag, &[0; 4][..], &code.to_be_bytes(), handles, &authorization];
        let mut request = Zeroizing::new([&head, parameters].concat().concat());
        let size = request.len() as u32;
        request[2..6].copy_from_slice(&size.to_be_bytes());
        self.0.write_all(&request)?;
        let mut answer = Zeroizing::new(vec![0; MESSAGE_LIMIT_BYTES]);
        let length = self.0.read(&mut answer)?;
        let body = answer.get(HEADER_BYTES..length).ok_or(TpmError::Malformed)?;
        match u32::from_be_bytes([answer[6], answer[7], answer[8], answer[9]]) {
            0 => Ok(Zeroizing::new(body.to_vec())),
            POLICY_FAILED => Err(TpmError::Policy),
            NOT_ITS_OWN => Err(TpmError::Other),
            code => Err(TpmError::Rejected { command, code }),
        }
    }
}

fn handle(answer: &[u8]) -> Result<Handle, TpmError> {
    answer.first_chunk().copied().ok_or(TpmError::Malformed)
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u16).to_be_bytes(), bytes].concat()
}

fn take_sized<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], TpmError> {
    let size = bytes.split_off(..2).map(|size| usize::from(u16::from_be_bytes([size[0], size[1]])));
    size.and_then(|size| bytes.split_off(..size)).ok_or(TpmError::Malformed)
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;
    use std::path::Path;

    use super::*;

    /// One boot of the machine whose TPM is in this folder.
    fn boot<T>(state: &Path, measured: Option<u8>, work: impl FnOnce(&mut Tpm<UnixStream>) -> T) -> T {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let line =
            "exec swtpm chardev --tpm2 --fd 3 --flags not-need-init,startup-clear --tpmstate dir=\"$0\" 3<&0";
        let mut swtpm = std::process::Command::new("sh")
            .args(["-c", line])
            .arg(state)
            .stdin(OwnedFd::from(theirs))
            .spawn()
            .unwrap();
        let mut tpm = Tpm(ours);
        if let Some(byte) = measured {
            let digests = [&[0, 0, 0, 1], SHA256, &[byte; 32]];
            tpm.call(("PCR_Extend", 0x182), &[0, 0, 0, 7], Some(EMPTY_PASSWORD), &digests)
                .expect("Debian's swtpm");
        }
        let result = work(&mut tpm);
        swtpm.kill().and_then(|()| swtpm.wait()).unwrap();
        result
    }

    #[test]
    fn a_key_comes_back_on_its_machine_under_its_policy_and_in_no_other_way() {
        let [own, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let key = Zeroizing::new([0x5a; 32]);
        let sealed = boot(own.path(), Some(1), |tpm| tpm.seal(&key)).unwrap();
        let unseal = |state: &Path, measured| boot(state, Some(measured), |tpm| tpm.unseal(&sealed));
        assert!(matches!(unseal(other.path(), 1), Err(TpmError::Other)));
        // More power cuts and failures than its lockout allows.
        for _ in 0..5 {
            assert!(matches!(unseal(own.path(), 2), Err(TpmError::Policy)));
        }
        assert_eq!(unseal(own.path(), 1).unwrap(), key);
        let by_password = boot(own.path(), Some(2), |tpm| {
            let parent = tpm.parent()?;
            let object = handle(&tpm.call(LOAD, &parent, Some(EMPTY_PASSWORD), &[&sealed])?)?;
            tpm.call(UNSEAL, &object, Some(EMPTY_PASSWORD), &[])
        });
        assert!(matches!(by_password, Err(TpmError::Rejected { command: "Unseal", .. })));
        assert!(matches!(boot(own.path(), None, |tpm| tpm.seal(&key)), Err(TpmError::NotMeasured)));
    }

    #[test]
    fn a_key_that_the_previous_release_sealed_comes_back() {
        use base64::Engine;
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compatibility/9ed1074/tpm");
        let machine = tempfile::tempdir().unwrap();
        std::fs::copy(fixtures.join("state/tpm2-00.permall"), machine.path().join("tpm2-00.permall"))
            .unwrap();
        let token: serde_json::Value =
            serde_json::from_slice(&std::fs::read(fixtures.join("token.json")).unwrap()).unwrap();
        let sealed =
            base64::engine::general_purpose::STANDARD.decode(token["key"]["tpm"].as_str().unwrap()).unwrap();
        let key = boot(machine.path(), Some(1), |tpm| tpm.unseal(&sealed)).unwrap();
        assert_eq!(key, crate::state_key(&orama_keyshare::VolumeKey::from_slice(&[1; 32]).unwrap()));
    }
}

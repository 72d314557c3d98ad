//! Secure Boot with the owner's own key: signs programs for the firmware, and makes the files from which systemd-boot enrolls the
//! certificate on a machine in setup mode. The one certificate is platform key, key exchange key and signer.

use std::path::{Path, PathBuf};

use super::tool::{ToolError, run, tool};

/// Of the variables; a later change of keys needs a later one.
const SIGNED_AT: &str = "2026-01-01 00:00:00";

/// PEM files.
#[derive(Debug, Clone)]
pub struct Signer {
    pub key: PathBuf,
    pub certificate: PathBuf,
}

impl Signer {
    /// Both may be the same file.
    pub(super) fn sign(&self, program: &Path, to: &Path) -> Result<(), ToolError> {
        let mut sbsign = tool("sbsign");
        sbsign.arg("--key").arg(&self.key).arg("--cert").arg(&self.certificate);
        run(sbsign.arg("--output").args([to, program]))?;
        run(tool("sbverify").arg("--cert").arg(&self.certificate).arg(to)).map(drop)
    }

    /// Writes them into `work`, under the names that systemd-boot looks for.
    pub(super) fn variables(&self, work: &Path) -> Result<Vec<PathBuf>, ToolError> {
        let list = work.join("certificate.esl");
        run(tool("cert-to-efi-sig-list").args([&self.certificate, &list]))?;
        let signed = |name: &str| {
            let (mut sign, to) = (tool("sign-efi-sig-list"), work.join(name).with_extension("auth"));
            sign.args(["-t", SIGNED_AT, "-k"]).arg(&self.key).arg("-c").arg(&self.certificate);
            run(sign.arg(name).args([&list, &to])).map(|_| to)
        };
        ["PK", "KEK", "db"].into_iter().map(signed).collect()
    }

    /// Made once, as docs/install/secure-boot.md makes one.
    pub fn for_tests(folder: &Path) -> Result<Self, super::ImageError> {
        let signer =
            Self { key: folder.join("secure-boot.key"), certificate: folder.join("secure-boot.crt") };
        if signer.certificate.exists() {
            return Ok(signer);
        }
        let mut openssl = tool("openssl");
        openssl.args(["req", "-x509", "-newkey", "rsa:2048", "-noenc", "-subj", "/CN=OramaOS", "-keyout"]);
        run(openssl.arg(&signer.key).arg("-out").arg(&signer.certificate))
            .map_err(super::ImageError::Sign)?;
        Ok(signer)
    }
}

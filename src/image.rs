//! Reads the running image's version, and the slot that it runs from.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use orama_slots::Slot;
use orama_slots::verity::{RunningSlotError, running_slot};

/// This file is on the dm-verity root, so its content is trusted.
const OS_RELEASE: &str = "/etc/os-release";

#[derive(Clone)]
pub struct Image {
    /// `IMAGE_VERSION` of os-release.
    pub version: Arc<str>,
    pub slot: Slot,
    /// The date of the image's sources. It is signed with the release, and is never later than the build.
    pub date: SystemTime,
    /// Whether the firmware booted with Secure Boot.
    pub secure_boot: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    #[error("cannot read {OS_RELEASE}")]
    Release(#[source] std::io::Error),
    #[error("{OS_RELEASE} has no IMAGE_VERSION")]
    NoVersion,
    #[error("cannot determine the active slot")]
    Slot(#[source] RunningSlotError),
}

/// Reads the running image's details. An error is fatal, since a node must know what it runs.
pub fn read() -> Result<Image, ImageError> {
    read_in(running_slot().map_err(ImageError::Slot)?)
}

/// Like [`read`], for a caller that already knows the slot.
pub fn read_in(slot: Slot) -> Result<Image, ImageError> {
    let release = std::fs::read_to_string(Path::new(OS_RELEASE)).map_err(ImageError::Release)?;
    let version = version_in(&release).ok_or(ImageError::NoVersion)?.into();
    let seconds = release.lines().find_map(|line| line.strip_prefix("ORAMA_SOURCE_DATE=")?.parse().ok());
    let date = UNIX_EPOCH + Duration::from_secs(seconds.unwrap_or(0));
    Ok(Image { version, date, secure_boot: orama_slots::secure_boot::is_on(), slot })
}

/// The flavour that the image was built as, if it names one.
pub fn flavour() -> Option<String> {
    let release = std::fs::read_to_string(Path::new(OS_RELEASE)).ok()?;
    orama_release::os_release_value(&release, orama_release::FLAVOUR_KEY).map(str::to_owned)
}

fn version_in(release: &str) -> Option<&str> {
    let value = release.lines().find_map(|line| line.strip_prefix("IMAGE_VERSION="))?;
    Some(value.trim_matches('"')).filter(|version| !version.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_found_with_and_without_quotes() {
        assert_eq!(version_in("ID=oramaos\nIMAGE_VERSION=\"1.2.3\"\n"), Some("1.2.3"));
        assert_eq!(version_in("IMAGE_VERSION=1.2.3~rc1"), Some("1.2.3~rc1"));
        assert_eq!(version_in("VERSION=1\n"), None);
        assert_eq!(version_in("IMAGE_VERSION=\"\""), None);
    }
}

//! The channel and flavour of a release. The image builder writes both into os-release, the manifest repeats them under
//! its signatures, and a node installs only its own: one signer may publish for several networks and kinds of machine.

use crate::{FitError, Manifest, ManifestError};

/// The channel of a node or release that names none.
pub const DEFAULT_CHANNEL: &str = "stable";
/// Keys in os-release.
pub const CHANNEL_KEY: &str = "ORAMA_CHANNEL";
pub const FLAVOUR_KEY: &str = "VARIANT_ID";
pub(crate) const NAME_LIMIT: usize = 32;

pub fn check_channel(channel: &str) -> Result<(), ManifestError> {
    check_name("channel", channel)
}

pub(crate) fn check_name(what: &'static str, name: &str) -> Result<(), ManifestError> {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if (1..=NAME_LIMIT).contains(&name.len()) && name.chars().all(allowed) {
        return Ok(());
    }
    Err(ManifestError::Name { what, name: name.chars().take(2 * NAME_LIMIT).collect() })
}

/// The value of `key` in the text of os-release, without quotes. An empty value counts as absent.
pub fn os_release_value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))?;
    Some(value.trim_matches('"')).filter(|value| !value.is_empty())
}

impl Manifest {
    pub fn channel(&self) -> &str {
        self.channel.as_deref().unwrap_or(DEFAULT_CHANNEL)
    }

    /// Whether a node on this channel and flavour may install it. Older images and manifests name no flavour, and fit any.
    pub fn is_for(&self, channel: &str, flavour: Option<&str>) -> Result<(), FitError> {
        if self.channel() != channel {
            return Err(FitError::Channel { release: self.channel().into(), here: channel.into() });
        }
        match (self.flavour.as_deref(), flavour) {
            (Some(release), Some(here)) if release != here => {
                Err(FitError::Flavour { release: release.into(), here: here.into() })
            }
            (Some(_) | None, Some(_) | None) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::manifest;

    #[test]
    fn a_release_is_only_for_its_channel_and_flavour() {
        let devnet = Manifest { channel: Some("devnet".into()), flavour: Some("cloud".into()), ..manifest() };
        let devnet = Manifest::parse(&serde_json::to_vec(&devnet).unwrap()).unwrap();
        assert_eq!(devnet.is_for("devnet", Some("cloud")), Ok(()));
        assert_eq!(devnet.is_for("devnet", None), Ok(()));
        for channel in ["mainnet", DEFAULT_CHANNEL] {
            assert!(matches!(devnet.is_for(channel, Some("cloud")), Err(FitError::Channel { .. })));
        }
        assert!(matches!(devnet.is_for("devnet", Some("metal")), Err(FitError::Flavour { .. })));
    }

    #[test]
    fn a_manifest_without_them_is_for_the_default_channel() {
        let bytes = serde_json::to_vec(&manifest()).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("channel"));
        let old = Manifest::parse(&bytes).unwrap();
        assert_eq!(old.is_for(DEFAULT_CHANNEL, Some("metal")), Ok(()));
        assert!(old.is_for("mainnet", None).is_err());
    }

    #[test]
    fn names_are_short_lowercase_words() {
        for bad in ["", "Mainnet", "main net", "a\nb", &"a".repeat(33)] {
            assert!(Manifest { channel: Some(bad.into()), ..manifest() }.check().is_err(), "{bad}");
            assert!(Manifest { flavour: Some(bad.into()), ..manifest() }.check().is_err(), "{bad}");
        }
        assert_eq!(os_release_value("AB=1\nA=\"2\"\nC=\n", "A"), Some("2"));
        assert_eq!(os_release_value("AB=1\nA=\"2\"\nC=\n", "C"), None);
    }
}

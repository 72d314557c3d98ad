//! `/etc/orama/agent.toml`, part of the verified image: where the gateway is and what is pinned, how the node
//! gets its address, which ports it uses. Owns parsing and bounds, for the agent and for who builds images; secrets and
//! identity are never here. What the owner decides later is in [`settings`] and [`statement`].

#![forbid(unsafe_code)]

pub mod grant;
pub mod logs;
pub mod network;
pub mod review;
pub mod root;
pub mod seed;
pub mod settings;
pub mod statement;
pub mod trust;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_protocol::window::Window;
use orama_release::Trust;
use orama_wallet::Address;
use serde::Deserialize;

use network::UplinkConfig;

/// Where an image keeps the file.
pub const PATH: &str = "/etc/orama/agent.toml";
/// Largest file that is read, bytes.
const SIZE_LIMIT_BYTES: u64 = 64 * 1024;
const TIME_SERVERS_MAX: usize = 8;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// An external gateway to enroll with. Without it, the owner's wallet names the gateway.
    pub gateway: Option<Gateway>,
    #[serde(default)]
    pub enrollment: Enrollment,
    #[serde(default)]
    pub network: UplinkConfig,
    #[serde(default)]
    pub wireguard: Wireguard,
    #[serde(default)]
    pub guardian: Guardian,
    pub owner: Option<Owner>,
    #[serde(default)]
    pub update: Update,
    #[serde(default)]
    pub time: Time,
    #[serde(default)]
    pub tpm: Tpm,
    pub logs: Option<logs::Logs>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tpm {
    /// Seal the early state to a TPM, if there is one. A sealed node stays sealed. Default: true.
    pub seal: bool,
}

impl Default for Tpm {
    fn default() -> Self {
        Self { seal: true }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Time {
    /// Up to 8 names or IPv4 addresses of NTP servers, beside those of the DHCP lease. Default: four public servers.
    pub servers: Vec<String>,
    /// Use only `servers`, authenticated by NTS. Default: false.
    #[serde(default)]
    pub nts: bool,
}

impl Time {
    /// Whether `servers` is a short list of host names and addresses.
    pub fn is_valid(&self) -> bool {
        let is_host = |name: &String| {
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte))
        };
        self.servers.len() <= TIME_SERVERS_MAX && self.servers.iter().all(is_host)
    }
}

/// Of four operators, none of whom smears leap seconds.
impl Default for Time {
    fn default() -> Self {
        Self {
            nts: false,
            servers: ["time.cloudflare.com", "time.nist.gov", "ptbtime1.ptb.de", "ntp.se"]
                .map(String::from)
                .into(),
        }
    }
}

/// Where new releases of the operating system come from, and who signs them.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Update {
    /// A release directory on any web server. Without it the node asks only its peers.
    pub url: Option<String>,
    /// Release channel; the node installs only releases built for it. Default: "stable".
    #[serde(default = "channel")]
    pub channel: String,
    /// Addresses of the wallets that sign releases. Default: the owner.
    #[serde(default)]
    pub signers: Vec<Address>,
    /// How many signatures a release needs. Default: 1.
    #[serde(default = "one")]
    pub threshold: u8,
    /// How old a release must be before it is installed automatically. Default: 0.
    #[serde(default)]
    pub minimum_age_hours: u16,
    /// When the gateway may reboot this node for an update, in UTC: `"sat,sun 01:30-05:00"`. Default: always.
    pub window: Option<Window>,
    /// A boot of a new release fails if it is not healthy within this time. Default: 5.
    #[serde(default = "trial_minutes")]
    pub trial_minutes: u16,
}

impl Default for Update {
    fn default() -> Self {
        Self {
            url: None,
            channel: channel(),
            signers: vec![],
            threshold: one(),
            minimum_age_hours: 0,
            window: None,
            trial_minutes: trial_minutes(),
        }
    }
}

impl Update {
    pub fn trial(&self) -> Duration {
        Duration::from_secs(60 * u64::from(self.trial_minutes))
    }
}

fn channel() -> String {
    orama_release::DEFAULT_CHANNEL.into()
}

fn one() -> u8 {
    1
}

fn trial_minutes() -> u16 {
    5
}

/// Whose nodes these are. Without it, a node takes its owner from its seed or at enrollment.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Owner {
    /// Address of the owner's wallet. Mixed case must be a valid checksum.
    pub wallet: Address,
}

/// The gateway that the node enrolls with. Exactly one of `ca` and `fingerprint` pins it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gateway {
    /// `https://host[:port]`.
    pub url: String,
    /// PEM file of the gateway's CA; `--gateway-ca` puts it at `/etc/orama/gateway-ca.pem`.
    pub ca: Option<PathBuf>,
    /// Instead of `ca`: `sha256:<64 hex>` of the gateway's certificate (DER).
    pub fingerprint: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Enrollment {
    /// `"websocket"` (default), or `"sealed-push"` for gateways that push to port 9999.
    #[serde(default)]
    pub mode: EnrollmentMode,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EnrollmentMode {
    /// The node opens a WebSocket to the gateway; the code is shown on port 9999 and the console.
    #[default]
    Websocket,
    /// For upstream's gateways: they push a sealed configuration to port 9999; the code is shown on
    /// the console only.
    SealedPush,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wireguard {
    /// UDP port. Default: 51820.
    #[serde(default = "wireguard_port")]
    pub port: u16,
}

impl Default for Wireguard {
    fn default() -> Self {
        Self { port: wireguard_port() }
    }
}

fn wireguard_port() -> u16 {
    orama_protocol::WIREGUARD_PORT
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Guardian {
    /// TCP port of the peers' guardians. Default: 7500; if that is closed, a `"sealed-push"` node tries 10106.
    #[serde(default = "guardian_port")]
    pub port: u16,
}

impl Default for Guardian {
    fn default() -> Self {
        Self { port: guardian_port() }
    }
}

fn guardian_port() -> u16 {
    orama_protocol::GUARDIAN_PORT
}

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read {path}")]
    Read {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("{path} has {size_bytes} bytes, the limit is {SIZE_LIMIT_BYTES}")]
    TooLarge { path: PathBuf, size_bytes: u64 },
    #[error("cannot parse {path}")]
    Parse {
        path: PathBuf,
        #[source]
        source: toml::de::Error,
    },
    /// No longer returned: such a file is that of the generic image.
    #[error("{path} names neither a [gateway] nor an [owner]: nobody could enroll the node")]
    Nobody { path: PathBuf },
    #[error("{path}: gateway.url `{url}` must begin with https://")]
    PlainGateway { path: PathBuf, url: String },
    #[error("{path}: set exactly one of gateway.ca and gateway.fingerprint")]
    Pin { path: PathBuf },
    #[error("{path}: update.url `{url}` must begin with https:// or http://")]
    UpdateUrl { path: PathBuf, url: String },
    #[error("{path}: invalid update.channel")]
    Channel {
        path: PathBuf,
        #[source]
        source: orama_release::ManifestError,
    },
    #[error("{path}: update.threshold is {threshold}, and {signers} wallets sign releases")]
    Threshold { path: PathBuf, threshold: u8, signers: usize },
    #[error(
        "{path}: time.servers takes up to {TIME_SERVERS_MAX} names or IPv4 addresses, without scheme or port"
    )]
    TimeServers { path: PathBuf },
}

impl Config {
    /// Whose signatures make a release; `None`: nobody's, and so this node takes no updates.
    pub fn trust(&self) -> Option<Trust> {
        let mut signers = self.update.signers.clone();
        if signers.is_empty() {
            signers.extend(self.owner.as_ref().map(|owner| owner.wallet));
        }
        (!signers.is_empty()).then_some(Trust { threshold: self.update.threshold, signers })
    }
}

/// Whether this line, counted from 1, has a no-break space. Text from a web page often does, and no editor shows it.
pub fn has_odd_space(file: &str, line: usize) -> bool {
    let text = file.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    text.contains(|c: char| c.is_whitespace() && !c.is_ascii())
}

/// Reads and checks the file at `path`.
pub fn load(path: &Path) -> Result<Config, ConfigError> {
    let read_error = |source| ConfigError::Read { path: path.into(), source };
    let size_bytes = fs::metadata(path).map_err(read_error)?.len();
    if size_bytes > SIZE_LIMIT_BYTES {
        return Err(ConfigError::TooLarge { path: path.into(), size_bytes });
    }
    parse(path, &orama_files::read_text(path, SIZE_LIMIT_BYTES).map_err(read_error)?)
}

/// Checks the text of such a file; errors name `path`.
pub fn parse(path: &Path, text: &str) -> Result<Config, ConfigError> {
    let config: Config =
        toml::from_str(text).map_err(|source| ConfigError::Parse { path: path.into(), source })?;
    match &config.gateway {
        Some(gateway) if !gateway.url.starts_with("https://") => {
            return Err(ConfigError::PlainGateway { path: path.into(), url: gateway.url.clone() });
        }
        Some(gateway) if gateway.ca.is_some() == gateway.fingerprint.is_some() => {
            return Err(ConfigError::Pin { path: path.into() });
        }
        Some(_) | None => {}
    }
    if let Some(url) =
        config.update.url.as_ref().filter(|url| !url.starts_with("https://") && !url.starts_with("http://"))
    {
        return Err(ConfigError::UpdateUrl { path: path.into(), url: url.clone() });
    }
    orama_release::check_channel(&config.update.channel)
        .map_err(|source| ConfigError::Channel { path: path.into(), source })?;
    let signers = config.trust().map_or(1, |trust| trust.signers.len());
    if !(1..=signers).contains(&usize::from(config.update.threshold)) {
        let threshold = config.update.threshold;
        return Err(ConfigError::Threshold { path: path.into(), threshold, signers });
    }
    if !config.time.is_valid() {
        return Err(ConfigError::TimeServers { path: path.into() });
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expect: Result<(), &str>) {
        let got = parse(Path::new("agent.toml"), text).map(drop).map_err(|error| {
            let cause = std::error::Error::source(&error).map(|s| format!(": {s}")).unwrap_or_default();
            format!("{error}{cause}")
        });
        match (got, expect) {
            (Ok(()), Ok(())) => {}
            (Err(got), Err(expect)) => assert!(got.contains(expect), "{got:?} does not say {expect:?}"),
            (got, expect) => panic!("{text}: {got:?}, expected {expect:?}"),
        }
    }

    #[test]
    fn configurations() {
        let pinned = "[gateway]\nurl = \"https://10.0.2.2:7443\"\nca = \"/etc/orama/gateway-ca.pem\"\n";
        check(pinned, Ok(()));
        check(&format!("{pinned}[enrollment]\nmode = \"sealed-push\"\n"), Ok(()));
        check(&format!("{pinned}fingerprint = \"sha256:00\"\n"), Err("exactly one of"));
        check("[gateway]\nurl = \"https://a\"\n", Err("exactly one of"));
        check("[gateway]\nurl = \"http://a\"\nca = \"/x\"\n", Err("must begin with https://"));
        check(&format!("{pinned}[wireguard]\nprot = 1\n"), Err("unknown field `prot`"));
        check(&format!("{pinned}[time]\nservers = [\"ntp.example:123\"]\n"), Err("without scheme or port"));
        let owned = |wallet: &str| format!("{pinned}[owner]\nwallet = \"{wallet}\"\n");
        check(&owned("0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A"), Ok(()));
        check("[owner]\nwallet = \"0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A\"\n", Ok(()));
        check("", Ok(()));
        check(&owned("0x19e7E376E7C213B7E7e7e46cc70A5dD086DAff2A"), Err("mistyped"));
        check(&owned("0x19E7"), Err("40 hex digits"));
        check(&format!("{pinned}[owner]\n"), Err("missing field `wallet`"));
        let wallet = "0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A";
        let updated = |rest: &str| format!("{pinned}[update]\nsigners = [\"{wallet}\"]\n{rest}");
        check(&updated("url = \"http://releases.example.com\"\n"), Ok(()));
        check(&updated("url = \"releases.example.com\"\n"), Err("must begin with https:// or http://"));
        check(&updated("channel = \"two words\"\n"), Err("invalid update.channel"));
        check(&updated("threshold = 0\n"), Err("update.threshold is 0, and 1 wallets"));
        check(&updated("threshold = 2\n"), Err("update.threshold is 2, and 1 wallets"));
    }

    #[test]
    fn a_file_saved_on_windows_is_read() {
        let text = "\u{feff}[owner]\r\nwallet = \"0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A\"\r\n";
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [text.into(), text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()] {
            fs::write(file.path(), bytes).unwrap();
            assert!(load(file.path()).unwrap().owner.is_some());
        }
    }

    fn of_previous_release(name: &str) -> Config {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compatibility/9ed1074/agent");
        load(&fixtures.join(name)).unwrap()
    }

    #[test]
    fn the_default_file_of_the_previous_release_keeps_its_meaning() {
        let config = of_previous_release("default.toml");
        assert!(config.trust().is_none() && config.logs.is_none() && config.tpm.seal && !config.time.nts);
        let gateway = config.gateway.unwrap();
        assert_eq!(gateway.url, "https://gateway.example.com");
        assert_eq!(gateway.ca, Some("/etc/ssl/certs/ca-certificates.crt".into()));
        assert_eq!(config.enrollment.mode, EnrollmentMode::Websocket);
        assert_eq!((config.network.interface, config.network.mode), (None, network::Mode::Dhcp));
        assert_eq!((config.wireguard.port, config.guardian.port), (51820, 7500));
        assert_eq!(config.update.trial(), Duration::from_secs(300));
    }

    #[test]
    fn every_key_of_the_previous_release_keeps_its_meaning() {
        let config = of_previous_release("every-key.toml");
        let signers =
            ["0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A", "0x1563915e194D8CfBA1943570603F7606A3115508"];
        let signers: [Address; 2] = signers.map(|address| address.parse().unwrap());
        assert_eq!(config.trust(), Some(Trust { threshold: 2, signers: signers.into() }));
        assert_eq!(config.owner.unwrap().wallet, signers[0]);
        let (gateway, update, logs) = (config.gateway.unwrap(), config.update, config.logs.unwrap());
        assert_eq!(gateway.url, "https://gateway.example.org:8443");
        assert_eq!(gateway.fingerprint, Some(format!("sha256:{}", "c".repeat(64))));
        assert_eq!(config.enrollment.mode, EnrollmentMode::SealedPush);
        assert_eq!(config.network.interface.as_deref(), Some("eth1"));
        let network::Mode::Static(fixed) = config.network.mode else { panic!("not static") };
        assert_eq!(fixed.address.to_string(), "203.0.113.7/24");
        assert_eq!(
            (fixed.gateway, fixed.dns),
            (Some([203, 0, 113, 1].into()), vec![[203, 0, 113, 53].into()])
        );
        assert_eq!((config.wireguard.port, config.guardian.port), (51821, 7501));
        assert_eq!(update.url.as_deref(), Some("https://releases.example.org/oramaos"));
        assert_eq!((update.minimum_age_hours, update.trial()), (48, Duration::from_secs(9 * 60)));
        assert_eq!(update.window, Some("sat,sun 01:30-05:00".parse().unwrap()));
        assert_eq!(config.time.servers, ["time.example.org"]);
        assert!(config.time.nts && !config.tpm.seal);
        assert!(
            matches!(logs.receiver, logs::Receiver::Syslog { host, port: 6514 } if host == "logs.example.org")
        );
        assert!(logs.ca.unwrap().starts_with("-----BEGIN CERTIFICATE-----"));
        assert_eq!(logs.services, ["agent", "rqlite"]);
    }
}

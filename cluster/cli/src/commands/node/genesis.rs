//! `--genesis`: the first node of a cluster, which the owner's wallet enrolls and unlocks without a gateway.

use clap::Args;
use ipnet::Ipv4Net;

use crate::clients::agent::TunnelMode;
use crate::failure::{Exit, Failure};
use crate::shared::wallet::WalletArgs;

mod enroll;
mod gateway;
mod port;
mod resume;
mod unlock;

pub use enroll::run as enroll;
pub use gateway::begin;
pub use resume::mark_committed;
pub use unlock::{UnlockArgs, Unlocker, run as unlock};

/// What the help calls these flags.
const HEADING: &str = "First node of a cluster";

#[derive(Args)]
#[command(next_help_heading = HEADING)]
pub struct GenesisArgs {
    /// Enroll the first node of a new cluster with the owner's wallet, and create its environment (--env NAME); further addresses then join it.
    #[arg(long, conflicts_with_all = ["token", "token_file", "code"])]
    pub genesis: bool,
    /// Mesh address of the node.
    #[arg(long, value_name = "IP/PREFIX", default_value = "10.0.0.1/24", requires = "genesis")]
    #[arg(value_parser = orama_protocol::with_prefix::<Ipv4Net>)]
    address: Ipv4Net,
    /// Mesh address of this machine [default: the last one in the node's network].
    #[arg(long, value_name = "IP", requires = "genesis")]
    operator_address: Option<std::net::Ipv4Addr>,
    /// Use an external control plane, connected later with `orama node adopt FILE`, instead of a self-hosted one.
    #[arg(long, requires = "genesis")]
    led_by_host: bool,
    /// How to reach the node's mesh address.
    #[arg(long, value_enum, default_value_t = TunnelMode::Auto, requires = "genesis")]
    tunnel: TunnelMode,
    #[command(flatten)]
    wallet: WalletArgs,
}

impl GenesisArgs {
    /// Returns the arguments for a node that joins an existing cluster. Only `wallet` is used then.
    pub fn joining(wallet: WalletArgs) -> Self {
        let (address, tunnel) = (Ipv4Net::default(), TunnelMode::Auto);
        Self { genesis: false, address, operator_address: None, led_by_host: false, tunnel, wallet }
    }

    pub fn wallet(&self) -> &WalletArgs {
        &self.wallet
    }

    pub fn is_external(&self) -> bool {
        self.led_by_host
    }

    /// Our own address in the network of the node's.
    fn operator(&self) -> Result<Ipv4Net, Failure> {
        let wrong = |what: String| {
            Err(Failure::new(Exit::Usage, what).next("give addresses such as --address 10.0.0.1/24"))
        };
        let length = self.address.prefix_len();
        if !(8..=30).contains(&length) {
            return wrong(format!("--address {}: the prefix must be 8 to 30", self.address));
        }
        let last = self.address.broadcast().to_bits() - 1;
        let address = self.operator_address.unwrap_or(last.into());
        let own = Ipv4Net::new(address, length).unwrap_or(self.address);
        if own.network() != self.address.network() || address == self.address.addr() {
            return wrong(format!(
                "the operator's address {address} must be another address in the network of {}",
                self.address
            ));
        }
        Ok(own)
    }
}

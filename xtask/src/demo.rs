//! The command line of `cargo xtask demo`, and the images that it needs. The demo itself is in tools/.

use std::path::PathBuf;

#[derive(clap::Args, Default)]
pub struct Arguments {
    /// End after the reboot: exit 0, or the failed step, its reason and the serial log.
    #[arg(long)]
    pub once: bool,
    /// Show an A/B update of a running node, and the automatic rollback of a broken release.
    #[arg(long)]
    pub update: bool,
    /// Show a self-hosted cluster of this many nodes, with a leader failure and a power outage.
    #[arg(long, value_name = "N", conflicts_with = "update", value_parser = clap::value_parser!(u8).range(2..=6))]
    pub nodes: Option<u8>,
    /// Port of the gateway on 127.0.0.1; any free one when it is taken.
    #[arg(long, value_name = "PORT", default_value_t = 7443)]
    pub port: u16,
    /// Folder of finished images; nothing is built.
    #[arg(long, hide = true, value_name = "FOLDER")]
    pub built: Option<PathBuf>,
}

impl Arguments {
    /// Names of the test images that this demo boots.
    pub fn images(&self) -> &'static [&'static str] {
        match (self.update, self.nodes) {
            (true, _) => &["Small", "Next", "Broken"],
            (false, Some(_)) => &["Small"],
            (false, None) => &["Node"],
        }
    }
}

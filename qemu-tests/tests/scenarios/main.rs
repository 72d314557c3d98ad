//! Scenarios on whole nodes, one module each. They need root and images, so `cargo xtask test` runs them and plain
//! `cargo test` does not. Its table says which run as processes, which in QEMU, and which only with `--full`.

mod bad_policy;
mod chaos;
mod clock;
mod disks;
mod early_guardian;
mod enroll_and_reboot;
mod enroll_refusals;
mod genesis;
mod guardians;
mod header_tamper;
mod leave;
mod led_by_host;
mod machines;
mod memory;
mod own_gateway;
mod power_cut;
mod rebuild_key;
mod recovery;
mod reshare;
mod rolling_update;
mod sandbox_abuse;
mod secure_boot;
mod services;
mod shipped;
mod six_nodes;
mod theft;
mod update;
mod update_from_peers;
mod update_unwell;
mod upgrade;
mod verity;

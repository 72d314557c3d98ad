//! Tests that a service's instances on several nodes act as one service. The real programs run with the
//! arguments, environment and files from their profiles, and each node is a loopback address. Sandboxes and
//! virtual machines are tested elsewhere.

#[path = "host_one_service/agent.rs"]
mod agent;
#[path = "host_one_service/archive.rs"]
mod archive;
#[path = "host_one_service/cluster.rs"]
mod cluster;
#[path = "host_one_service/disk.rs"]
mod disk;
#[path = "host_one_service/false_reports.rs"]
mod false_reports;
#[path = "host_one_service/filesystem.rs"]
mod filesystem;
#[path = "host_one_service/full_disk.rs"]
mod full_disk;
#[path = "host_one_service/idle.rs"]
mod idle;
#[path = "host_one_service/ipfs.rs"]
mod ipfs;
#[path = "host_one_service/lease.rs"]
mod lease;
#[path = "host_one_service/links.rs"]
mod links;
#[path = "host_one_service/olric.rs"]
mod olric;
#[path = "host_one_service/overload.rs"]
mod overload;
#[path = "host_one_service/power_cut.rs"]
mod power_cut;
#[path = "host_one_service/prepare_steps.rs"]
mod prepare_steps;
#[path = "../../services/program.rs"]
mod program;
#[path = "host_one_service/recovery.rs"]
mod recovery;
#[path = "host_one_service/releases.rs"]
mod releases;
#[path = "host_one_service/replicas.rs"]
mod replicas;
#[path = "host_one_service/restored_disk.rs"]
mod restored_disk;
#[path = "host_one_service/room.rs"]
mod room;
#[path = "host_one_service/rotation.rs"]
mod rotation;
#[path = "host_one_service/rqlite.rs"]
mod rqlite;
#[path = "host_one_service/set_aside.rs"]
mod set_aside;
#[path = "host_one_service/sql.rs"]
mod sql;
#[path = "host_one_service/staged_load.rs"]
mod staged_load;
#[path = "host_one_service/statements.rs"]
mod statements;
#[path = "host_one_service/transcript.rs"]
mod transcript;
#[path = "host_one_service/write_rate.rs"]
mod write_rate;

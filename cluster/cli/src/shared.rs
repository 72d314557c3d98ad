//! What several commands share. The groups are layers, and imports point down this list.

// Operations.
pub mod archive;
pub mod backup_client;
pub mod cluster_name;
pub mod container;
pub mod credentials;
pub mod instances;
pub mod previous_release;
pub mod recover;
pub mod replicas;
pub mod rotate;
pub mod task_runs;
pub mod volumes;

// Signing: the wallet, the cluster's owner and the owner's statements.
pub mod ownership;
pub mod statement;
pub mod wallet;

// Targets: which cluster and which nodes a command acts on.
pub mod connection;
pub mod consent;
pub mod environment;
pub mod fleet;
pub mod removed;
pub mod selection;

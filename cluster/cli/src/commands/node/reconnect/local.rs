//! What this machine has of a cluster that moves: the files that reach its nodes, and the URLs of its gateways.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use super::{Move, ReconnectArgs};
use crate::clients::gateway::url;
use crate::clients::node_file::{self, NodeFile};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::Environment;
use crate::shared::removed::remaining_files;

pub(super) struct Local {
    /// None with `--at`, which may name the files of any cluster: then nothing on this machine is changed.
    environment: Option<Environment>,
    files: Vec<Entry>,
}

struct Entry {
    path: PathBuf,
    /// Already with its new address.
    file: NodeFile,
    former_ip: Ipv4Addr,
}

impl Local {
    pub fn read(args: &ReconnectArgs, connection: &Connection) -> Result<Self, Failure> {
        let environment = if args.at.is_empty() { connection.target()?.environment } else { None };
        let read = |path: PathBuf| Ok(Entry::moved(node_file::read_path(&path)?, path, &args.moves));
        let mut files = args.at.iter().cloned().map(read).collect::<Result<Vec<_>, Failure>>()?;
        if let Some(environment) = &environment {
            let found = remaining_files(environment, ["nodes", "recovery"], crate::output::warn)?;
            files.extend(found.into_iter().map(|(path, file)| Entry::moved(file, path, &args.moves)));
        }
        // A file without a token is left from an enrollment that never completed.
        if files.iter().all(|entry| entry.file.agent_token.is_none()) {
            return Err(Failure::new(
                Exit::NotFound,
                "cannot reconnect the cluster: there is no node or recovery file of an enrolled node",
            )
            .next("give one with --at FILE; `orama backup export-recovery --file BACKUP` gets them from a backup"));
        }
        Ok(Self { environment, files })
    }

    /// One file for each machine: two tunnels with the same key would take each other's place.
    pub fn nodes(&self) -> Vec<&NodeFile> {
        let mut seen = BTreeSet::new();
        let files = self.files.iter().map(|entry| &entry.file);
        files.filter(|file| file.agent_token.is_some() && seen.insert(file.wireguard_public_key)).collect()
    }

    /// Writes these addresses to the environment's files and to its list of gateways.
    pub fn update(&self, moves: &[Move], output: &Output) -> Result<(), Failure> {
        let Some(environment) = self.environment.as_ref().filter(|_| !moves.is_empty()) else {
            return Ok(());
        };
        let has_moved = |entry: &&Entry| moves.iter().any(|moved| moved.wg_ip == entry.file.wg_ip);
        let moved: Vec<&Entry> = self.files.iter().filter(has_moved).collect();
        // The URLs first: the files are the only record of the former addresses.
        if environment.is_profile {
            output.warning(&format!("config.toml defines {}: change its gateway there", environment.name));
        } else if environment.pin().is_some() {
            let former: Vec<Ipv4Addr> = moved.iter().map(|entry| entry.former_ip).collect();
            if let Some(mut session) = environment.session.clone() {
                session.gateway = replaced(&session.gateway, &former, moves);
                session.write(&environment.folder)?;
            }
            if let Some(urls) = &environment.settings.gateway {
                environment.save(|saved| saved.gateway = Some(replaced(urls, &former, moves)))?;
            }
        }
        moved.iter().try_for_each(|entry| entry.file.write_back(&entry.path))
    }
}

impl Entry {
    fn moved(mut file: NodeFile, path: PathBuf, moves: &[Move]) -> Self {
        let former_ip = file.node_ip;
        if let Some(moved) = moves.iter().find(|moved| moved.wg_ip == file.wg_ip) {
            (file.node_ip, file.wireguard_port) = (moved.ip, moved.port.unwrap_or(file.wireguard_port));
        }
        Self { path, file, former_ip }
    }
}

/// The new addresses come first, as the CLI tries only the first few.
fn replaced(urls: &str, former: &[Ipv4Addr], moves: &[Move]) -> String {
    let is_former = |known: &str| former.iter().any(|ip| url::overlap(known, &format!("https://{ip}")));
    let new = moves.iter().map(|moved| format!("https://{}", moved.ip));
    let mut all: Vec<String> = Vec::new();
    for one in new.chain(url::each(urls).filter(|known| !is_former(known)).map(String::from)) {
        if all.iter().all(|known| !url::overlap(known, &one)) {
            all.push(one);
        }
    }
    all.join(",")
}

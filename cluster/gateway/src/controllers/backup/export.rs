//! One backup: the registry, each service, and the deployed images. A service that fails leaves a gap, so that the others are still saved;
//! a sink that fails ends the backup. A part that the writer can reuse is not exported, so its service is not stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, Result};
use std::net::Ipv4Addr;

use orama_backup::pins::Pin;
use orama_backup::{Content, PutError, Writer};
use orama_config::settings::merged::Merged;
use orama_protocol::backup::{Dump, REGISTRY_PART, Summary, node_part};
use orama_protocol::images::{AGENT_IMAGE_PATH, IMAGE_FORMAT, image_part};
use zeroize::Zeroizing;

use super::job::{Job, Spool};
use super::services::{Driver, Home, Services};
use crate::clients::backup::files::Folder;
use crate::clients::backup::ipfs::{Peer, STAGED};
use crate::clients::backup::{LONG_PATIENCE, first_of};

/// A node whose connections fail this often in a row is skipped, as each may take a minute.
const FAILURES_MAX: usize = 20;
/// Parts of a backup, so that its manifest and the statement of its restore stay within their limits. That is the data and
/// the image of 250 applications, and the release's services.
const PARTS_MAX: usize = 520;

type Put = std::result::Result<(), PutError>;

pub struct Export<'a> {
    pub job: &'a Job,
    pub writer: Writer<'a>,
    pub services: &'a Services,
    /// Upload content that the bucket already has.
    pub full: bool,
}

/// Returns the image of each deployed service, as the dump has it. A deployment may have come since the nodes were asked.
fn current_images(dump: &Dump) -> Option<BTreeMap<String, String>> {
    let deployed =
        Merged::of(&orama_config::statement::in_dump(dump)).ok()?.document.deployments().ok()?.into_iter();
    Some(deployed.filter_map(|(name, all)| Some((name, all.last()?.image.to_string()))).collect())
}

impl Export<'_> {
    /// Also returns when each part was exported.
    pub fn run(mut self, dump: &Dump) -> Result<(Summary, BTreeMap<String, i64>)> {
        let images = current_images(dump).unwrap_or_default();
        let dump = Zeroizing::new(serde_json::to_vec(dump)?);
        let stored = self.writer.part(REGISTRY_PART, REGISTRY_PART, &dump[..]);
        stored.map_err(|(PutError::Source(error) | PutError::Sink(error))| error)?;
        let services = self.services;
        if services.nodes > 0 && services.unreachable == services.nodes {
            self.writer.gap("all services: no node is reachable".into());
        }
        let names = services.by_name.keys().chain(services.homes.keys()).chain(&services.out_of_reach);
        for name in BTreeSet::from_iter(names) {
            let home = services.homes.get(name);
            if let Some(home) = home {
                self.check_home(name, home);
            }
            let Some(service) = services.by_name.get(name) else {
                if home.is_none_or(|home| !home.is_exclusive && services.out_of_reach.contains(name)) {
                    self.writer.gap(format!("{name}: no node that runs it is reachable"));
                }
                continue;
            };
            let is_out_of_reach = home.is_some_and(|home| home.is_exclusive && home.obstacle.is_some());
            if is_out_of_reach || self.reuse(name, Some(service.format())) {
                continue;
            }
            self.job.say(format!("backing up {name}"));
            match self.service(name, service.format()) {
                Ok(()) => {}
                Err(PutError::Sink(error)) => return Err(error),
                Err(PutError::Source(error)) => {
                    self.job.check()?;
                    self.report(&format!("cannot export {name}: {error}"));
                    self.writer.gap(format!("{name}: its export failed, see the gateway's log"));
                }
            }
        }
        let mut seen = BTreeSet::new();
        for (name, image) in images.iter().filter(|(_, image)| seen.insert(*image)) {
            self.image(name, image)?;
        }
        self.job.check()?;
        let times = self.writer.part_times();
        Ok((self.writer.finish()?, times))
    }

    /// Stores the image from the first node that has all of it.
    fn image(&mut self, name: &str, image: &str) -> Result<()> {
        let (part, path) = (image_part(image), format!("{AGENT_IMAGE_PATH}?service={name}&image={image}"));
        if self.reuse(&part, Some(IMAGE_FORMAT)) {
            return Ok(());
        }
        self.job.say(format!("backing up the image of {name}"));
        let has_room = self.writer.parts() < PARTS_MAX;
        for agent in self.services.control_plane.iter().filter(|_| has_room) {
            let body = agent.call("GET", &path).and_then(|it| it.body()).map_err(PutError::Source);
            match body.and_then(|body| self.writer.part(&part, IMAGE_FORMAT, self.job.watch(&part, body))) {
                Ok(()) => return Ok(()),
                Err(PutError::Sink(error)) => return Err(error),
                Err(PutError::Source(error)) => {
                    self.job.check()?;
                    self.report(&format!(
                        "cannot export the image of {name} from {}: {error}",
                        agent.address.ip()
                    ));
                }
            }
        }
        self.writer.gap(format!("{part}: the image of {name}"));
        Ok(())
    }

    /// A node's part is reused in any format, since its agent chooses that.
    fn reuse(&mut self, part: &str, format: Option<&str>) -> bool {
        self.writer.parts() < PARTS_MAX && self.writer.reuse(part, format)
    }

    /// Leaves a gap if the home cannot be exported and has no fresh part. Spare copies do not make up for it.
    fn check_home(&mut self, name: &str, home: &Home) {
        let Some(obstacle) = home.obstacle else { return };
        let is_reused = home.address.is_some_and(|address| {
            self.reuse(&node_part(name, address), None) || (home.is_exclusive && self.reuse(name, None))
        });
        if !is_reused {
            self.writer.gap(format!("{name}: the node with its data {obstacle}"));
        }
    }

    /// Causes may name data, so they stay out of the manifest.
    fn report(&self, text: &str) {
        tracing::warn!("{text}");
        self.job.say(text.into());
    }

    fn service(&mut self, name: &str, format: &str) -> Put {
        match self.services.driver(name, format).map_err(PutError::Source)? {
            Driver::Rqlite(database) => {
                let file = database.export().map_err(PutError::Source)?;
                self.writer.part(name, format, self.job.watch(name, file))
            }
            Driver::Http { nodes, export, .. } => {
                let body =
                    first_of(&nodes, |node| node.with_patience(LONG_PATIENCE).call("GET", &export)?.body());
                self.writer.part(name, format, self.job.watch(name, body.map_err(PutError::Source)?))
            }
            Driver::Ipfs(peers) => self.pins(name, &peers),
            Driver::Files(folders) => self.folders(name, &folders),
        }
    }

    /// One node after the other, so that the service is stopped on only one at a time.
    fn folders(&mut self, name: &str, folders: &[Folder]) -> Put {
        let (service, home) = (&self.services.by_name[name], self.services.homes.get(name));
        // `check_home` has dealt with a home that has an obstacle.
        let is_wanted = |node: &Ipv4Addr| match home {
            Some(home) if home.address == Some(*node) => home.obstacle.is_none(),
            Some(home) => !home.is_exclusive,
            None => true,
        };
        let mut missing = service.differing;
        for node in service.unreachable.iter().chain(&service.held).filter(|node| is_wanted(node)) {
            missing += usize::from(!self.reuse(&node_part(name, *node), None));
        }
        for folder in folders {
            self.job.check().map_err(PutError::Sink)?;
            let node = folder.agent.address.ip();
            let part = node_part(name, *node);
            if !is_wanted(node) || service.held.contains(node) || self.reuse(&part, None) {
                continue;
            }
            let job = self.job;
            let go_on = || job.check();
            let data = match self.writer.parts() < PARTS_MAX {
                true => folder.export(&go_on),
                false => Err(Error::other(format!("a backup holds at most {PARTS_MAX} parts"))),
            };
            let stored = data.map_err(PutError::Source).and_then(|exported| {
                exported.warning.inspect(|warning| self.report(&format!("{part}: {warning}")));
                self.writer.part(&part, exported.format, job.watch(&part, exported.data))
            });
            match folder.finish() {
                Ok(None) => {}
                Ok(Some(warning)) => self.report(&format!("{part}: {warning}")),
                // The export has failed for the same reason, which is reported below.
                Err(error) if matches!(&stored, Err(PutError::Source(first)) if first.to_string() == error.to_string()) =>
                    {}
                Err(error) => self.report(&format!("cannot delete the copy of {part}: {error}")),
            }
            match stored {
                Ok(()) => {}
                Err(PutError::Source(error)) => {
                    self.report(&format!("cannot export {part}: {error}"));
                    missing += 1;
                }
                Err(error) => return Err(error),
            }
        }
        if missing > 0 {
            self.writer.gap(format!("{name}: its files on up to {missing} nodes"));
        }
        Ok(())
    }

    fn pins(&mut self, name: &str, peers: &[Peer]) -> Put {
        let mut content = self.writer.begin_pins();
        let mut held = Spool::new(self.job).map_err(PutError::Source)?;
        let (mut list, failed) = self.gather(peers, &mut content, &mut held).map_err(PutError::Source)?;
        // Any node may have pins that no other knows of.
        let unlisted =
            failed + self.services.by_name[name].unreachable.len() + self.services.by_name[name].differing;
        if unlisted > 0 {
            self.writer.gap(format!("{name}: the local pins of {unlisted} nodes that could not be asked"));
        }
        self.writer.claim(name, &mut content, !self.full).map_err(PutError::Sink)?;
        // Content that every node was asked for and none has is not in the cluster either, so that is no gap.
        let mut in_doubt = self.services.nodes > peers.len();
        // The second round finds content that is stored, but not pinned yet or any more.
        for (peer, is_second) in
            [false, true].into_iter().flat_map(|round| peers.iter().map(move |peer| (peer, round)))
        {
            if content.missing() == 0 {
                break;
            }
            match self.copy_from(name, peer, &mut content, is_second.then_some(&mut list)) {
                Ok(()) => {}
                Err(PutError::Source(error)) => {
                    self.job.check().map_err(PutError::Sink)?;
                    self.report(&format!("cannot export all pins of {}: {error}", peer.kubo.address));
                    in_doubt = true;
                }
                Err(error) => return Err(error),
            }
        }
        // Unpinned and collected since the backup began.
        in_doubt |=
            held.pins().map_err(PutError::Source)?.any(|pin| !pin.is_ok_and(|pin| !content.lacks(&pin)));
        if in_doubt && content.missing() > 0 {
            self.writer.gap(format!("{name}: the content of {} pins", content.missing()));
        }
        self.writer.end_pins(name, content, list.pins().map_err(PutError::Source)?)
    }

    /// The cluster's pins first, as they have the options, then those that clients made on single nodes.
    /// Also returns how many nodes did not list theirs. `held` receives the pins whose content a node has.
    fn gather(&mut self, peers: &[Peer], content: &mut Content, held: &mut Spool) -> Result<(Spool, usize)> {
        let (job, mut list, mut fatal) = (self.job, Spool::new(self.job)?, None);
        let mut add = |pin: Pin| {
            let added = job.check().and_then(|()| if content.add(&pin)? { list.push(&pin) } else { Ok(()) });
            added.map_err(|error| Error::from(fatal.insert(error).kind()))
        };
        // A new pin may be known only to the peer that acknowledged it.
        let pinsets = Vec::from_iter(peers.iter().map(|peer| peer.cluster_pins(&mut add)));
        let mut add_local =
            |pin: Pin| held.push(&pin).and_then(|()| if pin.name == STAGED { Ok(()) } else { add(pin) });
        let mut failed = 0;
        for (peer, pinset) in peers.iter().zip(pinsets) {
            if let Err(error) = peer.local_pins(&mut add_local).and(pinset) {
                self.report(&format!("cannot list the pins that only {} has: {error}", peer.kubo.address));
                failed += 1;
            }
        }
        fatal.map_or(Ok((list, failed)), Err)
    }

    /// Stores what the backup lacks of `wanted`, or else of this node's pins. Goes on after a pin that fails.
    fn copy_from(&self, name: &str, peer: &Peer, content: &mut Content, wanted: Option<&mut Spool>) -> Put {
        let (mut pinned, may_lack) = (Spool::new(self.job).map_err(PutError::Source)?, wanted.is_some());
        let listed = if may_lack { Ok(()) } else { peer.local_pins(&mut |pin| pinned.push(&pin)) };
        let (mut said, mut failed, mut in_a_row) = (orama_runtime::now(), listed.err(), 0);
        for pin in wanted.unwrap_or(&mut pinned).pins().map_err(PutError::Source)? {
            let pin = self.job.check().and(pin).map_err(PutError::Source)?;
            if !content.lacks(&pin) {
                continue;
            }
            self.job.say_sometimes(&mut said, || format!("{name}: {} pins left", content.missing()));
            let data = match peer.export(&pin) {
                Err(error) if may_lack && error.to_string().contains("not found locally") => continue,
                data => data.map_err(PutError::Source),
            };
            match data.and_then(|data| self.writer.content(content, &pin, self.job.watch(&pin.cid, data))) {
                Ok(()) => in_a_row = 0,
                Err(PutError::Source(error)) => {
                    in_a_row += usize::from(error.kind() != std::io::ErrorKind::Other);
                    failed = Some(orama_backup::context(&pin.cid)(error));
                }
                Err(error) => return Err(error),
            }
            if in_a_row == FAILURES_MAX {
                break;
            }
        }
        failed.map_or(Ok(()), |error| Err(PutError::Source(error)))
    }
}

//! Backs up a service's data: by its export program while it runs, or else as a tar file while it is stopped.
//! Either way it then raises an alarm if this node has no room to restore the result.

use std::io::{Error, ErrorKind, Result, Write};

use orama_actors::service::programs::{check_quota, may_export};
use orama_actors::services::StartService;
use orama_actors::shared::facts::Facts;
use orama_protocol::agent::ServiceState;
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::backup::{EXPORT_FORMAT, FilesReply, Part};
use orama_sandbox::Archive;

use super::folder::{Folder, is_up};
use crate::api::outflow::Outflows;

/// The name of a service's export among the outflows. No service has such a name.
pub fn outflow(service: &str) -> String {
    format!("{service}/export")
}

/// A held service's data may be missing or old, and a backup of it would pass for the latest.
fn check_not_held(facts: &Facts, service: &str) -> Result<()> {
    facts
        .copies
        .hold(service)
        .map_or(Ok(()), |why| Err(Error::other(format!("the node holds the service: {why}"))))
}

/// Takes the result of a check for room. The backup itself is good, whatever that says.
fn report_room(facts: &Facts, service: &str, room: Result<()>) {
    match room {
        Ok(()) => facts.alarms.clear(AlarmPrefix::RESTORE_ROOM.of(service)),
        Err(error) if error.kind() == ErrorKind::StorageFull => facts.alarms.raise(
            AlarmPrefix::RESTORE_ROOM.of(service),
            &format!("the backup of {service} could not be restored beside its data on this node: {error}"),
        ),
        Err(error) => tracing::warn!(service, "cannot find out whether a restore would have room: {error}"),
    }
}

impl Folder<'_> {
    /// `outflows` is given if the gateway can read an export.
    pub async fn back_up(&self, outflows: Option<&Outflows>) -> Result<FilesReply> {
        check_not_held(self.facts(), &self.name)?;
        let has_programs = self.policy.as_ref().is_some_and(|policy| policy.backup_programs().is_some());
        let mut reply = FilesReply::default();
        if let Some(outflows) = outflows.filter(|_| has_programs) {
            match self.obstacle_to_export() {
                Some(why) => reply.warning = Some(format!("it is backed up as files, because {why}")),
                None => {
                    reply.part = Some(self.export(outflows).await?);
                    return Ok(reply);
                }
            }
        }
        reply.part = Some(self.pack().await?);
        Ok(reply)
    }

    /// The text of the alarm, if the last backup could not be restored here.
    pub fn room_warning(&self) -> Option<String> {
        let name = AlarmPrefix::RESTORE_ROOM.of(&self.name);
        self.facts()
            .alarms
            .active()
            .into_iter()
            .find(|alarm| alarm.name == name.as_str())
            .map(|alarm| alarm.text)
    }

    fn obstacle_to_export(&self) -> Option<&'static str> {
        if !self.node.programs.are_available() {
            Some("this node has no sandbox for its export program")
        } else if !may_export(&self.facts().decisions, &self.node.volume_root, &self.name) {
            Some("a rollback could not restore an export; that ends when the release is finalized")
        } else {
            (self.state() != Some(ServiceState::Running)).then_some("it is not running")
        }
    }

    /// Returns a part without size and hash, which the gateway measures.
    async fn export(&self, outflows: &Outflows) -> Result<Part> {
        // An interrupted restore may have left a copy of the data here.
        self.discard().await?;
        let (facts, name, data) = (self.facts().clone(), self.name.clone(), self.data.clone());
        let (policy, volume_root) = (self.policy.clone(), self.node.volume_root.clone());
        let pid =
            |facts: &Facts, name: &str| facts.states.services().get(name).and_then(|service| service.pid);
        let (run, process) = (self.node.programs.begin(&name)?, pid(&facts, &name));
        outflows.start(self.facts(), &outflow(&self.name), move |output, go_on| {
            // Once the service has stopped, its folder may be replaced under the program.
            let runs_on = || match pid(&facts, &name) == process {
                true => go_on().and_then(|()| check_not_held(&facts, &name)),
                false => Err(Error::other("the service stopped during the export; try again")),
            };
            let mut output = Counted { output, bytes: 0 };
            run.export(&mut output, &runs_on)?;
            let room = Archive::footprint(&data, go_on).and_then(|(bytes, files)| {
                // The staged export shrinks while the new data grows.
                Archive::check_fits(&data, bytes.max(output.bytes), files)?;
                policy.map_or(Ok(()), |policy| check_quota(&volume_root, &policy, bytes, files))
            });
            report_room(&facts, &name, room);
            Ok(())
        })?;
        Ok(Part { name: self.name.clone(), format: EXPORT_FORMAT.into(), bytes: 0, sha256: String::new() })
    }

    async fn pack(&self) -> Result<Part> {
        let (was, data) = (self.state(), self.data.clone());
        let packed = self.while_stopped(move |archive, go_on| archive.pack(&data, go_on)).await;
        if is_up(was) {
            self.report(self.node.registry.services.ask(StartService { name: self.name.clone() }).await);
        }
        packed?;
        let data = self.data.clone();
        // The volume now holds what it would hold in a restore: the data, and the tar file.
        let room = self.work(false, move |archive, go_on| {
            archive.rehearse(&data)?;
            Archive::check_fits(&data, 0, Archive::footprint(&data, go_on)?.1)
        });
        report_room(self.facts(), &self.name, room.await);
        self.part().await
    }
}

struct Counted<'a> {
    output: &'a mut dyn Write,
    bytes: u64,
}

impl Write for Counted<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.output.write(bytes).inspect(|written| self.bytes += *written as u64)
    }

    fn flush(&mut self) -> Result<()> {
        self.output.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alarm_follows_the_last_check_that_had_a_result() {
        let facts = Facts::default();
        let alarms_after = |room: Result<()>| {
            report_room(&facts, "db", room);
            Vec::from_iter(facts.alarms.active().into_iter().map(|alarm| alarm.name))
        };
        assert_eq!(alarms_after(Err(ErrorKind::StorageFull.into())), ["restore-room-db"]);
        assert_eq!(alarms_after(Err(Error::other("the node is stopping"))), ["restore-room-db"]);
        assert!(alarms_after(Ok(())).is_empty());
    }
}

//! Prepares and starts a task: one of the profile's commands, in the service's sandbox and a cgroup of its own.

use std::os::fd::{BorrowedFd, OwnedFd};

use orama_policy::Task;

use super::backup::cgroup_name;
use super::{Preparation, Prepared, Streams, c_string};
use crate::error::{PrepareError, SpawnError};
use crate::root::{self, seed};
use crate::{Running, spawn};

impl Preparation<'_> {
    /// With `is_first`, the service has never started, and its folders and files are made as for a start. Otherwise they
    /// are left as they are. `variable` is one more `NAME=VALUE`. The caller removes the cgroup.
    pub fn prepare_task(
        &self,
        task: &Task,
        variable: Option<&str>,
        is_first: bool,
    ) -> Result<Prepared, PrepareError> {
        let arguments = task.command.args.iter().map(|it| self.policy.expand(it, self.variables)).collect();
        let (cgroup, command) = (cgroup_name(self.cgroup, "task"), Some((&*task.command.program, arguments)));
        let variable = variable.map(|pair| c_string("the environment", pair.as_bytes())).transpose()?;
        // A new version may have a further volume.
        if let Some((data, root)) = self.policy.data_dir().zip(self.policy.own_root()).filter(|_| !is_first) {
            let (path, owner) = (root::backing(self.data, data), (self.policy.uid, self.policy.gid));
            seed::make_volumes(&self.folder_of_root(), &root.volumes, &path, owner)
                .map_err(|source| PrepareError::DataDirectory { path, source })?;
        }
        let mut prepared =
            Preparation { cgroup: &cgroup, command, is_beside_service: !is_first, ..*self }.prepare()?;
        prepared.envp.extend(variable.map(|pair| pair.into_bytes_with_nul().into()));
        Ok(prepared)
    }
}

impl Prepared {
    /// Starts what [`Preparation::prepare_task`] has prepared.
    pub fn spawn_task(&self, stdout: OwnedFd, stderr: OwnedFd) -> Result<Running, SpawnError> {
        self.write_files()?;
        spawn::on_spawner(move || spawn::start(self, &self.argv, Streams { stdin: None, stdout, stderr }))?
    }

    /// Like [`Self::spawn_task`], with the temporary folders of the running service whose pidfd is given. A health check
    /// finds the service's sockets and pid files there.
    pub fn spawn_probe(
        &self,
        service: BorrowedFd<'_>,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Running, SpawnError> {
        let streams = Streams { stdin: None, stdout, stderr };
        spawn::on_spawner(move || spawn::start_beside(self, &self.argv, streams, Some(service)))?
    }
}

//! Gives a task the sandbox, variables, network and limits of its service.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use orama_sandbox::{Cgroup, Preparation};

use super::{Confined, Ready, SandboxLauncher, chain, hand_over_pipes};
use crate::shared::facts::images::ImageState;
use crate::shared::logs::mask::Mask;
use crate::shared::ports::{LaunchFailure, TaskLaunch};
use crate::shared::supervise::lock;

/// How long killed processes may take to die.
const KILL_PATIENCE: Duration = Duration::from_secs(5);

/// The cgroup of one attempt, which ends with it.
pub(super) struct Transient(Cgroup);

impl Drop for Transient {
    fn drop(&mut self) {
        if let Err(error) = self.0.empty(KILL_PATIENCE).and_then(|()| self.0.remove()) {
            tracing::warn!("cannot remove the cgroup of a task: {error}");
        }
    }
}

impl SandboxLauncher {
    pub(super) fn spawn_task(
        &self,
        launch: &TaskLaunch,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Box<Confined>, LaunchFailure> {
        let (inputs, failed) = (&self.inputs, |why: &str| LaunchFailure(why.into()));
        let policy = &(lock(&self.limits).adjust)(Arc::clone(&launch.policy));
        let image = launch.image.map(|image| match inputs.images.state(&policy.name, image) {
            Some(ImageState::Installed(installed)) => Ok(installed),
            _ => Err(failed("its image is not installed")),
        });
        let secrets = || {
            inputs.roles.with_credentials(
                &self.volume_root,
                (policy, &launch.credentials),
                self.others(policy),
            )
        };
        let (image, common) = (image.transpose()?, policy.needs_secrets().then(secrets).transpose()?);
        self.first_starts.note(policy);
        let instances = inputs.states.instances(&policy.name);
        let side = if launch.probed.is_some() { instances.newest } else { instances.serving };
        let fitted =
            lock(&self.limits).fitted(policy, &launch.policy).with_hostname(side.name(&policy.hostname));
        let variables = inputs.node.variables().ok_or_else(|| failed("the node is not enrolled yet"))?;
        let (variables, network) =
            (crate::service::plan::variables_of(policy, &variables, side), self.networks.of(policy, side)?);
        let preparation = network.iter().fold(Preparation::new(&fitted, &variables), Preparation::network);
        let preparation = common.iter().fold(preparation, Preparation::common);
        let preparation =
            image.iter().fold(preparation, |it, image| it.image(&image.root, &image.entrypoint));
        let preparation = if self.has_own_kernel { preparation } else { preparation.without_limits() };
        let due_at = launch.due_at.map(|time| format!("ORAMA_SCHEDULED_AT={time}"));
        let prepared = preparation
            .prepare_task(&launch.task, due_at.as_deref(), launch.is_first)
            .map_err(|error| chain(&error))?;
        let cgroup = Transient(prepared.cgroup().clone());
        if launch.is_first {
            lock(&self.limits).limit_disk(policy).map_err(|error| chain(&error))?;
        }
        hand_over_pipes([&stdout, &stderr], policy)?;
        let running = match &launch.probed {
            Some(service) => prepared.spawn_probe(service.pidfd(), stdout, stderr),
            None => prepared.spawn_task(stdout, stderr),
        };
        let running = running.map_err(|error| chain(&error))?;
        let mask = common.as_ref().map(|common| Mask::of(policy, &variables, common));
        let mut child = self.watched(policy, Ready { prepared, network, mask, joins: None }, running);
        child._task = Some(cgroup);
        Ok(child)
    }
}

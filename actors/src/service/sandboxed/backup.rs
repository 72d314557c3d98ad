//! Gives a service's export and import programs the same profile, variables and limits as the service.

use std::io::{Error, Read, Result, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;

use orama_policy::Policy;
use orama_sandbox::{GoOn, Oversight, Preparation};

use super::{SandboxLauncher, hand_over_pipes};
use crate::service::programs::check_quota;
use crate::shared::logs::mask::Mask;
use crate::shared::ports::BackupRunner;
use crate::shared::supervise::lock;

impl SandboxLauncher {
    fn with_preparation(
        &self,
        service: &str,
        log: &OwnedFd,
        run: impl FnOnce(Preparation<'_>, &Policy) -> Result<()>,
    ) -> Result<()> {
        let written = self.written(service).map_err(Error::other)?;
        let policy = (lock(&self.limits).adjust)(Arc::clone(&written));
        let fitted = lock(&self.limits).fitted(&policy, &written);
        let variables =
            self.inputs.node.variables().ok_or_else(|| Error::other("the node is not enrolled yet"))?;
        hand_over_pipes([log, log], &policy).map_err(Error::other)?;
        let image = self.inputs.images.image_of(service).map_err(Error::other)?;
        let common =
            policy.has_secret_env().then(|| self.common(&policy)).transpose().map_err(Error::other)?;
        let side = self.inputs.states.instances(service).newest;
        let network = self.networks.of(&policy, side).map_err(Error::other)?;
        let variables = crate::service::plan::variables_of(&policy, &variables, side);
        let preparation = network.iter().fold(Preparation::new(&fitted, &variables), Preparation::network);
        let mut preparation = common.iter().fold(preparation, Preparation::common);
        if let Some(image) = &image {
            preparation = preparation.image(&image.root, &image.entrypoint);
        }
        run(if self.has_own_kernel { preparation } else { preparation.without_limits() }, &policy)
    }
}

impl BackupRunner for SandboxLauncher {
    fn mask(&self, service: &str) -> Option<Arc<Mask>> {
        let policy = self.written(service).ok().filter(|policy| policy.needs_secrets())?;
        Some(Mask::of(&policy, &self.inputs.node.variables()?, &self.common(&policy).ok()?))
    }

    fn export(&self, service: &str, log: OwnedFd, output: &mut dyn Write, go_on: GoOn<'_>) -> Result<()> {
        self.with_preparation(service, &log, |preparation, _| {
            preparation.export(Oversight::new(&self.watcher, log.as_fd(), go_on), output)
        })
    }

    fn import(
        &self,
        service: &str,
        log: OwnedFd,
        scratch: &Path,
        input: &mut dyn Read,
        go_on: GoOn<'_>,
    ) -> Result<()> {
        self.with_preparation(service, &log, |preparation, policy| {
            let common = (!policy.files.is_empty()).then(|| self.common(policy));
            let common = common.transpose().map_err(Error::other)?;
            let preparation = common.iter().fold(preparation, Preparation::common);
            let go_on = || {
                let runs = self.inputs.states.services().get(service).is_some_and(|it| it.pid.is_some());
                go_on()
                    .and_then(|()| if runs { check_quota(&self.volume_root, policy, 0, 0) } else { Ok(()) })
            };
            preparation.import(Oversight::new(&self.watcher, log.as_fd(), &go_on), scratch, input)
        })
    }
}

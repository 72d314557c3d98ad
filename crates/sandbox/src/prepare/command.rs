//! The program, arguments, environment and working directory of a start, from the profile and from a deployed image.

use std::io;
use std::path::PathBuf;

use orama_policy::Readiness;
use zeroize::Zeroizing;

use super::{Preparation, c_string};
use crate::error::PrepareError;
use crate::root::{self, own};

impl Preparation<'_> {
    pub(super) fn command_line(&self) -> Result<(PathBuf, Vec<String>), PrepareError> {
        let (policy, failed) =
            (self.policy, |name: &str, source| PrepareError::Binary { path: name.into(), source });
        let words = match (&self.command, self.entrypoint) {
            (None, None) if policy.is_deployed() => {
                return Err(failed(&policy.name, io::Error::other("it has no image")));
            }
            (Some((binary, arguments)), None) => return Ok((binary.into(), arguments.clone())),
            (None, None) => return Ok((policy.binary.clone(), policy.expand_args(self.variables))),
            (Some((binary, arguments)), Some(_)) => {
                [&[binary.to_string_lossy().into()], &arguments[..]].concat()
            }
            (None, Some(entrypoint)) => entrypoint.command(policy, self.variables),
        };
        let Some((name, arguments)) = words.split_first() else {
            return Err(failed(&policy.name, io::Error::other("its image names no command; set `binary`")));
        };
        let search = self.environment().into_iter().find(|(name, _)| name == "PATH").unwrap_or_default().1;
        let program = own::find_program(&self.folder_of_root(), name, &search, &self.working_directory());
        Ok((program.map_err(|source| failed(name, source))?, arguments.to_vec()))
    }

    pub(super) fn working_directory(&self) -> PathBuf {
        let own = self.policy.own_root().and_then(|root| root.working_directory.as_ref());
        let own = own.or(self.policy.data_dir()).cloned().unwrap_or_else(|| "/".into());
        self.entrypoint.map_or(own, |entrypoint| entrypoint.directory(self.policy))
    }

    /// Returns the variables that hold no secret.
    fn environment(&self) -> Vec<(String, String)> {
        let mut pairs = self.entrypoint.map(|it| it.variables(self.policy)).unwrap_or_default();
        pairs.extend(self.policy.expand_env(self.variables));
        if matches!(self.policy.readiness, Readiness::Notify { .. }) {
            pairs.push(("NOTIFY_SOCKET".to_owned(), root::NOTIFY_SOCKET.to_owned()));
        }
        pairs
    }

    pub(super) fn envp(&self) -> Result<Vec<Zeroizing<Vec<u8>>>, PrepareError> {
        let plain =
            self.environment().into_iter().map(|(name, value)| Zeroizing::new(format!("{name}={value}")));
        let secret = match self.policy.has_secret_env() {
            true => self.policy.expand_secret_env(self.variables, self.common.ok_or(PrepareError::NoSecret)?),
            false => Vec::new(),
        };
        let pairs = plain.chain(secret).map(|pair| c_string("the environment", pair.as_bytes()));
        pairs.map(|pair| Ok(Zeroizing::new(pair?.into_bytes_with_nul()))).collect()
    }
}

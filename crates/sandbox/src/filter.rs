//! A profile's compiled filter in the form that the kernel takes, with a fresh ticket. The compiler is in
//! `orama_policy::filter`, where `policy check` runs it too.

use orama_policy::Seccomp;
pub use orama_policy::filter::Answer;
use orama_policy::filter::{FilterError, Input, MAX_INSTRUCTIONS, Program};

use crate::error::PrepareError;
use crate::watch::SeccompData;

/// A compiled program.
#[derive(Debug, Clone)]
pub struct Filter {
    program: Program,
    instructions: Vec<libc::sock_filter>,
    ticket: u64,
}

impl Filter {
    /// The filter of a policy. What it refuses goes to the listener in every mode: the watcher knows the mode.
    pub fn compile(seccomp: &Seccomp) -> Result<Filter, PrepareError> {
        Filter::with_ticket(|ticket| Program::compile(seccomp, ticket))
    }

    /// Sends every call to the listener but those that the child makes before it is the service, when nobody
    /// listens yet.
    pub(crate) fn tracing() -> Result<Filter, PrepareError> {
        Filter::with_ticket(Program::tracing)
    }

    fn with_ticket(
        compile: impl FnOnce(u64) -> Result<Program, FilterError>,
    ) -> Result<Filter, PrepareError> {
        let ticket = getrandom::u64().map_err(PrepareError::Random)?;
        let program = compile(ticket).map_err(|error| match error {
            FilterError::TooLarge { instructions } => {
                PrepareError::FilterTooLarge { instructions, limit: MAX_INSTRUCTIONS }
            }
            FilterError::Unconfirmed { .. } => PrepareError::FilterUnconfirmed(error),
        })?;
        let instructions = program.instructions().iter();
        let instructions = instructions
            .map(|op| libc::sock_filter { code: op.code, jt: op.jt, jf: op.jf, k: op.k })
            .collect();
        Ok(Filter { program, instructions, ticket })
    }

    /// What the calls before the service's first instruction carry as their last argument, which the kernel does not
    /// read. The service does not know it, so it cannot execute programs or leave its descriptor table as they do.
    pub(crate) fn ticket(&self) -> usize {
        self.ticket as usize
    }

    /// What the kernel wants to be given; valid as long as the filter.
    pub(crate) fn fprog(&self) -> libc::sock_fprog {
        libc::sock_fprog {
            len: self.instructions.len() as u16,
            filter: self.instructions.as_ptr().cast_mut(),
        }
    }

    /// The instructions, for whoever installs them by other means.
    pub fn instructions(&self) -> &[libc::sock_filter] {
        &self.instructions
    }

    /// Runs the program as the kernel would.
    pub fn answer(&self, data: &SeccompData) -> Answer {
        self.program.answer(&Input { arch: data.arch, number: data.number as u32, args: data.args })
    }
}

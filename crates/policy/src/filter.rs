//! Compiles seccomp rules to one BPF program: a table of what each call meets, then a binary search over it.
//! `policy check`, the image builder and the sandbox all compile here, so they cannot disagree.
//! Installing the program is the sandbox's part.

mod assemble;
// seccompiler does not build for macOS. Nodes and the image builder run on Linux.
#[cfg(target_os = "linux")]
mod compare;
mod interpret;

use std::collections::BTreeMap;
use std::fmt;

use crate::rules::{Comparison, Condition, Rule, Seccomp, Sysno};
use crate::verdict::always;
use assemble::Leaf;

/// BPF_MAXINSNS of the kernel.
pub const MAX_INSTRUCTIONS: usize = 4096;

/// The calls that the sandbox makes between installing the filter and the service's first instruction.
const BEFORE_EXEC: [Sysno; 4] = [Sysno::close_range, Sysno::dup3, Sysno::prlimit64, Sysno::execve];
/// None of them has a sixth argument.
const TICKET_ARGUMENT: u8 = 5;
/// A node's number, whichever system compiles the filter.
const ENOSYS: u32 = 38;
/// For filters that are only checked. A start draws its own ticket at random.
const ANY_TICKET: u64 = 0x0123_4567_89ab_cdef;

/// `struct sock_filter` of linux/filter.h.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Instruction {
    pub code: u16,
    pub jt: u8,
    pub jf: u8,
    pub k: u32,
}

/// The parts of `struct seccomp_data` that a filter reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Input {
    pub arch: u32,
    pub number: u32,
    pub args: [u64; 6],
}

/// What a filter does with one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    Allow,
    Errno(u32),
    /// Left to whoever holds the listener.
    Refuse,
    /// A foreign architecture: killed by the kernel in every mode.
    Kill,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FilterError {
    /// `instructions` is a lower bound.
    TooLarge { instructions: usize },
    /// Our compiler and seccompiler disagree, so one of them has a bug.
    Unconfirmed { reason: String },
}

impl fmt::Display for FilterError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FilterError::TooLarge { instructions } => write!(
                out,
                "the seccomp filter needs at least {instructions} instructions, and the kernel's limit is \
                 {MAX_INSTRUCTIONS}: use fewer `arguments`, or replace lists of values with ranges"
            ),
            FilterError::Unconfirmed { reason } => write!(
                out,
                "cannot confirm the seccomp filter with seccompiler: {reason}; report this bug with the profile"
            ),
        }
    }
}

impl std::error::Error for FilterError {}

/// A filter that fits the kernel's limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program(Vec<Instruction>);

impl Program {
    /// What the rules refuse goes to the listener in every mode. The sandbox's own last calls pass when they carry
    /// `ticket` as their sixth argument; its value does not change the program's shape.
    pub fn compile(seccomp: &Seccomp, ticket: u64) -> Result<Program, FilterError> {
        let program = Program::assemble(table(seccomp), ticket)?;
        #[cfg(target_os = "linux")]
        compare::compare(&program, seccomp, ticket).map_err(|reason| FilterError::Unconfirmed { reason })?;
        Ok(program)
    }

    /// Sends every call without the ticket to the listener.
    pub fn tracing(ticket: u64) -> Result<Program, FilterError> {
        Program::assemble(BTreeMap::new(), ticket)
    }

    fn assemble(mut leaves: BTreeMap<u32, Leaf<'_>>, ticket: u64) -> Result<Program, FilterError> {
        for call in BEFORE_EXEC.map(number) {
            let otherwise = leaves.remove(&call).map(Box::new);
            leaves.insert(call, Leaf::First(carries(ticket), otherwise));
        }
        assemble::program(&leaves).map(Program)
    }

    pub fn instructions(&self) -> &[Instruction] {
        &self.0
    }

    /// Runs the program as the kernel would.
    pub fn answer(&self, input: &Input) -> Answer {
        interpret::run(&self.0, input)
    }
}

/// Whether a service could start with these rules: [`Program::compile`] without the program.
pub fn confirm(seccomp: &Seccomp) -> Result<(), FilterError> {
    Program::compile(seccomp, ANY_TICKET).map(drop)
}

/// The size alone, which is cheap enough for every parse.
pub(crate) fn fits(seccomp: &Seccomp) -> Result<(), FilterError> {
    Program::assemble(table(seccomp), ANY_TICKET).map(drop)
}

fn carries(ticket: u64) -> Condition {
    Condition { index: TICKET_ARGUMENT, wide: true, comparison: Comparison::Eq, value: ticket }
}

/// What each call of the profile meets. A call that is not in the table is refused.
fn table(seccomp: &Seccomp) -> BTreeMap<u32, Leaf<'_>> {
    let mut leaves = BTreeMap::new();
    for rule in &seccomp.allow {
        allow(&mut leaves, rule);
    }
    for denial in seccomp.deny.iter().rev() {
        for call in &denial.syscalls {
            leaves.insert(number(*call), Leaf::Errno(denial.errno));
        }
    }
    for rule in always() {
        allow(&mut leaves, rule);
    }
    // Its flags lie in memory where no filter can look; libraries fall back to clone.
    leaves.insert(number(Sysno::clone3), Leaf::Errno(ENOSYS));
    leaves
}

fn number(call: Sysno) -> u32 {
    call.id() as u32
}

/// Adds a rule: an unconditional one swallows the others of its call.
fn allow<'r>(leaves: &mut BTreeMap<u32, Leaf<'r>>, rule: &'r Rule) {
    for call in rule.syscalls.iter().copied() {
        let alternative = rule.conditions_of(call);
        if alternative.is_empty() {
            leaves.insert(number(call), Leaf::Allow);
            continue;
        }
        match leaves.entry(number(call)).or_insert_with(|| Leaf::AllowIf(Vec::new())) {
            // Already too large to assemble. A file can list millions.
            Leaf::AllowIf(alternatives) if alternatives.len() > MAX_INSTRUCTIONS => {}
            Leaf::AllowIf(alternatives) => alternatives.push(alternative),
            Leaf::Allow | Leaf::Errno(_) | Leaf::First(..) => {}
        }
    }
}

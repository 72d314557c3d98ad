//! Runs a seccomp program as the kernel would. Knows the instructions that our assembler and seccompiler emit.

use super::assemble::{ABOVE, ALLOW, AND, ANY_BIT, AT_LEAST, EQUAL, ERRNO, JUMP, LOAD, REFUSE, RETURN};
use super::{Answer, Input, Instruction};

/// What the kernel would not have accepted kills.
pub(super) fn run(program: &[Instruction], input: &Input) -> Answer {
    let mut accumulator = 0u32;
    let mut at = 0;
    while let Some(instruction) = program.get(at) {
        at += 1;
        let k = instruction.k;
        let taken = |taken: bool| usize::from(if taken { instruction.jt } else { instruction.jf });
        match instruction.code {
            LOAD => match word(input, k) {
                Some(value) => accumulator = value,
                None => break,
            },
            AND => accumulator &= k,
            JUMP => at += k as usize,
            EQUAL => at += taken(accumulator == k),
            ABOVE => at += taken(accumulator > k),
            AT_LEAST => at += taken(accumulator >= k),
            ANY_BIT => at += taken(accumulator & k != 0),
            RETURN if k == ALLOW => return Answer::Allow,
            RETURN if k == REFUSE => return Answer::Refuse,
            RETURN if k & !0xffff == ERRNO => return Answer::Errno(k & 0xffff),
            _ => break,
        }
    }
    Answer::Kill
}

/// The 32-bit word at an offset of struct seccomp_data. No filter reads the instruction pointer, at 8.
fn word(input: &Input, offset: u32) -> Option<u32> {
    match offset {
        0 => Some(input.number),
        4 => Some(input.arch),
        16..64 if offset.is_multiple_of(4) => {
            Some((input.args[(offset as usize - 16) / 8] >> (offset % 8 * 8)) as u32)
        }
        _ => None,
    }
}

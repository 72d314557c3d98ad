//! BPF code for a table of calls: the gate, a binary search over ranges of call numbers, argument comparisons.
//! Codes and offsets are those of linux/filter.h and linux/seccomp.h.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::{FilterError, Instruction, MAX_INSTRUCTIONS};
use crate::rules::{Comparison, Condition};
use crate::verdict::X32_BIT;

pub(super) const LOAD: u16 = 0x20; // BPF_LD | BPF_W | BPF_ABS
pub(super) const AND: u16 = 0x54; // BPF_ALU | BPF_AND | BPF_K
pub(super) const JUMP: u16 = 0x05; // BPF_JMP | BPF_JA
pub(super) const EQUAL: u16 = 0x15; // BPF_JMP | BPF_JEQ | BPF_K
pub(super) const ABOVE: u16 = 0x25; // BPF_JMP | BPF_JGT | BPF_K
pub(super) const AT_LEAST: u16 = 0x35; // BPF_JMP | BPF_JGE | BPF_K
pub(super) const ANY_BIT: u16 = 0x45; // BPF_JMP | BPF_JSET | BPF_K
pub(super) const RETURN: u16 = 0x06; // BPF_RET | BPF_K
const DATA_NUMBER: u32 = 0;
const DATA_ARCH: u32 = 4;
/// Of argument 0; eight bytes each, the low word first.
const DATA_ARGS: u32 = 16;
pub(super) const AUDIT_ARCH_X86_64: u32 = 0xc000_003e;
pub(super) const ALLOW: u32 = 0x7fff_0000; // SECCOMP_RET_ALLOW
pub(super) const REFUSE: u32 = 0x7fc0_0000; // SECCOMP_RET_USER_NOTIF: the holder of the listener decides
pub(super) const ERRNO: u32 = 0x0005_0000; // SECCOMP_RET_ERRNO, with the number in the lower 16 bits
const KILL: u32 = 0x8000_0000; // SECCOMP_RET_KILL_PROCESS

/// What one call meets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Leaf<'r> {
    Allow,
    Errno(u32),
    /// Allowed when all conditions of one alternative hold, else refused.
    AllowIf(Vec<Cow<'r, [Condition]>>),
    /// Allowed when the condition holds, else as the other says.
    First(Condition, Option<Box<Leaf<'r>>>),
}

impl Leaf<'_> {
    fn alternatives(&self) -> usize {
        match self {
            Leaf::Allow | Leaf::Errno(_) => 0,
            Leaf::AllowIf(alternatives) => alternatives.len(),
            Leaf::First(_, otherwise) => 1 + otherwise.as_deref().map_or(0, Leaf::alternatives),
        }
    }
}

fn op(code: u16, jt: u8, jf: u8, k: u32) -> Instruction {
    Instruction { code, jt, jf, k }
}

/// The whole program.
pub(super) fn program(leaves: &BTreeMap<u32, Leaf<'_>>) -> Result<Vec<Instruction>, FilterError> {
    let fits = |instructions: usize| match instructions {
        0..=MAX_INSTRUCTIONS => Ok(()),
        _ => Err(FilterError::TooLarge { instructions }),
    };
    let ranges = ranges(leaves);
    // Bounds the work: an alternative takes at least a load, a jump and a return.
    fits(ranges.iter().filter_map(|range| range.leaf).map(|leaf| 3 * leaf.alternatives()).sum())?;
    let mut code = vec![
        op(LOAD, 0, 0, DATA_ARCH),
        op(EQUAL, 1, 0, AUDIT_ARCH_X86_64),
        op(RETURN, 0, 0, KILL),
        op(LOAD, 0, 0, DATA_NUMBER),
        op(ANY_BIT, 0, 1, X32_BIT),
        op(RETURN, 0, 0, KILL),
    ];
    code.extend(search(&ranges));
    fits(code.len()).map(|()| code)
}

/// From this number on until the next range begins; `None` = refused.
struct Range<'a> {
    from: u32,
    leaf: Option<&'a Leaf<'a>>,
}

/// Neighbours that meet the same share a range.
fn ranges<'a>(leaves: &'a BTreeMap<u32, Leaf<'a>>) -> Vec<Range<'a>> {
    let mut ranges = vec![Range { from: 0, leaf: None }];
    let mut next = 0;
    let mut begin = |from: u32, leaf| match ranges.last_mut() {
        Some(last) if last.leaf == leaf => {}
        Some(last) if last.from == from => last.leaf = leaf,
        _ => ranges.push(Range { from, leaf }),
    };
    for (number, leaf) in leaves {
        if *number > next {
            begin(next, None);
        }
        begin(*number, Some(leaf));
        next = number + 1;
    }
    begin(next, None);
    ranges
}

/// The call number is in the accumulator; every path ends in a return.
fn search(ranges: &[Range<'_>]) -> Vec<Instruction> {
    if let [only] = ranges {
        return leaf(only.leaf);
    }
    let (low, high) = ranges.split_at(ranges.len() / 2);
    let pivot = high[0].from;
    let (low, high) = (search(low), search(high));
    let mut code = match u8::try_from(low.len()) {
        Ok(over) => vec![op(AT_LEAST, over, 0, pivot)],
        // Too far for a conditional jump.
        Err(_) => vec![op(AT_LEAST, 0, 1, pivot), op(JUMP, 0, 0, low.len() as u32)],
    };
    code.extend(low);
    code.extend(high);
    code
}

fn leaf(meets: Option<&Leaf<'_>>) -> Vec<Instruction> {
    match meets {
        None => vec![op(RETURN, 0, 0, REFUSE)],
        Some(Leaf::Allow) => vec![op(RETURN, 0, 0, ALLOW)],
        Some(Leaf::Errno(number)) => vec![op(RETURN, 0, 0, ERRNO | (number & 0xffff))],
        Some(Leaf::AllowIf(alternatives)) => {
            let mut code: Vec<Instruction> = alternatives.iter().flat_map(|all| alternative(all)).collect();
            code.push(op(RETURN, 0, 0, REFUSE));
            code
        }
        Some(Leaf::First(condition, otherwise)) => {
            let mut code = alternative(std::slice::from_ref(condition));
            code.extend(leaf(otherwise.as_deref()));
            code
        }
    }
}

/// Where a comparison goes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum To {
    /// The instruction after this one.
    Here,
    /// The next condition.
    Holds,
    /// The next alternative.
    Fails,
}

/// Returns "allow" when all conditions hold, else runs on behind its end.
fn alternative(conditions: &[Condition]) -> Vec<Instruction> {
    let steps: Vec<Vec<(u16, u32, To, To)>> = conditions.iter().map(condition).collect();
    let length: usize = steps.iter().map(Vec::len).sum::<usize>() + 1;
    let mut code = Vec::with_capacity(length);
    for step in &steps {
        let end = code.len() + step.len();
        for (code_, k, yes, no) in step {
            // At most 17 conditions of at most six instructions: all jumps are short.
            let distance = |to: To| match to {
                To::Here => 0,
                To::Holds => (end - code.len() - 1) as u8,
                To::Fails => (length - code.len() - 1) as u8,
            };
            code.push(op(*code_, distance(*yes), distance(*no), *k));
        }
    }
    code.push(op(RETURN, 0, 0, ALLOW));
    code
}

/// One comparison as unsigned numbers; 64 bits as high word, then low word.
fn condition(condition: &Condition) -> Vec<(u16, u32, To, To)> {
    use To::{Fails, Here, Holds};
    let low_at = DATA_ARGS + 8 * u32::from(condition.index);
    let (low, high) = (condition.value as u32, (condition.value >> 32) as u32);
    let load = |offset| (LOAD, offset, Here, Here);
    let in_low: Vec<(u16, u32, To, To)> = match condition.comparison {
        Comparison::Eq => vec![(EQUAL, low, Holds, Fails)],
        Comparison::Ne => vec![(EQUAL, low, Fails, Holds)],
        Comparison::Gt => vec![(ABOVE, low, Holds, Fails)],
        Comparison::Le => vec![(ABOVE, low, Fails, Holds)],
        Comparison::Ge => vec![(AT_LEAST, low, Holds, Fails)],
        Comparison::Lt => vec![(AT_LEAST, low, Fails, Holds)],
        Comparison::MaskedEq(mask) => {
            vec![(AND, mask as u32, Here, Here), (EQUAL, low & mask as u32, Holds, Fails)]
        }
    };
    let in_high: Vec<(u16, u32, To, To)> = match condition.comparison {
        _ if !condition.wide => Vec::new(),
        Comparison::Eq => vec![(EQUAL, high, Here, Fails)],
        Comparison::Ne => vec![(EQUAL, high, Here, Holds)],
        Comparison::Gt | Comparison::Ge => vec![(ABOVE, high, Holds, Here), (EQUAL, high, Here, Fails)],
        Comparison::Lt | Comparison::Le => vec![(ABOVE, high, Fails, Here), (EQUAL, high, Here, Holds)],
        Comparison::MaskedEq(mask) => {
            let mask = (mask >> 32) as u32;
            vec![(AND, mask, Here, Here), (EQUAL, high & mask, Here, Fails)]
        }
    };
    let mut code = Vec::new();
    if condition.wide {
        code.push(load(low_at + 4));
        code.extend(in_high);
    }
    code.push(load(low_at));
    code.extend(in_low);
    code
}

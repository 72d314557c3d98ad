//! Compares a compiled filter with what seccompiler makes of the same rules: for every call number, and at the
//! edges of every condition. It starts from the rules and not from the assembler's table.
//!
//! A program of seccompiler has one action and is larger than ours, so each call gets its own programs.

use std::borrow::Cow;
use std::collections::BTreeMap;

use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch,
};

use super::assemble::{AUDIT_ARCH_X86_64, REFUSE, RETURN};
use super::{Answer, BEFORE_EXEC, ENOSYS, Input, Instruction, Program, carries, interpret};
use crate::rules::{Comparison, Condition, Rule, Seccomp, Sysno};
use crate::verdict::{X32_BIT, always};

const AUDIT_ARCH_I386: u32 = 0x4000_0003;
/// Stands for the listener, which seccompiler does not know.
const NO_MATCH: SeccompAction = SeccompAction::Trace(0);
/// Alternatives in one program. One takes at most 17 × 6 + 3 instructions, and seccompiler's limit is 4095.
const ALTERNATIVES_AT_ONCE: usize = 32;

/// Conditions that must all hold.
type Alternative<'r> = Cow<'r, [Condition]>;
/// An action, and the alternatives that lead to it.
type Step<'r> = (SeccompAction, Vec<Alternative<'r>>);

/// The first disagreement is the error.
pub(super) fn compare(program: &Program, seccomp: &Seccomp, ticket: u64) -> Result<(), String> {
    let agree = |input: Input, expected: Answer| match program.answer(&input) {
        answer if answer == expected => Ok(()),
        answer => Err(format!("{answer:?} instead of {expected:?} for {input:?}")),
    };
    let mut rules: BTreeMap<Sysno, Vec<&Rule>> = BTreeMap::new();
    for rule in &seccomp.allow {
        rule.syscalls.iter().for_each(|call| rules.entry(*call).or_default().push(rule));
    }
    let mut previous: Vec<Step<'_>> = Vec::new();
    for number in (0..=Sysno::last().id() as u32 + 1).chain([X32_BIT - 1, !X32_BIT]) {
        let steps = Sysno::new(number as usize).map_or_else(Vec::new, |call| {
            steps(call, seccomp, rules.get(&call).map(Vec::as_slice).unwrap_or_default(), ticket)
        });
        let reference = reference(number, &steps).map_err(|error| error.to_string())?;
        let mut tried = vec![[0; 6], [ticket; 6]];
        // Neighbours with the same rules share their code: one alternative shows that this call reaches it.
        let most = if steps == previous { 1 } else { usize::MAX };
        for (_, alternatives) in &steps {
            alternatives.iter().take(most).for_each(|alternative| edges(alternative, &mut tried));
        }
        for args in tried {
            let input = Input { arch: AUDIT_ARCH_X86_64, number, args };
            let mut answers = reference.iter().map(|program| interpret::run(program, &input));
            agree(input, answers.find(|answer| *answer != Answer::Refuse).unwrap_or(Answer::Refuse))?;
        }
        // These kill whatever the rules say; seccompiler does not know x32.
        agree(Input { arch: AUDIT_ARCH_I386, number, args: [0; 6] }, Answer::Kill)?;
        agree(Input { arch: AUDIT_ARCH_X86_64, number: number | X32_BIT, args: [0; 6] }, Answer::Kill)?;
        previous = steps;
    }
    Ok(())
}

/// What decides about a call, in order.
fn steps<'r>(call: Sysno, seccomp: &Seccomp, rules: &[&'r Rule], ticket: u64) -> Vec<Step<'r>> {
    let mut steps: Vec<Step<'r>> = Vec::new();
    if BEFORE_EXEC.contains(&call) {
        steps.push((SeccompAction::Allow, vec![Cow::Owned(vec![carries(ticket)])]));
    }
    let unconditional = |action| -> Step<'r> { (action, vec![Cow::Owned(Vec::new())]) };
    steps.push(if call == Sysno::clone3 {
        unconditional(SeccompAction::Errno(ENOSYS))
    } else if always().iter().any(|rule| rule.syscalls.contains(&call)) {
        unconditional(SeccompAction::Allow)
    } else if let Some(denial) = seccomp.deny.iter().find(|denial| denial.syscalls.contains(&call)) {
        unconditional(SeccompAction::Errno(denial.errno))
    } else if rules.iter().any(|rule| rule.conditions_of(call).is_empty()) {
        unconditional(SeccompAction::Allow)
    } else {
        (SeccompAction::Allow, rules.iter().copied().map(|rule| rule.conditions_of(call)).collect())
    });
    steps
}

/// seccompiler's programs for one call. The first that does not refuse decides.
fn reference(number: u32, steps: &[Step<'_>]) -> Result<Vec<Vec<Instruction>>, BackendError> {
    let instruction = |op: &seccompiler::sock_filter| {
        let k = if op.code == RETURN && op.k == u32::from(NO_MATCH) { REFUSE } else { op.k };
        Instruction { code: op.code, jt: op.jt, jf: op.jf, k }
    };
    let mut programs = Vec::new();
    for (action, alternatives) in steps {
        for some in alternatives.chunks(ALTERNATIVES_AT_ONCE) {
            // An empty list of rules always matches.
            let rules = some.iter().filter(|all| !all.is_empty()).map(|all| rule(all));
            let rules = BTreeMap::from([(i64::from(number), rules.collect::<Result<Vec<_>, _>>()?)]);
            let filter = SeccompFilter::new(rules, NO_MATCH, action.clone(), TargetArch::x86_64)?;
            programs.push(BpfProgram::try_from(filter)?.iter().map(instruction).collect());
        }
    }
    Ok(programs)
}

fn rule(conditions: &[Condition]) -> Result<SeccompRule, BackendError> {
    let translated = conditions.iter().map(|condition| {
        let length = if condition.wide { SeccompCmpArgLen::Qword } else { SeccompCmpArgLen::Dword };
        let operator = match condition.comparison {
            Comparison::Eq => SeccompCmpOp::Eq,
            Comparison::Ne => SeccompCmpOp::Ne,
            Comparison::Lt => SeccompCmpOp::Lt,
            Comparison::Le => SeccompCmpOp::Le,
            Comparison::Gt => SeccompCmpOp::Gt,
            Comparison::Ge => SeccompCmpOp::Ge,
            Comparison::MaskedEq(mask) => SeccompCmpOp::MaskedEq(mask),
        };
        SeccompCondition::new(condition.index, length, operator, condition.value)
    });
    SeccompRule::new(translated.collect::<Result<_, _>>()?)
}

/// Adds arguments that satisfy the conditions, if any are found, and the same with one argument at each edge.
fn edges(conditions: &[Condition], tried: &mut Vec<[u64; 6]>) {
    let mut inside = [0; 6];
    for condition in conditions {
        let others = || conditions.iter().filter(|other| other.index == condition.index);
        let fits = |value: &u64| others().all(|other| other.holds(&[*value; 6]));
        let joined = others().fold(0, |bits, other| bits | other.value);
        let value = others().flat_map(around).chain([joined]).find(fits);
        inside[usize::from(condition.index)] = value.unwrap_or(joined);
    }
    tried.push(inside);
    for condition in conditions {
        for value in around(condition) {
            let mut args = inside;
            args[usize::from(condition.index)] = value;
            tried.push(args);
        }
    }
}

/// The value and its neighbours in both 32-bit words; for a mask, with bits inside and outside it inverted.
fn around(condition: &Condition) -> Vec<u64> {
    let value = condition.value;
    let Comparison::MaskedEq(mask) = condition.comparison else {
        let near = |step: u64| [value.wrapping_sub(step), value.wrapping_add(step)];
        return [value].into_iter().chain(near(1)).chain(near(1 << 32)).collect();
    };
    let inside = (0..64).map(|bit| 1u64 << bit).filter(|bit| mask & bit != 0);
    let ends = inside.clone().take(1).chain(inside.rev().take(1));
    [0, !mask].into_iter().chain(ends).map(|bits| value ^ bits).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::{select, subsequence};
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::{Call, Denial, Policy, Sets, Verdict};

    const TICKET: u64 = 0x1122_3344_5566_7788;

    fn rules(more: &str) -> Seccomp {
        let text = format!(
            "version = 1\nname = 'x'\nbinary = '/x'\nuser = {{ uid = 7 }}\n[seccomp]\nmode = 'enforce'\n{more}"
        );
        Policy::parse("x.toml", &text, &Sets::none()).unwrap().seccomp.clone()
    }

    fn allow(call: &str, arguments: &str) -> String {
        format!("[[seccomp.allow]]\nsyscalls = ['{call}']\nwhy = 'x'\narguments = [{arguments}]\n")
    }

    /// Neighbours, and calls that the sandbox treats specially.
    const CALLS: [Sysno; 7] =
        [Sysno::read, Sysno::write, Sysno::clone, Sysno::fork, Sysno::execve, Sysno::unshare, Sysno::clone3];

    /// Few values, so that conditions meet each other and the arguments.
    fn any_value() -> impl Strategy<Value = u64> {
        let word = || select(vec![0, 1, 2, 0x8000_0000, 0xffff_ffff_u64]);
        (word(), word()).prop_map(|(high, low)| (high << 32) | low)
    }

    fn any_condition() -> impl Strategy<Value = Condition> {
        (0..6u8, any::<bool>(), 0..7usize, any_value(), any_value()).prop_map(
            |(index, wide, op, value, mask)| {
                let width = if wide { u64::MAX } else { u64::from(u32::MAX) };
                let comparison = match Comparison::NAMES[op].1 {
                    Comparison::MaskedEq(_) => Comparison::MaskedEq(mask & width),
                    plain => plain,
                };
                Condition { index, wide, comparison, value: value & width }
            },
        )
    }

    fn any_rule() -> impl Strategy<Value = Rule> {
        let conditions = |count: std::ops::Range<usize>| prop::collection::vec(any_condition(), count);
        let conditions = prop_oneof![1 => conditions(0..17), 3 => conditions(1..4)];
        (subsequence(CALLS.to_vec(), 1..3), conditions).prop_map(|(syscalls, conditions)| Rule {
            syscalls,
            conditions,
            ..always()[0].clone()
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        /// A false alarm of the comparison would keep a service from starting.
        #[test]
        fn any_rules_are_confirmed_and_mean_what_they_say(
            allow in prop::collection::vec(any_rule(), 0..16),
            denied in prop::collection::vec((select(CALLS.to_vec()), 1..99u32), 0..3),
            tried in prop::collection::vec(prop::array::uniform6(any_value()), 8),
        ) {
            let origin = &always()[0].origin;
            let denial = |(call, errno)| Denial { syscalls: vec![call], errno, why: String::new(), origin: origin.clone() };
            let seccomp = Seccomp { allow, deny: denied.into_iter().map(denial).collect(), ..rules("") };
            let program = Program::compile(&seccomp, TICKET).unwrap();
            for (call, args) in CALLS.iter().flat_map(|call| tried.iter().map(move |args| (call, *args))) {
                let number = call.id() as u32;
                let expected = match seccomp.judge(&Call::new(number, args)) {
                    Verdict::Always(_) | Verdict::Allowed(_) => Answer::Allow,
                    Verdict::Denied(denial) => Answer::Errno(denial.errno),
                    Verdict::Absent => Answer::Errno(ENOSYS),
                    Verdict::Foreign => Answer::Kill,
                    Verdict::Refused { .. } => Answer::Refuse,
                };
                prop_assert_eq!(program.answer(&Input { arch: AUDIT_ARCH_X86_64, number, args }), expected);
            }
        }
    }

    #[test]
    fn a_filter_that_differs_from_its_rules_is_caught() {
        let deny = |errno| format!("[[seccomp.deny]]\nsyscalls = ['bpf']\nerrno = '{errno}'\nwhy = 'x'\n");
        let kill = |first: &str| {
            allow("kill", &format!("{{ index = 0, {first} }}, {{ index = 1, op = 'gt', value = 9 }}"))
        };
        for (one, other) in [
            (allow("read", ""), allow("write", "")),
            (allow("read", ""), allow("read", "{ index = 0, value = 0 }")),
            (deny("EPERM"), deny("ENOSYS")),
            (kill("op = 'lt', value = 5"), kill("op = 'le', value = 5")),
            (kill("op = 'ne', value = 5"), kill("op = 'ne', value = 6")),
            (kill("value = 5"), kill("value = 5, bits = 64")),
            (kill("op = 'masked_eq', mask = 6, value = 2"), kill("op = 'masked_eq', mask = 2, value = 2")),
        ] {
            for (meant, compiled) in [(&one, &other), (&other, &one)] {
                let program = Program::compile(&rules(compiled), TICKET).unwrap();
                assert!(compare(&program, &rules(meant), TICKET).is_err(), "{compiled} passes for {meant}");
            }
        }
    }

    #[test]
    fn a_wrong_ticket_or_an_open_architecture_is_caught() {
        let rules = rules(&allow("read", ""));
        let program = Program::compile(&rules, TICKET).unwrap();
        for other in [TICKET ^ 1, TICKET ^ (1 << 63)] {
            assert!(compare(&program, &rules, other).is_err());
        }
        // The two returns of the gate.
        for at in [2, 5] {
            let mut open = program.clone();
            open.0[at].k = REFUSE;
            assert!(compare(&open, &rules, TICKET).unwrap_err().starts_with("Refuse instead of Kill"));
        }
    }
}

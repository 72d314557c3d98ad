//! Drops steps from a failing schedule for as long as it still fails.

/// Each try is a whole run.
const TRIES: usize = 40;

/// Tries to drop halves, then quarters, and so on; later steps first, as they are the least likely to matter.
pub fn shrink(mut steps: Vec<usize>, mut still_fails: impl FnMut(&[usize]) -> bool) -> Vec<usize> {
    let (mut size, mut tries) = (steps.len(), 0);
    while size > 1 {
        size = size.min(steps.len()).div_ceil(2);
        let mut end = steps.len();
        while end > 0 && tries < TRIES {
            let from = end.saturating_sub(size);
            let fewer = [&steps[..from], &steps[end..]].concat();
            if still_fails(&fewer) {
                steps = fewer;
            }
            (end, tries) = (from, tries + 1);
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_matter_remain() {
        let fails = |steps: &[usize]| steps.contains(&3) && steps.contains(&41);
        assert_eq!(shrink((0..70).collect(), fails), [3, 41]);
    }

    #[test]
    fn a_failure_that_needs_every_step_takes_a_bounded_number_of_runs() {
        let mut runs = 0;
        let kept = shrink((0..70).collect(), |_| {
            runs += 1;
            false
        });
        assert_eq!((kept.len(), runs), (70, TRIES));
    }
}

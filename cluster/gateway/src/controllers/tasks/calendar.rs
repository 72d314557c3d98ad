//! Follows a task's schedule. Each of its times becomes pending at most once, and one that gets no run becomes the task's problem. Pure.

use orama_policy::Schedule;

use crate::clock::rfc3339;
use crate::registry::tasks::{Problem, Record};

/// Beyond this many ranges, the two closest are joined.
const SPENT_MAX: usize = 16;
/// A clock that goes back by less is only being corrected.
const STEP_SECONDS: i64 = 300;

impl Record {
    pub(super) fn complain(&mut self, now: i64, text: String) {
        self.problem = Some(Problem { at: now, text });
    }

    fn schedule(&self) -> Option<Schedule> {
        Schedule::parse(self.terms.schedule.as_ref()?, self.terms.time_zone.as_ref()?).ok()
    }

    fn spent_until(&self, time: i64) -> Option<i64> {
        self.spent.iter().find(|(from, to)| (*from..=*to).contains(&time)).map(|(_, to)| *to)
    }

    fn spend(&mut self, range: (i64, i64)) {
        self.spent.push(range);
        self.spent.sort_unstable();
        let gap = |spent: &[(i64, i64)], index: usize| spent[index].0.saturating_sub(spent[index - 1].1);
        while let Some(index) = (1..self.spent.len()).min_by_key(|index| gap(&self.spent, *index))
            && (self.spent.len() > SPENT_MAX || gap(&self.spent, index) <= 0)
        {
            let (_, to) = self.spent.remove(index);
            self.spent[index - 1].1 = to.max(self.spent[index - 1].1);
        }
    }

    /// Returns the first time after `seen` that is not spent.
    pub(super) fn next_time(&self) -> Option<i64> {
        let (schedule, mut after) = (self.schedule()?, self.seen);
        loop {
            let next = schedule.next_after(after)?;
            let Some(end) = self.spent_until(next) else { return Some(next) };
            after = end;
        }
    }

    /// Gives up the times until now, since the registry may have lost the record of their runs.
    pub(super) fn forget(&mut self, now: i64) {
        if let Some(first) = self.pending.take().or(self.next_time().filter(|first| *first <= now)) {
            self.spend((first, now.max(first)));
            let first = rfc3339(first);
            self.complain(
                now,
                format!("may have missed its runs since {first}, as the registry was restored or recovered"),
            );
        }
        self.seen = self.seen.max(now);
        self.runs.iter_mut().for_each(|run| run.ticket.clear());
    }

    /// Passes over the times that the schedule has only in the previous release. A leader of that release may have left
    /// one pending, and after a rollback it would report those after `seen` as missed.
    fn skip_previous_times(&mut self, now: i64) {
        let Some(schedule) = self.schedule() else { return };
        let Some(previous) = schedule.in_previous_release() else { return };
        let is_obsolete = |time: i64| previous.contains(time) && !schedule.contains(time);
        self.pending = self.pending.filter(|due| !is_obsolete(*due));
        let has_passed = previous.last_until(now).is_some_and(|last| last > self.seen && is_obsolete(last));
        if has_passed && self.next_time().is_none_or(|next| next > now) {
            self.seen = now;
        }
    }

    /// Makes the last time that has come the pending one.
    pub(super) fn follow_schedule(&mut self, now: i64) {
        if now < self.seen {
            if self.seen - now > STEP_SECONDS && self.terms.schedule.is_some() {
                let text = format!(
                    "repeats no run, although the nodes' clocks went back from {}",
                    rfc3339(self.seen)
                );
                self.complain(now, text);
            }
            self.seen = now;
        }
        self.skip_previous_times(now);
        if let Some(first) = self.next_time().filter(|first| *first <= now) {
            let last = self
                .schedule()
                .and_then(|it| it.last_until(now))
                .filter(|last| self.spent_until(*last).is_none());
            if let Some(missed) = self.pending.or((last != Some(first)).then_some(first)) {
                self.complain(now, format!("has missed the run of {}", rfc3339(missed)));
            }
            last.into_iter().for_each(|last| self.spend((last, last)));
            (self.pending, self.seen) = (last, now);
        }
        let limit = self.terms.catch_up_seconds;
        let is_late = |due: &mut i64| {
            limit.is_some_and(|limit| u64::try_from(now - *due).is_ok_and(|late| late > limit))
        };
        if let Some(missed) = self.pending.take_if(is_late) {
            self.complain(
                now,
                format!("has missed the run of {}, which could not start in time", rfc3339(missed)),
            );
        }
    }
}

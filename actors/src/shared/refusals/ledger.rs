//! Counts refused system calls by kind, without I/O or a clock. A kind is one system call with one shape of
//! arguments. Every collection is bounded, because an untrusted service decides which calls it makes.

use std::collections::{BTreeMap, HashMap};

use jiff::Timestamp;
use orama_policy::{Call, Consequence, Shape};
use orama_protocol::refusals::REFUSAL_KINDS_MAX;

/// The most kinds listed for one system call, so that a program that tries every `ioctl` cannot fill the
/// list.
pub(crate) const SHAPES_MAX: usize = 16;
/// The most pairs of call and action that get their own counter, per service. This is twice the number of
/// calls in a whole profile. Further calls are counted as [`OTHER`].
pub(crate) const COUNTERS_MAX: usize = 128;
/// The name under which calls without their own counter are counted.
pub const OTHER: &str = "other";
/// The most characters kept of a string argument.
const TEXT_CHARS: usize = 200;

#[derive(Debug, Default)]
pub struct Ledger {
    services: BTreeMap<String, Page>,
}

/// The refused calls of one service.
#[derive(Debug, Default)]
pub struct Page {
    /// The kinds, in the order in which they were first seen.
    kinds: Vec<Kind>,
    by_shape: HashMap<Shape, usize>,
    shapes: HashMap<u32, usize>,
    counters: BTreeMap<(String, &'static str), u64>,
    total: u64,
    unlisted: u64,
    last_kill: Option<Call>,
    first_blocked: Option<Call>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kind {
    /// The first call of this kind.
    pub call: Call,
    pub count: u64,
    /// What happened to the most recent call of this kind.
    pub action: Consequence,
    pub first_seen: Timestamp,
    pub last_seen: Timestamp,
}

/// What recording a call did to the list, which decides whether the call is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum News {
    NewKind,
    Known,
    /// The list is full, and this is the first call that did not fit.
    Full,
    /// The list is full, and an earlier call has already returned `Full`.
    Unlisted,
}

impl Ledger {
    pub fn record(&mut self, service: &str, call: Call, action: Consequence, now: Timestamp) -> News {
        // Look up by reference first, to avoid allocating the key for every refused call.
        if !self.services.contains_key(service) {
            self.services.insert(service.to_owned(), Page::default());
        }
        let Some(page) = self.services.get_mut(service) else { return News::Unlisted };
        page.record(call, action, now)
    }

    /// Clears the last kill and the first blocked call before a service starts, so that whatever is recorded
    /// afterwards belongs to the new run.
    pub(crate) fn forget_kill(&mut self, service: &str) {
        if let Some(page) = self.services.get_mut(service) {
            (page.last_kill, page.first_blocked) = (None, None);
        }
    }

    pub(super) fn forget(&mut self, service: &str) {
        self.services.remove(service);
    }

    /// Keeps only the kinds for which `keep` is true in the service's list.
    pub fn retain(&mut self, service: &str, keep: impl Fn(&Call) -> bool) {
        let Some(page) = self.services.get_mut(service) else { return };
        let mut shapes: Vec<(Shape, usize)> = page.by_shape.drain().collect();
        shapes.sort_by_key(|(_, index)| *index);
        page.shapes.clear();
        for ((shape, _), kind) in shapes.into_iter().zip(std::mem::take(&mut page.kinds)) {
            if keep(&kind.call) {
                *page.shapes.entry(kind.call.number).or_default() += 1;
                page.by_shape.insert(shape, page.kinds.len());
                page.kinds.push(kind);
            } else {
                page.unlisted = 0;
            }
        }
    }

    pub fn page(&self, service: &str) -> Option<&Page> {
        self.services.get(service)
    }

    pub fn pages(&self) -> impl Iterator<Item = (&str, &Page)> {
        self.services.iter().map(|(name, page)| (name.as_str(), page))
    }
}

impl Page {
    fn record(&mut self, mut call: Call, action: Consequence, now: Timestamp) -> News {
        self.total = self.total.saturating_add(1);
        self.count(&call, action);
        let shape = call.shape();
        let news = if let Some(kind) = self.by_shape.get(&shape).and_then(|index| self.kinds.get_mut(*index))
        {
            kind.count = kind.count.saturating_add(1);
            kind.action = action;
            kind.last_seen = now;
            News::Known
        } else {
            self.add(shape, &mut call, action, now)
        };
        if action != Consequence::Runs && self.first_blocked.is_none() {
            clean(self.first_blocked.insert(call.clone()));
        }
        if action == Consequence::Killed {
            clean(&mut call);
            self.last_kill = Some(call);
        }
        news
    }

    fn add(&mut self, shape: Shape, call: &mut Call, action: Consequence, now: Timestamp) -> News {
        let shapes = self.shapes.entry(call.number).or_default();
        if self.kinds.len() >= REFUSAL_KINDS_MAX || *shapes >= SHAPES_MAX {
            // Undo the entry created above, so that unlisted system call numbers cannot grow this map.
            if *shapes == 0 {
                self.shapes.remove(&call.number);
            }
            self.unlisted = self.unlisted.saturating_add(1);
            return if self.unlisted == 1 { News::Full } else { News::Unlisted };
        }
        *shapes += 1;
        clean(call);
        self.by_shape.insert(shape, self.kinds.len());
        let kind = Kind { call: call.clone(), count: 1, action, first_seen: now, last_seen: now };
        self.kinds.push(kind);
        News::NewKind
    }

    fn count(&mut self, call: &Call, action: Consequence) {
        let mut key = (call.name(), action_word(action));
        if !self.counters.contains_key(&key) && self.counters.len() >= COUNTERS_MAX {
            key.0 = OTHER.to_owned();
        }
        let counter = self.counters.entry(key).or_default();
        *counter = counter.saturating_add(1);
    }

    pub fn kinds(&self) -> &[Kind] {
        &self.kinds
    }

    /// Returns the number of calls for each system call name and action.
    pub fn counters(&self) -> impl Iterator<Item = (&str, &'static str, u64)> {
        self.counters.iter().map(|((name, action), count)| (name.as_str(), *action, *count))
    }

    /// Returns the number of refused calls, listed or not.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the number of calls whose kind did not fit into the list.
    pub fn unlisted(&self) -> u64 {
        self.unlisted
    }

    /// Returns the first call of this run that the sandbox did not execute.
    pub(crate) fn first_blocked(&self) -> Option<&Call> {
        self.first_blocked.as_ref()
    }

    pub(crate) fn last_kill(&self) -> Option<&Call> {
        self.last_kill.as_ref()
    }
}

/// Returns `ran`, `killed` or `errno`.
pub(crate) fn action_word(action: Consequence) -> &'static str {
    match action {
        Consequence::Runs => "ran",
        Consequence::Killed => "killed",
        Consequence::Errno(_) => "errno",
    }
}

/// Truncates string arguments and replaces their control characters. They come from the service's memory, and
/// end up in logs and in TOML that an operator pastes into a profile.
fn clean(call: &mut Call) {
    for text in call.texts.iter_mut().flatten() {
        *text = text.chars().map(|c| if c.is_control() { '?' } else { c }).take(TEXT_CHARS).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOCKET: u32 = 41;
    const IOCTL: u32 = 16;
    const OPENAT: u32 = 257;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn calls_of_one_shape_are_one_kind() {
        let mut ledger = Ledger::default();
        let mut call = Call::new(OPENAT, [1, 2, 0, 0, 0, 0]);
        call.texts[1] = Some("/etc/shadow\n[[seccomp.allow]]".repeat(100));
        assert_eq!(ledger.record("rqlite", call.clone(), Consequence::Runs, at(1)), News::NewKind);
        assert_eq!(ledger.record("rqlite", call.clone(), Consequence::Killed, at(2)), News::Known);
        assert_eq!(ledger.record("gateway", call, Consequence::Errno(1), at(3)), News::NewKind);
        let page = ledger.page("rqlite").unwrap();
        let kind = &page.kinds()[0];
        assert_eq!((kind.count, kind.action), (2, Consequence::Killed));
        assert_eq!((kind.first_seen, kind.last_seen), (at(1), at(2)));
        let text = kind.call.texts[1].clone().unwrap();
        assert!(text.len() == TEXT_CHARS && !text.contains('\n'), "{text}");
        assert_eq!(page.last_kill().unwrap().number, OPENAT);
        let counted: Vec<_> = page.counters().collect();
        assert_eq!(counted, [("openat", "killed", 1), ("openat", "ran", 1)]);
        ledger.forget_kill("rqlite");
        assert_eq!(ledger.page("rqlite").unwrap().last_kill(), None);
        assert_eq!(ledger.pages().count(), 2);
    }

    #[test]
    fn dropping_kinds_makes_room_in_a_full_list_and_keeps_the_others_counting() {
        let mut ledger = Ledger::default();
        let record = |ledger: &mut Ledger, number| {
            ledger.record("app", Call::new(number, [0; 6]), Consequence::Runs, at(1))
        };
        let news: Vec<News> =
            (1000..).take(REFUSAL_KINDS_MAX + 1).map(|number| record(&mut ledger, number)).collect();
        assert_eq!(news.last(), Some(&News::Full));
        ledger.retain("app", |call| call.number == 1005);
        assert_eq!((record(&mut ledger, 1005), record(&mut ledger, 2000)), (News::Known, News::NewKind));
        let kinds = ledger.page("app").unwrap().kinds().iter().map(|kind| (kind.call.number, kind.count));
        assert_eq!(kinds.collect::<Vec<_>>(), [(1005, 2), (2000, 1)]);
    }

    #[test]
    fn a_program_that_tries_everything_fills_its_own_page_and_no_more() {
        let mut ledger = Ledger::default();
        let mut full = 0;
        for number in 0..100_000 {
            let call = Call::new(number, [u64::from(number); 6]);
            full += usize::from(ledger.record("hostile", call, Consequence::Errno(1), at(1)) == News::Full);
        }
        let page = ledger.page("hostile").unwrap();
        assert_eq!(full, 1, "said once");
        assert_eq!(page.kinds().len(), REFUSAL_KINDS_MAX);
        assert_eq!((page.total(), page.unlisted()), (100_000, 100_000 - REFUSAL_KINDS_MAX as u64));
        assert_eq!(page.counters().count(), COUNTERS_MAX + 1);
        assert_eq!(page.counters().map(|(_, _, count)| count).sum::<u64>(), 100_000);
        assert!(page.shapes.len() <= REFUSAL_KINDS_MAX);
        let socket = Call::new(SOCKET, [16, 3, 0, 0, 0, 0]);
        assert_eq!(ledger.record("rqlite", socket, Consequence::Runs, at(1)), News::NewKind);
    }

    #[test]
    fn one_call_does_not_take_all_the_room() {
        let mut ledger = Ledger::default();
        for request in 0..1000 {
            let call = Call::new(IOCTL, [0, request, 0, 0, 0, 0]);
            ledger.record("hostile", call, Consequence::Errno(1), at(1));
        }
        assert!(ledger.page("hostile").unwrap().kinds().len() <= SHAPES_MAX);
        let socket = Call::new(SOCKET, [16, 3, 0, 0, 0, 0]);
        assert_eq!(ledger.record("hostile", socket, Consequence::Runs, at(1)), News::NewKind);
    }
}

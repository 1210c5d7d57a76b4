//! The order in which passwords are checked: whoever guesses waits, and nobody else.
//!
//! ```text
//!   source A   ann bob ann ann ann ..  --+   one check at a time for each source, in turns
//!   source B   eve                     --+--> a few checks at a time
//!
//!   ann from A is wrong: pause 100 ms | wrong: 200 ms | wrong: 400 ms | .. 1 s | right: no pause
//! ```
//! A password check takes long on purpose, so that stolen hashes are worth little. So a client that
//! guesses costs the member much, and others wait with it. Here each source gets its turn, and
//! after a wrong password only the same user from the same source has to wait. A pause never grows
//! so long that somebody who shares the source with a guesser is locked out.
//!
//! Invariants:
//! - O1. No more checks run than allowed, and at most one for each source.
//! - O2. What is remembered and what waits is bounded, whatever clients send.
//!
//! Not here: the check itself, threads.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::digest::Digest;
use crate::types::Ticks;

/// The first pause after a wrong password, and the longest one: etcdctl waits 2 s for a log-in.
const PAUSES: (Ticks, Ticks) = (Ticks::from_millis(100), Ticks::from_millis(1000));
/// Attempts of one source that may always wait. Users who were wrong leave their places slowly: once half are taken,
/// they get one each.
const WAITING_EACH: usize = 64;
/// A source may exceed that in a burst, as many clients behind one proxy do, while fewer than this many attempts of
/// all sources wait.
const BURST: usize = 1024;
/// Sources that may have something waiting.
const SOURCES: usize = 4096;
/// Users by source whose failures are remembered, and for how long after the last one.
const REMEMBERED: (usize, Ticks) = (8192, Ticks::from_millis(600_000));

/// Where an attempt comes from: an address, or the network of one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Source(pub u64);

/// One attempt to log in. The driver numbers them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Attempt(pub u64);

/// Too many attempts of this source wait, or too many sources.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Crowded;

/// A hash of the name: names are as long as clients like.
type User = u64;

/// All attempts to log in.
#[derive(Debug)]
pub struct LogIns {
    /// How many checks may run.
    parallel: usize,
    now: Ticks,
    waiting: BTreeMap<Source, VecDeque<(Attempt, User)>>,
    running: BTreeMap<Attempt, (Source, User)>,
    failures: BTreeMap<(Source, User), Failures>,
    /// The source that had the last turn.
    last: Option<Source>,
}

#[derive(Clone, Copy, Debug)]
struct Failures {
    count: u32,
    /// The next check may not begin before.
    until: Ticks,
}

impl LogIns {
    /// No attempts. `parallel` checks may run at a time: they should leave most of the machine to
    /// other work.
    #[must_use]
    pub fn new(parallel: usize) -> Self {
        Self {
            parallel: parallel.max(1),
            now: Ticks(0),
            waiting: BTreeMap::new(),
            running: BTreeMap::new(),
            failures: BTreeMap::new(),
            last: None,
        }
    }

    /// Time has passed.
    pub fn tick(&mut self, ticks: Ticks) {
        self.now.0 += ticks.0;
    }

    /// A client wants to log in as `user`.
    pub fn arrive(&mut self, attempt: Attempt, source: Source, user: &str) -> Result<(), Crowded> {
        let is_new = !self.waiting.contains_key(&source);
        if is_new && self.waiting.len() >= SOURCES {
            return Err(Crowded);
        }
        let allows_burst = self.waiting.values().map(VecDeque::len).sum::<usize>() < BURST;
        let queue = self.waiting.entry(source).or_default();
        let mut digest = Digest::new(0);
        digest.bytes(user.as_bytes());
        let user = digest.finish();
        let was_wrong = self.failures.contains_key(&(source, user));
        let insists = was_wrong && queue.iter().any(|(_, waiting)| *waiting == user);
        let limit = match (insists, allows_burst) {
            (true, _) => WAITING_EACH / 2,
            (false, true) => BURST,
            (false, false) => WAITING_EACH,
        };
        if queue.len() >= limit {
            return Err(Crowded);
        }
        queue.push_back((attempt, user));
        Ok(())
    }

    /// The next attempt whose password is to be checked now; none: nothing is due.
    pub fn begin(&mut self) -> Option<Attempt> {
        if self.waiting.is_empty() || self.running.len() >= self.parallel {
            return None;
        }
        let busy: BTreeSet<Source> = self.running.values().map(|(source, _)| *source).collect();
        let last = self.last;
        let behind = self.waiting.keys().filter(|source| Some(**source) > last);
        let before = self.waiting.keys().filter(|source| Some(**source) <= last);
        let mut turns = behind.chain(before).filter(|source| !busy.contains(source));
        let (source, at) = turns.find_map(|source| Some((*source, self.due(*source)?)))?;
        let queue = self.waiting.get_mut(&source)?;
        let (attempt, user) = queue.remove(at)?;
        if queue.is_empty() {
            self.waiting.remove(&source);
        }
        self.last = Some(source);
        self.running.insert(attempt, (source, user));
        Some(attempt)
    }

    /// A check has ended.
    pub fn finish(&mut self, attempt: Attempt, right: bool) {
        let Some(key) = self.running.remove(&attempt) else { return };
        if right {
            self.failures.remove(&key);
            return;
        }
        self.forget();
        let before = self.failures.get(&key).map_or(0, |failures| failures.count);
        let pause = PAUSES.0.0.saturating_mul(1 << before.min(16)).min(PAUSES.1.0);
        let failures = Failures { count: before + 1, until: Ticks(self.now.0 + pause) };
        self.failures.insert(key, failures);
    }

    /// There will be no check of this attempt, though it was its turn.
    pub fn skip(&mut self, attempt: Attempt) {
        self.running.remove(&attempt);
    }

    /// The client of an attempt has gone. If its check runs, that goes on.
    pub fn leave(&mut self, attempt: Attempt) {
        self.waiting.retain(|_, queue| {
            queue.retain(|(waiting, _)| *waiting != attempt);
            !queue.is_empty()
        });
    }

    /// The time until an attempt that waits is due; none if nothing waits for time to pass.
    #[must_use]
    pub fn rest(&self) -> Option<Ticks> {
        let waiting = self.waiting.iter();
        let waiting =
            waiting.flat_map(|(source, queue)| queue.iter().map(|(_, user)| (*source, *user)));
        let until =
            waiting.filter_map(|key| self.failures.get(&key)).map(|failures| failures.until);
        until.filter(|until| *until > self.now).min().map(|until| Ticks(until.0 - self.now.0))
    }

    /// The place of the first attempt of a source that need not wait any longer.
    fn due(&self, source: Source) -> Option<usize> {
        self.waiting[&source].iter().position(|(_, user)| {
            self.failures.get(&(source, *user)).is_none_or(|failures| failures.until <= self.now)
        })
    }

    /// Makes room for one more failure (O2).
    fn forget(&mut self) {
        if self.failures.len() < REMEMBERED.0 {
            return;
        }
        let now = self.now;
        self.failures.retain(|_, failures| now.0 < failures.until.0 + REMEMBERED.1.0);
        if self.failures.len() >= REMEMBERED.0 {
            let oldest = self.failures.iter().min_by_key(|(_, failures)| failures.until);
            if let Some(key) = oldest.map(|(key, _)| *key) {
                self.failures.remove(&key);
            }
        }
    }
}

//! What a program has experienced in a run, in bounded memory.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;
use std::time::Duration;

use quorate_sim::run::world::session::Applied;

use super::findings::{Finding, Findings, Line};
use crate::aimed::MAX_TARGET;

/// A report has this many of the first lines of a kind, and this many of the last.
const SHOWN_LINES: usize = 10;
/// It has this many reasons for unsupported requests, and as many TTLs.
const MAX_REASONS: usize = 5;
const MAX_REASON_CHARS: usize = 200;
/// The effects of this many calls are known, which is as many as a timeline has.
const MAX_WRITES: usize = 50_000;
const MAX_TTLS: usize = 100;

#[derive(Default)]
pub(crate) struct Observer {
    pub findings: Findings,
    pub canceled_watches: FirstAndLast,
    pub failed_calls: FirstAndLast,
    expired_leases: FirstAndLast,
    /// The calls of etcd's API that were supported.
    pub calls: u64,
    /// The number of requests for each reason.
    unsupported: BTreeMap<String, u64>,
    pub has_met_fault: bool,
    pub has_watched: bool,
    pub has_written: bool,
    /// Whether the program has exited, so that its streams end without being failures.
    pub has_exited: bool,
    pub was_stable_at_end: bool,
    /// The TTLs of leases with keys, and whether a fault had the time to expire one of them.
    ttls: BTreeMap<Duration, bool>,
    /// The writes whose outcome the program does not know, by the numbers of their calls.
    writes: BTreeMap<u64, Effect>,
}

enum Effect {
    None,
    /// A Lock or Campaign call has no key, or has removed it again.
    Contending,
    /// It has left its key, which holds the lock or waits for it.
    Queued(Duration, i64),
    Acquired(Duration),
    Revision(Duration, i64),
    FailedComparison(Duration),
}

#[derive(Default)]
pub(crate) struct FirstAndLast {
    first: Vec<Line>,
    last: VecDeque<Line>,
    count: usize,
}

impl FirstAndLast {
    pub(crate) fn add(&mut self, line: Line) {
        self.count += 1;
        if self.first.len() < SHOWN_LINES {
            return self.first.push(line);
        }
        if self.last.len() == SHOWN_LINES {
            self.last.pop_front();
        }
        self.last.push_back(line);
    }

    pub(crate) fn first(&self) -> Option<&Line> {
        self.first.first()
    }

    fn report(&self, heading: &str) -> String {
        if self.count == 0 {
            return String::new();
        }
        let mut text = format!("{heading} ({}):\n", self.count);
        text.extend(self.first.iter().map(|line| format!("{line}\n")));
        let omitted = self.count - self.first.len() - self.last.len();
        if omitted > 0 {
            let _ = writeln!(text, "            ... {omitted} more");
        }
        text.extend(self.last.iter().map(|line| format!("{line}\n")));
        text
    }
}

impl Observer {
    pub(crate) fn on_fault(&mut self) {
        self.has_met_fault = true;
    }

    pub(crate) fn on_unsupported(&mut self, reason: &str) {
        let mut reason = format!("{reason:.MAX_REASON_CHARS$}");
        if self.unsupported.len() >= MAX_REASONS && !self.unsupported.contains_key(&reason) {
            "other requests".clone_into(&mut reason);
        }
        *self.unsupported.entry(reason).or_default() += 1;
    }

    /// Records a lease with keys, while faults can continue for `time_left`.
    pub(crate) fn on_lease_held(&mut self, ttl: Duration, time_left: Duration) {
        if self.ttls.len() < MAX_TTLS || self.ttls.contains_key(&ttl) {
            *self.ttls.entry(ttl).or_default() |= ttl < time_left && ttl <= MAX_TARGET;
        }
    }

    pub(crate) fn on_write(&mut self, call: u64, is_contender: bool) {
        self.has_written = true;
        // The first ones stay, because the report has them.
        if self.writes.len() == MAX_WRITES
            && let Some(oldest) = self.writes.keys().nth(SHOWN_LINES).copied()
        {
            self.writes.remove(&oldest);
        }
        self.writes.insert(call, if is_contender { Effect::Contending } else { Effect::None });
    }

    /// Records that the program has learned the outcome of a call.
    pub(crate) fn on_outcome(&mut self, call: u64) {
        self.writes.remove(&call);
    }

    pub(crate) fn on_acquired(&mut self, call: u64, now: Duration) {
        self.writes.entry(call).and_modify(|effect| *effect = Effect::Acquired(now));
    }

    pub(crate) fn on_applied(&mut self, time: Duration, applied: Applied) {
        let (call, effect) = match applied {
            Applied::Write(call, revision) | Applied::WriteWithoutPut(call, revision) => {
                (call, Effect::Revision(time, revision))
            }
            Applied::FailedComparison(call) => (call, Effect::FailedComparison(time)),
            Applied::Expiry(lease) => {
                let line = Line { time, text: format!("lease {} expires", lease.0) };
                self.expired_leases.add(line.clone());
                return self.findings.on_lease_expired(lease, line);
            }
        };
        let Some(known) = self.writes.get_mut(&call) else { return };
        *known = match (&*known, applied) {
            (Effect::None, _) => effect,
            (Effect::Contending, Applied::Write(_, revision)) => Effect::Queued(time, revision),
            (Effect::Queued(..), Applied::WriteWithoutPut(..)) => Effect::Contending,
            _ => return,
        };
    }

    /// Adds its true effect to a line about a write whose outcome the program does not know.
    pub(crate) fn with_effect(&self, line: &str) -> String {
        let effect = call_with_unknown_outcome(line).map(|call| self.effect(call));
        format!("{line}{}", effect.unwrap_or_default())
    }

    /// Returns a clause on what a call has done, if it is a write whose outcome was unknown.
    pub(crate) fn effect(&self, call: u64) -> String {
        let Some(effect) = self.writes.get(&call) else { return String::new() };
        let at = |time: &Duration| format!("at {:.3} s", time.as_secs_f64());
        match effect {
            // The write may still be in a log that has no leader.
            Effect::None | Effect::Contending if !self.was_stable_at_end => {
                "; it did not take effect before the run ended".to_owned()
            }
            Effect::None | Effect::Contending => "; it did not take effect".to_owned(),
            Effect::Queued(time, revision) => format!(
                "; it took effect {} (revision {revision}), and left its key to the lease",
                at(time)
            ),
            Effect::Acquired(time) => format!("; it took effect {}", at(time)),
            Effect::Revision(time, revision) => {
                format!("; it took effect {} (revision {revision})", at(time))
            }
            Effect::FailedComparison(time) => {
                format!("; it took effect {}, with a failed comparison", at(time))
            }
        }
    }

    /// Lists the reasons for which requests were refused as unsupported, if there are any.
    pub(crate) fn unsupported(&self) -> Option<String> {
        let reasons =
            self.unsupported.iter().map(|(reason, count)| format!("\n  {reason} ({count})"));
        (!self.unsupported.is_empty()).then(|| reasons.collect())
    }

    /// Returns the shortest TTLs that no fault could outlast.
    pub(crate) fn safe_ttls(&self) -> impl Iterator<Item = Duration> {
        let safe = self.ttls.iter().filter(|(_, could_expire)| !**could_expire);
        safe.map(|(ttl, _)| *ttl).take(MAX_REASONS)
    }

    /// Returns the findings of a program that ends now.
    pub(crate) fn on_exit(&mut self, now: Duration) -> Vec<Finding> {
        self.has_exited = true;
        std::mem::take(&mut self.findings).finish(now)
    }

    pub(crate) fn report(&self) -> String {
        [
            self.canceled_watches.report("Canceled watches"),
            self.expired_leases.report("Expired leases"),
            self.failed_calls.report("Failed calls"),
        ]
        .concat()
    }
}

/// Returns the number in a line such as `1.000 s  c5 #12 unknown: the program gave up`.
fn call_with_unknown_outcome(line: &str) -> Option<u64> {
    let (before, rest) = line.split_once(" #")?;
    let (number, rest) = rest.split_once(' ')?;
    let is_of_client = before.rsplit(' ').next()?.strip_prefix('c')?.parse::<u64>().is_ok();
    if is_of_client && rest.starts_with("unknown: ") { number.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_abandoned_lock_has_taken_effect_unless_its_key_was_removed() {
        let mut observer = Observer { was_stable_at_end: true, ..Observer::default() };
        observer.on_write(7, true);
        let mut line_after = |applied| {
            observer.on_applied(Duration::from_secs(2), applied);
            observer.with_effect("c1 #7 unknown: the program gave up")
        };
        assert!(line_after(Applied::WriteWithoutPut(7, 1)).ends_with("it did not take effect"));
        assert!(line_after(Applied::Write(7, 2)).contains("took effect at 2.000 s (revision 2)"));
        assert!(line_after(Applied::WriteWithoutPut(7, 3)).ends_with("it did not take effect"));
    }
}

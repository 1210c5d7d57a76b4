//! Recognizes three mistakes from a program's calls alone.
//!
//! Each one is a suspicion that later calls can clear. It becomes a finding only if the program runs
//! for [`GRACE`] after its evidence, because a correct one needs time to react.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use quorate_core::types::LeaseId;

use crate::watch_keys::Keys;

pub(crate) const GRACE: Duration = Duration::from_secs(10);
/// A lease is dead once this many writes have been refused, over at least this time.
const REFUSED_WRITES: usize = 3;
const REFUSAL_SPAN: Duration = Duration::from_secs(5);
/// The limit on each kind of record. Beyond it, the oldest ones are forgotten.
const MAX_RECORDS: usize = 4096;

/// A line of the report about a call or a lease.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub time: Duration,
    pub text: String,
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:8.3} s  {}", self.time.as_secs_f64(), self.text)
    }
}

/// A kind of finding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mistake {
    /// A watch was canceled by a compaction, and not replaced.
    DeadWatch,
    /// The program kept writing with an expired lease.
    DeadLease,
    /// The last read of a watched key failed.
    LostResynchronization,
}

impl Mistake {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::DeadWatch, Self::DeadLease, Self::LostResynchronization];

    /// Returns its name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::DeadWatch => "dead-watch",
            Self::DeadLease => "dead-lease",
            Self::LostResynchronization => "lost-resynchronization",
        }
    }

    pub(crate) fn usual_fix(self) -> &'static str {
        match self {
            Self::DeadWatch => {
                "when a watch is canceled, read its keys again, and watch from the revision after \
                 that read"
            }
            Self::DeadLease => {
                "on \"requested lease not found\", or when its keep-alive ends, grant a new lease \
                 and write its keys again"
            }
            Self::LostResynchronization => {
                "retry the read until it succeeds, and watch from the revision after it"
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct Finding {
    pub mistake: Mistake,
    pub summary: String,
    /// The time from which the program could have reacted.
    pub time: Duration,
    pub evidence: Vec<Line>,
}

#[derive(Default)]
pub(crate) struct Findings {
    /// The watches that a compaction has canceled, until their keys are read or watched again.
    canceled: VecDeque<(Keys, [Line; 2])>,
    /// The last reads of their keys, unless they have succeeded.
    reads: VecDeque<Read>,
    watched: BTreeMap<Keys, Watched>,
    expired: VecDeque<ExpiredLease>,
    dead_leases: Vec<Finding>,
}

struct Read {
    keys: Keys,
    call: u64,
    failure: Option<Line>,
}

struct Watched {
    /// The latest request for a watch on these keys.
    request: Line,
    open: usize,
    /// When the program itself closed the last of them.
    closed_at: Option<Duration>,
}

struct ExpiredLease {
    id: LeaseId,
    expiry: Line,
    /// The first refused writes, and the latest one.
    refusals: Vec<Line>,
}

impl Findings {
    pub(crate) fn on_read(&mut self, call: u64, ranges: &[Keys]) {
        for keys in ranges {
            self.canceled.retain(|(canceled, _)| !canceled.overlaps(keys));
            self.reads.retain(|read| !read.keys.overlaps(keys));
        }
        for keys in ranges {
            push(&mut self.reads, Read { keys: keys.clone(), call, failure: None });
        }
    }

    pub(crate) fn on_read_succeeded(&mut self, call: u64) {
        self.reads.retain(|read| read.call != call);
    }

    pub(crate) fn on_read_failed(&mut self, call: u64, failure: &Line) {
        for read in self.reads.iter_mut().filter(|read| read.call == call) {
            read.failure = Some(failure.clone());
        }
    }

    pub(crate) fn on_watch(&mut self, keys: &Keys, request: Line) {
        self.canceled.retain(|(canceled, _)| !canceled.overlaps(keys));
        let open = self.watched.remove(keys).map_or(0, |watched| watched.open) + 1;
        if self.watched.len() == MAX_RECORDS {
            self.watched.retain(|_, watched| watched.closed_at.is_none());
        }
        if self.watched.len() < MAX_RECORDS {
            self.watched.insert(keys.clone(), Watched { request, open, closed_at: None });
        }
    }

    pub(crate) fn on_event(&mut self, key: &[u8]) {
        self.reads.retain(|read| read.failure.is_none() || !read.keys.contains(key));
    }

    /// Records that the program no longer wants a watch.
    pub(crate) fn on_watch_closed(&mut self, keys: &Keys, now: Duration) {
        self.on_watch_broken(keys);
        if let Some(watched) = self.watched.get_mut(keys).filter(|watched| watched.open == 0) {
            watched.closed_at = Some(now);
        }
    }

    /// Records that a watch has ended, although the program may still want it.
    pub(crate) fn on_watch_broken(&mut self, keys: &Keys) {
        if let Some(watched) = self.watched.get_mut(keys) {
            watched.open = watched.open.saturating_sub(1);
        }
    }

    pub(crate) fn on_watch_compacted(&mut self, keys: &Keys, request: Line, response: Line) {
        self.on_watch_broken(keys);
        self.canceled.retain(|(canceled, _)| canceled != keys);
        push(&mut self.canceled, (keys.clone(), [request, response]));
    }

    pub(crate) fn on_lease_expired(&mut self, id: LeaseId, expiry: Line) {
        self.on_lease_granted(id);
        push(&mut self.expired, ExpiredLease { id, expiry, refusals: Vec::new() });
    }

    /// A program can choose the ID of an expired lease again.
    pub(crate) fn on_lease_granted(&mut self, id: LeaseId) {
        self.expired.retain(|lease| lease.id != id);
    }

    /// Records a write with this lease that was refused because a lease was not found.
    pub(crate) fn on_write_refused(&mut self, id: LeaseId, refusal: &Line) {
        let Some(lease) = self.expired.iter_mut().find(|lease| lease.id == id) else { return };
        if lease.is_dead() {
            return;
        }
        lease.refusals.truncate(REFUSED_WRITES - 1);
        lease.refusals.push(refusal.clone());
        if lease.is_dead() && self.dead_leases.len() < MAX_RECORDS {
            self.dead_leases.push(Finding {
                mistake: Mistake::DeadLease,
                summary: format!(
                    "a dead lease: the program kept writing with lease {}, which had expired",
                    id.0
                ),
                time: refusal.time,
                evidence: [&lease.expiry].into_iter().chain(&lease.refusals).cloned().collect(),
            });
        }
    }

    /// Returns the findings of a program that has run until `end`, the earliest first.
    pub(crate) fn finish(self, end: Duration) -> Vec<Finding> {
        let dead_watches = self.canceled.into_iter().map(|(keys, calls)| Finding {
            mistake: Mistake::DeadWatch,
            summary: format!(
                "a dead watch: a compaction canceled the watch on {keys}, and the program never \
                 read or watched those keys again"
            ),
            time: calls[1].time,
            evidence: calls.into(),
        });
        let lost_reads = self.reads.into_iter().filter_map(|Read { keys, failure, .. }| {
            let failure = failure?;
            let (_, watched) = self.watched.iter().find(|(watched_keys, watched)| {
                watched_keys.overlaps(&keys)
                    && watched.closed_at.is_none_or(|time| time >= failure.time + GRACE)
            })?;
            let time = failure.time;
            let mut evidence = vec![watched.request.clone(), failure];
            evidence.sort_by_key(|line| line.time);
            Some(Finding {
                mistake: Mistake::LostResynchronization,
                summary: format!(
                    "a lost resynchronization: the last read of {keys} failed, the program never \
                     repeated it, and its watch received no later event"
                ),
                time,
                evidence,
            })
        });
        let mut all: Vec<_> = dead_watches.chain(lost_reads).chain(self.dead_leases).collect();
        all.retain(|finding| finding.time + GRACE <= end);
        all.sort_by_key(|finding| finding.time);
        all
    }
}

impl ExpiredLease {
    fn is_dead(&self) -> bool {
        let last = self.refusals.get(REFUSED_WRITES - 1);
        last.is_some_and(|last| last.time >= self.refusals[0].time + REFUSAL_SPAN)
    }
}

fn push<T>(records: &mut VecDeque<T>, record: T) {
    if records.len() == MAX_RECORDS {
        records.pop_front();
    }
    records.push_back(record);
}

#[cfg(test)]
mod tests {
    use super::Mistake::*;
    use super::*;

    /// Runs steps of the form `SECOND ACTION KEY`. A key that ends with `/` is a prefix.
    fn mistakes(script: &str, end: u64) -> Vec<Mistake> {
        let mut findings = Findings::default();
        for (call, step) in (0..).zip(script.split(", ")) {
            let [second, action, key] = step.split(' ').collect::<Vec<_>>()[..] else { panic!() };
            let time = Duration::from_secs(second.parse().unwrap());
            let line = Line { time, text: step.to_owned() };
            let range_end = key.strip_suffix('/').map(|it| format!("{it}0")).unwrap_or_default();
            let keys = Keys::new(key.as_bytes(), range_end.as_bytes());
            let lease = LeaseId(key.parse().unwrap_or(0));
            match action {
                "watch" => findings.on_watch(&keys, line),
                "close" => findings.on_watch_closed(&keys, time),
                "break" => findings.on_watch_broken(&keys),
                "compact" => findings.on_watch_compacted(&keys, line.clone(), line),
                "event" => findings.on_event(key.as_bytes()),
                "read" => {
                    findings.on_read(call, &[keys]);
                    findings.on_read_succeeded(call);
                }
                "fail" => {
                    findings.on_read(call, &[keys]);
                    findings.on_read_failed(call, &line);
                }
                "expire" => findings.on_lease_expired(lease, line),
                "grant" => findings.on_lease_granted(lease),
                "refuse" => findings.on_write_refused(lease, &line),
                _ => panic!("{action}"),
            }
        }
        findings.finish(Duration::from_secs(end)).iter().map(|it| it.mistake).collect()
    }

    #[test]
    fn each_finding_needs_all_of_its_evidence() {
        let table: &[(&str, u64, &[Mistake])] = &[
            ("0 watch a/, 1 compact a/", 11, &[DeadWatch]),
            ("0 watch a/, 1 compact a/", 10, &[]),
            ("0 watch a/, 1 compact a/, 2 read b, 3 watch b", 20, &[DeadWatch]),
            ("0 watch a/, 1 compact a/, 19 read a/x", 20, &[]),
            ("0 watch a/, 1 compact a/, 2 watch a/", 20, &[]),
            ("0 watch a/, 1 break a/", 20, &[]),
            ("0 expire 7, 1 refuse 7, 2 refuse 7, 6 refuse 7", 16, &[DeadLease]),
            ("0 expire 7, 1 refuse 7, 2 refuse 7, 6 refuse 7", 15, &[]),
            ("0 expire 7, 1 refuse 7, 2 refuse 7, 3 refuse 7, 5 refuse 7", 30, &[]),
            (
                "0 expire 7, 1 refuse 7, 2 refuse 7, 3 refuse 7, 6 refuse 7, 25 refuse 7",
                30,
                &[DeadLease],
            ),
            ("0 expire 7, 1 refuse 7, 9 refuse 7", 30, &[]),
            ("1 refuse 7, 2 refuse 7, 9 refuse 7", 30, &[]),
            ("0 expire 7, 0 expire 8, 1 refuse 7, 2 refuse 8, 9 refuse 7", 30, &[]),
            ("0 expire 7, 1 refuse 7, 2 grant 7, 5 expire 7, 6 refuse 7, 9 refuse 7", 30, &[]),
            ("0 watch a/, 1 fail a/x", 11, &[LostResynchronization]),
            ("0 watch a/, 1 fail a/x", 10, &[]),
            ("0 watch a/, 1 fail a/x, 2 event a/y", 20, &[LostResynchronization]),
            ("0 watch a/, 1 compact a/, 2 fail a/", 20, &[LostResynchronization]),
            ("1 fail a/, 2 watch a/, 20 close a/", 20, &[LostResynchronization]),
            ("0 watch a/, 1 fail a/x, 2 event a/x", 20, &[]),
            ("0 watch a/, 1 fail a/x, 2 read a/", 20, &[]),
            ("0 watch a/, 1 fail a/x, 15 fail a/x", 20, &[]),
            ("0 watch a/, 1 fail b", 20, &[]),
            ("0 watch a, 1 break a, 2 watch a, 3 close a, 4 fail a", 20, &[]),
        ];
        for (script, end, expected) in table {
            assert_eq!(mistakes(script, *end), *expected, "{script}; until {end}");
        }
    }
}

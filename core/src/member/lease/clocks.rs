//! The deadlines of leases: which leases exist, and when each is over (LE-4, LE-7, LE-14).
//!
//! ```text
//!   every member   changes in the store --> spans: id -> granted TTL, remaining
//!   the primary    promote --> clocks: id -> deadline     ends         ordered by deadline
//!                                 ^  renew moves it       checkpoints  ordered by time
//! ```
//! A lease is found to be over when its deadline has passed. Its end is proposed once: a leader's
//! own entry is committed unless it is deposed, and then its clocks are gone. Both queues are
//! ordered, so the cost of a check depends on the leases that are due and not on all that exist.
//!
//! Without more, a long lease would begin anew at every change of leader, and could live for ever.
//! So the leader records from time to time, in the log, how much is left of it (a checkpoint). A
//! renewal makes the checkpoint void, and must not be acknowledged while a new leader could still
//! use it: see `renew`.
//!
//! Invariants:
//! - C1. While this member is primary, every lease has a clock, one place in `ends` until it is
//!   found to be over, and at most one in `checkpoints`.
//! - C2. A deadline moves backwards only when a renewal takes back what spreading has added (LE-7).
//! - C3. A lease whose deadline has passed is not renewed.
//! - C4. No checkpoint is written while an entry that makes one void is under way, nor within an
//!   interval after it: the renewal that waits for that entry would have to begin again.
//!
//! Not here: the calls, and whether this member may act as leader (`member/lease.rs`).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::api::wire::{LeaseEnd, LeaseRemaining};
use crate::store::{Fact, Span};
use crate::types::{LeaseId, LeaseLife, Seconds, Term, Ticks};

/// Between two checks for what is due (LE-4).
const CHECK_INTERVAL: Ticks = Ticks::from_millis(500);
/// Leases that one check finds to be over, at most: 1000 a second (LE-4).
const ENDS_PER_CHECK: usize = 500;
/// Leases in one entry with checkpoints, at most.
pub const CHECKPOINTS_PER_ENTRY: usize = 1000;
/// Leases that may end in one tick after a change of leader: 800 a second (LE-7).
const ENDS_PER_TICK: usize = 8;

/// All leases, and their deadlines while this member is primary.
#[derive(Clone, Debug)]
pub struct Clocks {
    spans: BTreeMap<LeaseId, Span>,
    primary: Option<Primary>,
    /// Between two checkpoints of a lease; a lease with less left has none.
    interval: Ticks,
}

/// What only the primary keeps: a leader that has applied everything of earlier terms.
#[derive(Clone, Debug)]
struct Primary {
    term: Term,
    /// The end of the grace: no TTL counts from before.
    start: Ticks,
    clocks: BTreeMap<LeaseId, Clock>,
    /// When to end which lease.
    ends: BTreeSet<(Ticks, LeaseId)>,
    /// When to write a checkpoint of which lease.
    checkpoints: BTreeSet<(Ticks, LeaseId)>,
    next_check: Ticks,
}

#[derive(Clone, Debug)]
struct Clock {
    deadline: Ticks,
    /// Whether spreading has postponed it.
    is_spread: bool,
    stage: Stage,
    /// Its place in `checkpoints`.
    checkpoint: Option<Ticks>,
    /// Whether the newest entry about what is left of it is a checkpoint, and not one that makes a
    /// checkpoint void.
    shortened: bool,
    /// Checkpoints of it, and entries that make one void, that are proposed and not applied.
    under_way: u32,
}

/// How near a lease is to its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Its deadline is in `ends`.
    Running,
    /// It was found to be over, and waits for a quorum to confirm the leader.
    Over,
    /// The entry that ends it is in the log.
    Ending,
}

/// The result of an attempt to renew a lease.
#[derive(Clone, PartialEq, Debug)]
pub enum Renewal {
    /// There is no such lease.
    Gone,
    /// It is over, and its end is not applied yet.
    Over,
    /// A new leader could still use a checkpoint. Contains the entry that makes it void, unless one
    /// is under way: try again when that is applied.
    Unsettled(Option<LeaseRemaining>),
    /// It lasts its whole TTL from here on.
    Renewed(LeaseLife),
}

/// What a check found.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Due {
    /// Leases that are over.
    pub over: Vec<LeaseId>,
    /// New checkpoints, to be proposed.
    pub checkpoints: Vec<LeaseRemaining>,
}

impl Clocks {
    /// No lease is known yet.
    pub fn new(interval: Ticks) -> Self {
        Self { spans: BTreeMap::new(), primary: None, interval }
    }

    /// A lease changed in the store. A lease that was granted lasts its TTL from here on: from when
    /// the leader applied the grant, which is later than the client's request.
    pub fn learn(&mut self, fact: &Fact, now: Ticks) {
        match *fact {
            Fact::Restored => {
                self.spans.clear();
                self.primary = None;
            }
            Fact::LeaseGranted(id, span) => {
                self.spans.insert(id, span);
                if let Some(primary) = &mut self.primary {
                    primary.start(id, Clock::new(after(now, span.ttl), now, self.interval));
                }
            }
            Fact::LeaseRevoked(id) | Fact::LeaseExpired(id) => {
                self.spans.remove(&id);
                if let Some(primary) = &mut self.primary {
                    primary.stop(id);
                }
            }
            Fact::LeaseRemaining(id, remaining) => {
                let span = self.spans.get_mut(&id).expect("facts come in order");
                span.remaining = remaining;
                if let Some(primary) = &mut self.primary {
                    primary.remaining_applied(id, now, self.interval);
                }
            }
            Fact::MemberListed(..) | Fact::MemberRemoved(_) | Fact::Version(_) => {}
        }
    }

    /// Whether this member is primary in this term.
    pub fn is_primary(&self, term: Term) -> bool {
        self.primary.as_ref().is_some_and(|primary| primary.term == term)
    }

    /// This member becomes primary: it leads, and everything of earlier terms is applied. Every
    /// lease gets what is left of it and `grace`. Where many would end at once, they are spread out
    /// (LE-7).
    pub fn promote(&mut self, term: Term, now: Ticks, grace: Ticks) {
        let start = Ticks(now.0 + grace.0);
        let mut deadlines: Vec<Ticks> =
            self.spans.values().map(|span| after(start, span.left())).collect();
        spread(&mut deadlines);
        let clocks = self.spans.iter().zip(deadlines).map(|((id, span), deadline)| {
            let shortened = span.remaining.is_some();
            let is_spread = deadline > after(start, span.left());
            (*id, Clock { shortened, is_spread, ..Clock::new(deadline, now, self.interval) })
        });
        self.primary = Some(Primary::new(term, now, start, clocks.collect()));
    }

    /// This member is no longer primary.
    pub fn demote(&mut self) {
        self.primary = None;
    }

    /// Whether another check is due.
    pub fn is_check_due(&self, now: Ticks) -> bool {
        self.primary
            .as_ref()
            .is_some_and(|primary| primary.next_check <= now && !primary.clocks.is_empty())
    }

    /// Finds the leases that are over, and the checkpoints to write.
    pub fn check(&mut self, now: Ticks) -> Due {
        let mut due = Due::default();
        let Some(primary) = &mut self.primary else { return due };
        primary.next_check = Ticks(now.0 + CHECK_INTERVAL.0);
        while due.over.len() < ENDS_PER_CHECK
            && let Some((_, id)) =
                primary.ends.first().copied().filter(|(at, _)| has_passed(*at, now))
        {
            primary.ends.pop_first();
            primary.clock(id).stage = Stage::Over;
            due.over.push(id);
        }
        while due.checkpoints.len() < CHECKPOINTS_PER_ENTRY
            && let Some((_, id)) = primary.checkpoints.first().copied().filter(|(at, _)| *at <= now)
        {
            let span = self.spans.get(&id).expect("C1: a clock without a lease");
            let left = primary.checkpoint(id, span.ttl, now);
            let next = next_checkpoint(primary.clock(id).deadline, now, self.interval);
            primary.plan_checkpoint(id, next);
            let remaining = LeaseRemaining { id: id.0, since: span.since.0, remaining: left };
            due.checkpoints.extend(left.is_some().then_some(remaining));
        }
        due
    }

    /// Finds a lease to be over ahead of its turn, unless a check has found it already.
    pub fn hurry_end(&mut self, id: LeaseId) {
        let primary = self.primary.as_mut().expect("N1: an end by a member that is not primary");
        let deadline = primary.clock(id).deadline;
        if primary.ends.remove(&(deadline, id)) {
            primary.clock(id).stage = Stage::Over;
        }
    }

    /// The entry that ends a lease which was found to be over, once; none if it is gone. Its id may
    /// have been granted again while the quorum confirmed the leader: that is another lease, with a
    /// deadline of its own.
    pub fn end_of(&mut self, id: LeaseId) -> Option<LeaseEnd> {
        let clock = self.primary.as_mut()?.clocks.get_mut(&id)?;
        let span = self.spans.get(&id).filter(|_| clock.stage == Stage::Over)?;
        clock.stage = Stage::Ending;
        Some(LeaseEnd { id: id.0, since: span.since.0 })
    }

    /// Renews a lease. If a checkpoint that shortens it is in force or under way, an entry must
    /// make that void first. Otherwise the next leader would use it, and end the lease before the
    /// time that this one has acknowledged.
    pub fn renew(&mut self, id: LeaseId, now: Ticks) -> Renewal {
        let Some(span) = self.spans.get(&id) else { return Renewal::Gone };
        let primary = self.primary.as_mut().expect("N1: a renewal by a member that is not primary");
        let clock = primary.clock(id);
        if has_passed(clock.deadline, now) {
            return Renewal::Over;
        }
        if clock.may_be_shortened() {
            let void = LeaseRemaining { id: id.0, since: span.since.0, remaining: None };
            let needed = core::mem::take(&mut clock.shortened);
            clock.under_way += u32::from(needed);
            primary.plan_checkpoint(id, None); // C4
            return Renewal::Unsettled(needed.then_some(void));
        }
        let deadline = after(now.max(primary.start), span.ttl);
        primary.move_deadline(id, deadline);
        primary.plan_checkpoint(id, next_checkpoint(deadline, now, self.interval));
        Renewal::Renewed(LeaseLife { granted: span.ttl, left: span.ttl })
    }

    /// Whether a renewal would have to wait for an entry.
    pub fn needs_entry(&self, id: LeaseId, now: Ticks) -> bool {
        let clock = self.primary.as_ref().and_then(|primary| primary.clocks.get(&id));
        clock.is_some_and(|clock| has_passed(clock.deadline, now) || clock.may_be_shortened())
    }

    /// What is left of a lease, in whole seconds; none if there is no such lease.
    pub fn life(&self, id: LeaseId, now: Ticks) -> Option<LeaseLife> {
        let span = self.spans.get(&id)?;
        let primary = self.primary.as_ref().expect("N1: deadlines on a member that is not primary");
        let clock = primary.clocks.get(&id).expect("C1: a lease without a clock");
        let left = Seconds((ticks_left(clock.deadline, now) / PER_SECOND).cast_signed());
        Some(LeaseLife { granted: span.ttl, left: left.min(span.ttl) })
    }

    /// Whether an entry about a lease is proposed and not applied: its end, or what is left of it.
    pub fn has_entry_under_way(&self, id: LeaseId) -> bool {
        let clock = self.primary.as_ref().and_then(|primary| primary.clocks.get(&id));
        clock.is_some_and(|clock| clock.stage == Stage::Ending || clock.under_way > 0)
    }
}

impl Primary {
    /// Each table is built at once: no heartbeat leaves meanwhile, and there may be a million leases.
    fn new(term: Term, now: Ticks, start: Ticks, clocks: BTreeMap<LeaseId, Clock>) -> Self {
        let ends = clocks.iter().map(|(id, clock)| (clock.deadline, *id)).collect();
        let checkpoints = clocks.iter().filter_map(|(id, clock)| Some((clock.checkpoint?, *id)));
        let checkpoints = checkpoints.collect();
        Self { term, start, clocks, ends, checkpoints, next_check: now }
    }

    fn start(&mut self, id: LeaseId, clock: Clock) {
        self.ends.insert((clock.deadline, id));
        self.checkpoints.extend(clock.checkpoint.map(|at| (at, id)));
        let before = self.clocks.insert(id, clock);
        assert!(before.is_none(), "C1: lease {id} has two clocks");
    }

    fn stop(&mut self, id: LeaseId) {
        let clock = self.clocks.remove(&id).expect("C1: a lease without a clock");
        let queued = self.ends.remove(&(clock.deadline, id));
        assert_eq!(queued, clock.stage == Stage::Running, "C1: lease {id} and `ends`");
        if let Some(at) = clock.checkpoint {
            self.checkpoints.remove(&(at, id));
        }
    }

    fn clock(&mut self, id: LeaseId) -> &mut Clock {
        self.clocks.get_mut(&id).expect("C1: a lease without a clock")
    }

    fn move_deadline(&mut self, id: LeaseId, deadline: Ticks) {
        let clock = self.clock(id);
        let before = core::mem::replace(&mut clock.deadline, deadline);
        let was_spread = core::mem::take(&mut clock.is_spread);
        assert!(deadline >= before || was_spread, "C2: lease {id} ends earlier by a renewal");
        let queued = self.ends.remove(&(before, id));
        assert!(queued, "C1: lease {id} is not in `ends`");
        self.ends.insert((deadline, id));
    }

    /// A checkpoint of a lease, or an entry that makes one void, was applied. After the latter,
    /// checkpoints go on even if the renewal was given up.
    fn remaining_applied(&mut self, id: LeaseId, now: Ticks, interval: Ticks) {
        let clock = self.clock(id);
        clock.under_way = clock.under_way.saturating_sub(1);
        if clock.under_way == 0 && !clock.shortened {
            let next = next_checkpoint(clock.deadline, now, interval);
            self.plan_checkpoint(id, next);
        }
    }

    /// What is left of a lease, rounded up: it must not end early. None if it is over.
    fn checkpoint(&mut self, id: LeaseId, ttl: Seconds, now: Ticks) -> Option<i64> {
        let clock = self.clock(id);
        let left = ticks_left(clock.deadline, now).div_ceil(PER_SECOND);
        if left == 0 {
            return None;
        }
        clock.shortened = true;
        clock.under_way += 1;
        Some(left.cast_signed().min(ttl.0))
    }

    fn plan_checkpoint(&mut self, id: LeaseId, next: Option<Ticks>) {
        let before = core::mem::replace(&mut self.clock(id).checkpoint, next);
        if let Some(at) = before {
            self.checkpoints.remove(&(at, id));
        }
        self.checkpoints.extend(next.map(|at| (at, id)));
    }
}

impl Clock {
    fn new(deadline: Ticks, now: Ticks, interval: Ticks) -> Self {
        let checkpoint = next_checkpoint(deadline, now, interval);
        let stage = Stage::Running;
        Self { deadline, is_spread: false, stage, checkpoint, shortened: false, under_way: 0 }
    }

    /// Whether a new leader could find a checkpoint of it in force.
    fn may_be_shortened(&self) -> bool {
        self.shortened || self.under_way > 0
    }
}

/// When to write the next checkpoint of a lease, if enough is left of it.
fn next_checkpoint(deadline: Ticks, now: Ticks, interval: Ticks) -> Option<Ticks> {
    (ticks_left(deadline, now) > interval.0).then_some(Ticks(now.0 + interval.0))
}

/// Postpones deadlines until no tick has more than `ENDS_PER_TICK`.
fn spread(deadlines: &mut [Ticks]) {
    let mut in_order: Vec<(Ticks, usize)> = deadlines.iter().copied().zip(0..).collect();
    in_order.sort_unstable();
    let mut last = (Ticks(0), 0);
    for (deadline, place) in in_order {
        let full = last.1 == ENDS_PER_TICK;
        let deadline = deadline.max(Ticks(last.0.0 + u64::from(full)));
        last = if deadline == last.0 { (deadline, last.1 + 1) } else { (deadline, 1) };
        deadlines[place] = deadline;
    }
}

const PER_SECOND: u64 = Ticks::from_millis(1000).0;

fn after(now: Ticks, span: Seconds) -> Ticks {
    Ticks(now.0 + span.0.unsigned_abs() * PER_SECOND)
}

/// A lease may have begun at the end of a tick, so its last one counts in full (LE-5).
fn has_passed(deadline: Ticks, now: Ticks) -> bool {
    deadline < now
}

fn ticks_left(deadline: Ticks, now: Ticks) -> u64 {
    deadline.0.saturating_sub(now.0)
}

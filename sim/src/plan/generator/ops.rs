//! Generates the clients' requests. Most runs omit most kinds.

use super::{PlanBuilder, Profile};
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{Delete, Keys, Only, Op, Put, PutLease, Range, Request, RevisionRef};

/// Kinds of requests that a run may have. Puts, deletes and reads are in every run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Txn,
    Compact,
    Lease,
    Watch,
    Move,
}

/// All optional kinds.
pub(super) const KINDS: [Kind; 5] =
    [Kind::Txn, Kind::Compact, Kind::Lease, Kind::Watch, Kind::Move];

/// What the requests of one run have in common.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    /// How many keys there are.
    pub keys: u8,
    /// Whether some values are large.
    pub large_values: bool,
    /// The optional kinds of requests that are enabled.
    pub kinds: Vec<Kind>,
}

impl PlanBuilder {
    /// Generates enough operations to fill the fault phase if all responses were immediate.
    pub(super) fn ops(&mut self) -> Vec<Op> {
        let think = 2 * self.settings.clients * SECOND / self.rate();
        let workload = self.workload();
        let mut ops = Vec::new();
        for client in 0..self.settings.clients as u8 {
            let mut at = 0;
            while at < self.settings.duration {
                let think = self.span(MILLI, think);
                at += think;
                let request = self.request(&workload);
                let follow_up = self.follow_up(client, &request);
                ops.push((at, Op { number: 0, client, think, request }));
                for (think, request) in follow_up {
                    at += think;
                    ops.push((at, Op { number: 0, client, think, request }));
                }
            }
        }
        // They are numbered in the order in which they would then be sent.
        ops.sort_by_key(|(at, _)| *at);
        let numbers = 1..;
        let numbered = numbers.zip(ops);
        let mut ops: Vec<Op> =
            numbered.map(|(number, (_, op)): (u32, (Micros, Op))| Op { number, ..op }).collect();
        self.assign_cancel_targets(&mut ops);
        ops
    }

    fn workload(&mut self) -> Workload {
        let keys = self.between(2, 10) as u8;
        let large_values = self.profile == Profile::Durable || self.chance(25);
        let drawn = self.pick(&[0, 40, 70]);
        let share = self.density.if_busy(70, drawn);
        let mut kinds: Vec<Kind> = KINDS.into_iter().filter(|_| self.chance(share)).collect();
        if self.profile == Profile::Leases {
            kinds = vec![Kind::Lease];
        }
        Workload { keys, large_values, kinds }
    }

    fn request(&mut self, workload: &Workload) -> Request {
        let special = if self.profile == Profile::Leases { 70 } else { 35 };
        if !workload.kinds.is_empty() && self.chance(special) {
            let kind = self.pick(&workload.kinds);
            return self.special(kind, workload);
        }
        self.plain(workload)
    }

    fn special(&mut self, kind: Kind, workload: &Workload) -> Request {
        match kind {
            Kind::Txn => Request::Txn(self.txn(workload, 2)),
            Kind::Lease => self.lease_request(),
            Kind::Watch => self.watch_request(workload),
            Kind::Move if self.chance(70) => self.plain(workload),
            Kind::Move => Request::MoveLeader(self.member()),
            Kind::Compact if self.chance(60) => self.plain(workload),
            Kind::Compact => {
                Request::Compact { at: self.compact_revision(), physical: self.chance(20) }
            }
        }
    }

    fn plain(&mut self, workload: &Workload) -> Request {
        let reads = if self.profile == Profile::Stale { 50 } else { 30 };
        match self.random.below(100) {
            roll if roll < reads => Request::Range(self.range(workload, false, None)),
            roll if roll < reads + 10 => Request::Range(self.range(workload, true, None)),
            roll if roll < reads + 15 => {
                let at = self.read_revision();
                let serializable = self.chance(30);
                Request::Range(self.range(workload, serializable, Some(at)))
            }
            roll if roll < reads + 22 => Request::Delete(self.delete(workload)),
            _ => Request::Put(self.put(workload)),
        }
    }

    pub(super) fn put(&mut self, workload: &Workload) -> Put {
        let size = if workload.large_values { self.pick(&[8, 300, 1500, 1500, 6000]) } else { 8 };
        let key = self.key(workload);
        let size = if self.chance(3) { None } else { Some(size) };
        Put { key, size, lease: self.put_lease(workload), prev: self.chance(30) }
    }

    fn put_lease(&mut self, workload: &Workload) -> PutLease {
        let leases = workload.kinds.contains(&Kind::Lease);
        match self.random.below(20) {
            0 => PutLease::Keep,
            1..9 if leases => PutLease::Attach(self.lease()),
            _ => PutLease::None,
        }
    }

    pub(super) fn delete(&mut self, workload: &Workload) -> Delete {
        Delete { keys: self.keys(workload), prev: self.chance(50) }
    }

    pub(super) fn range(
        &mut self,
        workload: &Workload,
        serializable: bool,
        at: Option<RevisionRef>,
    ) -> Range {
        let limit = if self.chance(25) { self.between(1, 4) as u32 } else { 0 };
        let only = if self.chance(10) { Some(self.pick(Only::ALL)) } else { None };
        Range { keys: self.keys(workload), limit, at, serializable, only }
    }

    /// Picks a revision: usually an old one, and sometimes a compacted or a future one.
    pub(super) fn read_revision(&mut self) -> RevisionRef {
        let by = self.between(0, 12) as u32;
        match self.random.below(20) {
            0..14 => RevisionRef::Back(by),
            14..17 => RevisionRef::Mark(by / 4),
            17..19 => RevisionRef::Tombstone(by / 6),
            _ => RevisionRef::Ahead(by + 1),
        }
    }

    /// Picks a revision to compact at.
    fn compact_revision(&mut self) -> RevisionRef {
        match self.random.below(20) {
            0..6 => RevisionRef::Back(0),
            6..11 => RevisionRef::Back(self.between(1, 8) as u32),
            11..17 => RevisionRef::Tombstone(0),
            17..19 => RevisionRef::Mark(0),
            _ => RevisionRef::Ahead(self.between(1, 5) as u32),
        }
    }

    pub(super) fn key(&mut self, workload: &Workload) -> u8 {
        self.random.below(u64::from(workload.keys)) as u8
    }

    pub(super) fn keys(&mut self, workload: &Workload) -> Keys {
        let first = self.key(workload);
        match self.random.below(10) {
            0..6 => Keys::One(first),
            6..9 => Keys::Span(first, first + 1 + self.key(workload)),
            _ => Keys::From(first),
        }
    }
}

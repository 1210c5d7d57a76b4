//! Generates the requests of the regular clients. Most plans omit most kinds.

mod lease;
mod txn;
mod watch;

use super::Density;
use super::draft::Draft;
use super::draws::Draws;
use super::profile::Profile;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{Delete, Keys, Only, Op, Put, PutLease, Range, Request, RevisionRef, Txn, TxnOp};

/// Kinds of requests that a run may have. Puts, deletes and reads are in every run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Txn,
    Compact,
    Lease,
    Watch,
    Move,
}

const KINDS: [Kind; 5] = [Kind::Txn, Kind::Compact, Kind::Lease, Kind::Watch, Kind::Move];

/// What the requests of one run have in common.
#[derive(Clone, Debug)]
pub(crate) struct Workload {
    clients: u64,
    keys: u8,
    /// The optional kinds of requests that are enabled.
    kinds: Vec<Kind>,
    pub value_sizes: &'static [u32],
    /// Leadership transfers take the place of some reads.
    pub has_frequent_transfers: bool,
    /// Half of the puts are transactions.
    pub has_put_txns: bool,
}

impl Workload {
    pub(super) fn draw(
        draws: &mut Draws,
        profile: Profile,
        density: Density,
        clients: u64,
    ) -> Self {
        let has_large_values = profile == Profile::Durable || draws.chance(25);
        let percent = density.if_busy(70, draws.pick(&[0, 40, 70]));
        let kinds = if profile == Profile::Leases {
            vec![Kind::Lease]
        } else {
            KINDS.into_iter().filter(|_| draws.chance(percent)).collect()
        };
        Self {
            clients,
            keys: draws.between(2, 10) as u8,
            kinds,
            value_sizes: if has_large_values { &[8, 300, 1500, 1500, 6000] } else { &[8] },
            has_frequent_transfers: false,
            has_put_txns: false,
        }
    }
}

/// Adds enough operations to fill the run if all responses were immediate.
pub(super) fn add(draft: &mut Draft, draws: &mut Draws) {
    let Draft { plan, workload, profile, density, .. } = draft;
    let max_think = 2 * workload.clients * SECOND / profile.rate(*density);
    let members = plan.settings.members;
    let mut requests = Requests { draws, workload, profile: *profile, members };
    let mut timed = Vec::new();
    for client in 0..workload.clients as u8 {
        let mut at = 0;
        while at < plan.settings.duration {
            let think = requests.draws.span(MILLI, max_think);
            let request = requests.request();
            let follow_up = requests.follow_up(client, &request);
            for (think, request) in [(think, request)].into_iter().chain(follow_up) {
                at += think;
                timed.push((at, Op { number: 0, client, think, request }));
            }
        }
    }
    // They are numbered in the order in which they would then be sent.
    timed.sort_by_key(|(at, _)| *at);
    for (_, op) in timed {
        plan.add_op(op.client, op.think, op.request);
    }
    requests.assign_cancel_targets(&mut plan.ops);
}

/// Draws the requests of a workload.
struct Requests<'a> {
    draws: &'a mut Draws,
    workload: &'a Workload,
    profile: Profile,
    members: u64,
}

impl Requests<'_> {
    fn request(&mut self) -> Request {
        let special = if self.profile == Profile::Leases { 70 } else { 35 };
        if !self.workload.kinds.is_empty() && self.draws.chance(special) {
            let kind = self.draws.pick(&self.workload.kinds);
            return self.special(kind);
        }
        self.plain()
    }

    fn special(&mut self, kind: Kind) -> Request {
        match kind {
            Kind::Txn => Request::Txn(self.txn(2)),
            Kind::Lease => self.lease_request(),
            Kind::Watch => self.watch_request(),
            Kind::Move if self.draws.chance(70) => self.plain(),
            Kind::Move => Request::MoveLeader(self.draws.member(self.members)),
            Kind::Compact if self.draws.chance(60) => self.plain(),
            Kind::Compact => {
                Request::Compact { at: self.compact_revision(), physical: self.draws.chance(20) }
            }
        }
    }

    fn plain(&mut self) -> Request {
        let reads = if self.profile == Profile::Stale { 50 } else { 30 };
        let transfers = if self.workload.has_frequent_transfers { 4 } else { 0 };
        match self.draws.below(100) {
            roll if roll < transfers => Request::MoveLeader(self.draws.member(self.members)),
            roll if roll < reads => Request::Range(self.range(false, None)),
            roll if roll < reads + 10 => Request::Range(self.range(true, None)),
            roll if roll < reads + 15 => {
                let at = self.read_revision();
                let serializable = self.draws.chance(30);
                Request::Range(self.range(serializable, Some(at)))
            }
            roll if roll < reads + 22 => Request::Delete(self.delete()),
            _ => self.write(),
        }
    }

    fn write(&mut self) -> Request {
        let put = self.put();
        if self.workload.has_put_txns && self.draws.chance(50) {
            return Request::Txn(Txn { success: vec![TxnOp::Put(put)], ..Txn::default() });
        }
        Request::Put(put)
    }

    fn put(&mut self) -> Put {
        let size = self.draws.pick(self.workload.value_sizes);
        let key = self.key();
        let size = if self.draws.chance(3) { None } else { Some(size) };
        Put { key, size, lease: self.put_lease(), prev: self.draws.chance(30) }
    }

    fn put_lease(&mut self) -> PutLease {
        let leases = self.workload.kinds.contains(&Kind::Lease);
        match self.draws.below(20) {
            0 => PutLease::Keep,
            1..9 if leases => PutLease::Attach(self.lease()),
            _ => PutLease::None,
        }
    }

    fn delete(&mut self) -> Delete {
        Delete { keys: self.keys(), prev: self.draws.chance(50) }
    }

    fn range(&mut self, serializable: bool, at: Option<RevisionRef>) -> Range {
        let limit = if self.draws.chance(25) { self.draws.between(1, 4) as u32 } else { 0 };
        let only = if self.draws.chance(10) { Some(self.draws.pick(Only::ALL)) } else { None };
        Range { keys: self.keys(), limit, at, serializable, only }
    }

    /// Picks a revision: usually an old one, and sometimes a compacted or a future one.
    fn read_revision(&mut self) -> RevisionRef {
        let by = self.draws.between(0, 12) as u32;
        match self.draws.below(20) {
            0..14 => RevisionRef::Back(by),
            14..17 => RevisionRef::Mark(by / 4),
            17..19 => RevisionRef::Tombstone(by / 6),
            _ => RevisionRef::Ahead(by + 1),
        }
    }

    /// Picks a revision to compact at.
    fn compact_revision(&mut self) -> RevisionRef {
        match self.draws.below(20) {
            0..6 => RevisionRef::Back(0),
            6..11 => RevisionRef::Back(self.draws.between(1, 8) as u32),
            11..17 => RevisionRef::Tombstone(0),
            17..19 => RevisionRef::Mark(0),
            _ => RevisionRef::Ahead(self.draws.between(1, 5) as u32),
        }
    }

    fn key(&mut self) -> u8 {
        self.draws.below(u64::from(self.workload.keys)) as u8
    }

    fn keys(&mut self) -> Keys {
        let first = self.key();
        match self.draws.below(10) {
            0..6 => Keys::One(first),
            6..9 => Keys::Span(first, first + 1 + self.key()),
            _ => Keys::From(first),
        }
    }
}

//! Detects corruption by periodically comparing the members' keyspace hashes (MA-3).
//!
//! ```text
//!   leader   --due--> pick revision r --1 s later--> request the hash at r from every member
//!
//!   hashes      a  a  b    a quorum has a: the third member is corrupt
//!               a  b       no quorum agrees: any of them may be corrupt
//!               a  a  -    the third is unreachable or lagging: wait for the next check
//! ```
//! Members apply the same entries, so hashes differ only after memory or disk corruption, or if two
//! releases apply an entry differently. An alarm names each diverged member. A member can also run
//! a single check at startup.
//!
//! Invariants:
//! - Hashes are compared only at the same revision and compact revision. Otherwise they can differ
//!   between healthy members (see `mvcc/hash.rs`).
//! - A response is used only in the round that requested it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::quorum::majority;
use crate::store::KvHash;
use crate::types::{NodeId, Ticks};

/// The time that lagging members get to reach the revision.
const LAG: Ticks = Ticks::from_millis(1000);
/// The timeout for a hash. Hashing reads the whole history, possibly from a slow disk.
const TIMEOUT: Ticks = Ticks::from_millis(180_000);
/// The timeout for the initial check, which delays startup.
const STARTUP_TIMEOUT: Ticks = Ticks::from_millis(30_000);

/// When corruption checks run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HashCheckSchedule {
    /// The interval of the periodic check.
    pub regular: Option<Ticks>,
    /// The interval at which to poll for a new compaction, which triggers a check.
    pub compactions: Option<Ticks>,
}

/// An input to the corruption check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HashCheckInput {
    /// Time has passed.
    Tick(Ticks, MemberSample),
    /// A member's hash, or `None` if it was unreachable or could not compute it.
    Told(HashQuery, Option<KvHash>),
}

/// A request for a member's keyspace hash. The driver passes it back with the result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HashQuery {
    /// The member to query, which may be this one.
    pub member: NodeId,
    /// The revision to hash up to.
    pub revision: i64,
    /// Distinguishes rounds, which have the same revision if there are no writes.
    round: u64,
}

/// The member's state at a tick.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberSample {
    /// Whether it is the leader.
    pub leads: bool,
    /// The current revision.
    pub revision: i64,
    /// The compact revision.
    pub compacted: i64,
}

/// An output of the corruption check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HashCheckOutput {
    /// Request a member's hash.
    Ask(HashQuery),
    /// The data of this member differs from that of the others.
    Differs(NodeId),
    /// The round is complete. Holds the number of members with comparable hashes.
    Compared(usize),
}

/// One member's corruption check.
#[derive(Debug)]
pub struct HashCheck {
    members: Vec<NodeId>,
    schedule: HashCheckSchedule,
    /// The time since the last periodic check, and since the last poll for compactions.
    since: (Ticks, Ticks),
    /// The compact revision of the last comparison.
    compacted: i64,
    round: Option<Round>,
    /// The number of rounds started.
    rounds: u64,
    timeout: Ticks,
}

#[derive(Debug)]
struct Round {
    revision: i64,
    /// The time until the requests are sent, or `None` once they have been.
    lag: Option<Ticks>,
    time_left: Ticks,
    /// The responses so far. `None` is a failed request.
    responses: BTreeMap<NodeId, Option<KvHash>>,
}

impl HashCheck {
    /// Creates a check of `members`, which include this member.
    #[must_use]
    pub fn new(members: Vec<NodeId>, schedule: HashCheckSchedule) -> Self {
        let (since, timeout) = ((Ticks(0), Ticks(0)), TIMEOUT);
        Self { members, schedule, since, compacted: 0, round: None, rounds: 0, timeout }
    }

    /// Sets the timeout for hash requests.
    #[must_use]
    pub fn with_timeout(self, timeout: Ticks) -> Self {
        Self { timeout, ..self }
    }

    /// Creates a one-off check that starts immediately.
    #[must_use]
    pub fn once(members: Vec<NodeId>, revision: i64) -> Self {
        let mut check =
            Self::new(members, HashCheckSchedule::default()).with_timeout(STARTUP_TIMEOUT);
        check.begin(revision, Ticks(0));
        check
    }

    /// Updates the members. A change aborts the round in progress; returns whether one was aborted.
    pub fn set_members(&mut self, members: Vec<NodeId>) -> bool {
        let have_changed = members != self.members;
        self.members = members;
        self.round.take_if(|_| have_changed).is_some()
    }

    /// Consumes one input; appends to `out` what the caller must do.
    pub fn step(&mut self, input: HashCheckInput, out: &mut Vec<HashCheckOutput>) {
        match input {
            HashCheckInput::Tick(ticks, sample) => {
                self.tick(ticks, out);
                if self.round.is_none() && sample.leads && self.is_due(sample.compacted) {
                    self.begin(sample.revision, LAG);
                }
            }
            HashCheckInput::Told(query, hash) => {
                let is_current = query.round == self.rounds;
                let Some(round) = self.round.as_mut().filter(|_| is_current) else { return };
                assert_eq!(query.revision, round.revision, "a response of another round");
                assert!(round.lag.is_none(), "a response precedes its request");
                round.responses.insert(query.member, hash);
            }
        }
        let is_over = |round: &mut Round| {
            round.time_left == Ticks(0) || round.responses.len() == self.members.len()
        };
        if let Some(round) = self.round.take_if(is_over) {
            self.conclude(round.responses, out);
        }
    }

    fn tick(&mut self, ticks: Ticks, out: &mut Vec<HashCheckOutput>) {
        let add = |time: Ticks| Ticks(time.0.saturating_add(ticks.0));
        self.since = (add(self.since.0), add(self.since.1));
        let Some(round) = &mut self.round else { return };
        match round.lag {
            Some(lag) if lag > ticks => round.lag = Some(Ticks(lag.0 - ticks.0)),
            Some(_) => {
                round.lag = None;
                let (revision, round) = (round.revision, self.rounds);
                let request = |&member| HashCheckOutput::Ask(HashQuery { member, revision, round });
                out.extend(self.members.iter().map(request));
            }
            None => round.time_left = Ticks(round.time_left.0.saturating_sub(ticks.0)),
        }
    }

    fn is_due(&mut self, compacted: i64) -> bool {
        if self.schedule.regular.is_some_and(|regular| self.since.0 >= regular) {
            self.since.0 = Ticks(0);
            return true;
        }
        let is_time = self.schedule.compactions.is_some_and(|interval| self.since.1 >= interval);
        if is_time {
            self.since.1 = Ticks(0);
        }
        is_time && compacted != core::mem::replace(&mut self.compacted, compacted)
    }

    fn begin(&mut self, revision: i64, lag: Ticks) {
        let responses = BTreeMap::new();
        self.rounds += 1;
        self.round = Some(Round { revision, lag: Some(lag), time_left: self.timeout, responses });
    }

    fn conclude(
        &self,
        responses: BTreeMap<NodeId, Option<KvHash>>,
        out: &mut Vec<HashCheckOutput>,
    ) {
        // Members grouped by compact revision, then by hash.
        let mut all: BTreeMap<i64, BTreeMap<u32, Vec<NodeId>>> = BTreeMap::new();
        for (member, hash) in responses {
            if let Some(hash) = hash {
                let comparable = all.entry(hash.compacted).or_default();
                comparable.entry(hash.hash).or_default().push(member);
            }
        }
        let quorum = majority(self.members.len());
        for hashes in all.values().filter(|hashes| hashes.len() > 1) {
            let diverged = hashes.values().filter(|members| members.len() < quorum).flatten();
            out.extend(diverged.map(|member| HashCheckOutput::Differs(*member)));
        }
        let compared = all.values().map(|hashes| hashes.values().map(Vec::len).sum());
        out.push(HashCheckOutput::Compared(compared.max().unwrap_or(0)));
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    /// Runs a check in which each member returns the given hash and compact revision.
    fn verdict(responses: &[Option<(u32, i64)>]) -> Vec<HashCheckOutput> {
        let members = MEMBERS[..responses.len()].to_vec();
        let mut check = HashCheck::once(members, 9);
        let mut out = Vec::new();
        let sample = MemberSample { leads: false, revision: 12, compacted: 0 };
        check.step(HashCheckInput::Tick(Ticks(1), sample), &mut out);
        let query = |member| HashQuery { member, revision: 9, round: 1 };
        let requests = MEMBERS[..responses.len()].iter().map(|it| HashCheckOutput::Ask(query(*it)));
        assert!(out.drain(..).eq(requests));
        for (member, response) in MEMBERS.iter().zip(responses) {
            let hash = response.map(|(hash, compacted)| KvHash {
                hash,
                revision: 9,
                compacted,
                current: 9,
            });
            check.step(HashCheckInput::Told(query(*member), hash), &mut out);
        }
        assert_eq!(out.pop().map(|last| matches!(last, HashCheckOutput::Compared(_))), Some(true));
        out
    }

    #[test]
    fn members_with_a_minority_hash_are_reported() {
        let differs = |members: &[usize]| -> Vec<HashCheckOutput> {
            members.iter().map(|member| HashCheckOutput::Differs(MEMBERS[*member])).collect()
        };
        let (a, b, c) = (Some((1, 5)), Some((2, 5)), Some((3, 5)));
        for (responses, diverged) in [
            (vec![a, a, a], vec![]),
            (vec![a, b, a], vec![1]),
            (vec![a, a, None], vec![]),
            (vec![a, b, None], vec![0, 1]),
            (vec![a, b, c], vec![0, 1, 2]),
            (vec![a, b], vec![0, 1]),
            // Another compact revision: the hashes cannot be compared.
            (vec![a, a, Some((2, 7))], vec![]),
        ] {
            assert_eq!(verdict(&responses), differs(&diverged), "{responses:?}");
        }
    }

    #[test]
    fn only_a_leader_compares_when_it_is_time_or_after_a_compaction() {
        let schedule =
            HashCheckSchedule { regular: Some(Ticks(1000)), compactions: Some(Ticks(300)) };
        let mut check = HashCheck::new(MEMBERS.to_vec(), schedule);
        let mut out = Vec::new();
        let mut begun = Vec::new();
        for now in (0..3000).step_by(100) {
            let compacted = if now < 1500 { 0 } else { 4 };
            let sample = MemberSample { leads: now > 500, revision: now, compacted };
            check.step(HashCheckInput::Tick(Ticks(100), sample), &mut out);
            for output in core::mem::take(&mut out) {
                if let HashCheckOutput::Ask(query) = output {
                    begun.push(query.revision);
                    check.step(HashCheckInput::Told(query, None), &mut out);
                }
            }
            out.clear();
        }
        assert_eq!(begun, [[900; 3], [1700; 3], [1900; 3]].concat());
    }
}

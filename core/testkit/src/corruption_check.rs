//! The periodic corruption check, with members that are corrupt, slow or unresponsive.
//!
//! A simulated cluster never has diverging data, so it cannot exercise detection. Here hashes do
//! differ, and the model derives from the responses which members must be reported.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::maintenance::{
    HashCheck, HashCheckInput, HashCheckOutput, HashCheckSchedule, HashQuery, MemberSample,
};
use quorate_core::random::Random;
use quorate_core::store::KvHash;
use quorate_core::types::{NodeId, Ticks};

use crate::faults::one_in;

const INTERVAL: Ticks = Ticks(300);
const TIMEOUT: Ticks = Ticks(100);
/// A member that lags by a second is still compared (MA-3), so the leader waits this long before
/// requesting a revision's hash.
const LAG: Ticks = Ticks::from_millis(1000);
const MAX_TICKS_PER_STEP: u64 = 40;

struct Leader {
    comparison: HashCheck,
    members: usize,
    /// The current round's pending requests, when they were sent, and the hashes received.
    open: Vec<HashQuery>,
    sent_at: Option<u64>,
    hashes: BTreeMap<NodeId, KvHash>,
    /// All requests in flight, including those of earlier rounds.
    in_flight: Vec<HashQuery>,
    /// When the last round finished.
    ended: u64,
    /// The current time, and when the leader applied each revision.
    now: u64,
    applied: BTreeMap<i64, u64>,
    reported: usize,
}

/// Runs one seed. Returns how often a member was reported as corrupt.
pub fn world(seed: u64) -> usize {
    let mut random = Random::new(seed);
    // The corruption of each member, or 0 for none. Two members may be corrupt in the same way.
    let corruptions = (0..=random.below(5)).map(|_| random.below(8).saturating_sub(5) as u32);
    let corruptions: Vec<u32> = corruptions.collect();
    narrate!("corruption of each member (0: none): {corruptions:?}");
    let mut leader = Leader::new(corruptions.len());
    let slowness = 1 + random.below(30);
    // With few writes, consecutive rounds compare the same revision.
    let steps_per_write = if one_in(&mut random, 3) { 200 } else { 1 };
    for revision in (0..300).map(|step| 1 + step / steps_per_write) {
        let index = random.below(leader.in_flight.len().max(1) as u64) as usize;
        // The first member is slow, so that its responses often arrive in the next round.
        let odds = |request: &HashQuery| if request.member.0 == 0 { slowness } else { 1 };
        let responds = leader.in_flight.get(index).is_some_and(|it| one_in(&mut random, odds(it)));
        if !responds || one_in(&mut random, 3) {
            let (time, sight) = (
                random.below(MAX_TICKS_PER_STEP),
                MemberSample { leads: true, revision, compacted: 0 },
            );
            leader.now += time;
            leader.applied.entry(revision).or_insert(leader.now);
            leader.step(HashCheckInput::Tick(Ticks(time), sight));
        } else {
            let request = leader.in_flight.swap_remove(index);
            let HashQuery { member, revision, .. } = request;
            let compacted = i64::from(one_in(&mut random, 6));
            let hash = (100 * revision + 10 * compacted) as u32 + corruptions[member.0 as usize];
            let hash = KvHash { hash, revision, compacted, current: revision };
            leader.on_response(request, Some(hash).filter(|_| !one_in(&mut random, 8)));
        }
        let longest = INTERVAL.0 + LAG.0 + TIMEOUT.0 + 3 * MAX_TICKS_PER_STEP;
        let quiet = leader.now - leader.ended;
        assert!(quiet <= longest, "seed {seed}: members are not compared any more");
    }
    check_at_startup(&corruptions);
    leader.reported
}

/// The check at startup requests the hashes at once, even on a follower, and runs only one round.
fn check_at_startup(corruptions: &[u32]) {
    narrate!("a member compares the hashes at its startup");
    let (revision, members) = (7, Vec::from_iter((0..corruptions.len() as u64).map(NodeId)));
    let comparison = HashCheck::once(members.clone(), revision);
    let mut member = Leader { comparison, now: LAG.0, ..Leader::new(members.len()) };
    member.applied.insert(revision, 0);
    let tick =
        |ticks| HashCheckInput::Tick(ticks, MemberSample { leads: false, revision, compacted: 0 });
    member.step(tick(Ticks(1)));
    let requests = std::mem::take(&mut member.in_flight);
    let asked = Vec::from_iter(requests.iter().map(|request| request.member));
    expect_eq!(asked, members, "the members whose hashes are requested");
    for (request, &hash) in requests.into_iter().zip(corruptions) {
        let hash = KvHash { hash, revision, compacted: 0, current: revision };
        member.on_response(request, Some(hash));
    }
    expect_eq!(member.sent_at, None, "the start of an unfinished round");
    (0..3).for_each(|_| member.step(tick(INTERVAL)));
    expect_eq!(member.in_flight, [], "the requests of a second round");
}

impl Leader {
    fn new(members: usize) -> Self {
        let when = HashCheckSchedule { regular: Some(INTERVAL), compactions: None };
        let comparison = HashCheck::new((0..members as u64).map(NodeId).collect(), when);
        let (comparison, hashes) = (comparison.with_timeout(TIMEOUT), BTreeMap::new());
        let (open, sent_at, in_flight, ended, now, applied, reported) = Default::default();
        Self {
            comparison,
            members,
            open,
            sent_at,
            hashes,
            in_flight,
            ended,
            now,
            applied,
            reported,
        }
    }

    /// Delivers a response. Only responses to the current round's requests are valid.
    fn on_response(&mut self, request: HashQuery, hash: Option<KvHash>) {
        if let Some(index) = self.open.iter().position(|open| *open == request) {
            self.open.swap_remove(index);
            self.hashes.extend(hash.map(|hash| (request.member, hash)));
        }
        self.step(HashCheckInput::Told(request, hash));
    }

    fn step(&mut self, input: HashCheckInput) {
        let (mut out, mut reported) = (Vec::new(), BTreeSet::new());
        narrate!("tick {}: {input:?}", self.now);
        self.comparison.step(input, &mut out);
        for output in out {
            narrate!("  -> {output:?}");
            match output {
                HashCheckOutput::Ask(request) => {
                    assert!(!self.in_flight.contains(&request), "{request:?} is not new");
                    let age = self.now - self.applied[&request.revision];
                    assert!(age >= LAG.0, "{request:?} comes after {age} ticks");
                    self.sent_at = Some(self.now);
                    self.open.push(request);
                    self.in_flight.push(request);
                }
                HashCheckOutput::Differs(member) => _ = reported.insert(member),
                HashCheckOutput::Compared(_) => {
                    let is_over = |sent_at| self.now - sent_at >= TIMEOUT.0 || self.open.is_empty();
                    assert!(self.sent_at.is_some_and(is_over), "it ends without {:?}", self.open);
                    expect_eq!(
                        reported,
                        self.suspects(),
                        "the members reported among {}, with hashes {:?}",
                        self.members,
                        self.hashes
                    );
                    self.reported += reported.len();
                    (self.sent_at, self.ended) = (None, self.now);
                    self.open.clear();
                    self.hashes.clear();
                }
            }
        }
    }

    /// Returns the members whose hash differs from another member's and is not shared by a quorum
    /// (MA-3).
    fn suspects(&self) -> BTreeSet<NodeId> {
        let is_suspect = |own: &KvHash| {
            let comparable = self.hashes.values().filter(|other| other.compacted == own.compacted);
            let (same, other): (Vec<&KvHash>, _) = comparable.partition(|it| it.hash == own.hash);
            !other.is_empty() && 2 * same.len() <= self.members
        };
        self.hashes.iter().filter(|(_, hash)| is_suspect(hash)).map(|(member, _)| *member).collect()
    }
}

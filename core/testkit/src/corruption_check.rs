//! The periodic corruption check, with members that are corrupt, slow or unresponsive.
//!
//! A simulated cluster never has diverging data, so it cannot exercise detection. Here hashes do
//! differ, and the model derives from the responses which members must be reported.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::maintenance::{
    Comparison, ComparisonInput, ComparisonOutput, Comparisons, HashQuestion, Sight,
};
use quorate_core::random::Random;
use quorate_core::store::KvHash;
use quorate_core::types::{NodeId, Ticks};

use crate::faults::one_in;

const INTERVAL: Ticks = Ticks(300);
const PATIENCE: Ticks = Ticks(100);
/// A member that lags by a second is still compared (MA-3), so the leader waits this long before
/// requesting a revision's hash.
const LAG: Ticks = Ticks::from_millis(1000);
const LEAP: u64 = 40;

struct Leader {
    comparison: Comparison,
    members: usize,
    /// The current round's pending requests, when they were sent, and the hashes received.
    open: Vec<HashQuestion>,
    asked: Option<u64>,
    told: BTreeMap<NodeId, KvHash>,
    /// All requests in flight, including those of earlier rounds.
    questions: Vec<HashQuestion>,
    /// When the last round finished.
    ended: u64,
    /// The current time, and when the leader applied each revision.
    now: u64,
    applied: BTreeMap<i64, u64>,
    named: usize,
}

/// Runs one seed. Returns how often a member was reported as corrupt.
pub fn world(seed: u64) -> usize {
    let mut random = Random::new(seed);
    // The corruption of each member, or 0 for none. Two members may be corrupt in the same way.
    let flaws = (0..=random.below(5)).map(|_| random.below(8).saturating_sub(5) as u32);
    let flaws: Vec<u32> = flaws.collect();
    narrate!("corruption of each member (0: none): {flaws:?}");
    let mut leader = Leader::new(flaws.len());
    let slowness = 1 + random.below(30);
    // With few writes, consecutive rounds compare the same revision.
    let steps_per_write = if one_in(&mut random, 3) { 200 } else { 1 };
    for revision in (0..300).map(|step| 1 + step / steps_per_write) {
        let place = random.below(leader.questions.len().max(1) as u64) as usize;
        // The first member is slow, so that its responses often arrive in the next round.
        let odds = |question: &HashQuestion| if question.member.0 == 0 { slowness } else { 1 };
        let is_answered =
            leader.questions.get(place).is_some_and(|it| one_in(&mut random, odds(it)));
        if !is_answered || one_in(&mut random, 3) {
            let (time, sight) = (random.below(LEAP), Sight { leads: true, revision, compacted: 0 });
            leader.now += time;
            leader.applied.entry(revision).or_insert(leader.now);
            leader.step(ComparisonInput::Tick(Ticks(time), sight));
        } else {
            let question = leader.questions.swap_remove(place);
            let HashQuestion { member, revision, .. } = question;
            let compacted = i64::from(one_in(&mut random, 6));
            let hash = (100 * revision + 10 * compacted) as u32 + flaws[member.0 as usize];
            let hash = KvHash { hash, revision, compacted, current: revision };
            leader.hear(question, Some(hash).filter(|_| !one_in(&mut random, 8)));
        }
        let longest = INTERVAL.0 + LAG.0 + PATIENCE.0 + 3 * LEAP;
        let quiet = leader.now - leader.ended;
        assert!(quiet <= longest, "seed {seed}: members are not compared any more");
    }
    leader.named
}

impl Leader {
    fn new(members: usize) -> Self {
        let when = Comparisons { regular: Some(INTERVAL), compactions: None };
        let comparison = Comparison::new((0..members as u64).map(NodeId).collect(), when);
        let (comparison, told) = (comparison.with_patience(PATIENCE), BTreeMap::new());
        let (open, asked, questions, ended, now, applied, named) = Default::default();
        Self { comparison, members, open, asked, told, questions, ended, now, applied, named }
    }

    /// Delivers a response. Only responses to the current round's requests are valid.
    fn hear(&mut self, question: HashQuestion, hash: Option<KvHash>) {
        if let Some(place) = self.open.iter().position(|open| *open == question) {
            self.open.swap_remove(place);
            self.told.extend(hash.map(|hash| (question.member, hash)));
        }
        self.step(ComparisonInput::Told(question, hash));
    }

    fn step(&mut self, input: ComparisonInput) {
        let (mut out, mut named) = (Vec::new(), BTreeSet::new());
        narrate!("tick {}: {input:?}", self.now);
        self.comparison.step(input, &mut out);
        for output in out {
            narrate!("  -> {output:?}");
            match output {
                ComparisonOutput::Ask(question) => {
                    assert!(!self.questions.contains(&question), "{question:?} is not new");
                    let age = self.now - self.applied[&question.revision];
                    assert!(age >= LAG.0, "{question:?} comes after {age} ticks");
                    self.asked = Some(self.now);
                    self.open.push(question);
                    self.questions.push(question);
                }
                ComparisonOutput::Differs(member) => _ = named.insert(member),
                ComparisonOutput::Compared(_) => {
                    let is_over = |asked| self.now - asked >= PATIENCE.0 || self.open.is_empty();
                    assert!(self.asked.is_some_and(is_over), "it ends without {:?}", self.open);
                    expect_eq!(named, self.suspects(), "of {}: {:?}", self.members, self.told);
                    self.named += named.len();
                    (self.asked, self.ended) = (None, self.now);
                    self.open.clear();
                    self.told.clear();
                }
            }
        }
    }

    /// Returns the members whose hash differs from another member's and is not shared by a quorum
    /// (MA-3).
    fn suspects(&self) -> BTreeSet<NodeId> {
        let is_suspect = |own: &KvHash| {
            let comparable = self.told.values().filter(|other| other.compacted == own.compacted);
            let (same, other): (Vec<&KvHash>, _) = comparable.partition(|it| it.hash == own.hash);
            !other.is_empty() && 2 * same.len() <= self.members
        };
        self.told.iter().filter(|(_, hash)| is_suspect(hash)).map(|(member, _)| *member).collect()
    }
}

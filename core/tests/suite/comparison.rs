//! Members compare their keys while some of them hold wrong ones, or answer late, or not at all.
//!
//! In a simulated cluster data never rots, so there nobody may be named. Here the judge knows who is wrong.
//!
//! Not here: the hash itself (`store/`).

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::actors::{Comparison, ComparisonInput, ComparisonOutput, Comparisons, Sight};
use quorate_core::random::Random;
use quorate_core::store::KvHash;
use quorate_core::types::{NodeId, Ticks};

use crate::any_order::one_in;

const INTERVAL: Ticks = Ticks(300);
const PATIENCE: Ticks = Ticks(100);
/// What a member waits before it asks.
const LAG: Ticks = Ticks(100);
/// The most time that passes at once.
const LEAP: u64 = 40;

struct Leader {
    comparison: Comparison,
    members: usize,
    /// The revision of the comparison under way, and who has told a hash of it.
    asked: Option<i64>,
    told: BTreeMap<NodeId, KvHash>,
    /// The questions under way, also of earlier comparisons.
    questions: Vec<(NodeId, i64)>,
    /// The time since a comparison has ended.
    quiet: u64,
    named: usize,
}

/// Runs one. Returns how often a member was named.
pub fn world(seed: u64) -> usize {
    let mut random = Random::new(seed);
    // What is wrong with each member: nothing, if it is 0. Two may be wrong in the same way.
    let flaws = (0..=random.below(5)).map(|_| random.below(8).saturating_sub(5) as u32);
    let flaws: Vec<u32> = flaws.collect();
    let mut leader = Leader::new(flaws.len());
    for revision in 1..300 {
        if leader.questions.is_empty() || one_in(&mut random, 3) {
            let (time, sight) = (random.below(LEAP), Sight { leads: true, revision, compacted: 0 });
            leader.quiet += time;
            leader.step(ComparisonInput::Tick(Ticks(time), sight));
        } else {
            let question = random.below(leader.questions.len() as u64) as usize;
            let (member, revision) = leader.questions.swap_remove(question);
            let compacted = i64::from(one_in(&mut random, 6));
            let hash = (100 * revision + 10 * compacted) as u32 + flaws[member.0 as usize];
            let hash = KvHash { hash, revision, compacted, current: revision };
            leader.hear(member, Some(hash).filter(|_| !one_in(&mut random, 8)));
        }
        let longest = INTERVAL.0 + LAG.0 + PATIENCE.0 + 3 * LEAP;
        assert!(leader.quiet <= longest, "seed {seed}: members are not compared any more");
    }
    leader.named
}

impl Leader {
    fn new(members: usize) -> Self {
        let when = Comparisons { regular: Some(INTERVAL), compactions: None };
        let comparison = Comparison::new((0..members as u64).map(NodeId).collect(), when);
        let (comparison, told) = (comparison.with_patience(PATIENCE), BTreeMap::new());
        Self { comparison, members, asked: None, told, questions: Vec::new(), quiet: 0, named: 0 }
    }

    /// The last answer of a member counts, and only if it is to the present question.
    fn hear(&mut self, member: NodeId, hash: Option<KvHash>) {
        self.told.remove(&member);
        let present = hash.filter(|hash| Some(hash.revision) == self.asked);
        self.told.extend(present.map(|hash| (member, hash)));
        self.step(ComparisonInput::Told(member, hash));
    }

    fn step(&mut self, input: ComparisonInput) {
        let (mut out, mut named) = (Vec::new(), BTreeSet::new());
        self.comparison.step(input, &mut out);
        for output in out {
            match output {
                ComparisonOutput::Ask(member, revision) => {
                    self.asked = Some(revision);
                    self.questions.push((member, revision));
                }
                ComparisonOutput::Differs(member) => _ = named.insert(member),
                ComparisonOutput::Compared(_) => {
                    assert_eq!(named, self.suspects(), "of {}: {:?}", self.members, self.told);
                    self.named += named.len();
                    (self.asked, self.quiet) = (None, 0);
                    self.told.clear();
                }
            }
        }
    }

    /// Whoever is contradicted, and is not backed by a quorum (MA-3).
    fn suspects(&self) -> BTreeSet<NodeId> {
        let is_suspect = |own: &KvHash| {
            let comparable = self.told.values().filter(|other| other.compacted == own.compacted);
            let (same, other): (Vec<&KvHash>, _) = comparable.partition(|it| it.hash == own.hash);
            !other.is_empty() && 2 * same.len() <= self.members
        };
        self.told.iter().filter(|(_, hash)| is_suspect(hash)).map(|(member, _)| *member).collect()
    }
}

#[test]
fn a_member_is_named_if_it_is_contradicted_and_no_quorum_backs_it() {
    let named: usize = (0..300).map(world).sum();
    assert!(named > 300, "{named} were named");
}

//! The comparison of state hashes, among members that apply an entry differently, lag, or run a
//! release without the check (MA-13).

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::maintenance::{StateCheck, StateCheckOutput, StateMessage};
use quorate_core::random::Random;
use quorate_core::store::Store;
use quorate_core::types::{NodeId, Ticks};

use crate::faults::one_in;
use crate::prompt_cluster::{Process, PromptCluster};
use crate::store::harness::{pick, put};

const STEP: Ticks = Ticks(25);
const STEPS_PER_TIMEOUT: usize = 4;
const TIMEOUTS: usize = 20;
/// The election timeouts for which a slow voter can prevent the alarm, and by which it is raised.
const ALARM_TIMEOUTS: std::ops::Range<usize> = 5..10;

struct Member {
    check: StateCheck,
    store: Store,
    /// The value that its puts write. Members with equal ones have one history.
    history: &'static str,
    /// The number of entries by which its store lags.
    lag: usize,
    has_check: bool,
    has_exited: bool,
}

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    let voters = 2 + random.below(4);
    let mut cluster = PromptCluster::new(voters);
    let mut members = Vec::from_iter((1..=voters).map(|id| Member::draw(id, &mut random)));
    (0..10).for_each(|_| drop(cluster.put(0)));
    let (mut rounds, mut alarm) = (0, None);
    for step in 0..TIMEOUTS * STEPS_PER_TIMEOUT {
        cluster.pass(STEP);
        cluster.put(0);
        for (at, process) in cluster.members.iter().enumerate() {
            for output in members[at].tick(process) {
                narrate!("n{}: {output:?}", at + 1);
                match output {
                    StateCheckOutput::Send(to, message) => {
                        let message = StateMessage::decode(&message.encode()).unwrap();
                        members[to.0 as usize - 1].check.receive(NodeId(at as u64 + 1), message);
                    }
                    StateCheckOutput::Compared(_) => rounds += 1,
                    StateCheckOutput::Diverged { .. } => members[at].has_exited = true,
                    StateCheckOutput::NoQuorum(voters) => {
                        alarm.get_or_insert((step / STEPS_PER_TIMEOUT, voters));
                    }
                }
            }
        }
    }
    if !members[0].has_exited {
        assert!(
            (TIMEOUTS - 3..TIMEOUTS).contains(&rounds),
            "{rounds} rounds in {TIMEOUTS} timeouts"
        );
    }
    check_outcome(&members, alarm);
}

fn check_outcome(members: &[Member], alarm: Option<(usize, Vec<NodeId>)>) {
    let compared = || (1..).map(NodeId).zip(members).filter(|(_, member)| member.has_check);
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, member) in compared() {
        *sizes.entry(member.history).or_default() += 1;
    }
    let quorum = sizes.iter().find(|(_, size)| 2 * **size > members.len()).map(|it| *it.0);
    let differs = |member: &Member| quorum.is_some_and(|history| history != member.history);
    let expected = BTreeSet::from_iter(compared().filter(|it| differs(it.1)).map(|it| it.0));
    let exited = BTreeSet::from_iter(compared().filter(|it| it.1.has_exited).map(|it| it.0));
    if differs(&members[0]) {
        // The next leader finds those whose responses came later.
        assert!(exited.is_subset(&expected), "{exited:?} exit; expected at most {expected:?}");
        assert!(members[0].has_exited, "the leader differs from a quorum, and keeps running");
    } else {
        expect_eq!(exited, expected, "the members that exit");
    }
    let is_split = quorum.is_none() && sizes.len() > 1;
    expect_eq!(alarm.is_some(), is_split, "whether the leader raises the alarm");
    if let Some((timeouts, voters)) = alarm {
        assert!(ALARM_TIMEOUTS.contains(&timeouts), "the alarm comes after {timeouts} timeouts");
        let is_compared = |voter: &NodeId| compared().any(|(id, _)| id == *voter);
        assert!(voters.len() > 1 && voters.iter().all(is_compared), "the alarm names {voters:?}");
    }
}

impl Member {
    fn draw(id: u64, random: &mut Random) -> Self {
        let history = *pick(random, &["a", "a", "a", "a", "b", "c"]);
        let lag = *pick(random, &[0, 0, 1, 2 * STEPS_PER_TIMEOUT]);
        let has_check = id == 1 || !one_in(random, 5);
        narrate!("n{id} has history {history}, lags by {lag} entries, and compares: {has_check}");
        let (check, store) = (StateCheck::default(), Store::new());
        Self { check, store, history, lag, has_check, has_exited: false }
    }

    fn tick(&mut self, process: &Process) -> Vec<StateCheckOutput> {
        if !self.has_check || self.has_exited {
            return Vec::new();
        }
        let (applied, due) =
            (self.store.applied().index.0 as usize, process.applied.len() - self.lag);
        for mut entry in process.applied[applied..due].iter().cloned() {
            let mut command = Command::decode(entry.command.clone()).unwrap();
            if let Some(action @ Action::Put(_)) = &mut command.action {
                *action = Action::Put(put("key", self.history));
                entry.command = command.encode_to_vec().into();
            }
            self.store.apply(&[entry]);
        }
        let node = process.consensus.raft_node();
        let store = self.check.needs_store(node).then_some(&self.store);
        self.check.tick(STEP, node, store)
    }
}

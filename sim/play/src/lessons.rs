//! The starting plan and the goal of each lesson. The lesson texts are in `web/lessons.js`.
//!
//! A user cannot react within a message's latency. So whatever must happen at an exact moment is a
//! fault with a trigger, and a lesson stops the clocks if a timeout could spoil it.

use quorate_sim::base::counters::Counter;
use quorate_sim::base::time::{Micros, SECOND};
use serde::Serialize;

use crate::milestones::Milestones;

/// The default plan. Latencies are long enough to watch messages travel, and timeouts are generous.
/// Members write only the entries of the paper. The last client is an operator.
pub(crate) const CLUSTER: &str = "\
quorate plan 4
duration 600s
publish-attributes off
feature-levels off
heartbeat-interval 400ms
election-timeout 2s
network messages
disk-reports off
wal-segment-bytes 65536
backend-batch-interval 100ms
backend-sync-interval 1s
latency 80ms
jitter 60ms
scheduling-delay 1ms
disk-write-latency 1ms
fsync-latency 10ms
clients 4
client-timeout 8s
client-failover off
";

/// The lines that free play adds, so that members can join.
pub(crate) const FREE_PLAY: &str = "spare-machines 4\npublish-attributes on";

type Goal = fn(&Milestones) -> bool;

/// What the user must bring about.
#[derive(Clone, Copy)]
pub(crate) struct Task {
    pub goal: Goal,
    pub is_spoiled: Goal,
}

/// A starting plan and a goal.
#[derive(Debug, Serialize)]
pub(crate) struct Lesson {
    /// The identifier in the page and in links.
    name: &'static str,
    /// Where the topic comes from: a section of the Raft paper or thesis, or etcd.
    source: &'static str,
    /// The source file that implements the topic.
    file: &'static str,
    /// Plan lines that override `CLUSTER`. The user can end the faults that have a number.
    plan: &'static str,
    /// When the user takes over.
    start: Micros,
    /// With a flaw, the user first shows its damage, and then replays the same actions without it.
    flaw: Option<Flaw>,
    #[serde(skip)]
    goal: Goal,
    /// Whether the run has passed the point at which the goal or the damage must follow.
    #[serde(skip)]
    is_spoiled: Goal,
}

impl Lesson {
    pub(crate) fn task(&self, is_flawed: bool) -> Task {
        let goal = match &self.flaw {
            Some(flaw) if is_flawed => flaw.damage,
            Some(_) | None => self.goal,
        };
        Task { goal, is_spoiled: self.is_spoiled }
    }
}

#[derive(Debug, Serialize)]
struct Flaw {
    fix: Fix,
    /// The invariant that the damage violates. Without one, the damage is a milestone.
    breaks: Option<&'static str>,
    #[serde(skip)]
    damage: Goal,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase")]
enum Fix {
    /// Turns off this planted bug.
    Bug(&'static str),
    /// Replaces the matches of a regular expression in the plan.
    Replace(&'static str, &'static str),
}

impl Flaw {
    const fn breaks(invariant: &'static str, fix: Fix) -> Option<Self> {
        Some(Self { fix, breaks: Some(invariant), damage: |_| false })
    }

    const fn causes(damage: Goal, fix: Fix) -> Option<Self> {
        Some(Self { fix, breaks: None, damage })
    }
}

/// Looks up a lesson by name.
pub(crate) fn find(name: &str) -> Result<&'static Lesson, String> {
    let found = LESSONS.iter().find(|lesson| lesson.name == name);
    found.ok_or_else(|| format!("unknown lesson: {name}"))
}

/// Raft as in Figure 2, with n1 as its first leader.
macro_rules! as_in_the_paper {
    ($($line:literal),*) => {
        concat!("pre-vote off\ncheck-quorum off\nfault 1 at 100ms for 0s timeout 1", $("\n", $line),*)
    };
}

const N1_LEADS: &str = "fault 1 at 100ms for 0s timeout 1";

/// All lessons: first Raft, in the order of the paper, then etcd.
pub(crate) static LESSONS: &[Lesson] = &[
    Lesson {
        name: "elections",
        source: "Raft §5.2",
        file: "core/raft/src/node/election.rs",
        // With this seed, the timeouts of the first two elections are far apart.
        plan: "pre-vote off\ncheck-quorum off\nseed 20",
        start: 0,
        flaw: None,
        goal: Milestones::has_replaced_crashed_leader,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "split-votes",
        source: "Raft §5.2",
        file: "core/raft/src/node/election.rs",
        // High latency lets two members time out before either receives the other's vote request.
        plan: as_in_the_paper!("members 4", "latency 600ms", "jitter 100ms"),
        start: 7 * SECOND,
        flaw: None,
        goal: Milestones::had_split_vote,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "persistent-vote",
        source: "Raft §5.2, Figure 2",
        file: "core/raft/src/outbox.rs",
        plan: as_in_the_paper!(
            "fault 2 at 0s for 600s cut drops 1>2 2>1",
            "fault 3 when 1 leads for 600s isolate 1",
            "fault 4 at 900ms for 600s drift 2 -100%",
            "fault 5 at 900ms for 600s drift 3 -100%"
        ),
        start: SECOND,
        flaw: Flaw::breaks("election safety", Fix::Bug("restart-forgets-vote")),
        goal: Milestones::has_denied_vote_after_restart,
        is_spoiled: |past| past.term_of(2) >= 2 || past.term_of(3) > 2,
    },
    Lesson {
        name: "log",
        source: "Raft §5.3",
        file: "core/raft/src/node/replication.rs",
        plan: as_in_the_paper!(),
        start: 2 * SECOND,
        flaw: None,
        goal: Milestones::has_caught_up,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "conflicts",
        source: "Raft §5.3",
        file: "core/raft/src/log.rs",
        plan: as_in_the_paper!(),
        start: 2 * SECOND,
        flaw: None,
        goal: |past| past.count(Counter::Truncations) > 0,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "election-restriction",
        source: "Raft §5.4.1",
        file: "core/raft/src/node/election.rs",
        plan: as_in_the_paper!(
            "ignore leader-completeness",
            "fault 2 at 1500ms for 600s cut drops 1>3 3>1",
            "fault 3 at 1500ms for 600s drift 2 -100%",
            "fault 4 at 1500ms for 600s drift 3 -100%",
            "fault 5 when 1 commits after 1500ms for 600s isolate 1"
        ),
        start: 2 * SECOND,
        flaw: Flaw::breaks("state-machine safety", Fix::Bug("vote-ignores-log")),
        goal: Milestones::has_denied_vote,
        is_spoiled: |past| past.has_led_after(2) || past.has_entry(3, 3),
    },
    Lesson {
        name: "figure-8",
        source: "Raft §5.4.2",
        file: "core/raft/src/node/commit.rs",
        // Each AppendEntries has one command, so the old entry travels without the new no-op.
        plan: as_in_the_paper!(
            "ignore commit-rule,leader-completeness",
            "max-inflight-bytes 1",
            "client-timeout 20s",
            "fault 2 at 1500ms for 600s isolate 1",
            "op 1 client 0 think 1600ms put k1 size 0",
            "fault 3 at 2s for 0s timeout 2",
            "fault 4 when 2 leads for 600s isolate 2",
            "fault 5 when 3 accepts after 2s for 600s cut drops 1>3"
        ),
        start: 3 * SECOND,
        flaw: Flaw::breaks("state-machine safety", Fix::Bug("commit-older-term")),
        goal: Milestones::has_overwritten_majority,
        is_spoiled: |past| past.commit_of(2) >= 3 || past.commit_of(3) >= 4,
    },
    Lesson {
        name: "pre-vote",
        source: "Thesis §9.6",
        file: "core/raft/src/node/pre_vote.rs",
        plan: as_in_the_paper!(),
        start: 2 * SECOND,
        flaw: Flaw::causes(Milestones::was_disrupted, Fix::Replace("pre-vote off", "pre-vote on")),
        goal: Milestones::has_rejoined_after_pre_vote,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "reads",
        source: "Raft §8, thesis §6.4",
        file: "core/raft/src/node/read_index.rs",
        plan: "check-quorum off\nfault 1 at 100ms for 0s timeout 1",
        start: 2 * SECOND,
        flaw: Flaw::breaks("linearizability", Fix::Bug("read-without-quorum")),
        goal: Milestones::has_ended_read_at_deposed_leader,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "retries",
        source: "Raft §8",
        file: "core/src/store/write.rs",
        plan: "fault 1 at 100ms for 0s timeout 1\nfault 2 when 1 commits after 2s for 300ms crash 1",
        start: 2 * SECOND,
        flaw: Flaw::causes(
            |past| past.count(Counter::Unknown) > 0 && past.highest_version() > 1,
            Fix::Replace(
                r"put (k\d) size 0$",
                "txn if version $1 = 0 then put $1 size 0 else range $1 end",
            ),
        ),
        goal: |past| past.count(Counter::Unknown) > 0 && past.count(Counter::TxnsNotTaken) > 0,
        is_spoiled: |past| past.has_restarted(1) && past.count(Counter::Unknown) == 0,
    },
    Lesson {
        name: "snapshots",
        source: "Raft §7",
        file: "core/raft/src/snapshot.rs",
        plan: "compaction-batch 2\ntrailing-entries 0\ncatch-up-bytes 1\n\
               backend-sync-interval 100ms\nfault 1 at 100ms for 0s timeout 1",
        start: 2 * SECOND,
        flaw: None,
        goal: |past| past.count(Counter::SnapshotsInstalled) > 0,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "membership",
        source: "Raft §6, thesis §4",
        file: "core/src/member/membership.rs",
        plan: "spare-machines 1\npublish-attributes on\nfault 1 at 100ms for 0s timeout 1",
        start: 2 * SECOND,
        flaw: None,
        goal: Milestones::has_grown,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "revisions",
        source: "etcd",
        file: "core/src/store/mvcc/mod.rs",
        plan: N1_LEADS,
        start: 2 * SECOND,
        flaw: None,
        goal: |past| past.count(Counter::TxnsTaken) > 0 && past.count(Counter::TxnsNotTaken) > 0,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "watches",
        source: "etcd",
        file: "core/src/watch/mod.rs",
        plan: N1_LEADS,
        start: 2 * SECOND,
        flaw: None,
        goal: Milestones::has_resumed_watch,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "leases",
        source: "etcd",
        file: "core/src/member/lease.rs",
        plan: N1_LEADS,
        start: 2 * SECOND,
        flaw: None,
        goal: Milestones::has_expired_key,
        is_spoiled: |_| false,
    },
    Lesson {
        name: "fencing",
        source: "etcd",
        file: "core/src/lock/mod.rs",
        plan: "seed 34\nmembers 1\nlock-clients 2\nunfenced-writes on\nduration 20s",
        start: 0,
        flaw: Flaw::breaks("fencing", Fix::Replace("unfenced-writes on", "unfenced-writes off")),
        goal: Milestones::was_fenced,
        is_spoiled: |_| false,
    },
];

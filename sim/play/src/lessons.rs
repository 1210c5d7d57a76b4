//! The starting plan and the goal of each lesson. The lesson texts are in `web/lessons.js`.

use quorate_sim::base::counters::Counter;
use serde::Serialize;

use crate::milestones::Milestones;

/// The default plan. Latencies are long enough to watch messages travel, and timeouts are generous.
/// The last client is an operator.
pub const CLUSTER: &str = "\
quorate plan 2
seed 1
members 3
duration 600s
heartbeat 500ms
election 2s
latency 80ms
jitter 60ms
service 1ms
disk-write 1ms
disk-sync 10ms
segment 65536
discard 1000
tail 1000
part 100000
store-every 100ms
store-sync 1s
sweep 1000
sweep-pause 10ms
page 1000
lease-checkpoint 300s
watch-queue 100000
watch-message 100000
watch-fragment 100000
watch-fetch 1000
watch-cohort 1000
progress 60s
clients 4
patience 8s
moves 0
";

/// An exercise: a starting plan and a goal.
#[derive(Debug, Serialize)]
pub struct Lesson {
    /// The identifier that the page uses.
    pub name: &'static str,
    /// Where the topic comes from: a section of the Raft paper or thesis, or etcd.
    pub source: &'static str,
    /// The source file that implements the topic.
    pub file: &'static str,
    /// Plan lines that override `CLUSTER`.
    pub plan: &'static str,
    /// Returns whether the goal has been reached.
    #[serde(skip)]
    pub goal: fn(&Milestones) -> bool,
}

/// Looks up a lesson by name.
pub fn find(name: &str) -> Result<&'static Lesson, String> {
    let found = LESSONS.iter().find(|lesson| lesson.name == name);
    found.ok_or_else(|| format!("unknown lesson: {name}"))
}

/// All lessons: first Raft, in the order of the paper, then etcd.
pub static LESSONS: &[Lesson] = &[
    Lesson {
        name: "elections",
        source: "Raft §5.2",
        file: "core/raft/src/node/election.rs",
        plan: "",
        goal: Milestones::has_changed_leader,
    },
    Lesson {
        name: "split-votes",
        source: "Raft §5.2",
        file: "core/raft/src/node/election.rs",
        // High latency lets two members time out before either receives the other's vote request.
        plan: "members 4\nseed 4\nlatency 600ms\njitter 100ms\nelection 2s",
        goal: Milestones::had_split_vote,
    },
    Lesson {
        name: "log",
        source: "Raft §5.3",
        file: "core/raft/src/node/replication.rs",
        plan: "",
        goal: Milestones::has_caught_up,
    },
    Lesson {
        name: "conflicts",
        source: "Raft §5.3",
        file: "core/raft/src/log.rs",
        plan: "",
        goal: |past| past.count(Counter::Truncations) > 0,
    },
    Lesson {
        name: "figure-8",
        source: "Raft §5.4.2",
        file: "core/raft/src/node/commit.rs",
        plan: "",
        goal: Milestones::had_old_entry_on_majority,
    },
    Lesson {
        name: "reads",
        source: "Raft §8, thesis §6.4",
        file: "core/raft/src/node/read_index.rs",
        plan: "",
        goal: Milestones::had_two_leaders,
    },
    Lesson {
        name: "snapshots",
        source: "Raft §7",
        file: "core/raft/src/snapshot.rs",
        plan: "discard 2\ntail 0\narrears 1\nstore-sync 100ms",
        goal: |past| past.count(Counter::SnapshotsInstalled) > 0,
    },
    Lesson {
        name: "membership",
        source: "Raft §6, thesis §4",
        file: "core/src/member/membership.rs",
        plan: "reserve 1\npublishes 1",
        goal: Milestones::has_grown,
    },
    Lesson {
        name: "revisions",
        source: "etcd",
        file: "core/src/store/mvcc/mod.rs",
        plan: "",
        goal: |past| past.count(Counter::TxnsTaken) > 0 && past.count(Counter::TxnsNotTaken) > 0,
    },
    Lesson {
        name: "watches",
        source: "etcd",
        file: "core/src/watch/mod.rs",
        plan: "",
        goal: Milestones::has_resumed_watch,
    },
    Lesson {
        name: "leases",
        source: "etcd",
        file: "core/src/member/lease.rs",
        plan: "",
        goal: |past| past.count(Counter::LeasesExpired) > 0,
    },
    Lesson {
        name: "fencing",
        source: "etcd",
        file: "core/src/lock/mod.rs",
        plan: "seed 34\nmembers 1\nlock-clients 2\nunfenced 1\nduration 20s",
        goal: Milestones::was_fenced,
    },
];

//! CheckQuorum (thesis §6.2): a leader steps down after an election timeout without responses from
//! a quorum, so that its clients can try another node.

use crate::node::Role;
use crate::{Index, LogEntry, Node, Quorum, Ticks};

/// The timer of a leader's periodic check.
#[derive(Clone, Debug)]
pub(crate) struct QuorumCheck {
    elapsed: Ticks,
    /// The leader's last index at the previous check.
    pub last_index: Index,
}

impl QuorumCheck {
    pub(crate) fn new(last_index: Index) -> Self {
        Self { elapsed: Ticks(0), last_index }
    }

    pub(crate) fn tick<E: LogEntry, M>(node: &mut Node<E, M>) {
        let Role::Leader(leader) = &mut node.role else { return };
        leader.quorum_check.elapsed.0 += 1;
        if leader.quorum_check.elapsed < node.config.election_timeout {
            return;
        }
        leader.quorum_check = Self::new(node.log.last().index);
        for progress in leader.followers.values_mut() {
            progress.activity.start_period();
            if !progress.activity.last_period {
                progress.time_out();
            }
        }
        if !node.config.elections.check_quorum {
            return; // Flow control still needs the periods.
        }
        let responded = |id| node.progress(id).is_some_and(|it| it.activity.last_period);
        if !node.membership().is_quorum(|id| id == node.id() || responded(id)) {
            node.become_follower(None);
        }
    }
}

/// How recently a follower has responded, measured in periods between quorum checks.
#[derive(Clone, Copy, Debug)]
pub struct Activity {
    this_period: bool,
    last_period: bool,
    has_responded: bool,
    is_unreachable: bool,
}

impl Activity {
    /// A new follower is presumed active for its first period.
    pub(crate) fn new() -> Self {
        Self { this_period: true, last_period: false, has_responded: false, is_unreachable: false }
    }

    /// Whether the follower is new or responded in this period or the last, and has not been
    /// reported unreachable since.
    pub fn is_active(self) -> bool {
        (self.this_period || self.last_period) && !self.is_unreachable
    }

    /// Whether the follower has ever responded to this leader.
    pub fn has_responded(self) -> bool {
        self.has_responded
    }

    pub(crate) fn is_recent(self) -> bool {
        self.this_period
    }

    pub(crate) fn record_response(&mut self) {
        self.this_period = true;
        self.has_responded = true;
        self.is_unreachable = false;
    }

    pub(crate) fn record_unreachable(&mut self) {
        self.is_unreachable = true;
    }

    fn start_period(&mut self) {
        self.last_period = self.this_period;
        self.this_period = false;
    }
}

//! The leader's view of one follower: `nextIndex`, `matchIndex`, and what to send next.
//!
//! ```text
//!          --------- accepted -------->
//!   Probe  <-- rejected or inactive ---  Replicate
//!    ^ |                                   |   ^
//!    | +---- next entry is compacted ------+   |
//!    |                  v                      |
//!    +-- aborted --- Snapshot --- accepted ----+
//! ```
//!
//! An unacknowledged request may be lost or merely slow, and resending its entries would congest a
//! slow link further. So the leader *polls* with an empty AppendEntries, and resends entries only if
//! the follower rejects that or stays silent for an election timeout. Neither happens while the
//! transport reports that they are still in transit.
//!
//! Invariant: `match_index < next_index`, however responses are delayed or duplicated.

use alloc::vec::Vec;

use crate::extensions::{Activity, Inflights, Transit};
use crate::snapshot::{CatchUp, SnapshotStream};
use crate::{AppendEntries, Config, Index, Limits, Log, LogEntry, Ticks};

const MAX_APPEND_BYTES: usize = 1 << 20;
/// Probes are small because the follower may be down or reject them.
const MAX_PROBE_BYTES: usize = 64 << 10;

/// The leader's view of one follower.
#[derive(Clone, Debug)]
pub struct Progress {
    pub(crate) next_index: Index,
    pub(crate) match_index: Index,
    mode: Mode,
    /// The commit index in the last AppendEntries.
    sent_commit: Index,
    /// The highest index that the follower may have, given what it was sent and has rejected.
    sent_index: Index,
    retry_elapsed: Ticks,
    should_poll: bool,
    inflights: Inflights,
    /// The latest ReadIndex round that the follower has confirmed.
    pub(crate) read_round: u64,
    pub(crate) activity: Activity,
    pub(crate) catch_up: CatchUp,
    pub(crate) transit: Option<Transit>,
}

#[derive(Clone, Debug)]
enum Mode {
    /// The leader searches for the last matching entry, one request at a time.
    Probe { awaiting_response: bool },
    /// The logs match, and the leader pipelines requests (thesis §10.2.2).
    Replicate,
    /// The follower needs entries that the leader no longer has in memory.
    Snapshot(SnapshotStream),
}

impl Progress {
    pub(crate) fn new(next_index: Index, limits: &Limits) -> Self {
        Self {
            next_index,
            match_index: Index(0),
            mode: Mode::Probe { awaiting_response: false },
            sent_commit: Index(0),
            sent_index: Index(0),
            retry_elapsed: Ticks(0),
            should_poll: false,
            inflights: Inflights::new(limits),
            read_round: 0,
            activity: Activity::new(),
            catch_up: CatchUp::default(),
            transit: None,
        }
    }

    /// Returns `nextIndex`: the next entry to send to the follower.
    pub fn next_index(&self) -> Index {
        self.next_index
    }

    /// Returns `matchIndex`: the highest entry known to be durable on the follower.
    pub fn match_index(&self) -> Index {
        self.match_index
    }

    /// Returns how recently the follower has responded.
    pub fn activity(&self) -> Activity {
        self.activity
    }

    /// Returns etcd's name for how the leader replicates to the follower.
    #[doc(hidden)]
    pub fn state_name(&self) -> &'static str {
        match self.mode {
            Mode::Probe { .. } => "StateProbe",
            Mode::Replicate => "StateReplicate",
            Mode::Snapshot(_) => "StateSnapshot",
        }
    }

    /// Whether there is something to send, and flow control allows it.
    pub(crate) fn should_send(&self, log: &Log<impl LogEntry>) -> bool {
        let is_lagging =
            log.last().index >= self.next_index || log.commit_index() > self.sent_commit;
        let is_due = match self.mode {
            Mode::Probe { awaiting_response } => !awaiting_response,
            Mode::Replicate => self.should_poll || (is_lagging && !self.inflights.is_full()),
            Mode::Snapshot(_) => false,
        };
        is_due && self.next_index > log.memory_base()
    }

    /// Returns the entries for the next request.
    pub(crate) fn next_batch<E: LogEntry>(&self, log: &Log<E>) -> Vec<E> {
        if self.should_poll {
            return Vec::new();
        }
        assert!(self.next_index > log.memory_base(), "entry {} was evicted", self.next_index);
        let max_bytes = if self.is_probing() { MAX_PROBE_BYTES } else { MAX_APPEND_BYTES };
        log.slice(self.next_index, max_bytes.min(self.inflights.max_bytes()))
    }

    /// Whether the next request needs a response even if it has no entries.
    pub(crate) fn needs_response(&self) -> bool {
        self.is_probing() || self.should_poll
    }

    /// Records a request as sent. When pipelining, `next_index` advances without a response.
    pub(crate) fn record_request<E: LogEntry>(&mut self, request: &AppendEntries<E>) {
        let last = request.entries.last().map_or(request.prev_log, E::id).index;
        self.sent_commit = request.leader_commit;
        self.should_poll = false;
        // A speculative probe does not count, or `probe_at_base` could chase the base forever.
        if !self.is_probing() || self.next_index == self.match_index.next() {
            self.sent_index = self.sent_index.max(last);
        }
        match &mut self.mode {
            Mode::Probe { awaiting_response } => {
                *awaiting_response = true;
                if let Some(transit) = &mut self.transit {
                    transit.is_sending |= !request.entries.is_empty(); // Until the next report.
                }
                self.retry_elapsed = Ticks(0);
            }
            Mode::Replicate if request.entries.is_empty() => {}
            Mode::Replicate => {
                self.inflights.add(last, request.entries.iter().map(E::size).sum());
                self.next_index = last.next();
            }
            Mode::Snapshot(_) => panic!("AppendEntries was sent during a snapshot transfer"),
        }
        self.assert_invariant();
    }

    /// Records that the follower matches through `match_index`. Pipelining starts once it has
    /// reached `base`, after which the leader has all entries in memory.
    #[inline]
    pub(crate) fn advance(&mut self, match_index: Index, base: Index) {
        if match_index > self.match_index {
            self.match_index = match_index;
            self.next_index = self.next_index.max(match_index.next());
            self.reset_retry_timer();
            self.catch_up.reset_backoff();
        }
        self.inflights.free_through(self.match_index);
        if self.match_index >= base {
            if let Mode::Snapshot(stream) = &self.mode {
                self.catch_up.start(stream, self.match_index);
            }
            self.mode = Mode::Replicate;
        }
        self.assert_invariant();
    }

    /// Retries from `next_index` after a rejection, unless the rejection is stale.
    pub(crate) fn back_off(&mut self, prev_log_index: Index, next_index: Index) {
        let is_current = match self.mode {
            Mode::Probe { .. } => prev_log_index.next() == self.next_index,
            Mode::Replicate => prev_log_index > self.match_index,
            Mode::Snapshot(_) => false,
        };
        if is_current {
            self.become_probe(next_index);
            self.sent_index = self.sent_index.min(self.next_index.prev());
        }
    }

    /// Schedules a poll if a probe is unanswered for a heartbeat interval, or pipelined requests
    /// for the retry timeout. The poll then repeats every heartbeat interval.
    pub(crate) fn tick(&mut self, config: &Config, log_grew: bool) {
        let (interval, timeout) = (config.heartbeat_interval, config.retry_timeout());
        self.retry_elapsed.0 += 1;
        self.catch_up.tick();
        let is_in_transit = self.is_in_transit();
        match &mut self.mode {
            Mode::Probe { .. } | Mode::Replicate if is_in_transit => {}
            Mode::Probe { awaiting_response: true } if self.retry_elapsed >= interval => {
                self.mode = Mode::Probe { awaiting_response: false };
                self.should_poll = true;
            }
            Mode::Replicate if self.inflights.is_empty() => self.retry_elapsed = Ticks(0),
            Mode::Replicate if self.retry_elapsed >= timeout => {
                self.retry_elapsed = Ticks(timeout.0.saturating_sub(interval.0));
                self.should_poll = true;
            }
            Mode::Probe { .. } | Mode::Replicate => {}
            Mode::Snapshot(stream) => {
                stream.transit = self.transit;
                if stream.tick(log_grew).is_break() {
                    self.abort_snapshot();
                }
            }
        }
    }

    /// Treats everything in flight as lost, after an election timeout without a response.
    pub(crate) fn time_out(&mut self) {
        let will_resume = self.transit.is_some();
        if !will_resume || self.catch_up.has_reached_tail() {
            self.catch_up.stop();
        }
        if self.is_in_transit() || (will_resume && self.snapshot().is_some()) {
            return;
        }
        if !self.is_probing() {
            self.become_probe(self.match_index.next());
        }
    }

    /// Tries to avoid a snapshot: a follower that was sent the entry at `base` may have it, with
    /// only its acknowledgment lost.
    #[inline]
    pub(crate) fn probe_at_base(&mut self, base: Index) {
        if self.is_probing() && self.next_index <= base && base <= self.sent_index {
            self.become_probe(base.next());
        }
    }

    pub(crate) fn start_snapshot(&mut self, stream: SnapshotStream) {
        self.become_probe(self.next_index);
        self.mode = Mode::Snapshot(stream);
    }

    pub(crate) fn snapshot(&mut self) -> Option<&mut SnapshotStream> {
        if let Mode::Snapshot(stream) = &mut self.mode { Some(stream) } else { None }
    }

    /// Aborts any snapshot transfer, and stops retaining log entries for the follower.
    pub(crate) fn abort_snapshot(&mut self) {
        self.catch_up.stop();
        if self.snapshot().is_some() {
            self.become_probe(self.match_index.next());
        }
    }

    fn become_probe(&mut self, next_index: Index) {
        self.next_index = next_index.max(self.match_index.next());
        self.mode = Mode::Probe { awaiting_response: false };
        self.inflights.clear();
        self.reset_retry_timer();
        self.assert_invariant();
    }

    pub(crate) fn has_probe_in_transit(&self) -> bool {
        matches!(self.mode, Mode::Probe { awaiting_response: true }) && self.is_in_transit()
    }

    fn is_in_transit(&self) -> bool {
        self.transit.is_some_and(|transit| transit.is_sending)
    }

    fn is_probing(&self) -> bool {
        matches!(self.mode, Mode::Probe { .. })
    }

    fn reset_retry_timer(&mut self) {
        self.retry_elapsed = Ticks(0);
        self.should_poll = false;
    }

    #[inline]
    fn assert_invariant(&self) {
        let Self { match_index, next_index, .. } = self;
        assert!(match_index < next_index, "nextIndex {next_index} <= matchIndex {match_index}");
    }
}

#[cfg(test)]
mod tests;

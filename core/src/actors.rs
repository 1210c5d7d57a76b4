//! How a driver connects the state machines. The server's threads and the simulator's actors use
//! the same code, so that batching and routing are tested as well.
//!
//! ```text
//!   inputs ==drain==> Consensus --writes--> Wal::plan --file operations--> receipt --+
//!     ^                  |   |                                                       |
//!     |                  |   +--apply--> Applier --answers--> Waiters                |
//!     |                  |                  |   --rows-----> Image (durable copy)    |
//!     |                  +--sends, answers  |                                        |
//!     |                  +--orders--> Snapshotter: to and from other members ---------+
//!     +---------------------applied---------+----------------------------------------+
//! ```
//!
//! Changes by the applier also go to `Watching`, which sends events to the streams of watchers
//! (`actors/watching.rs`). After its start a member publishes its name and URLs (`publish.rs`), from
//! time to time it compacts history (`auto_compaction.rs`) and compares the members' data (`comparison.rs`), and before it stops it hands its leadership
//! over (`resign.rs`).
//!
//! Not here: threads, channels, sockets (`node/src/serve/`), virtual time (`sim/`).

mod auto_compaction;
mod backlog;
mod brief;
mod comparison;
mod connections;
mod download;
mod gathering;
mod inbox;
mod keep_alive;
mod log_ins;
mod publish;
mod receiving;
mod reclaim;
mod resign;
mod turning_away;
mod unmerged;
mod v2_expiry;
mod watching;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::member::{Config, Input, Member, Output};
use crate::quorum::Configuration;
use crate::raft::{self, Entry, Envelope, Start, View};
use crate::request::Answer;
use crate::snap::Order;
use crate::store::Store;
use crate::types::{LogId, NodeId, RequestId};
use crate::wal::{Recovered, Write};

pub use self::auto_compaction::{
    AutoCompaction, CompactionInput, CompactionStep, REVISION_INTERVAL, Retention,
};
pub use self::backlog::{BACKLOG_BYTES, Backlog, Load};
pub use self::brief::are_brief;
pub use self::comparison::{
    Comparison, ComparisonInput, ComparisonOutput, Comparisons, HashQuestion, Sight,
};
pub use self::connections::{Connections, Entered, Full, Shares, TooFew};
pub use self::download::Download;
pub use self::gathering::{Gathering, Urgency, Wait};
pub use self::inbox::{Dropped, INBOX_BYTES, Inbox};
pub use self::keep_alive::{KeepAliveLimits, KeepAlives, KeptAlive};
pub use self::log_ins::{Attempt, Crowded, LogIns, Source};
pub use self::publish::{Publish, PublishInput, PublishStep};
pub use self::receiving::{
    RECEIVING_BYTES, RECEIVING_TIME, REQUEST_WINDOW, Receiving, Room, Ticket, UNREAD_BYTES,
};
pub use self::reclaim::Sizes;
pub use self::resign::{LastCalls, Resign, ResignInput, ResignStep, Resigned};
pub use self::turning_away::{TurnedAway, TurningAway};
pub use self::unmerged::Unmerged;
pub use self::v2_expiry::V2Expiry;
pub use self::watching::{Dispatch, StoreAccess, Watching};

/// Consensus as an actor: consumes all waiting inputs, then emits their outputs as one round.
#[derive(Debug)]
pub struct Consensus {
    member: Member,
    outputs: Vec<Output>,
}

/// The outputs of one drain of the consensus actor.
#[derive(Debug, Default)]
pub struct Round {
    /// For the log: one plan, one sync, one receipt.
    pub writes: Vec<Write>,
    /// For the peers. None of them relies on the writes above.
    pub sends: Vec<Envelope>,
    /// For the applier, before any entry: a received snapshot that replaces the store.
    pub install: Option<LogId>,
    /// For the applier, in order.
    pub apply: Vec<Entry>,
    /// For the snapshotter, in order.
    pub orders: Vec<Order>,
    /// For the calls that wait.
    pub answers: Vec<(RequestId, Answer)>,
}

impl Consensus {
    /// Wraps a member.
    #[must_use]
    pub fn new(member: Member) -> Self {
        Self { member, outputs: Vec::new() }
    }

    /// Consumes all inputs, in order, and returns their outputs together.
    pub fn drain(&mut self, inputs: impl IntoIterator<Item = Input>) -> Round {
        for input in inputs {
            self.member.handle(input);
        }
        self.member.flush(&mut self.outputs);
        let mut round = Round::default();
        for output in self.outputs.drain(..) {
            match output {
                Output::Raft(output) => round.add(output),
                Output::Readable(id) => round.answers.push((id, Answer::Readable)),
                Output::Lease(id, life) => round.answers.push((id, Answer::Lease(life))),
                Output::Reply(id, why) => round.answers.push((id, Answer::Failed(why))),
                Output::Moved(id) => round.answers.push((id, Answer::Moved)),
            }
        }
        round
    }

    /// Whether an [`Input::Applied`] without facts should be handed in at once
    /// ([`Member::awaits_store`]).
    #[must_use]
    pub fn awaits_store(&self) -> bool {
        self.member.awaits_store()
    }

    /// Who counts in quorums, by this member's log.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        self.member.configuration()
    }

    /// The state that invariants and metrics read.
    #[must_use]
    pub fn view(&self) -> View {
        self.member.view()
    }

    /// What is under way ([`Member::under_way`]).
    pub fn under_way(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.member.under_way()
    }
}

impl Round {
    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
            && self.sends.is_empty()
            && self.apply.is_empty()
            && self.answers.is_empty()
            && self.orders.is_empty()
            && self.install.is_none()
    }

    fn add(&mut self, output: raft::Output) {
        match output {
            raft::Output::Persist(write) => self.writes.push(write),
            raft::Output::Send(envelope) => self.sends.push(envelope),
            raft::Output::Apply(group) => self.apply.extend(group.entries),
            raft::Output::Snapshot(order) => self.orders.push(order),
            raft::Output::Install(snapshot) => {
                assert!(self.apply.is_empty() && self.install.is_none(), "J3: {snapshot}");
                self.install = Some(snapshot);
            }
        }
    }
}

/// Replaces the store by a received snapshot. Returns the former store, to be dropped when the
/// caller no longer borrows `store`, and an [`Input::Applied`] for consensus. Rows of the former
/// store that wait to be written are void.
pub fn install(store: &mut Store, mut snapshot: Store) -> (Store, Input) {
    snapshot.keep_v2_events(store.v2_limits());
    let (before, id) = (store.applied(), snapshot.applied());
    assert!(id.index > before.index, "J2: a snapshot of {id} for a store at {before}");
    let former = core::mem::replace(store, snapshot);
    (former, Input::Applied { id, facts: store.facts() })
}

/// Checks that the log and the store on a disk fit together. The error says what does not fit, and
/// what to do.
pub fn fit(recovered: &Recovered, store: &Store) -> Result<(), String> {
    let applied = store.applied();
    let (base, last) = (recovered.base, recovered.entries.last().map_or(recovered.base, Entry::id));
    if applied.index < base.index {
        return Err(format!(
            "the store ends at entry {applied}, but the log begins behind entry {base}: the entries \
             between are gone; put the store's directory back"
        ));
    }
    if applied.index > last.index {
        return Err(format!(
            "the store holds entry {applied}, but the log ends at entry {last}: acknowledged entries \
             are missing from the log; put the log's directory back"
        ));
    }
    let at = applied.index.0.checked_sub(base.index.0 + 1).and_then(|at| usize::try_from(at).ok());
    let term = at.and_then(|at| recovered.entries.get(at)).map_or(base.term, |entry| entry.term);
    if term != applied.term {
        return Err(format!(
            "the store holds entry {applied}, but the log has term {term} in that place: the two are \
             not of one member; restore both from one copy"
        ));
    }
    Ok(())
}

/// Starts a member from what its disk holds, if log and store fit together ([`fit`]). If the store is
/// lost, `store` is an empty one, and one of the `others` gives its own.
pub fn start(
    config: Config,
    recovered: &mut Recovered,
    store: &Store,
    others: Option<Vec<NodeId>>,
) -> Result<Member, String> {
    if others.is_none() {
        fit(recovered, store)?;
    }
    let (base, applied) = (recovered.base, store.applied());
    let entries = core::mem::take(&mut recovered.entries);
    let configuration = store.configuration().clone();
    let (hard, promised) = (recovered.hard, recovered.promised);
    let lost_store = others;
    let start = Start { hard, base, entries, applied, configuration, promised, lost_store };
    let mut member = Member::new(config, start);
    member.handle(Input::Applied { id: applied, facts: store.facts() });
    Ok(member)
}

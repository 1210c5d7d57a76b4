//! Checks the guarantees of watches.
//!
//! Each watch is compared with what the history proves about each revision: the responses to writes
//! and reads, the server's log if it is available, and the events of other watches.
//!
//! ```text
//! revision   2      3      4      5      6      7
//! proven     a=1    ?      b=2    del a  ?      a=3       ?: the changes are unknown
//! watch a           [ from 3      del a         a=3 ]     must have 5 and 7, may have 3 and 6
//! watch a, b        [ from 3  b=2 del a         a=3 ]     must agree with the other on 3 and 6
//! ```
//!
//! A missing event cannot be detected in a revision whose changes are unknown. The counters report
//! how many such revisions there are.
//!
//! Liveness is not checked, so a watch that receives nothing is valid. But a progress notification
//! promises that all earlier events were delivered.

use std::fmt;

use crate::history::{History, Micros, OpNumber, Revision, WatchNumber};

mod against_changes;
mod against_others;
mod against_past;
mod against_reads;
mod against_requests;
mod messages;
pub(crate) mod proven_changes;

use proven_changes::ProvenChanges;

/// A guarantee of the watch API.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Guarantee {
    /// The first message confirms the watch's creation (WA-2).
    Created,
    /// Events match the requested key range and filters.
    Filter,
    /// Events are ordered by revision, and within a revision by the order of its changes.
    Ordered,
    /// No event is delivered twice.
    Unique,
    /// All changes of a revision come in one message, or in its fragments.
    Atomic,
    /// A progress notification at revision R means that all events up to R were delivered.
    Bookmarkable,
    /// Delivery begins exactly at the start revision.
    Resumable,
    /// No event is missing between two delivered events.
    Reliable,
    /// A put event reports creating the key if and only if it did.
    IsCreate,
    /// `prev_kv` is the key-value immediately before the event.
    PrevKv,
    /// An event is a change that its revision made.
    Content,
    /// Fragments are sent only on request, are consecutive, and have `fragment` set on all but the
    /// last.
    Fragment,
    /// A watch is canceled only on request or with a reason, and receives nothing afterward.
    Cancel,
    /// Compaction cancels exactly the watches that need a compacted revision, and reports the
    /// compact revision.
    Compaction,
}

impl Guarantee {
    /// All guarantees, in declaration order.
    pub const ALL: [Self; 14] = [
        Self::Created,
        Self::Filter,
        Self::Ordered,
        Self::Unique,
        Self::Atomic,
        Self::Bookmarkable,
        Self::Resumable,
        Self::Reliable,
        Self::IsCreate,
        Self::PrevKv,
        Self::Content,
        Self::Fragment,
        Self::Cancel,
        Self::Compaction,
    ];

    /// Returns the guarantee's name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Filter => "filter",
            Self::Ordered => "ordered",
            Self::Unique => "unique",
            Self::Atomic => "atomic",
            Self::Bookmarkable => "bookmarkable",
            Self::Resumable => "resumable",
            Self::Reliable => "reliable",
            Self::IsCreate => "is-create",
            Self::PrevKv => "prev-kv",
            Self::Content => "content",
            Self::Fragment => "fragment",
            Self::Cancel => "cancel",
            Self::Compaction => "compaction",
        }
    }
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A watch violation: a message, and the evidence that contradicts it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// The guarantee.
    pub guarantee: Guarantee,
    /// The affected watch.
    pub watch: WatchNumber,
    /// The index of the offending message.
    pub message: usize,
    /// When that message arrived.
    pub at: Micros,
    /// What contradicts it.
    pub evidence: Evidence,
    /// A description of the contradiction.
    pub what: String,
}

/// What a message of a watch contradicts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Evidence {
    /// The watch's create request.
    Request,
    /// A message of the same watch, possibly the offending one itself.
    Message(usize),
    /// A message of another watch.
    Watch(WatchNumber, usize),
    /// The response to an operation.
    Operation(OpNumber),
    /// The server's log of this revision.
    Log(Revision),
    /// The history's compactions, none of which explains the message.
    Compactions,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { guarantee, watch: WatchNumber(watch), message, at: Micros(at), what, .. } = self;
        write!(
            f,
            "{guarantee} guarantee violated: watch {watch} (response {message}, at {at} us) \
             received "
        )?;
        f.write_str(what)
    }
}

impl std::error::Error for Fault {}

/// Statistics that show how much was checked. If many are zero, the history proves little.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Watches.
    pub watches: usize,
    /// Watches with a start revision.
    pub resumed: usize,
    /// Messages.
    pub messages: usize,
    /// Events.
    pub events: usize,
    /// Revisions, from 2 to the highest observed, whose changes are completely known.
    pub revisions_known: usize,
    /// The remaining revisions in that range.
    pub revisions_unknown: usize,
    /// Events that were compared with a response or the server's log.
    pub confirmed: usize,
    /// Known changes that a watch had to receive, and did.
    pub required: usize,
    /// Events that were compared with those of another watch.
    pub agreed: usize,
    /// Progress messages.
    pub bookmarks: usize,
    /// Puts whose create revision and version were checked against the key's previous state.
    pub creations: usize,
    /// `prev_kv` fields that were checked.
    pub prev_kvs: usize,
    /// Responses that were split into fragments.
    pub fragmented: usize,
    /// Watches that received a cancellation.
    pub cancels: usize,
    /// Cancellations that were caused by a compaction.
    pub compacted: usize,
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} watches ({} with a start revision), {} responses, {} events: {} confirmed by \
             operations or the server's log, {} by other watches; {} required events delivered; \
             {} revisions known, {} unknown; {} progress notifications, {} version checks, {} \
             prev_kv checks, {} fragmented responses, {} cancellations ({} by compaction)",
            self.watches,
            self.resumed,
            self.messages,
            self.events,
            self.confirmed,
            self.agreed,
            self.required,
            self.revisions_known,
            self.revisions_unknown,
            self.bookmarks,
            self.creations,
            self.prev_kvs,
            self.fragmented,
            self.cancels,
            self.compacted,
        )
    }
}

/// Checks all watches of a history.
///
/// # Errors
/// Returns the first violation found.
pub fn check(history: &History) -> Result<Counters, Box<Fault>> {
    let mut counters = Counters { watches: history.watches().len(), ..Counters::default() };
    if history.watches().is_empty() {
        return Ok(counters);
    }
    let watches = messages::check_all(history, &mut counters)?;
    let proven_changes = ProvenChanges::new(history);
    (counters.revisions_known, counters.revisions_unknown) = proven_changes.coverage();
    let past = against_past::Past::new(&proven_changes);
    for checked in &watches {
        against_changes::check(checked, &proven_changes, &mut counters)?;
        against_past::check(checked, &past, &mut counters)?;
    }
    against_others::check(&watches, &mut counters)?;
    let mut requests = against_requests::Requests::new(history);
    let mut reads = against_reads::Reads::new(history);
    for checked in &watches {
        against_requests::check(checked, &mut requests, &proven_changes)?;
        against_reads::check(checked, &mut reads)?;
    }
    Ok(counters)
}

//! The guarantees of watches, each checked by itself.
//!
//! A watch is compared with the sequence of revisions, as far as the history proves it: answers of
//! writes say what they changed, reads show what some revision wrote, the log may be revealed, and
//! other watches were told of the same revisions.
//!
//! ```text
//! revision   2      3      4      5      6      7
//! proven     a=1    ?      b=2    del a  ?      a=3       ?: nobody says what it changed
//! watch a           [ from 3      del a         a=3 ]     must show 5 and 7, may show 3 and 6
//! watch a, b        [ from 3  b=2 del a         a=3 ]     must agree with the other on 3 and 6
//! ```
//!
//! Where nobody says what a revision changed, no change can be missing. The counters say how many
//! such revisions there are: a history of which most are unknown proves little.
//!
//! Not here: when a message must come at all. A watch that shows nothing breaks no rule, but a
//! progress message says that everything before it was shown.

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

/// What a watch promises.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Guarantee {
    /// The first message says that the watch exists, and nothing comes before it (WA-2).
    Created,
    /// It is told only of the keys and kinds of events that it asked for.
    Filter,
    /// Events come in the order of revisions, and inside one in the order of its changes.
    Ordered,
    /// No event comes twice.
    Unique,
    /// All changes of a revision come in one message, or in its fragments.
    Atomic,
    /// After a progress message of revision R, nothing up to R is still to come.
    Bookmarkable,
    /// From the start revision on nothing is left out, and nothing below it comes.
    Resumable,
    /// Between two events that are shown, nothing is left out.
    Reliable,
    /// A put says that it created the key exactly if it did.
    IsCreate,
    /// The pair before an event is what the key held until then.
    PrevKv,
    /// An event is a change that its revision made.
    Content,
    /// Fragments come only if asked for; all but the last say so, and nothing comes between them.
    Fragment,
    /// A watch ends only on request or with a reason, and nothing comes after that.
    Cancel,
    /// A watch that needs compacted revisions ends and names the compact revision; no other does.
    Compaction,
}

impl Guarantee {
    /// All of them, in the order in which they are explained.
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

    /// The name in reports.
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

/// A guarantee that was broken: what a watch was told, and what cannot be true beside it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// The guarantee.
    pub guarantee: Guarantee,
    /// The watch that it was broken for.
    pub watch: WatchNumber,
    /// The message that shows it, by its place from 0.
    pub message: usize,
    /// When that message came.
    pub at: Micros,
    /// What contradicts it.
    pub evidence: Evidence,
    /// The contradiction in words.
    pub what: String,
}

/// What a message of a watch contradicts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Evidence {
    /// What was asked for.
    Request,
    /// A message of the same watch, maybe the very one that shows the fault.
    Message(usize),
    /// A message of another watch.
    Watch(WatchNumber, usize),
    /// The answer of an operation.
    Operation(OpNumber),
    /// What the log reveals of this revision.
    Log(Revision),
    /// All compactions of the history together: none of them is the reason.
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

/// What was really checked. A history of which half these numbers are zero proves little.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Watches.
    pub watches: usize,
    /// Those of them that asked for a revision to start from.
    pub resumed: usize,
    /// Messages.
    pub messages: usize,
    /// Events.
    pub events: usize,
    /// Revisions, from 2 to the newest that is shown anywhere, of which all changes are proven.
    pub revisions_known: usize,
    /// The others of these revisions.
    pub revisions_unknown: usize,
    /// Events that were compared with the answer of an operation, or with the log.
    pub confirmed: usize,
    /// Changes that a watch had to show, and did.
    pub required: usize,
    /// Events that were compared with what another watch was told.
    pub agreed: usize,
    /// Progress messages.
    pub bookmarks: usize,
    /// Puts whose create revision and version were compared with what the key held before.
    pub creations: usize,
    /// Pairs before an event that were compared with what the key held before.
    pub prev_kvs: usize,
    /// Messages that were cut into parts.
    pub fragmented: usize,
    /// Watches that ended with a message.
    pub cancels: usize,
    /// Those of them that ended because of a compaction.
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
/// A guarantee was broken: the first, in the order of watches.
pub fn check(history: &History) -> Result<Counters, Box<Fault>> {
    let mut counters = Counters { watches: history.watches().len(), ..Counters::default() };
    if history.watches().is_empty() {
        return Ok(counters);
    }
    let watches = messages::all(history, &mut counters)?;
    let proven_changes = ProvenChanges::new(history);
    (counters.revisions_known, counters.revisions_unknown) = proven_changes.extent();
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

//! Re-exports the state machines that a driver runs, under their released paths.

pub use crate::limits::{
    Attempt, Connections, Crowded, Entered, Full, Load, LogIns, RECEIVING_BYTES, RECEIVING_TIME,
    REQUEST_WINDOW, Receiving, Room, Shares, Source, Ticket, TooFew, UNREAD_BYTES,
};
pub use crate::maintenance::{
    AutoCompaction, CompactionInput, CompactionStep, Comparison, ComparisonInput, ComparisonOutput,
    Comparisons, HashQuestion, REVISION_INTERVAL, Retention, Sight, Sizes, Unmerged, V2Expiry,
};
pub use crate::member::{
    Consensus, Dropped, Gathering, INBOX_BYTES, Inbox, LastCalls, Publish, PublishInput,
    PublishStep, Resign, ResignInput, ResignStep, Resigned, Round, Urgency, Wait, install,
};
pub use crate::router::{KeepAliveLimits, KeepAlives, KeptAlive};
pub use crate::startup::{Download, TurnedAway, TurningAway, fit, start};
pub use crate::store::are_brief;
pub use crate::watch::{BACKLOG_BYTES, Backlog, Dispatch, StoreAccess, Watching};

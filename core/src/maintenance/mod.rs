//! Background tasks of a member: compaction, defragmentation, write stalls, corruption checks and
//! the expiry of v2 keys. Each one decides when to act, and the driver does the I/O.

mod auto_compaction;
mod auto_defrag;
mod corruption_check;
mod early_merge;
mod state_check;
mod v2_expiry;
mod write_stall;

pub use auto_compaction::{
    AutoCompaction, CompactionInput, CompactionStep, REVISION_INTERVAL, Retention,
};
pub use auto_defrag::Sizes;
pub use corruption_check::{
    HashCheck, HashCheckInput, HashCheckOutput, HashCheckSchedule, HashQuery, MemberSample,
};
pub use early_merge::EarlyMerge;
pub use state_check::{StateCheck, StateCheckOutput, StateHash, StateMessage};
pub use v2_expiry::V2Expiry;
pub use write_stall::Unmerged;

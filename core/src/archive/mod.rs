//! Continuous backup: archives the log in an object store, and restores any revision from it.
//!
//! ```text
//!   apply --> Archiver --put, list, delete--> destination --listing--> Catalog
//!                                                   \-------objects--> Restorer --> Store
//! ```
//! Members archive independently. A *generation* has a random ID, one base snapshot, and the
//! entries after it in immutable segments. Only the process that created it writes to it, and a
//! restore verifies the state hash after each entry, so forked histories never mix.

mod archiver;
mod backoff;
mod base_check;
mod catalog;
mod chain;
mod clocks;
pub mod coordinator;
mod format;
mod history;
mod interface;
mod inventory;
mod objects;
mod outcome;
mod prune;
mod read_retry;
mod record;
mod replay;
mod report;
mod reports;
mod restorer;
mod retention;
mod search;
mod walk;
mod writer;

pub use self::archiver::Archiver;
pub use self::catalog::{Catalog, Generation, Object};
pub use self::format::{
    CLOCK, GenerationId, MAX_OBJECT_BYTES, Mark, ROOT, Upload, is_archive_directory,
};
pub use self::interface::{Config, Failed, Lane, Listed, Notice, Now, Output, Request, Status};
pub use self::objects::Source;
pub use self::outcome::{Defect, Flaw, RestoreError, Restored, Warning};
pub use self::report::Report;
pub use self::restorer::{Restorer, Target};
pub use self::{
    outcome::Disagreement,
    read_retry::{ReadDecision, ReadRetry},
    reports::Reports,
    walk::{Walk, WalkEnd},
};

//! The WAL: planned file operations, crash recovery, corruption, repair and the file format.

mod corruption;
mod crash;
pub(crate) mod forge;
mod format;
mod invalid;
mod plan;
#[cfg(planted)]
mod planted;
mod repair;

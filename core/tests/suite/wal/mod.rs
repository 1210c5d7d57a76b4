//! The WAL: planned file operations, crash recovery, corruption, repair and the file format.

mod crash;
mod foreign;
pub mod forge;
mod format;
mod mend;
mod plan;
#[cfg(planted)]
mod planted;
mod rot;

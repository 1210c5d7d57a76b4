//! Whatever foreign bytes the core reads: no panic, no endless loop, memory in proportion to the input, and
//! what was read is written as it was.
//!
//! `make fuzz` searches for inputs that say otherwise; `cargo test` tries some. Sums that chance would never
//! hit are put right before the input is read: who wants to do harm can do that, too.

mod backups;
mod log;
mod messages;
mod rows;
mod texts;

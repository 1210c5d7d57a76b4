//! Fuzzes the core's parsers: they must not panic or hang, must use memory proportional to the
//! input, and must round-trip.
//!
//! `make fuzz` searches for failing inputs; `cargo test` tries a fixed set. Checksums are fixed up
//! before parsing, because random mutation would never match them, but an attacker can.

mod backups;
mod log;
mod messages;
mod rows;
mod texts;

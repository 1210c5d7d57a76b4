//! Metrics, in the types of the `prometheus` crate.
//!
//! Events are recorded in [groups](group), and current state is read during a [scrape].

pub mod clients;
pub mod group;
pub mod process;
pub mod scrape;

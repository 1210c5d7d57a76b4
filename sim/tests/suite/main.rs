//! What the simulator promises: all its tests in one program, which is built and linked once.
//!
//! ```text
//! guard         this build really simulates
//! raw, mad      many seeds hold, on either engine
//! regressions   stored plans hold, and still reach what they are for
//! determinism   the same plan is the same run, in any process and on any number of threads
//! plans, fuzz   plans are text
//! replay        a replay shows the simulation that failed, and where
//! shrinking     a failing plan loses what its failure does not need
//! explore       the guided search
//! exhaust       everything that can happen to a small cluster
//! startup       stale directories, forced clusters, interrupted startups
//! failover      which failures of a leader end before the election timeout
//! reads         slow readers, loads, read errors and suspended entries
//! locks         clients with locks
//! page          the picture of a run
//! ```
#![allow(clippy::unwrap_used, reason = "a helper of a test may panic as the test may")]

mod compat;
mod determinism;
mod disks;
mod exhaust;
mod explore;
mod failover;
mod fuzz;
mod guard;
mod layers;
mod locks;
mod mad;
mod page;
mod plans;
mod raw;
mod reads;
mod regressions;
mod replay;
mod shrinking;
mod startup;
mod summaries;

/// Counts what each thread has in use.
#[global_allocator]
static ALLOCATOR: quorate_reached::Memory<mimalloc::MiMalloc> =
    quorate_reached::Memory(mimalloc::MiMalloc);

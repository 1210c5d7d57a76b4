//! The simulator's integration tests, in one binary so that they are linked once. The sweeps and
//! the regression plans are in `../simulations`.
//!
//! ```text
//! guard         this build really simulates
//! scenarios     generated plans reach what they target
//! determinism   runs are identical across processes and thread counts
//! plans, fuzz   the text format of plans
//! generators    earlier generators keep their plans
//! released      plans that earlier releases wrote
//! notation      percentages, fractions, and followers as targets
//! effects       warnings of faults without effect; the manual's plans have none
//! replay        a replay reproduces and locates a failure
//! histories     causes of events, and the history of each kind of subject
//! debugging     the choice of the engine, shrinking from the command line, `--at`, debuggers
//! shrinking     failing plans are minimized
//! explore       guided search
//! exhaust       model checking of small clusters
//! startup       stale directories, forced clusters, interrupted startups
//! failover      which leader failures are handled before the election timeout
//! reads         slow readers, loads, read errors and suspended entries
//! locks         lock clients
//! links         per-link latency, and roles in partitions
//! elections     plans without pre-vote or CheckQuorum, or with another range of timeouts
//! experiments   grids, measurements, and the results of the shipped experiments
//! verdicts      no pass without evidence; the limits of plans and experiments
//! ignored       runs that skip the commit rule or leader completeness
//! manual        the excerpts and commands of the README and the tour
//! page          the HTML report of a run
//! ```
#![allow(clippy::unwrap_used, reason = "a helper of a test may panic as the test may")]

mod debugging;
mod determinism;
mod diagnosis;
mod disks;
mod effects;
mod elections;
mod exhaust;
mod experiments;
mod explore;
mod failover;
mod fuzz;
mod guard;
mod histories;
mod ignored;
mod layers;
mod links;
mod locks;
mod manual;
mod notation;
mod page;
mod plans;
mod reads;
mod released;
mod replay;
mod scenarios;
mod shrinking;
mod slow_links;
mod startup;
mod summaries;
mod verdicts;
mod windows;

/// Tracks per-thread memory usage for the fuzz targets.
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Memory<mimalloc::MiMalloc> =
    quorate_fuzz::Memory(mimalloc::MiMalloc);

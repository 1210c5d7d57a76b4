//! Tests of the judges, and what the tests are made of.
//!
//! ```text
//! format        the history file: round trips, errors that help, no panic on any input
//! fuzz          the same for any bytes
//! model         the specification against a naive one that copies everything
//! legal         hand-made histories that look odd and are legal
//! illegal       hand-made histories that are not, each rejected for the reason it was made for
//! sessions      rules that need no model
//! watches       hand-made watches, one for each guarantee that they break; random correct ones
//! leases        the rules of time, each broken by name; random correct leases
//! locks         mutual exclusion and fencing, in histories as text
//! clients_alone what is found without a look into the store
//! explaining    what people read of broken histories, as snapshots
//! both_judges   both judges on thousands of random histories, legal and corrupted
//! watched_writes  watch events resolve writes of unknown outcome
//!
//! build           histories by hand, in one line for each operation
//! arbitrary       records of any content, for judges that must not panic
//! generate        legal histories from a seed; mutate corrupts them
//! random_watches  what correct watches of such a history are told
//! ```

mod arbitrary;
mod both_judges;
mod build;
mod clients_alone;
mod explaining;
mod format;
mod fuzz;
mod generate;
mod illegal;
mod leases;
mod legal;
mod locks;
mod model;
mod mutate;
mod random_watches;
mod sessions;
mod watched_writes;
mod watches;

/// Counts what each thread has in use.
#[global_allocator]
static ALLOCATOR: quorate_reached::Memory = quorate_reached::Memory::SYSTEM;

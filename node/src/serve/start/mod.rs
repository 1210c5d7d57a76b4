//! How a process becomes a member: from flags and a data directory to a member that takes part.
//!
//! ```text
//!   announce.rs            says in the log what was asked for, and who the member is
//!   descriptors.rs         raises the limit of open files
//!   datadir.rs             locks the data directory        foreign.rs  refuses other servers' data
//!   security.rs            reads certificates, or makes them
//!   load.rs                founds a cluster, or reads the member's state       ids.rs  whose it is
//!   key_space.rs           finds the key space              member_list.rs  finds the members
//!   founders.rs            the founding members, as flags name them
//!   existing.rs            finds a running cluster that this member was added to
//!   owner.rs               refuses a log that does not belong to the key space
//!   mend.rs                mends a damaged log
//!   repair.rs              replaces a damaged key space     others.rs  asks other members for that
//!   waiting.rs             what clients are told while a start waits for other members
//!   alone.rs               lets a member go on without the others
//!   quota.rs               lets data that begins above the usual quota go on without one
//!   restored.rs            makes the data directory of a member that goes on from a backup
//!   directory_identity.rs  which directory this is, and which ones the other members have
//!   join.rs                asks the other members, if the directory is new
//!   publish.rs             makes name and URLs known; at the end hands leadership over
//! ```
//!
//! Not here: what a member with a new directory may do (core's `startup/`), the threads.

pub mod alone;
pub mod announce;
pub mod datadir;
pub mod descriptors;
pub mod directory_identity;
pub mod existing;
pub mod foreign;
pub mod founders;
pub mod ids;
pub mod join;
pub mod key_space;
pub mod load;
pub mod member_list;
pub mod mend;
pub mod others;
pub mod owner;
pub mod publish;
pub mod quota;
pub mod repair;
pub mod restored;
pub mod security;
pub mod waiting;

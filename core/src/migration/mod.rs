//! How the members of an etcd cluster agree on the data with which they continue as Quorate.
//!
//! ```text
//!   Fenced ---a quorum is fenced---> Offered ---a quorum holds one log's data---> Decided --> Complete
//!   may return to etcd               takes part in ballots                        installs it
//! ```
//! A replaced member converts its whole etcd log, including the entries after its commit index, and
//! fences its directory so that etcd cannot start on it. Once a quorum has offered its logs, etcd can
//! commit nothing more, and the most up-to-date of those logs has every committed entry (§5.4.1).
//!
//! Different quorums can have different most up-to-date logs, so the members choose one with
//! single-decree Paxos. They send no requests, only their whole [`Status`], repeatedly.
//!
//! Invariants:
//! - MG1. A member reports only a status that is durable.
//! - MG2. A member that has offered its log never runs etcd on it again.
//! - MG3. A member accepts a log only while it durably holds that log's converted data.
//! - MG4. A log is proposed only if it is the most up-to-date among a quorum of offers, by its own
//!   membership. It then has all committed entries, so its quorums include a majority of the last
//!   committed configuration. That makes any two quorums intersect.

mod agreement;
mod status;

pub use self::agreement::{Agreement, EXCHANGE_INTERVAL, Step};
pub use self::status::{Ballot, Log, Stage, Status, Voters};

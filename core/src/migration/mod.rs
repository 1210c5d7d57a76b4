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
//! single-decree Paxos. Its only message is a member's whole [`Status`], which the peers poll. A
//! [`Participant`] is one process, and its [`Agreement`] is the Paxos part.
//!
//! Invariants:
//! - A member reports only a durable status, and offers only data that it can start from.
//! - A member that has offered its log never runs etcd on it again.
//! - A member accepts a log only while it durably holds that log's converted data.
//! - A log is proposed only if it is the most up-to-date among a quorum of offers, by its own
//!   membership. It then has all committed entries, so its quorums include a majority of the last
//!   committed configuration. That makes any two quorums intersect.
//! - A status is trusted only as the response from its member's peer URL, and only by a process
//!   that a peer has dialed in turn. So a copy at another address neither votes nor joins.
//! - A member never adopts a log that ends before an entry that it knows to be committed.

mod agreement;
mod participant;
mod status;

pub use self::agreement::{Agreement, EXCHANGE_INTERVAL, Step};
pub use self::participant::{Action, Participant};
pub use self::status::{Ballot, Log, Stage, Status, Voters};

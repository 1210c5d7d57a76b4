//! What stands between clients and a cluster: the decisions of the gateway and of the gRPC proxy.
//!
//! ```text
//!   many clients          the proxy                                     one member at a time
//!   get --serializable -> Cache       answered here, or asked            \
//!   watch              -> Watches     joined: one watcher for many        |-- Endpoints
//!   keep-alive         -> Renewals    joined: one request for many        |   which one
//!   everything else    ---------------------------------------------->   /
//! ```
//! The rule for all of them: a client gets what a member could have told it at that moment. So
//! nothing is answered from memory that a member would answer otherwise, but for its age.
//!
//! [`Namespace`] moves the keys of all requests below a prefix, and [`Registration`] makes the proxy
//! known to the others.
//!
//! Not here: sockets, TLS, gRPC (`node/proxy/`).

mod cache;
mod endpoints;
mod namespace;
mod registration;
mod renewals;
mod reopening;
mod touched;
mod watches;

pub use self::cache::{Cache, Limits};
pub use self::endpoints::{Endpoint, Endpoints, Trouble};
pub use self::namespace::{Keyed, Names, Namespace};
pub use self::registration::{Registration, Step};
pub use self::renewals::{Renewals, Renewed};
pub use self::reopening::{Reopening, StreamEnd};
pub use self::touched::touched;
pub use self::watches::{Counts, Limits as WatchLimits, WatchInput, WatchOutput, Watches};

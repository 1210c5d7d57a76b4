//! The logic of the gateway and the gRPC proxy. Their I/O is in `node/proxy/`.
//!
//! ```text
//!   many clients          the proxy                                 one member at a time
//!   serializable get   -> Cache       serves hits, forwards misses  \
//!   watch              -> Watches     coalesces watchers             |-- Endpoints
//!   keep-alive         -> Renewals    coalesces renewals             |   picks the member
//!   everything else    -------------------------------------------> /
//! ```
//! A client only gets a response that a member could have sent. A cached response may be stale, but
//! is otherwise the same as a member's.
//!
//! [`Namespace`] prefixes the keys of all requests, and [`Registration`] advertises the proxy to
//! other proxies.

mod cache;
mod cut_off;
mod endpoints;
mod namespace;
mod registration;
mod renewals;
mod reopening;
mod touched;
mod watches;

pub use self::cache::{Cache, Limits};
pub use self::cut_off::{CutOffDetector, Probe};
pub use self::endpoints::{Endpoint, Endpoints, UpstreamFailure};
pub use self::namespace::{KeyMapping, Keyed, Namespace};
pub use self::registration::{Registration, Step};
pub use self::renewals::{Renewals, Renewed};
pub use self::reopening::{Reopening, StreamEnd};
pub use self::touched::touched;
pub use self::watches::{Counts, Limits as WatchLimits, WatchInput, WatchOutput, Watches};

//! Discovery of a new cluster's initial members, through a registry or DNS.
//!
//! ```text
//!   a registry, under a token that all members were given          DNS
//!     size: 3                                                        _etcd-server._tcp.example.com
//!     8211f1d0 (first): n1=http://10.0.1.10:2380                       10.0.1.10:2380
//!     91bc3c39        : n2=http://10.0.1.11:2380                       10.0.1.11:2380
//!     fd422379        : n3=http://10.0.1.12:2380                       10.0.1.12:2380
//!   each member adds itself and waits (registry.rs, entries.rs)    each reads them all (records.rs)
//! ```
//! Both methods only produce the list of initial members. Bootstrap then proceeds as with a static
//! list.
//!
//! Invariants:
//! - All members that use the same registry discover the same initial members: they never replace
//!   or remove entries, and the oldest entries take precedence.
//! - The result does not depend on which member runs the discovery.

mod entries;
mod records;
mod registry;

pub use self::entries::{DiscoveryError, Entry, MAX_MEMBERS};
pub use self::records::{Address, Mismatch, initial_members, own_index};
pub use self::registry::{
    Input, Output, PAUSES, Registration, RegistryRequest, RegistryResponse, WAIT,
};

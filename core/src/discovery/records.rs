//! Derives the initial members from DNS SRV records.
//!
//! ```text
//!   _etcd-server-ssl._tcp.example.com   a.example.com:2380   --> https://a.example.com:2380
//!   _etcd-server._tcp.example.com       b.example.com:2380   --> http://b.example.com:2380
//! ```
//! A member identifies its own record by `--initial-advertise-peer-urls`.
//!
//! SRV records contain no member names. etcd numbers the other members until it learns their names.
//! Quorate uses host and port instead, because all members must write the same first log entry.
//!
//! Difference from etcd: a host that does not resolve yet is still included. etcd omits it, so
//! members that query at different times bootstrap different clusters.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;

/// A member's peer address.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Address {
    /// A host name or IP address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Whether the member uses TLS.
    pub is_secure: bool,
    /// The socket addresses that the host resolves to, if known.
    pub places: Vec<SocketAddr>,
}

/// The reason why a member cannot identify its own SRV record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Mismatch {
    /// No record matches its peer URLs.
    Missing,
    /// This record matches, except for the scheme (`http` or `https`).
    Scheme(Address),
    /// Several records match, and peers would treat them as different members.
    Several(Vec<Address>),
}

/// Returns the sorted, deduplicated members in `records`. For a host listed both with and without
/// TLS, the record that matches `is_secure` is used.
#[must_use]
pub fn initial_members(records: Vec<Address>, is_secure: bool) -> Vec<Address> {
    let mut members = records;
    members.sort_by(|a, b| {
        let key = |it: &Address| (it.port, it.is_secure != is_secure);
        a.host.cmp(&b.host).then(key(a).cmp(&key(b)))
    });
    members.dedup_by(|later, first| (&later.host, later.port) == (&first.host, first.port));
    members
}

/// Returns the index of the member with the peer addresses `own`.
pub fn own_index(members: &[Address], own: &[Address]) -> Result<usize, Mismatch> {
    let same_host =
        |it: &Address| own.iter().any(|own| (&own.host, own.port) == (&it.host, it.port));
    let share_address =
        |it: &Address, own: &Address| it.places.iter().any(|at| own.places.contains(at));
    let same_address = |it: &Address| own.iter().any(|own| share_address(it, own));
    let matching = |is_own: &dyn Fn(&Address) -> bool| -> Vec<usize> {
        (0..members.len()).filter(|at| is_own(&members[*at])).collect()
    };
    // Prefer a match by host name, because several names may resolve to one address.
    let found = Some(matching(&same_host)).filter(|found| !found.is_empty());
    match found.unwrap_or_else(|| matching(&same_address))[..] {
        [] => Err(Mismatch::Missing),
        [one] if own.iter().all(|own| own.is_secure != members[one].is_secure) => {
            Err(Mismatch::Scheme(members[one].clone()))
        }
        [one] => Ok(one),
        ref several => {
            Err(Mismatch::Several(several.iter().map(|at| members[*at].clone()).collect()))
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_secure { "https" } else { "http" };
        match self.host.contains(':') {
            true => write!(f, "{scheme}://[{}]:{}", self.host, self.port),
            false => write!(f, "{scheme}://{}:{}", self.host, self.port),
        }
    }
}

//! Records of acquired locks and won elections, with the operations that relied on them.
//!
//! ```text
//! client 1  [-- lock --]  [- put -]                       [- put -]   too late: it was paused
//! client 2        [--------------- lock ----------------]  [- put -]
//! ```
//! A lock's key consists of its name and a lease ID. The key's create revision is the holder's
//! *fencing token*, which increases with each holder.
//!
//! The puts and deletes that implement a lock are recorded as ordinary operations; see
//! `docs/checker.md`.

use serde::{Deserialize, Serialize};

use super::{ByteString, ClientId, Lease, Micros, OpNumber, Revision};

/// A lock that a client was granted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeldLock {
    /// The holder.
    pub client: ClientId,
    /// Its key: the name, a slash, and the lease in hexadecimal digits.
    pub key: ByteString,
    /// The lease that the key is attached to.
    pub lease: Lease,
    /// The revision that created the key: the fencing token.
    pub created: Revision,
    /// A revision at which the key was the oldest under the name.
    pub revision: Revision,
    /// When the client requested the lock.
    pub invoked: Micros,
    /// When the client learned that it holds the lock.
    pub returned: Micros,
    /// The operations that the client performed under the lock.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<OpNumber>,
}

impl HeldLock {
    /// The name that contenders share: the key up to its last slash.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        let key: &[u8] = &self.key;
        key.iter().rposition(|byte| *byte == b'/').map_or(key, |end| &key[..end])
    }
}

//! What a member records about itself at the destination, for `verify` and `prune`.
//!
//! ```text
//!   v1/members/ID    cluster | member | retention | written | has caught up (1) | caught up | index
//! ```
//! Times are in milliseconds, and the object is sealed like any other. The ID is random and kept in
//! the data directory, because member IDs repeat. A restore never needs a report.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

use bytes::{Buf, BufMut, Bytes};

use super::format::{seal, unseal};
use crate::types::{ClusterId, Index, NodeId};
use crate::wal::Identity;

/// A later release may append fields.
const BODY_BYTES: usize = 49;

/// A member's retention and progress. It is replaced every five minutes, and at shutdown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Report {
    pub identity: Identity,
    pub retention: Duration,
    /// When the member wrote the report, by its wall clock.
    pub written_ms: u64,
    /// When the archive last had all that the cluster had committed, by the same clock.
    pub caught_up_ms: Option<u64>,
    /// The last entry that the member has archived, which is at least the commit index at that time.
    pub index: Index,
}

impl Report {
    /// Returns the name of the report of the data directory with this ID.
    #[must_use]
    pub fn name(id: u64) -> String {
        format!("v1/members/{id:016x}")
    }

    /// Whether the object with this name is a report.
    #[must_use]
    pub fn is_name(name: &str) -> bool {
        let id = name.rsplit('/').next().and_then(|id| u64::from_str_radix(id, 16).ok());
        id.is_some_and(|id| Self::name(id) == name)
    }

    #[must_use]
    pub fn encode(&self, name: &str) -> Bytes {
        seal(name, BODY_BYTES, |out| {
            out.put_u64(self.identity.cluster.0);
            out.put_u64(self.identity.member.0);
            out.put_u64(u64::try_from(self.retention.as_millis()).unwrap_or(u64::MAX));
            out.put_u64(self.written_ms);
            out.put_u8(self.caught_up_ms.is_some().into());
            out.put_u64(self.caught_up_ms.unwrap_or_default());
            out.put_u64(self.index.0);
        })
    }

    /// Returns `None` if the object is corrupted.
    #[must_use]
    pub fn decode(name: &str, object: &[u8]) -> Option<Self> {
        let mut body = unseal(name, object).ok()?.get(..BODY_BYTES)?;
        let (cluster, member) = (ClusterId(body.get_u64()), NodeId(body.get_u64()));
        Some(Self {
            identity: Identity { cluster, member },
            retention: Duration::from_millis(body.get_u64()),
            written_ms: body.get_u64(),
            caught_up_ms: (body.get_u8() != 0).then_some(body.get_u64()),
            index: Index(body.get_u64()),
        })
    }
}

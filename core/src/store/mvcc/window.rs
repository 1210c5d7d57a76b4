//! The readable revisions, from the compact revision to the current one.
//!
//! ```text
//!   1 2 3 4 5 6 7 8 9        compact revision 4, current revision 9
//!         [=========]
//! ```
//!
//! A multi-step read keeps its initial window, which a pin protects (`pins.rs`).

use crate::api::RequestError;

/// The compact revision that the API reports for a store that was never compacted (KV-27).
const NEVER: i64 = -1;

/// An inclusive range of readable revisions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Window {
    /// The compact revision, or `None` if nothing was ever compacted.
    pub oldest: Option<i64>,
    /// The current revision.
    pub newest: i64,
}

impl Window {
    /// Resolves the revision of a range request. Zero or less means the current one (KV-10).
    pub(crate) fn pick(&self, requested: i64) -> Result<i64, RequestError> {
        if requested > self.newest {
            return Err(RequestError::FutureRevision);
        }
        let at = if requested <= 0 { self.newest } else { requested };
        if self.oldest.is_some_and(|oldest| at < oldest) {
            return Err(RequestError::Compacted);
        }
        Ok(at)
    }

    /// Validates the revision of a range inside a transaction. As in etcd, only 0 means the current
    /// one here, and a negative revision is compared with the compact revision.
    pub(crate) fn check(&self, requested: i64) -> Result<(), RequestError> {
        if requested > self.newest {
            return Err(RequestError::FutureRevision);
        }
        if requested != 0 && requested < self.compacted() {
            return Err(RequestError::Compacted);
        }
        Ok(())
    }

    /// The compact revision in the wire format.
    pub(crate) fn compacted(&self) -> i64 {
        self.oldest.unwrap_or(NEVER)
    }
}

//! What accompanies a response from the start of its call until it is sent.

use quorate_core::router::Response;
use quorate_core::store::{OmittedPairs, RecordResponse};

use crate::diagnostics::slow::Report;
use crate::responses::{Client, Reservation};

/// The bytes of values that a range holds or loads before its response begins.
pub(crate) const EAGER_BYTES: u32 = 128 << 10;

/// The memory and the unfinished parts of one response.
pub(crate) struct Delivery {
    pub reservation: Reservation,
    /// The key-values that the response to a write omits.
    pub omitted: Option<Box<OmittedPairs>>,
    /// The report of a call whose response still takes time to load.
    pub report: Option<Box<Report>>,
}

impl Delivery {
    /// Creates a delivery to `client`, or to the member itself.
    pub(crate) fn new(client: Option<Client>) -> Self {
        Self { reservation: Reservation::new(client), omitted: None, report: None }
    }
}

/// Whether the result of a read is sent piece by piece.
pub(crate) fn is_streamed(response: &Response) -> bool {
    let is_large = |bytes| bytes > EAGER_BYTES as usize;
    if let Response::Range(found) = response {
        !found.is_loaded() || is_large(found.encoded_len(None))
    } else if let Response::Txn(found) = response {
        !found.is_loaded() || is_large(found.encoded_len(None))
    } else {
        false
    }
}

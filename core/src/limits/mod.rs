//! Admission control: limits on connections, large requests, authentication attempts and queues.

mod auth_queue;
mod connections;
mod large_requests;
mod queue_load;
mod response_memory;

pub use auth_queue::{Attempt, Crowded, LogIns, Source};
pub use connections::{Connections, Entered, Full, Shares, TooFew};
pub use large_requests::{
    RECEIVING_BYTES, RECEIVING_TIME, REQUEST_WINDOW, Receiving, Room, Ticket, UNREAD_BYTES,
};
pub use queue_load::Load;
pub use response_memory::{ResponseAction, ResponseId, ResponseLimits, ResponseMemory};

#[allow(deprecated)]
pub use crate::compat::response_budget::{Reservation, ResponseBudget};

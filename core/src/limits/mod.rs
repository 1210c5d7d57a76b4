//! Admission control: limits on connections, large requests, authentication attempts and queues.

mod auth_queue;
mod connections;
mod large_requests;
mod queue_load;
mod response_memory;

pub use auth_queue::{Attempt, AuthQueue, AuthQueueFull, Source};
pub use connections::{Connections, Entered, Full, Shares, TooFewDescriptors};
pub use large_requests::{
    LargeRequestAdmission, LargeRequests, RECEIVING_BYTES, RECEIVING_TIME, REQUEST_WINDOW, Ticket,
    UNREAD_BYTES,
};
pub use queue_load::Load;
pub use response_memory::{ResponseAction, ResponseId, ResponseLimits, ResponseMemory};

pub use crate::compat::renamed::limits::*;
#[allow(deprecated)]
pub use crate::compat::response_budget::{Reservation, ResponseBudget};

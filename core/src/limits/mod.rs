//! Admission control: limits on connections, large requests, authentication attempts and queues.

mod auth_queue;
mod connections;
mod large_requests;
mod log_buffer;
mod piece_memory;
mod queue_load;
mod response_memory;
mod send_windows;
mod wrong_passwords;

pub use auth_queue::{Attempt, AuthQueue, AuthQueueFull, Source};
pub use connections::{Connections, Entered, Full, Shares, TooFewDescriptors};
pub use large_requests::{
    LargeRequestAdmission, LargeRequests, RECEIVING_BYTES, RECEIVING_TIME, REQUEST_WINDOW, Ticket,
    UNREAD_BYTES,
};
pub use large_requests::{UploadTimer, Uploader};
pub use log_buffer::{LineKind, LogBuffer};
pub use piece_memory::LoadKind;
pub(crate) use piece_memory::{PIECE_RANGE, PIECES_PER_STREAM};
pub use queue_load::Load;
pub use response_memory::{ResponseAction, ResponseId, ResponseLimits, ResponseMemory};
pub use send_windows::{SendProgress, SendWindows};
pub use wrong_passwords::Guess;

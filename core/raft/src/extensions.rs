//! What a production system needs beyond Figure 2. Each extension is a type with its own state.

mod backpressure;
mod check_quorum;
mod fast_failover;
mod flow_control;
mod log_repair;
mod removal;
mod retention;
mod stall_detection;
mod transfer;
mod transit;

pub(crate) use backpressure::Backpressure;
pub use check_quorum::Activity;
pub(crate) use check_quorum::QuorumCheck;
pub(crate) use fast_failover::FastFailover;
pub(crate) use flow_control::Inflights;
pub(crate) use log_repair::LogRepair;
pub(crate) use removal::Removal;
pub(crate) use retention::Retention;
pub(crate) use stall_detection::StallDetector;
pub(crate) use transfer::Transfer;
pub use transit::Transit;

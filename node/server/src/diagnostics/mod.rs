//! The member's published status, its startup progress and the logs of requests.

pub mod catching_up;
pub mod requests;
pub mod slow;
pub mod status;
pub mod waiting;

//! The member's published status, its startup progress and the slow request log.

pub mod catching_up;
pub mod slow;
pub mod status;
pub mod waiting;

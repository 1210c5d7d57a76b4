//! What can be observed of a member: log, metrics, profiles, present state.

pub mod catching_up;
pub mod slow;
pub mod status;
pub mod waiting;

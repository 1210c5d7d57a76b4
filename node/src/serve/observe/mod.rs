//! What can be observed of a member: log, metrics, profiles, present state.

pub mod catching_up;
pub mod logging;
pub mod metrics;
pub mod profile;
pub mod slow;
pub mod status;
pub mod systemd;
pub mod throttle;

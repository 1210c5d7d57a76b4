//! The member's published status, its startup progress and the logs of requests.

pub(crate) mod requests;
pub(crate) mod slow;
pub(crate) mod snapshot_progress;
pub(crate) mod status;
pub(crate) mod view;
pub(crate) mod waiting;
pub(crate) mod warnings;

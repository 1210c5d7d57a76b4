//! The scenarios that are whole plans. Temporary faults hide bugs that only a lasting condition
//! reveals, so these plans contain little else.

pub(super) mod bad_disk;
pub(super) mod busy_links;
pub(super) mod diagnosis;
pub(super) mod interrupted_install;
mod load;
pub(super) mod long_links;
pub(super) mod slow_leaders;
pub(super) mod slow_links;
pub(super) mod slow_recovery;
pub(super) mod stalled_clients;
pub(super) mod thin_links;

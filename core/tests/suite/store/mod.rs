//! The key space: its rules one by one, whole histories of it beside models, and its rows on a disk.

mod alarms;
pub mod history;
pub mod leases;
pub mod many_keys;
mod members;
pub mod model;
mod rows;
mod rules;
pub mod support;
mod txn;
pub mod users;
pub mod v2;
mod versions;
mod work;

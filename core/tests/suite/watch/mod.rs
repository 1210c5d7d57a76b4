//! The guarantees of the watch hub (semantics WA-1 to WA-21).

mod backlog;
mod idle;
mod model;
mod permissions;
#[cfg(planted)]
mod planted;
mod rules;
mod store;
mod work;

//! The guarantees of the watch hub (semantics WA-1 to WA-21).

mod backlog;
mod model;
#[cfg(planted)]
mod planted;
mod rest;
mod rights;
mod rules;
mod store;
mod work;

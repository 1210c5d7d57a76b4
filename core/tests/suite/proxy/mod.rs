//! The proxy's decisions beside the obvious naive answer: a client that talks to the member itself.

pub mod cache;
pub mod endpoints;
mod member;
pub mod namespace;
pub mod renewals;
mod reopening;
pub mod watches;

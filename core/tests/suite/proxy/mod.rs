//! The proxy's decisions beside the obvious naive answer: a client that talks to the member itself.

mod cache;
mod endpoints;
mod namespace;
mod renewals;
mod reopening;
mod watches;

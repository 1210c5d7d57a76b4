//! The proxy, compared with a client that connects directly to a member.

mod cache;
mod endpoints;
mod namespace;
mod renewals;
mod reopening;
mod watches;

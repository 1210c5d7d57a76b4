//! The gRPC proxy, compared with a client that connects directly to a member.

pub mod cache;
pub mod endpoints;
pub mod member;
pub mod namespace;
pub mod renewals;
pub mod watches;

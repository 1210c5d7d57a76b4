//! The HTTP responses and endpoints that members and proxies share.

pub mod cmdline;
mod metered;
pub mod profile;
pub mod response;
pub mod websocket;

//! Listeners and connections, for HTTP/1 and HTTP/2 with or without TLS.

pub mod connections;
pub mod executor;
mod frames;
mod half_close;
mod handshake;
mod header_timeout;
pub mod hosts;
pub mod listener;
pub mod origins;
pub mod remote;
mod serve;
pub mod tcp;
pub mod traffic;
pub mod wire;

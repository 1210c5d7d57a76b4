//! An etcd-compatible cluster member that runs inside your process.
//!
//! ```
//! use quorate_server::{Config, Server};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let data_dir = tempfile::tempdir()?;
//! let server = Server::start(Config::new("default", &data_dir))?;
//! server.ready().await?;
//! println!("connect any etcd client to {}", server.client_urls()[0]);
//! server.shutdown()?;
//! # Ok(())
//! # }
//! ```
//!
//! `examples/three_members.rs` runs a cluster in one process.
//!
//! # Process-wide state
//!
//! A member installs no logger, panic hook, signal handler or allocator, and changes no resource
//! limit. It logs through [`tracing`]. Each member has its own threads and metrics, but derives its
//! connection limits from the open file limit as if it were alone in the process.
//!
//! # Failures
//!
//! A fatal error, such as a failed fsync or a panic in a member's thread, stops that member only,
//! and [`Server::stopped`] returns it. The member stops its threads by unwinding, so do not build
//! with `panic = "abort"`. A panic in a request handler that is not changing the member's state
//! only fails the requests of that connection.

#![warn(clippy::print_stderr, reason = "it can panic: use `to_stderr!`")]

mod auth;
mod backend;
mod builder;
mod config;
mod datadir;
mod descriptors;
mod diagnostics;
mod discovery;
mod disk;
mod error;
mod etcd;
mod grpc;
mod handle;
mod http;
#[doc(hidden)]
pub mod internal;
mod link;
mod member;
mod metrics;
mod migration;
mod peer;
mod responses;
mod server;
mod shared_file;
mod startup;
mod supervisor;
mod transport;

pub use self::builder::Config;
pub use self::error::{Error, ErrorKind};
pub use self::handle::Server;

/// Lets the fuzz tests measure how much memory a parser allocates.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Memory = quorate_fuzz::Memory::SYSTEM;

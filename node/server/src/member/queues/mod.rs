//! The queues between threads, and between threads and clients.
//!
//! ```text
//!   clients, peers --inbox--> threads --waiters, responses--> clients
//!                             hub     --stream--------------> watch clients
//! ```

mod frames;
pub(crate) mod inbox;
pub(crate) mod responses;
pub(crate) mod stream;
pub(crate) mod waiters;

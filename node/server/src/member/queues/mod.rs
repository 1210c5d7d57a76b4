//! The queues between threads, and between threads and clients.
//!
//! ```text
//!   clients, peers --inbox--> threads --waiters, responses--> clients
//!                             hub     --stream--------------> watch clients
//! ```

mod frames;
pub mod inbox;
pub mod responses;
pub mod stream;
pub mod waiters;

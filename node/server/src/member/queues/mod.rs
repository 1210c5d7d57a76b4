//! The queues between threads, and between threads and clients.
//!
//! ```text
//!   clients, members --inbox--> threads --answers, waiters--> clients
//!                               hub     --stream------------> watching clients
//! ```
//!
//! Not here: the threads (`member/threads/`).

mod frames;
pub mod inbox;
pub mod responses;
pub mod stream;
pub mod waiters;

//! A single member, driven step by step: its responses, its writes and what it waits for.

mod batching;
mod leases;
mod stale_tail;
mod waits;

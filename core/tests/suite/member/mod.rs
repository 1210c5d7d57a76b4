//! A single member, driven step by step: its responses, its writes and what it waits for.

mod batching;
mod foreign_ids;
mod leases;
mod resignation;
mod stale_tail;
mod waits;

//! Tests of the standalone API and its guide. The golden traces and the simulator test the
//! algorithm itself, through `quorate-core`.

mod api;
mod cluster;
mod guide;
mod membership;
mod misuse;
mod settings;
mod snapshots;

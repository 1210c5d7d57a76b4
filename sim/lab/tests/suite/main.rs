//! Tests of the `quorate-lab` binary. Most need `python3`, and say so if they are skipped.

#![allow(clippy::unwrap_used, missing_docs)]

mod errors;
mod grading;
mod honesty;
mod libraries;
mod mistakes;
mod processes;
mod support;

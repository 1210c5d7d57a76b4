//! Re-exports the model worlds of `quorate-testkit` under their released paths.

pub use quorate_testkit::worlds::{ALL, World};

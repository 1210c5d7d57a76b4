//! Presents a run to a person.

#[cfg(not(target_family = "wasm"))]
mod assertions;
#[cfg(not(target_family = "wasm"))]
pub mod experiment;
#[cfg(not(target_family = "wasm"))]
mod finding;
#[cfg(not(target_family = "wasm"))]
mod history;
pub mod page;
pub mod recorder;
#[cfg(not(target_family = "wasm"))]
pub mod replay;
#[cfg(not(target_family = "wasm"))]
pub mod skipped;
#[cfg(not(target_family = "wasm"))]
pub mod summary;
#[cfg(not(target_family = "wasm"))]
pub mod track_record;

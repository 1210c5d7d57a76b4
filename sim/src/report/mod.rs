//! Presents a run to a person.

pub mod page;

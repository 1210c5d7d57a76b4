//! Metric types, process metrics and the Prometheus text format.

pub mod clients;
pub mod exposition;
pub mod process;
pub mod values;

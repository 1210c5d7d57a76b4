//! System calls that differ between Linux and macOS.

#[cfg(target_env = "gnu")]
pub mod nss;
pub mod procfs;

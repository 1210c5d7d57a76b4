//! System calls that differ between Linux and macOS.
//!
//! Durability needs nothing here: on macOS, `File::sync_all` and `File::sync_data` use
//! `F_FULLFSYNC`, which also flushes the drive's cache.

pub mod cgroup;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(not(target_os = "linux"))]
mod macos;
#[cfg(target_env = "gnu")]
pub mod nss;
pub mod procfs;

#[cfg(target_os = "linux")]
pub use self::linux::*;
#[cfg(not(target_os = "linux"))]
pub use self::macos::*;

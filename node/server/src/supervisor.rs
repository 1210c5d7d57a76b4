//! Starts a member's threads.

use std::thread::JoinHandle;

/// Starts a thread of this name.
pub fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, String> {
    let builder = std::thread::Builder::new().name(name.to_owned());
    builder.spawn(run).map_err(|error| format!("cannot start the {name} thread: {error}"))
}

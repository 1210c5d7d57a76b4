//! Tokio runtimes and termination signals.

use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

/// Builds a runtime with `workers` threads called `name`.
pub fn runtime(name: &str, workers: usize) -> Result<Runtime, String> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(workers).thread_name(name).enable_all().build();
    runtime.map_err(|error| format!("cannot start threads: {error}"))
}

/// Waits for SIGTERM or SIGINT, and returns its name.
pub async fn wait_for_signal() -> Result<&'static str, String> {
    let listen =
        |kind| signal(kind).map_err(|error| format!("cannot install signal handlers: {error}"));
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    Ok(tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    })
}

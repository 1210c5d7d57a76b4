//! Tokio runtimes and termination signals.

use std::any::Any;

use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

/// Builds a runtime with `workers` threads called `name`.
pub fn runtime(name: &str, workers: usize) -> Result<Runtime, String> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(workers).thread_name(name).enable_all().build();
    runtime.map_err(|error| format!("cannot start threads: {error}"))
}

/// Whether a panic only says that a task has outlived its runtime.
///
/// A runtime that shuts down cannot cancel a task inside `block_in_place`. The task continues until
/// its next `await`, and panics if that polls a timer. This has the effect of a cancellation.
pub fn is_late_cancellation(panic: &(dyn Any + Send)) -> bool {
    let message = "A Tokio 1.x context was found, but it is being shutdown.";
    panic.downcast_ref::<String>().is_some_and(|actual| actual == message)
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

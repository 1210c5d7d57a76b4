//! Collects the errors and panics of a run as they occur, because the run may never return.
//!
//! If a destructor panics while madsim drops a task, the process aborts, and the test harness
//! discards the output that it has captured. A run can also block its thread. Both cases are
//! reported directly to stderr.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::RefCell;
use std::io::{self, Write};
use std::panic::{self, PanicHookInfo};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, Once, OnceLock};

use quorate_sim::run::world::session::catch;

use crate::cluster::lock;

/// The messages with which the executor and the standard library announce an abort.
const ABORTS: [&str; 2] = ["aborting the process", "panic in a destructor during cleanup"];

/// How the error for a panic begins.
pub(crate) const PANIC_AT: &str = "panic at ";

thread_local! {
    static CURRENT: RefCell<Option<Arc<Errors>>> = const { RefCell::new(None) };
}

pub(crate) struct Errors {
    pub seed: u64,
    pub replay_command: String,
    /// Set by another thread to end the run without an error.
    pub is_abandoned: AtomicBool,
    /// The first error that does not unwind the executor. It ends the run, so later panics are its consequences.
    first: OnceLock<String>,
    all: Mutex<Vec<String>>,
    last_panic: Mutex<Option<String>>,
    backtrace: Mutex<Option<Backtrace>>,
}

impl Errors {
    pub(crate) fn new(seed: u64, replay_command: String) -> Arc<Self> {
        let (is_abandoned, first, all, last_panic, backtrace) = Default::default();
        Arc::new(Self { seed, replay_command, is_abandoned, first, all, last_panic, backtrace })
    }

    /// Records the panics of the current thread from now on.
    pub(crate) fn observe_panics(self: &Arc<Self>) {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            // The hook of `catch` silences all earlier ones, so it must be installed first.
            let _ = catch(|| ());
            let previous = panic::take_hook();
            panic::set_hook(Box::new(move |info| {
                let _ = CURRENT.try_with(|errors| on_panic(&mut errors.borrow_mut(), info));
                previous(info);
            }));
        });
        CURRENT.set(Some(Arc::clone(self)));
    }

    pub(crate) fn add(&self, error: String) {
        self.first.get_or_init(|| error.clone());
        lock(&self.all).push(error);
    }

    pub(crate) fn first(&self) -> Option<String> {
        self.first.get().cloned()
    }

    /// Returns the last panic since the previous call, as an error.
    #[cfg(all(feature = "tokio-bridge", tokio_unstable))]
    pub(crate) fn take_panic(&self) -> Option<String> {
        lock(&self.last_panic).take()
    }

    /// Returns the backtrace of the last panic, if `RUST_BACKTRACE` is set.
    pub(crate) fn take_backtrace(&self) -> Option<Box<Backtrace>> {
        let backtrace = lock(&self.backtrace).take();
        backtrace.filter(|it| it.status() == BacktraceStatus::Captured).map(Box::new)
    }

    /// Prints all errors so far, bypassing the test harness.
    pub(crate) fn print(&self, reason: &str) {
        let mut lines = vec![format!("seed {}: {reason}", self.seed)];
        lines.extend(lock(&self.all).iter().cloned());
        lines.push(format!("replay: {}", self.replay_command));
        let _ = writeln!(io::stderr(), "{}", lines.join("\n"));
    }
}

fn on_panic(current: &mut Option<Arc<Errors>>, info: &PanicHookInfo<'_>) {
    let aborts = info.payload_as_str().is_some_and(|message| ABORTS.contains(&message));
    if let Some(errors) = current.take_if(|_| aborts) {
        lock(&errors.all).extend(errors.take_backtrace().map(|it| it.to_string()));
        errors.print("a destructor panicked, which aborts the process. The errors, in order:");
    } else if let Some(errors) = current {
        lock(&errors.all).push(info.to_string());
        if let Some(at) = info.location().filter(|_| errors.first.get().is_none()) {
            let (file, line, message) = (at.file(), at.line(), info.payload_as_str());
            let error = format!("{PANIC_AT}{file}:{line}: {}", message.unwrap_or("no message"));
            *lock(&errors.last_panic) = Some(error);
            *lock(&errors.backtrace) = Some(Backtrace::capture());
        }
    }
}

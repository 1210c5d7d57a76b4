//! Owns the threads of one member, and stops all of them when one fails.
//!
//! A fatal error can occur where no result can be returned, such as in a backend read on behalf of
//! the core. So [`fail`] records the error and unwinds, and every thread of a member finds its
//! supervisor through a thread-local.
//!
//! Invariant: a failure is recorded before the failing thread releases its locks, and threads call
//! [`check`] after they lock the store, consensus or the identity file. So no thread acts on a
//! change that is incomplete or was not persisted.

use std::cell::OnceCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use quorate_common::runtime::is_late_cancellation;
use quorate_common::systemd;
use tokio::runtime::{self, Runtime};
use tokio::sync::watch;

use crate::error::{Error, ErrorKind};

thread_local! {
    static CURRENT: OnceCell<Arc<Supervisor>> = const { OnceCell::new() };
}

/// Callbacks of a binary that dedicates its process to one member. Only such a member notifies
/// systemd.
#[derive(Clone, Copy, Debug)]
pub struct ProcessHooks {
    /// Called on the failing thread, so that the process can exit even if its disk hangs.
    pub on_failure: fn(&Error),
    /// Called with the size of the keyspace in bytes, to tune the allocator.
    pub on_store_size: fn(u64),
}

/// The life cycle of a member. It only advances.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum Phase {
    #[default]
    Loading,
    Running,
    Ready,
    Stopping,
    Failed,
    Stopped,
}

/// The state that a member's threads share with its handle.
#[derive(Debug, Default)]
pub(crate) struct Supervisor {
    pub hooks: Option<ProcessHooks>,
    phase: watch::Sender<Phase>,
    has_failed: AtomicBool,
    /// The first error. Later ones are usually its consequences.
    error: OnceLock<Error>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Supervisor {
    pub(crate) fn new(hooks: Option<ProcessHooks>) -> Arc<Self> {
        Arc::new(Self { hooks, ..Self::default() })
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    pub(crate) fn advance(&self, to: Phase) {
        self.phase.send_modify(|phase| *phase = to.max(*phase));
    }

    /// Waits until the member is in `phase` or a later one.
    pub(crate) async fn reached(&self, phase: Phase) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.phase.subscribe().wait_for(|current| *current >= phase).await;
    }

    pub(crate) fn result(&self) -> Result<(), Error> {
        self.error.get().cloned().map_or(Ok(()), Err)
    }

    /// Stops the member. `error` runs only for the first failure, and later ones wait for it.
    pub(crate) fn record(&self, error: impl FnOnce() -> Error) {
        self.error.get_or_init(error);
        self.has_failed.store(true, Ordering::Release);
        self.advance(Phase::Failed);
    }

    /// Makes the calling thread one of this member's and runs `work`. A panic stops the member.
    pub(crate) fn run(self: &Arc<Self>, work: impl FnOnce()) {
        self.adopt_thread();
        if catch_unwind(AssertUnwindSafe(work)).is_err() {
            self.record(panicked);
        }
    }

    /// Starts a runtime whose threads belong to this member.
    pub(crate) fn runtime(self: &Arc<Self>, name: &str, workers: usize) -> Result<Runtime, Error> {
        let supervisor = Arc::clone(self);
        runtime::Builder::new_multi_thread()
            .worker_threads(workers)
            .thread_name(name)
            .on_thread_start(move || supervisor.adopt_thread())
            .enable_all()
            .build()
            .map_err(|error| ErrorKind::System.wrap("cannot start threads", error))
    }

    /// Waits for all threads from [`spawn`], including those that start in the meantime.
    pub(crate) fn join(&self) {
        let next = || self.threads.lock().pop();
        while let Some(thread) = next() {
            // `run` has recorded any panic.
            let _ = thread.join();
        }
    }

    /// Sends `message` to systemd, unless the member is embedded.
    pub(crate) fn notify(&self, message: &str) {
        if self.hooks.is_some() {
            systemd::notify(message);
        }
    }

    fn adopt_thread(self: &Arc<Self>) {
        CURRENT.with(|current| {
            current.get_or_init(|| Arc::clone(self));
        });
    }
}

/// Returns the calling thread's supervisor, if it has one.
fn current() -> Option<Arc<Supervisor>> {
    CURRENT.with(|current| current.get().cloned())
}

/// Starts another thread of the calling thread's member.
pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), Error> {
    let supervisor = current().expect("only a member starts threads");
    let shared = Arc::clone(&supervisor);
    let thread = thread::Builder::new().name(name.to_owned()).spawn(move || shared.run(work));
    let thread = thread.map_err(|error| {
        ErrorKind::System.wrap(format!("cannot start the {name} thread"), error)
    })?;
    supervisor.threads.lock().push(thread);
    Ok(())
}

/// Stops the calling thread's member with a fatal error.
pub(crate) fn fail(kind: ErrorKind, message: impl std::fmt::Display) -> ! {
    fail_with(kind.with(message))
}

/// Like [`fail`], for an error that has a source.
pub(crate) fn fail_with(error: Error) -> ! {
    fail_after(|| (), error)
}

/// Like [`fail`]. Errors that `cleanup` causes on other threads do not replace `error`.
pub(crate) fn fail_after(cleanup: impl FnOnce(), error: Error) -> ! {
    let Some(supervisor) = current() else { panic!("{error}") };
    supervisor.record(|| {
        cleanup();
        if let Some(hooks) = supervisor.hooks {
            (hooks.on_failure)(&error);
        }
        error
    });
    unwind()
}

/// Unwinds if the calling thread's member has failed.
#[inline]
pub(crate) fn check() {
    let has_failed = |supervisor: &Arc<Supervisor>| supervisor.has_failed.load(Ordering::Acquire);
    // Unwinding from a destructor during a panic would abort the process.
    if CURRENT.with(|current| current.get().is_some_and(has_failed)) && !thread::panicking() {
        unwind();
    }
}

/// Unwinds without calling the panic hook.
#[cold]
fn unwind() -> ! {
    resume_unwind(Box::new("the member has failed"))
}

/// Reports the size of the keyspace to the process.
pub(crate) fn report_store_size(bytes: u64) {
    if let Some(hooks) = current().and_then(|supervisor| supervisor.hooks) {
        (hooks.on_store_size)(bytes);
    }
}

/// Stops the member if a panic drops it. Tokio would catch the panic and keep running.
pub(crate) struct PanicGuard;

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if thread::panicking()
            && let Some(supervisor) = current()
        {
            supervisor.record(panicked);
        }
    }
}

/// Wraps a task that the member cannot run without, so that its panic stops the member.
pub(crate) async fn critical<T>(task: impl Future<Output = T>) -> T {
    AssertUnwindSafe(task).catch_unwind().await.unwrap_or_else(|panic| {
        if !is_late_cancellation(&*panic)
            && let Some(supervisor) = current()
        {
            supervisor.record(panicked);
        }
        resume_unwind(panic)
    })
}

fn panicked() -> Error {
    let thread = thread::current();
    ErrorKind::Panicked
        .with(format_args!("the {} thread panicked", thread.name().unwrap_or("member")))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use tokio::task::block_in_place;
    use tokio::time::sleep;

    use super::*;

    const LONG: Duration = Duration::from_secs(3600);

    #[test]
    fn a_task_that_outlives_its_runtime_is_no_failure() {
        let supervisor = Supervisor::new(None);
        let runtime = supervisor.runtime("test", 1).unwrap();
        let (entered, has_entered) = channel();
        let (resume, may_resume) = channel();
        let (alive, has_ended) = channel::<()>();
        let task = critical(async move {
            block_in_place(move || {
                entered.send(()).unwrap();
                may_resume.recv().unwrap();
            });
            sleep(LONG).await;
        });
        runtime.spawn(async move {
            let _alive = alive;
            task.await;
        });
        has_entered.recv().unwrap();
        let handle = runtime.handle().clone();
        runtime.shutdown_background();
        let timers_have_stopped = || handle.block_on(async { sleep(LONG).await });
        let panic = catch_unwind(AssertUnwindSafe(timers_have_stopped)).unwrap_err();
        assert!(is_late_cancellation(&*panic));
        resume.send(()).unwrap();
        has_ended.recv().unwrap_err();
        assert!(supervisor.result().is_ok());
    }

    #[test]
    fn any_other_panic_of_a_critical_task_stops_the_member() {
        let supervisor = Supervisor::new(None);
        let runtime = supervisor.runtime("test", 1).unwrap();
        let task = runtime.spawn(critical(async { panic!("a bug") }));
        assert!(runtime.block_on(task).is_err());
        assert_eq!(supervisor.result().unwrap_err().kind(), ErrorKind::Panicked);
    }
}

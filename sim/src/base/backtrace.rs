//! The call stack of a failed assertion or of an infinite loop.
//!
//! Capturing it stores only addresses. Looking up their names is slow, and happens when it is shown.

use std::fmt;

/// Return addresses, the innermost first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Backtrace(Vec<usize>);

/// A function on the stack.
#[derive(Clone, Debug)]
pub struct Frame {
    /// Its path.
    pub function: String,
    /// The file and line, if the build has debug information.
    pub location: Option<String>,
}

impl Frame {
    /// Whether it belongs to the code under test.
    pub(crate) fn is_in_core(&self) -> bool {
        let path = self.function.trim_start_matches('<');
        path.starts_with("quorate_core::") || path.starts_with("quorate_raft::")
    }
}

impl Backtrace {
    /// Returns the functions of Quorate, up to the step of the simulation that called them.
    #[must_use]
    pub fn own_frames(&self) -> Vec<Frame> {
        let mut frames = self.frames();
        frames.retain(|frame| {
            frame.function.trim_start_matches('<').starts_with("quorate_")
                && !frame.function.starts_with("quorate_sim::base::")
        });
        let is_driver =
            |frame: &Frame| frame.function.starts_with("quorate_sim::run::world::World");
        frames.truncate(frames.iter().position(is_driver).unwrap_or(frames.len()));
        frames
    }
}

impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.function)?;
        self.location.iter().try_for_each(|location| write!(f, " at {location}"))
    }
}

/// Prints Quorate's own functions, one to a line.
impl fmt::Display for Backtrace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.own_frames().iter().try_for_each(|frame| writeln!(f, "  in {frame}"))
    }
}

#[cfg(unix)]
mod unix {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
    use std::thread;
    use std::time::Duration;

    use super::{Backtrace, Frame};

    const MAX_FRAMES: usize = 200;
    /// How often, and how long, to wait for the signal handler.
    const WAITS: u32 = 500;
    const WAIT: Duration = Duration::from_millis(10);

    /// The signal handler must not allocate, so it stores the addresses here.
    static ADDRESSES: [AtomicUsize; MAX_FRAMES] = [const { AtomicUsize::new(0) }; MAX_FRAMES];
    static IS_CAPTURED: AtomicBool = AtomicBool::new(false);

    /// Identifies the calling thread, for [`Backtrace::of_stopped`].
    pub(crate) fn current_thread() -> usize {
        // SAFETY: It has no preconditions.
        unsafe { libc::pthread_self() as usize }
    }

    impl Backtrace {
        /// Captures the stack of the calling thread.
        pub(crate) fn capture() -> Self {
            let mut addresses = Vec::new();
            backtrace::trace(|frame| {
                addresses.push(frame.ip() as usize);
                addresses.len() < MAX_FRAMES
            });
            Self(addresses)
        }

        /// Stops a running thread for good, and captures its stack. The process must then exit.
        pub(crate) fn of_stopped(thread: usize) -> Self {
            // SAFETY: The handler only stores to atomics, and the thread has not exited.
            unsafe {
                libc::signal(libc::SIGUSR2, capture_and_stop as *const () as libc::sighandler_t);
                libc::pthread_kill(thread as libc::pthread_t, libc::SIGUSR2);
            }
            for _ in 0..WAITS {
                if IS_CAPTURED.load(Ordering::Acquire) {
                    break;
                }
                thread::sleep(WAIT);
            }
            let addresses = ADDRESSES.iter().map(|address| address.load(Ordering::Relaxed));
            Self(addresses.take_while(|address| *address != 0).collect())
        }

        /// Returns all functions, including those of libraries.
        #[must_use]
        pub fn frames(&self) -> Vec<Frame> {
            let mut frames = Vec::new();
            for address in &self.0 {
                backtrace::resolve(*address as *mut _, |symbol| {
                    let Some(name) = symbol.name() else { return };
                    let location = symbol.filename().zip(symbol.lineno());
                    let location =
                        location.map(|(file, line)| format!("{}:{line}", file.display()));
                    frames.push(Frame { function: format!("{name:#}"), location });
                });
            }
            frames
        }
    }

    extern "C" fn capture_and_stop(_: libc::c_int) {
        let mut slots = ADDRESSES.iter();
        // SAFETY: Only the watchdog sends the signal, and only once.
        unsafe {
            backtrace::trace_unsynchronized(|frame| {
                let Some(slot) = slots.next() else { return false };
                slot.store(frame.ip() as usize, Ordering::Relaxed);
                true
            });
        }
        IS_CAPTURED.store(true, Ordering::Release);
        loop {
            // SAFETY: It has no preconditions, and is allowed in a signal handler.
            unsafe { libc::pause() };
        }
    }
}

#[cfg(unix)]
pub(crate) use unix::current_thread;

/// A browser has neither threads nor stacks to inspect.
#[cfg(not(unix))]
pub(crate) fn current_thread() -> usize {
    0
}

#[cfg(not(unix))]
impl Backtrace {
    pub(crate) fn capture() -> Self {
        Self::default()
    }

    pub(crate) fn of_stopped(_: usize) -> Self {
        Self::default()
    }

    /// Returns all functions, including those of libraries.
    #[must_use]
    pub fn frames(&self) -> Vec<Frame> {
        Vec::with_capacity(self.0.len())
    }
}

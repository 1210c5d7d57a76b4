//! Turns panics into verdicts that have the file, the line and the backtrace of the failed assertion.
//!
//! Only a panic hook can see those, so the hook stores them for the code that catches the panic on
//! the same thread.

use std::any::Any;
use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use super::backtrace::Backtrace;
use super::violation::{Invariant, Violation};

thread_local! {
    static CATCHING: Cell<bool> = const { Cell::new(false) };
    /// The location and the stack of the last panic.
    static ORIGIN: Cell<Option<(String, Backtrace)>> = const { Cell::new(None) };
}

/// Runs `body` without printing its panics. The error is the location and message of a panic.
pub fn catch<T>(body: impl FnOnce() -> T) -> Result<T, String> {
    catch_assertion(body).map_err(|violation| violation.what)
}

/// Like [`catch`], for a caller that reports the panic as a violation.
pub(crate) fn catch_assertion<T>(body: impl FnOnce() -> T) -> Result<T, Violation> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !CATCHING.get() {
                previous(info);
            } else if let Some(at) = info.location() {
                ORIGIN.set(Some((format!("{}:{}", at.file(), at.line()), Backtrace::capture())));
            }
        }));
    });
    ORIGIN.set(None);
    let was_catching = CATCHING.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(body));
    CATCHING.set(was_catching);
    result.map_err(|panic| violation(panic.as_ref()))
}

/// Describes a panic that was just caught. Inside [`catch`], it has its location and backtrace.
pub(crate) fn violation(panic: &(dyn Any + Send)) -> Violation {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    let message = text.unwrap_or("panic without a message");
    match ORIGIN.take() {
        Some((location, backtrace)) => {
            let what = format!("{location}: {message}");
            Violation { backtrace, ..Violation::new(Invariant::Assertion, what) }
        }
        None => Violation::new(Invariant::Assertion, message.to_owned()),
    }
}

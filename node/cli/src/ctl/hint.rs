//! Points to `status` after an error that does not explain itself.

use std::sync::Once;

use quorate_common::to_stderr;

use crate::invocation::display_name;

/// Whether an error's text reports a timeout of the client or the server.
pub(crate) fn is_timeout(error: &str) -> bool {
    ["context deadline exceeded", "etcdserver: request timed out"]
        .iter()
        .any(|it| error.contains(it))
}

/// Prints the hint, at most once. Call it before printing the error, which scripts expect last.
pub(crate) fn explain(error: &str) {
    static PRINTED: Once = Once::new();
    if is_timeout(error) || error.contains("etcdserver: no leader") {
        let program = display_name("etcdctl", "quorate ctl");
        PRINTED.call_once(|| {
            to_stderr!("To find the cause, run `{program} status` with the same endpoints.");
        });
    }
}

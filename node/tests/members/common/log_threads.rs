//! A member writes its log output in the background, so a line can follow the response that it
//! belongs to.

use std::fs;
use std::process::Child;

/// Waits briefly until the threads that write the log output of `process` sleep. Needs `/proc`.
pub(crate) fn settle(process: &Child) {
    let threads = fs::read_dir(format!("/proc/{}/task", process.id())).into_iter().flatten();
    for stat in threads.flatten().map(|thread| thread.path().join("stat")) {
        let is_busy = |text: String| text.contains("(log) R") || text.contains("(log) D");
        for _ in (0..500).take_while(|_| fs::read_to_string(&stat).is_ok_and(is_busy)) {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    }
}

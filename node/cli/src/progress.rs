//! Progress bars.

use std::io::{IsTerminal, stderr};

use indicatif::{ProgressBar, ProgressStyle};

/// The template for a download.
pub(crate) const BYTES: &str = "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}";

/// Creates a progress bar on stderr, which is hidden unless that is a terminal.
pub(crate) fn bar(length: u64, template: &str) -> ProgressBar {
    if !stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template(template);
    ProgressBar::new(length).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

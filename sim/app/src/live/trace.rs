//! The end of a trace, in bounded memory.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_sim::base::trace::Reader;

use crate::cluster::lock;

/// The number of lines that are kept of each class.
const MAX_LINES: usize = 50_000;
/// How the lines begin from which the timeline derives a member's role.
const ROLE_CHANGES: [&str; 5] = ["start ", "opens ", "turns ", "leads ", "is killed"];
/// The first word of a line that a command has printed.
pub(crate) const OUTPUT: &str = "output:";

/// The last lines of a trace. Members write many lines for each call, and calls and output outnumber
/// faults, so each class has its own limit.
#[derive(Clone, Default)]
pub(crate) struct Tail(Arc<Mutex<Classes>>);

#[derive(Default)]
struct Classes {
    /// Lines with their positions in the trace.
    lines: [VecDeque<(u64, String)>; 4],
    count: u64,
}

impl Tail {
    pub(crate) fn reader(&self) -> Reader {
        let tail = self.clone();
        Box::new(move |line| tail.push(line.to_owned()))
    }

    /// Adds a line from outside the cluster, at any time.
    pub(crate) fn add(&self, time: Duration, text: fmt::Arguments<'_>) {
        self.push(format!("{:>4}.{:06} {text}", time.as_secs(), time.subsec_micros()));
    }

    fn push(&self, line: String) {
        let Classes { lines, count } = &mut *lock(&self.0);
        let lines = &mut lines[class(&line)];
        if lines.len() == MAX_LINES {
            lines.pop_front();
        }
        *count += 1;
        lines.push_back((*count, line));
    }

    /// Removes the lines, and returns them in the order of their times.
    pub(crate) fn take(&self) -> Vec<String> {
        let classes = std::mem::take(&mut lock(&self.0).lines);
        let mut lines: Vec<_> = classes.into_iter().flatten().collect();
        lines.sort_by_cached_key(|(position, line)| (micros(line), *position));
        lines.into_iter().map(|(_, line)| line).collect()
    }
}

fn micros(line: &str) -> Option<u64> {
    line.split_whitespace().next()?.replace('.', "").parse().ok()
}

fn class(line: &str) -> usize {
    let mut words = line.trim_start().splitn(3, ' ').skip(1);
    let (name, text) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    match name.as_bytes() {
        [b'n', b'0'..=b'9'] if !ROLE_CHANGES.iter().any(|it| text.starts_with(it)) => 0,
        [b'c', b'0'..=b'9', ..] => 1,
        _ if name == OUTPUT => 2,
        _ => 3,
    }
}

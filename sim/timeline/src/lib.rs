//! A run as an HTML page: lanes for members and clients, messages, terms, faults, calls, the
//! verdict.
//!
//! ```text
//!   trace lines, verdict --> Story --> page data --> page.html + style + scripts --> one HTML file
//!
//!   faults     |    [isolate leader]
//!   n1 #### term 2 leads ####\ down |~~ term 3 ~~      arrows: messages
//!   n2 ~~~~~~~~~~~~~~~~~~~~~~~\~~~~~~### term 3 ###    bars: calls and their outcomes
//!   c0    [put k1 ok r2]   [range k1 ?.....
//! ```
//! The page is built from the text of the trace. So it costs nothing unless requested, does not
//! affect the run, and shows new kinds of messages and faults without a change here.
//!
//! Invariants:
//! - A page is self-contained: it refers to no other file or URL.
//! - No text from a run can close the script element that holds the data.
//!
//! In the browser, `data.js` reads the data, `layout.js` assigns colors and positions, `drawing.js`
//! draws, `controls.js` handles the mouse and keyboard, and `logs.js` shows the members' logs.
//!
//! Only Quorate's own crates use this one, so its items are hidden and may change.

mod categories;
mod lines;
mod logs;
mod numbers;
mod spans;

use serde_json::{Value, json};

use self::lines::Events;
pub use self::logs::{Change, Log, table};
pub use self::numbers::numbers;

/// A time in microseconds.
type Micros = u64;

const SECOND: Micros = 1_000_000;
const PAGE: &str = include_str!("../web/page.html");
/// The page's style sheet.
pub const STYLE: &str = include_str!("../web/style.css");
/// The scripts that the playground shares, in order of execution.
pub const SCRIPTS: [&str; 4] = [
    include_str!("../web/data.js"),
    include_str!("../web/layout.js"),
    include_str!("../web/drawing.js"),
    include_str!("../web/controls.js"),
];

/// The events of a run. Lanes are numbered from 0, members first.
#[derive(Debug)]
pub struct Story {
    events: Events,
    members: usize,
    reported: usize,
    logs: Vec<Log>,
    /// For `logs.js`: the number of earlier events, the lane, and a [`Change`].
    changes: Vec<Value>,
}

impl Story {
    /// Starts an empty story of this many members.
    #[must_use]
    pub fn new(members: usize) -> Self {
        let (logs, changes) = (vec![Log::default(); members], Vec::new());
        Self { events: Events::default(), members, reported: 0, logs, changes }
    }

    /// Gives the clients' lines a kind of their own, because they are an application under test.
    pub fn set_application(&mut self, is_application: bool) {
        self.events.has_application = is_application;
    }

    /// Adds a line of the trace.
    pub fn add(&mut self, line: &str) {
        self.events.add(line, self.members);
    }

    /// Records a member's log as of the last line. Members are counted from 0.
    pub fn set_log(&mut self, member: usize, log: &Log) {
        self.change_log(member, &log.change_from(&self.logs[member]));
    }

    /// The same, for a caller that knows what has changed.
    pub fn change_log(&mut self, member: usize, change: &Change) {
        self.logs[member].apply(change);
        let Change { first, log: Log { role, term, commit, base, entries } } = change;
        let events = self.events.rows.len();
        self.changes.push(json!([events, member, role, term, commit, base, first, entries]));
    }

    /// Returns the part of a page's data that shows the logs.
    #[must_use]
    pub fn logs(&self) -> Value {
        json!({ "logs": self.changes })
    }

    /// Returns the events since the last call, and all role spans and faults up to `now`.
    pub fn take_events(&mut self, now: Micros) -> Value {
        let Events { kinds, rows, .. } = &self.events;
        let update = json!({
            "kinds": kinds,
            "events": rows[self.reported..],
            "spans": spans::spans(&self.events, self.members, now),
            "faults": spans::faults(&self.events, now),
        });
        self.reported = rows.len();
        update
    }
}

/// Renders a page from JSON objects, whose fields it merges. `origin` tells how to reproduce the run.
#[must_use]
pub fn page(origin: &str, parts: impl IntoIterator<Item = Value>) -> String {
    let fields = parts.into_iter().filter_map(|part| part.as_object().cloned()).flatten();
    // Escaping `<` keeps the data from closing its script element.
    let data = Value::Object(fields.collect()).to_string().replace('<', "\\u003c");
    // The data come last, so that nothing is replaced inside of them.
    PAGE.replace("@STYLE@\n", STYLE)
        .replace("@SCRIPT@\n", &(SCRIPTS.concat() + include_str!("../web/logs.js")))
        .replace("@ORIGIN@", &escaped(origin))
        .replace("@STORY@", &data)
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

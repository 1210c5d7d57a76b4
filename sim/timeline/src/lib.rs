//! The typed events of a run, and the HTML page that draws them: lanes for members and clients,
//! messages, terms, faults, calls and the verdict.
//!
//! ```text
//!   events, verdict --> Story --> page data --> page.html + style + scripts --> one HTML file
//!
//!   faults     |    [isolate leader]
//!   n1 #### term 2 leads ####\ down |~~ term 3 ~~      arrows: messages
//!   n2 ~~~~~~~~~~~~~~~~~~~~~~~\~~~~~~### term 3 ###    bars: calls and their outcomes
//!   c0    [put k1 ok r2]   [range k1 ?.....
//! ```
//! Invariants:
//! - A page is self-contained: it refers to no other file or URL.
//! - No text from a run can close the script element that holds the data.
//!
//! In the browser, `data.js` reads the data, `layout.js` assigns colors and positions, `drawing.js`
//! draws, `detail.js` describes the selected event, `controls.js` handles the mouse and keyboard,
//! `logs.js` shows the members' logs, and `finished.js` opens the page of a finished run.
//!
//! Only Quorate's own crates use this one, so its items are hidden and may change.

mod event;
mod faults;
mod logs;
mod roles;
mod story;
mod subject;

use std::ops::RangeInclusive;

use serde_json::{Value, json};

pub use self::event::{CallOutcome, Category, DOWN, EntryStep, Event, Kind, Lane, STARTING};
pub use self::faults::{Fault, Faults};
pub use self::logs::{Change, Log, table};
pub use self::story::Story;
pub use self::subject::Subject;

/// A time in microseconds.
type Micros = u64;

const SECOND: Micros = 1_000_000;
const PAGE: &str = include_str!("../web/page.html");
/// The page's style sheet.
pub const STYLE: &str = include_str!("../web/style.css");
/// The scripts that the playground shares, in order of execution.
pub const SCRIPTS: [&str; 5] = [
    include_str!("../web/data.js"),
    include_str!("../web/layout.js"),
    include_str!("../web/drawing.js"),
    include_str!("../web/detail.js"),
    include_str!("../web/controls.js"),
];
/// The scripts that follow them in the page of a finished run.
const OWN_SCRIPTS: [&str; 2] = [include_str!("../web/logs.js"), include_str!("../web/finished.js")];
/// Every page contains this.
pub const SIGNATURE: &str = r#"<meta name="generator" content="quorate-timeline">"#;

/// Messages that were still in transit when a run ended.
#[derive(Clone, Debug)]
pub struct InFlight {
    /// The index of the sender.
    pub from: usize,
    /// The index of the recipient.
    pub to: usize,
    /// When they were sent.
    pub sent: RangeInclusive<Micros>,
}

/// Returns the part of a page's data that tells such messages from lost ones.
#[must_use]
pub fn in_flight(all: &[InFlight]) -> Value {
    let row = |it: &InFlight| json!([it.from, it.to, it.sent.start(), it.sent.end()]);
    json!({ "inFlight": Vec::from_iter(all.iter().map(row)) })
}

/// Returns a violation as a page shows it. Without a `time`, it happened when the run ended.
#[must_use]
pub fn verdict(invariant: &str, what: &str, time: Option<Micros>, subjects: &[Subject]) -> Value {
    let (mut calls, mut entries) = (Vec::new(), Vec::new());
    for subject in subjects {
        if let Subject::Call(number) = subject {
            calls.push(*number);
        } else if let Subject::Entry { index, .. } = subject {
            entries.push(*index);
        }
    }
    json!({
        "invariant": invariant,
        "what": what,
        "time": time,
        "ops": calls,
        "entries": entries,
        "members": Vec::from_iter(subjects.iter().filter_map(Subject::member)),
    })
}

/// Renders a page from JSON objects, whose fields it merges. `origin` tells how to reproduce the run.
#[must_use]
pub fn page(origin: &str, parts: impl IntoIterator<Item = Value>) -> String {
    let fields = parts.into_iter().filter_map(|part| part.as_object().cloned()).flatten();
    // Escaping `<` keeps the data from closing its script element.
    let data = Value::Object(fields.collect()).to_string().replace('<', "\\u003c");
    // The data come last, so that nothing is replaced inside of them.
    PAGE.replace("@STYLE@\n", STYLE)
        .replace("@SCRIPT@\n", &(SCRIPTS.concat() + &OWN_SCRIPTS.concat()))
        .replace("@ORIGIN@", &escaped(origin))
        .replace("@STORY@", &data)
}

fn escaped(text: &str) -> String {
    // Without `@`, the text cannot contain a placeholder.
    text.replace('&', "&amp;").replace('@', "&#64;").replace('<', "&lt;").replace('>', "&gt;")
}

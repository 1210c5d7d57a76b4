//! Parses trace lines into events with a time, a lane and a kind, and links each receive to its
//! send.
//!
//! ```text
//!   "   2.041337 n2 send 2 -> 1 @4 TimeoutNow"      [2041337, lane 1, kind 0, "send 2 -> 1 .."]
//!   "   2.043010 n1 receive 2 -> 1 @4 TimeoutNow"   [2043010, lane 0, kind 0, the send's row]
//! ```
//! A send and its receive are matched by their identical message text. A receive belongs to the
//! newest matching send that has not arrived yet. If there is none, it is a duplicate.

use std::collections::HashMap;

use serde::Serialize;

use crate::{Micros, SECOND, categories};

/// A parsed trace line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Event {
    pub(super) at: Micros,
    /// The lane of a member or client, or `None` for other events.
    pub(super) lane: Option<usize>,
    /// The line without time and name.
    pub(super) text: String,
}

/// All events, both parsed and in the page's row format.
#[derive(Debug, Default)]
pub(super) struct Events {
    pub(super) list: Vec<Event>,
    pub(super) rows: Vec<Row>,
    pub(super) kinds: Vec<Kind>,
    /// Whether the clients are an application under test, whose lines have a kind of their own.
    pub(super) has_application: bool,
    /// The sends so far, by message text.
    copies: HashMap<String, Copies>,
}

/// A kind of event: its name, and whether it is a message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Kind(String, bool);

/// An event in the page's format: time, lane (or null), index of its kind, and its text or the
/// index of the matching send.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Row(Micros, Option<usize>, usize, Payload);

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(untagged)]
enum Payload {
    Words(String),
    Sent(usize),
}

/// The sends of one message text: those still in flight, and the latest.
#[derive(Debug, Default)]
struct Copies {
    in_flight: Vec<usize>,
    last: Option<usize>,
}

/// Reads all lines.
#[cfg(test)]
pub(super) fn read(lines: &[String], members: usize) -> Events {
    let mut events = Events::default();
    lines.iter().for_each(|line| events.add(line, members));
    events
}

impl Events {
    /// Reads one more line.
    pub(super) fn add(&mut self, line: &str, members: usize) {
        let Some(event) = event(line, members) else { return };
        let index = self.list.len();
        let (verb, rest) = event.text.split_once(' ').unwrap_or((&event.text, ""));
        let kind = message_kind(rest).filter(|_| matches!(verb, "send" | "receive"));
        let name = match kind {
            Some(name) => name,
            None if self.has_application && event.lane >= Some(members) => "Application",
            None => categories::of(&event.text, event.lane, members),
        };
        let kind = self.kind(name, kind.is_some());
        let payload = match verb {
            "send" => {
                let copies = self.copies.entry(rest.to_owned()).or_default();
                copies.in_flight.push(index);
                copies.last = Some(index);
                Payload::Words(event.text.clone())
            }
            "receive" => {
                let same = self.copies.get_mut(rest);
                let sent = same.and_then(|same| same.in_flight.pop().or(same.last));
                sent.map_or_else(|| Payload::Words(event.text.clone()), Payload::Sent)
            }
            _ => Payload::Words(event.text.clone()),
        };
        self.rows.push(Row(event.at, event.lane, kind, payload));
        self.list.push(event);
    }

    fn kind(&mut self, name: &str, message: bool) -> usize {
        let found = self.kinds.iter().position(|kind| kind.0 == name);
        found.unwrap_or_else(|| {
            self.kinds.push(Kind(name.to_owned(), message));
            self.kinds.len() - 1
        })
    }
}

fn event(line: &str, members: usize) -> Option<Event> {
    let (time, rest) = line.trim_start().split_once(' ')?;
    let (seconds, micros) = time.split_once('.')?;
    let at = seconds.parse::<u64>().ok()? * SECOND + micros.parse::<u64>().ok()?;
    let lane = rest.split_once(' ').and_then(|(name, text)| Some((lane(name, members)?, text)));
    Some(match lane {
        Some((lane, text)) => Event { at, lane: Some(lane), text: text.to_owned() },
        None => Event { at, lane: None, text: rest.to_owned() },
    })
}

/// Returns the lane for a name. Members (`n1`, `n2`, ...) precede clients (`c0`, `c1`, ...).
fn lane(name: &str, members: usize) -> Option<usize> {
    let number = |rest: &str| rest.parse::<usize>().ok();
    match name.split_at_checked(1)? {
        ("n", rest) => number(rest)?.checked_sub(1).filter(|index| *index < members),
        ("c", rest) => number(rest).map(|index| members + index),
        _ => None,
    }
}

/// Returns the word after the term, such as `PreVote` in `2 -> 1 @4 PreVote last=1@1`.
fn message_kind(rest: &str) -> Option<&str> {
    let (_, payload) = rest.split_once('@')?;
    payload.split(' ').nth(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(lines: &[&str]) -> Vec<String> {
        let lines: Vec<String> = lines.iter().map(|line| (*line).to_owned()).collect();
        let events = read(&lines, 3);
        let show = |row: &Row| serde_json::to_string(row).expect("a row is plain data");
        events.rows.iter().map(show).collect()
    }

    #[test]
    fn receive_is_matched_to_its_send_by_text() {
        let rows = rows(&[
            "   0.000010 n1 send 1 -> 2 @2 TimeoutNow",
            "   0.000020 n1 send 1 -> 2 @2 TimeoutNow",
            "   1.000030 n2 receive 1 -> 2 @2 TimeoutNow",
            "   1.000031 n2 receive 1 -> 2 @2 TimeoutNow",
            "   1.000032 n2 receive 1 -> 2 @2 TimeoutNow",
            "   1.000033 n2 receive 3 -> 2 @2 TimeoutNow",
        ]);
        let ends: Vec<&str> = rows.iter().filter_map(|row| row.rsplit(',').next()).collect();
        assert_eq!(ends[2..5], ["1]", "0]", "1]"], "the newest, the one before, a second copy");
        assert_eq!(rows[5], r#"[1000033,1,0,"receive 3 -> 2 @2 TimeoutNow"]"#, "no matching send");
    }

    #[test]
    fn lanes_list_members_before_clients() {
        let rows = rows(&[
            "0.000005 n3 start 1",
            "0.000005 c2 #7 ok",
            "0.000005 heal",
            "0.000005 n4 start 1",
            "?",
        ]);
        assert_eq!(rows[0], r#"[5,2,0,"start 1"]"#);
        assert_eq!(rows[1], r##"[5,5,1,"#7 ok"]"##);
        assert_eq!(rows[2], r#"[5,null,2,"heal"]"#);
        assert_eq!(rows[3], r#"[5,null,3,"n4 start 1"]"#, "there is no such member");
        assert_eq!(rows.len(), 4);
    }

    #[test]
    fn events_have_named_categories() {
        for (line, category) in [
            ("n2 evicts k01 (revision 2)", "Store"),
            ("n2 removes 3 rows", "Store"),
            ("n2 remove 01.wal", "Disk"),
            ("n2 is killed", "Faults"),
            ("n2 has no way to n1", "Connections"),
            ("n2 1 runs 3.6", "Members"),
            ("c0 opens s1 to n1", "Clients"),
            ("violation of liveness", "Checks"),
        ] {
            let events = read(&[format!("0.000005 {line}")], 3);
            assert_eq!(events.kinds, [Kind(category.into(), false)], "{line}");
        }
    }
}

//! Each member's role and term over time.
//!
//! ```text
//!   |-- starting --|-- follower 2 --|-- candidate 3 ---|-- leader 3 --|-- down --
//! ```

use serde_json::{Value, json};

use crate::{DOWN, Event, Kind, Lane, Micros};

/// The changes of each member, the first of which is at time 0.
#[derive(Debug)]
pub(crate) struct Roles(Vec<Vec<Change>>);

#[derive(Clone, Copy, Debug)]
struct Change {
    time: Micros,
    role: &'static str,
    term: u64,
}

impl Roles {
    pub(crate) fn new(members: usize) -> Self {
        Self(vec![vec![Change { time: 0, role: DOWN, term: 0 }]; members])
    }

    /// Reads the next event.
    pub(crate) fn add(&mut self, event: &Event) {
        let (Lane::Member(member), Kind::Role { role, term }) = (event.lane, &event.kind) else {
            return;
        };
        let changes = &mut self.0[member];
        let last = changes[changes.len() - 1];
        let term = term.unwrap_or(last.term);
        if (*role, term) != (last.role, last.term) {
            changes.push(Change { time: event.time, role, term });
        }
    }

    /// Returns the periods up to `now`, each as lane, start, end, term and role.
    pub(crate) fn spans(&self, now: Micros) -> Vec<Value> {
        let mut spans = Vec::new();
        for (lane, changes) in self.0.iter().enumerate() {
            for (position, Change { time, role, term }) in changes.iter().enumerate() {
                let end = changes.get(position + 1).map_or(now, |next| next.time);
                if end > *time {
                    spans.push(json!([lane, time, end, term, role]));
                }
            }
        }
        spans
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_ends_where_the_role_or_the_term_changes() {
        let mut roles = Roles::new(1);
        for (time, role, term) in [
            (0, "follower", Some(1)),
            (20, "candidate", Some(2)),
            (25, "candidate", Some(2)),
            (30, "candidate", Some(3)),
            (60, DOWN, None),
        ] {
            let event = Event::new(Lane::Member(0), Kind::Role { role, term }, String::new());
            roles.add(&Event { time, ..event });
        }
        let expected = json!([
            [0, 0, 20, 1, "follower"],
            [0, 20, 30, 2, "candidate"],
            [0, 30, 60, 3, "candidate"],
            [0, 60, 100, 3, "down"],
        ]);
        assert_eq!(Value::from(roles.spans(100)), expected);
    }
}

//! The faults of a run, each with its duration and the members that it has really hit.

use std::fmt;

use crate::{Event, Kind, Lane, Micros};

/// A fault that has begun. `Display` prints what it does, and to which members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// Its number.
    pub id: u64,
    /// The number of the event with which it began.
    pub event: u64,
    /// When it began.
    pub from: Micros,
    /// When it ended, if it has.
    pub to: Option<Micros>,
    /// The indexes of the members that it hit.
    pub hits: Vec<usize>,
    /// Whether it did nothing, because it spared all of its targets or had none.
    pub is_skipped: bool,
    /// What it does.
    pub label: String,
}

/// Collects the faults from the events of a run.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    /// In the order in which they began.
    pub list: Vec<Fault>,
}

impl Faults {
    /// Reads the next event.
    pub fn add(&mut self, event: &Event) {
        if let Kind::FaultBegins { id, label } = &event.kind {
            self.list.push(Fault {
                id: *id,
                event: event.number,
                from: event.time,
                to: None,
                hits: event.members().collect(),
                is_skipped: false,
                label: label.clone(),
            });
        } else if let Kind::FaultSkipped(id) = event.kind
            && let Some(fault) = self.latest(id)
        {
            fault.hits.retain(|hit| event.members().all(|spared| spared != *hit));
            fault.is_skipped = fault.hits.is_empty();
        } else if let Kind::FaultEnds(id) = event.kind
            && let Some(fault) = self.latest(id)
        {
            fault.to.get_or_insert(event.time);
        }
    }

    fn latest(&mut self, id: u64) -> Option<&mut Fault> {
        self.list.iter_mut().rfind(|fault| fault.id == id)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_skipped {
            f.write_str("skipped: ")?;
        }
        f.write_str(&self.label)?;
        if !self.hits.is_empty() {
            f.write_str(", hits")?;
        }
        self.hits.iter().try_for_each(|hit| write!(f, " {}", Lane::Member(*hit)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Subject::Member;

    #[test]
    fn a_fault_is_skipped_if_it_spares_all_of_its_targets() {
        let spares = |id, member| {
            Event::new(Lane::Outside, Kind::FaultSkipped(id), String::new()).about([Member(member)])
        };
        let mut faults = Faults::default();
        for event in [
            Event::fault_begins(3, "wipe all".to_owned()).about([Member(0), Member(1)]),
            spares(3, 0),
            Event::fault_begins(4, "wipe 1".to_owned()).about([Member(0)]),
            spares(4, 0),
            Event { time: 30, ..Event::fault_ends(3) },
        ] {
            faults.add(&event);
        }
        let shown = Vec::from_iter(faults.list.iter().map(|it| (it.to_string(), it.to)));
        let expected = [("wipe all, hits n2", Some(30)), ("skipped: wipe 1", None)];
        assert_eq!(shown, expected.map(|(text, end)| (text.to_owned(), end)));
    }
}

//! The trace: the events of a run, and a hash of them.
//!
//! ```text
//!   time, numbers --> hash              always
//!   event ----------> reader            only if there is one
//! ```
//! Two runs are equal if their hashes are. Without a reader, no event is built, and so no text.
//! With one, the trace also has *details*: events that follow from the others, and are not hashed.
//!
//! An event that names no cause gets one of the *inputs* that its lane has had in the same step, and
//! otherwise the event that scheduled the step.

use std::collections::BTreeMap;
use std::fmt;

use quorate_timeline::{Category, EntryStep, Event, Kind, Lane, Subject};

use crate::base::keyed_rng::mix;
use crate::base::time::Micros;
use crate::base::violation::Violation;

/// A link is kept for at least this many events, which bounds the memory of a long session.
const LINK_LIFETIME: u64 = 1 << 18;
/// A violation takes at most this many subjects from its step.
const MAX_INHERITED_SUBJECTS: usize = 3;

/// Receives the events of a run as they happen.
pub trait Reader: Send {
    /// Receives the next event.
    fn on_event(&mut self, event: Event);

    /// Learns what is being handled now, in case that never finishes. It is empty between steps.
    fn on_input(&mut self, _: fmt::Arguments<'_>) {}
}

impl<F: FnMut(Event) + Send> Reader for F {
    fn on_event(&mut self, event: Event) {
        self(event);
    }
}

/// Names an event that causes another one in a later step.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Link {
    /// The sending of the message with this digest.
    Message(u64),
    /// The sending of an AppendEntries from and to these members, which ends at this index.
    Append(u64, u64, u64),
    /// The routing of the request with this member, boot ID and number.
    Request(u64, u64, u64),
    /// The last commit of this member.
    Commit(usize),
    /// The last entries that this member has applied.
    Apply(usize),
    /// The last batch that this member has written to its backend.
    Batch(usize),
}

/// The trace of one run.
pub(crate) struct Trace {
    hash: u64,
    length: u64,
    recording: Option<Box<Recording>>,
}

struct Recording {
    reader: Box<dyn Reader>,
    count: u64,
    /// The event that scheduled the current step.
    step_cause: Option<u64>,
    /// The events of that step, without their texts.
    step: Vec<Event>,
    links: BTreeMap<(Link, Micros), u64>,
}

impl Trace {
    pub(crate) fn new(reader: Option<Box<dyn Reader>>) -> Self {
        let recording = reader.map(|reader| {
            let (step, links) = (Vec::new(), BTreeMap::new());
            Box::new(Recording { reader, count: 0, step_cause: None, step, links })
        });
        Self { hash: 0, length: 0, recording }
    }

    /// Adds an event. `numbers` are hashed in its place, and should cover what earlier events do not
    /// imply.
    #[inline]
    pub(crate) fn add(&mut self, now: Micros, numbers: &[u64], event: impl FnOnce() -> Event) {
        self.length += 1;
        self.hash = numbers.iter().fold(mix(self.hash ^ now), |hash, number| mix(hash ^ number));
        self.add_detail(now, event);
    }

    /// Adds an event only if there is a reader.
    #[inline]
    pub(crate) fn add_detail(&mut self, now: Micros, event: impl FnOnce() -> Event) {
        if let Some(recording) = &mut self.recording {
            recording.add(now, event());
        }
    }

    /// Adds an event that no program needs to tell apart from others of its category.
    pub(crate) fn log(&mut self, now: Micros, lane: Lane, group: Category, text: fmt::Arguments) {
        let member = if let Lane::Member(member) = lane { member as u64 } else { u64::MAX };
        let event = || Event::new(lane, Kind::Other(group), text.to_string());
        self.add(now, &[member, group as u64], event);
    }

    /// Begins a step, which the event `cause` has scheduled.
    #[inline]
    pub(crate) fn begin_step(&mut self, cause: Option<u64>) {
        if let Some(recording) = &mut self.recording {
            recording.step_cause = cause;
            recording.step.clear();
        }
    }

    /// Tells the reader what is being handled.
    #[inline]
    pub(crate) fn note_input(&mut self, input: fmt::Arguments<'_>) {
        if let Some(recording) = &mut self.recording {
            recording.reader.on_input(input);
        }
    }

    /// Returns the cause of whatever is scheduled now.
    #[inline]
    pub(crate) fn current_cause(&self) -> Option<u64> {
        let recording = self.recording.as_ref()?;
        recording.step.last().map(|event| event.number).or(recording.step_cause)
    }

    /// Names the last event.
    #[inline]
    pub(crate) fn link(&mut self, now: Micros, link: Link) {
        if let Some(recording) = &mut self.recording {
            recording.links.insert((link, now), recording.count);
        }
    }

    /// Returns the last event that got this name at or before a time.
    pub(crate) fn linked(&self, link: Link, until: Micros) -> Option<u64> {
        let mut earlier = self.recording.as_ref()?.links.range((link, 0)..=(link, until));
        earlier.next_back().map(|(_, number)| *number)
    }

    /// Returns what the last events of the current step concern, as far as a violation does not
    /// name its own subjects.
    pub(crate) fn context_of(&self, violation: &Violation) -> Vec<Subject> {
        let mut subjects = Vec::new();
        let Some(recording) = &self.recording else { return subjects };
        let is_member = |subject: &Subject| subject.member().is_some();
        if violation.subjects.iter().all(is_member) {
            let all = recording.step.iter().rev().flat_map(|event| event.subjects.iter().rev());
            for subject in all.filter(|subject| !is_member(subject)) {
                let is_new = !subjects.iter().any(|known: &Subject| known.overlaps(subject));
                if is_new && subjects.len() < MAX_INHERITED_SUBJECTS {
                    subjects.push(subject.clone());
                }
            }
        }
        if !violation.subjects.iter().any(is_member) {
            subjects.extend(recording.step.iter().rev().find_map(|event| match event.lane {
                Lane::Member(member) => Some(Subject::Member(member)),
                Lane::Client(_) | Lane::Named(..) | Lane::Outside => None,
            }));
        }
        subjects
    }

    #[inline]
    pub(crate) fn has_reader(&self) -> bool {
        self.recording.is_some()
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the number of events, without details.
    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    /// Returns the number of the last event that the reader has received.
    pub(crate) fn last_number(&self) -> u64 {
        self.recording.as_ref().map_or(0, |recording| recording.count)
    }
}

impl Recording {
    #[cold]
    fn add(&mut self, now: Micros, event: Event) {
        self.count += 1;
        let cause = event.cause.or_else(|| self.cause_of(&event));
        let mut event = Event { number: self.count, time: now, cause, ..event };
        let text = std::mem::take(&mut event.text);
        self.step.push(event.clone());
        self.reader.on_event(Event { text, ..event });
        if self.count.is_multiple_of(LINK_LIFETIME) {
            self.links.retain(|_, number| *number + LINK_LIFETIME > self.count);
        }
    }

    /// Prefers the last input that shares a subject with the event.
    fn cause_of(&self, event: &Event) -> Option<u64> {
        if matches!(event.kind, Kind::Receive { .. } | Kind::Call { .. }) {
            return None;
        }
        if let Kind::Return { number, .. } = event.kind
            && let Some(response) = self.step.iter().rfind(|it| it.concerns(&Subject::Call(number)))
        {
            return Some(response.number);
        }
        let inputs = || self.step.iter().rev().filter(|earlier| may_cause(earlier, event));
        let is_related = |input: &&Event| event.subjects.iter().any(|it| input.concerns(it));
        let input = inputs().find(is_related).or_else(|| inputs().next());
        input.map(|input| input.number).or(self.step_cause)
    }
}

/// Whether an earlier event of the same step is an input for a later one.
fn may_cause(earlier: &Event, later: &Event) -> bool {
    match earlier.kind {
        Kind::FaultBegins { .. } | Kind::FaultEnds(_) => later.kind.category() == Category::Faults,
        Kind::Receive { .. }
        | Kind::Role { .. }
        | Kind::Entry(
            EntryStep::Appended | EntryStep::Persisted | EntryStep::Committed | EntryStep::Applying,
        )
        | Kind::Other(Category::Raft) => earlier.lane == later.lane,
        Kind::Send { .. }
        | Kind::Voters
        | Kind::Progress
        | Kind::Entry(EntryStep::Written | EntryStep::Truncated | EntryStep::Applied)
        | Kind::Waits
        | Kind::Call { .. }
        | Kind::Return { .. }
        | Kind::FaultSkipped(_)
        | Kind::Violation
        | Kind::Clue
        | Kind::Other(_) => false,
    }
}

//! Selects the events that tell what happened to a violation's subjects, however long ago.
//!
//! ```text
//!   call --> request --> entry --> keys, leases        watch --> watcher, keys
//! ```
//! Each subject proposes lists of events, the most telling first, and leads to further subjects. The
//! lists take turns until the lines run out. One with a larger *stride* gets a turn less often.

use quorate_timeline::{Category, EntryStep, Event, Fault, Faults, Kind, Lane, Subject};

use crate::base::time::SECOND;

/// The stride of the violation's first subject.
const FIRST: usize = 2;
/// The stride of its other subjects, and of the events that directly caused it.
const NAMED: usize = 4;
/// The stride of members and faults, which always matter but rarely show the mistake.
const BACKGROUND: usize = 6;
/// What a subject adds to its stride for those that it leads to.
const INDIRECT: usize = 2;
/// Subjects with a larger stride would get no line.
const MAX_STRIDE: usize = 10;
/// An event leads to at most this many subjects of one kind.
const MAX_RELATED: usize = 3;
/// The number of direct causes that are proposed.
const MAX_CAUSES: usize = 6;

/// An event of a history.
#[derive(Clone)]
pub(super) struct Line<'a> {
    pub event: &'a Event,
    /// Replaces the event's text.
    pub text: Option<String>,
    /// Later events in which other members do the same.
    pub repeats: Vec<&'a Event>,
}

impl<'a> From<&'a Event> for Line<'a> {
    fn from(event: &'a Event) -> Self {
        Self { event, text: None, repeats: Vec::new() }
    }
}

/// Returns at most `count` lines, in the order of the run. The check failed after `last_event`.
pub(super) fn select<'a>(
    events: &'a [Event],
    subjects: &[Subject],
    last_event: Option<&'a Event>,
    count: usize,
) -> Vec<Line<'a>> {
    let accused = subjects.iter().filter_map(Subject::member).map(Lane::Member).collect();
    let mut selection =
        Selection { events, accused, count, proposals: Vec::new(), followed: Vec::new() };
    selection.propose(NAMED, selection.causes(last_event));
    for (position, subject) in subjects.iter().enumerate() {
        let stride = match position {
            0 => FIRST,
            _ if subject.member().is_some() => BACKGROUND,
            _ => NAMED,
        };
        selection.follow(subject, stride);
    }
    if subjects.iter().all(|subject| subject.member().is_some()) {
        selection.stored_changes();
    }
    selection.faults();
    let elections =
        selection.latest(|event| matches!(event.kind, Kind::Role { role: "leader", .. }));
    selection.propose(MAX_STRIDE, elections);
    selection.finish()
}

/// Returns the event with this number. An application's trace has gaps, and is sorted by time.
pub(super) fn find(events: &[Event], number: u64) -> Option<&Event> {
    events.iter().rfind(|event| event.number == number)
}

struct Selection<'a> {
    events: &'a [Event],
    accused: Vec<Lane>,
    count: usize,
    /// Each line with its rank. The lowest ranks are shown.
    proposals: Vec<(usize, Line<'a>)>,
    followed: Vec<(Subject, usize)>,
}

impl<'a> Selection<'a> {
    fn propose(&mut self, stride: usize, lines: Vec<impl Into<Line<'a>>>) {
        for (position, line) in lines.into_iter().take(self.count).enumerate() {
            self.proposals.push((position * stride + stride / 2, line.into()));
        }
    }

    fn finish(mut self) -> Vec<Line<'a>> {
        self.proposals.sort_by_key(|(rank, _)| *rank);
        let mut lines: Vec<Line<'a>> = Vec::new();
        for (_, line) in self.proposals {
            match lines.iter().position(|shown| shown.event.number == line.event.number) {
                Some(at) if lines[at].repeats.is_empty() && lines[at].text.is_none() => {
                    lines[at] = line;
                }
                None if lines.len() < self.count => lines.push(line),
                Some(_) | None => {}
            }
        }
        lines.sort_by_key(|line| (line.event.time, line.event.number));
        lines
    }

    fn follow(&mut self, subject: &Subject, stride: usize) {
        let is_followed =
            |(known, its): &(Subject, usize)| known.overlaps(subject) && *its <= stride;
        if stride > MAX_STRIDE || self.followed.iter().any(is_followed) {
            return;
        }
        self.followed.push((subject.clone(), stride));
        match subject {
            Subject::Member(member) => self.member(*member, stride),
            Subject::Entry { .. } => self.entry(subject, stride),
            Subject::Call(_) | Subject::Request { .. } => self.request(subject, stride),
            Subject::Keys { .. } => self.keys(subject, stride),
            Subject::Lease(_) => self.lease(subject, stride),
            Subject::Watch(_) => self.watch(subject, stride),
            Subject::Watcher { stream, .. } => {
                let events = self.latest(|event| event.concerns(subject));
                self.follow_all(&events, stride + INDIRECT, |it| matches!(it, Subject::Watch(_)));
                self.propose(stride, events);
                // The other watchers of its stream share its queue and its reads of history.
                let stream = Subject::Watcher { stream: *stream, id: None };
                let others = self.latest(|it| it.concerns(&stream) && !it.concerns(subject));
                self.propose(stride + 2 * INDIRECT, others);
            }
            Subject::Revision(_) | Subject::Compaction => {
                let is_told =
                    |event: &Event| is_applied(event) || self.accused.contains(&event.lane);
                let events = self.latest(|event| event.concerns(subject) && is_told(event));
                self.propose(stride, merge(events, |event| event.text.clone()));
            }
        }
    }

    /// Follows some of the subjects of some events.
    fn follow_all(&mut self, events: &[&Event], stride: usize, is_wanted: fn(&Subject) -> bool) {
        let mut related: Vec<&Subject> = Vec::new();
        for subject in events.iter().flat_map(|event| &event.subjects) {
            if is_wanted(subject) && !related.contains(&subject) && related.len() < MAX_RELATED {
                related.push(subject);
            }
        }
        related.into_iter().for_each(|subject| self.follow(subject, stride));
    }

    /// Its command, and who appended, persisted, truncated, committed and applied it.
    fn entry(&mut self, entry: &Subject, stride: usize) {
        let all = self.latest(|event| event.concerns(entry));
        let of_step =
            |step| Vec::from_iter(all.iter().copied().filter(|it| it.kind == Kind::Entry(step)));
        // Entries of several terms may have had this index.
        let version = |event: &Event| event.subjects.iter().find(|it| it.overlaps(entry)).cloned();
        let (appends, applies) = (of_step(EntryStep::Appended), of_step(EntryStep::Applied));
        let mut lines = Vec::from_iter(appends.iter().copied().map(Line::from));
        lines.extend(merge(applies.clone(), |event| event.text.clone()));
        lines.extend(merge(of_step(EntryStep::Committed), version));
        lines.extend(merge(of_step(EntryStep::Persisted), version));
        lines.extend(of_step(EntryStep::Truncated).into_iter().map(Line::from));
        let own = all.iter().copied().filter(|event| self.accused.contains(&event.lane));
        lines.extend(one_of_each_kind(own).into_iter().map(Line::from));
        self.propose(stride, lines);

        // What a command does depends on earlier ones only once it is applied.
        if applies.iter().any(|event| self.accused.contains(&event.lane)) {
            let events = [appends, applies].concat();
            self.follow_all(&events, stride + INDIRECT, is_state);
            self.follow_all(&events, stride + 2 * INDIRECT, |it| {
                matches!(it, Subject::Request { .. })
            });
        }
    }

    /// Its path from the client through the router and consensus, and what its result depends on.
    fn request(&mut self, request: &Subject, stride: usize) {
        let all = self.latest(|event| event.concerns(request));
        let is_end = |event: &Event| matches!(event.kind, Kind::Call { .. } | Kind::Return { .. });
        let (mut lines, inner): (Vec<&Event>, Vec<&Event>) = all.iter().partition(|it| is_end(it));
        let ends = lines.clone();
        lines.extend(one_of_each_kind(inner.iter().copied()));
        // A read or a renewal is decided by messages that do not name it.
        let decision = inner.iter().copied().rfind(|event| {
            let cause = event.cause.and_then(|number| find(self.events, number));
            cause.is_some_and(|it| matches!(it.kind, Kind::Receive { .. }) && !it.concerns(request))
        });
        lines.extend(self.causes(decision));
        self.propose(stride, lines);

        self.follow_all(&ends, stride + INDIRECT, is_state);
        let is_alone =
            |event: &&Event| !matches!(event.kind, Kind::Send { .. } | Kind::Receive { .. });
        let inner = Vec::from_iter(inner.into_iter().filter(is_alone));
        let is_same_request =
            |it: &Subject| matches!(it, Subject::Call(_) | Subject::Request { .. });
        self.follow_all(&inner, stride + 1, is_same_request);
        self.follow_all(&inner, stride + INDIRECT, |it| {
            matches!(it, Subject::Entry { .. } | Subject::Lease(_))
        });
    }

    /// The last writes, and the compactions and snapshots that may have removed earlier ones.
    fn keys(&mut self, keys: &Subject, stride: usize) {
        let writes = self.latest(|event| is_applied(event) && event.concerns(keys));
        self.propose(stride, merge(writes, |event| event.text.clone()));
        self.follow(&Subject::Compaction, MAX_STRIDE);
    }

    /// Its grant, its keys, its checkpoints and its end; and its renewals and deadlines.
    fn lease(&mut self, lease: &Subject, stride: usize) {
        let all = self.latest(|event| event.concerns(lease));
        let (applied, mut others): (Vec<&Event>, Vec<&Event>) =
            all.iter().partition(|it| is_applied(it));
        let mut changes = merge(applied, |event| event.text.clone());
        if let Some(grant) = changes.pop() {
            changes.insert(0, grant);
        }
        others.retain(|event| !matches!(event.kind, Kind::Send { .. } | Kind::Receive { .. }));
        self.propose(stride + 1, changes);
        self.propose(stride + 1, others);
    }

    /// Its creation and its end, its watcher's deliveries, and the writes that it had to report.
    fn watch(&mut self, watch: &Subject, stride: usize) {
        let mut own = self.latest(|event| event.concerns(watch));
        own.reverse();
        self.follow_all(&own, stride, |it| matches!(it, Subject::Watcher { .. }));
        self.follow_all(&own, stride + INDIRECT, is_state);
        self.propose(stride + INDIRECT, own);
    }

    /// What it waits for, and its last change of role, match index and voters.
    fn member(&mut self, member: usize, stride: usize) {
        let (lane, subject) = (Lane::Member(member), Subject::Member(member));
        let own =
            |is_wanted: fn(&Kind) -> bool| self.latest(|it| it.lane == lane && is_wanted(&it.kind));
        let roles = own(|kind| matches!(kind, Kind::Role { .. }));
        let mut lines = own(|kind| *kind == Kind::Waits);
        let is_waiting = !lines.is_empty();
        lines.extend(roles.first());
        let is_tracked = |event: &Event| event.lane == lane || event.concerns(&subject);
        let progress = self.latest(|event| event.kind == Kind::Progress && is_tracked(event));
        lines.extend(one_of_each_kind(progress.into_iter()).into_iter().take(2));
        lines.extend(own(|kind| *kind == Kind::Voters).first());
        lines.extend(own(|kind| *kind == Kind::Entry(EntryStep::Committed)).first());
        lines.extend(roles.iter().skip(1).take(2));
        lines.extend(own(|kind| *kind == Kind::Other(Category::Members)).first());
        let messages = own(|kind| matches!(kind, Kind::Send { .. } | Kind::Receive { .. }));
        let messages = one_of_each_kind(messages.into_iter());
        if is_waiting {
            // They show what it keeps trying.
            self.propose(stride, messages);
        } else {
            lines.extend(messages);
        }
        self.propose(stride, lines);
    }

    /// What has changed the data of the accused members, for a violation that names no part of it.
    fn stored_changes(&mut self) {
        if self.events.last().is_some_and(|event| event.kind == Kind::Waits) {
            return;
        }
        let own = self.latest(|event| self.accused.contains(&event.lane));
        let lists: [fn(&Event) -> bool; 4] = [
            |event| event.concerns(&Subject::Compaction),
            |event| event.kind == Kind::Entry(EntryStep::Truncated),
            |event| is_applied(event) && event.subjects.iter().any(is_keys),
            |event| is_applied(event) && event.subjects.iter().any(is_lease),
        ];
        for is_listed in lists {
            let events = Vec::from_iter(own.iter().copied().filter(|event| is_listed(event)));
            self.propose(NAMED, merge(events, |event| event.text.clone()));
        }
    }

    /// Prefers the faults that have hit an accused member, then those that last, then the latest.
    fn faults(&mut self) {
        let mut faults = Faults::default();
        self.events.iter().for_each(|event| faults.add(event));
        faults.list.sort_by_key(|fault| {
            let hits = fault.hits.iter().any(|hit| self.accused.contains(&Lane::Member(*hit)));
            std::cmp::Reverse((!fault.is_skipped, hits || fault.to.is_none(), fault.event))
        });
        let line = |fault: &Fault| {
            let end = match fault.to {
                _ if fault.is_skipped => String::new(),
                Some(end) => format!(" (until {}.{:06})", end / SECOND, end % SECOND),
                None => " (still active)".to_owned(),
            };
            let text = Some(format!("** fault {}: {fault}{end}", fault.id));
            Some(Line { text, ..Line::from(find(self.events, fault.event)?) })
        };
        let lines = Vec::from_iter(faults.list.iter().take(self.count).filter_map(line));
        self.propose(BACKGROUND, lines);
    }

    /// Returns an event, its cause, the cause of that, and so on, without repetitions.
    fn causes(&self, event: Option<&'a Event>) -> Vec<&'a Event> {
        let chain = std::iter::successors(event, |event| find(self.events, event.cause?));
        one_of_each_kind(chain.take(MAX_CAUSES))
    }

    /// Returns the matching events, the latest first.
    fn latest(&self, is_wanted: impl Fn(&Event) -> bool) -> Vec<&'a Event> {
        self.events.iter().rev().filter(|event| is_wanted(event)).collect()
    }
}

fn is_applied(event: &Event) -> bool {
    event.kind == Kind::Entry(EntryStep::Applied)
}

fn is_state(subject: &Subject) -> bool {
    is_keys(subject) || is_lease(subject)
}

fn is_keys(subject: &Subject) -> bool {
    matches!(subject, Subject::Keys { .. })
}

fn is_lease(subject: &Subject) -> bool {
    matches!(subject, Subject::Lease(_))
}

/// Gives events with equal keys one line, at the earliest of them. Both lists have the latest first.
fn merge<K: Ord>(events: Vec<&Event>, key: impl Fn(&Event) -> K) -> Vec<Line<'_>> {
    let (mut lines, mut positions) = (Vec::<Line<'_>>::new(), std::collections::BTreeMap::new());
    for event in events.into_iter().rev() {
        let position = *positions.entry(key(event)).or_insert(lines.len());
        match lines.get_mut(position) {
            Some(line) => line.repeats.push(event),
            None => lines.push(event.into()),
        }
    }
    lines.reverse();
    lines
}

/// Drops the events that repeat the kind and the members of one before them in the list.
fn one_of_each_kind<'a>(events: impl Iterator<Item = &'a Event>) -> Vec<&'a Event> {
    let mut kept: Vec<&Event> = Vec::new();
    for event in events {
        let is_repeated = |other: &&Event| {
            (other.lane, &other.kind) == (event.lane, &event.kind)
                && other.members().eq(event.members())
                && (!matches!(event.kind, Kind::Other(_)) || other.text == event.text)
        };
        if !kept.iter().any(is_repeated) {
            kept.push(event);
        }
    }
    kept
}

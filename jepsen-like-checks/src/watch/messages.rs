//! Checks each watch in isolation: the order of its messages and of their events.
//!
//! ```text
//! created      events     events     progress: 9        events     canceled
//! once, first  [ 5 5 7 ]  [ 8 ... ]  nothing up to 9    > 9        nothing after
//!                 whole revisions    is still to come
//! ```
//!
//! The fragments of a large response must be consecutive, and are treated as one message.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use super::{Counters, Evidence, Fault, Guarantee};
use crate::history::{
    CompactRequest, EventKind, History, Micros, Outcome, Request, Response, Revision, Watch,
    WatchEnd, WatchEvent, WatchMessage,
};
use crate::model::txn::repeated_keys;

/// The keys that some transaction of the history may both put and delete (TX-17).
type RepeatedKeys<'h> = Rc<HashSet<&'h [u8]>>;

/// A watch whose messages agree with each other.
pub(super) struct CheckedWatch<'h> {
    pub(super) watch: &'h Watch,
    /// The first revision that it must receive, or `None` if it was never created.
    pub(super) start: Option<Revision>,
    /// All events in order, each with the index of its message.
    pub(super) events: Vec<(usize, &'h WatchEvent)>,
    /// The revision and message index of the latest progress notification.
    pub(super) bookmark: Option<(Revision, usize)>,
    /// For each message, the highest compact revision that may have been in force.
    compact_revisions: Vec<Option<Revision>>,
    repeated: RepeatedKeys<'h>,
}

impl CheckedWatch<'_> {
    /// Whether a revision may delete this key, put it, and delete it again.
    pub(super) fn may_repeat(&self, key: &[u8]) -> bool {
        self.repeated.contains(key)
    }

    /// Distinguishes the put of such a key from its deletes in the same revision.
    pub(super) fn is_repeated_put(&self, event: &WatchEvent) -> bool {
        event.kind == EventKind::Put && self.may_repeat(&event.kv.key)
    }

    /// Whether a message is a fragment and the last one received, so that its revision may be
    /// incomplete.
    pub(super) fn is_truncated(&self, index: usize) -> bool {
        let last = self.watch.messages.last();
        index + 1 == self.watch.messages.len() && last.is_some_and(|message| message.fragment)
    }

    /// Whether the state before `revision` may have been compacted by the time of a message.
    pub(super) fn may_be_compacted(&self, index: usize, revision: Revision) -> bool {
        self.compact_revisions[index].is_some_and(|compacted| revision <= compacted)
    }
}

/// A compaction that may have canceled a watch.
struct Compaction {
    revision: Revision,
    invoked: Micros,
    /// The revision in its response header, if it was acknowledged.
    at: Option<Revision>,
    /// The highest revision of this one and of all that were invoked before.
    highest: Revision,
}

/// Checks each watch in isolation.
pub(super) fn check_all<'h>(
    history: &'h History,
    counters: &mut Counters,
) -> Result<Vec<CheckedWatch<'h>>, Box<Fault>> {
    let mut compactions: Vec<Compaction> = history
        .operations()
        .iter()
        .filter_map(|operation| match (&operation.request, &operation.outcome) {
            (_, Outcome::Rejected { .. }) => None,
            (Request::Compact(CompactRequest { revision, .. }), _) => Some(Compaction {
                revision: *revision,
                invoked: operation.invoked,
                at: operation.response().map(Response::revision),
                highest: *revision,
            }),
            (_, Outcome::Ok { .. } | Outcome::Unknown { .. }) => None,
        })
        .collect();
    compactions.sort_by_key(|compaction| compaction.invoked);
    for next in 1..compactions.len() {
        compactions[next].highest = compactions[next].highest.max(compactions[next - 1].highest);
    }
    let repeated: RepeatedKeys<'h> = Rc::new(repeated_keys(history.operations()).collect());
    let watches = history.watches().iter().map(|watch| {
        MessageCheck::new(watch, &compactions, Rc::clone(&repeated)).run(&compactions, counters)
    });
    watches.collect()
}

/// Goes through the messages of one watch.
struct MessageCheck<'h> {
    watch: &'h Watch,
    checked: CheckedWatch<'h>,
    /// The revision of the latest event, and the index of its message.
    newest: Option<(Revision, usize)>,
    /// The index of the first fragment, while a fragmented response is incomplete.
    first_fragment: Option<usize>,
    /// How often each change was delivered.
    deliveries: HashMap<(Revision, &'h [u8], bool), usize>,
    canceled_at: Option<usize>,
}

impl<'h> MessageCheck<'h> {
    fn new(watch: &'h Watch, compactions: &[Compaction], repeated: RepeatedKeys<'h>) -> Self {
        let compacted = |message: &WatchMessage| {
            let before = compactions.partition_point(|other| other.invoked <= message.at);
            compactions[..before].last().map(|other| other.highest)
        };
        let compact_revisions = watch.messages.iter().map(compacted).collect();
        let (start, events, bookmark) = (None, Vec::new(), None);
        let checked = CheckedWatch { watch, start, events, bookmark, compact_revisions, repeated };
        let deliveries = HashMap::new();
        Self { watch, checked, newest: None, first_fragment: None, deliveries, canceled_at: None }
    }

    fn fault<T>(
        &self,
        guarantee: Guarantee,
        message: usize,
        evidence: Evidence,
        what: String,
    ) -> Result<T, Box<Fault>> {
        let Watch { number, messages, .. } = self.watch;
        let at = messages[message].at;
        Err(Box::new(Fault { guarantee, watch: *number, message, at, evidence, what }))
    }

    fn run(
        mut self,
        compactions: &[Compaction],
        counters: &mut Counters,
    ) -> Result<CheckedWatch<'h>, Box<Fault>> {
        counters.resumed += usize::from(self.watch.request.start_revision.is_some());
        counters.messages += self.watch.messages.len();
        for (index, message) in self.watch.messages.iter().enumerate() {
            if self.is_repeated_cancel(index, message) {
                continue;
            }
            self.check_bounds(index, message)?;
            self.check_fragment(index, message, counters)?;
            if message.created {
                self.created(message);
            }
            for event in &message.events {
                self.event(index, message, event)?;
            }
            if message.is_progress() {
                self.progress(index, message)?;
                counters.bookmarks += 1;
            }
            if message.canceled {
                self.canceled(index, message)?;
                counters.cancels += 1;
                counters.compacted += usize::from(message.compact_revision.is_some());
            }
        }
        counters.events += self.checked.events.len();
        self.check_start(compactions)?;
        Ok(self.checked)
    }

    /// Whether a message acknowledges a cancel request right after a compaction canceled the watch,
    /// as etcd does (WA-17).
    fn is_repeated_cancel(&self, index: usize, message: &WatchMessage) -> bool {
        let before =
            self.canceled_at.filter(|end| end + 1 == index).map(|end| &self.watch.messages[end]);
        before.is_some_and(|before| before.compact_revision.is_some())
            && matches!(self.watch.end, WatchEnd::Canceled { asked: Some(asked) } if asked <= message.at)
            && message.canceled
            && !message.created
            && message.events.is_empty()
    }

    /// Checks that the creation response comes first, and that nothing follows a cancellation.
    fn check_bounds(&self, index: usize, message: &WatchMessage) -> Result<(), Box<Fault>> {
        if let Some(end) = self.canceled_at {
            let what = format!("a response after its cancellation in response {end}");
            return self.fault(Guarantee::Cancel, index, Evidence::Message(end), what);
        }
        if message.created != (index == 0) {
            let what = match message.created {
                true => "a second creation response".to_owned(),
                false => "a response before its creation response".to_owned(),
            };
            return self.fault(Guarantee::Created, index, Evidence::Message(0), what);
        }
        Ok(())
    }

    /// Validates a fragment, and tracks which response it belongs to.
    fn check_fragment(
        &mut self,
        index: usize,
        message: &WatchMessage,
        counters: &mut Counters,
    ) -> Result<(), Box<Fault>> {
        if message.fragment && !self.watch.request.fragment {
            let what = "a fragment, although it had not requested fragmentation".to_owned();
            return self.fault(Guarantee::Fragment, index, Evidence::Request, what);
        }
        if let Some(first) = self.first_fragment.filter(|_| message.events.is_empty()) {
            let what = format!("an unrelated response between the fragments of response {first}");
            return self.fault(Guarantee::Fragment, index, Evidence::Message(first), what);
        }
        if message.fragment && message.events.is_empty() {
            let what = "a fragment without events".to_owned();
            return self.fault(Guarantee::Fragment, index, Evidence::Message(index), what);
        }
        if !message.fragment {
            counters.fragmented += usize::from(self.first_fragment.is_some());
        }
        self.first_fragment = message.fragment.then(|| self.first_fragment.unwrap_or(index));
        Ok(())
    }

    fn created(&mut self, message: &WatchMessage) {
        if !message.canceled {
            let next = Revision(message.revision.0.saturating_add(1));
            self.checked.start = self.watch.request.start_revision.or(Some(next));
        }
    }

    fn event(
        &mut self,
        index: usize,
        message: &WatchMessage,
        event: &'h WatchEvent,
    ) -> Result<(), Box<Fault>> {
        let revision = event.revision();
        let name = EventSummary(event);
        if !self.watch.request.wants(event) {
            let what = format!("{name}, which it had not requested");
            return self.fault(Guarantee::Filter, index, Evidence::Request, what);
        }
        if let Some(start) = self.checked.start.filter(|start| revision < *start) {
            let what = format!("{name}, although its start revision is {}", start.0);
            return self.fault(Guarantee::Resumable, index, Evidence::Request, what);
        }
        if let Some((progress, earlier)) =
            self.checked.bookmark.filter(|(progress, _)| revision <= *progress)
        {
            let what = format!(
                "{name}, although response {earlier} had reported progress up to revision {}",
                progress.0,
            );
            return self.fault(Guarantee::Bookmarkable, index, Evidence::Message(earlier), what);
        }
        let key = &event.kv.key[..];
        let allowed =
            1 + usize::from(event.kind == EventKind::Delete && self.checked.may_repeat(key));
        let deliveries =
            self.deliveries.entry((revision, key, self.checked.is_repeated_put(event)));
        if *deliveries.and_modify(|times| *times += 1).or_insert(1) > allowed {
            let earlier = self
                .checked
                .events
                .iter()
                .find(|(_, old)| old.revision() == revision && old.kv.key == event.kv.key);
            let earlier = earlier.map_or(index, |(index, _)| *index);
            let what = format!("{name}, which response {earlier} had already delivered");
            return self.fault(Guarantee::Unique, index, Evidence::Message(earlier), what);
        }
        self.check_order(index, &name, revision)?;
        if revision > message.revision {
            let what = format!("{name} with header revision {}", message.revision.0);
            return self.fault(Guarantee::Ordered, index, Evidence::Message(index), what);
        }
        self.newest = Some((revision, self.first_fragment.unwrap_or(index)));
        self.checked.events.push((index, event));
        Ok(())
    }

    fn check_order(
        &self,
        index: usize,
        name: &EventSummary<'_>,
        revision: Revision,
    ) -> Result<(), Box<Fault>> {
        let Some((newest, earlier)) = self.newest else { return Ok(()) };
        if revision < newest {
            let what =
                format!("{name} after an event at revision {} in response {earlier}", newest.0);
            return self.fault(Guarantee::Ordered, index, Evidence::Message(earlier), what);
        }
        // All fragments of a response, including the last, count as one message.
        let first_fragment = self.first_fragment.unwrap_or(index);
        let continues_fragment = self
            .checked
            .events
            .last()
            .is_some_and(|(last, _)| self.watch.messages[*last].fragment && *last + 1 == index);
        if revision == newest && earlier != first_fragment && !continues_fragment {
            let what = format!(
                "{name}, although response {earlier} had delivered another event of that revision",
            );
            return self.fault(Guarantee::Atomic, index, Evidence::Message(earlier), what);
        }
        Ok(())
    }

    fn progress(&mut self, index: usize, message: &WatchMessage) -> Result<(), Box<Fault>> {
        let revision = message.revision;
        if let Some((newest, earlier)) = self.newest.filter(|(newest, _)| revision < *newest) {
            let what = format!(
                "a progress notification for revision {}, after response {earlier} had delivered \
                 revision {}",
                revision.0, newest.0,
            );
            return self.fault(Guarantee::Bookmarkable, index, Evidence::Message(earlier), what);
        }
        if let Some((progress, earlier)) =
            self.checked.bookmark.filter(|(progress, _)| revision < *progress)
        {
            let what = format!(
                "a progress notification for revision {}, after response {earlier} had reported \
                 revision {}",
                revision.0, progress.0,
            );
            return self.fault(Guarantee::Bookmarkable, index, Evidence::Message(earlier), what);
        }
        if let Some(start) = self.watch.request.start_revision.filter(|start| revision < *start) {
            let what = format!(
                "a progress notification for revision {}, before its start revision {}",
                revision.0, start.0,
            );
            return self.fault(Guarantee::Bookmarkable, index, Evidence::Request, what);
        }
        self.checked.bookmark = Some((revision, index));
        Ok(())
    }

    fn canceled(&mut self, index: usize, message: &WatchMessage) -> Result<(), Box<Fault>> {
        self.canceled_at = Some(index);
        let Some(compacted) = message.compact_revision else {
            let is_unrequested = matches!(self.watch.end,
                WatchEnd::Canceled { asked } if asked.is_none_or(|asked| asked > message.at));
            if is_unrequested && !message.created && message.cancel_reason.is_empty() {
                let what = "an unrequested cancellation without a reason".to_owned();
                return self.fault(Guarantee::Cancel, index, Evidence::Request, what);
            }
            return Ok(());
        };
        if !self.checked.may_be_compacted(index, compacted) {
            let what = format!(
                "compaction revision {}, although no such compaction was requested",
                compacted.0,
            );
            return self.fault(Guarantee::Compaction, index, Evidence::Compactions, what);
        }
        let next = self.next();
        if next.is_some_and(|next| compacted <= next) {
            let what = format!(
                "a cancellation for the compaction at revision {}, although it needs nothing \
                 before revision {}",
                compacted.0,
                next.map_or(0, |next| next.0),
            );
            return self.fault(Guarantee::Compaction, index, Evidence::Request, what);
        }
        Ok(())
    }

    /// Returns the first revision that the watch may still need.
    fn next(&self) -> Option<Revision> {
        let after = |revision: Revision| Revision(revision.0.saturating_add(1));
        let newest = self.newest.map(|(newest, _)| after(newest));
        let bookmark = self.checked.bookmark.map(|(progress, _)| after(progress));
        self.checked.start.max(newest).max(bookmark)
    }

    /// Checks that a watch receives no updates if it starts below its member's compact revision.
    fn check_start(&self, compactions: &[Compaction]) -> Result<(), Box<Fault>> {
        let (Some(start), Some(first)) = (self.checked.start, self.watch.messages.first()) else {
            return Ok(());
        };
        // The member had applied a revision after the compaction, and so the compaction too.
        let known = |compaction: &&Compaction| {
            start < compaction.revision && compaction.at < Some(first.revision)
        };
        let Some(compaction) =
            compactions.iter().find(|compaction| compaction.at.is_some() && known(compaction))
        else {
            return Ok(());
        };
        let has_update =
            |message: &WatchMessage| !message.events.is_empty() || message.is_progress();
        match self.watch.messages.iter().position(has_update) {
            Some(index) => {
                let what = format!(
                    "a response other than a cancellation, although its start revision {} is \
                     below compaction revision {}",
                    start.0, compaction.revision.0,
                );
                self.fault(Guarantee::Compaction, index, Evidence::Compactions, what)
            }
            None => Ok(()),
        }
    }
}

/// Formats an event briefly.
pub(super) struct EventSummary<'e>(pub(super) &'e WatchEvent);

impl std::fmt::Display for EventSummary<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self(WatchEvent { kind, kv, .. }) = self;
        match kind {
            EventKind::Put => {
                write!(f, "put {} = {} at revision {}", kv.key, kv.value, kv.mod_revision.0)
            }
            EventKind::Delete => write!(f, "delete {} at revision {}", kv.key, kv.mod_revision.0),
        }
    }
}

//! Checks each message of a watch stream against the ledger.
//!
//! For each watcher, it checks the guarantees of WA-11: *filter*, *ordered*, *unique*, *reliable*
//! (the events read are a prefix of those expected), *atomic*, *bookmarkable*, *resumable* (from
//! any revision), *is-create* and *prev-kv*. It also checks *fragment*, *cancel* and *compaction*.
//! A failure names the violated guarantee.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_core::api::KeyRange;
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_core::api::mvccpb::Event;
use quorate_core::api::mvccpb::event::EventType;
use quorate_core::store::{Kind, Written};
use quorate_core::watch::Message;

use crate::watch::harness::SETTINGS;
use crate::watch::ledger::Ledger;

/// The checker for one stream.
#[derive(Default)]
pub struct Checker {
    /// The create requests awaiting a response, each with the revision at which it was sent.
    pending: VecDeque<(WatchCreateRequest, i64)>,
    pub watchers: BTreeMap<i64, Watcher>,
    /// The canceled watchers, with their final responses.
    pub gone: Vec<(i64, WatchResponse)>,
    /// The IDs that the server must not assign, because it has assigned them before or canceled
    /// their watchers (WA-3).
    used_ids: BTreeSet<i64>,
    pub counts: Counts,
}

/// Coverage counters.
#[derive(Clone, Copy, Default, Debug)]
pub struct Counts {
    pub events: usize,
    pub progress: usize,
    pub fragments: usize,
    pub compacted: usize,
    pub canceled: usize,
    pub previous: usize,
    pub together: usize,
}

pub struct Watcher {
    request: WatchCreateRequest,
    start: i64,
    /// The main and sub revision of the last event read.
    last: (i64, usize),
    /// How many events were read.
    read: usize,
    /// The latest progress revision. All later events must be above it.
    bookmark: i64,
    /// Whether more fragments of a message are outstanding.
    awaits_fragment: bool,
}

impl Checker {
    pub fn on_create_request(&mut self, request: WatchCreateRequest, now: i64) {
        self.pending.push_back((request, now));
    }

    /// Checks a message's header at the time that it is sent.
    pub fn note_sent(&mut self, message: &Message, ledger: &Ledger) {
        let response = message.response();
        let header = response.header.unwrap();
        assert!(header.revision <= ledger.current(), "header: {message} is from the future");
        expect_eq!(
            (header.cluster_id, header.member_id, header.raft_term),
            (0xc, 0xe, 3),
            "the header's cluster ID, member ID and term"
        );
    }

    pub fn read(&mut self, message: &Message, ledger: &Ledger) {
        let response = message.response();
        expect_eq!(
            message.encoded_len(),
            prost::Message::encoded_len(&response),
            "the encoded length"
        );
        if response.created {
            self.created(&response);
        } else if response.canceled {
            self.canceled(response, ledger);
        } else if response.events.is_empty() {
            self.progress(&response, ledger);
        } else {
            self.events(&response, message, ledger);
        }
    }

    fn created(&mut self, response: &WatchResponse) {
        let (request, now) = self.pending.pop_front().expect("created: without a request");
        if response.canceled {
            expect_eq!(response.watch_id, -1, "created: a refused watcher has no id");
            assert!(!response.cancel_reason.is_empty(), "created: refused without a reason");
            return;
        }
        let header = response.header.unwrap().revision;
        expect_eq!(header, now, "created: not at the revision of that moment");
        let id = response.watch_id;
        match request.watch_id {
            0 => assert!(self.used_ids.insert(id), "created: the id {id} is chosen again"),
            requested => expect_eq!(id, requested, "created: not with the requested id"),
        }
        let start = if request.start_revision == 0 { header + 1 } else { request.start_revision };
        let watcher =
            Watcher { request, start, last: (0, 0), read: 0, bookmark: 0, awaits_fragment: false };
        let before = self.watchers.insert(id, watcher);
        assert!(before.is_none(), "created: two watchers have the id {id}");
    }

    fn canceled(&mut self, response: WatchResponse, ledger: &Ledger) {
        let watcher = self.watchers.remove(&response.watch_id).expect("cancel: unknown watcher");
        assert!(!watcher.awaits_fragment, "fragment: the rest of a message is missing");
        let compact_revision = response.compact_revision;
        if compact_revision > 0 {
            self.counts.compacted += 1;
            self.used_ids.insert(response.watch_id);
            assert!(
                compact_revision <= ledger.mark,
                "compaction: {compact_revision} is not compacted"
            );
            let next = watcher.expected(ledger).nth(watcher.read);
            let next = next.map_or(ledger.current() + 1, |(_, change)| change.at.main);
            assert!(
                watcher.start < compact_revision,
                "compaction: it starts at the mark or behind"
            );
            assert!(
                next < compact_revision || watcher.bookmark < compact_revision,
                "compaction: it has seen what is compacted",
            );
            expect_eq!(response.header.unwrap().revision, 0, "compaction: header");
        }
        assert!(response.cancel_reason.is_empty(), "cancel: an unexpected reason");
        self.counts.canceled += 1;
        self.gone.push((response.watch_id, response));
    }

    fn progress(&mut self, response: &WatchResponse, ledger: &Ledger) {
        self.counts.progress += 1;
        let revision = response.header.unwrap().revision;
        let all = response.watch_id == -1;
        assert!(!all || !self.watchers.is_empty(), "bookmarkable: there is no watcher");
        for (id, watcher) in &mut self.watchers {
            if !all && *id != response.watch_id {
                continue;
            }
            assert!(!watcher.awaits_fragment, "fragment: the rest of a message is missing");
            assert!(watcher.start <= revision + 1, "bookmarkable: before it has begun");
            let due = watcher.expected(ledger).filter(|(_, change)| change.at.main <= revision);
            expect_eq!(watcher.read, due.count(), "bookmarkable: {revision} without its events");
            watcher.bookmark = watcher.bookmark.max(revision);
        }
    }

    fn events(&mut self, response: &WatchResponse, message: &Message, ledger: &Ledger) {
        let watcher = self.watchers.get_mut(&response.watch_id);
        let watcher = watcher.expect("cancel: events of a watcher that is not there");
        let header = response.header.unwrap().revision;
        for event in &response.events {
            watcher.event(event, header, ledger);
        }
        if response.events.len() > 1 {
            self.counts.together += 1;
        }
        self.counts.events += response.events.len();
        self.counts.fragments += usize::from(response.fragment);
        self.counts.previous += response.events.iter().filter(|e| e.prev_kv.is_some()).count();
        watcher.check_boundary(response, message, ledger);
    }

    /// Asserts that every response and event has been delivered.
    pub fn assert_complete(&self, ledger: &Ledger) {
        assert!(self.pending.is_empty(), "created: {} have no answer", self.pending.len());
        for (id, watcher) in &self.watchers {
            let due = watcher.expected(ledger).count();
            expect_eq!(watcher.read, due, "reliable: watch {id} misses events");
            assert!(!watcher.awaits_fragment, "fragment: the rest of a message is missing");
        }
    }
}

impl Watcher {
    /// Returns the events that it must receive, each with its index in its transaction.
    fn expected<'a>(&'a self, ledger: &'a Ledger) -> impl Iterator<Item = (usize, &'a Written)> {
        let WatchCreateRequest { key, range_end, filters, .. } = &self.request;
        let key = if key.is_empty() { &[0] } else { &key[..] };
        let range = KeyRange::new(key, range_end);
        ledger.between(self.start, i64::MAX).filter_map(move |change| {
            let filter = match change.record.kind() {
                Kind::Put => 0,
                Kind::Tombstone => 1,
            };
            let wanted = range.contains(change.record.key()) && !filters.contains(&filter);
            wanted.then_some((change.at.sub as usize, change))
        })
    }

    fn event(&mut self, event: &Event, header: i64, ledger: &Ledger) {
        let kv = event.kv.as_ref().expect("an event has a pair");
        let main = kv.mod_revision;
        assert!(main >= self.start, "filter: {main} is before the start {}", self.start);
        assert!(main > self.bookmark, "bookmarkable: {main} after progress {}", self.bookmark);
        assert!(main <= header, "header: {main} is above {header}");
        let expected = self.expected(ledger).nth(self.read);
        let (sub, change) = expected.expect("unique: more events than there are");
        let position = ledger
            .between(main, main)
            .position(|change| change.record.key() == kv.key)
            .expect("filter: an event that never was");
        assert!(self.read == 0 || (main, position) > self.last, "unique, ordered: {main} again");
        let (due, actual) = ((change.at.main, sub), (main, position));
        assert!(due >= actual, "reliable: {actual:?} comes, {due:?} is missing");
        assert!(due <= actual, "filter: {actual:?} comes, {due:?} was wanted");
        check_kv(event, change);
        self.check_previous(event, ledger);
        self.last = actual;
        self.read += 1;
    }

    fn check_previous(&self, event: &Event, ledger: &Ledger) {
        let kv = event.kv.as_ref().unwrap();
        if !self.request.prev_kv {
            return assert!(event.prev_kv.is_none(), "prev-kv: not wanted");
        }
        let before = ledger.before(&kv.key, kv.mod_revision);
        let compacted = kv.mod_revision - 1 < ledger.mark;
        let absent = event.prev_kv.is_none() && compacted;
        assert!(absent || event.prev_kv == before, "prev-kv: {:?}", event.prev_kv);
    }

    /// Checks that a message ends at a revision boundary, unless it is a fragment.
    fn check_boundary(&mut self, response: &WatchResponse, message: &Message, ledger: &Ledger) {
        let next = self.expected(ledger).nth(self.read).map(|(_, change)| change.at.main);
        if !response.fragment {
            assert!(next != Some(self.last.0), "atomic: revision {} is split", self.last.0);
        }
        assert!(!response.fragment || self.request.fragment, "fragment: not wanted");
        if self.request.fragment && response.events.len() > 1 {
            let len = message.encoded_len();
            assert!(len < SETTINGS.fragment, "fragment: a part of {len} bytes");
        }
        self.awaits_fragment = response.fragment;
    }
}

fn check_kv(event: &Event, change: &Written) {
    let kv = event.kv.as_ref().unwrap();
    match event.r#type() {
        EventType::Put => {
            expect_eq!(*kv, change.record.key_value(), "another pair than was put");
            let creation = kv.create_revision == kv.mod_revision;
            expect_eq!(creation, kv.version == 1, "is-create: version {}", kv.version);
        }
        EventType::Delete => {
            expect_eq!(change.record.kind(), Kind::Tombstone, "a delete that was a put");
            let bare = (kv.create_revision, kv.version, kv.lease, kv.value.len());
            expect_eq!(bare, (0, 0, 0, 0), "a delete has only key and mod_revision");
        }
    }
}

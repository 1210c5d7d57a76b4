//! A model of a member's watch service, which delivers its history at a random pace.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::api::KeyRange;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use quorate_core::api::mvccpb::{Event, KeyValue};
use quorate_core::random::Random;

/// An event history, and the watchers on the proxy's stream.
#[derive(Default)]
pub struct Member {
    /// The events of revision 2 and all later ones.
    pub history: Vec<Vec<Event>>,
    pub compacted: i64,
    /// Whether unsolicited progress notifications are disabled.
    pub is_quiet: bool,
    watchers: BTreeMap<i64, Watcher>,
    owes_progress: bool,
    out: VecDeque<WatchResponse>,
}

struct Watcher {
    create: WatchCreateRequest,
    next: i64,
}

impl Member {
    pub fn revision(&self) -> i64 {
        self.history.len() as i64 + 1
    }

    pub fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader { revision: self.revision(), ..ResponseHeader::default() })
    }

    /// Puts these keys in one transaction.
    pub fn put(&mut self, keys: &[u8]) {
        let mod_revision = self.revision() + 1;
        let event = |key: &u8| {
            let kv = KeyValue { key: vec![*key].into(), mod_revision, ..KeyValue::default() };
            Event { kv: Some(kv), ..Event::default() }
        };
        self.history.push(keys.iter().map(event).collect());
    }

    /// Returns the events in the watch's key range for the revisions `from..=to`.
    pub fn events(&self, create: &WatchCreateRequest, from: i64, to: i64) -> Vec<Event> {
        let range = KeyRange::new(&create.key, &create.range_end);
        let revisions = (from.max(2)..=to).map(|revision| &self.history[revision as usize - 2]);
        let is_in = |event: &&Event| range.contains(&event.kv.as_ref().unwrap().key);
        revisions.flatten().filter(is_in).cloned().collect()
    }

    pub fn handle(&mut self, request: RequestUnion) {
        match request {
            RequestUnion::CreateRequest(create) => self.create(create),
            RequestUnion::CancelRequest(cancel) => {
                if self.watchers.remove(&cancel.watch_id).is_some() {
                    self.send(WatchResponse {
                        watch_id: cancel.watch_id,
                        canceled: true,
                        ..WatchResponse::default()
                    });
                }
            }
            RequestUnion::ProgressRequest(_) => self.owes_progress = true,
        }
    }

    fn create(&mut self, create: WatchCreateRequest) {
        let (watch_id, start) = (create.watch_id, create.start_revision);
        assert!(!self.watchers.contains_key(&watch_id), "the proxy reused a watch ID");
        self.send(WatchResponse { watch_id, created: true, ..WatchResponse::default() });
        if start != 0 && start < self.compacted {
            return self.end_compacted(watch_id);
        }
        let next = if start == 0 { self.revision() + 1 } else { start };
        self.watchers.insert(watch_id, Watcher { create, next });
    }

    fn end_compacted(&mut self, watch_id: i64) {
        let compact_revision = self.compacted;
        self.send(WatchResponse {
            watch_id,
            canceled: true,
            compact_revision,
            ..Default::default()
        });
    }

    fn send(&mut self, response: WatchResponse) {
        self.out.push_back(WatchResponse { header: self.header(), ..response });
    }

    /// Sends events or a progress notification to one random watcher.
    pub fn work(&mut self, random: &mut Random) {
        let all: Vec<i64> = self.watchers.keys().copied().collect();
        if !all.is_empty() {
            self.serve(all[random.below(all.len() as u64) as usize], random);
        }
        let revision = self.revision();
        let is_synced = |it: &Watcher| it.next > revision && it.create.start_revision <= revision;
        if self.owes_progress && self.watchers.values().all(is_synced) {
            self.owes_progress = false;
            self.send(WatchResponse { watch_id: -1, ..WatchResponse::default() });
        }
    }

    fn serve(&mut self, id: i64, random: &mut Random) {
        let (revision, watcher) = (self.revision(), &self.watchers[&id]);
        let next = watcher.next;
        if next < self.compacted {
            self.watchers.remove(&id);
            return self.end_compacted(id);
        }
        if next > revision {
            if !self.is_quiet && random.below(8) == 0 && next == revision + 1 {
                self.send(WatchResponse { watch_id: id, ..WatchResponse::default() });
            }
            return;
        }
        let to = next + random.below((revision - next + 1) as u64) as i64;
        let events = self.events(&watcher.create, next, to);
        self.watchers.get_mut(&id).unwrap().next = to + 1;
        if !events.is_empty() {
            self.send(WatchResponse { watch_id: id, events, ..WatchResponse::default() });
        }
    }

    /// Returns whether all events have been delivered.
    pub fn is_idle(&self) -> bool {
        self.out.is_empty() && self.watchers.values().all(|it| it.next > self.revision())
    }

    pub fn next_response(&mut self) -> Option<WatchResponse> {
        self.out.pop_front()
    }

    /// Drops the stream, with its watchers and undelivered responses.
    pub fn lose_stream(&mut self) {
        self.watchers.clear();
        self.out.clear();
        self.owes_progress = false;
    }

    pub fn watchers(&self) -> usize {
        self.watchers.len()
    }
}

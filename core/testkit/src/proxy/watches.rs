//! Checks that watches through the proxy receive the same events as direct watches.

use std::collections::{BTreeMap, VecDeque};

use prost::Message;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchResponse,
};
use quorate_core::api::mvccpb::Event;
use quorate_core::proxy::{WatchInput, WatchLimits, WatchOutput, Watches};
use quorate_core::random::Random;
use quorate_core::watch::StreamId;

use crate::footprint::assert_no_leaks;
use crate::narration::brief;
use crate::proxy::member::Member;

/// A client that records the events it receives.
#[derive(Default)]
pub struct Client {
    /// The create requests awaiting a response, in order.
    pub asked: VecDeque<WatchCreateRequest>,
    /// Its active watches, by ID.
    pub watches: BTreeMap<i64, Watch>,
    unread: VecDeque<WatchResponse>,
    pub wants_progress: bool,
    /// Whether it has requested a start revision after the next one. If so, it may get no progress
    /// response.
    was_ahead: bool,
}

pub struct Watch {
    create: WatchCreateRequest,
    /// The first revision that it needs.
    from: i64,
    pub heard: Vec<Event>,
}

/// Clients, the proxy, and a member.
pub struct World {
    pub random: Random,
    pub member: Member,
    proxy: Watches,
    is_connected: bool,
    /// Requests in flight to the member.
    pub asking: VecDeque<RequestUnion>,
    pub clients: BTreeMap<StreamId, Client>,
    opened: u64,
    /// The number of watches canceled by compaction.
    pub compacted: usize,
    pub finished: usize,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let limits = WatchLimits { queue: 60, fragment: 30, ..WatchLimits::default() };
        Self {
            random: Random::new(seed),
            member: Member::default(),
            proxy: Watches::new(limits),
            is_connected: false,
            asking: VecDeque::new(),
            clients: BTreeMap::new(),
            opened: 0,
            compacted: 0,
            finished: 0,
        }
    }

    pub fn step(&mut self, input: WatchInput) {
        let mut out = Vec::new();
        narrate!("proxy: {}", brief(&input));
        self.proxy.step(input, &mut out);
        for output in out {
            narrate!("  -> {}", brief(&output));
            match output {
                WatchOutput::Ask(request) => {
                    expect_eq!(self.is_connected, true, "the proxy uses its stream");
                    self.asking.push_back(request.request_union.unwrap());
                }
                WatchOutput::Tell(client, response) => {
                    self.clients.get_mut(&client).unwrap().unread.push_back(response);
                }
                WatchOutput::End(client, reason) => panic!("{client} ended: {reason:?}"),
            }
        }
    }

    fn act(&mut self) {
        match self.random.below(24) {
            0..4 => self.put(),
            4 if self.member.revision() > 4 => {
                let newest = self.member.revision() as u64;
                let revision = newest - self.random.below(newest.min(12));
                self.member.compacted = self.member.compacted.max(revision as i64);
                narrate!("the member compacts at revision {}", self.member.compacted);
            }
            5 => self.open(),
            6 => self.close(),
            7..10 => self.create(),
            10 => self.cancel(),
            11 => self.request_progress(),
            12 if self.random.below(6) == 0 => self.change_connection(),
            _ => self.work(),
        }
    }

    pub fn put(&mut self) {
        let first = b'a' + self.random.below(6) as u8;
        let keys = [first, first + 1];
        self.member.put(&keys[..1 + self.random.below(2) as usize]);
        narrate!(
            "the member writes revision {}, starting at key {}",
            self.member.revision(),
            char::from(first)
        );
    }

    pub fn work(&mut self) {
        if let Some(request) = self.asking.pop_front() {
            self.member.handle(request);
        }
        self.member.work(&mut self.random);
        if let Some(response) = self.member.next_response() {
            self.step(WatchInput::Told(response));
        }
        if let Some(client) = self.any_client() {
            self.read(client);
        }
    }

    fn any_client(&mut self) -> Option<StreamId> {
        let all: Vec<StreamId> = self.clients.keys().copied().collect();
        (!all.is_empty()).then(|| all[self.random.below(all.len() as u64) as usize])
    }

    pub fn open(&mut self) {
        self.opened += 1;
        self.clients.insert(StreamId(self.opened), Client::default());
        self.step(WatchInput::Open(StreamId(self.opened)));
    }

    fn close(&mut self) {
        if let Some(client) = self.any_client().filter(|_| self.clients.len() > 4) {
            self.clients.remove(&client);
            self.step(WatchInput::Close(client));
        }
    }

    fn create(&mut self) {
        let Some(id) = self.any_client() else { return };
        let newest = self.member.revision();
        let start_revision = match self.random.below(3) {
            0 => newest + 3 - self.random.below(newest as u64 + 2) as i64,
            _ => 0,
        };
        let create = WatchCreateRequest {
            key: vec![b'a' + self.random.below(2) as u8].into(),
            range_end: if self.random.below(2) == 0 { "".into() } else { "e".into() },
            start_revision,
            progress_notify: self.random.below(2) == 0,
            fragment: self.random.below(2) == 0,
            ..WatchCreateRequest::default()
        };
        let client = self.clients.get_mut(&id).unwrap();
        client.asked.push_back(create.clone());
        client.was_ahead |= start_revision > newest + 1;
        self.step(WatchInput::Request(id, RequestUnion::CreateRequest(create)));
    }

    fn cancel(&mut self) {
        let Some(id) = self.any_client() else { return };
        let Some(watch_id) = self.clients[&id].watches.keys().next().copied() else { return };
        let cancel = WatchCancelRequest { watch_id };
        self.step(WatchInput::Request(id, RequestUnion::CancelRequest(cancel)));
    }

    pub fn request_progress(&mut self) {
        let Some(id) = self.any_client() else { return };
        self.clients.get_mut(&id).unwrap().wants_progress = true;
        let request = RequestUnion::ProgressRequest(WatchProgressRequest {});
        self.step(WatchInput::Request(id, request));
    }

    pub fn change_connection(&mut self) {
        self.member.lose_stream();
        self.asking.clear();
        self.is_connected = !self.is_connected;
        self.step(if self.is_connected { WatchInput::Connected } else { WatchInput::Lost });
    }

    /// Lets a client read one response, and checks it against the member's history.
    pub fn read(&mut self, id: StreamId) {
        let client = self.clients.get_mut(&id).unwrap();
        let Some(response) = client.unread.pop_front() else { return };
        narrate!("{id} reads {}", brief(&response));
        let bytes = response.encoded_len();
        let revision = response.header.unwrap().revision;
        if response.created {
            let create = client.asked.pop_front().unwrap();
            let from = Some(create.start_revision).filter(|start| *start != 0);
            let from = from.unwrap_or(revision + 1);
            let watch = Watch { create, from, heard: Vec::new() };
            assert!(
                client.watches.insert(response.watch_id, watch).is_none(),
                "watch ID {} is in use; expected a new one",
                response.watch_id
            );
        } else if response.canceled {
            let watch = client.watches.remove(&response.watch_id).unwrap();
            if response.compact_revision > 0 {
                self.compacted += 1;
            }
            // The received events must be a prefix of the history.
            let all = self.member.events(&watch.create, watch.from, self.member.revision());
            let due = &all[..all.len().min(watch.heard.len())];
            expect_eq!(watch.heard, due, "the events that a watcher received");
        } else if response.events.is_empty() {
            // A progress notification must follow all events up to its revision.
            let watch_ids: Vec<i64> = match response.watch_id {
                -1 => client.watches.keys().copied().collect(),
                one => vec![one],
            };
            client.wants_progress &= response.watch_id != -1;
            for watch in watch_ids.iter().map(|one| &client.watches[one]) {
                let all = self.member.events(&watch.create, watch.from, revision);
                assert!(watch.heard.len() >= all.len(), "progress came too early");
                assert!(watch.from <= revision + 1, "progress to before the start");
            }
        } else {
            client.watches.get_mut(&response.watch_id).unwrap().heard.extend(response.events);
        }
        self.step(WatchInput::Read(id, bytes));
    }

    /// Closes all clients, and checks that the proxy leaks no state.
    fn leave(&mut self, new: &Self) {
        for client in std::mem::take(&mut self.clients).into_keys() {
            self.step(WatchInput::Close(client));
        }
        (0..200).for_each(|_| self.work());
        assert_no_leaks(&self.proxy, &new.proxy);
    }

    fn settle(&mut self) {
        for _ in 0..20_000 {
            self.work();
            let have_read = || self.clients.values().all(|client| client.unread.is_empty());
            if self.asking.is_empty() && self.member.is_idle() && have_read() {
                return;
            }
        }
        panic!("proxy and member do not become idle");
    }

    /// Drains all streams. Checks that every watch received all its events, and that watches on the
    /// same range share one watcher at the member.
    pub fn finish(&mut self) {
        narrate!("writes stop, and all clients read their remaining responses");
        if !self.is_connected {
            self.change_connection();
        }
        self.member.is_quiet = true;
        self.settle();
        let ranges = self.clients.values().flat_map(|client| client.watches.values());
        let mut ranges: Vec<_> =
            ranges.map(|watch| (&watch.create.key, &watch.create.range_end)).collect();
        ranges.sort();
        ranges.dedup();
        expect_eq!(self.member.watchers(), ranges.len(), "watches on one range are coalesced");
        expect_eq!(
            self.proxy.counts().watchers,
            ranges.len(),
            "the proxy's watchers on the member"
        );
        let watches: usize = self.clients.values().map(|client| client.watches.len()).sum();
        expect_eq!(self.proxy.counts().watches, watches, "the watches of the proxy's clients");
        for client in self.clients.values() {
            assert!(client.asked.is_empty(), "no answer to {:?}", client.asked);
            expect_eq!(client.unread.len(), 0, "a client's unread responses");
            assert!(client.was_ahead || !client.wants_progress, "no progress message");
            for watch in client.watches.values() {
                let all = self.member.events(&watch.create, watch.from, self.member.revision());
                expect_eq!(
                    watch.heard,
                    all,
                    "the events of {:?} from revision {}",
                    watch.create,
                    watch.from
                );
                self.finished += 1;
            }
        }
    }
}

/// Runs one seed. Returns how many watches were compacted, and how many received all events.
pub fn world(seed: u64, steps: usize) -> (usize, usize) {
    let mut world = World::new(seed);
    (0..steps).for_each(|_| world.act());
    world.finish();
    world.leave(&World::new(seed));
    (world.compacted, world.finished)
}

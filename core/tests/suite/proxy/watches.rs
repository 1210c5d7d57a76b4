//! Watches through the proxy are told what a member would have told them.

use std::collections::{BTreeMap, VecDeque};

use prost::Message;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{
    ResponseHeader, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchResponse,
};
use quorate_core::api::mvccpb::Event;
use quorate_core::proxy::{WatchInput, WatchLimits, WatchOutput, Watches};
use quorate_core::random::Random;
use quorate_core::watch::{Ending, StreamId};

use super::member::Member;
use crate::footprint::assert_holds_no_more;

/// A client that notes what it hears.
#[derive(Default)]
struct Client {
    /// What it asked for, in order, and not yet an answer.
    asked: VecDeque<WatchCreateRequest>,
    /// Its watches, as it knows them.
    watches: BTreeMap<i64, Watch>,
    unread: VecDeque<WatchResponse>,
    wants_progress: bool,
    /// Whether it has asked for a watch from a revision behind the next one. Then it need not hear of progress.
    was_ahead: bool,
}

struct Watch {
    create: WatchCreateRequest,
    /// The first revision that it needs.
    from: i64,
    heard: Vec<Event>,
}

/// Clients, the proxy, and a member.
struct World {
    random: Random,
    member: Member,
    proxy: Watches,
    is_connected: bool,
    /// Requests on the way to the member.
    asking: VecDeque<RequestUnion>,
    clients: BTreeMap<StreamId, Client>,
    opened: u64,
    /// How many watches ended because of a compaction.
    compacted: usize,
    finished: usize,
}

impl World {
    fn new(seed: u64) -> Self {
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

    fn step(&mut self, input: WatchInput) {
        let mut out = Vec::new();
        self.proxy.step(input, &mut out);
        for output in out {
            match output {
                WatchOutput::Ask(request) => {
                    assert!(self.is_connected);
                    self.asking.push_back(request.request_union.unwrap());
                }
                WatchOutput::Tell(client, response) => {
                    self.clients.get_mut(&client).unwrap().unread.push_back(response);
                }
                WatchOutput::End(client, why) => panic!("{client} ended: {why:?}"),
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
            }
            5 => self.open(),
            6 => self.close(),
            7..10 => self.create(),
            10 => self.cancel(),
            11 => self.ask_progress(),
            12 if self.random.below(6) == 0 => self.change_connection(),
            _ => self.work(),
        }
    }

    fn put(&mut self) {
        let first = b'a' + self.random.below(6) as u8;
        let keys = [first, first + 1];
        self.member.put(&keys[..1 + self.random.below(2) as usize]);
    }

    fn work(&mut self) {
        if let Some(request) = self.asking.pop_front() {
            self.member.ask(request);
        }
        self.member.work(&mut self.random);
        if let Some(response) = self.member.say() {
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

    fn open(&mut self) {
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

    fn ask_progress(&mut self) {
        let Some(id) = self.any_client() else { return };
        self.clients.get_mut(&id).unwrap().wants_progress = true;
        let ask = RequestUnion::ProgressRequest(WatchProgressRequest {});
        self.step(WatchInput::Request(id, ask));
    }

    fn change_connection(&mut self) {
        self.member.lose_stream();
        self.asking.clear();
        self.is_connected = !self.is_connected;
        self.step(if self.is_connected { WatchInput::Connected } else { WatchInput::Lost });
    }

    /// A client reads one message, and holds it against what a member may say.
    fn read(&mut self, id: StreamId) {
        let client = self.clients.get_mut(&id).unwrap();
        let Some(response) = client.unread.pop_front() else { return };
        let bytes = response.encoded_len();
        let revision = response.header.unwrap().revision;
        if response.created {
            let create = client.asked.pop_front().unwrap();
            let from = Some(create.start_revision).filter(|start| *start != 0);
            let from = from.unwrap_or(revision + 1);
            let watch = Watch { create, from, heard: Vec::new() };
            assert!(client.watches.insert(response.watch_id, watch).is_none());
        } else if response.canceled {
            let watch = client.watches.remove(&response.watch_id).unwrap();
            if response.compact_revision > 0 {
                self.compacted += 1;
            }
            // What it has heard is the beginning of what there was.
            let all = self.member.events(&watch.create, watch.from, self.member.revision());
            assert!(all.starts_with(&watch.heard));
        } else if response.events.is_empty() {
            // T3: all that happened up to there was told.
            let about: Vec<i64> = match response.watch_id {
                -1 => client.watches.keys().copied().collect(),
                one => vec![one],
            };
            client.wants_progress &= response.watch_id != -1;
            for watch in about.iter().map(|one| &client.watches[one]) {
                let all = self.member.events(&watch.create, watch.from, revision);
                assert!(watch.heard.len() >= all.len(), "progress came too early");
                assert!(watch.from <= revision + 1, "progress to before the start");
            }
        } else {
            client.watches.get_mut(&response.watch_id).unwrap().heard.extend(response.events);
        }
        self.step(WatchInput::Read(id, bytes));
    }

    /// All clients leave.
    fn leave(&mut self, new: &Self) {
        for client in std::mem::take(&mut self.clients).into_keys() {
            self.step(WatchInput::Close(client));
        }
        (0..200).for_each(|_| self.work());
        assert_holds_no_more(&self.proxy, &new.proxy);
    }

    fn come_to_rest(&mut self) {
        for _ in 0..20_000 {
            self.work();
            let have_read = || self.clients.values().all(|client| client.unread.is_empty());
            if self.asking.is_empty() && self.member.is_at_rest() && have_read() {
                return;
            }
        }
        panic!("proxy and member do not come to rest");
    }

    /// Everybody hears everything. Then few watchers are left at the member.
    fn finish(&mut self) {
        if !self.is_connected {
            self.change_connection();
        }
        self.member.is_quiet = true;
        self.come_to_rest();
        let wishes = self.clients.values().flat_map(|client| client.watches.values());
        let mut wishes: Vec<_> =
            wishes.map(|watch| (&watch.create.key, &watch.create.range_end)).collect();
        wishes.sort();
        wishes.dedup();
        assert_eq!(self.member.watchers(), wishes.len(), "watches with the same wish are joined");
        assert_eq!(self.proxy.counts().watchers, wishes.len());
        let watches: usize = self.clients.values().map(|client| client.watches.len()).sum();
        assert_eq!(self.proxy.counts().watches, watches);
        for client in self.clients.values() {
            assert!(client.asked.is_empty(), "no answer to {:?}", client.asked);
            assert!(client.unread.is_empty());
            assert!(client.was_ahead || !client.wants_progress, "no progress message");
            for watch in client.watches.values() {
                let all = self.member.events(&watch.create, watch.from, self.member.revision());
                assert_eq!(watch.heard, all, "{:?} from {}", watch.create, watch.from);
                self.finished += 1;
            }
        }
    }
}

/// Clients watch through the proxy. Returns how many watches were compacted, and how many heard everything.
pub fn world(seed: u64, steps: usize) -> (usize, usize) {
    let mut world = World::new(seed);
    (0..steps).for_each(|_| world.act());
    world.finish();
    world.leave(&World::new(seed));
    (world.compacted, world.finished)
}

#[test]
fn every_watch_hears_what_a_member_would_tell_it() {
    let worlds = (0..150).map(|seed| world(seed, 600));
    let (compacted, finished) = worlds.fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
    assert!(compacted > 20 && finished > 500, "{compacted} compacted, {finished} to the end");
}

#[test]
fn a_thousand_new_watches_become_one_watcher() {
    let mut world = World::new(1);
    world.change_connection();
    for id in 1..=1000 {
        world.open();
        let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
        world.clients.get_mut(&StreamId(id)).unwrap().asked.push_back(create.clone());
        world.step(WatchInput::Request(StreamId(id), RequestUnion::CreateRequest(create)));
        // Others write meanwhile, so that each watch begins at another revision.
        world.member.put(b"z");
        if id % 50 == 0 {
            // The connection is lost with whatever is under way.
            (0..id / 50 % 7).for_each(|_| world.work());
            (0..2).for_each(|_| world.change_connection());
        }
        while !world.asking.is_empty() {
            world.work();
        }
    }
    world.finish();
    assert_eq!((world.member.watchers(), world.finished), (1, 1000));
}

#[test]
fn the_member_does_not_send_all_events_again_whenever_a_slow_client_has_read() {
    let (mut world, stream, keys) = (World::new(1), StreamId(1), Vec::from_iter(1..=200));
    world.change_connection();
    world.member.is_quiet = true;
    world.open();
    for key in &keys {
        let create = WatchCreateRequest { key: vec![*key].into(), ..Default::default() };
        world.clients.get_mut(&stream).unwrap().asked.push_back(create.clone());
        world.step(WatchInput::Request(stream, RequestUnion::CreateRequest(create)));
        world.work();
    }
    world.member.put(&keys);
    let mut sent = 0;
    for _ in &keys {
        world.asking.drain(..).for_each(|request| world.member.ask(request));
        (0..1000).for_each(|_| world.member.work(&mut world.random));
        while let Some(response) = world.member.say() {
            sent += response.events.len();
            world.step(WatchInput::Told(response));
        }
        world.read(stream);
    }
    world.finish();
    assert!((keys.len()..=3 * keys.len()).contains(&sent), "{sent} events");
}

#[test]
fn a_watch_in_the_future_keeps_progress_from_its_own_client_alone() {
    let mut world = World::new(1);
    world.change_connection();
    for (id, key, start_revision) in [(1, "a", i64::MAX), (2, "b", 2), (3, "c", 0)] {
        world.open();
        let create = WatchCreateRequest { key: key.into(), start_revision, ..Default::default() };
        world.clients.get_mut(&StreamId(id)).unwrap().asked.push_back(create.clone());
        world.step(WatchInput::Request(StreamId(id), RequestUnion::CreateRequest(create)));
    }
    (0..100).for_each(|_| world.work());
    (0..100).for_each(|_| world.ask_progress());
    (0..1000).for_each(|_| world.work());
    let waiting: Vec<bool> = world.clients.values().map(|client| client.wants_progress).collect();
    assert_eq!(waiting, [true, false, false]);
}

/// As clients do that have listed the keys.
#[test]
fn watches_from_the_next_revision_join_the_watcher_of_the_first() {
    let mut world = World::new(1);
    world.change_connection();
    world.member.is_quiet = true;
    let mut created = 0;
    for id in 1..=20 {
        world.open();
        let create =
            WatchCreateRequest { key: "a".into(), start_revision: 2, ..Default::default() };
        world.clients.get_mut(&StreamId(id)).unwrap().asked.push_back(create.clone());
        world.step(WatchInput::Request(StreamId(id), RequestUnion::CreateRequest(create)));
        for _ in 0..10 {
            created +=
                usize::from(matches!(world.asking.front(), Some(RequestUnion::CreateRequest(_))));
            world.work();
        }
    }
    assert_eq!((created, world.member.watchers()), (21, 1));
}

/// WA-3: its client may be canceling it.
#[test]
fn the_id_of_a_compacted_watch_is_not_chosen_for_another() {
    let mut world = World::new(1);
    world.change_connection();
    world.open();
    (0..5).for_each(|_| world.member.put(b"a"));
    world.member.compacted = 4;
    let stream = StreamId(1);
    for (watch_id, start_revision) in [(1, 2), (0, 0), (0, 0)] {
        let create =
            WatchCreateRequest { key: "a".into(), watch_id, start_revision, ..Default::default() };
        world.clients.get_mut(&stream).unwrap().asked.push_back(create.clone());
        world.step(WatchInput::Request(stream, RequestUnion::CreateRequest(create)));
        (0..100).for_each(|_| world.work());
    }
    assert_eq!(world.compacted, 1);
    assert_eq!(world.clients[&stream].watches.keys().collect::<Vec<_>>(), [&0, &2]);
}

/// A watch from revision 2 that was told of progress up to 21; then the member is lost, and another one says this.
fn after_a_restart(said: &[WatchResponse]) -> Vec<WatchOutput> {
    let (mut proxy, stream, mut out) = (Watches::default(), StreamId(1), Vec::new());
    let at = |revision| Some(ResponseHeader { revision, ..Default::default() });
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    for input in [
        WatchInput::Open(stream),
        WatchInput::Connected,
        WatchInput::Request(stream, RequestUnion::CreateRequest(create)),
        WatchInput::Told(WatchResponse {
            header: at(1),
            watch_id: 1,
            created: true,
            ..Default::default()
        }),
        WatchInput::Request(stream, RequestUnion::ProgressRequest(Default::default())),
        WatchInput::Told(WatchResponse { header: at(21), watch_id: -1, ..Default::default() }),
        WatchInput::Lost,
        WatchInput::Connected,
    ] {
        proxy.step(input, &mut out);
    }
    out.clear();
    for response in said {
        proxy
            .step(WatchInput::Told(WatchResponse { header: at(30), ..response.clone() }), &mut out);
    }
    out
}

#[test]
fn a_watch_outlives_a_compaction_of_what_its_client_was_told_to_have() {
    let compacted = |compact_revision| {
        let about = WatchResponse { watch_id: 1, ..Default::default() };
        let created = WatchResponse { created: true, ..about.clone() };
        after_a_restart(&[created, WatchResponse { canceled: true, compact_revision, ..about }])
    };
    let [WatchOutput::Ask(ask)] = &compacted(22)[..] else { panic!("it does not go on") };
    assert!(
        matches!(&ask.request_union, Some(RequestUnion::CreateRequest(it)) if it.start_revision == 22)
    );
    assert!(matches!(&compacted(23)[..], [WatchOutput::Tell(_, told)] if told.canceled));
}

#[test]
fn a_stream_ends_when_the_next_member_does_not_know_its_token() {
    let cancel_reason =
        "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token".into();
    let refused =
        WatchResponse { created: true, canceled: true, cancel_reason, ..Default::default() };
    let out = after_a_restart(&[refused]);
    assert_eq!(out.last(), Some(&WatchOutput::End(StreamId(1), Ending::Stopped)));
}

//! The backlog between a busy store and a watch dispatcher (`Hub`) that runs only occasionally.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;
use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::PutRequest;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::raft::Entry;
use quorate_core::store::Store;
use quorate_core::types::{Index, Term};
use quorate_core::watch::{Backlog, Hub, Settings, StreamId, WatchActor, WatchInput};
use quorate_testkit::watch::harness::{SETTINGS, watch};

const LIMIT: usize = 5000;
const VALUE: usize = 100;

/// A minimal version of the server's and the simulator's drivers.
struct Driver {
    store: Store,
    backlog: Backlog,
    watching: WatchActor,
    inputs: VecDeque<WatchInput>,
    /// The revisions that the client has received, in order.
    received: Vec<i64>,
}

impl Driver {
    fn new() -> Self {
        let store = Store::new();
        let settings = Settings { queue: usize::MAX, ..SETTINGS };
        let watching = WatchActor::new(Hub::new(settings, store.revision(), 0));
        let (inputs, received) = (VecDeque::new(), Vec::new());
        Self { store, backlog: Backlog::new(LIMIT), watching, inputs, received }
    }

    fn put(&mut self, n: u64) {
        let value = vec![b'v'; VALUE].into();
        let put = PutRequest { key: "key".into(), value, ..Default::default() };
        let command =
            Command { member: 7, boot: 9, n, caller: None, action: Some(Action::Put(put)) };
        let command = Bytes::from(command.encode_to_vec());
        let effects = self.store.apply(&[Entry { index: Index(n), term: Term(1), command }]);
        self.inputs.extend(self.backlog.forward(effects.events, &self.store));
    }

    /// Runs the hub once, and returns whether work remains.
    fn run_hub(&mut self) -> bool {
        let dispatch = self.watching.drain(&mut self.inputs, &self.store);
        for (_, message) in dispatch.messages {
            let events = message.response().events.into_iter();
            self.received.extend(events.map(|event| event.kv.unwrap().mod_revision));
        }
        self.backlog.taken(dispatch.taken);
        if self.backlog.wants_to_open(self.watching.hub().counts().streams > 0) {
            self.inputs.extend(self.backlog.open(&self.store));
        }
        dispatch.more || !self.inputs.is_empty()
    }
}

#[test]
fn a_slow_hub_has_a_bounded_backlog_and_its_watchers_miss_nothing() {
    let mut driver = Driver::new();
    driver.put(1);
    assert!(!driver.run_hub() && driver.inputs.is_empty(), "nothing is forwarded without watchers");
    let stream = StreamId(1);
    driver.inputs.push_back(WatchInput::Open {
        stream,
        needs_leader: false,
        subject: Subject::Anonymous,
    });
    driver.inputs.push_back(WatchInput::Create(stream, watch("key", "")));
    while driver.run_hub() {}
    let (mut max_queued, mut closed) = (0, 0);
    for n in 2..=2000 {
        let was_open = driver.backlog.is_open();
        driver.put(n);
        closed += usize::from(was_open && !driver.backlog.is_open());
        max_queued = max_queued.max(driver.inputs.len());
        if n % 90 == 0 {
            driver.run_hub();
        }
    }
    while driver.run_hub() {}
    assert!(max_queued * VALUE < LIMIT, "{max_queued} values of {VALUE} bytes waited");
    assert!(closed > 5, "it was full {closed} times only");
    assert_eq!(driver.received, (3..=2001).collect::<Vec<i64>>());
}

#[test]
fn the_last_watcher_closes_the_backlog() {
    let mut driver = Driver::new();
    let stream = StreamId(1);
    driver.inputs.push_back(WatchInput::Open {
        stream,
        needs_leader: false,
        subject: Subject::Anonymous,
    });
    while driver.run_hub() {}
    assert!(driver.backlog.is_open());
    driver.put(1);
    driver.inputs.push_back(WatchInput::Close(stream));
    while driver.run_hub() {}
    assert!(!driver.backlog.is_open());
    driver.put(2);
    assert!(driver.inputs.is_empty());
}

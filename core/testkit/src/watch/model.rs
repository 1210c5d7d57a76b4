//! Random transactions, compactions, snapshots and watchers, with clients that read slowly or not
//! at all. Every message is checked, and no event may be missing at the end.

use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::random::Random;
use quorate_core::types::Ticks;
use quorate_core::watch::{Settings, StreamId, WatchInput};

use crate::watch::checker::Counts;
use crate::watch::harness::{Rig, SETTINGS};
use crate::watch::ledger::Op;

const KEYS: [&str; 8] = ["a", "b", "ba", "bb", "c", "d", "da", "z"];
const ENDS: [&str; 6] = ["", "\0", "b", "c", "e", "a"];
const STREAMS: u64 = 3;

struct World {
    rig: Rig,
    random: Random,
    created: u64,
}

/// Runs one seed, and returns its coverage counters.
pub fn play(seed: u64) -> Counts {
    let mut random = Random::new(seed);
    let (all_queues, least_queue) = ([usize::MAX, 1500][random.below(2) as usize], 100);
    let settings = Settings {
        watchers_per_step: 1 + random.below(3) as usize,
        all_queues,
        least_queue,
        ..SETTINGS
    };
    let mut world = World { rig: Rig::new(settings), random, created: 0 };
    world.rig.ledger.has_short_pieces = world.random.below(2) == 0;
    (0..STREAMS).for_each(|stream| world.rig.open(stream));
    for _ in 0..300 {
        world.act();
        let fullest = world.rig.fullest;
        assert!(fullest < SETTINGS.queue + 2000, "memory: {fullest} bytes wait in a stream");
    }
    world.rig.settle();
    let mut counts = Counts::default();
    for stream in world.rig.streams.values() {
        let more = stream.checker.counts;
        counts.events += more.events;
        counts.progress += more.progress;
        counts.fragments += more.fragments;
        counts.compacted += more.compacted;
        counts.canceled += more.canceled;
        counts.previous += more.previous;
        counts.together += more.together;
    }
    counts
}

impl World {
    fn act(&mut self) {
        let stream = self.random.below(STREAMS);
        match self.random.below(40) {
            0..12 => self.transact(),
            12..18 => {
                let ahead = i64::try_from(self.random.below(4)).unwrap();
                let to = self.rig.watching.hub().published() + ahead;
                self.rig.publish_to(to);
            }
            18..20 => self.rig.publish(),
            20..24 => self.create(stream),
            // Stream 0 is nearly never read.
            24..32 if stream > 0 || self.random.below(10) == 0 => {
                (0..self.random.below(4)).for_each(|_| drop(self.rig.read(stream)));
            }
            24..34 => self.rig.catch_up(),
            34 => self.rig.input(WatchInput::Progress(StreamId(stream))),
            35 => self.rig.input(WatchInput::Tick(Ticks(self.random.below(60)))),
            36 => self.compact(),
            37 => {
                let id = i64::try_from(self.random.below(9)).unwrap();
                self.rig.cancel(stream, id);
            }
            38 if self.random.below(3) == 0 => self.rig.install(),
            38 => self.toggle_idle_streams(),
            _ => self.reopen(stream),
        }
    }

    fn transact(&mut self) {
        let count = [1, 1, 1, 3, 12][usize::try_from(self.random.below(5)).unwrap()];
        let ops: Vec<Op> = (0..count).map(|_| self.op()).collect();
        self.rig.transact(&ops);
    }

    fn op(&mut self) -> Op {
        let key = self.pick(&KEYS);
        let long = if self.random.below(8) == 0 { 120 } else { 6 };
        match self.random.below(3) {
            0 => Op::Delete(key),
            _ => Op::Put(key, "v".repeat(usize::try_from(self.random.below(long)).unwrap())),
        }
    }

    fn create(&mut self, stream: u64) {
        self.created += 1;
        let now = self.rig.ledger.current();
        let near_now =
            |random: &mut Random| (now - 20 + i64::try_from(random.below(28)).unwrap()).max(0);
        let start_revision = match self.random.below(6) {
            0 | 1 => 0,
            2..5 => near_now(&mut self.random),
            _ if self.random.below(9) == 0 => -1,
            _ => 1,
        };
        let filters = [vec![], vec![], vec![0], vec![1], vec![0, 1]];
        let request = WatchCreateRequest {
            key: self.pick(&["", "a", "b", "ba", "c", "d"]).as_bytes().to_vec().into(),
            range_end: self.pick(&ENDS).as_bytes().to_vec().into(),
            start_revision,
            progress_notify: self.random.below(2) == 0,
            filters: filters[usize::try_from(self.random.below(5)).unwrap()].clone(),
            prev_kv: self.random.below(2) == 0,
            watch_id: i64::try_from(self.random.below(30).saturating_sub(22)).unwrap(),
            fragment: self.random.below(2) == 0,
        };
        self.rig.create(stream, request);
    }

    fn compact(&mut self) {
        let (compacted, current) = (self.rig.ledger.mark, self.rig.ledger.current());
        let back = i64::try_from(self.random.below(10)).unwrap();
        self.rig.ledger.mark = compacted.max(current - back);
        narrate!("compact at revision {}", self.rig.ledger.mark);
    }

    /// Opens or closes idle streams, which changes the queue capacity left for the others.
    fn toggle_idle_streams(&mut self) {
        for stream in STREAMS..STREAMS + 8 {
            match self.rig.streams.remove(&StreamId(stream)) {
                Some(_) => self.rig.input(WatchInput::Close(StreamId(stream))),
                None => self.rig.open(stream),
            }
        }
    }

    /// Occasionally closes and reopens a stream.
    fn reopen(&mut self, stream: u64) {
        if self.random.below(20) == 0 {
            self.rig.input(WatchInput::Close(StreamId(stream)));
            self.rig.open(stream);
        }
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[usize::try_from(self.random.below(from.len() as u64)).unwrap()]
    }
}

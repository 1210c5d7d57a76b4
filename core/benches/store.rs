//! Benchmarks store operations with a million keys.
//!
//! It reports quantiles of single calls, because other load on the machine can only slow a call
//! down.

#![allow(clippy::unwrap_used, reason = "a measurement may panic as a test may")]
#![expect(clippy::disallowed_types, reason = "a measurement needs a clock")]

use std::hint::black_box;
use std::slice::from_ref;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, PutRequest, RangeRequest, ResponseHeader,
};
use quorate_core::api::wire::command::Action;
use quorate_core::raft::Entry;
use quorate_core::store::{FULL_BATCH_BYTES, Image, Loader, RecordResponse, Step, Store};
use quorate_testkit::store::harness::{all, delete, entry, one, read, read_in_steps};

const KEYS: u64 = 1_000_000;
const SAMPLE: u64 = 200_000;

fn key(n: u64) -> String {
    format!("/registry/{:010}", n % KEYS * 7_368_787 % 4_294_967_291)
}

fn put(n: u64) -> Entry {
    let (key, value) = (key(n * 7919).into(), Bytes::from(vec![n as u8; 256]));
    entry(n, Some(Action::Put(PutRequest { key, value, ..Default::default() })))
}

fn report(label: &str, mut times: Vec<Duration>, items: u64) {
    times.sort();
    let nanos = |index: usize| times[index].as_nanos() as u64 / items;
    let (tenth, median) = (nanos(times.len() / 10), nanos(times.len() / 2));
    println!("{label:.<56} a tenth within {tenth:>7} ns, half {median:>7} ns");
}

/// Times each call separately, excluding its preparation.
fn time_calls<T, R>(
    label: &str,
    calls: u64,
    prepare: impl Fn(u64) -> T,
    mut work: impl FnMut(T) -> R,
) {
    let one_call = |n: u64| {
        let input = prepare(n);
        let start = Instant::now();
        let output = black_box(work(input));
        let time = start.elapsed();
        drop(output);
        time
    };
    report(label, (1..=calls).map(one_call).collect(), 1);
}

fn time_rounds(label: &str, items: u64, mut work: impl FnMut()) {
    let one_round = |_| {
        let start = Instant::now();
        work();
        start.elapsed()
    };
    report(label, (0..5).map(one_round).collect(), items);
}

fn main() {
    let mut store = Store::new();
    let mut image = Image::new(FULL_BATCH_BYTES);
    time_calls("an empty measurement", SAMPLE, |n| n, |n| n);
    let mut fill = |entry| {
        image.push(store.apply(from_ref(&entry)).rows);
        entry
    };
    time_calls("put of a new key, up to 900,000", KEYS / 10 * 9, put, &mut fill);
    time_calls("put of a new key, up to 1,000,000", KEYS / 10, |n| put(KEYS / 10 * 9 + n), fill);
    let mut table = image.take(&store).remove(0).rows;
    table.sort_by(|a, b| a.key.cmp(&b.key));
    time_calls(
        "put of one of a million keys",
        SAMPLE,
        |n| put(KEYS + n),
        |entry| (store.apply(from_ref(&entry)), entry),
    );
    let get = |n: u64| one(&key(n * 104_729));
    let count = |n: u64| RangeRequest { count_only: true, ..get(n) };
    time_calls("count of one key", SAMPLE, count, |get| (read(&store, &get).unwrap(), get));
    time_calls("get", SAMPLE, get, |get| (read(&store, &get).unwrap(), get));
    time_rounds("range of everything, per key", KEYS, || {
        assert_eq!(read_in_steps(&store, &all(), 1000).unwrap().kvs.len() as u64, KEYS);
    });
    let pages = |store: &Store| {
        let (mut cursor, mut bytes) = (None, Vec::new());
        loop {
            match store.range_records(&all(), cursor.take(), 1000).unwrap() {
                Step::More(more) => cursor = Some(more),
                Step::Done(found) => {
                    let header = ResponseHeader::default();
                    bytes.reserve(found.encoded_len(Some(header)));
                    found.encode(Some(header), &mut bytes);
                    return bytes.len();
                }
            }
        }
    };
    time_rounds("find everything and encode it, per key", KEYS, || {
        black_box(pages(&store));
    });
    time_rounds("range of everything as messages, encoded, per key", KEYS, || {
        black_box(read_in_steps(&store, &all(), 1000).unwrap().encode_to_vec().len());
    });
    time_rounds("range with limit 500, per key", 1000 * 500, || {
        for n in 0..1000 {
            let page = RangeRequest { key: key(n).into(), limit: 500, ..all() };
            black_box(read(&store, &page).unwrap());
        }
    });
    time_rounds("count of everything", 1, || {
        black_box(read(&store, &RangeRequest { count_only: true, ..all() }).unwrap());
    });
    time_rounds("count at an old revision, per key", KEYS, || {
        let past = RangeRequest { count_only: true, revision: KEYS as i64, ..all() };
        black_box(read(&store, &past).unwrap());
    });
    time_rounds("full hash, per record", KEYS + SAMPLE, || {
        black_box(store.full_hash());
    });
    time_rounds("load, per row", KEYS, || {
        let mut loader = Loader::new();
        for row in &table {
            loader.row(&row.key, row.value.as_deref().unwrap()).unwrap();
        }
        assert_eq!(loader.finish().unwrap().keys() as u64, KEYS);
    });
    let (revision, physical) = (store.revision(), false);
    let compact = Action::Compact(CompactionRequest { revision, physical });
    store.apply(&[entry(KEYS + SAMPLE + 1, Some(compact))]);
    let mut steps = Vec::new();
    while store.has_pending_compaction() {
        let start = Instant::now();
        black_box(store.remove_compacted(1000));
        steps.push(start.elapsed());
    }
    report("removal after compaction, per change", steps, 1000);
    let everything = entry(KEYS + SAMPLE + 2, Some(Action::DeleteRange(delete("\0", "\0"))));
    let start = Instant::now();
    black_box(store.apply(&[everything]));
    report("delete of everything, per key", vec![start.elapsed()], KEYS);
}

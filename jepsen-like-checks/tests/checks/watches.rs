//! The watch checker accepts correct watches, and reports the right guarantee for each violation.

use quorate_checks::history::{
    DeleteRangeRequest, EventKind, History, KeyValue, Micros, Operation, Record, Request, Revision,
    TxnOperation, TxnRequest, Watch, WatchEnd, WatchEvent, WatchMessage,
};
use quorate_checks::model::kv::State;
use quorate_checks::watch::{self, Counters, Guarantee};

use crate::build::{compact, delete, kv, put, request, watching};
use crate::generate::Shape;
use crate::random_watches as make;

fn shapes() -> Vec<Shape> {
    let calm = Shape {
        clients: 4,
        operations: 60,
        keys: 4,
        writes: 800,
        deletes: 300,
        ranges: 300,
        serializable: 200,
        unknown: 100,
        rejected: 20,
        values: u64::MAX,
        pause: 60,
        ..Shape::default()
    };
    let txns = Shape { txns: 400, ..calm };
    let leases = Shape { leases: 200, expiries: 100, recorded_expiries: 500, ..txns };
    let repeats = Shape { repeats: 500, ..leases };
    let lossy = |shape| Shape { unknown: 300, ..shape };
    vec![calm, Shape { unknown: 0, ..txns }, txns, leases, lossy(leases), repeats, lossy(repeats)]
}

fn add(total: &mut Counters, counters: Counters) {
    total.events += counters.events;
    total.confirmed += counters.confirmed;
    total.required += counters.required;
    total.agreed += counters.agreed;
    total.bookmarks += counters.bookmarks;
    total.creations += counters.creations;
    total.prev_kvs += counters.prev_kvs;
    total.fragmented += counters.fragmented;
    total.cancels += counters.cancels;
    total.revisions_known += counters.revisions_known;
    total.revisions_unknown += counters.revisions_unknown;
    total.resumed += counters.resumed;
}

#[test]
fn correct_watches_are_never_rejected() {
    let mut total = Counters::default();
    for (number, shape) in shapes().into_iter().enumerate() {
        for seed in 0..300 {
            let history = make::history(shape, 4, seed % 3 == 0, seed);
            match watch::check(&history) {
                Ok(counters) => add(&mut total, counters),
                Err(fault) => panic!("shape {number}, seed {seed}: {fault}"),
            }
        }
    }
    println!("{total}");
    for number in [
        total.confirmed,
        total.required,
        total.agreed,
        total.bookmarks,
        total.creations,
        total.prev_kvs,
        total.fragmented,
        total.cancels,
        total.revisions_known,
        total.revisions_unknown,
        total.resumed,
    ] {
        assert!(number > 300, "too easy: {total}");
    }
}

/// Applies one corruption to each random watch, and requires a minimum detection rate for each
/// kind.
#[test]
fn corrupted_watches_are_detected() {
    for (name, min_percent, corrupt) in CORRUPTIONS {
        let (mut corrupted, mut detected) = (0, 0);
        for seed in 0..400 {
            let shape = shapes()[1];
            let history = make::history(shape, 3, true, seed);
            let mut records = history.into_records();
            let watch = records.iter_mut().find_map(|record| match record {
                Record::Watch(watch) if watch.messages.len() > 3 => Some(watch),
                _ => None,
            });
            if !watch.is_some_and(corrupt) {
                continue;
            }
            corrupted += 1;
            let history = History::of(records).expect("well formed");
            detected += usize::from(watch::check(&history).is_err());
        }
        assert!(corrupted > 50, "{name}: hardly any");
        assert!(detected * 100 >= corrupted * min_percent, "{name}: {detected} of {corrupted}");
    }
}

type Corruption = fn(&mut Watch) -> bool;

/// Each corruption with its minimum detection rate in percent. Given the server's log, only a
/// corruption at the very end of a watch can go undetected.
const CORRUPTIONS: [(&str, usize, Corruption); 5] = [
    ("a message is dropped", 70, |watch| {
        let place = watch
            .messages
            .iter()
            .position(|message| !message.events.is_empty() && !message.fragment);
        place.is_some_and(|place| {
            watch.messages.remove(place);
            true
        })
    }),
    ("an event is dropped", 60, |watch| {
        let events = watch.messages.iter_mut().find(|message| message.events.len() > 1);
        events.is_some_and(|message| {
            message.events.remove(0);
            true
        })
    }),
    ("two messages are swapped", 90, |watch| {
        let whole = |message: &WatchMessage| !message.events.is_empty() && !message.fragment;
        let places = 1..watch.messages.len() - 1;
        let place = places
            .into_iter()
            .find(|place| whole(&watch.messages[*place]) && whole(&watch.messages[place + 1]));
        place.is_some_and(|place| {
            let (one, two) = watch.messages.split_at_mut(place + 1);
            std::mem::swap(&mut one[place].events, &mut two[0].events);
            true
        })
    }),
    ("an event is repeated", 100, |watch| {
        let events = watch.messages.iter_mut().find(|message| !message.events.is_empty());
        events.is_some_and(|message| {
            message.events.push(message.events[0].clone());
            true
        })
    }),
    ("a value is another one", 100, |watch| {
        let events = watch.messages.iter_mut().flat_map(|message| &mut message.events);
        let put = events.into_iter().find(|event| event.kind == EventKind::Put);
        put.is_some_and(|event| {
            event.kv.value = "ghost".into();
            true
        })
    }),
];

/// A history in which everything is known: a = 1 at 2, b = 2 at 3, delete a at 4, a = 3 at 5.
fn writes() -> Vec<Operation> {
    vec![
        put(1, 0..10, "a", "1").wrote(2),
        put(2, 20..30, "b", "2").wrote(3),
        delete(3, 40..50, "a", "").deleted(4, 1),
        put(4, 60..70, "a", "3").wrote(5),
    ]
}

fn put_event(key: &str, value: &str, create: i64, modified: i64, version: i64) -> WatchEvent {
    make::event(EventKind::Put, kv(key, value, create, modified, version))
}

fn delete_event(key: &str, revision: i64) -> WatchEvent {
    let kv = KeyValue { key: key.into(), mod_revision: Revision(revision), ..KeyValue::default() };
    make::event(EventKind::Delete, kv)
}

fn a2() -> WatchEvent {
    put_event("a", "1", 2, 2, 1)
}

fn b3() -> WatchEvent {
    put_event("b", "2", 3, 3, 1)
}

fn a4() -> WatchEvent {
    delete_event("a", 4)
}

fn a5() -> WatchEvent {
    put_event("a", "3", 5, 5, 1)
}

/// Checks these watches against `writes`.
fn check_watches(watches: Vec<Watch>) -> Result<Counters, watch::Fault> {
    check_history(writes(), watches)
}

fn check_history(
    operations: Vec<Operation>,
    watches: Vec<Watch>,
) -> Result<Counters, watch::Fault> {
    let mut records: Vec<Record> = operations.into_iter().map(Record::Operation).collect();
    records.extend(watches.into_iter().map(Record::Watch));
    watch::check(&History::of(records).expect("well formed")).map_err(|fault| *fault)
}

#[test]
fn a_complete_watch_is_accepted() {
    let builder = watching(1, "a", "\0").from(2).receives(5, &[a2(), b3()]).receives(5, &[a4()]);
    let counters =
        check_watches(vec![builder.receives(5, &[a5()]).progress(5).watch()]).expect("fine");
    assert_eq!((counters.confirmed, counters.required, counters.bookmarks), (4, 4, 1));
    assert_eq!((counters.revisions_known, counters.revisions_unknown), (4, 0));
    assert_eq!(counters.creations, 3);
}

#[test]
fn each_violation_reports_its_guarantee() {
    let all = || watching(1, "a", "\0").from(2);
    let prev = |event: WatchEvent, prev_kv| WatchEvent { prev_kv: Some(prev_kv), ..event };
    let a = kv("a", "1", 2, 2, 1);
    let wrong = |value: &str| kv("a", value, 2, 2, 1);
    let with = |messages: Vec<WatchMessage>, end: WatchEnd| {
        let mut watch = all().watch();
        watch.messages = messages;
        watch.end = end;
        watch
    };
    let created = all().watch().messages;
    let late = vec![created[0].clone(), created[0].clone()];
    let mut early = all().receives(5, &[a2()]).watch().messages;
    early.remove(0);
    let cases: Vec<(Guarantee, Watch)> = vec![
        (Guarantee::Created, with(late, WatchEnd::Running)),
        (Guarantee::Created, with(early, WatchEnd::Running)),
        (Guarantee::Filter, watching(1, "a", "").from(2).receives(5, &[a2(), b3()]).watch()),
        (Guarantee::Filter, all().no_delete().receives(5, &[a2(), b3(), a4()]).watch()),
        (Guarantee::Ordered, all().receives(5, &[b3()]).receives(5, &[a2()]).watch()),
        (Guarantee::Ordered, all().receives(5, &[b3(), a2()]).watch()),
        (Guarantee::Ordered, all().receives(2, &[a2(), b3()]).watch()),
        (Guarantee::Unique, all().receives(5, &[a2()]).receives(5, &[a2()]).watch()),
        (
            Guarantee::Bookmarkable,
            all().receives(5, &[a2()]).progress(4).receives(5, &[b3()]).watch(),
        ),
        (Guarantee::Bookmarkable, all().receives(5, &[a2()]).progress(5).watch()),
        (Guarantee::Bookmarkable, all().receives(5, &[a2(), b3()]).progress(2).watch()),
        (Guarantee::Bookmarkable, watching(1, "a", "\0").from(9).progress(5).watch()),
        (Guarantee::Resumable, all().receives(5, &[b3()]).watch()),
        (Guarantee::Resumable, watching(1, "a", "\0").from(3).receives(5, &[a2()]).watch()),
        (Guarantee::Resumable, watching(1, "a", "\0").created_at(2).receives(5, &[a4()]).watch()),
        (Guarantee::Reliable, all().receives(5, &[a2()]).receives(5, &[a4()]).watch()),
        (Guarantee::Reliable, all().receives(5, &[a2(), b3(), a5()]).watch()),
        (Guarantee::IsCreate, all().receives(5, &[put_event("a", "1", 2, 2, 2)]).watch()),
        (
            Guarantee::IsCreate,
            all().receives(5, &[a2(), b3(), a4(), put_event("a", "3", 2, 5, 2)]).watch(),
        ),
        (Guarantee::PrevKv, all().receives(5, &[a2(), b3(), prev(a4(), a.clone())]).watch()),
        (
            Guarantee::PrevKv,
            all().prev().receives(5, &[a2(), b3(), prev(a4(), wrong("2"))]).watch(),
        ),
        (Guarantee::PrevKv, all().prev().receives(5, &[a2(), b3(), a4()]).watch()),
        (Guarantee::PrevKv, all().prev().receives(5, &[prev(a2(), wrong("0"))]).watch()),
        (Guarantee::Content, all().receives(5, &[put_event("a", "ghost", 2, 2, 1)]).watch()),
        (Guarantee::Content, all().receives(5, &[a2(), delete_event("b", 3)]).watch()),
        (
            Guarantee::Content,
            all().receives(5, &[a2(), b3(), put_event("c", "ghost", 3, 3, 1)]).watch(),
        ),
        (Guarantee::Fragment, all().fragment(5, &[a2()]).receives(5, &[b3()]).watch()),
        (Guarantee::Fragment, all().allow_fragments().fragment(5, &[a2()]).progress(5).watch()),
        (Guarantee::Cancel, all().receives(5, &[a2()]).cancels(5).receives(5, &[b3()]).watch()),
        (Guarantee::Compaction, all().compacted(3).watch()),
    ];
    let mut covered: Vec<Guarantee> = Vec::new();
    for (at, (guarantee, watch)) in cases.into_iter().enumerate() {
        let fault = check_watches(vec![watch]).expect_err("a fault");
        assert_eq!(fault.guarantee, guarantee, "case {at}: {fault}");
        covered.push(guarantee);
    }
    covered.push(Guarantee::Atomic); // Tested below, because it needs a transaction.
    covered.dedup();
    for guarantee in Guarantee::ALL {
        assert!(covered.contains(&guarantee), "no mutation breaks {guarantee}");
    }
}

/// Revision 2 puts a and b.
fn pair_of_puts() -> Vec<Operation> {
    vec![crate::build::txn_puts(1, 0..10, &[("a", "1"), ("b", "2")]).txn_wrote(2)]
}

#[test]
fn a_revision_is_not_torn() {
    let b2 = || put_event("b", "2", 2, 2, 1);
    let all = || watching(1, "a", "\0").from(2);
    let fine = all().receives(2, &[a2(), b2()]).watch();
    assert!(check_history(pair_of_puts(), vec![fine]).is_ok());
    let fragmented = all().allow_fragments().fragment(2, &[a2()]).receives(2, &[b2()]).watch();
    let counters = check_history(pair_of_puts(), vec![fragmented]).expect("parts of one message");
    assert_eq!(counters.fragmented, 1);
    let truncated = all().allow_fragments().fragment(2, &[a2()]).watch();
    assert!(check_history(pair_of_puts(), vec![truncated]).is_ok(), "the rest was lost on its way");
    let torn = all().receives(2, &[a2()]).receives(2, &[b2()]).watch();
    let half = all().receives(2, &[a2()]).watch();
    let swapped = all().receives(2, &[b2(), a2()]).watch();
    for (watch, guarantee) in
        [(torn, Guarantee::Atomic), (half, Guarantee::Atomic), (swapped, Guarantee::Ordered)]
    {
        let fault = check_history(pair_of_puts(), vec![watch]).expect_err("a fault");
        assert_eq!(fault.guarantee, guarantee, "{fault}");
    }
}

#[test]
fn a_key_that_is_deleted_and_put_in_one_revision_has_both_events() {
    let (first, second) = (put(1, 0..10, "a", "1").wrote(2), put(2, 20..30, "a", "2").wrote(3));
    let (Request::Put(again), key) = (second.request.clone(), "a".into()) else { panic!("a put") };
    let all = DeleteRangeRequest { key, range_end: "\0".into(), prev_kv: true };
    let success = vec![TxnOperation::DeleteRange(all), TxnOperation::Put(again)];
    let txn = Request::Txn(TxnRequest { compare: vec![], success, failure: vec![] });
    let (before, _) = State::new().step(&first.request).unwrap();
    let (after, response) = before.step(&txn).unwrap();
    let operations = vec![first, request(2, 20..30, txn).with_response(response)];
    let check = |events: &[WatchEvent]| {
        let watch = watching(1, "a", "").from(3).prev().receives(3, events).watch();
        check_history(operations.clone(), vec![watch]).map(|_| ()).map_err(|fault| fault.guarantee)
    };
    let deleted = WatchEvent { prev_kv: Some(a2().kv), ..delete_event("a", 3) };
    let created = put_event("a", "2", 3, 3, 1);
    assert_eq!(after.events(), [deleted.clone(), created.clone()]);
    assert_eq!(check(&after.events()), Ok(()));
    assert_eq!(check(&after.events()[..1]), Err(Guarantee::Atomic));
    assert_eq!(check(&after.events()[1..]), Err(Guarantee::Atomic));
    assert_eq!(check(&[created.clone(), deleted.clone()]), Err(Guarantee::Ordered));
    assert_eq!(check(&[deleted.clone(), created.clone(), created]), Err(Guarantee::Unique));
    assert_eq!(check(&[deleted, put_event("a", "2", 2, 3, 2)]), Err(Guarantee::IsCreate));
}

#[test]
fn two_watches_must_agree_on_an_indeterminate_write() {
    let operations =
        || vec![put(1, 0..10, "a", "1").timed_out(), put(2, 20..30, "b", "2").wrote(3)];
    let one = || watching(1, "a", "\0").from(2).receives(3, &[a2(), b3()]).watch();
    let two = |events: &[WatchEvent]| watching(2, "a", "\0").from(2).receives(3, events).watch();
    assert!(check_history(operations(), vec![one(), two(&[a2(), b3()])]).is_ok());
    let other = put_event("a", "other", 2, 2, 1);
    for (events, guarantee) in [
        (vec![b3()], Guarantee::Resumable),
        (vec![other, b3()], Guarantee::Content),
        (vec![put_event("c", "1", 2, 2, 1), b3()], Guarantee::Atomic),
    ] {
        let fault = check_history(operations(), vec![one(), two(&events)]).expect_err("a fault");
        assert_eq!(fault.guarantee, guarantee, "{fault}");
    }
    // Alone, each of them might be right.
    assert!(check_history(operations(), vec![two(&[b3()])]).is_ok());
}

#[test]
fn compaction_cancels_only_watches_that_need_compacted_revisions() {
    let operations = || {
        let mut operations = writes();
        operations.push(compact(5, 80..90, 4).compacted_at(5));
        operations.push(put(6, 100..110, "b", "4").wrote(6));
        operations
    };
    let from = |start| watching(1, "a", "\0").from(start).created_at(6).at(200);
    assert!(check_history(operations(), vec![from(2).compacted(4).watch()]).is_ok());
    assert!(check_history(operations(), vec![from(4).receives(6, &[a4(), a5()]).watch()]).is_ok());
    for watch in [
        from(4).compacted(4).watch(),
        from(2).receives(6, &[a4(), a5()]).watch(),
        from(2).compacted(5).watch(),
    ] {
        let fault = check_history(operations(), vec![watch]).expect_err("a fault");
        assert_eq!(fault.guarantee, Guarantee::Compaction, "{fault}");
    }
    // etcd acknowledges a cancel request even for a watch that it has already canceled.
    for (asked, is_legal) in [(Some(Micros(201)), true), (None, false)] {
        let end = WatchEnd::Canceled { asked };
        let watch = Watch { end, ..from(2).compacted(4).cancels(6).watch() };
        assert_eq!(check_history(operations(), vec![watch]).is_ok(), is_legal);
    }
    // `prev_kv` may be missing if it was compacted.
    let gone = watching(1, "a", "\0").from(4).created_at(6).at(200).prev();
    assert!(check_history(operations(), vec![gone.receives(6, &[a4(), a5()]).watch()]).is_ok());
}

#[test]
fn faults_read_as_sentences() {
    let watch = watching(7, "a", "\0").from(2).receives(5, &[a2()]).receives(5, &[a4()]).watch();
    let fault = check_watches(vec![watch]).expect_err("a fault");
    assert_eq!(
        fault.to_string(),
        "reliable guarantee violated: watch 7 (response 2, at 102 us) received an update that \
         skips put \"b\" at revision 3, known from operation 2",
    );
    assert_eq!(fault.at, Micros(102));
}

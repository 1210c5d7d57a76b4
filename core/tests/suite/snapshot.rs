//! Snapshot encoding and files: captures are consistent under concurrent writes, corrupted data is
//! rejected, and startup handles every disk state.

use bytes::Bytes;
use quorate_core::api::etcdserverpb::LeaseGrantRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::member::Input;
use quorate_core::snap::{Chunk, IncomingId, Opening, OutgoingId, SnapshotFiles, SnapshotSpace};
use quorate_core::snapshotter::{SnapshotRejection, Snapshotter};
use quorate_core::store::{Loader, Reader, Refill, RefillStep, Store, Values, blocking};
use quorate_core::types::{ClusterId, Index, LogId, NodeId, Term};
use quorate_core::wal::{FileOp, Identity, ReadDisk};
use quorate_testkit::store::harness::Node;

const CLUSTER: ClusterId = ClusterId(0xc1);

fn id(index: u64, term: u64) -> LogId {
    LogId { index: Index(index), term: Term(term) }
}

/// Returns a partly compacted store with extreme lease IDs.
fn filled(keys: usize) -> Node {
    let mut node = Node::new();
    for n in 0..keys {
        node.put(&format!("key{}", n % 40), &"v".repeat(n % 50));
    }
    node.compact(node.store.revision() / 2).expect("a revision of the past");
    for id in [-1, 7, i64::MIN, i64::MAX] {
        let grant = LeaseGrantRequest { ttl: 60, id };
        node.execute(Action::LeaseGrant(grant)).expect("a free id");
    }
    node
}

/// Captures a snapshot in chunks, calling `between` to change the store between them.
fn capture_chunks(
    node: &mut Node,
    budget: usize,
    mut between: impl FnMut(&mut Node),
) -> Vec<Chunk> {
    let mut capture = node.store.capture(CLUSTER);
    let mut parts = vec![blocking(|values| capture.next(&node.store, budget, values))];
    while !parts[parts.len() - 1].last {
        between(node);
        parts.push(blocking(|values| capture.next(&node.store, budget, values)));
    }
    parts
}

fn read(parts: &[Bytes], announced: LogId) -> Result<Store, String> {
    let mut reader = Reader::new(CLUSTER, Loader::new());
    let taken = parts.iter().try_for_each(|part| reader.part(part));
    taken.and_then(|()| reader.finish(announced)).map_err(|error| error.to_string())
}

#[test]
fn a_snapshot_is_consistent_despite_concurrent_applies() {
    for budget in [1, 100, 700, 1 << 20] {
        let mut node = filled(300);
        let before = node.store.clone();
        let (at, full) = (before.applied(), before.full_hash());
        let sent = capture_chunks(&mut node, budget, |node| {
            node.put("key7", "changed since");
            node.remove_compacted(50);
        });
        assert!(node.store.applied().index > at.index || sent.len() == 1);
        let ends = sent.iter().scan(0, |end, part| {
            let follows = part.offset == *end && part.snapshot == at;
            *end = part.end();
            Some(follows)
        });
        assert!(ends.into_iter().all(|follows| follows), "budget {budget}");
        let bytes: Vec<Bytes> = sent.into_iter().map(|part| part.bytes).collect();
        let arrived = read(&bytes, at).expect("a good snapshot");
        assert_eq!((arrived.applied(), arrived.full_hash()), (at, full), "budget {budget}");
        assert_eq!(arrived.state_hash(), before.state_hash(), "budget {budget}");
        assert!(read(&bytes, id(1, 1)).is_err(), "another snapshot was announced");
    }
}

/// Covers bit flips, truncation, and missing, duplicated or reordered chunks.
#[test]
fn a_corrupted_snapshot_is_rejected() {
    let mut node = filled(30);
    let at = node.store.applied();
    let good: Vec<Bytes> =
        capture_chunks(&mut node, 300, |_| {}).into_iter().map(|part| part.bytes).collect();
    assert!(good.len() > 4 && read(&good, at).is_ok());
    for (n, part) in good.iter().enumerate() {
        let mut changed = good.clone();
        for bit in 0..8 * part.len() {
            let mut bytes = part.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            changed[n] = bytes.into();
            assert!(read(&changed, at).is_err(), "bit {bit} of part {n}");
        }
        for end in 0..part.len() {
            changed[n] = part.slice(..end);
            assert!(read(&changed, at).is_err(), "part {n} up to {end}");
        }
        let (mut missing, mut twice, mut swapped) = (good.clone(), good.clone(), good.clone());
        missing.remove(n);
        twice.insert(n, part.clone());
        swapped.swap(n, (n + 1) % good.len());
        for wrong in [missing, twice, swapped] {
            assert!(read(&wrong, at).is_err(), "part {n}");
        }
    }
    let mut foreign = Reader::new(ClusterId(7), Loader::new());
    assert!(foreign.part(&good[0]).is_err(), "a snapshot of another cluster");
}

#[test]
fn a_capture_stops_when_its_store_is_replaced() {
    let identity = Identity { cluster: CLUSTER, member: NodeId(1) };
    let mut snapshotter = Snapshotter::new(identity, 300, SnapshotFiles::default());
    let (first, second, outgoing) = (filled(300).store, filled(300).store, OutgoingId(1));
    let Some(Input::ChunkRead { chunk, .. }) =
        snapshotter.capture(&first, outgoing, 0, &mut Values::default())
    else {
        panic!("there is no first part");
    };
    let offset = chunk.bytes.len() as u64;
    assert!(snapshotter.capture(&second, outgoing, offset, &mut Values::default()).is_none());
    // A released capture must not be continued by a new one.
    snapshotter.release(outgoing);
    assert!(snapshotter.capture(&second, outgoing, offset, &mut Values::default()).is_none());
}

/// The data is complete, but the sender announces more chunks.
#[test]
fn a_snapshot_that_continues_after_its_end_is_rejected() {
    let identity = Identity { cluster: CLUSTER, member: NodeId(1) };
    let mut snapshotter = Snapshotter::new(identity, 300, SnapshotFiles::default());
    let (mut ops, mut error) = (Vec::new(), None);
    for chunk in capture_chunks(&mut filled(30), 300, |_| {}) {
        assert_eq!(error, None);
        let chunk = Chunk { last: false, ..chunk };
        (_, error) = snapshotter.keep(IncomingId(1), &chunk, SnapshotSpace::ENDLESS, &mut ops);
    }
    let error = error.map(|error| error.to_string());
    assert_eq!(error.as_deref(), Some("a received snapshot is truncated"));
}

#[test]
fn a_snapshot_needs_disk_space_for_its_file_and_for_backend_growth() {
    let mib = |size: u64| size << 20;
    for (total, offset, store, needed) in [
        (100, 0, 0, 256),
        (100, 60, 0, 196),
        (100, 0, 120, 136),
        (100, 0, 900, 100),
        (1000, 0, 1000, 1056),
        (0, 10, 0, 20), // The sender does not report the total size.
    ] {
        let (bytes, offset, total) = (Bytes::new(), mib(offset), mib(total));
        let chunk = Chunk { snapshot: id(1, 1), offset, bytes, last: false, total };
        let lacks = |free| SnapshotSpace { free, store: mib(store) }.lacks(&chunk);
        assert_eq!([lacks(mib(needed)), lacks(mib(needed) - 1)], [None, Some(1)], "{chunk}");
    }
}

#[test]
fn a_snapshot_is_dropped_when_disk_space_runs_out() {
    let identity = Identity { cluster: CLUSTER, member: NodeId(1) };
    let mut snapshotter = Snapshotter::new(identity, 300, SnapshotFiles::default());
    let spaces =
        [SnapshotSpace::ENDLESS, SnapshotSpace { free: 0, store: 0 }, SnapshotSpace::ENDLESS];
    let keep = |(chunk, space)| {
        let mut ops = Vec::new();
        let (_, rejection) = snapshotter.keep(IncomingId(1), &chunk, space, &mut ops);
        (
            matches!(rejection, Some(SnapshotRejection::NoRoom(_))),
            !ops.is_empty(),
            snapshotter.holds_store(),
        )
    };
    let kept: Vec<_> =
        capture_chunks(&mut filled(30), 300, |_| {}).into_iter().zip(spaces).map(keep).collect();
    assert_eq!(kept, [(false, true, true), (true, false, false), (false, false, false)]);
}

/// The position row is deleted first and written last, so a partly filled backend is treated as
/// empty.
#[test]
fn the_backend_has_no_position_row_until_an_install_completes() {
    let mut node = filled(100);
    let (mut refill, mut steps) = Refill::begin(CLUSTER);
    for part in capture_chunks(&mut node, 200, |_| {}) {
        steps.push(refill.part(&part.bytes).expect("a good part"));
    }
    steps.extend(refill.end().expect("a whole snapshot"));
    let mut table = std::collections::BTreeMap::from([(Bytes::from("a"), Bytes::from("old"))]);
    let last = steps.len() - 2;
    let mut synced = table.clone();
    for (n, step) in steps.into_iter().enumerate() {
        match step {
            RefillStep::Clear => {
                assert!(synced.is_empty(), "a crash may bring the position back with some rows");
                table.clear();
            }
            RefillStep::Sync => synced.clone_from(&table),
            RefillStep::Write(rows) => {
                for row in rows {
                    match row.value {
                        Some(value) => drop(table.insert(row.key, value)),
                        None => drop(table.remove(&row.key)),
                    }
                }
            }
        }
        assert_eq!(table.contains_key(&b"a"[..]), n >= last, "step {n}");
    }
    let mut loader = Loader::new();
    table.iter().for_each(|(key, value)| loader.row(key, value).expect("a good row"));
    assert_eq!(loader.finish().expect("a whole table").full_hash(), node.store.full_hash());
}

/// Directory changes may become durable in any order, and startup removes temporary files without
/// an fsync.
#[test]
fn a_snapshot_is_renamed_only_after_its_temporary_file_is_durable() {
    let (bytes, mut ops) = (Bytes::from_static(b"s"), Vec::new());
    let chunk = Chunk { snapshot: id(7, 2), offset: 0, bytes, last: true, total: 1 };
    SnapshotFiles::default().keep(&chunk, &mut ops);
    let at = ops.iter().position(|op| matches!(op, FileOp::Rename { .. })).expect("a name");
    let (before, after) = (&ops[..at], &ops[at + 1..]);
    assert!(matches!(before, [.., FileOp::Sync { .. }, FileOp::SyncDir]), "{ops:?}");
    assert!(matches!(after, [FileOp::SyncDir]), "{ops:?}");
}

/// A directory listing whose files cannot be read.
struct Names(Vec<String>);

impl ReadDisk for Names {
    type Error = String;

    fn list(&self) -> Result<Vec<String>, String> {
        Ok(self.0.clone())
    }

    fn read(&self, name: &str) -> Result<Bytes, String> {
        Err(format!("unexpected read of {name}"))
    }
}

#[test]
fn startup_chooses_between_backend_and_snapshot_in_every_state() {
    let (snapshot, bytes) = (id(40, 5), Bytes::from("x"));
    let part = |last| Chunk { snapshot, offset: 0, bytes: bytes.clone(), last, total: 1 };
    let (mut snapshot_files, mut ops) = (SnapshotFiles::default(), Vec::new());
    snapshot_files.keep(&part(true), &mut ops);
    let Some(FileOp::Rename { from: draft, to: whole }) = ops.iter().rev().nth(1).cloned() else {
        panic!("the last part gives the file its name: {ops:?}")
    };
    let names = Names(vec![draft.clone(), whole.clone(), "something else".to_owned()]);
    let snapshot_files = SnapshotFiles::open(&names).expect("a readable directory");
    assert_eq!(
        SnapshotFiles::drafts(&names),
        Ok(vec![FileOp::Remove { name: draft }]),
        "half a snapshot is of no use"
    );
    let use_store = Ok(Opening::UseStore);
    assert_eq!(snapshot_files.decide(id(0, 0), None), use_store, "a new member");
    assert_eq!(
        snapshot_files.decide(id(30, 4), Some(id(35, 4))),
        use_store,
        "not taken for the log yet"
    );
    assert_eq!(
        snapshot_files.decide(id(40, 5), Some(id(40, 5))),
        use_store,
        "installed, not removed"
    );
    let install = Ok(Opening::Install { snapshot: id(40, 5), name: whole });
    assert_eq!(snapshot_files.decide(id(40, 5), Some(id(35, 4))), install, "not installed yet");
    assert_eq!(snapshot_files.decide(id(40, 5), None), install, "being installed");
    for (base, case) in [(id(41, 5), "a later one is needed"), (id(40, 6), "another one")] {
        let error = snapshot_files.decide(base, Some(id(35, 4))).expect_err(case);
        assert!(error.contains("there is no received snapshot of that entry"), "{error}");
    }
}

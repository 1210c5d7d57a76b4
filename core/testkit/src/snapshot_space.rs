//! A follower receives a snapshot on a disk whose free space shrinks with every chunk (MA-11).
//!
//! It must reject a snapshot at the first chunk or not at all, and only for lack of space.

use quorate_core::member::SpaceState;
use quorate_core::random::Random;
use quorate_core::router::DiskSpace;
use quorate_core::snap::{Chunk, SnapshotSpace};
use quorate_core::types::LogId;

use crate::faults::one_in;
use crate::store::harness::pick;

const MIB: u64 = 1 << 20;
const DISK_BYTES: u64 = 2048 * MIB;
/// The most that a backend takes beyond its records, which is less for a small one.
const MAX_OVERHEAD: u64 = 56 * MIB;
const CHUNKS: u64 = 8;

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    let (total, store) = ((1 + random.below(200)) * MIB, random.below(300) * MIB);
    let state =
        *pick(&mut random, &[SpaceState::Available, SpaceState::Required, SpaceState::Paused]);
    let is_needed = state == SpaceState::Paused && one_in(&mut random, 2);
    let mut data = DiskSpace { size: DISK_BYTES, free: random.below(700) * MIB, merging: 0 };
    let wal = DiskSpace { free: if one_in(&mut random, 4) { 0 } else { DISK_BYTES }, ..data };
    narrate!(
        "a snapshot of {total} bytes replaces a backend of {store}, and {} are free",
        data.free
    );
    narrate!(
        "the member is {state:?}; the quorum needs it: {is_needed}; its WAL has {} bytes free",
        wal.free
    );

    // The old backend is deleted after the file is complete, and before the new one is written.
    let peak = total + (total + total.min(MAX_OVERHEAD)).saturating_sub(store);
    let fits = if is_needed {
        peak <= data.free && total + data.reserve() / 2 <= data.free
    } else if state == SpaceState::Paused {
        peak + data.reserve() <= data.free && wal.free > 0
    } else {
        peak <= data.free
    };
    for offset in (0..CHUNKS).map(|number| number * total / CHUNKS) {
        let chunk =
            Chunk { snapshot: LogId::default(), offset, bytes: vec![0].into(), last: false, total };
        let free = state.free_for_chunk(is_needed, [data, wal], &chunk);
        let is_accepted = SnapshotSpace { free, store }.lacks(&chunk).is_none();
        expect_eq!(is_accepted, fits, "whether the chunk at offset {offset} is accepted");
        if !is_accepted {
            return;
        }
        data.free -= total / CHUNKS;
    }
}

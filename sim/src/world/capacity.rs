//! The quota and the free disk space of members, and the check that writes respect both (MA-2).
//!
//! In some plans with a quota, other programs nearly fill the data disk or the WAL disk of a member
//! for half a second at a time. Either disk or the quota can then be the tightest limit. All limits
//! are lifted when the faults end.
//!
//! The expected outcome follows "A full disk" in `docs/operations.md`, not the core's arithmetic.
//!
//! Not here: file operations that fail on a completely full disk (`disks.rs`).

use prost::Message as _;
use quorate_core::api::Refusal;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::request::Request as Question;
use quorate_core::router::{DiskRoom, Room};
use quorate_core::store::{Step, Store};

use super::liveness::Phase;
use super::{Name, World, id};
use crate::clock::{MILLI, Micros};
use crate::verdict::{Invariant, Violation};

const MIB: u64 = 1 << 20;
/// Disk sizes, each with its documented reserve: the minimum, an eighth, and the maximum.
const DISKS: [(u64, u64); 3] =
    [(200 * MIB, 64 * MIB), (1024 * MIB, 128 * MIB), (100_000 * MIB, 256 * MIB)];
/// How many of a million runs with a quota have disks that fill up.
const RUNS: u32 = 600_000;
/// How long the free space of a disk stays the same.
const PERIOD: Micros = 500 * MILLI;
/// In how many of a million periods a disk is nearly full.
const NEARLY_FULL: u32 = 400_000;

/// The bytes charged for a key-value in addition to its key and value.
const PAIR: u64 = 256;
/// The bytes charged for a lease.
const LEASE: u64 = 64;
/// An upper bound on the bytes charged per byte of a request.
const MAX_CHARGE_PER_BYTE: u64 = 48;

/// A file system of a member.
#[derive(Debug)]
struct FileSystem {
    /// What the member measures.
    measured: DiskRoom,
    /// The free bytes beyond the reserve. Only the checker sees this.
    spare: u64,
}

impl FileSystem {
    const UNLIMITED: Self =
        Self { measured: DiskRoom { size: u64::MAX, free: u64::MAX, merging: 0 }, spare: u64::MAX };
}

impl World {
    /// The quota, while it applies.
    fn quota(&self) -> Option<u64> {
        Some(self.plan.settings.quota).filter(|quota| *quota > 0 && self.phase == Phase::Safety)
    }

    /// The data disk and the WAL disk of a member, at this moment.
    fn file_systems(&self, member: usize) -> [FileSystem; 2] {
        let run = self.fate("disk space");
        let fills = self.plan.settings.has_extended_oddities() && run.happens(RUNS);
        ["data", "wal"].map(|name| {
            let disk = run.named(name).of(member as u64);
            let (size, reserve) = DISKS[disk.below(DISKS.len() as u64) as usize];
            let period = disk.of(self.now / PERIOD);
            let (free, merging) = match self.quota() {
                // From slightly less than the reserve to as much more as the quota.
                Some(quota) if fills && period.happens(NEARLY_FULL) => {
                    let free = reserve - PAIR + period.named("free").below(quota.min(MIB));
                    let is_merging = name == "data" && period.named("merges").below(4) == 0;
                    (free, if is_merging { period.named("merged").below(quota) } else { 0 })
                }
                Some(_) | None => return FileSystem::UNLIMITED,
            };
            let measured = DiskRoom { size, free, merging };
            FileSystem { measured, spare: free.saturating_sub(reserve) }
        })
    }

    /// The capacity for client writes, as the member computes it.
    pub(super) fn room_for_writes(&self, member: usize) -> Room {
        let Some(store) = self.hosts[member].store() else { return Room::ENDLESS };
        let [data, wal] = self.file_systems(member);
        Room::with_disks(self.quota(), store, id(member), data.measured, wal.measured)
            .among_old_members(self.has_former())
    }

    /// Checks a request of `weight` bytes that a member has just proposed or rejected. It must accept
    /// what certainly fits, and must not propose what exceeds any of its limits.
    pub(super) fn judge_room(
        &mut self,
        member: usize,
        weight: usize,
        asked: &Result<Question, Refusal>,
    ) {
        let Some((quota, store)) = self.quota().zip(self.hosts[member].store()) else { return };
        let ([data, wal], used) = (self.file_systems(member), store.size_in_use());
        // A merge rewrites all records. What a running one has written is no longer free anyway.
        let on_data_disk = data.spare.saturating_sub(used.saturating_sub(data.measured.merging));
        let left = quota.saturating_sub(used).min(on_data_disk).min(wal.spare);
        let action = proposed(asked);
        let is_rejected = matches!(asked, Err(Refusal::NoSpace))
            || weight > 0 && matches!(action, Some(Action::RaisedAlarm(_)));
        let charge = action.map_or(0, |action| minimum_charge(&action, store));
        let wrong = if is_rejected && PAIR + MAX_CHARGE_PER_BYTE * weight as u64 <= left {
            format!("rejects a write of {weight} bytes")
        } else if charge > left {
            format!("proposes a write of {charge} bytes")
        } else {
            return;
        };
        let what = format!(
            "{} {wrong} with {left} left: it uses {used} of a quota of {quota}; \
             data disk {:?}, WAL disk {:?}",
            Name(member),
            data.measured,
            wal.measured
        );
        self.fail(Violation { invariant: Invariant::AnswersHold, what });
    }
}

/// The command that was handed to consensus, if any.
fn proposed(asked: &Result<Question, Refusal>) -> Option<Action> {
    let Ok(Question::Propose(command)) = asked else { return None };
    Command::decode(command.clone()).ok()?.action
}

/// The capacity that a command needs at least.
fn minimum_charge(action: &Action, store: &Store) -> u64 {
    if let Action::Put(put) = action {
        charge_of_put(put) + kept_value(put, store)
    } else if let Action::Txn(txn) = action {
        charge_of_txn(txn)
    } else if let Action::LeaseGrant(_) = action {
        LEASE
    } else {
        0
    }
}

fn charge_of_put(put: &PutRequest) -> u64 {
    PAIR + (put.key.len() + put.value.len()) as u64
}

/// Either branch may run, so the larger one must fit.
fn charge_of_txn(txn: &TxnRequest) -> u64 {
    let charge = |op: &RequestOp| match &op.request {
        Some(Op::RequestPut(put)) => charge_of_put(put),
        Some(Op::RequestTxn(nested)) => charge_of_txn(nested),
        Some(Op::RequestRange(_) | Op::RequestDeleteRange(_)) | None => 0,
    };
    u64::max(txn.success.iter().map(charge).sum(), txn.failure.iter().map(charge).sum())
}

/// The size of the value that a put with `ignore_value` stores again.
fn kept_value(put: &PutRequest, store: &Store) -> u64 {
    let get = RangeRequest { key: put.key.clone(), ..RangeRequest::default() };
    match put.ignore_value.then(|| store.range(&get, None, usize::MAX)) {
        Some(Ok(Step::Done(found))) => found.kvs.first().map_or(0, |kv| kv.value.len() as u64),
        Some(Ok(Step::More(_)) | Err(_)) | None => 0,
    }
}

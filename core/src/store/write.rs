//! Puts and deletes, in bounded steps.
//!
//! A function that returns `Poll::Pending` has used up the step's budget or requested values. It is
//! called again with the same arguments in the next step (`steps.rs`).
//!
//! A write reads the value that it replaces if it keeps that value. For the response and the
//! watchers of this member, it omits what is evicted or large (`omitted.rs`). That choice and its
//! limits never affect the replicated state.

use alloc::vec::Vec;
use core::mem;
use core::task::{Poll, ready};

use super::effects::Effects;
use super::lease::Leases;
use super::mvcc::{
    BYTES_PER_CHANGE, KeySpace, Kind, MAX_LOAD_COST, Pairs, Put, Reference, Revision, Stored,
    Values, Written,
};
use super::rows::Tally;
use super::{OmittedPairs, OmittedPrevious};
use crate::api::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, ResponseHeader,
};
use crate::api::mvccpb::KeyValue;
use crate::api::{KeyRange, RequestError, short_header};
use crate::feature::FeatureLevel;
use crate::types::LeaseId;

/// The memory that a key-value takes in a response, besides its bytes.
pub(crate) const KV_OVERHEAD: usize = 100;

/// Changes keys, and keeps their leases consistent with them. It also executes transactions
/// (`txn.rs`) and lease revocations (`lease/apply.rs`).
pub(crate) struct Writer<'a> {
    pub space: &'a mut KeySpace,
    pub leases: &'a mut Leases,
    pub tally: &'a mut Tally,
    pub feature_level: &'a mut FeatureLevel,
}

/// The resources of one step of one entry.
pub(crate) struct Context<'a> {
    /// The keys, or KiB of values, that the step may still process.
    pub budget: usize,
    pub values: &'a mut Values,
    pub effects: &'a mut Effects,
    pub allowance: &'a mut Allowance,
}

/// What one entry may still read for its client and for the watchers.
#[derive(Debug)]
pub(crate) struct Allowance {
    /// Whether the response includes the results of ranges, and previous key-values.
    pub reads_ranges: bool,
    pub reads_previous: bool,
    /// The bytes that the response may still take, or `None` once it is too large.
    pub response: Option<usize>,
    /// Whether events need their previous values.
    pub has_watchers: bool,
    /// Whether every event so far has its previous value.
    pub has_previous: bool,
    /// The bytes of cached values that the response and the events may still hold.
    pub inline_response: usize,
    pub inline_events: usize,
    pub omitted_pairs: OmittedPairs,
    pub omitted_previous: OmittedPrevious,
}

/// A range delete in progress.
#[derive(Debug)]
pub(crate) struct Delete {
    request: DeleteRangeRequest,
    next: Option<Vec<u8>>,
    deleted: usize,
    previous: Vec<KeyValue>,
}

/// The next keys to delete.
pub(crate) struct DeleteBatch {
    live: Vec<Revision>,
    cost: usize,
    /// The first key that did not fit into the budget.
    next: Option<Vec<u8>>,
}

impl Context<'_> {
    pub(crate) fn has_budget(&self) -> Poll<()> {
        if self.budget > 0 { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Allowance {
    /// Adds `bytes` to the response. Returns whether they fit.
    pub(crate) fn charge(&mut self, bytes: usize) -> bool {
        self.response = self.response.and_then(|left| left.checked_sub(bytes));
        if self.response.is_none() {
            (self.reads_ranges, self.reads_previous) = (false, false);
        }
        self.response.is_some()
    }

    /// Returns the key-value that a change `replaced`, if the response wants it and holds it.
    fn previous(&mut self, change: &Written, replaced: Option<Reference>) -> Option<KeyValue> {
        let (record, replaced) = change.previous.as_ref().zip(replaced)?;
        if !self.reads_previous || !self.charge(replaced.field_len() + KV_OVERHEAD) {
            return None;
        }
        let holds = replaced.is_whole(record)
            && !self.omitted_pairs.has_begun()
            && take(&mut self.inline_response, replaced);
        if !holds {
            self.omitted_pairs.current().defer(replaced);
        }
        holds.then(|| record.key_value())
    }

    /// Takes the key-values of a range, unless the response holds them.
    pub(crate) fn omit_if_large(&mut self, pairs: &mut Pairs) {
        match self.inline_response.checked_sub(pairs.bytes()) {
            Some(left) if !pairs.has_deferred() => self.inline_response = left,
            Some(_) | None => *self.omitted_pairs.current() = mem::take(pairs),
        }
    }

    /// Decides whether the event of a change holds the key-value that it `replaced`.
    fn previous_for_event(&mut self, change: &mut Written, replaced: Option<Reference>) {
        let Some((record, replaced)) = change.previous.as_ref().zip(replaced) else { return };
        let is_whole = replaced.is_whole(record);
        if !self.has_watchers {
            self.has_previous &= is_whole;
        } else if !(is_whole && take(&mut self.inline_events, replaced)) {
            self.omitted_previous.push(change.at, replaced);
            change.previous = None;
        }
    }
}

/// Subtracts the size of a record from `left`, if it fits.
fn take(left: &mut usize, record: Reference) -> bool {
    left.checked_sub(record.field_len()).map(|rest| *left = rest).is_some()
}

impl Delete {
    pub(crate) fn new(request: DeleteRangeRequest) -> Self {
        assert!(!request.key.is_empty(), "a command with an empty key is not proposed");
        Self { request, next: None, deleted: 0, previous: Vec::new() }
    }
}

impl DeleteBatch {
    /// Takes the `latest` records of keys, up to the budget. A key that does not exist gets no
    /// tombstone (KV-5).
    pub(crate) fn of<'a>(
        latest: impl Iterator<Item = (Revision, &'a Stored)>,
        cx: &Context<'_>,
    ) -> Self {
        let mut batch = Self { live: Vec::new(), cost: 0, next: None };
        for (at, stored) in latest {
            if batch.cost >= cx.budget.min(MAX_LOAD_COST) {
                batch.next = Some(stored.key().to_vec());
                break;
            }
            batch.cost += 1;
            batch.live.extend((stored.kind() == Kind::Put).then_some(at));
        }
        batch
    }
}

impl Writer<'_> {
    pub(super) fn check_put(&self, put: &PutRequest) -> Result<(), RequestError> {
        assert!(!put.key.is_empty(), "a command with an empty key is not proposed");
        self.check_lease(put)?;
        self.check_kept(put)
    }

    /// The lease that a put names must exist (KV-18).
    pub(super) fn check_lease(&self, put: &PutRequest) -> Result<(), RequestError> {
        let exists = put.lease == 0 || self.leases.exists(LeaseId(put.lease));
        if exists { Ok(()) } else { Err(RequestError::LeaseNotFound) }
    }

    /// A put that keeps the value or the lease needs an existing key (KV-17).
    pub(super) fn check_kept(&self, put: &PutRequest) -> Result<(), RequestError> {
        let keeps = put.ignore_value || put.ignore_lease;
        if keeps && self.space.get(&put.key).is_none() {
            Err(RequestError::KeyNotFound)
        } else {
            Ok(())
        }
    }

    /// Applies a put that has been validated.
    pub(super) fn write_put(
        &mut self,
        put: &PutRequest,
        cx: &mut Context<'_>,
    ) -> Poll<PutResponse> {
        if put.ignore_value
            && let Some((at, Stored::Archived(_))) = self.space.get(&put.key)
        {
            ready!(self.space.fetch(&[at], cx.values));
        }
        let value = (!put.ignore_value).then_some(&*put.value);
        let lease = (!put.ignore_lease).then_some(put.lease);
        let (mut written, replaced) =
            self.space.put(Put { key: &put.key, value, lease }, cx.values);
        let prev_kv = cx.allowance.previous(&written, replaced.filter(|_| put.prev_kv));
        self.leases.on_write(&written);
        cx.allowance.previous_for_event(&mut written, replaced);
        cx.allowance.omitted_pairs.end_operation();
        let bytes = put.key.len() + value.unwrap_or_else(|| written.record.view().value).len();
        cx.budget = cx.budget.saturating_sub(1 + bytes / BYTES_PER_CHANGE);
        cx.effects.put_bytes += bytes;
        cx.effects.write(written);
        Poll::Ready(PutResponse { header: self.write_header(), prev_kv })
    }

    /// Deletes every key of a range, in key order (KV-19).
    pub(super) fn write_delete(
        &mut self,
        delete: &mut Delete,
        cx: &mut Context<'_>,
    ) -> Poll<DeleteRangeResponse> {
        let Delete { request, next, deleted, previous } = delete;
        let range = KeyRange::new(&request.key, &request.range_end);
        loop {
            ready!(cx.has_budget());
            let rest = next.as_deref().map_or(range, |next| range.resume_at(next));
            let batch = DeleteBatch::of(self.space.latest_in(rest), cx);
            if next.is_none() && batch.next.is_some() {
                cx.effects.reserve(self.space.count(range));
            }
            self.delete_all(&batch, request.prev_kv.then_some(previous), cx);
            (*deleted, *next) = (*deleted + batch.live.len(), batch.next);
            if next.is_none() {
                cx.allowance.omitted_pairs.end_operation();
                let deleted = i64::try_from(*deleted).expect("keys fit in memory");
                let (header, prev_kvs) = (self.write_header(), mem::take(previous));
                return Poll::Ready(DeleteRangeResponse { header, deleted, prev_kvs });
            }
        }
    }

    /// Deletes all keys in `batch`.
    pub(super) fn delete_all(
        &mut self,
        batch: &DeleteBatch,
        mut previous: Option<&mut Vec<KeyValue>>,
        cx: &mut Context<'_>,
    ) {
        for live in &batch.live {
            let (mut written, replaced) = self.space.delete(*live, cx.values);
            if let Some(previous) = &mut previous {
                previous.extend(cx.allowance.previous(&written, replaced));
            }
            self.leases.on_write(&written);
            if live.main == written.at.main {
                // This transaction also put the key. Watchers get the value from before it (WA-9).
                let first = self.space.first_change(written.record.key()).expect("it was put");
                let first = cx.effects.events.len() - (written.at.sub - first) as usize;
                let (first, omitted) =
                    (&cx.effects.events[first], &mut cx.allowance.omitted_previous);
                written.previous.clone_from(&first.previous);
                if let Some(reference) = omitted.get(first.at) {
                    omitted.push(written.at, reference);
                }
            } else {
                cx.allowance.previous_for_event(&mut written, replaced);
            }
            cx.effects.write(written);
        }
        cx.budget = cx.budget.saturating_sub(batch.cost);
    }

    /// Returns the response header as the entry in progress sees it (TX-12).
    pub(super) fn write_header(&self) -> Option<ResponseHeader> {
        short_header(self.space.head())
    }
}

//! Collects what the responses reveal about the uncertain keys.
//!
//! It makes one pass over writes and observations in revision order, with the two halves of a large
//! history in parallel. An observation shows the state at its revision, and a write's response
//! shows the preceding state. A transaction shows the preceding state only for keys that it has not
//! written yet.
//!
//! ```text
//! revision      5 put a        6 gap        7 range a..d         8 put a, with prev_kv
//! facts         a put at 5                  a, c; b is absent    a at 7, a put at 8
//! ```

use std::ops::Range;

use super::effects;
use super::gaps::Gaps;
use super::index::{HistoryIndex, Observation, ReadExchange, Source, Write};
use super::key_facts::{Fact, KeyFacts, KeyMetadata, Shown};
use super::keys::{KeyId, Span};
use super::txn_keys::TxnKeyCursor;
use super::uncertain_keys::UncertainKeys;
use crate::history::{
    Exchange, KeyValue, RangeRequest, RangeResponse, TxnOperation, TxnRequest, TxnResult,
};
use crate::model::txn::repeated_keys;

/// The state of a traversal of a transaction's executed branches.
struct TxnWalk<'c> {
    /// The revision before it.
    at: i64,
    cursor: TxnKeyCursor<'c>,
    /// The keys that it has written so far.
    written: Vec<Span>,
}

impl<'c> TxnWalk<'c> {
    fn new(index: &'c HistoryIndex<'_>, at: i64, op: usize) -> Self {
        Self { at, cursor: index.txn_keys.cursor(op), written: Vec::new() }
    }
}

/// Collects facts from the responses in a range of revisions.
struct FactCollector<'c, 'h> {
    index: &'c HistoryIndex<'h>,
    uncertain: &'c UncertainKeys,
    /// The facts of each uncertain key.
    known: Vec<KeyFacts>,
    /// How many more facts may be stored. Dropping facts may slow the search, but does not change
    /// its result.
    remaining_capacity: usize,
}

/// Each fact takes about 50 bytes.
const MAX_FACTS: usize = 4 << 20;

/// Collects the facts about each uncertain key from all responses.
pub(super) fn collect(
    index: &HistoryIndex<'_>,
    gaps: &Gaps<'_>,
    uncertain: &UncertainKeys,
) -> Vec<KeyFacts> {
    if uncertain.keys.is_empty() {
        return Vec::new();
    }
    let middle = index.writes.get(index.writes.len() / 2).map_or(1, |write| write.revision);
    let half = |states| {
        let mut collector = FactCollector::new(index, uncertain);
        collector.collect(states);
        collector
    };
    let (mut collector, rest) =
        index.passes.join(|| half(i64::MIN..middle), || half(middle..i64::MAX));
    if collector.fact_count() + rest.fact_count() <= MAX_FACTS {
        collector.append(rest);
    } else {
        // Which of these facts fit depends on the capacity that the first half left.
        collector.collect(middle..i64::MAX);
    }
    collector.finish(gaps);
    collector.known
}

impl<'c, 'h> FactCollector<'c, 'h> {
    fn new(index: &'c HistoryIndex<'h>, uncertain: &'c UncertainKeys) -> Self {
        // Preallocate the average per key, so that most lists need not grow. At most one fact per
        // gap is stored.
        let (writes, all) = (index.writes.len(), index.writes.len() + index.observations.len());
        let (puts, facts) = (writes / index.keys.len().max(1), all / index.keys.len().max(1));
        let facts = facts.min(uncertain.hidden.len());
        let known = uncertain.keys.iter().map(|_| KeyFacts::with_capacity(facts, puts)).collect();
        Self { index, uncertain, known, remaining_capacity: MAX_FACTS }
    }

    fn fact_count(&self) -> usize {
        MAX_FACTS - self.remaining_capacity
    }

    /// Collects facts about the states at these revisions. A write's response shows the state
    /// before it.
    fn collect(&mut self, states: Range<i64>) {
        let index = self.index;
        let writes = index.writes.partition_point(|write| write.revision <= states.start);
        let writes = index.writes[writes..].iter().take_while(|w| w.revision <= states.end);
        let mut writes = writes.peekable();
        let observations =
            index.observations.partition_point(|observation| observation.at < states.start);
        for observation in index.observations[observations..]
            .iter()
            .take_while(|observation| observation.at < states.end)
        {
            while let Some(write) = writes.next_if(|write| write.revision <= observation.at + 1) {
                self.write(write);
            }
            self.observe(observation);
        }
        writes.for_each(|write| self.write(write));
    }

    /// Adds the facts of later revisions.
    fn append(&mut self, rest: Self) {
        self.remaining_capacity -= rest.fact_count();
        for (known, mut rest) in self.known.iter_mut().zip(rest.known) {
            // Where the halves meet, both may have a fact for the same gap: one is enough.
            let covered_gaps = known.facts.last().map_or(0, |last| last.gaps);
            let is_duplicate = rest.facts.first().is_some_and(|first| first.gaps <= covered_gaps);
            known.facts.extend(rest.facts.drain(usize::from(is_duplicate)..));
            known.puts.append(&mut rest.puts);
            known.deletes.append(&mut rest.deletes);
        }
    }

    /// Adds the facts that are not found in revision order.
    fn finish(&mut self, gaps: &Gaps<'_>) {
        for gap in &gaps.gaps {
            let key = gap.observed.and_then(|observed| observed.key);
            let known = self.facts_mut(key.map_or(Span::NONE, Span::one));
            known.iter_mut().for_each(|known| known.puts.push(gap.revision));
        }
        self.known.iter_mut().for_each(|known| known.deletes.sort_unstable());
        self.known.iter_mut().for_each(|known| known.puts.sort_unstable());
        self.note_earliest_changes(gaps);
        let index = self.index;
        for key in repeated_keys(index.operations).filter_map(|key| index.keys.id(key)) {
            self.facts_mut(Span::one(key)).iter_mut().for_each(|known| known.may_repeat = true);
        }
    }

    fn facts_mut(&mut self, span: Span) -> &mut [KeyFacts] {
        let positions = self.uncertain.positions(span);
        &mut self.known[positions]
    }

    /// Records the earliest revision at which an indeterminate write may change each key.
    fn note_earliest_changes(&mut self, gaps: &Gaps<'_>) {
        for class in &gaps.classes {
            let earliest = class.members.first().map(|(earliest, _)| *earliest);
            effects::each_written(self.index, class.change, &mut |span, puts| {
                for known in self.facts_mut(span) {
                    let first =
                        if puts { &mut known.earliest_put } else { &mut known.earliest_delete };
                    *first = first.or(earliest).min(earliest);
                }
            });
        }
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation.exchange {
            ReadExchange::Range(request, response) => {
                self.range(observation.at, observation.span, (request, response));
            }
            ReadExchange::Delete(..) => {
                self.record_kvs(observation.at, observation.span, (&[], true), Shown::Complete);
            }
            ReadExchange::Txn(request, response) => {
                let mut path = TxnWalk::new(self.index, observation.at, observation.op);
                self.txn(&mut path, request, response.succeeded, &response.responses);
            }
        }
    }

    fn range(&mut self, at: i64, span: Span, (request, response): (&RangeRequest, &RangeResponse)) {
        if !request.count_only {
            let is_complete = !response.more && !request.is_filtered();
            let show = if request.keys_only { Shown::WithoutValue } else { Shown::Complete };
            self.record_kvs(at, span, (&response.kvs, is_complete), show);
        }
    }

    /// Records a transaction's writes, and what it reveals about the state before it.
    fn txn(
        &mut self,
        path: &mut TxnWalk<'_>,
        request: &TxnRequest,
        succeeded: bool,
        response: &[TxnResult],
    ) {
        path.cursor.skip_compares(&request.compare);
        for (request, response) in request.branch(succeeded).iter().zip(response) {
            if let (TxnOperation::Txn(request), TxnResult::Txn(response)) = (request, response) {
                self.txn(path, request, response.succeeded, &response.responses);
            } else {
                self.txn_operation(path, request, response);
            }
        }
    }

    fn txn_operation(
        &mut self,
        path: &mut TxnWalk<'_>,
        request: &TxnOperation,
        response: &TxnResult,
    ) {
        let (at, span) = (path.at, path.cursor.next_span());
        let is_unmodified = !path.written.iter().any(|written| written.overlaps(span));
        match (request, response) {
            (TxnOperation::Range(request), TxnResult::Range(response)) => {
                if is_unmodified && request.revision.is_none() {
                    self.range(at, span, (request, response));
                }
            }
            (TxnOperation::Put(request), TxnResult::Put(response)) => {
                self.put(at + 1, span);
                if is_unmodified && request.prev_kv {
                    self.record_kvs(at, span, (response.prev_kv.as_slice(), true), Shown::Complete);
                }
                path.written.push(span);
            }
            (TxnOperation::DeleteRange(request), TxnResult::DeleteRange(response)) => {
                if response.deleted > 0 {
                    self.delete(at + 1, span);
                }
                if is_unmodified && (request.prev_kv || response.deleted == 0) {
                    self.record_kvs(at, span, (&response.prev_kvs, true), Shown::Complete);
                }
                path.written.push(span);
            }
            // The index has verified that the response has the same shape as the request.
            (
                TxnOperation::Range(_)
                | TxnOperation::Put(_)
                | TxnOperation::DeleteRange(_)
                | TxnOperation::Txn(_),
                _,
            ) => {}
        }
    }

    fn write(&mut self, write: &Write<'_>) {
        let Source::Operation(op) = write.source else { return };
        let (revision, before) = (write.revision, write.revision - 1);
        let operation = &self.index.operations[op];
        let Some(exchange) = operation.exchange() else { return };
        match exchange {
            Exchange::Put(request, response) => {
                self.put(revision, write.span);
                if request.prev_kv {
                    self.record_kvs(
                        before,
                        write.span,
                        (response.prev_kv.as_slice(), true),
                        Shown::Complete,
                    );
                }
            }
            Exchange::DeleteRange(request, response) => {
                self.delete(revision, write.span);
                if request.prev_kv {
                    self.record_kvs(
                        before,
                        write.span,
                        (&response.prev_kvs, true),
                        Shown::Complete,
                    );
                } else if write.span.is_one() {
                    self.record(before, write.span, |_| Some(Shown::Exists));
                }
            }
            Exchange::Txn(request, response) => {
                let mut path = TxnWalk::new(self.index, before, op);
                self.txn(&mut path, request, response.succeeded, &response.responses);
            }
            Exchange::Range(..)
            | Exchange::Compact(..)
            | Exchange::LeaseGrant(..)
            | Exchange::LeaseRevoke(..)
            | Exchange::LeaseKeepAlive(..)
            | Exchange::LeaseTimeToLive(..)
            | Exchange::LeaseLeases(..) => {}
        }
    }

    fn put(&mut self, revision: i64, span: Span) {
        self.facts_mut(span).iter_mut().for_each(|known| known.puts.push(revision));
    }

    fn delete(&mut self, revision: i64, span: Span) {
        self.facts_mut(span).iter_mut().for_each(|known| known.deletes.push(revision));
    }

    /// Records a list of key-values and, if it is complete, that the span's other keys are absent.
    /// Entries of an unsorted list may be missed, but such a response is invalid in any state.
    fn record_kvs(
        &mut self,
        at: i64,
        span: Span,
        (kvs, is_complete): (&[KeyValue], bool),
        show: fn(KeyMetadata) -> Shown,
    ) {
        let keys = &self.index.keys;
        self.record(at, span, |key| {
            let bytes = keys.bytes(key);
            match kvs.binary_search_by(|kv| (*kv.key).cmp(bytes)) {
                Ok(position) => Some(show(KeyMetadata::from(&kvs[position]))),
                Err(_) => is_complete.then_some(Shown::Absent),
            }
        });
    }

    /// Records a fact for each key of a span. Only the first fact after each gap is ever used, so
    /// the others are dropped.
    fn record(&mut self, at: i64, span: Span, shown: impl Fn(KeyId) -> Option<Shown>) {
        let gaps = self.uncertain.gaps_up_to(at);
        for position in self.uncertain.positions(span) {
            let facts = &mut self.known[position].facts;
            let is_needed =
                facts.last().map_or(0, |last| last.gaps) < gaps && self.remaining_capacity > 0;
            if let Some(shown) = is_needed.then(|| shown(self.uncertain.keys[position])).flatten() {
                facts.push(Fact { at, gaps, shown });
                self.remaining_capacity -= 1;
            }
        }
    }
}

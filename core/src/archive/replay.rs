//! Rebuilds a store from a base and entries, with the store's own code and no timers.
//!
//! After each entry, the revision and the state hash must be those that the member recorded. So
//! any generation of the same history can supply an entry, and no other can.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;
use prost::Message;

use super::catalog::{Generation, Object};
use super::chain::Chain;
use super::format::{GenerationId, Item, Mark};
use super::objects::{Objects, Read, Source};
use super::outcome::Flaw;
use crate::api::wire::Command;
use crate::api::wire::command::Action;
use crate::entry::Entry;
use crate::quorum::Configuration;
use crate::request::{check, requester};
use crate::store::{Left, Loader, Reader, Store};
use crate::types::{Index, LeaseId};
use crate::version::Running;

/// The number of changes per step of removing compacted history.
const SWEEP_BUDGET: usize = 10_000;
/// A replay prefers another generation at its first unusable segment, because each may take minutes
/// to time out. Planning is costly too, so later changes need this many failures in a row.
const MAX_FAILURES: usize = 3;

/// The positions of the chains that lead to a state, each with the last index to take from it.
pub(super) type Route = [(usize, Index)];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Progress {
    Applied,
    /// No usable object on the route has the next entry.
    Ended,
    /// The entry's segment is now rejected, and the store is invalid.
    Failed,
}

#[derive(Debug)]
pub(super) struct Replay<'a> {
    pub store: Store,
    pub mark: Mark,
    /// The generation of the base.
    pub generation: GenerationId,
    /// The announced segments, each with the last index to take from it.
    planned: VecDeque<(&'a Object, Index)>,
    entries: VecDeque<(&'a Object, Item)>,
    failures: usize,
    max_failures: usize,
}

impl<'a> Replay<'a> {
    /// Loads a generation's base, if it is usable, and plans to read its entries up to `until`.
    pub(crate) fn load<S: Source>(
        generation: &'a Generation,
        until: Index,
        objects: &mut Objects<'_, S>,
    ) -> Read<Option<Self>, S> {
        let parts = generation.base();
        let (Some(identity), Some(last), [_, ..]) =
            (generation.identity(), parts.last(), objects.usable(generation))
        else {
            return Ok(None);
        };
        let planned = plan(parts, generation.after(last), until, objects);
        let (mut reader, mark) = (Reader::new(identity.cluster, Loader::new()), last.name.mark);
        for part in parts {
            let Some(items) = objects.read(part)? else { return Ok(None) };
            if let Err(error) = items.iter().try_for_each(|(_, chunk)| reader.part(chunk)) {
                objects.reject(part, Flaw::Snapshot(error));
                return Ok(None);
            }
        }
        let store = reader.finish(mark.id).map_err(|it| objects.reject(last, Flaw::Snapshot(it)));
        let Ok(mut store) = store else { return Ok(None) };
        store.keep_v2_events(objects.v2_limits);
        let (generation, entries) = (generation.id(), VecDeque::new());
        Ok(Some(Self { store, mark, generation, planned, entries, failures: 0, max_failures: 1 }))
    }

    /// Applies the next entry. With an empty route, it uses only the generation of the base.
    pub(crate) fn advance<S: Source>(
        &mut self,
        route: &Route,
        chains: &mut [Chain<'a>],
        objects: &mut Objects<'_, S>,
    ) -> Read<Progress, S> {
        let next = self.mark.id.index.next();
        loop {
            if let Some((segment, item)) = self.entries.pop_front() {
                if let Err(flaw) = apply(&mut self.store, &item) {
                    objects.reject(segment, flaw);
                    return Ok(Progress::Failed);
                }
                self.mark = item.0;
                return Ok(Progress::Applied);
            }
            self.remove_compacted();
            if let Some(&(segment, until)) = self.planned.front().filter(|it| it.0.start() < next) {
                self.planned.pop_front();
                let is_usable = self.enqueue(segment, until, objects)?;
                self.failures = if is_usable { 0 } else { self.failures + 1 };
                if self.failures >= self.max_failures {
                    (self.failures, self.max_failures) = (0, MAX_FAILURES);
                    self.planned.clear();
                }
                continue;
            }
            let mut open = route.iter().filter(|(_, until)| next <= *until);
            let copy = open.find_map(|it| Some((chains[it.0].segment_with(next, objects)?, it.1)));
            let Some(((generation, segment), until)) = copy else { return Ok(Progress::Ended) };
            if self.enqueue(segment, until, objects)? && self.planned.is_empty() {
                self.planned = plan(&[], generation.after(segment), until, objects);
            }
        }
    }

    /// Removes the compacted history.
    pub(crate) fn remove_compacted(&mut self) {
        while self.store.remove_compacted(SWEEP_BUDGET).left == Left::More {}
    }

    /// Reads the entries that follow the current state. Returns whether the segment is usable.
    fn enqueue<S: Source>(
        &mut self,
        segment: &'a Object,
        until: Index,
        objects: &mut Objects<'_, S>,
    ) -> Read<bool, S> {
        let Some(items) = objects.read(segment)? else { return Ok(false) };
        let wanted = self.mark.id.index.next()..=until;
        let items = items.into_iter().filter(|(mark, _)| wanted.contains(&mark.id.index));
        self.entries.extend(items.map(|item| (segment, item)));
        Ok(true)
    }
}

/// Announces `parts` and the segments up to `until`, and returns the latter.
fn plan<'a, S: Source>(
    parts: &'a [Object],
    segments: &'a [Object],
    until: Index,
    objects: &mut Objects<'_, S>,
) -> VecDeque<(&'a Object, Index)> {
    let needed = segments.iter().take_while(|it| it.start() < until);
    let needed = Vec::from_iter(needed.filter(|it| !objects.is_rejected(it)));
    let all = parts.iter().chain(needed.iter().copied());
    objects.source.will_replay(&Vec::from_iter(all.map(|it| &it.listed)));
    needed.into_iter().map(|segment| (segment, until)).collect()
}

fn apply(store: &mut Store, (mark, command): &Item) -> Result<(), Flaw> {
    // The store may retain a slice of the command, which must not pin the whole segment.
    let command = Bytes::copy_from_slice(command);
    // Apply asserts these conditions, because it trusts the log.
    if mark.id.index != store.applied().index.next() || mark.id.term < store.applied().term {
        return Err(Flaw::Malformed);
    }
    let decoded = Command::decode(command.clone()).map_err(|_| Flaw::Malformed)?;
    if !is_applicable(&decoded, store) {
        return Err(Flaw::Malformed);
    }
    if !decoded.action.map_or(command.is_empty(), |action| check(&action).is_ok()) {
        return Err(Flaw::Unsupported);
    }
    store.replay(&Entry { index: mark.id.index, term: mark.id.term, command });
    if Mark::of(store, mark.unix_ms) == *mark { Ok(()) } else { Err(Flaw::Diverged) }
}

/// Validates the fields that the proposing member fills in. `check` covers those of the client.
fn is_applicable(command: &Command, store: &Store) -> bool {
    match &command.action {
        Some(Action::LeaseGrant(grant)) => grant.id != 0 && grant.ttl >= 1,
        Some(Action::LeaseCheckpoint(checkpoint)) => checkpoint.leases.iter().all(|it| {
            let lease = store.lease(LeaseId(it.id)).filter(|lease| lease.since.0 == it.since);
            lease.zip(it.remaining).is_none_or(|(lease, left)| (1..=lease.ttl.0).contains(&left))
        }),
        Some(Action::Configuration(new)) => {
            let ids: BTreeSet<_> = new.members.iter().map(|member| member.id).collect();
            !ids.is_empty() && ids.len() == new.members.len()
        }
        Some(Action::Voters(voters)) => Configuration::from(voters)
            .all()
            .all(|id| store.members().iter().any(|it| it.id == id.0)),
        Some(Action::MemberChange(_)) => requester(command).is_some(),
        Some(Action::Running(running)) => Running::try_from(*running).is_ok(),
        Some(_) | None => true,
    }
}

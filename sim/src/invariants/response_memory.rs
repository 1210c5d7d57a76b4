//! A response waits, is canceled or loses its pin only for a cause that really exists.
//!
//! | A response | Only if |
//! |---|---|
//! | Waits for the large pool | The pool lacks the memory for it, or for one that may precede it |
//! | Waits for the small pool, or is canceled while it waits | That pool is full, and its own client has left its share unread |
//! | Is canceled while it holds memory | Its client has stalled, and another response waits for that memory |
//! | Loses its pin | Its client has stalled for longer, and readers keep compacted history |
//!
//! A response that is being sent reserves only its references and its smallest pieces, so slow
//! readers fill no pool with their values. Those that they keep fit beside the reservations.
//! Conversely, no response keeps waiting for the memory of a stalled client, or for the first load
//! of a value while a slow client keeps one.

use std::collections::BTreeSet;

use quorate_core::router::ResponseAction;

use crate::base::time::{Micros, Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::response_memory::{Budget, Owner, Ticket};
use crate::cluster::slow_readers::SlowReaders;
use crate::cluster::sweeper::has_compacted_history;
use crate::cluster::{Cluster, Name};

pub(crate) struct ResponseMemory;

impl Checker for ResponseMemory {
    fn on_response_wait(&mut self, cluster: &Cluster, member: usize, owner: Owner) -> Check {
        check(cluster, member, |pools| pools.check_stream(owner))
    }

    fn on_response_memory(&mut self, cluster: &Cluster, member: usize) -> Check {
        check(cluster, member, |pools| {
            pools.check_waits()?;
            pools.check_totals()?;
            pools.check_values()
        })
    }

    fn on_response_action(
        &mut self,
        cluster: &Cluster,
        member: usize,
        owner: Owner,
        action: ResponseAction,
    ) -> Check {
        let compacts = cluster.hosts[member].store().is_some_and(has_compacted_history);
        check(cluster, member, |pools| match action {
            ResponseAction::Cancel => pools.check_cancel(owner),
            ResponseAction::Unpin if compacts => {
                pools.check_stalled("unpins", owner, pools.budget.limits.pin_timeout.0 * TICK)
            }
            ResponseAction::Unpin => Err(format!("unpins {owner}, although no compaction waits")),
            _ => Ok(()),
        })
    }

    fn on_clients_checked(&mut self, cluster: &Cluster, member: usize) -> Check {
        check(cluster, member, |pools| {
            pools.check_no_wait_for_stalled()?;
            // This also holds if the core has set no deadline, but one may be about to expire.
            pools.check_no_wait_for_slow(2 * pools.slow_time())
        })
    }

    fn on_values_shared(&mut self, cluster: &Cluster, member: usize) -> Check {
        check(cluster, member, |pools| pools.check_no_wait_for_slow(pools.slow_time()))
    }
}

type Finding = Result<(), String>;

fn check(cluster: &Cluster, member: usize, rule: impl FnOnce(Pools) -> Finding) -> Check {
    let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
    rule(Pools { budget: &running.budget, readers: &running.readers, now: cluster.now }).or_else(
        |what| Violation::of(Invariant::ResponseMemory, format!("{} {what}", Name(member))),
    )
}

/// The tickets of one member at one instant.
#[derive(Clone, Copy)]
struct Pools<'a> {
    budget: &'a Budget,
    readers: &'a SlowReaders,
    now: Micros,
}

impl<'a> Pools<'a> {
    fn tickets(self) -> impl Iterator<Item = (Owner, &'a Ticket)> {
        self.budget.tickets.iter().map(|(owner, ticket)| (*owner, ticket))
    }

    fn holders(self, is_large: bool) -> impl Iterator<Item = (Owner, &'a Ticket)> {
        self.tickets().filter(move |(_, it)| it.waiting.is_none() && it.is_large == is_large)
    }

    fn held(self, is_large: bool, by: impl Fn(Owner) -> bool) -> usize {
        self.holders(is_large).filter(|(owner, _)| by(*owner)).map(|(_, it)| it.max_bytes).sum()
    }

    fn held_by_client(self, is_large: bool, owner: Owner) -> usize {
        self.held(is_large, |other| other.connection() == owner.connection())
    }

    /// Whether a client must read its small responses before it gets any more.
    fn must_read(self, owner: Owner) -> bool {
        self.held_by_client(false, owner) >= self.budget.limits.small
            && self.held(false, |_| true) >= self.budget.limits.capacity / 4
    }

    /// Each client's oldest wait for each pool, oldest first, unless the client itself causes it.
    fn queue(self) -> Vec<(Owner, &'a Ticket)> {
        let mut all: Vec<_> = self.tickets().filter(|(_, it)| it.waiting.is_some()).collect();
        all.sort_by_key(|(_, ticket)| ticket.waiting);
        let mut seen = BTreeSet::new();
        all.retain(|(owner, ticket)| {
            seen.insert((owner.connection(), ticket.is_large)) && !self.must_read(*owner)
        });
        all
    }

    fn check_waits(self) -> Finding {
        let (queue, capacity) = (self.queue(), self.budget.limits.capacity);
        if let Some((owner, ticket)) = queue.iter().find(|(_, it)| !it.is_large) {
            return Err(format!(
                "delays a small response of {} bytes to {owner}, whose client has {} bytes unread; \
                 expected no wait",
                ticket.bytes,
                self.held_by_client(false, *owner)
            ));
        }
        let free = capacity.saturating_sub(self.held(true, |_| true));
        // No later response precedes that of a client that holds nothing.
        let last = queue.iter().position(|(owner, _)| self.held_by_client(true, *owner) == 0);
        let candidates = &queue[..last.map_or(queue.len(), |last| last + 1)];
        let all_fit = candidates.iter().all(|(_, it)| it.max_bytes.min(capacity / 2) <= free);
        match candidates.last().filter(|_| all_fit) {
            Some((owner, ticket)) => Err(format!(
                "delays {owner}, which needs {} bytes, although {free} of {capacity} are free; \
                 expected no wait",
                ticket.bytes
            )),
            None => Ok(()),
        }
    }

    /// Watch streams have memory of their own, so that events do not wait for reads.
    fn check_stream(self, owner: Owner) -> Finding {
        let is_stream = |owner| matches!(owner, Owner::Stream(_));
        let (held, own) = (self.held(true, is_stream), self.budget.limits.capacity / 4);
        if is_stream(owner) && held < own {
            return Err(format!(
                "delays {owner}, although watch streams hold only {held} of their {own} bytes"
            ));
        }
        Ok(())
    }

    fn check_totals(self) -> Finding {
        let (reported, capacity) = (self.budget.reported_bytes(), self.budget.limits.capacity);
        let all = self.tickets().filter(|(_, it)| it.waiting.is_none());
        let (min, max) =
            all.fold((0, 0), |(min, max), (_, it)| (min + it.bytes, max + it.max_bytes));
        let values: usize = self.tickets().map(|(_, it)| it.value.borrowed).sum();
        // Larger pieces may take an eighth of the capacity.
        let (min, max) = (min + values, max + values + capacity / 8);
        if !(min..=max).contains(&reported) {
            let expected = reported.clamp(min, max);
            return Err(format!("reserves {reported} bytes for responses; expected {expected}"));
        }
        // A response above half the capacity may exceed it.
        let reads = self.holders(true).filter(|(owner, _)| matches!(owner, Owner::SlowReader(_)));
        let used: usize = reads.map(|(_, it)| it.bytes.min(capacity / 2)).sum();
        if used > capacity {
            return Err(format!("admits large reads of {used} bytes; expected at most {capacity}"));
        }
        Ok(())
    }

    /// Returns the readers that keep a value between two pieces, with its size.
    fn keepers(self) -> impl Iterator<Item = (Owner, &'a Ticket, usize)> {
        let kept = self.tickets().map(move |(owner, ticket)| match owner {
            Owner::SlowReader(number) => (owner, ticket, self.readers.kept_bytes(number)),
            Owner::Stream(_) => (owner, ticket, 0),
        });
        kept.filter(|(_, ticket, bytes)| *bytes > 0 && ticket.value.sent_since.is_some())
    }

    /// One value may be kept whatever its size, and so may a sixteenth of the capacity.
    fn check_values(self) -> Finding {
        let (capacity, kept) = (self.budget.limits.capacity, self.keepers().map(|it| it.2));
        let (count, bytes) = kept.fold((0, 0), |(count, sum), bytes| (count + 1, sum + bytes));
        let reserved: usize = self.holders(true).map(|(_, it)| it.bytes).sum();
        let max = capacity.saturating_sub(reserved).max(capacity / 16);
        if count > 1 && bytes > max {
            return Err(format!(
                "keeps {bytes} bytes of values for readers; expected at most {max}"
            ));
        }
        Ok(())
    }

    fn check_no_wait_for_slow(self, limit: Micros) -> Finding {
        let waiting = self.tickets().find(|(_, it)| it.value.wanted.is_some() && !it.value.is_lost);
        let sending_for = |it: &Ticket| it.value.sent_since.map_or(0, |since| self.now - since);
        let slow = self.keepers().find(|(_, it, _)| sending_for(it) > limit);
        match waiting.zip(slow) {
            Some(((owner, _), (keeper, ticket, _))) => Err(format!(
                "lets {owner} wait for the memory of a value that {keeper} has been reading for \
                 {}; expected its release",
                Span(sending_for(ticket))
            )),
            None => Ok(()),
        }
    }

    fn check_cancel(self, owner: Owner) -> Finding {
        let (ticket, timeout) = (&self.budget.tickets[&owner], self.stall_timeout());
        if let Some((_, since)) = ticket.waiting {
            let idle = self.now - since.max(self.released(owner));
            // The first check counts its whole period.
            if self.must_read(owner) && idle + self.budget.period >= timeout {
                return Ok(());
            }
            return Err(format!("cancels {owner}, which only waits for its turn"));
        }
        if !ticket.is_large || self.queue().is_empty() {
            return Err(format!("cancels {owner}, although no response waits for its memory"));
        }
        self.check_stalled("cancels", owner, timeout)
    }

    fn check_stalled(self, action: &str, owner: Owner, timeout: Micros) -> Finding {
        let stalled = self.budget.tickets[&owner].unread_since.map_or(0, |since| self.now - since);
        if stalled >= timeout {
            return Ok(());
        }
        let (stalled, timeout) = (Span(stalled), Span(timeout));
        Err(format!("{action} {owner} after a stall of {stalled}; expected at least {timeout}"))
    }

    fn check_no_wait_for_stalled(self) -> Finding {
        let stalled = self.holders(true).find(|(_, it)| it.seen_stalled >= self.stall_timeout());
        let Some((holder, ticket)) = stalled else { return Ok(()) };
        // A cancellation of this check can have blocked or unblocked a client.
        let has_changed = self.budget.released.values().any(|at| *at == self.now);
        match self.queue().first().filter(|_| !has_changed) {
            Some((owner, _)) => Err(format!(
                "lets {owner} wait for the memory of {holder}, which has stalled for {}; expected \
                 a cancellation",
                Span(ticket.seen_stalled)
            )),
            None => Ok(()),
        }
    }

    fn released(self, owner: Owner) -> Micros {
        self.budget.released.get(&owner.connection()).copied().unwrap_or_default()
    }

    /// The server's clients are slow after 200 ms, and stalled after 10 s.
    fn slow_time(self) -> Micros {
        self.stall_timeout() / 50
    }

    fn stall_timeout(self) -> Micros {
        self.budget.limits.stall_timeout.0 * TICK
    }
}

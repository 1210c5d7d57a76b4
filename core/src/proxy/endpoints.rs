//! Endpoint selection, and retries of failed endpoints.
//!
//! ```text
//!             failure              retry delay elapsed
//!   healthy ----------> failed ------------------------> probed in the background
//!      ^                  |                                     |
//!      |   success        | none is healthy: tried immediately  |
//!      +------------------+-------------------------------------+
//! ```
//! The TCP gateway balances its connections ([`Endpoints::next`]). The gRPC proxy sticks to one
//! member while it is healthy ([`Endpoints::next_sticky`]), so that its clients' reads do not go
//! back in time.
//!
//! A partitioned member fails a request only after seconds, and clients may all give up sooner. So
//! a call that ends without a response makes the proxy check that member with a request of its own.
//!
//! Difference from etcd: if no endpoint is healthy, etcd's gateway rejects all clients until its
//! next retry, up to a minute later. Here, each new connection tries them again.
//!
//! Invariants:
//! - A failed endpoint is chosen only if none is healthy.
//! - Among healthy endpoints, only those with the best priority are chosen.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::random::Random;
use crate::types::Ticks;

/// The minimum time between two checks of an endpoint whose calls are abandoned.
const CHECK_INTERVAL: Ticks = Ticks::from_millis(1000);

/// An endpoint, with a priority and weight as in a DNS SRV record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// The network address.
    pub address: Arc<str>,
    /// Lower values are preferred.
    pub priority: u16,
    /// The relative weight within a priority. If all are zero, selection is round-robin.
    pub weight: u16,
}

/// How an upstream request failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UpstreamFailure {
    /// The request never reached the member, or the member reports that it did not process it.
    Unsent,
    /// The connection broke before the response. The request may have been executed.
    Broken,
    /// The member responded that it is unavailable.
    Unserved,
}

/// A list of endpoints and their health.
#[derive(Clone, Debug)]
pub struct Endpoints {
    all: Vec<Slot>,
    retry_delay: Ticks,
    random: Random,
    /// The round-robin position.
    turn: usize,
    /// The sticky endpoint.
    current: Option<Arc<str>>,
    /// Whether a call to it was abandoned since its last check, and when the next may start.
    is_suspect: bool,
    next_check: Ticks,
}

#[derive(Clone, Debug)]
struct Slot {
    endpoint: Endpoint,
    /// The time of the last failure, or `None` if the endpoint is presumed healthy.
    failed: Option<Ticks>,
}

impl UpstreamFailure {
    /// Whether the request can be retried safely.
    #[must_use]
    pub const fn allows_repeat(self, is_read_only: bool) -> bool {
        matches!(self, Self::Unsent) || is_read_only
    }
}

impl Endpoint {
    /// Creates an endpoint with zero priority and weight.
    #[must_use]
    pub fn new(address: &str) -> Self {
        Self { address: Arc::from(address), priority: 0, weight: 0 }
    }
}

impl Endpoints {
    /// Creates a list in which all endpoints are presumed healthy.
    #[must_use]
    pub fn new(all: Vec<Endpoint>, retry_delay: Ticks, seed: u64) -> Self {
        let all: Vec<Slot> =
            all.into_iter().map(|endpoint| Slot { endpoint, failed: None }).collect();
        let mut random = Random::new(seed);
        // Several proxies with the same list begin at different endpoints.
        let turn = if all.is_empty() { 0 } else { random.below(all.len() as u64) as usize };
        Self {
            all,
            retry_delay,
            random,
            turn,
            current: None,
            is_suspect: false,
            next_check: Ticks(0),
        }
    }

    /// Replaces the list. Endpoints that remain keep their health.
    pub fn replace(&mut self, endpoints: Vec<Endpoint>) {
        let failed = |address: &Arc<str>| {
            let known = self.all.iter().find(|slot| slot.endpoint.address == *address);
            known.and_then(|slot| slot.failed)
        };
        let slots = endpoints.into_iter().map(|endpoint| {
            let failed = failed(&endpoint.address);
            Slot { endpoint, failed }
        });
        self.all = slots.collect();
    }

    /// Returns the number of endpoints.
    #[must_use]
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether there are no endpoints.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Iterates over all endpoints.
    pub fn iter(&self) -> impl Iterator<Item = &Endpoint> {
        self.all.iter().map(|slot| &slot.endpoint)
    }

    /// Picks the endpoint for a new connection, or returns `None` if all have been `tried`.
    pub fn next(&mut self, tried: &[Arc<str>]) -> Option<Arc<str>> {
        let is_untried = |slot: &&Slot| !tried.contains(&slot.endpoint.address);
        let best = self.all.iter().filter(is_untried).filter(|slot| slot.failed.is_none());
        let Some(best) = best.map(|slot| slot.endpoint.priority).min() else {
            // None is healthy. The one that failed longest ago is the most likely to have
            // recovered.
            let oldest = self.all.iter().filter(is_untried).min_by_key(|slot| slot.failed);
            return oldest.map(|slot| Arc::clone(&slot.endpoint.address));
        };
        let is_candidate = |slot: &Slot| {
            is_untried(&slot) && slot.failed.is_none() && slot.endpoint.priority == best
        };
        let candidates = (0..self.all.len()).filter(|index| is_candidate(&self.all[*index]));
        let chosen = self.choose(&candidates.collect::<Vec<_>>());
        Some(Arc::clone(&self.all[chosen].endpoint.address))
    }

    /// Picks the endpoint for a request, preferring the previous one if it is healthy and not yet
    /// `tried`.
    pub fn next_sticky(&mut self, tried: &[Arc<str>]) -> Option<Arc<str>> {
        if let Some(current) = &self.current
            && !tried.contains(current)
            && self.all.iter().any(|it| it.endpoint.address == *current && it.failed.is_none())
        {
            return Some(Arc::clone(current));
        }
        let next = self.next(tried)?;
        self.is_suspect &= self.current.as_ref() == Some(&next);
        self.current = Some(Arc::clone(&next));
        Some(next)
    }

    /// Whether `address` is the sticky endpoint.
    #[must_use]
    pub fn is_current(&self, address: &str) -> bool {
        self.current.as_deref() == Some(address)
    }

    /// Records a call that was canceled or timed out before its response.
    pub fn abandoned(&mut self, address: &str) {
        self.is_suspect |= self.is_current(address) && self.all.len() > 1;
    }

    /// Returns when the sticky endpoint needs a check, if it does.
    #[must_use]
    pub fn check_due_at(&self) -> Option<Ticks> {
        self.is_suspect.then_some(self.next_check)
    }

    /// Returns the endpoint to check now, if any. If it does not serve, call [`Self::failed`].
    pub fn begin_check(&mut self, now: Ticks) -> Option<Arc<str>> {
        if self.check_due_at()? > now {
            return None;
        }
        (self.is_suspect, self.next_check) = (false, Ticks(now.0 + CHECK_INTERVAL.0));
        self.current.clone()
    }

    /// Marks an endpoint as failed. Returns whether it was healthy before.
    pub fn failed(&mut self, address: &str, now: Ticks) -> bool {
        let Some(slot) = self.slot_mut(address) else { return false };
        slot.failed.replace(now).is_none()
    }

    /// Marks an endpoint as healthy. Returns whether it had failed.
    pub fn worked(&mut self, address: &str) -> bool {
        self.slot_mut(address).is_some_and(|slot| slot.failed.take().is_some())
    }

    /// Returns the failed endpoints that are due for a probe, and restarts their delays.
    pub fn due(&mut self, now: Ticks) -> Vec<Arc<str>> {
        let retry_delay = self.retry_delay;
        let is_due = |slot: &&mut Slot| {
            slot.failed.is_some_and(|failed| now.0.saturating_sub(failed.0) >= retry_delay.0)
        };
        let due = self.all.iter_mut().filter(is_due).map(|slot| {
            slot.failed = Some(now);
            Arc::clone(&slot.endpoint.address)
        });
        due.collect()
    }

    fn slot_mut(&mut self, address: &str) -> Option<&mut Slot> {
        self.all.iter_mut().find(|slot| &*slot.endpoint.address == address)
    }

    /// Picks one of `candidates` by weight, or round-robin if none has a weight.
    fn choose(&mut self, candidates: &[usize]) -> usize {
        let weight = |index: &usize| u64::from(self.all[*index].endpoint.weight);
        if candidates.iter().all(|index| weight(index) == 0) {
            let next = candidates.iter().find(|index| **index >= self.turn);
            let chosen = *next.or(candidates.first()).expect("there is a candidate");
            self.turn = chosen + 1;
            return chosen;
        }
        // Endpoints with zero weight should have a very small chance (RFC 2782).
        let share = |index: &usize| 100 * weight(index) + 1;
        let mut drawn = self.random.below(candidates.iter().map(share).sum());
        for index in candidates {
            match drawn.checked_sub(100 * u64::from(self.all[*index].endpoint.weight) + 1) {
                Some(rest) => drawn = rest,
                None => return *index,
            }
        }
        unreachable!("the shares add up to more than was drawn")
    }
}

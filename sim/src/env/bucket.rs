//! The object store of continuous backup, the way to it, and the wall clocks on both sides.
//!
//! Each member's connection changes its condition periodically. A request that fails may still
//! take effect, even shortly after its response.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;
use quorate_core::archive::{Listed, Source};

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND};

/// The time after which a request without a response fails.
pub(crate) const TIMEOUT: Micros = 500 * MILLI;
/// How long after its failure, or its process's exit, a request can still take effect.
pub(crate) const MAX_LATENESS: Micros = 100 * MILLI;
/// How long a condition or the offset of a clock lasts.
const PERIOD: Micros = 900 * MILLI;
const MAX_OFFSET: Micros = 10 * SECOND;
const EPOCH: Micros = 1_800_000_000 * SECOND;

/// The objects by name, with their modification times.
#[derive(Debug, Default)]
pub struct Bucket(pub BTreeMap<String, (Bytes, u64)>);

/// Returns the ID of the generation that an object belongs to.
pub(crate) fn generation_of(name: &str) -> &str {
    name.split('/').nth(1).unwrap_or_default()
}

/// Returns the index of the first entry in a segment.
pub(crate) fn first_index(name: &str) -> Option<u64> {
    u64::from_str_radix(name.split_once("/log/")?.1.split('-').next()?, 16).ok()
}

/// Returns the index of the last entry in an object.
pub(crate) fn last_index(name: &str) -> Option<u64> {
    u64::from_str_radix(name.rsplit('-').nth(4)?, 16).ok()
}

impl Bucket {
    /// Whether all parts of a generation's base exist.
    pub fn has_base(&self, generation: &str) -> bool {
        let prefix = format!("v1/{generation}/base/");
        let parts = self.list(&prefix);
        parts.last().is_some_and(|last| {
            last.name.ends_with(".last")
                && last.name.starts_with(&format!("{prefix}{:08x}", parts.len() - 1))
        })
    }

    /// Whether some entries lie between the generations that have a base, if none has lost an object.
    pub fn has_gap(&self) -> bool {
        let mut generations = BTreeMap::new();
        for name in self.0.keys() {
            if let Some(index) = last_index(name) {
                generations.entry(generation_of(name)).or_insert(index..index).end = index;
            }
        }
        generations.retain(|id, _| self.has_base(id));
        let mut ranges = Vec::from_iter(generations.into_values());
        ranges.sort_by_key(|range| range.start);
        let mut reached = ranges.first().map_or(0, |range| range.start);
        for range in ranges {
            if range.start > reached {
                return true;
            }
            reached = reached.max(range.end);
        }
        false
    }

    pub fn list(&self, prefix: &str) -> Vec<Listed> {
        let objects = self.0.range(prefix.to_owned()..).take_while(|it| it.0.starts_with(prefix));
        let listed = objects.map(|(name, (bytes, modified))| Listed {
            name: name.clone(),
            size: bytes.len() as u64,
            modified: *modified,
        });
        listed.collect()
    }
}

impl Source for &Bucket {
    type Error = Infallible;

    fn read(&mut self, object: &Listed) -> Result<Option<Bytes>, Infallible> {
        Ok(self.0.get(&object.name).map(|(bytes, _)| bytes.clone()))
    }
}

/// What happens to one request, as delays from its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Course {
    pub effect: Option<Micros>,
    pub response: Micros,
    pub succeeds: bool,
}

impl Course {
    pub(crate) const INSTANT: Self = Self { effect: Some(0), response: 0, succeeds: true };
    pub(crate) const REJECTED: Self = Self { effect: None, response: 0, succeeds: false };

    /// Draws the course of a request on `connection`.
    pub(crate) fn draw(connection: KeyedRng, now: Micros, request: u64) -> Self {
        let rng = connection.named("request").of(request);
        let latency = 1 + rng.below(60 * MILLI);
        let slow = Self { effect: Some(latency / 2), response: latency, succeeds: true };
        let ambiguous = |response| {
            let effect = rng.named("effect").below(response + MAX_LATENESS);
            let arrives = rng.named("arrives").below(3) > 0;
            Self { effect: arrives.then_some(effect), response, succeeds: false }
        };
        match connection.of(now / PERIOD).below(8) {
            0 => Self::REJECTED,
            1 => ambiguous(TIMEOUT),
            2 | 3 if rng.named("fails").below(3) == 0 => ambiguous(latency),
            2..=4 => slow,
            _ => Self::INSTANT,
        }
    }

    /// Also draws long outages, slow links, and single requests that hang on a good connection.
    pub(crate) fn draw_severe(connection: KeyedRng, now: Micros, request: u64) -> Self {
        let rng = connection.named("severe").of(request);
        match connection.named("condition").of(now / (2 * PERIOD)).below(8) {
            0 | 1 => Self::REJECTED,
            2 => {
                let response = TIMEOUT / 5 + rng.below(TIMEOUT / 4 * 3);
                Self { effect: Some(response), response, succeeds: true }
            }
            3 | 4 if rng.below(10) == 0 => {
                Self { effect: Some(0), response: TIMEOUT, succeeds: false }
            }
            3 | 4 => Self::INSTANT,
            _ => Self::draw(connection, now, request),
        }
    }

    /// Returns the course of this request if it is canceled after `timeout`.
    pub(crate) fn canceled_after(self, timeout: Micros) -> Self {
        if self.response <= timeout {
            return self;
        }
        let effect = self.effect.filter(|at| *at < timeout + MAX_LATENESS);
        Self { effect, response: timeout, succeeds: false }
    }
}

/// Reads a wall clock, in Unix milliseconds. With `jumps`, it is often seconds ahead or behind.
pub(crate) fn wall_clock(now: Micros, jumps: Option<KeyedRng>) -> u64 {
    let wrong = jumps.map(|rng| rng.of(now / PERIOD)).filter(|rng| rng.below(3) == 0);
    let offset = wrong.map_or(MAX_OFFSET, |rng| rng.named("offset").below(2 * MAX_OFFSET));
    (EPOCH + now + offset - MAX_OFFSET) / MILLI
}

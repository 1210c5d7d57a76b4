//! Loads start in order, share a thread until they are late, and mostly bypass a full cache.
//! Repeated loads come after all others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::store::QueuedLoad;

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::loader::{self, LoadDecision};
use crate::cluster::{Cluster, Name};

const MAX_QUEUE_TIME: Duration = Duration::from_millis(5);
const BYPASSES: u8 = 7;

/// The loads of each member's current process.
#[derive(Debug, Default)]
pub(crate) struct Loads(BTreeMap<usize, Process>);

#[derive(Debug, Default)]
struct Process {
    queued: BTreeSet<u64>,
    repeated: BTreeSet<u64>,
    threads: usize,
    bypasses: u8,
}

impl Checker for Loads {
    fn on_running(&mut self, _: &Cluster, member: usize) -> Check {
        self.0.remove(&member);
        Ok(())
    }

    fn on_load(&mut self, cluster: &Cluster, member: usize, decision: LoadDecision) -> Check {
        let max_threads = loader::max_threads(&cluster.plan.settings).get();
        let error = self.0.entry(member).or_default().follow(decision, max_threads);
        error.map_or(Ok(()), |it| Violation::of(Invariant::Loads, format!("{} {it}", Name(member))))
    }
}

impl Process {
    /// Records a decision, and returns what is wrong with it.
    fn follow(&mut self, decision: LoadDecision, max_threads: usize) -> Option<String> {
        match decision {
            LoadDecision::Queued(load, next) => {
                self.queued.insert(load);
                self.wait("new", next, self.threads.max(1))
            }
            LoadDecision::Repeated { load, starts_thread } => {
                self.repeated.insert(load);
                let expected = self.threads.max(1);
                self.threads += usize::from(starts_thread);
                let threads = self.threads;
                (threads != expected).then(|| {
                    format!("runs {threads} threads after a repeated load; expected {expected}")
                })
            }
            LoadDecision::Retried(load, next) => match (self.queued.contains(&load), next) {
                (true, Some(next)) => self.wait("late", next, max_threads.min(self.threads + 1)),
                (false, None) => None,
                (true, None) => Some(format!("left late load {load} queued; expected a retry")),
                (false, Some(_)) => Some(format!("retried running load {load}; expected a wait")),
            },
            LoadDecision::Taken(load) => {
                self.threads -= usize::from(load.is_none());
                let name = |it: Option<u64>| it.map_or("no load".into(), |it| format!("load {it}"));
                let oldest = self.queued.pop_first().or_else(|| self.repeated.pop_first());
                (load != oldest)
                    .then(|| format!("gave a thread {}; expected {}", name(load), name(oldest)))
            }
            LoadDecision::Bypassed if self.bypasses == 0 => {
                Some("let a load bypass the cache; expected an offer to the cache".to_owned())
            }
            LoadDecision::Bypassed => {
                self.bypasses -= 1;
                None
            }
            LoadDecision::Offered { .. } if self.bypasses > 0 => Some(format!(
                "let {} loads bypass a full cache; expected {BYPASSES}",
                BYPASSES - self.bypasses
            )),
            LoadDecision::Offered { found_cache_full } => {
                self.bypasses = if found_cache_full { BYPASSES } else { 0 };
                None
            }
        }
    }

    fn wait(&mut self, kind: &str, next: QueuedLoad, expected: usize) -> Option<String> {
        self.threads += usize::from(next.starts_thread);
        let (threads, delay) = (self.threads, next.retry_after);
        if threads != expected {
            return Some(format!(
                "runs {threads} threads after a {kind} load; expected {expected}"
            ));
        }
        (delay != MAX_QUEUE_TIME)
            .then(|| format!("retries a {kind} load after {delay:?}; expected {MAX_QUEUE_TIME:?}"))
    }
}

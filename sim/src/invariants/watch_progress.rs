//! A progress notification goes no further than the changes that the watch hub has received. The
//! store may be ahead of those.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::api::etcdserverpb::WatchResponse;
use quorate_core::watch::{Dispatch, WatchInput};
use quorate_timeline::Subject;

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name};

#[derive(Debug, Default)]
pub(crate) struct WatchProgress {
    /// The newest revision that each member's hub has received.
    received: BTreeMap<usize, i64>,
    /// The revision of each input of the current turn.
    offered: Vec<Option<i64>>,
}

impl Checker for WatchProgress {
    fn on_running(&mut self, cluster: &Cluster, member: usize) -> Check {
        self.received.extend(cluster.hosts[member].store().map(|store| (member, store.revision())));
        Ok(())
    }

    fn on_hub_inputs(&mut self, _: &Cluster, _: usize, inputs: &VecDeque<WatchInput>) -> Check {
        self.offered.clear();
        self.offered.extend(inputs.iter().map(published));
        Ok(())
    }

    fn on_hub_turn(&mut self, _: &Cluster, member: usize, taken: usize, _: &Dispatch) -> Check {
        let received = self.received.entry(member).or_default();
        *received = self.offered[..taken].iter().flatten().copied().fold(*received, i64::max);
        Ok(())
    }

    fn on_hub_response(&mut self, _: &Cluster, member: usize, response: &WatchResponse) -> Check {
        let received = self.received[&member];
        let shown = response.header.as_ref().map_or(0, |header| header.revision);
        let progress = !response.created && !response.canceled && response.events.is_empty();
        if progress && shown > received {
            let what = format!(
                "{} reports watch progress at revision {shown}; expected at most {received}, the \
                 last revision whose events it has dispatched",
                Name(member)
            );
            return Err(Violation::new(Invariant::WatchBookmarkable, what)
                .about([Subject::Revision(shown), Subject::Member(member)]));
        }
        Ok(())
    }
}

/// The newest revision that the hub knows after an input.
fn published(input: &WatchInput) -> Option<i64> {
    match input {
        WatchInput::Published { revision, .. } | WatchInput::Installed { revision, .. } => {
            Some(*revision)
        }
        WatchInput::Open { .. }
        | WatchInput::Close(_)
        | WatchInput::Now { .. }
        | WatchInput::Auth(_)
        | WatchInput::Create(..)
        | WatchInput::Cancel(..)
        | WatchInput::Progress(_)
        | WatchInput::History(_)
        | WatchInput::Compacted(_)
        | WatchInput::Drained { .. }
        | WatchInput::Leader { .. }
        | WatchInput::Tick(_)
        | WatchInput::Stop => None,
    }
}

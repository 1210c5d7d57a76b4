//! Changes, reads and waits of the v2 API agree with a model that follows the Raft log.

mod model;

use quorate_core::api::wire::V2Node;
use quorate_core::api::wire::command::Action;
use quorate_core::api::{Response as Applied, V2Reason, V2Response};
use quorate_core::request::RequestOutcome;
use quorate_core::router::{Response, V2Get, V2Wait};

use self::model::Model;
use crate::base::counters::Counter;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{AppliedEntry, Check, Checker};
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::{Cluster, Name, v2_expiry};
use crate::workloads::v2::{draw_get, draw_wait};

/// The error codes and messages with which etcd 3.4 rejects changes.
const ETCD_ERRORS: [(u16, &str); 7] = [
    (100, "Key not found"),
    (101, "Compare failed"),
    (102, "Not a file"),
    (104, "Not a directory"),
    (105, "Key already exists"),
    (107, "Root is read only"),
    (108, "Directory not empty"),
];

/// The expected v2 keys.
#[derive(Debug, Default)]
pub(crate) struct V2Keys {
    model: Model,
}

impl Checker for V2Keys {
    /// Applies a new entry to the model, which must produce the same result.
    fn on_first_apply(&mut self, cluster: &Cluster, _: usize, applied: &AppliedEntry) -> Check {
        let AppliedEntry { command, effects, .. } = *applied;
        let Some(Action::V2Change(change)) = &command.action else { return Ok(()) };
        let [(_, RequestOutcome::Applied(Ok(Applied::V2(actual))))] = &effects.answers[..] else {
            return Ok(()); // An alarm is raised.
        };
        let expected = self.model.apply(change);
        let outcome = actual.outcome.as_ref().map_err(|error| error.reason);
        if let Err(reason) = outcome {
            let (code, text) = (reason.code(), reason.to_string());
            assert!(ETCD_ERRORS.contains(&(code, &text)), "etcd has no reason {code}, {text}");
        }
        if outcome == expected.as_ref().map_err(|reason| *reason) {
            cluster.out.tally(Counter::V2Events, u64::from(expected.is_ok()));
            return Ok(());
        }
        let what = format!(
            "the v2 request {} results in {}",
            wording::brief(change),
            wording::contrast(&outcome, &expected)
        );
        Violation::of(Invariant::ReplicaEquality, what)
    }

    /// Compares the response to a read or a wait with the model at the response's index.
    fn on_response(
        &mut self,
        cluster: &Cluster,
        member: usize,
        origin: CallOrigin,
        actual: &CallResult,
    ) -> Check {
        let CallOrigin::V2(number, since) = origin else { return Ok(()) };
        let Ok(Response::V2(response)) = actual else { return Ok(()) };
        let next = response.next_watch_index(since);
        let V2Response { index, outcome } = (**response).clone();
        let outcome = outcome.map_err(|error| error.reason);
        let rng = cluster.keyed_rng("v2").of(u64::from(number));
        let what = if rng.named("kind").below(8) < 2 {
            let V2Get { path, recursive, .. } = draw_get(rng);
            let expected = self.model.read(&path, recursive, index);
            let actual = outcome.map(|event| flatten(event.and_then(|event| event.node)));
            (actual != expected).then(|| {
                format!(
                    "responds to a v2 GET of {path} at index {index} with {}",
                    wording::contrast(&actual, &expected)
                )
            })
        } else {
            let V2Wait { path, recursive, .. } = draw_wait(rng, 0);
            let from = if since == 0 { index + 1 } else { since };
            let (may, must) = self.model.cleared(index, v2_expiry::v2_limits(cluster));
            let cleared = Err(V2Reason::HistoryCleared);
            let expected = if from < must || (from < may && outcome == cleared) {
                cleared
            } else {
                Ok(self.model.first_match(&path, recursive, from, index).cloned())
            };
            let event = expected.as_ref().ok().and_then(Option::as_ref);
            let after_event = event.and_then(|event| Some(event.node.as_ref()?.modified + 1));
            // A wait that finds no event has covered everything up to the response's index.
            let same = outcome == expected && next == after_event.unwrap_or(from.max(index + 1));
            (!same).then(|| {
                format!(
                    "responds to a v2 watch of {path} from index {from} to {index} with the \
                     event and next index {}",
                    wording::contrast(
                        &(&outcome, next),
                        &(&expected, after_event.unwrap_or(from.max(index + 1)))
                    )
                )
            })
        };
        cluster.out.tally(Counter::V2Reads, 1);
        if let Some(what) = what {
            let what = format!("{} {what}", Name(member));
            return Violation::of(Invariant::ReplicaEquality, what);
        }
        Ok(())
    }
}

/// Returns a node and all its descendants.
fn flatten(node: Option<V2Node>) -> Vec<V2Node> {
    let Some(mut node) = node else { return Vec::new() };
    let inside = std::mem::take(&mut node.nodes);
    let inside = inside.into_iter().flat_map(|node| flatten(Some(node)));
    std::iter::once(node).chain(inside).collect()
}

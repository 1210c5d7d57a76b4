//! Operators that change and read keys of API version 2, and others that wait for what becomes of them, in plans
//! with such keys.
//!
//! ```text
//!   change   /a/b          -->  set, index 7           \
//!   read     /a            -->  what is there at 7      > as the model says, which follows the log
//!   wait     from 5 for /a -->  the event with index 7 /
//! ```
//! That all members have the same keys, and find them after a restart, follows from the equality of their
//! stores.
//!
//! Not here: the model (`v2_keys/model.rs`), when the leader ends keys (core's `V2Expiry`).

mod model;

use quorate_core::actors::V2Expiry;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::v2_change::Change;
use quorate_core::api::wire::{Command, V2Change, V2Delete, V2Node, V2Put};
use quorate_core::api::{Failure, Response as Applied, V2Answer, V2Reason};
use quorate_core::raft::RoleKind;
use quorate_core::request::Answer;
use quorate_core::router::{Call, Caller, Request, Response, V2Get, V2Wait};
use quorate_core::store::{Effects, Store, V2Limits};

use super::boot::setting_or;
use super::calls::CallOrigin;
use super::{Name, World};
use crate::clock::{MILLI, TICK};
use crate::counters::Counter;
use crate::fate::Fate;
use crate::plan::{Fault, FaultKind};
use crate::verdict::{Invariant, Violation};

pub use model::Model as V2Model;

/// One in so many calls of clients is accompanied by such a request.
const EVERY: u64 = 3;

/// Some keys end at multiples of this, in milliseconds.
const COARSE: i64 = 500;

/// Why etcd 3.4 refuses changes, by number and text.
const REASONS: [(u16, &str); 7] = [
    (100, "Key not found"),
    (101, "Compare failed"),
    (102, "Not a file"),
    (104, "Not a directory"),
    (105, "Key already exists"),
    (107, "Root is read only"),
    (108, "Directory not empty"),
];

/// The end of keys, as far as a process sees to it.
#[derive(Clone, Copy, Debug, Default)]
pub struct V2Ends {
    /// Whether its command was not answered yet.
    is_asked: bool,
    /// Whether the last one got lost.
    is_lost: bool,
    /// Ticks until it looks again.
    rest: u64,
}

impl V2Ends {
    /// Another key is the next one to end.
    pub const fn look_again(&mut self) {
        self.rest = 0;
    }
}

impl World {
    /// Sometimes changes a key, reads one, or waits for a change, next to the call of this number.
    pub(super) fn use_v2_sometimes(&mut self, member: usize, number: u32) {
        let fate = self.fate("v2").of(u64::from(number));
        if self.plan.settings.v2_keys == 0 || fate.below(EVERY) > 0 {
            return;
        }
        let (now, index) = (self.v2_clock(member), self.v2_model.index());
        let request = match fate.named("kind").below(8) {
            0 | 1 => Request::V2Get(draw_get(fate)),
            2..5 => Request::V2Wait(draw_wait(fate, index)),
            _ => {
                let change = Some(draw_change(fate, now, index));
                Request::V2Change(V2Change { path: path(fate), change })
            }
        };
        // What is judged depends on what was asked, and not on how the model goes on.
        let since = if let Request::V2Wait(wait) = &request { wait.since } else { 0 };
        let call = self.call_of_operator(request);
        self.put_call(member, CallOrigin::V2(number, since), call);
    }

    /// Which events members keep for those who wait.
    pub(super) fn v2_limits(&self) -> V2Limits {
        let (settings, real) = (&self.plan.settings, V2Limits::default());
        V2Limits {
            events: setting_or(settings.v2_events, real.events),
            bytes: setting_or(settings.v2_bytes, real.bytes),
        }
    }

    /// The clock of a member, in milliseconds.
    fn v2_clock(&self, member: usize) -> i64 {
        (self.hosts[member].clock.local(self.now) / MILLI).cast_signed()
    }

    /// An entry was applied for the first time: the model follows, and must come to the same.
    pub(super) fn follow_v2(
        &mut self,
        command: &Command,
        effects: &Effects,
    ) -> Result<(), Violation> {
        let Some(Action::V2Change(change)) = &command.action else { return Ok(()) };
        let [(_, Answer::Applied(Ok(Applied::V2(told))))] = &effects.answers[..] else {
            return Ok(()); // An alarm is raised.
        };
        let expected = self.v2_model.apply(change);
        let outcome = told.outcome.as_ref().map_err(|refusal| refusal.reason);
        if let Err(reason) = outcome {
            let (code, text) = (reason.code(), reason.to_string());
            assert!(REASONS.contains(&(code, &text)), "etcd has no reason {code}, {text}");
        }
        if outcome == expected.as_ref().map_err(|reason| *reason) {
            self.counters.add(Counter::V2Events, u64::from(expected.is_ok()));
            return Ok(());
        }
        let what = format!("{change:?} comes to {outcome:?}, which should be {expected:?}");
        Violation::of(Invariant::ReplicaEquality, what)
    }

    /// Holds the answer to a read or a wait against the model, at the index that it shows.
    pub(super) fn tell_v2(
        &mut self,
        member: usize,
        (number, since): (u32, u64),
        told: Result<Response, Failure>,
    ) {
        let Ok(Response::V2(answer)) = told else { return };
        let next = answer.go_on(since);
        let V2Answer { index, outcome } = *answer;
        let outcome = outcome.map_err(|refusal| refusal.reason);
        let fate = self.fate("v2").of(u64::from(number));
        let what = if fate.named("kind").below(8) < 2 {
            let V2Get { path, recursive, .. } = draw_get(fate);
            let expected = self.v2_model.read(&path, recursive, index);
            let told = outcome.map(|event| all(event.and_then(|event| event.node)));
            (told != expected).then(|| format!("shows {told:?} at {index}, and not {expected:?}"))
        } else {
            let V2Wait { path, recursive, .. } = draw_wait(fate, 0);
            let from = if since == 0 { index + 1 } else { since };
            let (may, must) = self.v2_model.cleared(index, self.v2_limits());
            let cleared = Err(V2Reason::HistoryCleared);
            let expected = if from < must || (from < may && outcome == cleared) {
                cleared
            } else {
                Ok(self.v2_model.heard(&path, recursive, from, index).cloned())
            };
            let event = expected.as_ref().ok().and_then(Option::as_ref);
            let behind = event.and_then(|event| Some(event.node.as_ref()?.modified + 1));
            // Whoever finds nothing has seen all up to the index that he is shown.
            let same = outcome == expected && next == behind.unwrap_or(from.max(index + 1));
            (!same).then(|| {
                format!(
                    "tells {outcome:?} from {from} to {index}, and then {next}; not {expected:?}"
                )
            })
        };
        self.counters.count(Counter::V2Answers);
        if let Some(what) = what {
            let what = format!("{} {what}", Name(member));
            self.fail(Violation { invariant: Invariant::ReplicaEquality, what });
        }
    }

    /// Time has passed for a member, which may lead and see to the end of keys.
    pub(super) fn pass_v2_time(&mut self, member: usize, ticks: u64) {
        if self.plan.settings.v2_keys == 0 {
            return;
        }
        let now = self.v2_clock(member);
        let Some(running) = self.hosts[member].running() else { return };
        let ends = &mut running.v2_ends;
        ends.rest = ends.rest.saturating_sub(ticks);
        if ends.is_asked || ends.rest > 0 {
            return;
        }
        let leads = running.view.role == RoleKind::Leader;
        let lost = std::mem::take(&mut ends.is_lost);
        match V2Expiry::at(now, running.store.v2_next_end(), leads, lost) {
            V2Expiry::Propose(until) => {
                ends.is_asked = true;
                let change = V2Change { path: "/".to_owned(), change: Some(Change::Expire(until)) };
                let call = Call { caller: Caller::System, request: Request::V2Change(change) };
                self.put_call(member, CallOrigin::V2End, call);
            }
            V2Expiry::Wait(time) => ends.rest = time.0,
            V2Expiry::Sleep => ends.rest = u64::MAX,
        }
    }

    /// Whether a member leads, and leaves keys there whose time is over. A clock that was set makes it late, and
    /// that is no fault of its own.
    pub(super) fn keeps_ended_v2_keys(&mut self, member: usize) -> bool {
        let is_set = |fault: &Fault| matches!(fault.what, FaultKind::Jump(..));
        let now = self.v2_clock(member);
        let leads = self.leader() == Some(member) && !self.plan.faults.iter().any(is_set);
        let next = self.hosts[member].store().and_then(Store::v2_next_end);
        leads && next.is_some_and(|end| end <= now)
    }

    /// The command of a member that ends keys was answered.
    pub(super) fn tell_v2_end(&mut self, member: usize, is_lost: bool) {
        if let Some(running) = self.hosts[member].running() {
            running.v2_ends = V2Ends { is_asked: false, is_lost, rest: 0 };
        }
    }
}

/// A node, and all that is in it.
fn all(node: Option<V2Node>) -> Vec<V2Node> {
    let Some(mut node) = node else { return Vec::new() };
    let inside = std::mem::take(&mut node.nodes);
    let inside = inside.into_iter().flat_map(|node| all(Some(node)));
    std::iter::once(node).chain(inside).collect()
}

fn path(fate: Fate) -> String {
    let paths = ["/a", "/a/b", "/a/_c", "/d/e", "/a/b", "/d/e", "/a/b/f", "/"];
    paths[fate.named("path").below(8) as usize].to_owned()
}

fn draw_get(fate: Fate) -> V2Get {
    let recursive = fate.named("recursive").below(2) == 0;
    V2Get { path: path(fate), recursive, serializable: fate.named("local").below(2) == 0 }
}

/// Mostly for anything, from one of the last changes on.
fn draw_wait(fate: Fate, newest: u64) -> V2Wait {
    let since = match fate.named("since").below(6) {
        5 => 0,
        back => newest.saturating_sub(back).max(1),
    };
    if fate.named("some").below(2) == 0 {
        return V2Wait { path: "/".to_owned(), recursive: true, since };
    }
    V2Wait { path: path(fate), recursive: fate.named("recursive").below(2) == 0, since }
}

fn draw_change(fate: Fate, now: i64, newest: u64) -> Change {
    let one_in = |name: &str, many| fate.named(name).below(many) == 0;
    let previous_index = if one_in("previous index", 8) {
        newest.saturating_sub(fate.named("back").below(4))
    } else {
        0
    };
    let previous_value = if one_in("previous value", 8) {
        fate.named("was").below(4).to_string()
    } else {
        String::new()
    };
    if one_in("delete", 5) {
        let (dir, recursive) = (one_in("dir", 3), one_in("recursive", 2));
        return Change::Delete(V2Delete { dir, recursive, previous_value, previous_index });
    }
    let lives = (fate.named("ttl").below(300) * TICK / MILLI).cast_signed();
    // Some keys end at the same moment, and some get their own moment again.
    let end = if one_in("full", 2) { (now + lives) / COARSE * COARSE } else { now + lives };
    let dir = one_in("dir", 8);
    let put = V2Put {
        value: if dir { String::new() } else { fate.named("value").below(4).to_string() },
        dir,
        exists: one_in("exists", 3).then(|| one_in("must", 2)),
        previous_value,
        previous_index,
        expiration: one_in("ends", 2).then_some(end),
        refresh: one_in("refresh", 8),
    };
    if one_in("append", 6) { Change::Append(put) } else { Change::Put(put) }
}

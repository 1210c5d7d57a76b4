//! Password verification, which takes time and runs in the order that the core chooses.

use std::collections::BTreeMap;

use quorate_core::api::Unavailable;
use quorate_core::limits::{Attempt, AuthQueue, Guess, Source};
use quorate_core::router::Route;

use super::event::Event;
use super::hooks::Hooks;
use super::router::{self, CallOrigin};
use super::{Cluster, responses};
use crate::base::counters::Counter;
use crate::base::time::{MILLI, Micros};

/// The duration of one verification.
const VERIFY_TIME: Micros = 2 * MILLI;
/// The maximum number of concurrent verifications.
const PARALLEL: usize = 2;
/// The number of passwords per million that clients mistype.
const MISTYPED_PPM: u32 = 100_000;

/// The pending authentication attempts of a process.
#[derive(Debug)]
pub(crate) struct PendingLogIns {
    /// Decides which attempt is verified next.
    pub order: AuthQueue,
    calls: BTreeMap<Attempt, (CallOrigin, Route)>,
    last: u64,
}

impl PendingLogIns {
    /// Creates an empty queue.
    pub(crate) fn new() -> Self {
        Self { order: AuthQueue::new(PARALLEL), calls: BTreeMap::new(), last: 0 }
    }
}

/// Queues a call for password verification.
pub(crate) fn await_password(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    origin: CallOrigin,
    route: Route,
) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let source = match origin {
        CallOrigin::Client(client, _) => Source(client as u64),
        _ => Source(u64::MAX),
    };
    let log_ins = &mut running.log_ins;
    log_ins.last += 1;
    let attempt = Attempt(log_ins.last);
    let guess = Guess(u128::from(log_ins.last).to_le_bytes());
    if log_ins.order.arrive(attempt, source, "itself", guess).is_err() {
        return responses::respond(
            cluster,
            hooks,
            member,
            origin,
            Err(Unavailable::TooManyRequests.into()),
        );
    }
    log_ins.calls.insert(attempt, (origin, route));
    check_passwords(cluster, member);
}

/// Begins the checks that are due.
pub(crate) fn check_passwords(cluster: &mut Cluster, member: usize) {
    let Some(boot) = cluster.hosts[member].boot() else { return };
    let mut due = Vec::new();
    if let Some(running) = cluster.hosts[member].running() {
        due.extend(std::iter::from_fn(|| running.log_ins.order.begin()));
    }
    for attempt in due {
        cluster.schedule_after(VERIFY_TIME, Event::PasswordChecked { host: member, boot, attempt });
    }
}

/// Completes a verification, and resumes or rejects its call.
pub(crate) fn password_checked(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    attempt: Attempt,
) {
    let is_correct =
        !cluster.keyed_rng("mistyped").of(member as u64).of(cluster.now).happens(MISTYPED_PPM);
    cluster.out.add(Counter::WrongPasswords, u64::from(!is_correct));
    let Some(running) = cluster.hosts[member].running() else { return };
    running.log_ins.order.finish(attempt, is_correct);
    if let Some((origin, mut route)) = running.log_ins.calls.remove(&attempt) {
        match route.verified(is_correct) {
            Ok(()) => router::advance(cluster, hooks, member, origin, route),
            Err(rejection) => {
                responses::respond(cluster, hooks, member, origin, Err(rejection.into()));
            }
        }
    }
    check_passwords(cluster, member);
}

//! Password verification, which takes time and runs in the order that the core chooses.

use std::collections::BTreeMap;

use quorate_core::api::Unavailable;
use quorate_core::limits::{Attempt, AuthQueue, Guess, Source};
use quorate_core::router::Route;

use super::event::Event;
use super::hooks::Hooks;
use super::origin::CallOrigin;
use super::{Cluster, Name, responses, router};
use crate::base::counters::Counter;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, TICK};
use crate::base::violation::{Invariant, Violation};

/// The duration of one verification.
const VERIFY_TIME: Micros = 2 * MILLI;
/// The maximum number of concurrent verifications.
const PARALLEL: usize = 2;
/// The number of passwords per million that clients mistype.
const MISTYPED_PPM: u32 = 100_000;
/// The share of wrong passwords that their client sends again in its next attempt, per million.
const REPEATED_PPM: u32 = 500_000;
/// Each wrong password has the number of the attempt that first sent it, counted from 1.
const RIGHT_PASSWORD: Guess = Guess([0; 16]);

/// The pending authentication attempts of a process.
#[derive(Debug)]
pub(crate) struct PendingLogIns {
    /// Decides which attempt is verified next.
    pub order: AuthQueue,
    calls: BTreeMap<Attempt, LogIn>,
    last: u64,
    /// The latest password from each source.
    passwords: BTreeMap<Source, Guess>,
}

#[derive(Debug)]
struct LogIn {
    origin: CallOrigin,
    route: Route,
    password: Guess,
}

impl PendingLogIns {
    /// Creates an empty queue.
    pub(crate) fn new() -> Self {
        Self {
            order: AuthQueue::new(PARALLEL),
            calls: BTreeMap::new(),
            last: 0,
            passwords: BTreeMap::new(),
        }
    }

    /// Decides which password a client sends in an attempt.
    fn next_password(&mut self, attempt: Attempt, source: Source, rng: KeyedRng) -> Guess {
        let previous = self.passwords.get(&source).copied().unwrap_or(RIGHT_PASSWORD);
        let password = if previous != RIGHT_PASSWORD && rng.named("repeated").happens(REPEATED_PPM)
        {
            previous
        } else if rng.named("mistyped").happens(MISTYPED_PPM) {
            Guess(u128::from(attempt.0).to_le_bytes())
        } else {
            RIGHT_PASSWORD
        };
        self.passwords.insert(source, password);
        password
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
    let rng = cluster.keyed_rng("password").of(member as u64).of(cluster.now);
    let Some(running) = cluster.hosts[member].running() else { return };
    let source = match origin {
        CallOrigin::Client(client, _) => Source(client as u64),
        _ => Source(u64::MAX),
    };
    let log_ins = &mut running.log_ins;
    log_ins.last += 1;
    let attempt = Attempt(log_ins.last);
    let password = log_ins.next_password(attempt, source, rng.of(attempt.0));
    if log_ins.order.arrive(attempt, source, "itself", password).is_err() {
        return responses::respond(
            cluster,
            hooks,
            member,
            origin,
            Err(Unavailable::TooManyRequests.into()),
        );
    }
    log_ins.calls.insert(attempt, LogIn { origin, route, password });
    check_passwords(cluster, member);
}

/// Begins the checks that are due, and schedules the rejection of repeated wrong passwords.
pub(crate) fn check_passwords(cluster: &mut Cluster, member: usize) {
    let Some(boot) = cluster.hosts[member].boot() else { return };
    let Some(running) = cluster.hosts[member].running() else { return };
    let log_ins = &mut running.log_ins;
    let repeats = log_ins.order.take_repeats();
    let rejects_right_password =
        repeats.iter().any(|(attempt, _)| log_ins.calls[attempt].password == RIGHT_PASSWORD);
    let due: Vec<Attempt> = std::iter::from_fn(|| log_ins.order.begin()).collect();
    if rejects_right_password {
        let what = format!(
            "{} rejects the right password as a repeated wrong one; expected it to be verified",
            Name(member)
        );
        cluster.report(Violation::of(Invariant::Permissions, what));
    }
    let checked = |attempt| Event::PasswordChecked { host: member, boot, attempt };
    for (attempt, delay) in repeats {
        cluster.out.count(Counter::RepeatedPasswords);
        cluster.schedule_after(delay.0 * TICK, checked(attempt));
    }
    for attempt in due {
        cluster.schedule_after(VERIFY_TIME, checked(attempt));
    }
}

/// Completes a verification or the delay of a repeat, and resumes or rejects its call.
pub(crate) fn password_checked(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    attempt: Attempt,
) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let LogIn { origin, mut route, password } =
        running.log_ins.calls.remove(&attempt).expect("an attempt is checked once");
    let is_correct = password == RIGHT_PASSWORD;
    // The queue ignores this for a repeat, which it never began.
    running.log_ins.order.finish(attempt, is_correct);
    cluster.out.add(Counter::WrongPasswords, u64::from(!is_correct));
    match route.verified(is_correct) {
        Ok(()) => router::advance(cluster, hooks, member, origin, route),
        Err(rejection) => responses::respond(cluster, hooks, member, origin, Err(rejection.into())),
    }
    check_passwords(cluster, member);
}

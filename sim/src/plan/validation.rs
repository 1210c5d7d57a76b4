//! Finds the lines of a plan that would not have their stated effect.
//!
//! Such a line would be ignored, or run with another value, or make a correct cluster fail. The plan
//! would then pass without testing anything, or blame the wrong party.

macro_rules! require {
    ($condition:expr, $($reason:tt)+) => {
        if $condition { Ok(()) } else { Err(format!($($reason)+)) }
    };
}

mod links;

use std::collections::{BTreeMap, BTreeSet};

use super::domain::MAX_TIME;
use super::{
    Actor, Fault, FaultKind, Op, Plan, Put, Request, Role, Setting, Settings, Target, Trigger, Txn,
    TxnOp, Who,
};
use crate::base::keyed_rng::ALWAYS;
use crate::base::time::{MILLI, Micros, SECOND, Span, TICK};
use crate::plan::lasting_fault::LastingFault;

/// The simulator numbers its own requests from here on, and renewals after their operation.
const MAX_OP_NUMBER: u32 = 999_999;
const MAX_RENEWALS: u32 = 100;
const MAX_VALUE_BYTES: u32 = 16 << 20;

/// A setting, or the index of a link latency, a fault or an operation.
#[derive(Clone, Copy)]
pub(crate) enum Line {
    Setting(&'static Setting),
    Latency(usize),
    Fault(usize),
    Op(usize),
}

pub(crate) struct Problem {
    pub line: Line,
    pub reason: String,
    pub severity: Severity,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Severity {
    /// The plan cannot run at all.
    Fatal,
    /// The line comes after the plan's duration. The run is the same without it.
    Unreached,
    /// Any other problem.
    Misleading,
}

type Valid = Result<(), String>;

impl Line {
    pub(crate) fn text(self, plan: &Plan) -> String {
        match self {
            Self::Setting(setting) => setting.line(&plan.settings),
            Self::Latency(index) => plan.latencies[index].to_string(),
            Self::Fault(index) => plan.faults[index].to_string(),
            Self::Op(index) => plan.ops[index].to_string(),
        }
    }
}

/// Returns the problems of a plan, at most one per line.
pub(crate) fn problems(plan: &Plan) -> Vec<Problem> {
    let (settings, mut problems) = (&plan.settings, Vec::new());
    let mut add = |line, checks: [Valid; 3]| {
        let severities = [Severity::Fatal, Severity::Unreached, Severity::Misleading];
        let failed =
            |(check, severity): (Valid, _)| Some(Problem { line, reason: check.err()?, severity });
        problems.extend(checks.into_iter().zip(severities).find_map(failed));
    };
    let mut scratch = Settings::DEFAULT;
    for setting in Settings::ALL {
        let in_range = (setting.parse)(&mut scratch, &(setting.print)(settings));
        let valid = in_range.and_then(|()| check_setting(setting, plan));
        add(Line::Setting(setting), [check_runnable(setting, settings), Ok(()), valid]);
    }
    for (index, line) in plan.latencies.iter().enumerate() {
        let valid = links::check_latency(line, &plan.latencies[..index], settings);
        add(Line::Latency(index), [Ok(()), Ok(()), valid]);
    }
    let mut ids = BTreeSet::new();
    for (index, fault) in plan.faults.iter().enumerate() {
        let unique = require!(ids.insert(fault.id), "another fault has this number");
        let (Trigger::At(start) | Trigger::Nth { after: start, .. }) = fault.when;
        let valid = unique.and_then(|()| check_fault(fault, settings));
        add(Line::Fault(index), [Ok(()), check_start(start, settings), valid]);
    }
    let (mut numbers, mut earliest_starts) = (BTreeSet::new(), BTreeMap::<u8, Micros>::new());
    for (index, op) in plan.ops.iter().enumerate() {
        let last = settings.clients.saturating_sub(1);
        let exists = require!(u64::from(op.client) <= last, "the clients are 0 to {last}");
        let unique = require!(numbers.insert(op.number), "another operation has this number");
        // Each think time starts at the client's previous response.
        let earliest = earliest_starts.entry(op.client).or_default();
        *earliest = earliest.saturating_add(op.think);
        let valid = unique.and_then(|()| check_op(op, settings));
        add(Line::Op(index), [exists, check_start(*earliest, settings), valid]);
    }
    problems
}

impl Plan {
    /// Removes the faults and operations that come after the plan's duration.
    pub fn remove_unreached(&mut self) {
        for problem in problems(self).iter().rev() {
            if problem.severity == Severity::Unreached {
                self.remove(problem.line);
            }
        }
    }

    /// Removes the faults, links and operations that the settings leave without effect.
    pub(crate) fn prune(&mut self) {
        let settings = &self.settings;
        let exists = |link: &(u8, u8)| links::check_numbers(&[*link], settings).is_ok();
        self.latencies.iter_mut().for_each(|line| line.links.retain(exists));
        for fault in &mut self.faults {
            // In so small a cluster, only the restart for making the copy happens.
            if let (FaultKind::OldCopy(target), ..3) = (&fault.what, settings.machines()) {
                (fault.what, fault.lasts) = (FaultKind::Crash(*target), MILLI);
            }
            // A stream holds back everything after a late packet.
            if let FaultKind::Reorder(target, rate, by) = fault.what
                && settings.has_peer_streams()
            {
                fault.what = FaultKind::Delay(target, rate, by);
            }
            if let FaultKind::Cut(links, _) = &mut fault.what {
                links.retain(exists);
            }
            if let FaultKind::CutRoles(roles, in_flight) = &mut fault.what {
                roles.retain(|link| links::check_link(*link, settings).is_ok());
                if let Some(numbers) = Role::numbered(roles) {
                    fault.what = FaultKind::Cut(numbers, *in_flight);
                }
            }
        }
        for problem in problems(self).iter().rev() {
            self.remove(problem.line);
        }
    }

    fn remove(&mut self, line: Line) {
        match line {
            Line::Latency(index) => drop(self.latencies.remove(index)),
            Line::Fault(index) => drop(self.faults.remove(index)),
            Line::Op(index) => drop(self.ops.remove(index)),
            Line::Setting(_) => {}
        }
    }
}

fn check_runnable(setting: &Setting, all: &Settings) -> Valid {
    let positive = |value| require!(value > 0, "cannot be 0");
    match setting.field {
        "members" => require!((1..=7).contains(&all.members), "expected 1 to 7"),
        "clients" => require!((1..=32).contains(&all.clients), "expected 1 to 32"),
        "spare_machines" => require!(all.machines() <= 9, "the maximum is 9 machines in total"),
        "undialable_member" => {
            require!(all.undialable_member <= all.members, "the members are 1 to {}", all.members)
        }
        "wal_segment_bytes" => positive(all.wal_segment_bytes)
            .and(require!(all.wal_segment_bytes.is_multiple_of(512), "expected a multiple of 512")),
        "range_step_keys" => positive(all.range_step_keys),
        "continuous_backup" if cfg!(target_family = "wasm") => {
            require!(!all.continuous_backup, "is not available in the playground")
        }
        "heartbeat_interval" => positive(all.heartbeat_interval),
        "election_timeout" => positive(all.election_timeout),
        "backend_sync_interval" => positive(all.backend_sync_interval),
        _ => Ok(()),
    }
}

/// Checks a setting against the others.
fn check_setting(setting: &Setting, plan: &Plan) -> Valid {
    let all = &plan.settings;
    let is_default = (setting.is_equal)(all, &Settings::DEFAULT);
    let needs = |is_met: bool, what| require!(is_default || is_met, "needs {what}");
    let latency =
        if all.machines() > 1 { plan.max_latency().saturating_add(all.jitter) } else { 0 };
    let round_trip = latency.saturating_add(all.scheduling_delay).saturating_mul(2);
    let commit = [round_trip, all.disk_write_latency, all.fsync_latency, TICK];
    let commit = commit.into_iter().fold(0, Micros::saturating_add);
    let outlasts_commit = |time| {
        require!(
            time > commit,
            "must exceed a round trip on the slowest link, an fsync and a tick ({})",
            Span(commit)
        )
    };
    match setting.field {
        "election_timeout" => outlasts_commit(all.election_timeout).and(require!(
            all.election_timeout / 5 >= all.heartbeat_interval,
            "must be at least five times heartbeat-interval ({}), as in the server",
            Span(all.heartbeat_interval)
        )),
        "max_election_timeout" => require!(
            is_default || all.max_election_timeout >= all.election_timeout.saturating_add(commit),
            "must exceed election-timeout by a round trip, an fsync and a tick ({}), or split \
             votes can prevent recovery",
            Span(commit)
        ),
        "client_timeout" => outlasts_commit(all.client_timeout),
        "packet_bytes" | "jitter_period" => needs(all.has_peer_streams(), "network streams"),
        "upload_queue" => needs(all.has_peer_streams() && all.bandwidth > 0, "network streams and a bandwidth"),
        "fair_share_check" => needs(all.slow_link_check, "slow-link-check on")
            .and(needs(plan.faults.is_empty(), "a plan without faults")),
        "slow_link_check" => needs(all.has_peer_streams() && all.pre_vote, "network streams and pre-vote on")
            .and(needs(all.members >= 3, "three members"))
            .and(needs(2 * round_trip < all.election_timeout, "round trips below half of election-timeout"))
            .and(needs(spares_the_leader(plan), "no fault, or a crash of one member from 0s for six election timeouts, and then only isolate, crash or lose-backend of that member")),
        "rejecting_firewalls" | "undialable_member" | "dead_peer_urls" => {
            needs(all.has_peer_connections(), "network streams or network connections")
        }
        "range_probe_every" | "v2_requests" => {
            needs(all.background_requests, "background-requests on")
        }
        "feature_rollbacks" => needs(all.feature_levels, "feature-levels on"),
        "base_level_count" => needs(all.feature_levels, "feature-levels on")
            .and(needs(all.base_level_count <= all.machines() as u64, "that many machines")),
        "read_error_every" => needs(!all.require_success, "require-success off"),
        "manual_alarms" => needs(all.invalid_requests, "invalid-requests on"),
        "token_probes" | "retry_auth_changes" => needs(all.auth, "auth on"),
        "unfenced_writes" | "repeated_lock_requests" | "election_observers" => {
            needs(all.lock_clients > 0, "lock-clients")
        }
        "lock_clients" => needs(!all.auth, "auth off"),
        // Without pre-vote, the partitioned follower of these checks deposes the leader.
        "availability_check" | "catchup_check" if !all.pre_vote => needs(false, "pre-vote on"),
        "availability_check" => needs(all.machines() >= 3, "three members")
            .and(needs(
                all.max_election_timeout.saturating_sub(all.election_timeout) <= 4 * SECOND,
                "election timeouts within 4s of each other, or its requests time out",
            ))
            .and(needs(
                plan.latencies.is_empty() || commit < all.election_timeout / 4,
                "an election-timeout of four round trips, for its leadership transfer",
            )),
        "catchup_check" => needs(all.machines() >= 3, "three members")
            .and(needs(
                all.compaction_batch.max(all.trailing_entries) <= 100,
                "compaction-batch and trailing-entries of at most 100",
            ))
            .and(needs(
                plan.latencies.is_empty() || round_trip <= 200 * MILLI,
                "round trips of at most 200ms, because it allows a fixed lag",
            )),
        "expiry_check_ttl" => {
            needs(all.lease_checkpoint_interval <= SECOND, "lease-checkpoint-interval 1s")
        }
        "bandwidth" => needs(all.bandwidth >= 1000, "at least 1000 bytes per second"),
        "publish_attributes" => needs(all.spare_machines == 0, "spare-machines 0"),
        "require_success" => {
            needs(plan.faults.is_empty() && !all.has_alarms(), "a plan without faults or alarms")
        }
        "diagnosis_check" => needs(all.has_peer_streams() && all.disk_reports, "network streams and disk-reports on")
            .and(needs(all.members >= 3 && all.spare_machines == 0, "three members and no spare machines"))
            .and(needs(
                LastingFault::of(plan).is_some() || (plan.faults.is_empty() && plan.latencies.len() <= 1),
                "no fault, one link with a long round trip, or one crash, pause, stall, partition or disk fault of a numbered member or link, \"at\" a time and until the end",
            )),
        "isolation_check" => needs(all.disk_reports, "disk-reports on")
            .and(needs(all.members >= 3 && !all.has_alarms(), "three members and no alarms"))
            .and(needs(
                plan.faults.len() <= 1 && plan.faults.iter().all(|it| is_one_bad_disk(it, all)),
                "no fault, or one of one member's disk, \"at\" a time and until the end",
            )),
        _ => Ok(()),
    }
}

/// Whether all faults affect one member, which is down during the first election.
fn spares_the_leader(plan: &Plan) -> bool {
    use FaultKind::{Crash, Isolate, LoseBackend};
    let Some(first) = plan.faults.first() else { return true };
    let is_its_own = |fault: &Fault| {
        matches!(fault.what, Crash(_) | LoseBackend(_) | Isolate { with: 0, .. })
            && fault.what.target() == first.what.target()
    };
    matches!((&first.what, &first.when), (Crash(Target::Member(_)), Trigger::At(0)))
        && first.lasts / 6 >= plan.settings.election_timeout
        && plan.faults.iter().all(is_its_own)
}

fn is_one_bad_disk(fault: &Fault, settings: &Settings) -> bool {
    use FaultKind::{FailingDisk, FullDisk, LowDiskSpace, SlowDisk, Stall};
    let is_of_disk = matches!(
        fault.what.action(),
        SlowDisk(..) | FailingDisk(_) | FullDisk(_) | LowDiskSpace(_) | Stall(_, Actor::Wal)
    );
    let lasts = |start: Micros| start.saturating_add(fault.lasts) >= settings.duration;
    is_of_disk
        && fault.what.target() != Some(Target::All)
        && matches!(fault.when, Trigger::At(start) if lasts(start))
}

fn check_member(member: u8, settings: &Settings) -> Valid {
    let machines = settings.machines();
    require!(
        (1..=machines).contains(&usize::from(member)),
        "member {member} does not exist; members and spare-machines are 1 to {machines}"
    )
}

fn check_start(start: Micros, settings: &Settings) -> Valid {
    let (earliest, end) = (Span(start), Span(settings.duration));
    require!(start <= end.0, "cannot start before {earliest}, after the plan's duration of {end}")
}

/// A message or an fsync that has begun stays slow after its fault, and must not use up the time
/// for recovery.
fn check_delay(delay: Micros) -> Valid {
    require!(
        delay <= 8 * SECOND,
        "one message or fsync would take {}; the limit is 8s",
        Span(delay)
    )
}

fn check_time(time: Micros) -> Valid {
    require!(time <= MAX_TIME, "the longest duration is {}", Span(MAX_TIME))
}

fn check_fault(fault: &Fault, settings: &Settings) -> Valid {
    check_time(fault.lasts)?;
    let target = fault.what.target();
    let names_it = target == Some(Target::It)
        || matches!(&fault.what, FaultKind::CutRoles(links, _)
            if links.iter().any(|(from, to)| [*from, *to].contains(&Role::It)));
    match fault.when {
        Trigger::At(_) => require!(!names_it, "\"it\" needs a \"when\" trigger")?,
        Trigger::Nth { nth: 0, .. } => return Err("nth counts from 1".to_owned()),
        Trigger::Nth { who: Who::Member(member), .. } => check_member(member, settings)?,
        Trigger::Nth { .. } => {}
    }
    if let Some(Target::Member(member)) = target {
        check_member(member, settings)?;
    }
    check_fault_kind(&fault.what, settings)
}

fn check_fault_kind(kind: &FaultKind, settings: &Settings) -> Valid {
    use FaultKind::*;
    let machines = settings.machines();
    let has_peers = || require!(machines > 1, "a single member sends no messages");
    let rate = |rate: &u32| require!(*rate <= ALWAYS, "a rate is at most 100%, or {ALWAYS}");
    match kind {
        Crash(_) | PowerLoss(_) | Stop(_) | Pause(_) | Stall(..) | FailingDisk(_) | FullDisk(_)
        | LoseBackend(_) | IdleConnections(_) | Timeout(_) => Ok(()),
        Duplicate(..) | Reorder(..) | Drop(_) if settings.has_peer_streams() => {
            require!(
                false,
                "needs network connections; a stream delivers each message once, in order"
            )
        }
        LowDiskSpace(_) => require!(settings.disk_reports, "needs disk-reports on"),
        Members(..) => require!(
            settings.spare_machines > 0 || !settings.invalid_requests,
            "needs spare-machines, or invalid-requests off"
        ),
        SlowDisk(_, factor) => require!(*factor > 0, "the factor must be at least 1")
            .and(check_delay(settings.fsync_latency.saturating_mul(u64::from(*factor)))),
        Wipe(target) | OldCopy(target) | Corrupt(target, _) => require!(
            machines >= 3 && *target != Target::All,
            "only a minority of the members can lose data; startup plans cover other losses"
        ),
        Isolate { target, with, .. } => require!(
            *target != Target::All && usize::from(*with) + 1 < machines,
            "no member is left on the other side of the partition"
        ),
        Cut(numbers, _) => links::check_numbers(numbers, settings),
        Drop(message) => links::check_numbers(&[message.link], settings),
        CutRoles(roles, _) => links::check_roles(roles, settings),
        Loss(_, millionths) | Duplicate(_, millionths) => has_peers().and(rate(millionths)),
        Reorder(_, millionths, by) | Delay(_, millionths, by) => {
            has_peers().and(rate(millionths)).and(check_delay(*by))
        }
        Undialable(_) | AddressChange(_) | OneWay(_) => has_peers().and(require!(
            settings.has_peer_connections(),
            "needs network streams or network connections"
        )),
        Drift(_, millionths) => require!(
            (-1_000_000..=100_000_000).contains(millionths),
            "expected -1000000, which stops the clock, to 100000000"
        ),
        OnFollower(nth, kind) => links::check_link((Role::Follower(*nth), Role::Leader), settings)
            .and(check_fault_kind(kind, settings)),
        Jump(_, by) => check_time(by.unsigned_abs()),
    }
}

fn check_op(op: &Op, settings: &Settings) -> Valid {
    require!(op.number <= MAX_OP_NUMBER, "the highest number is {MAX_OP_NUMBER}")?;
    match &op.request {
        Request::Put(put) => check_put(put),
        Request::Txn(txn) => check_txn(txn),
        Request::Keep { every, times, .. } => check_time(*every).and(require!(
            (1..=MAX_RENEWALS).contains(times),
            "expected 1 to {MAX_RENEWALS} times"
        )),
        Request::Pace(_, every) => check_time(*every),
        Request::MoveLeader(_) if settings.invalid_requests => Ok(()),
        Request::MoveLeader(member) => check_member(*member, settings),
        Request::LogIn | Request::Users(_) => require!(settings.auth, "needs auth on"),
        // A member may reject these, which is worth testing.
        Request::Delete(_)
        | Request::Range(_)
        | Request::Compact { .. }
        | Request::Grant { .. }
        | Request::Revoke(_)
        | Request::KeepAlive(_)
        | Request::TimeToLive { .. }
        | Request::Leases
        | Request::Watch(_)
        | Request::Cancel(_)
        | Request::Progress(_)
        | Request::Close(_) => Ok(()),
    }
}

fn check_put(put: &Put) -> Valid {
    require!(put.size <= Some(MAX_VALUE_BYTES), "the largest size is {MAX_VALUE_BYTES}")
}

fn check_txn(txn: &Txn) -> Valid {
    txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
        TxnOp::Put(put) => check_put(put),
        TxnOp::Txn(txn) => check_txn(txn),
        TxnOp::Delete(_) | TxnOp::Range(_) => Ok(()),
    })
}

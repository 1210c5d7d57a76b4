//! The conditions, with the thresholds that `docs/status.md` states.

use std::time::Duration;

use quorate_core::api::diagnosispb::WarningCause::{
    self, BackupDelete, BackupFork, BackupRead, BackupReport, ConnectionLimit, ContradictingPeer,
    DuplicateProcess, FileDescriptors, HashMismatch, Merge, Overload, RejectedSnapshot,
    SeparateCluster, WalSegment,
};
use quorate_core::api::diagnosispb::{Backup, DialFailure, Observation, View};
use quorate_core::api::etcdserverpb::{AlarmMember, AlarmType, Member};
use quorate_core::diagnosis::{Crashes, Kind, Warnings};
use quorate_core::types::NodeId;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_SECONDS: u64 = 86_400;

pub(super) struct Condition {
    pub name: &'static str,
    pub kind: Kind,
    pub effect: Effect,
    pub cause: fn(&mut Case<'_>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// The member is blamed, but still persists entries.
    Degrades,
    Disables,
    /// No member is blamed, and writes are served.
    DegradesCluster,
    StopsWrites,
    SplitsCluster,
}

/// One condition of one member.
pub(super) struct Case<'a> {
    pub views: &'a mut Vec<View>,
    pub member: u64,
    /// The election timeout, in milliseconds.
    pub timeout: u64,
    pub is_real: bool,
    /// A small random number: the distance from a threshold, and the choice among variants.
    pub margin: u64,
}

impl Case<'_> {
    /// Returns a value just above `threshold` if the condition is real, and else one just below.
    fn around(&self, threshold: u64) -> u64 {
        if self.is_real { threshold + self.margin } else { threshold - self.margin }
    }

    fn pick<T: Copy>(&self, variants: &[T]) -> T {
        variants[self.margin as usize % variants.len()]
    }

    fn observations(&mut self) -> impl Iterator<Item = &mut Observation> {
        self.views.iter_mut().flat_map(|view| &mut view.observations)
    }

    /// Changes the member's observation in every view.
    fn report(&mut self, change: impl Fn(&mut Observation, &Case<'_>)) {
        let case = Case { views: &mut Vec::new(), ..*self };
        for own in self.observations().filter(|it| it.id == case.member) {
            change(own, &case);
        }
    }
}

pub(super) const CONDITIONS: &[Condition] = &[
    Condition {
        name: "a hung write",
        kind: Kind::HungDisk,
        effect: Effect::Disables,
        cause: |case| case.report(|own, case| own.write_wait_ms = case.around(3 * case.timeout)),
    },
    Condition {
        name: "a hung apply",
        kind: Kind::HungDisk,
        effect: Effect::Disables,
        cause: |case| case.report(|own, case| own.apply_wait_ms = case.around(6 * case.timeout)),
    },
    Condition {
        name: "a slow disk",
        kind: Kind::SlowDisk,
        effect: Effect::Degrades,
        cause: slow_disk,
    },
    Condition {
        name: "a full disk",
        kind: Kind::FullDisk,
        effect: Effect::Disables,
        cause: |case| case.report(|own, case| own.is_below_reserve = case.is_real),
    },
    Condition {
        name: "little quota left",
        kind: Kind::Quota,
        effect: Effect::Degrades,
        cause: little_quota,
    },
    Condition {
        name: "an incoming snapshot",
        kind: Kind::Snapshot,
        effect: Effect::Disables,
        cause: |case| {
            case.report(|own, case| own.snapshot = case.is_real.then(|| "receiving".into()));
        },
    },
    Condition {
        name: "an error",
        kind: Kind::NotServing,
        effect: Effect::Disables,
        cause: |case| {
            case.report(|own, case| {
                own.errors.extend(case.is_real.then(|| "waits to join".into()));
            });
        },
    },
    Condition {
        name: "a blocked log output",
        kind: Kind::BlockedLog,
        effect: Effect::Degrades,
        cause: |case| case.report(|own, case| own.log_wait_ms = case.around(3 * case.timeout)),
    },
    Condition {
        name: "a response that waits for memory",
        kind: Kind::ResponseMemory,
        effect: Effect::Degrades,
        cause: |case| case.report(|own, case| own.response_wait_ms = case.around(3000)),
    },
    Condition {
        name: "a failing backup",
        kind: Kind::Backup,
        effect: Effect::Degrades,
        cause: failing_backup,
    },
    Condition {
        name: "a bad certificate",
        kind: Kind::Certificate,
        effect: Effect::Degrades,
        cause: bad_certificate,
    },
    Condition {
        name: "a crash loop",
        kind: Kind::Crashes,
        effect: Effect::Degrades,
        cause: crash_loop,
    },
    Condition {
        name: "a clock that is ahead",
        kind: Kind::Clock,
        effect: Effect::Degrades,
        cause: clock_ahead,
    },
    Condition {
        name: "failing dials",
        kind: Kind::Dial,
        effect: Effect::Degrades,
        cause: failing_dials,
    },
    Condition {
        name: "a lack of resources",
        kind: Kind::Resources,
        effect: Effect::Degrades,
        cause: lack_of_resources,
    },
    Condition {
        name: "a warning about its storage",
        kind: Kind::Storage,
        effect: Effect::Degrades,
        cause: |case| warn(case, &[Merge, WalSegment, RejectedSnapshot]),
    },
    Condition {
        name: "a warning about an identity",
        kind: Kind::Identity,
        effect: Effect::Degrades,
        cause: |case| {
            warn(case, &[DuplicateProcess, ContradictingPeer, HashMismatch, SeparateCluster]);
        },
    },
    Condition {
        name: "a warning about its archive",
        kind: Kind::Backup,
        effect: Effect::Degrades,
        cause: |case| warn(case, &[BackupFork, BackupDelete, BackupRead, BackupReport]),
    },
    Condition {
        name: "seen three elections",
        kind: Kind::Elections,
        effect: Effect::DegradesCluster,
        cause: |case| case.report(|own, case| own.elections = 2 + u32::from(case.is_real)),
    },
    Condition {
        name: "another release",
        kind: Kind::MixedReleases,
        effect: Effect::DegradesCluster,
        cause: other_release,
    },
    Condition {
        name: "a leader outside the cluster",
        kind: Kind::SeparateClusters,
        effect: Effect::SplitsCluster,
        cause: other_cluster,
    },
    Condition { name: "an alarm", kind: Kind::Alarm, effect: Effect::StopsWrites, cause: alarm },
    Condition {
        name: "a twin in a separate cluster",
        kind: Kind::SeparateClusters,
        effect: Effect::SplitsCluster,
        cause: twin,
    },
];

fn slow_disk(case: &mut Case<'_>) {
    case.report(|own, case| {
        let threshold_us = 1000 * (case.timeout / 10).max(100);
        // An idle member's last sample may be outdated.
        let is_idle = !case.is_real && case.pick(&[true, false]);
        own.fsync_us = Some(if is_idle { 2 * threshold_us } else { case.around(threshold_us) });
        own.is_fsync_recent = !is_idle;
    });
}

fn little_quota(case: &mut Case<'_>) {
    case.report(|own, case| {
        own.quota_bytes = Some(100 << 20);
        own.used_bytes = Some(case.around(80) << 20);
    });
}

fn failing_backup(case: &mut Case<'_>) {
    case.report(|own, case| {
        let mut backup = Backup { max_lag_ms: 10_000, ..Backup::default() };
        match case.margin % 5 {
            0 => backup.cannot_list = case.is_real,
            1 => backup.is_history_missing = case.is_real,
            2 => backup.has_gap = case.is_real,
            3 => backup.has_recent_loss = case.is_real,
            _ => backup.lag_ms = case.around(backup.max_lag_ms + 15_000),
        }
        own.backup = Some(backup);
    });
}

fn bad_certificate(case: &mut Case<'_>) {
    case.report(|own, case| {
        let left = (56 * DAY_SECONDS - case.around(28 * DAY_SECONDS)).cast_signed();
        match case.margin % 5 {
            0 => own.client_certificate_seconds = Some(left),
            1 => own.peer_certificate_seconds = Some(left),
            2 => own.peer_certificate_seconds = case.is_real.then_some(-left),
            3 => own.has_invalid_client_tls = case.is_real,
            _ => own.has_invalid_peer_tls = case.is_real,
        }
    });
}

/// The harmless variants are crashes more than an hour apart, and a member that has recovered.
fn crash_loop(case: &mut Case<'_>) {
    let are_apart = !case.is_real && case.pick(&[true, false]);
    let interval = if are_apart { HOUR_MS + case.margin } else { MINUTE_MS };
    let count = case.pick(&[2, 3, 4]);
    let mut crashes = Crashes::at_startup(None, 0);
    for crash in 1..=count {
        crashes = Crashes::at_startup(Some(crashes.to_file().as_bytes()), crash * interval);
    }
    let recovery = (count - 1) * 4 * MINUTE_MS;
    let uptime = if are_apart { 0 } else { 2 * recovery - case.around(recovery) };
    case.report(|own, _| {
        own.uptime_ms = uptime;
        own.crashes = crashes.recent(uptime);
    });
}

fn clock_ahead(case: &mut Case<'_>) {
    let (member, lead) = (case.member, case.around(1000));
    let links = case.observations().flat_map(|observation| &mut observation.links);
    for link in links.filter(|link| link.peer == member) {
        link.clock_lead_ms = lead;
    }
}

fn failing_dials(case: &mut Case<'_>) {
    use DialFailure::{
        DataDirectory, NoResponse, NotAPeerPort, OldRelease, OtherCluster, OtherMember, Refused,
        Starting, Tls, Unresolved,
    };
    let failure = case.pick(&[
        NoResponse,
        Refused,
        Unresolved,
        Tls,
        NotAPeerPort,
        OtherCluster,
        OtherMember,
        DataDirectory,
        OldRelease,
        Starting,
    ]);
    case.report(|own, case| {
        let link = own.links.last_mut().unwrap();
        link.set_dial_failure(failure);
        link.dial_failure_ms = case.around(10 * case.timeout);
    });
}

/// Overload counts once it has lasted for 3 s, and the other causes for 30 s after they occurred.
fn lack_of_resources(case: &mut Case<'_>) {
    let cause = case.pick(&[ConnectionLimit, FileDescriptors, Overload]);
    let mut warnings = Warnings::default();
    warnings.record(cause, None, Duration::ZERO);
    let now = if cause == Overload { case.around(3000) } else { 60_000 - case.around(30_000) };
    let now = Duration::from_millis(now);
    if cause == Overload {
        warnings.record(cause, None, now);
    }
    case.report(|own, _| own.warnings = warnings.list(now));
}

/// Logs a warning for a few seconds. It is harmless once it has been cleared, or is very old.
fn warn(case: &mut Case<'_>, causes: &[WarningCause]) {
    let (cause, peer) = (case.pick(causes), NodeId(case.member % 2 + 1));
    let mut warnings = Warnings::default();
    for second in 0..5 {
        warnings.record(cause, Some(peer), Duration::from_secs(second));
    }
    let mut now = Duration::from_secs(5);
    if !case.is_real && case.margin > 10 {
        warnings.clear(cause);
    } else if !case.is_real {
        now += Duration::from_millis(HOUR_MS);
    }
    case.report(|own, _| {
        own.backup = Some(Backup::default());
        own.warnings = warnings.list(now);
    });
}

fn other_release(case: &mut Case<'_>) {
    if case.is_real {
        case.report(|own, _| own.release = "0.6.0".into());
    }
}

fn alarm(case: &mut Case<'_>) {
    let kind = case.pick(&[AlarmType::Nospace, AlarmType::Corrupt]);
    let alarm = AlarmMember { member_id: case.member, alarm: kind.into() };
    let (member, is_real) = (case.member, case.is_real);
    for observation in case.observations() {
        // The others have applied the entry that raises or disarms it.
        let is_current = observation.id != member;
        observation.applied = u64::from(is_current);
        if is_current == is_real {
            observation.alarms.push(alarm);
        }
    }
}

/// The peers know another process of the member. That is harmless if it was this one's predecessor.
fn twin(case: &mut Case<'_>) {
    const AGE_MS: u64 = 100;
    // Views are collected at different times, so a short overlap proves nothing.
    let overlap = case.around(3000);
    let [own_uptime, other_uptime] = case.pick(&[[AGE_MS + overlap, HOUR_MS], [HOUR_MS, overlap]]);
    for view in case.views.iter_mut() {
        let Some(own) = view.observations.iter_mut().find(|it| it.id == case.member) else {
            continue;
        };
        if view.member_id == case.member {
            own.process = u64::MAX;
            own.uptime_ms = own_uptime;
        } else {
            own.age_ms = AGE_MS;
            own.uptime_ms = other_uptime;
        }
    }
}

/// An endpoint follows a leader that no other member lists. That is harmless if it has left them.
fn other_cluster(case: &mut Case<'_>) {
    const IDS: [u64; 2] = [101, 102];
    let [id, leader] = IDS;
    let listed = IDS.into_iter().filter(|it| case.is_real || *it != leader);
    let own = Observation {
        id,
        leader,
        term: 1,
        process: id,
        election_timeout_ms: case.timeout,
        ..Observation::default()
    };
    case.views.insert(
        0,
        View {
            member_id: id,
            members: listed.map(|id| Member { id, ..Member::default() }).collect(),
            observations: vec![own],
            ..View::default()
        },
    );
}

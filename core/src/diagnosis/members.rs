//! Each member's row, and the problems that members report about themselves.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::evidence::Evidence;
use super::links::round_trip;
use super::observer::ELECTION_WINDOW;
use super::words::{list, printable};
use super::{Kind, Micros, Problem, Subject, crashes, warnings};
use crate::api::diagnosispb::Observation;
use crate::api::etcdserverpb::AlarmType;
use crate::store::alarm_name;
use crate::types::NodeId;

/// The election timeouts after which a write has hung. A leader steps down after as many.
const HUNG_WRITE: u64 = 3;
/// The same for apply, which also waits for the backend's merges.
const HUNG_APPLY: u64 = 6;
/// An fsync is slow if it exceeds both this and a tenth of the election timeout.
const SLOW_FSYNC: Micros = Micros(100_000);
/// Less than the 5 s after which `ctl` and etcdctl abandon a read.
const RESPONSE_WAIT_MS: u64 = 3000;
const QUOTA_PERCENT: u64 = 80;
/// Beyond `--backup-max-lag`. It allows for one retry of an upload.
const BACKUP_GRACE_MS: u64 = 15_000;
/// The number of recent elections from which leadership is unstable.
const ELECTIONS: u32 = 3;
/// Automatic renewal usually happens with 30 days left.
const CERTIFICATE_SECONDS: i64 = 28 * 86_400;

/// One member. `None` means unknown.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberRow {
    pub id: NodeId,
    pub name: String,
    /// `leader`, `follower`, `learner`, or `leaderless` for a voter that knows no leader.
    pub role: Option<&'static str>,
    pub release: Option<String>,
    /// The time since any other member last received something from it.
    pub last_contact: Option<Micros>,
    /// The committed entries that it has not applied.
    pub lag: Option<u64>,
    /// To the leader. For the leader, or without one, to its farthest peer.
    pub round_trip: Option<Micros>,
    pub fsync: Option<Micros>,
    pub free_bytes: Option<u64>,
    pub used_bytes: Option<u64>,
    pub quota_bytes: Option<u64>,
    pub uptime: Option<Micros>,
    /// In the last hour, and since the last graceful shutdown.
    pub crashes: Option<u32>,
    /// The recent ones that followed a leader's silence.
    pub elections: Option<u32>,
    /// `off`, `current` or `failing`.
    pub backup: Option<&'static str>,
}

impl MemberRow {
    pub(super) fn new(evidence: &Evidence<'_>, id: NodeId) -> Self {
        let (member, own) = (evidence.member(id), evidence.current.get(&id));
        let (leader, progress) = (evidence.leader.map(|(_, id)| id), evidence.progress(id));
        let role = match own {
            _ if member.is_some_and(|it| it.is_learner) => Some("learner"),
            _ if leader == Some(id) && evidence.is_alive(id) => Some("leader"),
            Some(own) if own.leader == 0 => Some("leaderless"),
            // It has been replaced, and has not reported since.
            Some(own) if own.leader == id.0 => None,
            Some(_) => Some("follower"),
            // A new leader assumes that every follower is active.
            None => progress.filter(|it| it.is_active && evidence.is_alive(id)).map(|_| "follower"),
        };
        // Observations differ in age, so compare indexes from one of them if possible.
        let newest = evidence.current.values().map(|it| it.commit).max().unwrap_or(0);
        let is_comparable = progress.is_some() || leader == Some(id);
        let unapplied =
            own.map(|it| if is_comparable { it.commit } else { newest }.saturating_sub(it.applied));
        let round_trip = match leader.filter(|leader| *leader != id) {
            Some(leader) => round_trip(evidence, id, leader),
            None => evidence.ids().filter_map(|peer| round_trip(evidence, id, peer)).max(),
        };
        // A new leader assumes that a follower has nothing, until it responds.
        let last_known = evidence.last.get(&id).map(|it| newest.saturating_sub(it.applied));
        let missing = progress.map(|it| it.missing.min(last_known.unwrap_or(u64::MAX)));
        let last_contact = evidence.links_to(id).filter_map(|link| link.last_contact_ms).min();
        let recent_release = own.filter(|it| it.process != 0);
        Self {
            id,
            name: member.map(|it| printable(&it.name)).unwrap_or_default(),
            role,
            release: evidence.release(id),
            last_contact: last_contact.map(Micros::from_millis),
            lag: missing.max(unapplied).filter(|_| member.is_some()),
            round_trip,
            fsync: own.and_then(|it| it.fsync_us).map(Micros),
            free_bytes: own.and_then(|it| it.free_bytes),
            used_bytes: own.and_then(|it| it.used_bytes),
            quota_bytes: own.and_then(|it| it.quota_bytes),
            uptime: recent_release.map(|it| Micros::from_millis(it.uptime_ms)),
            crashes: recent_release.map(|it| it.crashes),
            elections: recent_release.map(|it| it.elections),
            backup: own.filter(|it| it.election_timeout_ms > 0).map(|it| match it.backup {
                None => "off",
                Some(_) if findings(evidence, it).iter().any(|it| it.0 == Kind::Backup) => {
                    "failing"
                }
                Some(_) if backup(it).is_some() => "failing",
                Some(_) => "current",
            }),
        }
    }
}

/// A kind of problem, and the sentence that follows the member's name.
type Finding = (Kind, String);

pub(super) fn problems(evidence: &Evidence<'_>) -> Vec<Problem> {
    let mut problems = Vec::from_iter(alarms(evidence).chain(mixed_releases(evidence)));
    problems.extend(elections(evidence));
    for id in evidence.ids() {
        let own = evidence.current.get(&id);
        let mut findings = own.map(|own| findings(evidence, own)).unwrap_or_default();
        findings.extend(evidence.stalled.get(&id).map(|age| stalled(*age)));
        problems.extend(findings.into_iter().map(|(kind, text)| {
            let text = format!("{} {text}.", evidence.name(id));
            Problem { kind, subject: Subject::Member(id), text }
        }));
    }
    problems
}

fn findings(evidence: &Evidence<'_>, own: &Observation) -> Vec<Finding> {
    let disk = disk(own);
    // A hung disk also stops the archiver, whatever the state of its destination.
    let backup = backup(own).filter(|_| !matches!(disk, Some((Kind::HungDisk, _))));
    let all = [
        disk,
        space(own),
        activity(own),
        crashes::finding(own),
        log(own),
        responses(own),
        backup,
        certificate("client", own.client_certificate_seconds),
        certificate("peer", own.peer_certificate_seconds),
        own.has_invalid_client_tls.then(|| invalid_tls("client")),
        own.has_invalid_peer_tls.then(|| invalid_tls("peer")),
    ];
    let warnings = own.warnings.iter();
    let warnings =
        warnings.map(|it| warnings::describe(it.cause(), &evidence.name(NodeId(it.peer))));
    all.into_iter().chain(warnings).flatten().collect()
}

fn elections(evidence: &Evidence<'_>) -> Option<Problem> {
    let (id, own) = evidence.current.iter().max_by_key(|(_, own)| own.elections)?;
    let text = format!(
        "Leadership is unstable: {} has seen {} elections in the last {}, each after the leader \
         fell silent; check the members' CPUs, disks and network, or raise --election-timeout.",
        evidence.name(*id),
        own.elections,
        Micros::from_millis(
            own.uptime_ms.min(own.election_timeout_ms.saturating_mul(ELECTION_WINDOW))
        )
    );
    (own.elections >= ELECTIONS).then_some(Problem {
        kind: Kind::Elections,
        subject: Subject::Cluster,
        text,
    })
}

fn stalled(age_ms: u64) -> Finding {
    let age = Micros::from_millis(age_ms);
    let text = format!(
        "responds, but its consensus thread has made no progress for {age}; check its machine, and restart it"
    );
    (Kind::Stalled, text)
}

fn disk(own: &Observation) -> Option<Finding> {
    let hung = |what: &str, millis: u64| {
        let time = Micros::from_millis(millis);
        (Kind::HungDisk, format!("{what} for {time}; check the disk and the kernel log"))
    };
    if own.exceeds(own.write_wait_ms, HUNG_WRITE) {
        return Some(hung("has a hung disk: a write has been running", own.write_wait_ms));
    } else if let Some(millis) = own.fsync_us.map(|it| it / 1000)
        && own.is_fsync_recent
        && own.write_wait_ms > 0
        && own.exceeds(millis, HUNG_WRITE)
    {
        return Some(hung("has a disk that keeps hanging: its last write ran", millis));
    } else if own.exceeds(own.apply_wait_ms, HUNG_APPLY) && own.snapshot.is_none() {
        return Some(hung("may have a hung data disk: it has applied nothing", own.apply_wait_ms));
    }
    let limit = SLOW_FSYNC.max(Micros::from_millis(own.election_timeout_ms / 10));
    let fsync = own.fsync_us.map(Micros).filter(|it| own.is_fsync_recent && *it > limit)?;
    let text = format!(
        "has a slow disk: an fsync takes {fsync}; stop other I/O on that disk, or move the WAL to a faster one"
    );
    Some((Kind::SlowDisk, text))
}

fn space(own: &Observation) -> Option<Finding> {
    if own.is_below_reserve {
        let text = format!(
            "has a full disk: the {} MiB that are free do not cover its reserve; free the disk \
             space that its log output names",
            own.free_bytes.unwrap_or(0) >> 20
        );
        return Some((Kind::FullDisk, text));
    }
    let percent = own.used_bytes?.saturating_mul(100).checked_div(own.quota_bytes?)?;
    let text = format!(
        "uses {percent}% of its quota; delete keys and compact, or raise --quota-backend-bytes"
    );
    (percent > QUOTA_PERCENT).then_some((Kind::Quota, text))
}

fn activity(own: &Observation) -> Option<Finding> {
    if let Some(snapshot) = &own.snapshot {
        let text = format!("is {}; restart no member until it has finished", printable(snapshot));
        return Some((Kind::Snapshot, text));
    }
    let errors = list(own.errors.iter().map(|error| format!("\"{}\"", printable(error))));
    let text = format!("reports {errors}; see its log output");
    (!errors.is_empty()).then_some((Kind::NotServing, text))
}

fn log(own: &Observation) -> Option<Finding> {
    let effect = if own.logs_writes { "its clients' writes wait" } else { "it may drop lines" };
    let text = format!(
        "has a log output that has been blocked for {}, so {effect}; check the reader or the disk of that output",
        Micros::from_millis(own.log_wait_ms)
    );
    own.exceeds(own.log_wait_ms, HUNG_WRITE).then_some((Kind::BlockedLog, text))
}

fn responses(own: &Observation) -> Option<Finding> {
    let text = format!(
        "has delayed a large response for {}, because slow clients hold its response memory; disconnect them, or raise --response-memory-bytes",
        Micros::from_millis(own.response_wait_ms)
    );
    (own.response_wait_ms >= RESPONSE_WAIT_MS).then_some((Kind::ResponseMemory, text))
}

fn backup(own: &Observation) -> Option<Finding> {
    let backup = own.backup?;
    let what = if backup.lag_ms > backup.max_lag_ms.saturating_add(BACKUP_GRACE_MS) {
        format!("has a backup that is lagging by {}", Micros::from_millis(backup.lag_ms))
    } else if backup.cannot_list {
        "cannot list its backups".into()
    } else if backup.is_history_missing {
        "does not find its earlier backups".into()
    } else if backup.has_gap {
        let text = "has found a gap in the archive within the retention period; run `utl archive \
                    verify` to see which revisions cannot be restored";
        return Some((Kind::Backup, text.into()));
    } else if backup.has_recent_loss {
        "has found a missing or corrupted object in its backups within the last hour".into()
    } else {
        return None;
    };
    Some((
        Kind::Backup,
        format!("{what}; check its log output, and the destination of --backup-url"),
    ))
}

fn certificate(port: &str, seconds: Option<i64>) -> Option<Finding> {
    let seconds = seconds.filter(|seconds| *seconds < CERTIFICATE_SECONDS)?;
    let time = Micros::from_millis(seconds.unsigned_abs().saturating_mul(1000));
    let when =
        if seconds < 0 { format!("expired {time} ago") } else { format!("expires in {time}") };
    let text = format!(
        "has a certificate or CA for its {port} port that {when}; replace the file, which needs no restart"
    );
    Some((Kind::Certificate, text))
}

fn invalid_tls(port: &str) -> Finding {
    let text = format!(
        "cannot load a changed certificate, key, CA or CRL for its {port} port, and would not \
         start again; fix the file that its log output names"
    );
    (Kind::Certificate, text)
}

fn alarms(evidence: &Evidence<'_>) -> impl Iterator<Item = Problem> {
    let mut raised = BTreeMap::<i32, Vec<NodeId>>::new();
    for alarm in evidence.alarms() {
        raised.entry(alarm.alarm).or_default().push(NodeId(alarm.member_id));
    }
    raised.into_iter().map(|(alarm, mut ids)| {
        // Any member that receives a write can raise NOSPACE, so it names no culprit.
        ids.retain(|id| id.0 != 0 && alarm != i32::from(AlarmType::Nospace));
        let remedy = if alarm != i32::from(AlarmType::Nospace) {
            "compare `ctl endpoint hashkv --cluster`, and replace the member that differs"
        } else if evidence.current.values().any(|it| it.is_below_reserve) {
            "free space on the full disks"
        } else {
            "unless space was freed, delete keys, compact and defragment, or raise --quota-backend-bytes"
        };
        let of = if ids.is_empty() { String::new() } else { format!(" for {}", evidence.names(&ids)) };
        let name = alarm_name(alarm);
        let text = format!("The {name} alarm is active{of}; {remedy}, then run `ctl alarm disarm`.");
        Problem { kind: Kind::Alarm, subject: Subject::Cluster, text }
    })
}

fn mixed_releases(evidence: &Evidence<'_>) -> Option<Problem> {
    let mut releases = BTreeMap::<String, Vec<NodeId>>::new();
    for id in evidence.ids().filter(|id| evidence.is_alive(*id)) {
        if let Some(release) = evidence.release(id) {
            releases.entry(release).or_default().push(id);
        }
    }
    let groups =
        releases.iter().map(|(release, ids)| format!("{release} on {}", evidence.names(ids)));
    let groups = Vec::from_iter(groups).join(", ");
    let text = format!("Releases are mixed ({groups}); finish the upgrade, one member at a time.");
    (releases.len() > 1).then_some(Problem {
        kind: Kind::MixedReleases,
        subject: Subject::Cluster,
        text,
    })
}

//! Finds unreachable members, partitions, slow links and lagging followers.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use super::evidence::Evidence;
use super::{Kind, Micros, Problem, Subject};
use crate::api::diagnosispb::{DialFailure, Link};
use crate::types::NodeId;

/// The longest supported round trip, in percent of the election timeout, and the same with the queue
/// of a transfer.
const MAX_ROUND_TRIP: u64 = 50;
const MAX_LOADED_ROUND_TRIP: u64 = 75;
/// The election timeouts in which a member must find the leader.
const MAX_LEADERLESS: u64 = 3;
/// The election timeouts in which a new process connects to its peers.
const MAX_CONNECTING: u64 = 3;
/// The election timeouts for which a follower may lack a committed entry.
const MAX_LAG: u64 = 4;
/// The election timeouts for which a member may be unable to dial a peer that has dialed it.
const MAX_DIAL_FAILURE: u64 = 10;

/// The link between two members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkRow {
    pub ends: [NodeId; 2],
    pub state: LinkState,
    pub round_trip: Option<Micros>,
    /// For each end, why it cannot open a new connection to the other.
    pub dial_errors: [Option<&'static str>; 2],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkState {
    Up,
    Slow,
    /// In at least one direction.
    Down,
    Unknown,
}

pub(super) fn rows(evidence: &Evidence<'_>) -> Vec<LinkRow> {
    let row = |a, b| {
        let state = match evidence.is_up(a, b) {
            Some(true) if slowness(evidence, a, b).is_some() => LinkState::Slow,
            Some(true) => LinkState::Up,
            Some(false) => LinkState::Down,
            None => LinkState::Unknown,
        };
        let dial_errors = [(a, b), (b, a)].map(|(from, to)| dial_error(evidence.link(from, to)?));
        LinkRow { ends: [a, b], state, round_trip: round_trip(evidence, a, b), dial_errors }
    };
    let firsts = evidence.ids().enumerate();
    firsts.flat_map(|(at, a)| evidence.ids().skip(at + 1).map(move |b| row(a, b))).collect()
}

/// Returns the name of the error in JSON.
fn dial_error(link: &Link) -> Option<&'static str> {
    Some(match link.dial_failure() {
        DialFailure::None if !link.fails_after_reload => return None,
        DialFailure::NoResponse => "no_response",
        DialFailure::Refused => "refused",
        DialFailure::Unresolved => "unresolved",
        DialFailure::None | DialFailure::Tls => "tls",
        DialFailure::NotAPeerPort => "not_a_peer_port",
        DialFailure::OtherCluster => "other_cluster",
        DialFailure::OtherMember => "other_member",
        DialFailure::DataDirectory => "data_directory",
        DialFailure::OldRelease => "old_release",
        DialFailure::Starting => "starting",
    })
}

pub(super) fn round_trip(evidence: &Evidence<'_>, a: NodeId, b: NodeId) -> Option<Micros> {
    let ends = evidence.link(a, b).into_iter().chain(evidence.link(b, a));
    let shortest = ends.filter_map(|link| link.round_trip_us).min();
    shortest.map(Micros).filter(|_| evidence.is_up(a, b) == Some(true))
}

/// Adds what the members' own problems do not explain.
pub(super) fn add_problems(evidence: &Evidence<'_>, problems: &mut Vec<Problem>) {
    let main = main_group(evidence);
    // These members accept no new peer. That includes a hung disk, because a handshake is persisted.
    let causes = [Kind::Stalled, Kind::NotServing, Kind::HungDisk];
    let causes = problems.iter().filter(|problem| causes.contains(&problem.kind));
    let explained = Vec::from_iter(causes.flat_map(|problem| problem.subject.members()));
    for id in evidence.ids().filter(|id| !main.contains(id)) {
        if !explained.contains(&id) {
            problems.extend(starting(evidence, id).or_else(|| unreachable(evidence, id)));
        }
    }
    for LinkRow { ends: [a, b], state, .. } in rows(evidence) {
        let found = match state {
            LinkState::Down
                if [a, b].iter().all(|id| main.contains(id) && !explained.contains(id)) =>
            {
                Some((Kind::Partition, partition(evidence, a, b)))
            }
            LinkState::Slow => slowness(evidence, a, b).map(|text| (Kind::SlowLink, text)),
            LinkState::Up | LinkState::Down | LinkState::Unknown => None,
        };
        let subject = Subject::Links(a, [b].into());
        problems.extend(found.map(|(kind, text)| Problem { kind, subject, text }));
        if matches!(state, LinkState::Up | LinkState::Slow) {
            problems.extend(
                cannot_reconnect(evidence, a, b).or_else(|| cannot_reconnect(evidence, b, a)),
            );
        }
    }
    for id in evidence.ids() {
        let explains = |it: &Problem| match &it.subject {
            Subject::Links(first, _) if it.kind == Kind::Unreachable => *first == id,
            subject => it.kind < Kind::Lagging && subject.members().contains(&id),
        };
        let is_slowness = |it: &Problem| matches!(it.kind, Kind::SlowDisk | Kind::SlowLink);
        if !problems.iter().any(explains) {
            let problem = lagging(evidence, id).or_else(|| unobserved(evidence, id));
            problems.extend(problem.or_else(|| leaderless(evidence, id)));
        } else if problems.iter().filter(|it| explains(it)).all(is_slowness) {
            // A slow member still helps to commit writes, unless it lags.
            let is_active = evidence.progress(id).is_some_and(|it| it.is_active);
            problems.extend(lagging(evidence, id).filter(|_| is_active));
        }
    }
}

/// Returns the largest group of members that working links connect.
fn main_group(evidence: &Evidence<'_>) -> Vec<NodeId> {
    let group_of = |first: &NodeId| {
        let (mut group, mut next) = (Vec::from([*first]), 0);
        while let Some(&from) = group.get(next) {
            let is_new =
                |to: &NodeId| !group.contains(to) && evidence.is_up(from, *to) == Some(true);
            group.extend(Vec::from_iter(evidence.ids().filter(is_new)));
            next += 1;
        }
        group
    };
    let voters = |group: &Vec<NodeId>| evidence.voters().filter(|id| group.contains(id)).count();
    evidence.current.keys().map(group_of).max_by_key(voters).unwrap_or_default()
}

/// Finds a member that responds on its peer port, but accepts no link yet.
fn starting(evidence: &Evidence<'_>, id: NodeId) -> Option<Problem> {
    evidence.links_to(id).find(|link| link.dial_failure() == DialFailure::Starting)?;
    let text = format!(
        "{} is running, but waits to join the cluster; if that lasts, see its log output.",
        evidence.name(id)
    );
    Some(Problem { kind: Kind::NotServing, subject: Subject::Member(id), text })
}

fn unreachable(evidence: &Evidence<'_>, id: NodeId) -> Option<Problem> {
    let is_witness =
        |it: &NodeId| evidence.current.contains_key(it) && evidence.is_up(*it, id) == Some(false);
    let witnesses = Vec::from_iter(evidence.ids().filter(is_witness));
    witnesses.first()?;
    let contact = witnesses.iter().filter_map(|it| evidence.link(*it, id)?.last_contact_ms).min();
    let contact = contact.map_or("no contact so far".into(), |millis| {
        format!("last contact {} ago", Micros::from_millis(millis))
    });
    let directions = witnesses.iter().flat_map(|witness| [(*witness, id), (id, *witness)]);
    let rest = if let Some(cause) = dial_failure(evidence, directions) {
        format!(" ({contact}): {cause}")
    } else if evidence.current.contains_key(&id) {
        ", although it is running; check the network, its peer URLs and certificates, and its disk"
            .into()
    } else {
        format!(
            " ({contact}); start it if it is not running, or else check its log output, its disk and the network"
        )
    };
    let text =
        format!("{} is unreachable from {}{rest}.", evidence.name(id), evidence.names(&witnesses));
    let is_quorum = evidence.voters().filter(is_witness).count() >= evidence.quorum();
    let subject = if is_quorum { Subject::Member(id) } else { Subject::Links(id, witnesses) };
    Some(Problem { kind: Kind::Unreachable, subject, text })
}

/// Explains the most specific failure with which one member has dialed another.
fn dial_failure(
    evidence: &Evidence<'_>,
    directions: impl Iterator<Item = (NodeId, NodeId)>,
) -> Option<String> {
    let failures = directions
        .filter_map(|(from, to)| Some((evidence.link(from, to)?.dial_failure(), from, to)));
    let (failure, from, to) = failures.min_by_key(|(failure, ..)| Reverse(*failure))?;
    let cause = match failure {
        // A member that has exited refuses connections too.
        DialFailure::Refused if evidence.current.contains_key(&to) => {
            "refuses connections, although it is running; compare it with --listen-peer-urls"
        }
        DialFailure::None | DialFailure::NoResponse | DialFailure::Refused => return None,
        DialFailure::Unresolved => "has a host name that does not resolve; check DNS",
        DialFailure::Tls => {
            "fails the TLS handshake; check its scheme, and the peer certificates and CAs of both"
        }
        DialFailure::NotAPeerPort => "leads to etcd, or to no peer port; check what listens there",
        DialFailure::OtherCluster => {
            "leads to a member with another cluster ID; compare the --initial-cluster and \
             --initial-cluster-token with which they first started, or the backup and \
             --bump-revision of their restores"
        }
        DialFailure::OtherMember => "leads to another member ID; check `ctl member list`",
        DialFailure::DataDirectory => {
            "leads to a data directory that contradicts the caller's; see the log output of both"
        }
        DialFailure::OldRelease => {
            "leads to Quorate 0.4.0 or older; upgrade through 0.6.0, or stop all members once"
        }
        DialFailure::Starting => "leads to a member that is still starting; see its log output",
    };
    Some(format!("from {}, the peer URL of {} {cause}", evidence.name(from), evidence.name(to)))
}

/// Finds a link that works only because of a connection that `from` could not open now.
fn cannot_reconnect(evidence: &Evidence<'_>, from: NodeId, to: NodeId) -> Option<Problem> {
    let (own, link) = (evidence.current.get(&from)?, evidence.link(from, to)?);
    let (caller, peer) = (evidence.name(from), evidence.name(to));
    let (kind, text) = if link.fails_after_reload {
        let text = format!(
            "Since a reload of certificates, new TLS handshakes from {caller} to {peer} fail, and \
             their link depends on an old connection; check the peer certificates and CAs of both, \
             and restart neither until then."
        );
        (Kind::Certificate, text)
    } else if own.exceeds(link.dial_failure_ms, MAX_DIAL_FAILURE) {
        let cause = dial_failure(evidence, [(from, to)].into_iter());
        let cause = cause.unwrap_or_else(|| {
            format!("check the peer URL of {peer} in `ctl member list`, and the firewalls")
        });
        let text =
            format!("{caller} cannot dial {peer}, and relies on an existing connection; {cause}.");
        (Kind::Dial, text)
    } else {
        return None;
    };
    Some(Problem { kind, subject: Subject::Links(from, [to].into()), text })
}

fn partition(evidence: &Evidence<'_>, a: NodeId, b: NodeId) -> String {
    let is_silent = |to, from| {
        let (own, link) = (evidence.current.get(&to)?, evidence.link(to, from)?);
        Some(link.last_contact_ms.is_none_or(|millis| own.exceeds(millis, 1)))
    };
    let remedy = dial_failure(evidence, [(a, b), (b, a)].into_iter());
    let is_new = |id: &NodeId| {
        let own = evidence.current.get(id);
        own.is_some_and(|it| it.process != 0 && !it.exceeds(it.uptime_ms, MAX_CONNECTING))
    };
    if let Some(new) = [a, b].into_iter().find(is_new).filter(|_| remedy.is_none()) {
        let (both, new) = (evidence.names(&[a, b]), evidence.name(new));
        return format!("{both} are not connected yet, because {new} has just started.");
    }
    let remedy =
        remedy.as_deref().unwrap_or("check the routes and firewalls between their peer URLs");
    let (silence, a, b) =
        (is_silent(a, b).zip(is_silent(b, a)), evidence.name(a), evidence.name(b));
    let what = match silence {
        Some((true, false)) => format!("{a} receives nothing from {b}"),
        Some((false, true)) => format!("{b} receives nothing from {a}"),
        Some(_) | None => format!("{a} and {b} cannot communicate"),
    };
    format!("{what}, but both reach other members (a partial partition); {remedy}.")
}

fn slowness(evidence: &Evidence<'_>, a: NodeId, b: NodeId) -> Option<String> {
    let slow_round_trip = |observer: &NodeId| {
        let (time, own) = (round_trip(evidence, a, b)?, evidence.current.get(observer)?);
        let timeout = Micros::from_millis(own.election_timeout_ms);
        let has_load =
            evidence.link(a, b).into_iter().chain(evidence.link(b, a)).any(|it| it.has_load);
        let percent = if has_load { MAX_LOADED_ROUND_TRIP } else { MAX_ROUND_TRIP };
        (timeout.0 > 0 && time.0 > timeout.0 / 100 * percent).then(|| {
            format!(
                "a round trip takes {time}; check the network, or raise --election-timeout from \
                 {timeout} to more than two round trips"
            )
        })
    };
    let slow_transfer = |(from, to): (NodeId, NodeId)| {
        let (own, link) = (evidence.current.get(&from)?, evidence.link(from, to)?);
        // A snapshot fills any link, and a silent peer is about to be unreachable.
        let has_snapshot = evidence.current.get(&to).is_some_and(|it| it.snapshot.is_some());
        let is_silent = own.exceeds(link.last_contact_ms?.saturating_mul(2), 1);
        (own.exceeds(link.transit_ms, 1) && !has_snapshot && !is_silent).then(|| {
            let time = Micros::from_millis(link.transit_ms);
            format!("entries have been in transit for {time}; add bandwidth, or write less")
        })
    };
    let reason = [a, b].iter().find_map(slow_round_trip);
    let reason = reason.or_else(|| [(a, b), (b, a)].into_iter().find_map(slow_transfer))?;
    Some(format!("The link between {} is slow: {reason}.", evidence.names(&[a, b])))
}

fn lagging(evidence: &Evidence<'_>, id: NodeId) -> Option<Problem> {
    let ((_, leader), progress) = (evidence.leader?, evidence.progress(id)?);
    let what = if !progress.is_active {
        "does not respond to".into()
    } else if evidence.current[&leader].exceeds(progress.missing_ms, MAX_LAG) {
        let time = Micros::from_millis(progress.missing_ms);
        format!("is lagging by {} entries and at least {time} behind", progress.missing)
    } else {
        return None;
    };
    let text = format!(
        "{} {what} the leader {}; if that lasts, check its log output, its disk and the network.",
        evidence.name(id),
        evidence.name(leader)
    );
    Some(Problem { kind: Kind::Lagging, subject: Subject::Links(id, [leader].into()), text })
}

fn leaderless(evidence: &Evidence<'_>, id: NodeId) -> Option<Problem> {
    let ((_, leader), own) = (evidence.leader?, evidence.current.get(&id)?);
    // etcd reports no duration.
    let has_lasted = own.election_timeout_ms == 0 || own.exceeds(own.leaderless_ms, MAX_LEADERLESS);
    let text = format!(
        "{} knows no leader, although {} leads; check its log output and the network.",
        evidence.name(id),
        evidence.name(leader)
    );
    let subject = Subject::Links(id, [leader].into());
    (own.leader == 0 && has_lasted).then_some(Problem { kind: Kind::Leaderless, subject, text })
}

fn unobserved(evidence: &Evidence<'_>, id: NodeId) -> Option<Problem> {
    let text = format!(
        "The state of {} is unknown, because it has not responded; check that it is running, and \
         list its client URL in --endpoints.",
        evidence.name(id)
    );
    let is_known = evidence.current.contains_key(&id);
    (!is_known).then_some(Problem { kind: Kind::Unobserved, subject: Subject::Cluster, text })
}

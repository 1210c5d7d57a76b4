//! The diagnosis of several faults at once, and of those that the simulator does not have.

use std::time::Duration;

use quorate_core::api::diagnosispb::{
    Backup, DialFailure, Link, Observation, Progress, View, Warning, WarningCause,
};
use quorate_core::api::etcdserverpb::{AlarmMember, Member};
use quorate_core::diagnosis::{Crashes, Diagnosis, Subject, Warnings, Writes, diagnose};
use quorate_core::types::NodeId;

/// Members 1 to `size`, named from `a`, of which the first leads.
struct Cluster(Vec<Observation>, Vec<Member>);

impl Cluster {
    fn new(size: u64) -> Self {
        let link = |id, peer| Link {
            peer,
            is_up: true,
            last_contact_ms: Some(100),
            round_trip_us: Some(1000),
            progress: (id == 1).then(|| Progress { is_active: true, ..Progress::default() }),
            ..Link::default()
        };
        let observation = |id| Observation {
            id,
            release: "0.5.0".into(),
            election_timeout_ms: 1000,
            term: 2,
            leader: 1,
            links: (1..=size).filter(|peer| *peer != id).map(|peer| link(id, peer)).collect(),
            ..Observation::default()
        };
        let member =
            |(id, name): (u64, char)| Member { id, name: name.into(), ..Member::default() };
        Self((1..=size).map(observation).collect(), (1..=size).zip('a'..).map(member).collect())
    }

    fn cut(&mut self, pairs: &[(u64, u64)]) {
        for Observation { id, links, .. } in &mut self.0 {
            for link in
                links.iter_mut().filter(|it| pairs.contains(&(it.peer.min(*id), it.peer.max(*id))))
            {
                (link.is_up, link.last_contact_ms) = (false, Some(12_000));
            }
        }
    }

    fn seen_by(&self, ids: &[u64]) -> Diagnosis {
        let (observations, members) = (self.0.clone(), self.1.clone());
        let view = View { observations, members, ..View::default() };
        diagnose(&Vec::from_iter(ids.iter().map(|id| View { member_id: *id, ..view.clone() })))
    }
}

#[test]
fn sentences() {
    let mut text = String::new();
    let mut case = |title: &str, size, sources: &[u64], change: fn(&mut Cluster)| {
        let mut cluster = Cluster::new(size);
        change(&mut cluster);
        let Diagnosis { summary, problems, .. } = cluster.seen_by(sources);
        text += &format!("# {title}\n{summary}\n");
        text.extend(problems.iter().map(|it| format!("{}: {}\n", it.kind.name(), it.text)));
    };
    case("no view", 3, &[], |_| {});
    case("a single member", 1, &[1], |_| {});
    case("a learner adds no tolerance", 3, &[1], |it| it.1[2].is_learner = true);
    case("followers that could not elect a leader", 3, &[1], |it| it.cut(&[(2, 3)]));
    let split = |it: &mut Cluster| {
        it.cut(&[(1, 4), (2, 4), (3, 4), (1, 5), (2, 5), (3, 5)]);
        (it.0[3].leader, it.0[4].leader) = (0, 0);
    };
    case("the minority of a partition", 5, &[4], split);
    case("both sides of it", 5, &[1, 4], split);
    case("an election", 3, &[1], |it| it.0.iter_mut().for_each(|it| it.leader = 0));
    case("a hung disk and an unreachable member", 3, &[1], |it| {
        it.cut(&[(1, 3), (2, 3)]);
        it.0[1].write_wait_ms = 4000;
    });
    case("a hung disk explains a lost link", 3, &[1], |it| {
        it.cut(&[(2, 3)]);
        it.0[1].write_wait_ms = 4000;
    });
    case("the next of several very slow fsyncs", 3, &[1], |it| {
        (it.0[1].write_wait_ms, it.0[1].fsync_us, it.0[1].is_fsync_recent) =
            (10, Some(8_000_000), true);
    });
    case("a blocked log output", 1, &[1], |it| it.0[0].log_wait_ms = 4000);
    case("a blocked request log", 1, &[1], |it| {
        (it.0[0].log_wait_ms, it.0[0].logs_writes) = (4000, true);
    });
    case("a delayed response", 1, &[1], |it| it.0[0].response_wait_ms = 3000);
    case("a hung consensus thread", 3, &[2], |it| it.0[1].age_ms = 5000);
    case("a snapshot explains lag and a busy link", 3, &[1], |it| {
        it.0[2].snapshot = Some("receiving a snapshot".into());
        it.0[0].links[1].progress =
            Some(Progress { is_active: true, missing: 9, missing_ms: 9000 });
        it.0[0].links[1].transit_ms = 3000;
    });
    case("a thin link", 3, &[1], |it| it.0[0].links[1].transit_ms = 3000);
    case("lag on a thin link", 3, &[1], |it| {
        it.0[0].links[1].transit_ms = 3000;
        it.0[0].links[1].progress =
            Some(Progress { is_active: true, missing: 9, missing_ms: 9000 });
    });
    case("a hung disk explains a lagging backup", 3, &[1], |it| {
        it.0[1].write_wait_ms = 40_000;
        it.0[1].backup = Some(Backup { lag_ms: 40_000, ..Backup::default() });
    });
    case("unexplained lag", 3, &[1], |it| {
        it.0[0].links[1].progress =
            Some(Progress { is_active: true, missing: 9, missing_ms: 9000 });
    });
    case("an older release", 3, &[1], |it| {
        it.0[0].release = "0.6.0".into();
        it.0[1].release = "0.6.0".into();
    });
    case("NOSPACE for a full disk", 3, &[1], |it| {
        it.0[0].applied = 1;
        it.0[0].alarms = vec![AlarmMember { member_id: 2, alarm: 1 }];
        it.0[1].is_below_reserve = true;
    });
    case("an alarm that one member has not applied", 3, &[3], |it| {
        (it.0[0].applied, it.0[0].alarms) = (1, vec![AlarmMember { member_id: 2, alarm: 2 }]);
    });
    case("warnings, with awkward names", 3, &[1], |it| {
        (it.1[0].name, it.1[2].name) = ("a\n\x1b[2J".into(), "b".into());
        it.0[0].peer_certificate_seconds = Some(-600);
        it.0[1].backup = Some(Backup { is_history_missing: true, ..Backup::default() });
        (it.0[2].used_bytes, it.0[2].quota_bytes) = (Some(9), Some(10));
    });
    case("backups that an idle member cannot rely on", 3, &[1], |it| {
        it.0[0].backup = Some(Backup { cannot_list: true, ..Backup::default() });
        it.0[1].backup = Some(Backup { has_recent_loss: true, ..Backup::default() });
        it.0[2].backup = Some(Backup { has_gap: true, ..Backup::default() });
    });
    case("an added member that has not started is no voter", 4, &[1], |it| {
        it.cut(&[(1, 4), (2, 4), (3, 4)]);
        it.0.iter_mut().for_each(|it| it.voters = vec![1, 2, 3]);
    });
    case("a member that has just lost its leader", 3, &[1], |it| it.0[2].leader = 0);
    case("a member that stays leaderless", 3, &[1], |it| {
        (it.0[2].leader, it.0[2].leaderless_ms) = (0, 4000);
    });
    case("writes that time out", 3, &[2], |it| it.0[0].commit_wait_ms = 8000);
    case("a supported and an unsupported round trip", 3, &[1], |it| {
        for link in it.0.iter_mut().flat_map(|it| &mut it.links) {
            link.round_trip_us = Some(490_000);
        }
        it.0[1].links[1].round_trip_us = Some(600_000);
        it.0[2].links[1].round_trip_us = Some(600_000);
    });
    case("another cluster token", 3, &[1], |it| {
        it.cut(&[(1, 3), (2, 3)]);
        it.0[0].links[1].set_dial_failure(DialFailure::Refused);
        it.0[1].links[1].set_dial_failure(DialFailure::OtherCluster);
    });
    case("a certificate that one peer rejects", 3, &[1], |it| {
        it.cut(&[(2, 3)]);
        it.0[2].links[1].set_dial_failure(DialFailure::Tls);
    });
    case("a failed reload", 3, &[1], |it| it.0[1].has_invalid_peer_tls = true);
    case("a fast clock", 3, &[1], |it| {
        it.0[..2].iter_mut().for_each(|it| it.links[1].clock_lead_ms = 7_200_000);
    });
    case("a slow clock", 3, &[1], |it| {
        it.0[2].links.iter_mut().for_each(|it| it.clock_lead_ms = 5000);
    });
    case("one crash", 3, &[1], |it| it.0[2].crashes = 1);
    case("a crash loop", 3, &[1], |it| (it.0[2].crashes, it.0[2].uptime_ms) = (6, 2000));
    case("crashes that have passed", 3, &[1], |it| {
        (it.0[2].crashes, it.0[2].uptime_ms) = (2, 240_000);
    });
    case("repeated elections", 3, &[1], |it| {
        (it.0[0].elections, it.0[1].elections, it.0[1].uptime_ms) = (2, 3, 1 << 30);
    });
    case("a peer URL that only its owner's dials hide", 3, &[1], |it| {
        for (from, millis) in [(0, 11_000), (1, 2000)] {
            it.0[from].links[1].set_dial_failure(DialFailure::Refused);
            it.0[from].links[1].dial_failure_ms = millis;
        }
    });
    case("a reloaded certificate that a peer rejects", 3, &[1], |it| {
        it.0[2].links[0].fails_after_reload = true;
    });
    case("every warning, and those of a later release", 3, &[1], |it| {
        it.0[1].warnings = (0..20).map(|cause| Warning { cause, peer: 3 }).collect();
    });
    case("a clock that is ahead of two others", 3, &[1], |it| {
        it.0[0].links[1].clock_lead_ms = 5000;
        it.0[1].links[1].clock_lead_ms = 2000;
    });
    case("a leader that has lost both followers", 3, &[1], |it| it.cut(&[(1, 2), (1, 3)]));
    case("a follower that reaches only the leader", 5, &[5], |it| {
        it.cut(&[(2, 5), (3, 5), (4, 5)]);
    });
    case("three members that reach no other", 3, &[1, 2, 3], |it| {
        it.cut(&[(1, 2), (1, 3), (2, 3)]);
        it.0.iter_mut().for_each(|it| it.leader = 0);
    });
    case("a member that waits to join, by its own view", 1, &[1], |it| {
        it.1.clear();
        it.0[0].errors = vec!["this member cannot serve yet".into()];
    });
    case("an added member that waits to join", 4, &[1], |it| {
        it.cut(&[(1, 4), (2, 4), (3, 4)]);
        it.0.iter_mut().for_each(|it| it.voters = vec![1, 2, 3]);
        it.0[0].links[2].set_dial_failure(DialFailure::Starting);
    });
    case("a member that has just started", 3, &[1], |it| {
        it.cut(&[(2, 3)]);
        (it.0[2].process, it.0[2].uptime_ms) = (7, 500);
    });
    insta::assert_snapshot!(text);
}

#[test]
fn a_frozen_leader_has_no_role_and_adds_no_tolerance_once_it_is_replaced() {
    for (age_ms, tolerance) in [(400, 1), (1200, 0)] {
        let mut cluster = Cluster::new(3);
        (cluster.0[2].term, cluster.0[2].leader, cluster.0[2].age_ms) = (1, 3, age_ms);
        let Diagnosis { writes, members, problems, .. } = cluster.seen_by(&[1]);
        assert_eq!((writes, members[2].role), (Writes::Available { tolerance }, None));
        assert_eq!(problems.len(), 1 - tolerance);
    }
}

#[test]
fn a_warning_counts_while_it_recurs_and_a_short_overload_does_not() {
    for (cause, times, now, is_listed) in [
        (WarningCause::ConnectionLimit, &[0][..], 29, true),
        (WarningCause::ConnectionLimit, &[0], 30, false),
        (WarningCause::ConnectionLimit, &[0, 20], 45, true),
        (WarningCause::Overload, &[0, 1], 5, false),
        (WarningCause::Overload, &[0, 4], 5, true),
        (WarningCause::Overload, &[0, 60], 61, false),
    ] {
        let (mut warnings, now) = (Warnings::default(), Duration::from_secs(now));
        times.iter().for_each(|at| warnings.record(cause, None, Duration::from_secs(*at)));
        assert_eq!(warnings.list(now).len(), usize::from(is_listed), "{cause:?} {times:?}");
        warnings.clear(cause);
        assert_eq!(warnings.list(now), []);
    }
}

#[test]
fn crashes_are_counted_for_an_hour() {
    const MINUTE: u64 = 60_000;
    let mut crashes = Crashes::at_startup(None, 0);
    assert_eq!(crashes.recent(0), 0);
    for (minute, count) in [(100, 1), (130, 2), (129, 3), (170, 3)] {
        crashes = Crashes::at_startup(Some(crashes.to_file().as_bytes()), minute * MINUTE);
        assert_eq!(crashes.recent(0), count);
    }
    assert_eq!([crashes.recent(30 * MINUTE), crashes.recent(60 * MINUTE)], [1, 0]);
    assert_eq!(Crashes::at_startup(Some(b"\xff\n-1\n"), 0).recent(0), 1);
}

#[test]
fn two_processes_of_one_member_are_separate_clusters_unless_one_followed_the_other() {
    for (member_id, uptime_ms, age_ms, is_separate) in
        [(1, 10, 0, true), (2, 60_000, 200, true), (2, 500, 900, false)]
    {
        let Cluster(mut observations, members) = Cluster::new(3);
        (observations[0].process, observations[0].uptime_ms) = (7, uptime_ms);
        let first = View { member_id: 1, observations, members, ..View::default() };
        let mut second = View { member_id, ..first.clone() };
        let twin = &mut second.observations[0];
        (twin.process, twin.uptime_ms, twin.age_ms) = (8, 60_000, age_ms);
        assert!(diagnose(&[first.clone(), first.clone()]).problems.is_empty());
        let Diagnosis { writes, problems, .. } = diagnose(&[first, second]);
        assert_eq!([writes == Writes::Unknown, problems.len() == 1], [is_separate; 2]);
    }
}

#[test]
fn two_clocks_that_differ_only_from_each_other_blame_no_member() {
    let mut cluster = Cluster::new(3);
    cluster.0[0].links[1].clock_lead_ms = 1200;
    let subjects = Vec::from_iter(cluster.seen_by(&[1]).problems.into_iter().map(|it| it.subject));
    assert_eq!(subjects, [Subject::Links(NodeId(1), vec![NodeId(3)])]);
}

#[test]
fn no_round_trip_is_slow_for_a_member_that_reports_no_election_timeout() {
    let mut cluster = Cluster::new(3);
    cluster.0.iter_mut().for_each(|it| it.election_timeout_ms = 0);
    assert!(cluster.seen_by(&[1]).problems.is_empty());
}

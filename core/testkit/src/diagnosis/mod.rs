//! The diagnosis of conditions that a simulated cluster cannot have, such as an expiring certificate.
//!
//! One or two members of a healthy cluster each get a condition, or a harmless likeness of it. The
//! diagnosis must report exactly the real ones, blame the right members, and count the failures
//! that the cluster still tolerates.

mod conditions;

use quorate_core::api::diagnosispb::{Link, Observation, Progress, View};
use quorate_core::api::etcdserverpb::Member;
use quorate_core::diagnosis::{Diagnosis, Kind, Subject, Writes, diagnose};
use quorate_core::random::Random;
use quorate_core::types::NodeId;

use self::conditions::{CONDITIONS, Case, Condition, Effect};

const LEADER: u64 = 1;
const UPTIME_MS: u64 = 86_400_000;

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    let voters = [3, 5][random.below(2) as usize];
    let size = voters + random.below(2);
    let timeout = [200, 1000, 5000][random.below(3) as usize];
    narrate!("{size} members, of which {voters} vote, with an election timeout of {timeout} ms");
    let mut views = Vec::from_iter((1..=size).map(|id| healthy_view(id, size, voters, timeout)));

    let mut members = Vec::from_iter(1..=size);
    let mut conditions = Vec::from_iter(CONDITIONS);
    let mut real = Vec::new();
    for _ in 0..=random.below(2) {
        let member = members.swap_remove(random.below(members.len() as u64) as usize);
        let condition = conditions[random.below(conditions.len() as u64) as usize];
        // Two conditions of one kind could be reported together.
        conditions.retain(|other| other.kind != condition.kind);
        let is_real = random.below(3) > 0;
        let verb = if is_real { "has" } else { "only seems to have" };
        narrate!("m{member} {verb} {}", condition.name);
        let margin = 1 + random.below(20);
        (condition.cause)(&mut Case { views: &mut views, member, timeout, is_real, margin });
        if is_real {
            real.push((member, condition));
        }
    }

    let diagnosis = diagnose(&views);
    narrate!("{}", diagnosis.summary);
    check_problems(&diagnosis, &mut real);
    check_rows(&diagnosis, voters, &real);
    expect_eq!(diagnosis.writes, expected_writes(voters, &real), "whether writes are served");
}

fn healthy_view(own: u64, size: u64, voters: u64, timeout: u64) -> View {
    let link = |id, peer| Link {
        peer,
        is_up: true,
        last_contact_ms: Some(10),
        round_trip_us: Some(1000),
        progress: (id == LEADER).then(|| Progress { is_active: true, ..Progress::default() }),
        ..Link::default()
    };
    let observation = |id| Observation {
        id,
        release: "0.7.0".into(),
        election_timeout_ms: timeout,
        term: 2,
        leader: LEADER,
        links: (1..=size).filter(|peer| *peer != id).map(|peer| link(id, peer)).collect(),
        process: id,
        uptime_ms: UPTIME_MS,
        voters: (1..=voters).collect(),
        ..Observation::default()
    };
    let member =
        |id| Member { id, name: format!("m{id}"), is_learner: id > voters, ..Member::default() };
    View {
        member_id: own,
        members: (1..=size).map(member).collect(),
        observations: (1..=size).map(observation).collect(),
        ..View::default()
    }
}

fn check_problems(diagnosis: &Diagnosis, real: &mut [(u64, &Condition)]) {
    for problem in &diagnosis.problems {
        narrate!("{}: {}", problem.kind.name(), problem.text);
    }
    real.sort_by_key(|(_, condition)| condition.kind);
    let reported = Vec::from_iter(diagnosis.problems.iter().map(|problem| problem.kind));
    let expected = Vec::from_iter(real.iter().map(|(_, condition)| condition.kind));
    expect_eq!(reported, expected, "the kinds of the reported problems");
    for (problem, (member, condition)) in diagnosis.problems.iter().zip(real) {
        let text = &problem.text;
        match condition.effect {
            Effect::Degrades | Effect::Disables => {
                let blamed = problem.subject.members().first().copied();
                expect_eq!(blamed, Some(NodeId(*member)), "the member that is blamed");
                assert!(text.contains(&format!("m{member}")), "m{member} is not named: {text}");
            }
            Effect::DegradesCluster | Effect::StopsWrites | Effect::SplitsCluster => {
                expect_eq!(problem.subject, Subject::Cluster, "the subject of the problem");
            }
        }
    }
}

fn check_rows(diagnosis: &Diagnosis, voters: u64, real: &[(u64, &Condition)]) {
    for row in &diagnosis.members {
        let NodeId(id) = row.id;
        let role = match id {
            LEADER => "leader",
            _ if id > voters => "learner",
            _ => "follower",
        };
        expect_eq!(row.role, Some(role), "the role of m{id}");
        let is_failing = real.iter().any(|(member, it)| *member == id && it.kind == Kind::Backup);
        expect_eq!(row.backup == Some("failing"), is_failing, "whether the backup of m{id} fails");
    }
}

fn expected_writes(voters: u64, real: &[(u64, &Condition)]) -> Writes {
    let has = |effect| real.iter().any(|(_, condition)| condition.effect == effect);
    let disabled = real.iter().filter(|(id, it)| *id <= voters && it.effect == Effect::Disables);
    let able = voters as usize - disabled.count();
    match able.checked_sub(voters as usize / 2 + 1) {
        _ if has(Effect::SplitsCluster) => Writes::Unknown,
        Some(tolerance) if !has(Effect::StopsWrites) => Writes::Available { tolerance },
        Some(_) | None => Writes::Unavailable,
    }
}

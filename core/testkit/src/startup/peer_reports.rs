//! What a starting member concludes from the reports of running processes.

use std::collections::BTreeSet;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::random::Random;
use quorate_core::startup::{PeerReport, Separation, SeparationCheck, Started};
use quorate_core::types::{Index, LogId, NodeId, Term};
use quorate_core::wal::Identity;

use super::directory::DataDirectory;
use super::history::History;
use super::planner::{Startup, name};
use super::scenario::Scenario;
use super::{IDENTITY, OTHER_CLUSTER, OWN};
use crate::faults::one_in;
use crate::store::harness::pick;

/// What runs at a peer's URL while the member starts with `--force-new-cluster`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Peer {
    Nothing,
    OtherCluster,
    UnderRepair,
    Leaderless,
    FollowerOfThisMember,
    FollowerOfAnother,
    LongerLog,
    ShorterLogOfLaterTerm,
    LongerLogOfEarlierTerm,
    AlsoBeingForced,
}

/// Repeats a startup that forces a new cluster, with peers that run.
pub(super) fn check_force(
    scenario: &Scenario,
    history: &History,
    dir: DataDirectory,
    random: &mut Random,
) {
    use Peer::*;
    let usual = *pick(
        random,
        &[
            Nothing,
            OtherCluster,
            UnderRepair,
            Leaderless,
            LongerLogOfEarlierTerm,
            FollowerOfThisMember,
        ],
    );
    let first = *pick(
        random,
        &[
            usual,
            usual,
            usual,
            usual,
            FollowerOfAnother,
            LongerLog,
            ShorterLogOfLaterTerm,
            AlsoBeingForced,
        ],
    );
    narrate!("the startup is repeated. The first peer is {first:?}, and the others are {usual:?}");
    // The member may be a learner, so a quorum may be one of the peers' own, or need more.
    let (mut must_reject, mut may_reject) = (false, false);
    let startup = Startup::run_among(scenario, history, dir, |peers, own| {
        let states = || std::iter::once(first).chain(std::iter::repeat(usual)).zip(peers);
        let is_running =
            |state| matches!(state, Leaderless | LongerLogOfEarlierTerm | FollowerOfThisMember);
        let running =
            states().filter(|(state, peer)| is_running(*state) && !peer.is_learner).count();
        let other_voters = peers.iter().filter(|peer| !peer.is_learner).count();
        let objects = first != usual && !peers.is_empty();
        must_reject = objects || 2 * running > other_voters + 1;
        may_reject = objects || 2 * running > other_voters;
        states().filter_map(|(state, peer)| state.report(peer, &own)).collect()
    });
    match startup.result {
        Ok(_) => assert!(!must_reject, "the member is forced; expected the flag to be rejected"),
        Err(error) => {
            expect_eq!(name(&error.kind), "NotForced", "the error of the startup");
            assert!(may_reject, "the flag is rejected without evidence: {error}");
        }
    }
}

impl Peer {
    fn report(self, peer: &Member, own: &PeerReport) -> Option<PeerReport> {
        let identity = Identity { member: NodeId(peer.id), ..own.identity };
        let idle = PeerReport { identity, process: peer.id, is_being_forced: false, ..own.clone() };
        let (index, term) = (own.last.index.0, own.last.term.0);
        let ending = |index, term| PeerReport {
            last: LogId { index: Index(index), term: Term(term) },
            ..idle.clone()
        };
        let later = ending(index + 1, term);
        Some(match self {
            Self::Nothing => return None,
            Self::OtherCluster => {
                PeerReport { identity: Identity { cluster: OTHER_CLUSTER, ..identity }, ..later }
            }
            Self::UnderRepair => PeerReport { is_under_repair: true, ..later },
            Self::Leaderless => idle,
            Self::FollowerOfThisMember => PeerReport { leader: Some(OWN), ..idle },
            Self::FollowerOfAnother => PeerReport { leader: Some(identity.member), ..idle },
            Self::LongerLog => later,
            Self::ShorterLogOfLaterTerm => ending(index - 1, term + 1),
            Self::LongerLogOfEarlierTerm => ending(index + 1, term - 1),
            Self::AlsoBeingForced => PeerReport { is_being_forced: true, ..idle },
        })
    }
}

/// Checks which processes a single member takes for a separate cluster (BO-12).
pub(super) fn check_separation(started: &Started, random: &mut Random) {
    let has_inherited_data = one_in(random, 2);
    let Some(check) = SeparationCheck::new(started, has_inherited_data) else { return };
    let store = &started.store;
    if !check.applies(store) {
        return;
    }
    assert!(!(has_inherited_data && check.may_exit(store)), "a restored member may exit");
    let separate = if check.may_exit(store) { Separation::Exit } else { Separation::Mismatch };
    let own = PeerReport {
        identity: IDENTITY,
        process: started.roster.introduce(OWN).start.token,
        leader: Some(OWN),
        cut_off: BTreeSet::new(),
        last: LogId::default(),
        is_under_repair: false,
        is_being_forced: false,
    };
    let twin = PeerReport { process: own.process + 1, ..own.clone() };
    let stranger =
        PeerReport { identity: Identity { cluster: OTHER_CLUSTER, ..IDENTITY }, ..twin.clone() };
    let forced = PeerReport { is_being_forced: true, ..twin.clone() };
    for (what, report, expected) in [
        ("itself", own, None),
        ("a process with its IDs", twin, Some(separate)),
        ("another cluster", stranger, Some(separate)),
        ("a process that may yet be rejected", forced, None),
    ] {
        expect_eq!(check.evaluate(&report, store), expected, "the result of finding {what}");
    }
}

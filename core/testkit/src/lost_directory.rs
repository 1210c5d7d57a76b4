//! A member whose data directory is deleted while it runs (BO-11).

use quorate_core::api::Unavailable;
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{AuthCommand, LogIn};
use quorate_core::member::{DirectoryState, PathCheck};
use quorate_core::random::Random;
use quorate_core::request::{Request, RequestOutcome};
use quorate_core::types::{LeaseId, Ticks};

use crate::prompt_cluster::PromptCluster;
use crate::single_member::propose;

const REJECTED: Option<RequestOutcome> = Some(RequestOutcome::Failed(Unavailable::DirectoryLost));

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    let voters = 1 + random.below(3);
    let (mut cluster, member) = (PromptCluster::new(voters), random.below(voters) as usize);
    for check in [PathCheck::Same, PathCheck::Failed] {
        narrate!("n{} checks its directory: {check:?}", member + 1);
        let state = cluster.members[member].consensus.report_directory(check);
        expect_eq!(state, DirectoryState::Present, "the state without evidence of a loss");
        let result = cluster.put(member);
        assert!(matches!(result, Some(RequestOutcome::Applied(Ok(_)))), "a put gets {result:?}");
    }

    let expected = if voters == 1 { DirectoryState::LastCopy } else { DirectoryState::Lost };
    for check in [PathCheck::Lost, PathCheck::Same] {
        narrate!("n{} checks its directory: {check:?}", member + 1);
        let state = cluster.members[member].consensus.report_directory(check);
        expect_eq!(state, expected, "the state after the loss");
    }
    let last = cluster.members[member].consensus.raft_node().log().last();
    expect_eq!(cluster.put(member), REJECTED, "the result of a put");
    let renewal = cluster.request(member, |_| Request::KeepAlive(LeaseId(1)));
    expect_eq!(renewal, REJECTED, "the result of a renewal");
    cluster.put(0);
    cluster.pass(Ticks(10));
    let log = cluster.members[member].consensus.raft_node().log();
    expect_eq!(log.last(), last, "the last entry of a member without a directory");

    narrate!("the operator logs in, and takes a backup");
    let change = Change::LogIn(LogIn { token: vec![0; 32].into(), ..LogIn::default() });
    let log_in = Action::Auth(AuthCommand { change: Some(change) });
    let log_in = cluster.request(member, |id| propose(id, log_in).unwrap());
    let read = cluster.request(member, |_| Request::Read);
    if voters == 1 {
        assert!(matches!(log_in, Some(RequestOutcome::Applied(_))), "a login gets {log_in:?}");
        expect_eq!(read, Some(RequestOutcome::Readable), "the result of a read");
    } else {
        expect_eq!([log_in, read], [REJECTED, REJECTED], "the results of a login and a read");
    }
}

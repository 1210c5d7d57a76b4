//! A stopping member waits for its pending requests, and then transfers its leadership.

use quorate_core::member::RequestDrain;
use quorate_core::random::Random;
use quorate_core::request::{Request, RequestOutcome};
use quorate_core::types::Ticks;

use crate::prompt_cluster::PromptCluster;

const TIMEOUT: u64 = Ticks::from_millis(500).0;
/// A request that was received before the shutdown is pending after at most this long.
const ARRIVAL: u64 = Ticks::from_millis(50).0;

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    drain(&mut random);
    resign(&mut random);
}

/// Resigning succeeds on every member, and leaves another one as the leader if there is one.
fn resign(random: &mut Random) {
    let voters = 1 + random.below(3);
    let (mut cluster, member) = (PromptCluster::new(voters), random.below(voters) as usize);
    narrate!("n{} resigns", member + 1);
    let result = cluster.request(member, |_| Request::Resign);
    expect_eq!(result, Some(RequestOutcome::Moved), "the result of resigning");
    let leader = cluster.members.iter().position(|it| it.consensus.raft_node().is_leader());
    assert!(leader.is_some(), "no member leads");
    expect_eq!(leader == Some(0), member > 0 || voters == 1, "whether n1 still leads");
}

fn drain(random: &mut Random) {
    let arrives = random.below(ARRIVAL);
    let completes = arrives + random.below(2 * TIMEOUT);
    narrate!("a request is pending from tick {arrives} to tick {completes}");
    let (mut drain, mut now) = (RequestDrain::default(), 0);
    while drain.wait(Ticks(now.min(1)), usize::from((arrives..completes).contains(&now))) {
        narrate!("  the member waits at tick {now}");
        now += 1;
        assert!(now <= TIMEOUT, "the member still waits after {TIMEOUT} ticks");
    }
    expect_eq!(now, completes.clamp(ARRIVAL, TIMEOUT), "the tick at which the member stops");
}

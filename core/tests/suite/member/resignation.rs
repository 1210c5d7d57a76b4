//! The choice of a successor by a leader that is about to stop.

use quorate_core::member::DiskReport;
use quorate_core::request::{Request, RequestOutcome};
use quorate_core::types::NodeId;
use quorate_testkit::prompt_cluster::PromptCluster;

#[test]
fn a_leader_resigns_even_if_no_successor_has_space() {
    let mut cluster = PromptCluster::new(3);
    let full = DiskReport::decode(&[0; DiskReport::BYTES]);
    for peer in [NodeId(2), NodeId(3)] {
        cluster.members[0].consensus.report_peer_disks(peer, full);
    }
    assert_eq!(cluster.request(0, |_| Request::Resign), Some(RequestOutcome::Moved));
    assert!(!cluster.members[0].consensus.raft_node().is_leader());
}

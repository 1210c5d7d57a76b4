//! Snapshots that race with entries.

use quorate_raft::*;

use crate::cluster::Cluster;

#[test]
fn a_snapshot_is_not_installed_if_its_entries_arrive_before_it_is_complete() {
    let mut cluster = Cluster::new(|config| {
        config.limits.compaction_batch = 1;
        config.limits.trailing_entries = 0;
    });
    cluster.isolated = vec![2];
    cluster.outputs.clear();
    let entry = cluster.nodes[0].propose("x".into()).unwrap();
    cluster.run(500);
    let delayed = cluster.outputs.iter().find_map(|(_, output)| match output {
        Output::Send(envelope) if envelope.to == NodeId(2) => Some(envelope.clone()),
        _ => None,
    });
    cluster.checkpoint(0);
    cluster.run(500);
    cluster.isolated.clear();
    for _ in 0..500 {
        cluster.nodes[0].tick(Ticks(1));
        (0..2).for_each(|n| cluster.flush(n));
        for output in cluster.nodes[2].flush() {
            if matches!(&output, Output::Snapshot(SnapshotTask::Write { chunk, .. }) if chunk.last)
            {
                cluster.nodes[2].step(delayed.clone().unwrap());
            }
            cluster.outputs.push((2, output.clone()));
            cluster.perform(2, output);
        }
    }
    let has_task = |is_task: fn(&SnapshotTask) -> bool| {
        let mut outputs = cluster.outputs.iter();
        outputs.any(|(n, it)| *n == 2 && matches!(it, Output::Snapshot(task) if is_task(task)))
    };
    assert!(has_task(|task| matches!(task, SnapshotTask::Delete(_))));
    assert!(!has_task(|task| matches!(task, SnapshotTask::Install(_))));
    assert_eq!(cluster.appliers[2].last_applied(), entry);
}

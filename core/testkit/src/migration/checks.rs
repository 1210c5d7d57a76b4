//! The invariants of a migration.
//!
//! All members choose the same log. It contains every entry that etcd ever commits, and a majority
//! of its voters holds its data. A copy never joins them.
//!
//! A member that starts on a wholly outdated directory has lost entries that it acknowledged, and
//! nothing reveals that. Even then, no member discards an entry that it knows to be committed.

use quorate_core::migration::Log;

use super::etcd::{Entry, Etcd, id};
use super::machine::Machine;

#[derive(Default)]
pub(crate) struct Checker {
    chosen: Option<Log>,
    /// Whether a member has started on a wholly outdated directory.
    pub was_rolled_back: bool,
}

impl Checker {
    pub(crate) fn has_chosen(&self) -> bool {
        self.chosen.is_some()
    }

    pub(crate) fn check(&mut self, etcd: &Etcd, machines: &[Machine]) {
        let (members, copies) = machines.split_at(etcd.nodes.len());
        for log in members.iter().filter_map(Machine::decision) {
            expect_eq!(
                log,
                &*self.chosen.get_or_insert_with(|| log.clone()),
                "two logs are chosen"
            );
        }
        if let Some(chosen) = &self.chosen {
            self.check_chosen(chosen, etcd, members);
        }
        for member in members.iter().filter(|it| it.has_diverged).map(|it| it.member) {
            assert!(
                self.was_rolled_back || etcd.is_left_behind(member),
                "member {} rejects the chosen log; expected it to join",
                id(member)
            );
        }
        for copy in copies {
            let mut configurations = copy.decision().into_iter().flat_map(|it| &it.configurations);
            let is_alone = configurations.all(|voters| voters.ids == [id(copy.member)]);
            assert!(
                is_alone,
                "a copy joins the cluster: it runs as member {}; expected it to wait",
                id(copy.member)
            );
        }
    }

    fn check_chosen(&self, chosen: &Log, etcd: &Etcd, members: &[Machine]) {
        let owner = chosen.owner as usize - 1;
        assert!(
            members[owner].has_offered(),
            "the chosen log is a copy's: member {} has offered none",
            chosen.owner
        );
        let log = &members[owner].files().wal.log;
        if !self.was_rolled_back {
            check_prefix(log, &etcd.committed, "a committed entry is lost");
            let current = etcd.nodes[owner].describe(owner);
            expect_eq!(current, *chosen, "etcd ran on the chosen log again");
        }
        for member in members.iter().filter(|member| member.decision().is_some()) {
            let committed = member.files().database.committed_entries();
            check_prefix(log, committed, "a member discards its committed entries");
        }
        let voters = &chosen.configurations.last().unwrap().ids;
        let holds = |voter: &&u64| members[**voter as usize - 1].converted.contains(&chosen.owner);
        let (holders, voters) = (voters.iter().filter(holds).count(), voters.len());
        assert!(
            2 * holders > voters,
            "{holders} of {voters} voters hold the chosen data; expected a majority"
        );
    }
}

#[track_caller]
fn check_prefix(log: &[Entry], committed: &[Entry], verdict: &str) {
    let kept = log.iter().zip(committed).take_while(|(a, b)| a == b).count();
    let all = committed.len();
    assert!(kept == all, "{verdict}: the chosen log has {kept} of {all} entries; expected all");
}

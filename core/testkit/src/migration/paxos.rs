//! The reference model of the agreement: the step that a set of statuses allows and requires.
//!
//! Most wrong steps break the agreement only in a rare interleaving, so each one is checked.

use std::collections::BTreeSet;

use quorate_core::migration::{Action, Ballot, Log, Stage, Status};
use quorate_core::types::NodeId;

const BALLOT_TICKS: u64 = 100;

/// The statuses of some members.
pub(crate) struct Group<'a>(pub Vec<&'a Status>);

impl<'a> Group<'a> {
    /// The log that a member has decided on, or that a quorum has accepted in one ballot.
    pub(crate) fn chosen(&self) -> Option<&'a Log> {
        let accepted_by_quorum = |status: &&'a Status| {
            let log = status.choice.as_ref()?;
            self.only(|it| it.accepted == status.accepted).is_quorum_of(log).then_some(log)
        };
        self.0
            .iter()
            .copied()
            .find_map(decision)
            .or_else(|| self.0.iter().find_map(accepted_by_quorum))
    }

    /// The most up-to-date log, if it is certain to have every committed entry.
    pub(crate) fn safe_log(&self) -> Option<&'a Log> {
        let best = self.0.iter().map(|status| &status.log).max_by_key(|log| rank(log));
        best.filter(|log| self.is_quorum_of(log))
    }

    /// The next step of the undecided member `own`, which is in the group. It has the data of the
    /// members in `held`, and its status has not changed for `stalled` ticks.
    pub(crate) fn next_step(&self, own: &Status, held: &BTreeSet<u64>, stalled: u64) -> Action {
        let mut next = own.clone();
        let highest = self.0.iter().map(|status| status.promised).max().unwrap();
        if let Some(log) = self.chosen() {
            (next.stage, next.choice) = (Stage::Decided.into(), Some(log.clone()));
        } else if own.stage() == Stage::Fenced {
            next.set_stage(self.safe_log().map_or(Stage::Fenced, |_| Stage::Offered));
        } else if highest != own.promised {
            next.promised = highest;
        } else if let Some(log) = self.proposal(own).filter(|_| own.accepted != highest) {
            if !held.contains(&log.owner) {
                let holders = self.only(|it| it.log == *log || it.choice.as_ref() == Some(log)).0;
                return Action::Fetch(
                    log.clone(),
                    holders.iter().map(|it| NodeId(it.log.owner)).collect(),
                );
            }
            (next.accepted, next.choice) = (highest, Some(log.clone()));
        } else if let Some(best) = self.only(|it| it.stage() != Stage::Fenced).safe_log() {
            let round = highest.round + 1;
            if (round == 1 && *best == own.log) || stalled >= round.min(10) * BALLOT_TICKS {
                next.promised = Ballot { round, proposer: own.log.owner };
            }
        }
        if next == *own { Action::Wait } else { Action::Persist(Box::new(next)) }
    }

    /// The proposer adopts the latest choice among a quorum of promises, and the others follow it.
    fn proposal(&self, own: &Status) -> Option<&'a Log> {
        if own.promised.proposer != own.log.owner {
            return self.only(|it| it.accepted == own.promised).latest_choice();
        }
        let promisers = self.only(|it| it.promised == own.promised);
        promisers.safe_log().map(|best| promisers.latest_choice().unwrap_or(best))
    }

    fn latest_choice(&self) -> Option<&'a Log> {
        self.0.iter().max_by_key(|status| status.accepted)?.choice.as_ref()
    }

    fn is_quorum_of(&self, log: &Log) -> bool {
        let is_present = |id: &&u64| self.0.iter().any(|status| status.log.owner == **id);
        log.configurations
            .iter()
            .all(|it| 2 * it.ids.iter().filter(is_present).count() > it.ids.len())
    }

    fn only(&self, keep: impl Fn(&Status) -> bool) -> Self {
        Self(self.0.iter().copied().filter(|status| keep(status)).collect())
    }
}

pub(crate) fn decision(status: &Status) -> Option<&Log> {
    status.choice.as_ref().filter(|_| status.stage() >= Stage::Decided)
}

/// Orders logs by §5.4.1, and equal ones by their owners.
pub(crate) fn rank(log: &Log) -> (u64, u64, u64) {
    (log.term, log.index, log.owner)
}

/// Formats an action for the narration.
pub(crate) fn describe(action: &Action) -> String {
    match action {
        Action::Persist(status) => {
            let ballot = |it: Ballot| format!("ballot {} of member {}", it.round, it.proposer);
            let choice = status.choice.as_ref().map(|log| {
                format!(", log of member {}, accepted {}", log.owner, ballot(status.accepted))
            });
            let (stage, promised) = (status.stage(), ballot(status.promised));
            format!("persist ({stage:?}, promised {promised}{})", choice.unwrap_or_default())
        }
        Action::Fetch(log, from) => format!("fetch the log of member {} from {from:?}", log.owner),
        Action::Diverged(log) => format!("reject the log of member {}", log.owner),
        Action::Install(_) => "install the chosen log".into(),
        Action::Convert => "convert its data".into(),
        Action::GiveUp => "give up".into(),
        Action::Wait => "wait".into(),
    }
}

//! The checks that etcd makes before it applies a request, as alarms change them.
//!
//! At startup, etcd checks permissions and enforces every alarm. Before 3.6, the first alarm of a
//! kind *replaces* all checks with its own, and disarming the last leaves only the permission check.
//! So a member that kept running can admit other requests than one that replays them after a restart.

use std::collections::BTreeSet;

use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{AlarmRequest, AlarmType};
use quorate_core::api::wire::command::Action;
use quorate_core::request::cost;
use quorate_core::store::Store;

use super::operations;
use crate::etcd::release::{Fix, Release, Verdict};
use crate::etcd::requests::Kind;
use crate::etcd::wal::Log;

/// The checks of one etcd process.
#[derive(Default)]
pub(crate) struct Checks {
    /// The kind and member of each alarm.
    raised: BTreeSet<(i32, u64)>,
    pub skips_auth: bool,
    is_capped: bool,
    is_corrupt: bool,
}

impl Checks {
    /// Returns the checks of a process that starts from `store`.
    pub(crate) fn restarted(store: &Store) -> Self {
        let raised = store.alarms(0).iter().map(|it| (it.alarm, it.member_id)).collect();
        let mut checks = Self { raised, ..Self::default() };
        checks.enforce_all();
        checks
    }

    /// Returns the checks of a process that applied the log up to `applied` without restarting.
    pub(crate) fn uninterrupted(store: &Store, log: &Log, applied: u64, release: &Release) -> Self {
        let mut checks = Self::restarted(store);
        // The database of etcd 3.4 can have alarm changes from after its consistent index.
        let is_exact = release.minor > 4;
        if release.minor >= 6 || (is_exact && checks.raised.is_empty()) {
            return checks;
        }
        let requests = log.entries.iter().filter_map(|(index, entry)| {
            let Kind::Alarm(request) = Kind::of(entry)? else { return None };
            (*index <= applied || !is_exact).then_some((*index, request))
        });
        let requests: Vec<_> = requests.collect();
        for (_, request) in requests.iter().filter(|(_, it)| it.action() == AlarmAction::Activate) {
            checks.raised.remove(&(request.alarm, request.member_id));
        }
        // The remaining alarms are older than the WAL.
        checks.enforce_all();
        checks.skips_auth = checks.is_capped || checks.is_corrupt;
        for (_, request) in requests.iter().filter(|(index, _)| *index <= applied) {
            checks.apply(request, release);
        }
        checks
    }

    pub(crate) fn apply(&mut self, request: &AlarmRequest, release: &Release) {
        let (kind, alarm) = (request.alarm(), (request.alarm, request.member_id));
        let was_raised = self.is_raised(kind);
        match request.action() {
            AlarmAction::Get => return,
            AlarmAction::Activate => self.raised.insert(alarm),
            AlarmAction::Deactivate => self.raised.remove(&alarm),
        };
        let is_raised = self.is_raised(kind);
        if release.minor >= 6 {
            self.enforce_all();
        } else if kind != AlarmType::None && is_raised != was_raised {
            self.skips_auth = is_raised;
            self.is_capped = is_raised && kind == AlarmType::Nospace;
            self.is_corrupt = is_raised && kind == AlarmType::Corrupt;
        }
    }

    /// Whether the alarms admit a client's request. Exceeding the quota does not matter: etcd then
    /// returns an error, but applies the request.
    pub(crate) fn admit(&self, action: &Action, release: &Release) -> Verdict {
        if self.is_corrupt {
            return matches!(action, Action::Auth(_)).into();
        }
        if !self.is_capped || cost(action) == 0 {
            return Verdict::Yes;
        }
        let only_nested = matches!(action, Action::Txn(txn)
            if !operations(txn).any(|operation| matches!(operation, Op::RequestPut(_))));
        release.lacks(Fix::CAPS_NESTED_PUTS).min(only_nested.into())
    }

    fn enforce_all(&mut self) {
        self.is_capped = self.is_raised(AlarmType::Nospace);
        self.is_corrupt = self.is_raised(AlarmType::Corrupt);
    }

    fn is_raised(&self, kind: AlarmType) -> bool {
        self.raised.iter().any(|(raised, _)| *raised == kind as i32)
    }
}

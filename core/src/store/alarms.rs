//! Alarms, which block writes until a client disarms them (MA-1 to MA-3).
//!
//! ```text
//!   raised by any member    rejected on all members
//!   NOSPACE                 commands that may grow the store: puts (also in a txn), lease grants
//!   CORRUPT                 all client changes to keys, leases or history
//! ```
//! Each command is checked against the alarms at its log position, so all members agree.
//!
//! Difference from etcd: leases and v2 keys still expire during a CORRUPT alarm. In etcd, leases do
//! not, so their locks stay held.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use super::effects::{Outcome, Recorder};
use super::rows::{Row, RowKey};
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::{AlarmMember, AlarmRequest, AlarmResponse, AlarmType};
use crate::api::wire::command::Action;
use crate::api::wire::v2_change;
use crate::api::{RequestError, Response};
use crate::request::cost;
use crate::types::NodeId;

/// An alarm.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Alarm {
    /// The member that it is about.
    pub member: NodeId,
    /// The `AlarmType` value, which may be unknown.
    pub kind: i32,
}

/// Returns the name of an alarm type.
#[must_use]
pub fn alarm_name(kind: i32) -> &'static str {
    AlarmType::try_from(kind).map_or("UNKNOWN", |kind| kind.as_str_name())
}

/// The active alarms.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Alarms(BTreeSet<Alarm>);

impl Alarm {
    fn message(self) -> AlarmMember {
        AlarmMember { member_id: self.member.0, alarm: self.kind }
    }

    pub(super) fn row(self) -> Row {
        Row { key: RowKey::Alarm(self).encode(), value: Some(Bytes::new()) }
    }
}

impl Alarms {
    /// Adds an alarm loaded from the backend.
    pub(crate) fn load(&mut self, alarm: Alarm) {
        self.0.insert(alarm);
    }

    /// Returns the backend rows of all alarms.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        self.0.iter().map(|alarm| alarm.row())
    }

    pub(crate) fn contains(&self, alarm: Alarm) -> bool {
        self.0.contains(&alarm)
    }

    /// Returns the active alarms of `kind`, or all of them if it is 0.
    pub(crate) fn list(&self, kind: i32) -> Vec<AlarmMember> {
        let alarms = self.0.iter().filter(|alarm| kind == 0 || alarm.kind == kind);
        alarms.map(|alarm| alarm.message()).collect()
    }

    /// Returns the error for a command that an active alarm blocks.
    pub(crate) fn rejection(&self, action: &Action) -> Option<RequestError> {
        let is_raised = |kind: AlarmType| self.0.iter().any(|alarm| alarm.kind == kind as i32);
        if self.0.is_empty() {
            None
        } else if is_raised(AlarmType::Corrupt) && changes_data(action) {
            Some(RequestError::Corrupt)
        } else {
            (is_raised(AlarmType::Nospace) && cost(action) > 0).then_some(RequestError::NoSpace)
        }
    }

    /// Applies a client's alarm request. As in etcd, the response lists the alarm if it is now
    /// active or was just disarmed.
    pub(super) fn change_alarm(
        &mut self,
        request: &AlarmRequest,
        out: &mut Recorder<'_>,
    ) -> Outcome {
        let alarm = Alarm { member: NodeId(request.member_id), kind: request.alarm };
        let is_listed = match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Activate) if alarm.kind != 0 => {
                self.raise(alarm, out);
                true
            }
            Ok(AlarmAction::Deactivate) => self.disarm(alarm, out),
            Ok(AlarmAction::Activate | AlarmAction::Get) | Err(_) => false,
        };
        let alarms = is_listed.then(|| alarm.message()).into_iter().collect();
        Ok(Response::Alarm(AlarmResponse { header: out.header(), alarms }))
    }

    /// Applies an alarm that a member raised.
    pub(super) fn raise_alarm(&mut self, raised: &AlarmMember, out: &mut Recorder<'_>) -> Response {
        self.raise(Alarm { member: NodeId(raised.member_id), kind: raised.alarm }, out);
        Response::Done
    }

    fn raise(&mut self, alarm: Alarm, out: &mut Recorder<'_>) {
        if self.0.insert(alarm) {
            out.effects.alarms = true;
            out.effects.rows.push(alarm.row());
        }
    }

    fn disarm(&mut self, alarm: Alarm, out: &mut Recorder<'_>) -> bool {
        let was_raised = self.0.remove(&alarm);
        if was_raised {
            out.effects.alarms = true;
            out.replace(Some(alarm.row()), None);
        }
        was_raised
    }
}

fn changes_data(action: &Action) -> bool {
    match action {
        Action::Put(_)
        | Action::DeleteRange(_)
        | Action::Txn(_)
        | Action::Compact(_)
        | Action::LeaseGrant(_)
        | Action::LeaseRevoke(_) => true,
        Action::V2Change(change) => !matches!(change.change, Some(v2_change::Change::Expire(_))),
        Action::LeaseCheckpoint(_)
        | Action::LeaseEnd(_)
        | Action::Configuration(_)
        | Action::Publish(_)
        | Action::Auth(_)
        | Action::Alarm(_)
        | Action::RaisedAlarm(_)
        | Action::MemberChange(_)
        | Action::Voters(_)
        | Action::Downgrade(_)
        | Action::Running(_) => false,
    }
}

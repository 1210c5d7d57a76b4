//! An operator who raises CORRUPT alarms in plans with a quota, and disarms all alarms.

use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{AlarmRequest, AlarmType};
use quorate_core::router::Request;

use super::operator;
use crate::cluster::Cluster;
use crate::cluster::timeline::Phase;

/// On average, one in this many client calls is accompanied by an alarm request.
const ALARM_ONE_IN: u64 = 300;

/// Occasionally raises an alarm alongside client call `number`.
pub(crate) fn raise_alarm_sometimes(cluster: &mut Cluster, member: usize, number: u32) {
    let rng = cluster.keyed_rng("alarm").of(u64::from(number));
    let is_due = cluster.plan.settings.manual_alarms && cluster.timeline.phase == Phase::Safety;
    if !is_due || rng.below(ALARM_ONE_IN) > 0 {
        return;
    }
    let request = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: 1 + rng.named("member").below(cluster.plan.settings.members),
        // The alarm type NONE has no effect.
        alarm: if rng.named("none").below(4) == 0 { 0 } else { AlarmType::Corrupt.into() },
    };
    operator::send(cluster, member, Request::Alarm(request));
}

/// Disarms the first alarm in the member's store, if any.
pub(crate) fn disarm_alarm(cluster: &mut Cluster, member: usize) {
    let alarms = cluster.hosts[member].store().map(|store| store.alarms(0));
    let Some(alarm) = alarms.into_iter().flatten().next() else { return };
    let action = AlarmAction::Deactivate.into();
    let request = AlarmRequest { action, member_id: alarm.member_id, alarm: alarm.alarm };
    operator::send(cluster, member, Request::Alarm(request));
}

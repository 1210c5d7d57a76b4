//! An operator who raises alarms, in plans with a quota: members seem to have different data.
//!
//! Not here: what an alarm forbids (`reference/`), which writes fit (`capacity.rs`), who disarms alarms (`operations.rs`).

use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{AlarmRequest, AlarmType};
use quorate_core::router::Request;

use super::World;
use super::liveness::Phase;

/// One in so many calls of clients is accompanied by such an alarm.
const EVERY: u64 = 300;

impl World {
    /// Sometimes raises an alarm next to the call of this number.
    pub(super) fn raise_alarm_sometimes(&mut self, member: usize, number: u32) {
        let fate = self.fate("alarm").of(u64::from(number));
        let is_due = self.plan.settings.quota > 0 && self.phase == Phase::Safety;
        if !is_due || fate.below(EVERY) > 0 {
            return;
        }
        let request = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: 1 + fate.named("whom").below(self.plan.settings.members),
            // No kind at all: that changes nothing.
            alarm: if fate.named("none").below(4) == 0 { 0 } else { AlarmType::Corrupt.into() },
        };
        self.ask_as_operator(member, Request::Alarm(request));
    }
}

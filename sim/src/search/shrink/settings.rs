//! Resets settings to their defaults, so that the plan names only those that the failure needs.

use super::Shrinker;
use crate::base::ddmin::ddmin;
use crate::plan::Settings;

/// These stay, or have their own steps.
const SIZES: [&str; 8] = [
    "seed",
    "engine",
    "recovery_check",
    "members",
    "clients",
    "duration",
    "wal_segment_bytes",
    "ignore",
];
const SMALL_SEGMENT: u64 = 64 << 10;

impl Shrinker<'_> {
    /// Files of the default size make a short run 50 times as slow, so shrinking uses small ones.
    pub(super) fn use_small_segments(&mut self) {
        self.attempt_segments(self.plan.settings.wal_segment_bytes.min(SMALL_SEGMENT));
    }

    pub(super) fn use_default_segments(&mut self) {
        self.attempt_segments(Settings::DEFAULT.wal_segment_bytes);
    }

    fn attempt_segments(&mut self, bytes: u64) {
        let mut candidate = self.plan.clone();
        candidate.settings.wal_segment_bytes = bytes;
        self.attempt(candidate);
    }

    pub(super) fn simplify_settings(&mut self) {
        let mut changed = self.plan.settings.differences(&Settings::DEFAULT);
        changed.retain(|setting| !SIZES.contains(&setting.field));
        let fields = changed.iter().map(|setting| setting.field).collect();
        ddmin(fields, |kept| {
            let mut candidate = self.plan.clone();
            for setting in changed.iter().filter(|setting| !kept.contains(&setting.field)) {
                (setting.reset)(&mut candidate.settings);
            }
            self.attempt(candidate)
        });
    }
}

//! Resets settings to their defaults, so that the plan names only those that the failure needs.

use super::Shrinker;
use crate::base::ddmin::ddmin;
use crate::plan::types::Settings;

/// These stay, or have their own steps, which make them small instead.
const SIZES: [&str; 4] = ["seed", "members", "clients", "duration"];

impl Shrinker<'_> {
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

//! Flags for corruption checks, which compare the members' hashes.

use std::time::Duration;

use clap::Args;
use quorate_common::go::parse_duration;
use quorate_core::maintenance::HashCheckSchedule;
use quorate_core::types::Ticks;

use super::features::{Feature, Features};
use super::flags::UsageError;
use super::parse_bool;

/// The flags about comparing members.
#[derive(Args, Debug)]
#[command(next_help_heading = "Corruption checks")]
pub(crate) struct CorruptionCheckFlags {
    /// Compare the members' state hashes continuously, and exit if this member's history differs
    /// from a quorum's
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "true", default_missing_value = "true", value_parser = parse_bool)]
    state_hash_check: bool,
    /// Interval at which the leader compares the keyspace hashes of all members; 0 disables the
    /// check
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "0s")]
    corrupt_check_time: Duration,
    /// Interval at which the leader checks for a new compaction to verify, with the
    /// CompactHashCheck feature gate
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "1m")]
    compact_hash_check_time: Duration,
    /// Deprecated alias of --corrupt-check-time
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, hide = true)]
    experimental_corrupt_check_time: Option<Duration>,
    /// Deprecated alias of --compact-hash-check-time
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, hide = true)]
    experimental_compact_hash_check_time: Option<Duration>,
    /// Deprecated alias of the CompactHashCheck feature gate
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide = true)]
    experimental_compact_hash_check_enabled: Option<bool>,
    /// Deprecated alias of the InitialCorruptCheck feature gate
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide = true)]
    experimental_initial_corrupt_check: Option<bool>,
}

/// The enabled corruption checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CorruptionCheckConfig {
    /// Whether this member takes part in the comparison of state hashes.
    pub state_hashes: bool,
    /// Whether to check before this member starts participating.
    pub at_start: bool,
    /// The periodic checks that this member runs as leader.
    pub while_leading: HashCheckSchedule,
}

impl CorruptionCheckFlags {
    /// Validates the flags and combines them with the feature gates.
    pub(crate) fn check(self, features: Features) -> Result<CorruptionCheckConfig, UsageError> {
        let at_start = features
            .is_enabled(Feature::InitialCorruptCheck, self.experimental_initial_corrupt_check)?;
        let compactions = features
            .is_enabled(Feature::CompactHashCheck, self.experimental_compact_hash_check_enabled)?;
        let periodic_interval =
            self.experimental_corrupt_check_time.unwrap_or(self.corrupt_check_time);
        let compaction_interval =
            self.experimental_compact_hash_check_time.unwrap_or(self.compact_hash_check_time);
        if compaction_interval.is_zero() {
            return Err(UsageError::new("--compact-hash-check-time must be >0 (set to 0s)"));
        }
        let while_leading = HashCheckSchedule {
            regular: (!periodic_interval.is_zero()).then(|| ticks(periodic_interval)),
            compactions: compactions.then(|| ticks(compaction_interval)),
        };
        Ok(CorruptionCheckConfig { state_hashes: self.state_hash_check, at_start, while_leading })
    }
}

fn ticks(time: Duration) -> Ticks {
    Ticks::from_millis(u64::try_from(time.as_millis()).unwrap_or(u64::MAX / 2))
}

//! Flags for the storage quota, memory limits and auto-compaction.

use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use quorate_common::go::parse_duration;
use quorate_core::maintenance::{REVISION_INTERVAL, Retention};
use quorate_core::types::Ticks;

use super::features::{Feature, Features};
use super::flags::UsageError;
use super::{ConfigNotice, parse_bool};

/// A larger quota causes a warning, as in etcd.
const RECOMMENDED_QUOTA: i64 = 8 << 30;
const CACHE_BYTES: u64 = 128 << 20;
/// The size of a backend batch and of a memtable. Several of each can be in memory.
const WRITE_BUFFER_BYTES: u64 = 32 << 20;
/// Below this memory limit, both shrink in proportion, but not to less than a megabyte.
const FULL_MEMORY_BYTES: u64 = 1 << 30;
const MIN_BYTES: u64 = 1 << 20;
const HOUR: u64 = 3600;

/// The flags about room and history.
#[derive(Args, Debug)]
#[command(next_help_heading = "Storage quota, memory and compaction")]
pub(crate) struct SpaceFlags {
    /// Backend size in bytes at which the NOSPACE alarm blocks writes; 0 means 2 GiB, and a
    /// negative value disables the quota
    #[arg(long, value_name = "BYTES", allow_negative_numbers = true)]
    quota_backend_bytes: Option<i64>,
    /// Memory in bytes for cached values; other values are read from the backend [default:
    /// 134217728, or an eighth of a cgroup's memory limit if that is less]
    #[arg(long, value_name = "BYTES")]
    value_cache_bytes: Option<u64>,
    /// Memory in bytes for large responses that clients have not read yet; further ones wait
    #[arg(long, default_value_t = 256 << 20, value_name = "BYTES")]
    response_memory_bytes: usize,
    /// Whether --auto-compaction-retention is a duration (periodic) or a revision count (revision)
    #[arg(long, default_value = "periodic", value_name = "MODE",
        value_parser = PossibleValuesParser::new(["periodic", "revision"]))]
    auto_compaction_mode: String,
    /// History that auto-compaction retains: a duration such as 90m, a number of hours, or in
    /// revision mode a number of revisions; 0 disables auto-compaction
    #[arg(long, default_value = "0", value_name = "RETENTION")]
    auto_compaction_retention: String,
    /// Report `NOT_SERVING` from the gRPC health service during defragmentation
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_missing_value = "true", value_parser = parse_bool)]
    experimental_stop_grpc_service_on_defrag: Option<bool>,
}

/// A member's storage and memory limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SpaceConfig {
    /// The value of `--quota-backend-bytes`, if set.
    pub quota: Option<i64>,
    /// The capacity of the value cache.
    pub cache_bytes: u64,
    /// The size at which a backend batch or a memtable is written.
    pub write_buffer_bytes: u64,
    /// The memory that large responses share.
    pub response_bytes: usize,
    /// The history that auto-compaction retains, or `None` if it is disabled.
    pub retention: Option<Retention>,
    /// Whether clients are directed to other members during a defragmentation.
    pub stops_for_defragmentation: bool,
}

impl SpaceFlags {
    /// Validates the flags, warns about a large quota, and fits the defaults to a cgroup's limit.
    pub(crate) fn check(
        self,
        features: Features,
        memory_limit: Option<u64>,
        notices: &mut Vec<ConfigNotice>,
    ) -> Result<SpaceConfig, UsageError> {
        let quota = self.quota_backend_bytes;
        if let Some(quota) = quota.filter(|quota| *quota > RECOMMENDED_QUOTA) {
            let text = format!(
                "--quota-backend-bytes={quota} is more than the recommended {RECOMMENDED_QUOTA}: \
                 restarts and snapshots read the whole backend"
            );
            notices.push(ConfigNotice { is_warning: true, text });
        }
        let (mode, text) = (&self.auto_compaction_mode, &self.auto_compaction_retention);
        let retention = match mode.as_str() {
            "revision" => parse_revisions(text),
            _ => parse_period(text),
        };
        let retention = retention.ok_or_else(|| {
            format!(
                "--auto-compaction-retention: \"{text}\" is not valid for --auto-compaction-mode \
                 {mode}: periodic needs a duration such as 90m, or a number of hours; revision \
                 needs a number of revisions"
            )
        })?;
        let stops_for_defragmentation = features.is_enabled(
            Feature::StopGrpcServiceOnDefrag,
            self.experimental_stop_grpc_service_on_defrag,
        )?;
        let memory = memory_limit.filter(|limit| *limit < FULL_MEMORY_BYTES);
        let fit = |bytes: u64| {
            memory.map_or(bytes, |limit| (bytes * limit / FULL_MEMORY_BYTES).max(MIN_BYTES))
        };
        let cache_bytes = self.value_cache_bytes.unwrap_or_else(|| fit(CACHE_BYTES));
        let write_buffer_bytes = fit(WRITE_BUFFER_BYTES);
        if let Some(limit) = memory {
            let text = format!(
                "the cgroup limits memory to {limit} bytes: using a value cache of {cache_bytes} \
                 bytes (--value-cache-bytes), and write buffers of {write_buffer_bytes} bytes"
            );
            notices.push(ConfigNotice { is_warning: false, text });
        }
        Ok(SpaceConfig {
            quota,
            cache_bytes,
            write_buffer_bytes,
            response_bytes: self.response_memory_bytes,
            retention,
            stops_for_defragmentation,
        })
    }
}

/// Parses a number of revisions. Returns `None` if it is invalid, and `Some(None)` for 0.
fn parse_revisions(text: &str) -> Option<Option<Retention>> {
    let kept: i64 = text.parse().ok().filter(|kept| *kept >= 0)?;
    Some((kept > 0).then_some(Retention::Revisions(kept, REVISION_INTERVAL)))
}

/// Parses a duration or a number of hours. Returns `None` if it is invalid, and `Some(None)` for 0.
fn parse_period(text: &str) -> Option<Option<Retention>> {
    let hours = text.parse().ok().map(|hours: u64| Duration::from_secs(hours.saturating_mul(HOUR)));
    let time = hours.or_else(|| parse_duration(text).ok())?;
    let ticks = Ticks::from_millis(u64::try_from(time.as_millis()).unwrap_or(u64::MAX / 2));
    Some((!time.is_zero()).then_some(Retention::Time(ticks)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(mode: &str, retention: &str) -> SpaceFlags {
        SpaceFlags {
            quota_backend_bytes: None,
            value_cache_bytes: None,
            response_memory_bytes: 0,
            auto_compaction_mode: mode.to_owned(),
            auto_compaction_retention: retention.to_owned(),
            experimental_stop_grpc_service_on_defrag: None,
        }
    }

    fn read(mode: &str, retention: &str) -> Result<Option<Retention>, UsageError> {
        let space = flags(mode, retention).check(Features::default(), None, &mut Vec::new());
        space.map(|space| space.retention)
    }

    #[test]
    fn defaults_shrink_under_a_memory_limit_and_a_flag_takes_precedence() {
        for (limit, flag, expected) in [
            (None, None, (128, 32, 0)),
            (Some(1024), None, (128, 32, 0)),
            (Some(128), None, (16, 4, 1)),
            (Some(128), Some(100), (100, 4, 1)),
            (Some(4), None, (1, 1, 1)),
        ] {
            let (bytes, mut notices) = (|mib: u64| mib << 20, Vec::new());
            let flags = SpaceFlags { value_cache_bytes: flag.map(bytes), ..flags("periodic", "0") };
            let space = flags.check(Features::default(), limit.map(bytes), &mut notices).unwrap();
            let sizes = (space.cache_bytes >> 20, space.write_buffer_bytes >> 20, notices.len());
            assert_eq!(sizes, expected, "{limit:?} {flag:?}");
        }
    }

    #[test]
    fn a_retention_is_a_time_or_a_number_of_revisions() {
        let time = |minutes: u64| Ok(Some(Retention::Time(Ticks::from_millis(minutes * 60_000))));
        for (mode, text, expected) in [
            ("periodic", "0", Ok(None)),
            ("periodic", "1", time(60)),
            ("periodic", "1h30m", time(90)),
            ("periodic", "0s", Ok(None)),
            ("revision", "0", Ok(None)),
            ("revision", "1000", Ok(Some(Retention::Revisions(1000, REVISION_INTERVAL)))),
        ] {
            assert_eq!(read(mode, text), expected, "{mode} {text}");
        }
        for (mode, text) in
            [("revision", "5m"), ("revision", "-1"), ("periodic", "-1"), ("periodic", "x")]
        {
            let error = read(mode, text).unwrap_err().text;
            assert!(error.contains(&format!("\"{text}\" is not valid for")), "{error}");
        }
    }
}

//! Flags for continuous backup.

use std::path::{Component, Path, PathBuf, absolute};
use std::time::Duration;

use clap::Args;
use quorate_client::destination::Destination;
use quorate_common::clock::TICK;
use quorate_common::command_line::check_path_or_name;
use quorate_common::go::parse_duration;

use super::flags::UsageError;

/// The flags about the archive.
#[derive(Args, Debug)]
#[command(next_help_heading = "Continuous backup")]
pub(crate) struct BackupFlags {
    /// Directory or s3://bucket/prefix in which to archive snapshots and all writes; S3 uses the
    /// AWS_* variables
    #[arg(long, value_name = "URL")]
    backup_url: Option<String>,
    /// Maximum time until a write is archived, while the destination keeps up
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "5s")]
    backup_max_lag: Duration,
    /// How long every revision remains restorable from the archive
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "24h")]
    backup_retention: Duration,
}

/// Where and how a member archives.
#[derive(Clone, Debug)]
pub struct BackupConfig {
    pub destination: Destination,
    pub max_lag: Duration,
    pub retention: Duration,
}

impl BackupFlags {
    /// Validates the flags, without contacting the destination.
    pub(crate) fn check(
        self,
        data: &Path,
        wal: Option<&Path>,
    ) -> Result<Option<BackupConfig>, UsageError> {
        let Self { backup_url, backup_max_lag: max_lag, backup_retention: retention } = self;
        if max_lag < TICK {
            return Err(UsageError::new(format!("--backup-max-lag must be at least {TICK:?}")));
        }
        if retention < Duration::from_secs(1) {
            return Err(UsageError::new("--backup-retention must be at least 1s"));
        }
        let Some(url) = backup_url else { return Ok(None) };
        check_path_or_name("--backup-url", &url)?;
        // The archiver decides when to retry.
        let destination = Destination::new(&url, 0)
            .map_err(|error| UsageError::new(format!("--backup-url: {error}")))?;
        let mut own = wal.into_iter().chain([data]).flat_map(absolute).map(|it| resolve(&it));
        if destination
            .directory()
            .map(resolve)
            .is_some_and(|root| own.any(|own| root.starts_with(own)))
        {
            return Err(UsageError::new(
                "--backup-url must be outside --data-dir and --wal-dir, which are deleted when a \
                 member is replaced",
            ));
        }
        Ok(Some(BackupConfig { destination, max_lag, retention }))
    }
}

/// Resolves `..` in an absolute path, without touching a file system that may hang.
fn resolve(path: &Path) -> PathBuf {
    let mut resolved = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir { _ = resolved.pop() } else { resolved.push(part) }
    }
    resolved
}

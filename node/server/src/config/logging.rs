//! Logging flags.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{ArgAction, Args};
use quorate_common::go::parse_duration;
use quorate_common::logging::{BackupPolicy, Format, LogConfig, Output, Rotation};
use serde::Deserialize;
use tracing_subscriber::filter::LevelFilter;

use super::flags::UsageError;
use super::parse_bool;
use crate::diagnostics::requests::LogRequests;
use crate::diagnostics::slow::Thresholds;

/// The flags about the log.
#[derive(Args, Debug)]
#[command(next_help_heading = "Logging")]
pub(crate) struct LogFlags {
    /// Minimum log level; dpanic, panic and fatal disable logging
    #[arg(long, default_value = "info", value_name = "LEVEL", ignore_case = true,
        value_parser = PossibleValuesParser::new(
            ["debug", "info", "warn", "warning", "error", "dpanic", "panic", "fatal"]))]
    log_level: String,
    /// Log client requests with their user, address, keys and result, at any --log-level; the
    /// debug level logs all of them
    #[arg(long, value_enum, default_value = "none", value_name = "WHICH", ignore_case = true)]
    pub log_requests: LogRequests,
    /// Log format: text (or console) or json; defaults to json, or to text on a terminal unless
    /// the binary is invoked as etcd
    #[arg(long, value_name = "FORMAT", hide_possible_values = true,
        value_parser = PossibleValuesParser::new(["text", "console", "json"]))]
    log_format: Option<String>,
    /// Log format if --log-format is not set: text or json; etcd's zap and capnslog are ignored
    #[arg(long, default_value = "zap", value_name = "FORMAT", hide_possible_values = true,
        value_parser = PossibleValuesParser::new(["zap", "capnslog", "text", "json"]))]
    logger: String,
    /// Comma-separated log destinations: stderr, stdout or file paths
    #[arg(long, value_name = "OUTPUTS", value_delimiter = ',', action = ArgAction::Set,
        default_value = "stderr", value_parser = parse_output)]
    log_outputs: Vec<Output>,
    /// Rotate the log file in --log-outputs when it reaches its maximum size
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    enable_log_rotation: bool,
    /// Log rotation settings as JSON: maxsize (MiB), maxage (days), maxbackups and compress; a
    /// maxage or maxbackups of 0 means unlimited
    #[arg(long, value_name = "JSON", default_value = r#"{"maxsize":100}"#)]
    log_rotation_config_json: String,
    /// Log a warning when applying an entry or serving a read takes longer than this
    #[arg(long, value_name = "DURATION", default_value = "100ms", value_parser = parse_duration)]
    warning_apply_duration: Duration,
    /// Deprecated alias of --warning-apply-duration
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, hide = true)]
    experimental_warning_apply_duration: Option<Duration>,
    /// Log a warning when a unary request takes longer than this
    #[arg(long, value_name = "DURATION", default_value = DEFAULT_SLOW_REQUEST, value_parser = parse_duration)]
    warning_unary_request_duration: Duration,
    /// Deprecated alias of --warning-unary-request-duration
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, hide = true)]
    experimental_warning_unary_request_duration: Option<Duration>,
}

/// The keys of `--log-rotation-config-json`, which are case-insensitive as in etcd.
#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct RotationKeys {
    maxsize: u64,
    maxage: u64,
    maxbackups: usize,
    localtime: bool,
    compress: bool,
}

/// The default of `--warning-unary-request-duration`. As in etcd, 0 also selects it.
const DEFAULT_SLOW_REQUEST: &str = "300ms";
/// The default size at which a log file is rotated.
const DEFAULT_MAX_MIB: u64 = 100;
const MEBIBYTE: u64 = 1 << 20;
const DAY: u64 = 24 * 60 * 60;

impl LogFlags {
    /// Returns the durations above which operations are logged as slow.
    pub(crate) fn thresholds(&self) -> Thresholds {
        let apply = self.experimental_warning_apply_duration;
        let request = self.experimental_warning_unary_request_duration;
        let request = request.unwrap_or(self.warning_unary_request_duration);
        let default = || parse_duration(DEFAULT_SLOW_REQUEST).expect("the default is a duration");
        Thresholds {
            apply: apply.unwrap_or(self.warning_apply_duration),
            request: if request.is_zero() { default() } else { request },
        }
    }

    /// Validates the flags.
    pub(crate) fn check(self) -> Result<LogConfig, UsageError> {
        let mut outputs: Vec<Output> = Vec::with_capacity(self.log_outputs.len());
        for output in self.log_outputs {
            if !outputs.contains(&output) {
                outputs.push(output);
            }
        }
        let files = outputs.iter().filter(|output| matches!(output, Output::File(_))).count();
        if self.enable_log_rotation && files != 1 {
            return Err(UsageError::new(format!(
                "--enable-log-rotation needs one file in --log-outputs, but found {files}"
            )));
        }
        let rotation =
            self.enable_log_rotation.then(|| parse_rotation(&self.log_rotation_config_json));
        Ok(LogConfig {
            level: level(&self.log_level.to_lowercase()),
            format: format(self.log_format.as_deref().unwrap_or(&self.logger)),
            outputs,
            rotation: rotation.transpose()?,
        })
    }
}

fn parse_output(text: &str) -> Result<Output, String> {
    Ok(match text.trim() {
        "" => return Err("the file name is empty".to_owned()),
        "default" | "stderr" | "systemd/journal" => Output::Stderr,
        "stdout" => Output::Stdout,
        path => Output::File(PathBuf::from(path.strip_prefix("file://").unwrap_or(path))),
    })
}

fn parse_rotation(text: &str) -> Result<Rotation, String> {
    let invalid = |reason| format!("--log-rotation-config-json: {reason}");
    let read = serde_json::from_str::<serde_json::Map<String, serde_json::Value>>(text);
    let keys = read.map_err(|error| invalid(error.to_string()))?;
    let keys = keys.into_iter().map(|(key, value)| (key.to_lowercase(), value)).collect();
    let keys: RotationKeys = serde_json::from_value(serde_json::Value::Object(keys))
        .map_err(|error| invalid(error.to_string()))?;
    let size = if keys.maxsize == 0 { DEFAULT_MAX_MIB } else { keys.maxsize };
    Ok(Rotation {
        bytes: size.saturating_mul(MEBIBYTE),
        kept: BackupPolicy {
            age: (keys.maxage > 0).then(|| Duration::from_secs(keys.maxage.saturating_mul(DAY))),
            number: (keys.maxbackups > 0).then_some(keys.maxbackups),
            is_local: keys.localtime,
            is_compressed: keys.compress,
        },
    })
}

fn format(name: &str) -> Option<Format> {
    match name {
        "json" => Some(Format::Json),
        "text" | "console" => Some(Format::Text),
        _ => None,
    }
}

fn level(name: &str) -> LevelFilter {
    match name {
        "debug" => LevelFilter::DEBUG,
        "warn" | "warning" => LevelFilter::WARN,
        "error" => LevelFilter::ERROR,
        "dpanic" | "panic" | "fatal" => LevelFilter::OFF,
        _ => LevelFilter::INFO,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_etcd_rotation_keys() {
        let all =
            r#"{"MaxSize": 2, "maxage": 1, "maxbackups": 3, "localtime": true, "compress": true}"#;
        let kept = BackupPolicy {
            age: Some(Duration::from_secs(86_400)),
            number: Some(3),
            is_local: true,
            is_compressed: true,
        };
        assert_eq!(parse_rotation(all).unwrap(), Rotation { bytes: 2 << 20, kept });
        assert_eq!(parse_rotation("{}").unwrap().bytes, 100 << 20);
    }

    #[test]
    fn a_file_may_be_named_by_its_url() {
        assert_eq!(parse_output("file:///var/log/q"), Ok(Output::File("/var/log/q".into())));
    }

    #[test]
    fn invalid_rotation_config_is_rejected_with_reason() {
        for (text, part) in [
            (r#"{"maxsizes": 1}"#, "`maxsize`"),
            (r#"{"maxsize": "1"}"#, "invalid type"),
            ("{", "EOF"),
        ] {
            let error = parse_rotation(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}

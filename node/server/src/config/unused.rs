//! Accepts etcd flags that have no effect here, so that unit files and manifests work unchanged.
//!
//! ```text
//!   not applicable to Quorate   accepted, and logged at info level
//!   not supported               accepted with a warning, since operators may rely on it
//!   misleading if ignored       rejected with the reason
//! ```
//!
//! Values are not validated. Those that change nothing, such as defaults, are not logged.

use clap::{Arg, ArgMatches, Command};

use self::Effect::{Ignored, Rejected, Unsupported};
use super::flags::UsageError;

/// How an unused flag is handled, with the reason.
enum Effect {
    /// The flag does not apply to Quorate.
    Ignored(&'static str),
    /// The feature is not implemented.
    Unsupported(&'static str),
    /// Ignoring the flag would run a different kind of server than requested.
    Rejected(&'static str),
}

/// A message about the configuration, to log at startup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigNotice {
    /// Whether to log it as a warning rather than at info level.
    pub is_warning: bool,
    /// The message.
    pub text: String,
}

const BBOLT: Effect = Ignored("Quorate does not use bbolt");
const NO_TRACES: Effect = Unsupported("distributed tracing is not supported");
const NO_PROXY: Effect = Ignored("only used with --proxy=on");
const NO_LIMIT: Effect = Ignored("each request uses its client's deadline");
const OBSOLETE: Effect = Ignored("also ignored by etcd");
const OLD_LOG: Effect = Ignored("use --log-level instead");
// These three contain etcd's messages, which scripts search for.
const BOOTSTRAP_DEFRAG: Effect =
    Ignored("the backend is defragmented online. Skipping defragmentation at startup");
const MAX_SNAPSHOTS: Effect = Ignored(
    "obsolete snapshots are deleted automatically. In etcd, --max-snapshots is deprecated in 3.6 \
     and will be decommissioned in 3.8.",
);
const V2_DEPRECATION: Effect = Ignored(
    "--enable-v2 controls the v2 API. In etcd, --v2-deprecation is deprecated and scheduled for \
     removal in v3.8. The default value is enforced, ignoring user input.",
);

/// Each flag's name, the values that are accepted silently, and its effect.
static FLAGS: &[(&str, &[&str], Effect)] = &[
    ("backend-batch-interval", &["0"], BBOLT),
    ("backend-batch-limit", &["0"], BBOLT),
    ("backend-bbolt-freelist-type", &[], BBOLT),
    ("bootstrap-defrag-threshold-megabytes", &["0"], BOOTSTRAP_DEFRAG),
    ("cluster-active-size", &[], OBSOLETE),
    ("cluster-remove-delay", &[], OBSOLETE),
    ("cluster-sync-interval", &[], OBSOLETE),
    ("compaction-batch-limit", &[], Ignored("the compaction batch size is fixed")),
    ("compaction-sleep-interval", &[], Ignored("the pause between compaction batches is fixed")),
    ("config", &[], OBSOLETE),
    ("debug", &["false"], OLD_LOG),
    ("distributed-tracing-address", &[], NO_TRACES),
    ("distributed-tracing-instance-id", &[], NO_TRACES),
    ("distributed-tracing-sampling-rate", &["0"], NO_TRACES),
    ("distributed-tracing-service-name", &[], NO_TRACES),
    ("downgrade-check-time", &[], Ignored("the leader checks the downgrade status every second")),
    ("enable-distributed-tracing", &["false"], NO_TRACES),
    ("enable-lease-checkpoint", &[], Ignored("lease checkpoints are always on")),
    ("enable-lease-checkpoint-persist", &[], Ignored("lease checkpoints are always on")),
    ("enable-v2v3", &[], Unsupported("v2 keys are stored separately from v3 keys")),
    ("force", &[], OBSOLETE),
    ("grpc-keepalive-min-time", &["5s"], Ignored("client keepalive pings are not rate-limited")),
    (
        "initial-election-tick-advance",
        &["true"],
        Ignored("the first election timeout is not shortened"),
    ),
    ("log-output", &["default", "stderr"], Unsupported("use --log-outputs instead")),
    ("log-package-levels", &[], OLD_LOG),
    ("max-result-buffer", &[], OBSOLETE),
    ("max-retry-attempts", &[], OBSOLETE),
    ("max-snapshots", &["5"], MAX_SNAPSHOTS),
    ("max-wals", &["5"], Ignored("obsolete WAL segments are deleted automatically")),
    ("memory-mlock", &["false"], Unsupported("memory is not locked")),
    ("peer-election-timeout", &[], OBSOLETE),
    ("peer-heartbeat-interval", &[], OBSOLETE),
    ("pre-vote", &["true"], Ignored("pre-vote is always enabled")),
    ("proxy", &["off", "on", "readonly"], Rejected("expected off, on or readonly")),
    ("proxy-allow-cert-common-name", &["false"], NO_PROXY),
    ("proxy-dial-timeout", &["1000"], NO_PROXY),
    ("proxy-failure-wait", &["5000"], NO_PROXY),
    ("proxy-read-timeout", &["0"], NO_LIMIT),
    ("proxy-refresh-interval", &["30000"], NO_PROXY),
    ("proxy-write-timeout", &["5000"], NO_LIMIT),
    ("raft-read-timeout", &[], Ignored("peer connections have their own liveness checks")),
    ("raft-write-timeout", &[], Ignored("peer connections have their own liveness checks")),
    ("retry-interval", &[], OBSOLETE),
    ("snapshot", &[], OBSOLETE),
    ("socket-reuse-address", &[], Ignored("SO_REUSEADDR is always set")),
    ("socket-reuse-port", &["false"], Unsupported("SO_REUSEPORT is not supported")),
    ("txn-mode-write-with-shared-buffer", &[], BBOLT),
    ("unsafe-no-fsync", &["false"], Ignored("fsync is always enabled")),
    ("v", &[], OBSOLETE),
    ("v2-deprecation", &[], V2_DEPRECATION),
    ("v3demo", &[], OBSOLETE),
    ("vv", &[], OBSOLETE),
];

/// The boolean flags. As in Go, they do not take the next argument as their value.
const SWITCHES: [&str; 15] = [
    "debug",
    "enable-distributed-tracing",
    "enable-lease-checkpoint",
    "enable-lease-checkpoint-persist",
    "force",
    "initial-election-tick-advance",
    "memory-mlock",
    "pre-vote",
    "proxy-allow-cert-common-name",
    "socket-reuse-address",
    "socket-reuse-port",
    "txn-mode-write-with-shared-buffer",
    "unsafe-no-fsync",
    "v3demo",
    "vv",
];

/// The flags that take effect in proxy mode.
const PROXY_FLAGS: [&str; 4] = [
    "proxy-allow-cert-common-name",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-refresh-interval",
];

/// The prefix of a flag's former name in etcd.
const EXPERIMENTAL: &str = "experimental-";

/// Adds these flags and their `experimental-` forms to `command`, hidden from help.
pub(crate) fn add_to(command: Command) -> Command {
    let flag = |(name, is_switch): (String, bool)| {
        let arg = Arg::new(name.clone()).long(name).hide(true).require_equals(is_switch);
        arg.num_args(0..=1).default_missing_value("true").allow_negative_numbers(true)
    };
    let names = FLAGS.iter().flat_map(|(name, ..)| {
        let is_switch = SWITCHES.contains(name);
        [((*name).to_owned(), is_switch), (format!("{EXPERIMENTAL}{name}"), is_switch)]
    });
    command.args(names.map(flag))
}

/// Returns one notice per reason for the unused flags that are set. Fails if one is rejected.
pub(crate) fn check(matches: &ArgMatches) -> Result<Vec<ConfigNotice>, UsageError> {
    let mut reasons: Vec<(bool, &str, Vec<String>)> = Vec::new();
    let is_proxy = crate::config::proxy::is_enabled(matches);
    for (name, silent_values, effect) in FLAGS {
        for name in [(*name).to_owned(), format!("{EXPERIMENTAL}{name}")] {
            let Some(value) = matches.get_one::<String>(&name) else { continue };
            let is_used = is_proxy && PROXY_FLAGS.contains(&name.as_str());
            if value.is_empty() || is_used || silent_values.contains(&value.as_str()) {
                continue;
            }
            let (is_warning, error) = match effect {
                Ignored(error) => (false, *error),
                Unsupported(error) => (true, *error),
                Rejected(error) => {
                    return Err(UsageError::new(format!("--{name}={value}: {error}")));
                }
            };
            match reasons.iter_mut().find(|reason| (reason.0, reason.1) == (is_warning, error)) {
                Some((.., names)) => names.push(format!("--{name}")),
                None => reasons.push((is_warning, error, vec![format!("--{name}")])),
            }
        }
    }
    let notice = |(is_warning, error, names): (bool, &str, Vec<String>)| {
        let verb = if names.len() == 1 { "has" } else { "have" };
        ConfigNotice { is_warning, text: format!("{} {verb} no effect: {error}", names.join(", ")) }
    };
    Ok(reasons.into_iter().map(notice).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_flag_does_not_consume_next_flag() {
        let command = add_to(Command::new("x")).arg(
            Arg::new("client-cert-auth").long("client-cert-auth").action(clap::ArgAction::SetTrue),
        );
        assert!(SWITCHES.iter().all(|name| FLAGS.iter().any(|(flag, ..)| flag == name)));
        for (name, ..) in FLAGS {
            let line = ["x", &format!("--{name}"), "--client-cert-auth"];
            let matches = command.clone().get_matches_from(line);
            assert!(matches.get_flag("client-cert-auth"), "{name}");
        }
    }

    #[test]
    fn notices_are_grouped_by_reason_and_skip_defaults() {
        let line = ["x", "--max-wals=5", "--proxy-dial-timeout=1", "--proxy-failure-wait=2"];
        let matches = add_to(Command::new("x")).get_matches_from(line);
        let text =
            "--proxy-dial-timeout, --proxy-failure-wait have no effect: only used with --proxy=on";
        let expected = ConfigNotice { is_warning: false, text: text.to_owned() };
        assert_eq!(check(&matches).unwrap(), [expected]);
    }
}

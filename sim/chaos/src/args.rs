//! The command line.

use std::ffi::{OsStr, OsString};
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Parser, value_parser};
use quorate_seeds::parse_seeds;
use quorate_sim_app::live::Mistake;

/// The distance between the members' ports, as in `make run`.
pub(crate) const PORT_STEP: u16 = 10;
const DEFAULT_SEEDS: Range<u64> = 1..11;
const DEFAULT_FAULT_SECONDS: u32 = 20;
/// The default time that a program has after the faults.
const RECOVERY_SECONDS: u32 = 60;
/// The command that repeats a failure tries at least this often, because about half of all reruns pass.
const RERUNS: u32 = 5;

/// Runs a program against a simulated three-member etcd cluster with faults, once for each seed.
///
/// The program gets ETCD_ENDPOINTS and ETCDCTL_ENDPOINTS (URLs, separated by commas),
/// QUORATE_CHAOS_SEED, QUORATE_CHAOS_FAULT_SECONDS and QUORATE_CHAOS_FAULTS_ENDED (a file that
/// exists once the faults have ended). A seed repeats its choices, but not the
/// program's timing. The exit code is 1 if a seed fails, and 2 if none could be run, if a run
/// never connected, or if no run met a fault.
#[derive(Parser)]
#[command(version)]
pub(crate) struct Args {
    /// A seed, or a range that excludes its end [default: 1..11]
    #[arg(long, alias = "seed", value_parser = parse_seeds)]
    seeds: Option<Range<u64>>,
    /// Faults last this long, from the program's start or the end of --warm-up [default: 20; without a program, never]
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds)]
    fault_seconds: Option<u32>,
    /// Start the faults this long after the program's first connection
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds)]
    warm_up: Option<u32>,
    /// Run this shell command before the program, on the same cluster and without faults
    #[arg(long, value_name = "CMD", requires = "command")]
    pub before: Option<OsString>,
    /// Run this shell command after a program that has succeeded, without faults
    #[arg(long, value_name = "CMD", requires = "command")]
    pub after: Option<OsString>,
    /// Run each seed this many times [default: 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..), requires = "command")]
    repeat: Option<u32>,
    /// Only warn of these kinds of findings, separated by commas
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = mistakes(), requires = "command")]
    pub allow: Vec<Mistake>,
    /// Kill the program's process group and fail after this time [default: 60 after the faults]
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds, requires = "command")]
    timeout: Option<u32>,
    /// Serve on this port of 127.0.0.1, and those 10 and 20 higher [default: free ports]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..=i64::from(u16::MAX - 2 * PORT_STEP)))]
    pub base_port: Option<u16>,
    /// Directory for the timeline of a seed that fails or has findings
    #[arg(long, value_name = "DIRECTORY", default_value = "timelines")]
    pub out: PathBuf,
    /// The program and its arguments. Without one, the cluster serves until Ctrl-C
    #[arg(trailing_var_arg = true)]
    pub command: Vec<OsString>,
}

impl Args {
    pub(crate) fn seeds(&self) -> Range<u64> {
        self.seeds.clone().unwrap_or(DEFAULT_SEEDS)
    }

    pub(crate) fn fault_time(&self) -> Duration {
        let default = if self.command.is_empty() { u32::MAX } else { DEFAULT_FAULT_SECONDS };
        seconds(self.fault_seconds.unwrap_or(default))
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout.map_or(self.fault_time() + seconds(RECOVERY_SECONDS), seconds)
    }

    pub(crate) fn warm_up(&self) -> Option<Duration> {
        self.warm_up.map(seconds)
    }

    /// Returns the time at which a program is killed. The default follows the end of its faults.
    pub(crate) fn deadline(&self, started: Instant, first_connection: Option<Instant>) -> Instant {
        match (self.timeout, self.warm_up()) {
            (None, Some(warm_up)) => first_connection.unwrap_or(started) + warm_up + self.timeout(),
            (Some(_), _) | (None, None) => started + self.timeout(),
        }
    }

    pub(crate) fn runs(&self) -> u32 {
        self.repeat.unwrap_or(1)
    }

    /// Returns the shell command that runs only this seed.
    pub(crate) fn repeat_command(&self, seed: u64) -> String {
        let program = std::env::args_os().next().unwrap_or_default();
        let mut words = vec![quoted(&program), format!("--seeds {seed}")];
        words.extend(self.fault_seconds.map(|it| format!("--fault-seconds {it}")));
        words.push(format!("--repeat {}", self.runs().max(RERUNS)));
        words.extend(self.warm_up.map(|it| format!("--warm-up {it}")));
        words.extend(self.before.iter().map(|it| format!("--before {}", quoted(it))));
        words.extend(self.after.iter().map(|it| format!("--after {}", quoted(it))));
        words.extend(self.allow.iter().map(|it| format!("--allow {}", it.name())));
        words.extend(self.timeout.map(|it| format!("--timeout {it}")));
        words.extend(self.base_port.map(|it| format!("--base-port {it}")));
        words.push(format!("--out {} --", quoted(self.out.as_os_str())));
        words.extend(self.command.iter().map(|word| quoted(word)));
        words.join(" ")
    }
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}

fn quoted(word: &OsStr) -> String {
    let word = word.to_string_lossy();
    shlex::try_quote(&word).expect("an argument or a path has no NUL byte").into_owned()
}

fn mistakes() -> impl TypedValueParser<Value = Mistake> {
    PossibleValuesParser::new(Mistake::ALL.map(Mistake::name)).map(|name| {
        Mistake::ALL.into_iter().find(|it| it.name() == name).expect("it is a possible value")
    })
}

fn parse_seconds(text: &str) -> Result<u32, &'static str> {
    text.strip_suffix('s').unwrap_or(text).parse().map_err(|_| "expected whole seconds, such as 30")
}

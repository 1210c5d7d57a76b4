//! Runs a real etcd on free ports, and kills it on drop.
//!
//! If etcd is not installed, a test prints a notice and passes, or fails if `REQUIRE_ETCD=1` is
//! set.

use std::env;
use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::ports::free_port;

/// A short interval for progress notifications. Both servers accept this flag.
pub(crate) const FAST_PROGRESS: &str = "--experimental-watch-progress-notify-interval=500ms";

/// A storage quota small enough for a test to fill. Both servers accept this flag.
pub(crate) const QUOTA: &str = "--quota-backend-bytes=16777216";

/// A running single-member etcd.
pub(crate) struct Etcd {
    process: Child,
    /// The client address, without a scheme.
    pub endpoint: String,
    _data: tempfile::TempDir,
}

impl Etcd {
    /// Starts etcd, or returns `None` if it is not installed. See [`is_installed`].
    pub(crate) fn start(test: &str) -> Option<Self> {
        Self::start_with(test, &[])
    }

    /// Like `start`, with extra flags.
    pub(crate) fn start_with(test: &str, flags: &[&str]) -> Option<Self> {
        is_installed(test).then(|| Self::run_with(flags))
    }

    /// Starts etcd, and waits until it is ready.
    pub(crate) fn run() -> Self {
        Self::run_with(&[])
    }

    fn run_with(flags: &[&str]) -> Self {
        // Ports that were free may be taken by the time that they are used.
        let mut attempts = std::iter::repeat_with(|| Self::spawn(flags)).take(5);
        attempts.find_map(Self::ready).expect("etcd exited on every attempt")
    }

    fn spawn(flags: &[&str]) -> Self {
        let data = tempfile::tempdir().unwrap();
        let (client, peer) = (free_address(), free_address());
        let (client_url, peer_url) = (format!("http://{client}"), format!("http://{peer}"));
        let process = Command::new("etcd")
            .args(["--name", "m0", "--log-level", "error", "--initial-cluster-state", "new"])
            .args(["--data-dir".as_ref(), data.path().as_os_str()])
            .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
            .arg(format!("--initial-cluster=m0={peer_url}"))
            // On a busy machine, the default bcrypt cost exceeds etcdctl's timeout.
            .args([FAST_PROGRESS, QUOTA, "--bcrypt-cost=4"])
            .args(flags)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self { process, endpoint: client, _data: data }
    }

    /// Waits until etcd is healthy. Returns `None` if it exits instead.
    fn ready(mut self) -> Option<Self> {
        let deadline = Instant::now() + Duration::from_secs(20);
        while self.process.try_wait().unwrap().is_none() {
            let mut health = Command::new("etcdctl");
            health.args(["--endpoints", &self.endpoint, "endpoint", "health"]);
            if health.env("ETCDCTL_API", "3").output().unwrap().status.success() {
                return Some(self);
            }
            assert!(Instant::now() < deadline, "etcd did not come up");
            std::thread::sleep(Duration::from_millis(100));
        }
        None
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().expect("our own child");
    }
}

/// The binaries of an etcd release.
pub(crate) struct Release {
    pub server: String,
    pub client: String,
    /// The tool that restores backups: etcdutl, or etcdctl in 3.4.
    pub tool: String,
}

impl Release {
    /// Returns the installed etcd, which is 3.4 on Debian. See [`is_installed`].
    pub(crate) fn installed(test: &str) -> Option<Self> {
        let [server, client, tool] = ["etcd", "etcdctl", "etcdctl"].map(str::to_owned);
        is_installed(test).then_some(Self { server, client, tool })
    }

    /// Returns etcd 3.5 from the directory in `GENUINE_ETCD_35`, or `None` if that or the installed
    /// etcd is missing.
    pub(crate) fn three_five(test: &str) -> Option<Self> {
        let directory = env::var("GENUINE_ETCD_35");
        let directory = directory.unwrap_or_else(|_| "$GENUINE_ETCD_35".to_owned());
        let [server, client, tool] =
            ["etcd", "etcdctl", "etcdutl"].map(|name| format!("{directory}/{name}"));
        let programs = [[&server, "--version"], [&client, "version"], [&tool, "version"]];
        let can_run = is_installed(test) & can_run(test, &programs);
        can_run.then_some(Self { server, client, tool })
    }
}

/// Returns whether etcd and etcdctl can be run. If not, prints that `test` is skipped, or fails it
/// if they are required.
pub(crate) fn is_installed(test: &str) -> bool {
    can_run(test, &[["etcd", "--version"], ["etcdctl", "version"]])
}

/// Like `is_installed`, for other commands, each with a harmless argument.
pub(crate) fn can_run(test: &str, programs: &[[&str; 2]]) -> bool {
    let run = |[program, argument]: &[&str; 2]| {
        let result = Command::new(program).arg(argument).output();
        result.err().map(|reason| format!("{program} cannot be run: {reason}"))
    };
    let reasons: Vec<String> = programs.iter().filter_map(run).collect();
    let is_required = env::var_os("REQUIRE_ETCD").is_some_and(|value| value == "1");
    // `make test` counts distinct names, and tests that share a helper pass the same one.
    let thread = std::thread::current();
    let test = thread.name().filter(|name| *name != "main").unwrap_or(test);
    for reason in &reasons {
        assert!(!is_required, "{test}: {reason}");
        // Not `eprintln!`: that is only shown for a test that fails.
        std::io::stderr().write_all(format!("SKIPPED {test}: {reason}\n").as_bytes()).unwrap();
    }
    reasons.is_empty()
}

/// Returns a loopback address with a free port.
pub(crate) fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

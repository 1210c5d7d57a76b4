//! Builds a member's configuration in code. It is validated exactly like a command line.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::{self, Display};
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use crate::config::{self, Task};
use crate::error::{Classify, Error, ErrorKind};

const FREE_PORT: &str = "http://127.0.0.1:0";

/// The configuration of an embedded member. [`Server::start`](crate::Server::start) validates it.
///
/// The defaults are those of the `quorate` binary, except that the member listens on free loopback
/// ports and advertises the URLs that it listens on. `ETCD_*` variables are ignored.
#[must_use]
pub struct Config {
    flags: BTreeMap<String, OsString>,
    peer_listener: Option<TcpListener>,
}

impl Config {
    /// Configures a single-member cluster. `data_dir` is created if it does not exist.
    pub fn new(name: &str, data_dir: impl AsRef<Path>) -> Self {
        Self { flags: BTreeMap::new(), peer_listener: None }
            .flag("name", name)
            .flag("data-dir", data_dir.as_ref())
            .client_url(FREE_PORT)
            .peer_url(FREE_PORT)
    }

    /// Listens for clients on `url`. Port 0 selects a free port.
    pub fn client_url(self, url: &str) -> Self {
        self.flag("listen-client-urls", url)
    }

    /// Listens for peers on `url`. Port 0 selects a free port.
    ///
    /// The cluster stores this URL, so a member that has peers must restart on the same port.
    pub fn peer_url(self, url: &str) -> Self {
        self.flag("listen-peer-urls", url)
    }

    /// Listens for peers on a bound socket. This lets you reserve free ports for all members before
    /// you list them in [`initial_cluster`](Self::initial_cluster).
    ///
    /// [`peer_url`](Self::peer_url) still supplies the scheme and the advertised host.
    pub fn peer_listener(self, listener: TcpListener) -> Self {
        Self { peer_listener: Some(listener), ..self }
    }

    /// Sets the name and peer URL of each initial member, including this one.
    pub fn initial_cluster(
        self,
        members: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) -> Self {
        let members: Vec<_> =
            members.into_iter().map(|(name, url)| format!("{name}={url}")).collect();
        self.flag("initial-cluster", members.join(","))
    }

    /// Joins a running cluster to which this member was added, instead of bootstrapping one.
    pub fn join_existing(self) -> Self {
        self.flag("initial-cluster-state", "existing")
    }

    /// Sets the leader's heartbeat interval. The default is 100 ms.
    pub fn heartbeat_interval(self, interval: Duration) -> Self {
        self.flag("heartbeat-interval", interval.as_millis().to_string())
    }

    /// Sets the election timeout, which must be at least five heartbeats. The default is 1 s.
    pub fn election_timeout(self, timeout: Duration) -> Self {
        self.flag("election-timeout", timeout.as_millis().to_string())
    }

    /// Sets any flag of `quorate --help`, named without dashes: `flag("cert-file", path)`.
    ///
    /// Log output flags have no effect. `proxy` and `enable-pprof` are rejected.
    pub fn flag(mut self, name: &str, value: impl Into<OsString>) -> Self {
        self.flags.insert(name.to_owned(), value.into());
        self
    }

    pub(crate) fn validate(self) -> Result<(config::Config, Option<TcpListener>), Error> {
        let Self { mut flags, peer_listener } = self;
        for (listen, advertise) in [
            ("listen-client-urls", "advertise-client-urls"),
            ("listen-peer-urls", "initial-advertise-peer-urls"),
        ] {
            let urls = flags[listen].clone();
            flags.entry(advertise.to_owned()).or_insert(urls);
        }
        let argument =
            |(name, value)| OsString::from_iter([OsString::from(format!("--{name}=")), value]);
        let line: Vec<_> = flags.into_iter().map(argument).collect();
        let task = config::read(&line, &[]).map_err(|misuse| misuse.text);
        match task.or_kind(ErrorKind::Config)? {
            Task::Serve(config) if config.profiles => {
                Err("--enable-pprof installs a signal handler, so an embedded member cannot use it")
            }
            Task::Serve(config) => Ok((*config, peer_listener)),
            Task::Print(_) | Task::CheckMigration(_) | Task::Proxy(_) => {
                Err("these flags do not configure a member")
            }
        }
        .or_kind(ErrorKind::Config)
    }
}

/// Omits the values, which may contain passwords.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config").field("flags", &self.flags.keys()).finish_non_exhaustive()
    }
}

//! Lets startup query the peers before the member has connections to them.

use std::cell::RefCell;
use std::sync::Arc;

use quorate_common::clock::TICK;
use quorate_common::url::Url;
use quorate_core::migration::Status;
use quorate_core::startup::{ASK_DELAY, PeerReport};
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;
use tokio::time::sleep;

use super::existing::{self, Joining};
use super::waiting::{ReportGuard, StartupListeners};
use crate::config::Config;
use crate::config::discovery::Discovery;
use crate::diagnostics::waiting::Waiting;
use crate::discovery;
use crate::error::{Error, ErrorKind};
use crate::peer::report_request;
use crate::supervisor::{Phase, Supervisor};
use crate::transport::starting::{PortKind, StartingPort};

/// Locates a starting member's cluster.
pub(crate) trait ClusterLocator {
    /// Runs discovery, if it is configured, and returns the configuration with the discovered
    /// initial members.
    fn discover(&self) -> Result<Option<Config>, Error> {
        Ok(None)
    }

    /// See [`StartupListeners::report_lookups`].
    fn report_lookups(&self) -> Option<ReportGuard> {
        None
    }

    /// Serves this member's report on its peer port until the member runs, and waits for
    /// [`ASK_DELAY`].
    fn announce(&self, _own: PeerReport) -> Result<(), Error> {
        Ok(())
    }

    /// Returns the reports of the members that respond promptly at these peer URLs.
    fn ask(&self, _urls: &[Url]) -> Result<Vec<(Url, PeerReport)>, Error> {
        Ok(Vec::new())
    }

    /// Finds the running cluster that this member was added to or, if `own` is known, already
    /// belongs to. Meanwhile its ports report `what` as the reason for waiting.
    fn find(&self, own: Option<Identity>, what: &'static str) -> Result<Joining, Error>;
}

/// Locates the cluster through `--initial-cluster` or discovery.
pub(crate) struct ConfiguredPeers<'a> {
    /// The configuration, and the ports that report the wait to clients.
    pub listeners: StartupListeners<'a>,
    pub supervisor: &'a Supervisor,
    /// The record of a migration from etcd, which names peers that the flags may lack.
    pub migration: Option<&'a Status>,
    /// Keeps serving the report of a member that is being forced.
    pub own_report: RefCell<Option<ReportGuard>>,
}

impl ConfiguredPeers<'_> {
    fn until_shutdown<T>(
        &self,
        search: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        self.listeners.runtimes.peers.block_on(async {
            tokio::select! {
                found = search => found,
                () = self.supervisor.reached(Phase::Stopping) => {
                    Err(ErrorKind::Startup.with("shutting down"))
                }
            }
        })
    }
}

impl ClusterLocator for ConfiguredPeers<'_> {
    fn discover(&self) -> Result<Option<Config>, Error> {
        let config = self.listeners.config;
        let Some(discovery) = &config.discovery else { return Ok(None) };
        let waiting = Waiting::new("it is discovering the initial members", None);
        let _serving = self.listeners.report(&waiting)?;
        let found = self.until_shutdown(discovery::discover(config, discovery, &waiting));
        found.map(Some)
    }

    fn report_lookups(&self) -> Option<ReportGuard> {
        self.listeners.report_lookups()
    }

    fn announce(&self, own: PeerReport) -> Result<(), Error> {
        let mut guard = self.own_report.borrow_mut();
        if guard.is_none() {
            let waiting = Waiting::new("it is forcing a new cluster", Some(own.identity));
            let port = StartingPort::new(Arc::clone(&waiting), PortKind::Peers(Some(own)));
            *guard = Some(self.listeners.report_to_clients(&waiting, port)?);
        }
        self.until_shutdown(async {
            sleep(TICK * u32::try_from(ASK_DELAY.0).unwrap_or(u32::MAX)).await;
            Ok(())
        })
    }

    fn ask(&self, urls: &[Url]) -> Result<Vec<(Url, PeerReport)>, Error> {
        let dialer = self.listeners.dialer(urls.iter().any(Url::is_secure))?;
        self.until_shutdown(async { Ok(report_request::send_all(urls, &dialer).await) })
    }

    fn find(&self, own: Option<Identity>, what: &'static str) -> Result<Joining, Error> {
        // A discovery service is only for bootstrap, and may no longer exist.
        let is_in_dns = matches!(self.listeners.config.discovery, Some(Discovery::Domain(_)));
        let found = if own.is_none() || is_in_dns { self.discover()? } else { None };
        let config = &mut found.unwrap_or_else(|| self.listeners.config.clone());
        let migration = self.migration.filter(|status| Some(status.identity()) == own);
        let members = migration.and_then(Status::decision).into_iter().flat_map(|log| &log.members);
        for peer in members.filter(|peer| own.is_some_and(|own| own.member.0 != peer.id)) {
            let urls = peer.peer_ur_ls.iter().filter_map(|url| url.parse().ok());
            config.founders.insert(NodeId(peer.id).to_string(), urls.collect());
        }
        let dialer =
            self.listeners.dialer(config.founders.values().flatten().any(Url::is_secure))?;
        let waiting = Waiting::new(what, own);
        let _serving = self.listeners.report(&waiting)?;
        self.until_shutdown(existing::find_cluster(config, &dialer, own, &waiting))
    }
}

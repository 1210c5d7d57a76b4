//! Drives the core's `SeparationCheck` with the peers in `--initial-cluster`.

use std::sync::Arc;
use std::time::Duration;

use quorate_common::url::Url;
use quorate_core::api::diagnosispb::WarningCause;
use quorate_core::startup::{PeerReport, Separation, SeparationCheck, Started};
use quorate_core::wal::Identity;
use tokio::time::sleep;

use super::existing::peer_urls;
use super::peers::ClusterLocator;
use crate::config::Config;
use crate::config::ids::cluster_id;
use crate::datadir::fence::Fence;
use crate::datadir::identity::DirectoryIdentity;
use crate::error::{Error, ErrorKind};
use crate::link::Dialer;
use crate::member::Member;
use crate::peer::report_request;
use crate::supervisor::fail_with;

const INTERVAL: Duration = Duration::from_secs(2);

/// The peers that a single member's flags list.
pub(crate) struct ListedPeers {
    check: SeparationCheck,
    pub urls: Vec<Url>,
}

impl ListedPeers {
    /// Returns `None` unless the member is alone, and its flags list a peer.
    pub(crate) fn new(config: &Config, started: &Started) -> Option<Self> {
        let Identity { cluster, member } = started.wal.identity;
        let fence = Fence::of(&config.data_dir);
        // Only a bootstrap of this member alone derives that cluster ID, in Quorate or in etcd.
        let has_inherited_data = cluster != cluster_id(&[member])
            || fence.exists()
            || fence.is_sealed()
            || config.force_new_cluster;
        let check = SeparationCheck::new(started, has_inherited_data)?;
        let urls: Vec<Url> = peer_urls(config).into_iter().cloned().collect();
        (!urls.is_empty()).then_some(Self { check, urls })
    }

    /// Fails if the member must not start.
    pub(crate) fn check_at_startup(
        &self,
        started: &Started,
        directory: &DirectoryIdentity,
        cluster: &dyn ClusterLocator,
    ) -> Result<(), Error> {
        // A member that would only report a mismatch need not wait for the peers.
        if !self.check.may_exit(&started.store) {
            return Ok(());
        }
        for (url, report) in cluster.ask(&self.urls)? {
            if self.check.evaluate(&report, &started.store) == Some(Separation::Exit) {
                return Err(record_exit(&url, &report, directory));
            }
        }
        Ok(())
    }

    /// Repeats the check until the member has a peer, or the runtime shuts down.
    pub(crate) async fn follow(self, member: Arc<Member>, dialer: Dialer) {
        let mut has_warned = false;
        loop {
            let reports = report_request::send_all(&self.urls, &dialer).await;
            member.wait_for_store().await;
            if !self.check.applies(&member.store()) {
                return member.view.warnings.clear(WarningCause::SeparateCluster);
            }
            for (url, report) in reports {
                let separation = self.check.evaluate(&report, &member.store());
                match separation {
                    Some(Separation::Exit) => {
                        fail_with(record_exit(&url, &report, &member.directory));
                    }
                    Some(Separation::Mismatch) => {
                        member.view.warnings.record(WarningCause::SeparateCluster, None);
                        if !std::mem::replace(&mut has_warned, true) {
                            tracing::warn!(
                                "{}; choose one of the two clusters for your clients, and correct that flag",
                                describe(&url, &report)
                            );
                        }
                    }
                    None => {}
                }
            }
            sleep(INTERVAL).await;
        }
    }
}

fn describe(url: &Url, report: &PeerReport) -> String {
    let Identity { cluster, member } = report.identity;
    format!(
        "this member is a cluster of its own, but --initial-cluster lists {url}, where member \
         {member} serves the separate cluster {cluster}"
    )
}

fn record_exit(url: &Url, report: &PeerReport, directory: &DirectoryIdentity) -> Error {
    directory.with(|admission| admission.on_separation(report.identity));
    let remedy = directory.advice.join_or_stay_alone();
    ErrorKind::Startup.with(format!("{}. {remedy}", describe(url, report)))
}

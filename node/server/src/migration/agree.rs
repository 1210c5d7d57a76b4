//! Drives the core's agreement until a log is chosen, and reports what this member waits for.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_common::clock::{TICK, passed};
use quorate_common::systemd;
use quorate_common::url::Url;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::migration::{EXCHANGE_INTERVAL, Log, Stage, Status, Step};
use quorate_core::types::NodeId;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::exchange::{Exchange, MigrationPort};
use crate::datadir::fence::Fence;
use crate::diagnostics::waiting::Waiting;
use crate::startup::waiting::Doors;
use crate::supervisor::{Phase, Supervisor};

const INTERVAL: Duration = TICK.saturating_mul(EXCHANGE_INTERVAL.0 as u32);
/// How long the peers get to hear the decision before this member installs it.
const ANNOUNCEMENT: Duration = Duration::from_millis(500);

/// Returns this member's status once it has decided, or `None` after a shutdown.
pub fn run(
    doors: &Doors<'_>,
    supervisor: &Supervisor,
    fence: &Fence,
    status: Status,
) -> Result<Option<Status>, String> {
    let mut urls = status.log.members.iter().flat_map(|member| &member.peer_ur_ls);
    let dialer = doors.dialer(urls.any(|url| url.parse().is_ok_and(|url: Url| url.is_secure())))?;
    let waiting = Waiting::new("it is migrating from etcd", Some(status.identity()));
    let exchange = Exchange::new(status, fence.clone(), dialer);
    let _telling = doors.tell_clients(&waiting, MigrationPort(Arc::clone(&exchange)))?;
    let mut driver = Driver {
        exchange,
        fence,
        supervisor,
        waiting: &waiting,
        changed: watch::Sender::new(()),
        contacts: (BTreeSet::new(), JoinSet::new()),
        download: JoinSet::new(),
        download_error: None,
        notifies: doors.config.migrate_from_etcd && supervisor.hooks.is_some(),
    };
    // This thread is not one of the runtime's workers, so an fsync delays no exchange.
    doors.runtimes.members.block_on(async {
        tokio::select! {
            decided = driver.run() => decided.map(Some),
            () = supervisor.reached(Phase::Stopping) => Ok(None),
        }
    })
}

struct Driver<'a> {
    exchange: Arc<Exchange>,
    fence: &'a Fence,
    supervisor: &'a Supervisor,
    waiting: &'a Waiting,
    /// Sent when this member's status changes.
    changed: watch::Sender<()>,
    /// The peers that have a task, and those tasks.
    contacts: (BTreeSet<NodeId>, JoinSet<()>),
    /// At most one download.
    download: JoinSet<Result<Log, String>>,
    download_error: Option<String>,
    /// Whether systemd is yet to be told that this member has started.
    notifies: bool,
}

impl Driver<'_> {
    async fn run(&mut self) -> Result<Status, String> {
        let mut clock = Instant::now();
        loop {
            self.exchange.agreement.lock().tick(passed(&mut clock));
            self.contact_new_peers();
            let step = self.exchange.agreement.lock().step();
            match step {
                Step::Persist(status) => {
                    self.fence.write(&status)?;
                    self.exchange.agreement.lock().persisted(*status);
                    self.changed.send_replace(());
                    continue;
                }
                Step::Decided(log) => return Ok(self.announce(&log).await),
                Step::Fetch(log, holders) => self.fetch(log, holders),
                Step::Wait => {}
            }
            self.report();
            tokio::select! {
                () = self.exchange.received.notified() => {}
                () = sleep(INTERVAL) => {}
                Some(Ok(downloaded)) = self.download.join_next() => {
                    let fetched = downloaded.map(|log| self.exchange.agreement.lock().fetched(&log));
                    self.download_error = fetched.err();
                }
            }
        }
    }

    fn contact_new_peers(&mut self) {
        let (known, tasks) = &mut self.contacts;
        let peers: Vec<NodeId> = self.exchange.agreement.lock().peers().into_keys().collect();
        for peer in peers.into_iter().filter(|peer| known.insert(*peer)) {
            let (exchange, mut changed) = (Arc::clone(&self.exchange), self.changed.subscribe());
            tasks.spawn(async move {
                loop {
                    exchange.contact(peer).await;
                    let _ = timeout(INTERVAL, changed.changed()).await;
                }
            });
        }
    }

    fn fetch(&mut self, log: Log, holders: Vec<NodeId>) {
        if !self.download.is_empty() {
            return;
        }
        let exchange = Arc::clone(&self.exchange);
        let pause = self.download_error.as_ref().map_or(Duration::ZERO, |_| 5 * INTERVAL);
        self.download.spawn(async move {
            sleep(pause).await;
            exchange.download(&log, &holders).await.map(|()| log)
        });
    }

    /// Updates the reason on the health endpoints, in the log output and in systemd.
    fn report(&mut self) {
        if self.waiting.since.elapsed() < 2 * INTERVAL {
            return; // The first exchanges are still under way.
        }
        let reason = self.reason();
        if self.waiting.note(&reason) {
            tracing::warn!("migrating from etcd: {reason}");
            self.supervisor.notify(&format!("STATUS=migrating from etcd: {reason}"));
        }
        // Otherwise `systemctl restart` would block, and the next member would never be replaced.
        if std::mem::take(&mut self.notifies) {
            systemd::notify(systemd::READY);
            tokio::spawn(systemd::watchdog());
        }
    }

    fn reason(&self) -> String {
        let errors = self.exchange.errors.lock().clone();
        let missing = self.missing().into_iter().map(|(id, name)| {
            format!("{name} ({})", errors.get(&id).map_or("no response", String::as_str))
        });
        let missing = missing.collect::<Vec<_>>().join(", ");
        match (&self.download_error, self.exchange.status().stage()) {
            (Some(error), _) => format!("cannot download the chosen data: {error}"),
            (None, Stage::Fenced) => format!(
                "waiting until a quorum of voters has restarted with --migrate-from-etcd; missing: \
                 {missing}"
            ),
            (None, _) if missing.is_empty() => "agreeing on the data".to_owned(),
            (None, _) => format!("agreeing on the data, which needs a quorum; missing: {missing}"),
        }
    }

    /// The IDs and names of the peers that are not known to be fenced.
    fn missing(&self) -> Vec<(NodeId, String)> {
        let agreement = self.exchange.agreement.lock();
        let missing = agreement.peers().into_iter().filter(|(id, _)| !agreement.is_fenced(*id));
        missing.map(|(id, member)| (id, describe(member))).collect()
    }

    /// Tells the fenced peers, which would otherwise wait until this member runs.
    async fn announce(&mut self, log: &Log) -> Status {
        self.download.shutdown().await;
        let missing = self.missing();
        let is_fenced = |peer: &&NodeId| missing.iter().all(|(id, _)| id != *peer);
        let fenced = self.contacts.0.iter().filter(is_fenced);
        let _ = timeout(ANNOUNCEMENT, join_all(fenced.map(|it| self.exchange.contact(*it)))).await;
        let Log { term, index, .. } = log;
        tracing::info!(term, index, "continuing from the etcd log of member {}", NodeId(log.owner));
        self.supervisor.notify("STATUS=");
        self.exchange.status()
    }
}

/// A member's name and peer URLs.
pub fn describe(member: &Member) -> String {
    let name = if member.name.is_empty() { &NodeId(member.id).to_string() } else { &member.name };
    format!("{name} at {}", member.peer_ur_ls.join(","))
}

//! Drives the core's participant until a log is chosen.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_common::clock::{TICK, passed};
use quorate_common::systemd;
use quorate_common::url::Url;
use quorate_core::migration::{Action, EXCHANGE_INTERVAL, Log, Participant, Status};
use quorate_core::types::NodeId;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::exchange::{Exchange, MigrationPort};
use super::{convert, report};
use crate::config::Config;
use crate::datadir::fence::Fence;
use crate::diagnostics::waiting::Waiting;
use crate::error::{Error, ErrorKind};
use crate::startup::waiting::StartupListeners;
use crate::supervisor::{Phase, Supervisor};

const INTERVAL: Duration = TICK.saturating_mul(EXCHANGE_INTERVAL.0 as u32);

/// Returns this member's status once it has decided, or `None` after a shutdown.
pub(crate) fn run(
    listeners: &StartupListeners<'_>,
    supervisor: &Supervisor,
    participant: Participant,
    obstacle: Option<Error>,
    on_wait: &dyn Fn(),
) -> Result<Option<Status>, Error> {
    let (config, own) = (listeners.config, participant.agreement().status());
    let mut urls = own.log.members.iter().flat_map(|member| &member.peer_ur_ls);
    let dialer =
        listeners.dialer(urls.any(|url| url.parse().is_ok_and(|url: Url| url.is_secure())))?;
    let waiting = Waiting::new("it is migrating from etcd", Some(own.identity()));
    let exchange = Exchange::new(participant, Fence::of(&config.data_dir), dialer);
    let _serving = listeners.report_to_clients(&waiting, MigrationPort(Arc::clone(&exchange)))?;
    let mut driver = Driver {
        exchange,
        config,
        supervisor,
        waiting: &waiting,
        contacts: (BTreeSet::new(), JoinSet::new()),
        download: JoinSet::new(),
        download_error: None,
        obstacle,
        on_wait: Some(on_wait),
    };
    // This thread is not one of the runtime's workers, so a conversion or an fsync delays no exchange.
    listeners.runtimes.peers.block_on(async {
        tokio::select! {
            decided = driver.run() => decided.map(Some),
            () = supervisor.reached(Phase::Stopping) => Ok(None),
        }
    })
}

struct Driver<'a> {
    exchange: Arc<Exchange>,
    config: &'a Config,
    supervisor: &'a Supervisor,
    waiting: &'a Waiting,
    /// The peers that have a task, and those tasks.
    contacts: (BTreeSet<NodeId>, JoinSet<()>),
    /// At most one download.
    download: JoinSet<Result<Log, String>>,
    download_error: Option<String>,
    /// Why the data cannot be converted.
    obstacle: Option<Error>,
    /// `None` once this member has reported that it has started.
    on_wait: Option<&'a dyn Fn()>,
}

impl Driver<'_> {
    async fn run(&mut self) -> Result<Status, Error> {
        let exchange = Arc::clone(&self.exchange);
        let participant = &exchange.participant;
        let (mut clock, mut changed) = (Instant::now(), Instant::now());
        loop {
            participant.lock().tick(passed(&mut clock));
            self.contact_new_peers();
            let action = participant.lock().step();
            match action {
                Action::Convert => self.convert(),
                Action::Persist(status) => {
                    exchange.fence.write(&status)?;
                    participant.lock().persisted(*status);
                }
                Action::Fetch(log, holders) => {
                    self.fetch(log, holders);
                    self.wait(changed).await;
                    continue;
                }
                Action::Wait => {
                    self.wait(changed).await;
                    continue;
                }
                Action::Install(status) => {
                    self.download.shutdown().await;
                    self.supervisor.notify("STATUS=");
                    return Ok(*status);
                }
                Action::GiveUp => {
                    let error = self.obstacle.take().expect("only a blocked member gives up");
                    return Err(error.map_message(|reason| {
                        report::blocked(self.config, &participant.lock(), &reason)
                    }));
                }
                Action::Diverged(chosen) => {
                    return Err(ErrorKind::Startup.with(report::diverged(self.config, &chosen)));
                }
            }
            (clock, changed) = (Instant::now(), Instant::now());
            exchange.dial.send_replace(());
        }
    }

    fn convert(&mut self) {
        self.waiting.set_detail("converting its data");
        match convert::prepare(self.config, &self.exchange.fence) {
            Ok(status) => self.exchange.participant.lock().converted(status),
            Err(reason) => {
                self.obstacle = Some(reason);
                self.exchange.participant.lock().blocked();
            }
        }
    }

    async fn wait(&mut self, changed: Instant) {
        // Until then, the exchanges that follow a change are still in progress.
        if changed.elapsed() >= 3 * INTERVAL && !self.exchange.participant.lock().is_starting() {
            self.report();
        }
        tokio::select! {
            () = self.exchange.received.notified() => {}
            () = sleep(INTERVAL) => {}
            Some(Ok(downloaded)) = self.download.join_next() => {
                let fetched = downloaded.map(|log| self.exchange.participant.lock().fetched(&log));
                self.download_error = fetched.err();
            }
        }
    }

    fn contact_new_peers(&mut self) {
        let (known, tasks) = &mut self.contacts;
        let participant = self.exchange.participant.lock();
        for peer in participant.contacts().map(|it| NodeId(it.id)).filter(|it| known.insert(*it)) {
            let (exchange, mut dial) = (Arc::clone(&self.exchange), self.exchange.dial.subscribe());
            tasks.spawn(async move {
                loop {
                    exchange.contact(peer).await;
                    let _ = timeout(INTERVAL, dial.changed()).await;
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
        let errors = self.exchange.errors.lock().clone();
        let reason = report::waiting(&self.exchange.participant.lock(), &errors);
        let reason = match (&self.download_error, &self.obstacle) {
            (Some(error), _) => format!("cannot download the chosen data: {error}"),
            (None, Some(cause)) => format!("{reason}; its conversion failed: {cause}"),
            (None, None) => reason,
        };
        if self.waiting.set_detail(&reason) {
            tracing::warn!("migrating from etcd: {reason}");
            self.supervisor.notify(&format!("STATUS=migrating from etcd: {reason}"));
        }
        let Some(on_wait) = self.on_wait.take() else { return };
        on_wait();
        // Otherwise `systemctl restart` would block, and the next member would never be replaced.
        if self.config.migrate_from_etcd && self.supervisor.hooks.is_some() {
            systemd::notify(systemd::READY);
            tokio::spawn(systemd::watchdog());
        }
    }
}

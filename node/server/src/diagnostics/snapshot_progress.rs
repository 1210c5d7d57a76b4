//! Tracks an incoming snapshot for log output, `Status` and metrics.
//!
//! ```text
//!   a follower receives a snapshot   member/threads/snapshots.rs --+
//!   a member has lost its backend    startup/load.rs --------------+--> SnapshotProgress
//! ```

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_common::clock::TICK;
use quorate_common::metrics::scrape::Scrape;
use quorate_core::startup::Download;
use quorate_core::types::Ticks;

/// The progress of the incoming snapshot, if there is one.
#[derive(Default)]
pub(crate) struct SnapshotProgress {
    incoming: Mutex<Option<Incoming>>,
    /// Whether the member has lost its own keyspace.
    lacks_store: AtomicBool,
}

struct Incoming {
    from: String,
    started: Instant,
    download: Download,
    /// Whether the snapshot is complete and being installed.
    is_installing: bool,
}

impl SnapshotProgress {
    pub(crate) fn new(lacks_store: bool) -> Self {
        Self { lacks_store: AtomicBool::new(lacks_store), ..Self::default() }
    }

    /// Whether the member has no keyspace, and so cannot serve.
    pub(crate) fn lacks_store(&self) -> bool {
        self.lacks_store.load(Ordering::Relaxed)
    }

    /// Whether a snapshot is being received or installed.
    pub(crate) fn is_receiving(&self) -> bool {
        self.lock().is_some()
    }

    /// Records that a snapshot was installed.
    pub(crate) fn installed(&self) {
        if self.lacks_store.swap(false, Ordering::Relaxed) {
            tracing::info!("recovered the keyspace from a peer");
        }
    }

    /// Starts tracking a snapshot of about `total` bytes, or 0 if the size is unknown.
    pub(crate) fn begin(&self, from: impl Display, total: u64) {
        let from = from.to_string();
        tracing::info!(from, "about-bytes" = total, "receiving a snapshot from a peer");
        let download = Download::new(Ticks(0), total);
        *self.lock() =
            Some(Incoming { from, started: Instant::now(), download, is_installing: false });
    }

    /// Records the number of bytes received, and logs progress when it is due.
    pub(crate) fn advance(&self, bytes: u64) {
        let mut incoming = self.lock();
        let Some(incoming) = &mut *incoming else { return };
        let now = incoming.age();
        if incoming.download.advance(now, bytes) {
            tracing::info!("{}", incoming.describe());
        }
    }

    /// Records that the download is complete.
    pub(crate) fn begin_install(&self) {
        if let Some(incoming) = &mut *self.lock() {
            incoming.is_installing = true;
        }
    }

    /// Stops tracking an installed or abandoned snapshot, and returns how long it took.
    pub(crate) fn end(&self) -> Option<Duration> {
        self.lock().take().map(|incoming| incoming.started.elapsed())
    }

    /// Describes the snapshot in progress for `Status`.
    pub(crate) fn describe(&self) -> Option<String> {
        self.lock().as_ref().map(Incoming::describe)
    }

    /// Like [`Self::describe`], but without the sender's ID.
    pub(crate) fn describe_briefly(&self) -> Option<String> {
        self.lock().as_ref().map(|incoming| incoming.describe_from(""))
    }

    /// Exports the metrics of the snapshot in progress.
    pub(crate) fn export(&self, scrape: &mut Scrape) {
        let incoming = self.lock();
        let sample = |value: &dyn Fn(&Download) -> Option<u64>| {
            let incoming = incoming.as_ref()?;
            Some(([incoming.from.to_string()], value(&incoming.download)?))
        };
        let help = "Bytes received so far of the incoming snapshot.";
        let bytes = sample(&|download| Some(download.bytes()));
        scrape.gauges("quorate_network_snapshot_receive_bytes", help, ["From"], bytes);
        let help = "Estimated total size in bytes of the incoming snapshot.";
        scrape.gauges(
            "quorate_network_snapshot_receive_expected_bytes",
            help,
            ["From"],
            sample(&Download::total),
        );
    }

    fn lock(&self) -> MutexGuard<'_, Option<Incoming>> {
        self.incoming.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Incoming {
    fn age(&self) -> Ticks {
        let ticks = self.started.elapsed().as_millis() / TICK.as_millis();
        Ticks(u64::try_from(ticks).unwrap_or(u64::MAX))
    }

    fn describe(&self) -> String {
        self.describe_from(&format!(" from member {}", self.from))
    }

    fn describe_from(&self, source: &str) -> String {
        let action = if self.is_installing { "installing" } else { "receiving" };
        format!("{action} a snapshot{source}: {}", self.download.describe(self.age()))
    }
}

//! Another member's state on its way here, as the log, `Status` and the metrics tell of it.
//!
//! ```text
//!   a follower gets a snapshot              member/threads/snapshots.rs --+
//!   a member has lost its key space         startup/load.rs      --+--> CatchingUp
//! ```
//! Not here: when the log has a line (core's `Download`), and what becomes of the state.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_common::clock::TICK;
use quorate_common::metrics::exposition::{Page, label};
use quorate_core::startup::Download;
use quorate_core::types::Ticks;

/// The state that is on its way, if there is one.
#[derive(Default)]
pub struct CatchingUp {
    incoming: Mutex<Option<Incoming>>,
    /// Whether the member has none of its own.
    lacks_store: AtomicBool,
}

struct Incoming {
    from: String,
    begin: Instant,
    download: Download,
    /// Whether all of it is there, and takes the place of the member's own.
    is_whole: bool,
}

impl CatchingUp {
    /// Of a member that may have lost its key space.
    pub fn new(lacks_store: bool) -> Self {
        Self { lacks_store: AtomicBool::new(lacks_store), ..Self::default() }
    }

    /// Whether the member has no key space, and so cannot serve.
    pub fn lacks_store(&self) -> bool {
        self.lacks_store.load(Ordering::Relaxed)
    }

    /// The state of another member has taken the place of its own.
    pub fn installed(&self) {
        if self.lacks_store.swap(false, Ordering::Relaxed) {
            tracing::info!("recovered the keyspace from a peer");
        }
    }

    /// A state of about so many bytes begins to arrive; 0: nobody knows.
    pub fn begin(&self, from: impl Display, total: u64) {
        let from = from.to_string();
        tracing::info!(from, "about-bytes" = total, "receiving a snapshot from a peer");
        let download = Download::new(Ticks(0), total);
        *self.lock() = Some(Incoming { from, begin: Instant::now(), download, is_whole: false });
    }

    /// So many bytes are there.
    pub fn advance(&self, bytes: u64) {
        let mut incoming = self.lock();
        let Some(incoming) = &mut *incoming else { return };
        let now = incoming.age();
        if incoming.download.advance(now, bytes) {
            tracing::info!("{}", incoming.describe());
        }
    }

    /// All of it is there.
    pub fn install(&self) {
        if let Some(incoming) = &mut *self.lock() {
            incoming.is_whole = true;
        }
    }

    /// It is installed, or was given up. Returns how long it took, if there was one.
    pub fn end(&self) -> Option<Duration> {
        self.lock().take().map(|incoming| incoming.begin.elapsed())
    }

    /// What `Status` says; nothing, if no state is on its way.
    pub fn describe(&self) -> Option<String> {
        self.lock().as_ref().map(Incoming::describe)
    }

    /// Shows how far it is, as long as it is under way.
    pub fn show(&self, page: &mut Page) {
        let incoming = self.lock();
        let of = |value: &dyn Fn(&Download) -> Option<u64>| {
            let incoming = incoming.as_ref()?;
            Some((vec![label("From", &incoming.from)], value(&incoming.download)?))
        };
        let help = "Bytes received so far of the incoming snapshot.";
        let bytes = of(&|download| Some(download.bytes()));
        page.gauges("quorate_network_snapshot_receive_bytes", help, bytes);
        let help = "Estimated total size in bytes of the incoming snapshot.";
        page.gauges("quorate_network_snapshot_receive_expected_bytes", help, of(&Download::total));
    }

    fn lock(&self) -> MutexGuard<'_, Option<Incoming>> {
        self.incoming.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Incoming {
    fn age(&self) -> Ticks {
        let ticks = self.begin.elapsed().as_millis() / TICK.as_millis();
        Ticks(u64::try_from(ticks).unwrap_or(u64::MAX))
    }

    fn describe(&self) -> String {
        let (from, progress) = (&self.from, self.download.describe(self.age()));
        if self.is_whole {
            return format!("installing a snapshot from member {from}: {progress}");
        }
        format!("receiving a snapshot from member {from}: {progress}")
    }
}
